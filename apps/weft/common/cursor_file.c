/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The file of --cursor: one line, replaced atomically.
 */
#include "common/command.h"

#include <errno.h>
#include <limits.h>
#include <stdlib.h>
#include <string.h>

int cursor_file_load(const char *path, const char *default_start, char **cursor)
{
	FILE *file = fopen(path, "re");
	size_t size = 0;
	int rc = 0;

	if (!file)
		return errno == ENOENT ? 0 : weft_set_error(WEFT_EIO, "cannot open %s: %m", path);
	if (getline(cursor, &size, file) < 0)
		rc = weft_set_error(WEFT_EIO, "%s holds no cursor: remove it to start %s", path, default_start);
	else
		(*cursor)[strcspn(*cursor, " \t\r\n")] = '\0';
	fclose(file);
	return rc;
}

int cursor_file_save(const char *path, char *cursor)
{
	char temporary[PATH_MAX];
	FILE *file;
	int rc = 0;

	snprintf(temporary, sizeof temporary, "%s.new", path);
	file = fopen(temporary, "we");
	if (!file || (fprintf(file, "%s\n", cursor) < 0) + (fclose(file) != 0) || rename(temporary, path) < 0)
		rc = weft_set_error(WEFT_EIO, "cannot write %s: %m", path);
	free(cursor);
	return rc;
}
