/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Any bytes as a backup, and as the state inside a backup whose checksums are right. A restore either fails and leaves nothing,
 * or makes a directory that passes inspection.
 */
#include "fuzz.h"
#include "storage/backup_file.h"

#include <ftw.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/param.h>
#include <unistd.h>
#include <weft/assert.h>
#include <weft/errors.h>

#define BLOCK_BYTES 100

static int remove_entry(const char *path, const struct stat *status, int kind, struct FTW *where)
{
	(void)status;
	(void)kind;
	(void)where;
	return remove(path);
}

static void restore(int fd, bool is_intact)
{
	char parent[] = "/dev/shm/weft-backup-fuzz-XXXXXX", dir[sizeof parent + 8];
	struct weft_storage_report *report = NULL;
	int rc = mkdtemp(parent) && lseek(fd, 0, SEEK_SET) == 0 ? 0 : -1;

	WEFT_ASSERT(rc == 0);
	snprintf(dir, sizeof dir, "%s/data", parent);
	if (weft_storage_restore(fd, dir, "member", "cluster", NULL) == 0) {
		rc = weft_storage_inspect(dir, &report);
		WEFT_ASSERT(is_intact && rc == 0 && !*report->damage && report->member_count == 1);
		weft_storage_report_free(&report);
	} else {
		WEFT_ASSERT(*weft_last_error() && access(dir, F_OK) < 0);
	}
	nftw(parent, remove_entry, 4, FTW_DEPTH | FTW_PHYS);
}

static int verify(int fd)
{
	return lseek(fd, 0, SEEK_SET) == 0 ? weft_storage_verify_backup(fd, NULL) : -WEFT_EIO;
}

static int wrap(int fd, const uint8_t *data, size_t len_bytes)
{
	struct backup_file file = {.fd = fd};
	int rc = weft__backup_write_header(&file);

	for (size_t at = 0; rc == 0 && at < len_bytes; at += BLOCK_BYTES)
		rc = weft__backup_write_block(&file, data + at, MIN(BLOCK_BYTES, len_bytes - at));
	return rc ?: weft__backup_write_block(&file, "", 0);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len_bytes)
{
	bool is_backup = len_bytes >= 2 && memcmp(data, "WF", 2) == 0;
	int fd = memfd_create("backup", MFD_CLOEXEC);
	bool is_written = is_backup ? write(fd, data, len_bytes) == (ssize_t)len_bytes : wrap(fd, data, len_bytes) == 0;
	bool is_intact = verify(fd) == 0;

	WEFT_ASSERT(is_written && (is_backup || is_intact));
	restore(fd, is_intact);
	close(fd);
	return 0;
}
