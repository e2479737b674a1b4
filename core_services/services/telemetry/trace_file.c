/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Spans as lines of OTLP JSON in a file.
 */
#include "telemetry/trace_export.h"

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>
#include <weft/errors.h>

static struct {
	int fd;
	bool is_torn; /* the last line was written only in part */
} file;

int weft__trace_file_open(const char *path)
{
	/* O_NONBLOCK only so that a FIFO without a reader fails instead of hanging. */
	file.fd = open(path, O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC | O_NOCTTY | O_NONBLOCK, 0666);
	if (file.fd < 0)
		return weft_set_error(weft_error_from_errno(errno), "cannot open %s for spans: %m", path);
	fcntl(file.fd, F_SETFL, O_APPEND);
	return 0;
}

/* One write for each line, so that several processes can share the file. */
int weft__trace_file_send(struct trace_batch *batch)
{
	char *line = weft__otlp_text(batch);
	size_t len_bytes, done = 0;
	ssize_t written = 0;
	int rc = 0;

	if (!line)
		return -WEFT_ENOMEM;
	len_bytes = strlen(line);
	line[len_bytes++] = '\n';
	if (file.is_torn && (written = write(file.fd, "\n", 1)) == 1)
		file.is_torn = false;
	while (written >= 0 && done < len_bytes && (written = write(file.fd, line + done, len_bytes - done)) > 0)
		done += (size_t)written;
	if (done < len_bytes) {
		file.is_torn |= done > 0;
		rc = weft_set_error(WEFT_EIO, "cannot write spans: %m");
	}
	free(line);
	return rc;
}
