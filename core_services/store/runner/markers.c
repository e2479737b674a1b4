/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Empty files in the data directory, which carry what a member knows about fencing across a restart.
 */
#include "runner/runner.h"
#include "storage/directory.h"

#include <fcntl.h>
#include <stdio.h>
#include <weft_internal/superseded.h>

enum marker_action { MARKER_FIND, MARKER_CREATE, MARKER_REMOVE };

static int open_marker(const struct replica *replica, const char *prefix, uint64_t id, enum marker_action action)
{
	struct directory dir;
	struct file file = {.dir = &dir, .fd = -1};
	int rc = weft__directory_open(&dir, replica->opts.data_dir);

	snprintf(file.name, sizeof file.name, MARKER_FILE_FORMAT, prefix, id);
	rc = rc ?: weft__file_open(&file, action == MARKER_CREATE ? O_WRONLY | O_CREAT : O_RDONLY);
	if (rc == 0 && action == MARKER_REMOVE)
		weft__file_remove(&file);
	if (rc == 0 && action != MARKER_FIND)
		rc = weft__directory_sync(&dir);
	weft__file_close(&file);
	weft__directory_close(&dir);
	return rc;
}

bool weft__marker_exists(const struct replica *replica, const char *prefix, uint64_t id)
{
	return replica->opts.data_dir && open_marker(replica, prefix, id, MARKER_FIND) == 0;
}

int weft__marker_create(const struct replica *replica, const char *prefix, uint64_t id)
{
	return replica->opts.data_dir ? open_marker(replica, prefix, id, MARKER_CREATE) : 0;
}

void weft__marker_save(const struct replica *replica, const char *prefix, uint64_t id)
{
	if (weft__marker_create(replica, prefix, id) < 0)
		weft_log(WEFT_LOG_WARN, "member", "%s; do not restart weftd before `weft repair`", weft_last_error());
}

void weft__marker_remove(const struct replica *replica, const char *prefix, uint64_t id)
{
	if (replica->opts.data_dir)
		(void)open_marker(replica, prefix, id, MARKER_REMOVE);
}
