/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Makes the directory match a snapshot of the pins: it writes the missing blobs, replaces the index, and deletes the other blobs.
 * Each file is synced and renamed into place, so a crash at any point leaves an index whose blobs are all there.
 */
#include "holder/disk.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <sys/param.h>
#include <sys/stat.h>
#include <unistd.h>
#include <weft/log.h>
#include <weft/os.h>
#include <weft/problem.h>

#define TEMPORARY "weft-cache.new"
#define RETRY_NS UINT64_C(10000000000)
#define INDEX_LINE_BYTES 96

struct disk_save {
	struct cache_job job;
	struct cache_disk *disk;
	struct disk_entry *entries; /* the first saved_count are on disk */
	struct cache_ref **refs;    /* one for each entry; NULL for those of an unfinished load */
	size_t count, next, saved_count;
	uint64_t saved_bytes;
	int fd; /* of the blob that is being written, or -1 */
	uint64_t written_bytes;
	int error; /* the first errno */
};

/* ---- on the disk's thread; these fail with errno ---- */

static int create_temporary(const struct cache_disk *disk, uint64_t size_bytes)
{
	(void)unlinkat(disk->fd, TEMPORARY, 0);
	if (weft_file_size_allowed(size_bytes))
		return openat(disk->fd, TEMPORARY, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, S_IRUSR | S_IWUSR);
	errno = EFBIG;
	return -1;
}

/* 1: the blob is on disk. 0: call it again. -1: it has failed. */
static int write_some(struct disk_save *save, const struct cache_ref *blob)
{
	char name[DISK_NAME_BYTES];
	struct stat info;
	ssize_t written;

	disk_blob_name(&blob->id, name);
	if (save->fd < 0) {
		if (fstatat(save->disk->fd, name, &info, 0) == 0 && (uint64_t)info.st_size == blob->size_bytes)
			return 1;
		save->written_bytes = 0;
		save->fd = create_temporary(save->disk, blob->size_bytes);
		return save->fd < 0 ? -1 : 0;
	}
	if (save->written_bytes == blob->size_bytes)
		return fsync(save->fd) == 0 && renameat(save->disk->fd, TEMPORARY, save->disk->fd, name) == 0 ? 1 : -1;
	written = write(save->fd, blob->data + save->written_bytes,
			MIN(blob->size_bytes - save->written_bytes, DISK_STEP_BYTES));
	save->written_bytes += written > 0 ? (uint64_t)written : 0;
	return written < 0 && errno != EINTR ? -1 : 0;
}

static bool write_index(const struct disk_save *save)
{
	int fd = create_temporary(save->disk, (save->saved_count + 1) * INDEX_LINE_BYTES), error;
	FILE *file = fd < 0 ? NULL : fdopen(fd, "w");
	bool is_written;

	if (!file) {
		if (fd >= 0)
			close(fd);
		return false;
	}
	weft__disk_index_write(file, save->entries, save->saved_count);
	is_written = fflush(file) == 0 && !ferror(file) && fsync(fd) == 0 && fsync(save->disk->fd) == 0 &&
		     renameat(save->disk->fd, TEMPORARY, save->disk->fd, DISK_INDEX) == 0 && fsync(save->disk->fd) == 0;
	error = errno;
	(void)fclose(file);
	errno = error;
	return is_written;
}

/* An entry starts with its id. */
static int compare_ids(const void *left, const void *right)
{
	return memcmp(left, right, sizeof(struct weft_blob_id));
}

static void delete_others(struct disk_save *save)
{
	struct dirent **files = NULL;
	int count = scandirat(save->disk->fd, ".", &files, NULL, NULL);

	qsort(save->entries, save->saved_count, sizeof *save->entries, compare_ids);
	for (int i = 0; i < count; i++) {
		char text[WEFT_BLOB_ID_TEXT_BYTES], name[DISK_NAME_BYTES];
		struct weft_blob_id id;

		snprintf(text, sizeof text, "%.64s", files[i]->d_name);
		if (weft_blob_id_parse(text, &id) == 0 && strcmp(disk_blob_name(&id, name), files[i]->d_name) == 0 &&
		    !bsearch(&id, save->entries, save->saved_count, sizeof *save->entries, compare_ids))
			(void)unlinkat(save->disk->fd, name, 0);
		free(files[i]);
	}
	free(files);
}

/* A blob that fails is left out, so that on a full disk the old ones still go and make room for the next attempt. */
static int save_step(struct cache_job *job)
{
	struct disk_save *save = WEFT_CONTAINER_OF(job, struct disk_save, job);
	const struct cache_ref *blob = save->refs[save->next];
	int result = blob ? write_some(save, blob) : write_index(save) ? 1 : -1;

	if (result == 0)
		return CACHE_PENDING;
	if (result < 0) {
		save->error = save->error ?: errno;
		(void)unlinkat(save->disk->fd, TEMPORARY, 0);
	}
	if (!blob) {
		if (result > 0)
			delete_others(save);
		else
			save->saved_bytes = 0;
		errno = save->error;
		return save->error ? weft__cache_system_error("cannot write") : 0;
	}
	if (save->fd >= 0)
		close(save->fd);
	save->fd = -1;
	if (result > 0 && (!save->saved_count || compare_ids(&save->entries[save->saved_count - 1], &blob->id) != 0))
		save->saved_bytes += blob->size_bytes;
	if (result > 0)
		save->entries[save->saved_count++] = save->entries[save->next];
	save->next++;
	return CACHE_PENDING;
}

/* ---- on the worker ---- */

static void free_save(struct disk_save *save)
{
	for (size_t i = 0; i < save->count; i++)
		if (save->refs[i])
			weft__holder_release(save->refs[i]);
	if (save->fd >= 0)
		close(save->fd);
	save->disk->save = NULL;
	free(save->refs);
	free(save->entries);
	free(save);
}

static void conclude(struct cache_disk *disk, int status)
{
	struct weft_worker *worker = disk->holder->worker;

	if (disk->save && status != -WEFT_ECANCELED)
		disk->holder->disk_bytes = disk->save->saved_bytes;
	if (status == 0)
		weft_problem_clear(DISK_PROBLEM, "writes");
	else if (status != -WEFT_ECANCELED &&
		 weft_problem_raise(WEFT_PROBLEM_WARNING, DISK_PROBLEM, "writes", WEFT_NEVER,
				    "fail, so a restart can lose pinned blobs: %s", weft_last_error()))
		weft_log(WEFT_LOG_WARN, "cache", "cannot save pinned blobs in %s: %s", disk->path, weft_last_error());
	if (disk->save)
		free_save(disk->save);
	disk->is_dirty |= status < 0;
	if (status < 0 && !disk->is_closing)
		weft_timer_set(worker, &disk->save_timer, weft_worker_now(worker) + RETRY_NS);
	if (disk->is_dirty)
		weft__disk_changed(disk->holder);
}

static void on_saved(struct cache_job *job, int status)
{
	conclude(WEFT_CONTAINER_OF(job, struct disk_save, job)->disk, status);
}

static int add_owners(struct disk_save *save, struct cache_blob *blob)
{
	for (const struct cache_owner *owner = blob->owners; owner < blob->owners + blob->owner_count; owner++) {
		int rc;

		/* A pin by another user also needs the owner who shares the blob. */
		if (!owner->pinned && !owner->indirect_pins && !owner->shared)
			continue;
		rc = weft__ref_open(blob, &save->refs[save->count]);
		if (rc < 0)
			return rc;
		save->entries[save->count++] = (struct disk_entry){.id = blob->id,
								   .uid = owner->user->uid,
								   .is_shared = owner->shared,
								   .is_pinned = owner->pinned,
								   .is_kept = owner->cluster_pins > 0,
								   .is_part = owner->is_part};
	}
	return 0;
}

static int take_snapshot(struct cache_disk *disk)
{
	const struct s3fifo_queue *queues[] = {&disk->holder->fifo.main, &disk->holder->fifo.small};
	const struct disk_entry *loading;
	size_t loading_count = weft__disk_load_entries(disk, &loading);
	size_t room = loading_count + weft__holder_owners(disk->holder, NULL, NULL) + 1;
	struct disk_save *save = disk->save = malloc(sizeof *save);
	int rc = 0;

	if (!save)
		return weft__holder_no_memory();
	*save = (struct disk_save){.job = {.step = save_step, .done = on_saved},
				   .disk = disk,
				   .entries = calloc(room, sizeof *save->entries),
				   .refs = calloc(room, sizeof(struct cache_ref *)),
				   .fd = -1};
	if (!save->entries || !save->refs)
		return weft__holder_no_memory();
	/* A stop during the load keeps the whole index, since its pins are not restored yet. */
	for (size_t i = 0; i < loading_count; i++)
		save->entries[i] = loading[i];
	save->count = save->next = save->saved_count = loading_count;
	for (size_t queue = 0; queue < 2; queue++)
		WEFT_LIST_FOR_EACH(at, &queues[queue]->entries) {
			struct cache_blob *blob = WEFT_CONTAINER_OF(at, struct cache_blob, entry.link);

			if (rc == 0 && blob->pins)
				rc = add_owners(save, blob);
		}
	disk->is_dirty = false;
	return rc;
}

void weft__disk_save_start(struct weft_timer *timer, void *user)
{
	struct cache_disk *disk = user;
	int rc = take_snapshot(disk);

	(void)timer;
	if (rc < 0)
		conclude(disk, rc);
	else
		weft__background_submit(&disk->thread, &disk->save->job);
}

void weft__disk_save_now(struct cache_disk *disk)
{
	int rc = take_snapshot(disk);

	if (rc == 0)
		while ((rc = save_step(&disk->save->job)) == CACHE_PENDING)
			continue;
	conclude(disk, rc);
}
