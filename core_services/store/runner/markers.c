/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Empty files in the data directory, which keep a fenced member offline after a restart.
 */
#include "runner/runner.h"
#include "storage/directory.h"

#include <fcntl.h>
#include <stdio.h>
#include <weft_internal/superseded.h>

/* Looks for the file, or creates it. */
static int open_marker(const struct replica *replica, const char *prefix, uint64_t id, bool creates)
{
	struct directory dir;
	struct file file = {.dir = &dir, .fd = -1};
	int rc = weft__directory_open(&dir, replica->opts.data_dir);

	snprintf(file.name, sizeof file.name, MARKER_FILE_FORMAT, prefix, id);
	rc = rc ?: weft__file_open(&file, creates ? O_WRONLY | O_CREAT : O_RDONLY);
	if (rc == 0 && creates)
		rc = weft__directory_sync(&dir);
	weft__file_close(&file);
	weft__directory_close(&dir);
	return rc;
}

bool weft__marker_exists(const struct replica *replica, const char *prefix, uint64_t id)
{
	return replica->opts.data_dir && open_marker(replica, prefix, id, false) == 0;
}

void weft__marker_save(const struct replica *replica, const char *prefix, uint64_t id)
{
	if (replica->opts.data_dir && open_marker(replica, prefix, id, true) < 0)
		weft_log(WEFT_LOG_WARN, "member", "%s; do not restart weftd before `weft repair`", weft_last_error());
}
