/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Writes the files of pinned blobs, one at a time. Each is synced and then renamed into place.
 */
#include "holder/disk.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <sys/param.h>
#include <sys/stat.h>
#include <unistd.h>
#include <weft/os.h>
#include <weft_internal/disk_reserve.h>
#include <weft_internal/replace_file.h>

#define STEP_BYTES (UINT64_C(8) << 20)

/* ---- on the disk's thread ---- */

int weft__disk_create(const struct cache_disk *disk, const char *name, uint64_t size_bytes)
{
	(void)unlinkat(disk->fd, name, 0);
	if (weft_file_size_allowed(size_bytes))
		return openat(disk->fd, name, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, S_IRUSR | S_IWUSR);
	errno = EFBIG;
	return -1;
}

/* A disk file needs no copy. The next commit syncs the directory. */
static int name_file(const struct cache_disk *disk, const char *name, const char *unpinned)
{
	char path[32];
	int fd;

	if (disk->write.is_named) {
		if (renameat(disk->fd, unpinned, disk->fd, name) == 0 || faccessat(disk->fd, name, F_OK, 0) == 0)
			return 0;
		return weft__cache_system_error("cannot rename a file");
	}
	fd = disk->write.blob->file->fd;
	snprintf(path, sizeof path, "/proc/self/fd/%d", fd);
	if (fsync(fd) < 0)
		return weft_set_error(WEFT_EPROTO, "cannot write its file: %m"); /* a second fsync would not tell */
	(void)unlinkat(disk->fd, DISK_TEMPORARY, 0);
	if (linkat(AT_FDCWD, path, disk->fd, DISK_TEMPORARY, AT_SYMLINK_FOLLOW) < 0 ||
	    weft__replace_file(fd, disk->fd, DISK_TEMPORARY, name) < 0)
		return weft__cache_system_error("cannot write");
	return 0;
}

static int write_step(struct pool_job *job)
{
	struct cache_disk *disk = WEFT_CONTAINER_OF(job, struct cache_disk, write.job);
	struct disk_write *out = &disk->write;
	uint64_t rest_bytes = out->blob->size_bytes - out->written_bytes;
	uint64_t offset = out->written_bytes, len_bytes = MIN(rest_bytes, STEP_BYTES);
	char name[DISK_NAME_BYTES], unpinned[DISK_NAME_BYTES];

	disk_blob_name(&out->blob->id, name);
	disk_unpinned_name(&out->blob->id, unpinned);
	if (out->fd < 0 && !out->is_named)
		(void)unlinkat(disk->fd, unpinned, 0);
	if (out->blob->is_on_disk)
		return name_file(disk, name, unpinned);
	if (!disk_reserve_allows(disk->fd, rest_bytes, DISK_WRITER_CACHE)) /* at each step, because others write too */
		return weft_set_error(WEFT_ENOSPC, "%m for %" PRIu64 " bytes beside the reserve for Raft", rest_bytes);
	if (out->fd < 0 && (out->fd = weft__disk_create(disk, DISK_TEMPORARY, out->blob->size_bytes)) < 0)
		return weft__cache_system_error("cannot write");
	if (!rest_bytes)
		return weft__replace_file(out->fd, disk->fd, DISK_TEMPORARY, name) == 0
			       ? 0
			       : weft__cache_system_error("cannot write");
	out->written_bytes += len_bytes;
	return weft__disk_pwrite(out->fd, out->blob->data + offset, len_bytes, offset) ?: CACHE_PENDING;
}

/* ---- on the worker ---- */

static void conclude(struct cache_disk *disk, struct cache_blob *blob, int status)
{
	if (status == 0) {
		disk->file_bytes += blob->size_bytes;
		weft__disk_set_state(blob, BLOB_WRITTEN);
		blob->file->is_named = blob->file->is_on_disk;
		if (blob->integrity == BLOB_REPAIRED)
			weft__blob_set_integrity(blob, BLOB_INTACT);
	} else if (status == -WEFT_ECANCELED) {
		weft__disk_set_state(blob, BLOB_QUEUED);
	} else {
		weft__disk_set_state(blob, BLOB_FAILED);
		weft__disk_report_failure(disk);
	}
}

static void on_written(struct pool_job *job, int status)
{
	struct cache_disk *disk = WEFT_CONTAINER_OF(job, struct cache_disk, write.job);
	struct cache_blob *blob = weft__blob_find(disk->holder, &disk->write.blob->id);

	if (blob && disk->write.blob->is_on_disk && blob->file != disk->write.blob->file)
		blob = NULL; /* it has been loaded or repaired meanwhile, and is still queued */
	if (blob)
		conclude(disk, blob, status);
	if (disk->write.fd >= 0 && status < 0)
		(void)unlinkat(disk->fd, DISK_TEMPORARY, 0);
	if (disk->write.fd >= 0)
		close(disk->write.fd);
	weft__holder_release(disk->write.blob);
	disk->write.blob = NULL;
	disk->change_count++;
	if (blob && status == 0)
		blob->changed_at = disk->change_count;
	if (blob && status == -WEFT_EPROTO && !blob->load)
		weft__blob_report_damage(blob, -WEFT_EIO);
	weft__disk_schedule(disk);
}

static int make_room(struct cache_disk *disk, const struct cache_blob *blob)
{
	struct cache_task *task = &disk->write_task;
	int rc;

	if (blob->file->is_on_disk)
		return blob->integrity == BLOB_DAMAGED ? weft__disk_damaged() : 0;
	task->started_at = task->started_at ?: ++disk->holder->clock;
	rc = weft__disk_make_room(disk, task, NULL, blob->size_bytes);
	if (rc == -WEFT_EAGAIN)
		weft__holder_wait(disk->holder, task);
	else
		task->started_at = 0;
	return rc;
}

bool weft__disk_write_prepare(struct cache_disk *disk)
{
	while (!weft_list_empty(&disk->queued)) {
		struct cache_blob *blob = WEFT_CONTAINER_OF(disk->queued.next, struct cache_blob, disk_link);
		int rc;

		if (!blob->pins) {
			weft__disk_set_state(blob, BLOB_IN_MEMORY);
			continue;
		}
		disk->write = (struct disk_write){.job = {.step = write_step, .done = on_written},
						  .fd = -1,
						  .is_named = blob->file->is_named};
		rc = make_room(disk, blob) ?: weft__ref_open(blob, &disk->write.blob);
		if (rc == 0 || rc == -WEFT_EAGAIN)
			return rc == 0;
		conclude(disk, blob, rc);
	}
	return false;
}
