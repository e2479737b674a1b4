/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A commit replaces the index with the pinned blobs whose files are written, and deletes the other files. A crash at any point
 * leaves an index whose blobs are all there, unless the disk was so full that the files had to go first.
 */
#include "holder/disk.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <sys/param.h>
#include <unistd.h>
#include <weft_internal/replace_file.h>

#define TEMPORARY DISK_INDEX ".new"

/* ---- on the disk's thread ---- */

/* Fails with errno. */
static bool write_index(const struct cache_disk *disk)
{
	int fd = weft__disk_create(disk, TEMPORARY, (disk->commit.count + 1) * DISK_LINE_BYTES), error;
	FILE *file = fd < 0 ? NULL : fdopen(fd, "w");
	bool is_written = false;

	if (file) {
		weft__disk_index_write(file, disk->commit.entries, disk->commit.count);
		if (!disk->commit.is_stale) /* without the mode, lost pins are only reported */
			(void)fchmod(fd, DISK_CURRENT_INDEX_MODE);
		is_written = fflush(file) == 0 && !ferror(file) && fsync(disk->fd) == 0 &&
			     weft__replace_file(fd, disk->fd, TEMPORARY, DISK_INDEX) == 0;
	}
	error = errno;
	if (file)
		(void)fclose(file);
	else if (fd >= 0)
		close(fd);
	if (!is_written)
		(void)unlinkat(disk->fd, TEMPORARY, 0);
	errno = error;
	return is_written;
}

static int compare_ids(const void *left, const void *right)
{
	return memcmp(left, right, sizeof(struct weft_blob_id));
}

/* Returns whether it has deleted the file. */
static bool clean_up(const struct cache_disk *disk, const struct weft_blob_id *id, const char *name)
{
	const struct disk_commit *commit = &disk->commit;
	char saved[DISK_NAME_BYTES], unpinned[DISK_NAME_BYTES];
	bool is_unpinned = strcmp(disk_unpinned_name(id, unpinned), name) == 0;

	if ((!is_unpinned && strcmp(disk_blob_name(id, saved), name) != 0) ||
	    bsearch(id, commit->files, commit->file_count, sizeof *id, compare_ids))
		return false;
	if (bsearch(id, commit->unpinned, commit->unpinned_count, sizeof *id, compare_ids) &&
	    (is_unpinned || renameat(disk->fd, name, disk->fd, unpinned) == 0))
		return false;
	return unlinkat(disk->fd, name, 0) == 0;
}

static void delete_others(struct cache_disk *disk)
{
	struct disk_commit *commit = &disk->commit;
	struct dirent **files = NULL;
	int count = scandirat(disk->fd, ".", &files, NULL, NULL);

	qsort(commit->files, commit->file_count, sizeof *commit->files, compare_ids);
	qsort(commit->unpinned, commit->unpinned_count, sizeof *commit->unpinned, compare_ids);
	for (int i = 0; i < count; i++) {
		char text[WEFT_BLOB_ID_TEXT_BYTES];
		struct weft_blob_id id;

		snprintf(text, sizeof text, "%.64s", files[i]->d_name);
		if (weft_blob_id_parse(text, &id) == 0)
			commit->has_deleted |= clean_up(disk, &id, files[i]->d_name);
		free(files[i]);
	}
	free(files);
}

/* Keeps the next start from fetching the blobs whose files are missing. */
static bool mark_index_stale(const struct cache_disk *disk)
{
	int fd = openat(disk->fd, DISK_INDEX, O_RDONLY | O_CLOEXEC | O_NONBLOCK);
	bool is_marked;

	if (fd < 0)
		return errno == ENOENT;
	is_marked = fchmod(fd, DISK_STALE_INDEX_MODE) == 0 && fsync(fd) == 0;
	close(fd);
	return is_marked;
}

/* The files go even if the index can be neither replaced nor marked, because either may need the space that they free. */
static int commit_step(struct pool_job *job)
{
	struct cache_disk *disk = WEFT_CONTAINER_OF(job, struct cache_disk, commit.job);
	bool is_written = write_index(disk);
	int rc;

	if (!is_written)
		(void)mark_index_stale(disk);
	delete_others(disk);
	if (is_written)
		return 0;
	(void)fsync(disk->fd);
	if (write_index(disk))
		return 0;
	rc = weft__cache_system_error("cannot write");
	disk->commit.has_marked = mark_index_stale(disk);
	return rc;
}

/* ---- on the worker ---- */

static void on_committed(struct pool_job *job, int status)
{
	struct cache_disk *disk = WEFT_CONTAINER_OF(job, struct cache_disk, commit.job);
	struct disk_commit *commit = &disk->commit;

	if (status == 0) {
		disk->committed_at = commit->taken_at;
		disk->holder->disk_bytes = commit->indexed_bytes;
	}
	if (status != -WEFT_ECANCELED) {
		disk->attempted_at = commit->taken_at;
		disk->is_index_marked = commit->has_marked;
	}
	if (status < 0 && status != -WEFT_ECANCELED)
		weft__disk_report_failure(disk);
	if (commit->has_deleted || commit->has_released)
		weft__disk_retry_writes(disk);
	free(commit->entries);
	free(commit->files);
	free(commit->unpinned);
	commit->entries = NULL;
	weft__disk_schedule(disk);
	weft__holder_wake(disk->holder);
}

struct disk_entry weft__disk_entry_of(const struct cache_blob *blob, const struct cache_owner *owner)
{
	return (struct disk_entry){.id = blob->id,
				   .uid = owner->user->uid,
				   .is_shared = owner->shared,
				   .is_part = owner->is_part,
				   .put_boot = blob->file->holder->disk->boot,
				   .put_ns = owner->put_ns};
}

static void add_blob(struct cache_disk *disk, struct cache_blob *blob)
{
	struct disk_commit *commit = &disk->commit;

	if (!blob->pins && blob->integrity == BLOB_DAMAGED) {
		weft__blob_remove(blob, false);
		return;
	}
	if (!blob->pins) {
		commit->has_released |= blob->disk_state == BLOB_WRITTEN;
		weft__disk_set_state(blob, BLOB_IN_MEMORY);
	}
	if (!disk_lists(blob)) {
		if (blob->file->is_named && (blob->pins || !disk->is_closing))
			commit->unpinned[commit->unpinned_count++] = blob->id;
		return;
	}
	commit->files[commit->file_count++] = blob->id;
	if (blob->disk_state == BLOB_WRITTEN && blob->integrity != BLOB_DAMAGED) /* a repair needs the budget */
		commit->indexed_bytes += blob->size_bytes;
	for (const struct cache_owner *owner = blob->owners; owner < blob->owners + blob->owner_count; owner++) {
		/* A pin by another user also needs the owner who shares the blob. */
		if (!owner->pinned && owner->indirect_pins == owner->keeps && !owner->shared)
			continue;
		commit->entries[commit->count] = weft__disk_entry_of(blob, owner);
		commit->entries[commit->count++].is_pinned = owner->pinned && weft__parts_all(blob, disk_lists);
		if (owner->is_resident) {
			commit->entries[commit->count] = commit->entries[commit->count - 1];
			commit->entries[commit->count++].is_part = true; /* see disk_entry_is_resident */
		}
	}
}

static void add_keep(struct cache_disk *disk, const struct cache_keep *keep)
{
	const struct cache_blob *blob = weft__blob_find(disk->holder, &keep->id);
	struct disk_entry entry = weft__disk_entry_of(blob, weft__blob_owner(blob, keep->uid));

	entry.is_kept = true;
	entry.is_for_host = keep->kind == KEEP_FOR_HOST;
	entry.key = keep->key;
	if (disk_lists(blob) && weft__parts_all(blob, disk_lists))
		disk->commit.entries[disk->commit.count++] = entry;
}

/* Leaves in the index only the times that it must have, because version 0.2.0 refuses an index with times. */
static void select_times(struct cache_disk *disk)
{
	struct disk_commit *commit = &disk->commit;

	disk->has_times = false;
	for (struct disk_entry *entry = commit->entries; entry < commit->entries + commit->count; entry++) {
		if (!disk->is_member || entry->put_ns < disk->confirmed_ns)
			entry->put_ns = 0;
		disk->has_times |= entry->put_ns != 0;
	}
}

bool weft__disk_commit_prepare(struct cache_disk *disk)
{
	struct weft_cache_holder *holder = disk->holder;
	const struct s3fifo_queue *queues[] = {&holder->fifo.main, &holder->fifo.small};
	size_t room = disk->unloaded_count + weft__holder_owners(holder, NULL, NULL) + holder->plain_pin_count +
		      2 * disk->lost_pin_count + 1;
	struct disk_commit *commit = &disk->commit;

	WEFT_LIST_FOR_EACH(at, &holder->keeps)
		room++;
	*commit = (struct disk_commit){.job = {.step = commit_step, .done = on_committed},
				       .entries = calloc(room, sizeof *commit->entries),
				       .files = calloc(room, sizeof *commit->files),
				       .unpinned = calloc(room, sizeof *commit->unpinned),
				       .is_stale = disk->is_index_stale,
				       .taken_at = disk->change_count};
	if (!commit->entries || !commit->files || !commit->unpinned) {
		on_committed(&commit->job, weft__holder_no_memory());
		return false;
	}
	for (size_t i = 0; i < disk->unloaded_count; i++) {
		commit->entries[commit->count++] = disk->unloaded[i];
		commit->files[commit->file_count++] = disk->unloaded[i].id;
	}
	if (disk->write.blob)
		commit->files[commit->file_count++] = disk->write.blob->id;
	for (size_t queue = 0; queue < 2; queue++)
		WEFT_LIST_FOR_EACH(at, &queues[queue]->entries)
			add_blob(disk, WEFT_CONTAINER_OF(at, struct cache_blob, entry.link));
	WEFT_LIST_FOR_EACH(at, &holder->keeps)
		add_keep(disk, KEEP_OF(at));
	commit->count += weft__lost_pins_list(disk, commit->entries + commit->count);
	select_times(disk);
	disk->file_bytes = commit->indexed_bytes;
	return true;
}
