/* SPDX-License-Identifier: Apache-2.0 */
#include "common/cluster.h"

#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <weft/config_yaml.h>

/* Returns an errno value. */
static int copy_stream(FILE *from, FILE *to, size_t max_bytes)
{
	struct stat status;
	char piece[4096];

	if (fstat(fileno(from), &status) == 0 && S_ISREG(status.st_mode) && (size_t)status.st_size > max_bytes)
		return EFBIG;
	for (size_t len, total = 0; (len = fread(piece, 1, sizeof piece, from)); total += len) {
		if (total + len > max_bytes)
			return EFBIG;
		if (fwrite(piece, 1, len, to) != len)
			return ENOMEM;
	}
	return ferror(from) ? errno : 0;
}

int read_whole_file(const char *file, size_t max_bytes, struct weft_yaml *out)
{
	FILE *from, *to;
	char *text = NULL;
	size_t len = 0;
	int error;

	from = strcmp(file, "-") == 0 ? stdin : fopen(file, "re");
	to = from ? open_memstream(&text, &len) : NULL;
	error = to ? copy_stream(from, to, max_bytes) : errno;
	if (to && fclose(to) != 0)
		error = ENOMEM;
	if (from == stdin)
		file = "standard input";
	else if (from)
		fclose(from);
	if (error) {
		free(text);
		/* Never WEFT_ENOENT, whose exit status says that the cluster has no such path. */
		if (error != EFBIG)
			return weft_set_error(WEFT_EIO, "%s cannot be read: %s", file, strerror(error));
		return weft_set_error(WEFT_EIO, "%s is larger than the limit of %s", file,
				      format_size(max_bytes, (char[SIZE_TEXT_BYTES]){0}));
	}
	*out = (struct weft_yaml){.text = text, .len_bytes = len, .name = file};
	return 0;
}
