/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Loads the blobs of the index one after the other, and verifies each against its id. Each is protected from eviction meanwhile.
 * The pins are restored at the end, when directories have their parts.
 */
#include "holder/disk.h"

#include <errno.h>
#include <fcntl.h>
#include <sys/param.h>
#include <sys/stat.h>
#include <unistd.h>
#include <weft/log.h>
#include <weft/problem.h>

enum load_stage { STAGE_NEXT, STAGE_OPENED, STAGE_ALLOCATED, STAGE_READ, STAGE_HASHED };

struct disk_load {
	struct cache_task task;
	struct pool_job job;
	struct cache_disk *disk;
	struct disk_entry *entries;
	struct {
		bool is_loaded;
		bool is_deferred; /* to the next start */
	} * results;
	size_t count, next;
	bool is_incomplete;

	/* Of the next entry's blob */
	enum load_stage stage;
	int status; /* of its last job; -WEFT_EPROTO: it is missing or damaged */
	char *error;
	int fd;
	uint64_t size_bytes, read_bytes;
	struct cache_file *file;
	bool has_file_job;
	uint8_t small[CACHE_SMALL_BYTES];
};

static int damaged(void)
{
	return weft_set_error_static(WEFT_EPROTO, "its file is missing or does not match its id");
}

/* ---- on the disk's thread ---- */

static int read_some(struct disk_load *load, uint8_t *data)
{
	ssize_t got = read(load->fd, data + load->read_bytes,
			   MIN(load->size_bytes - load->read_bytes, DISK_STEP_BYTES));

	if (got < 0)
		return errno == EINTR ? CACHE_PENDING : weft__cache_system_error("cannot read its file");
	load->read_bytes += (uint64_t)got;
	return load->read_bytes == load->size_bytes ? 0 : got ? CACHE_PENDING : damaged();
}

static int read_step(struct pool_job *job)
{
	struct disk_load *load = WEFT_CONTAINER_OF(job, struct disk_load, job);

	return read_some(load, load->file->writable);
}

/* Also reads a small blob. */
static int open_step(struct pool_job *job)
{
	struct disk_load *load = WEFT_CONTAINER_OF(job, struct disk_load, job);
	char name[DISK_NAME_BYTES];
	struct stat info;

	if (load->fd < 0) {
		load->fd = openat(load->disk->fd, disk_blob_name(&load->entries[load->next].id, name),
				  O_RDONLY | O_CLOEXEC | O_NONBLOCK);
		if (load->fd < 0 || fstat(load->fd, &info) < 0)
			return errno == ENOENT ? damaged() : weft__cache_system_error("cannot open its file");
		load->size_bytes = (uint64_t)info.st_size;
		load->read_bytes = 0;
	}
	return load->size_bytes <= CACHE_SMALL_BYTES ? read_some(load, load->small) : 0;
}

/* ---- on the worker ---- */

static void end_entry(struct disk_load *load)
{
	if (load->fd >= 0)
		close(load->fd);
	if (load->file)
		weft__file_unref(load->file);
	load->fd = -1;
	load->file = NULL;
	load->stage = STAGE_NEXT;
	load->status = 0;
}

static void resume(struct disk_load *load, int status)
{
	if (load->disk->is_closing) {
		end_entry(load);
		return;
	}
	load->stage++;
	load->status = weft__error_save(status, &load->error);
	weft__holder_wait(load->disk->holder, &load->task);
	weft__holder_wake(load->disk->holder);
}

static void on_job_done(struct pool_job *job, int status)
{
	resume(WEFT_CONTAINER_OF(job, struct disk_load, job), status);
}

static void on_file_job_done(struct pool_job *job, int status)
{
	struct disk_load *load = WEFT_CONTAINER_OF(job, struct cache_file, job)->job_user;

	load->has_file_job = false;
	resume(load, status);
}

static int submit(struct disk_load *load, int (*step)(struct pool_job *job))
{
	load->job = (struct pool_job){.step = step, .done = on_job_done};
	weft__job_pool_submit(&load->disk->thread, &load->job);
	return CACHE_PENDING;
}

static int submit_file_job(struct disk_load *load, int (*step)(struct pool_job *job))
{
	load->has_file_job = true;
	weft__file_submit(load->file, step, on_file_job_done, load);
	return CACHE_PENDING;
}

static int store_small(struct disk_load *load, struct cache_owner owner)
{
	struct cache_digest digest;
	struct weft_blob_id id;
	struct cache_blob *blob;
	uint64_t offset;
	int rc = weft__cache_digest(load->small, load->size_bytes, &digest)
			 ?: weft__cache_id_of_digests(load->size_bytes, &digest, &id);

	if (rc != 0 || !cache_id_equal(&id, &load->entries[load->next].id))
		return rc ?: damaged();
	rc = weft__slab_store(load->disk->holder, &load->task, owner.user, owner.shared, load->small, load->size_bytes,
			      &load->file, &offset);
	if (rc == 0)
		rc = weft__blob_add(load->file, offset, load->size_bytes, &id, owner, &blob);
	if (rc == 0)
		blob->digest = digest;
	return rc;
}

static int allocate(struct disk_load *load, struct cache_user *user)
{
	struct weft_cache_holder *holder = load->disk->holder;
	int rc = weft__make_room(holder, &load->task, user, weft__file_cost(load->size_bytes))
			 ?: weft__file_create(holder, user, load->size_bytes, &load->file);

	if (rc != 0)
		return rc;
	load->file->keep_writable = true;
	return submit_file_job(load, weft__file_allocate_step);
}

static uint64_t put_time(const struct cache_disk *disk, const struct disk_entry *entry)
{
	return !entry->put_ns || (disk->boot && entry->put_boot == disk->boot) ? entry->put_ns : CACHE_EARLIER_BOOT_NS;
}

/* Results as for a request's handler. */
static int load_entry(struct disk_load *load, const struct disk_entry *entry)
{
	struct weft_cache_holder *holder = load->disk->holder;
	struct cache_owner owner = {.user = weft__holder_user(holder, entry->uid),
				    .shared = entry->is_shared,
				    .is_part = entry->is_part,
				    .put_ns = entry->put_ns,
				    .indirect_pins = 1};
	struct cache_blob *blob = weft__blob_find(holder, &entry->id);

	if (!owner.user)
		return weft__holder_no_memory();
	switch (load->stage) {
	case STAGE_NEXT:
		return blob ? weft__blob_own(blob, owner) : submit(load, open_step);
	case STAGE_OPENED:
		return load->size_bytes <= CACHE_SMALL_BYTES ? store_small(load, owner) : allocate(load, owner.user);
	case STAGE_ALLOCATED:
		return submit(load, read_step);
	case STAGE_READ:
		return submit_file_job(load, weft__file_hash_step);
	default:
		return cache_id_equal(&load->file->id, &entry->id)
			       ? weft__blob_add(load->file, 0, load->size_bytes, &entry->id, owner, &blob)
			       : damaged();
	}
}

static void report_failure(struct disk_load *load, size_t index, int status)
{
	char name[DISK_NAME_BYTES];

	weft_log(WEFT_LOG_WARN, "cache", "cannot restore %s/%s: %s", load->disk->path,
		 disk_blob_name(&load->entries[index].id, name), weft_last_error());
	if (status == -WEFT_EPROTO)
		(void)unlinkat(load->disk->fd, name, 0); /* or a write would take it for a good copy */
	/* A directory without its parts may be intact if some could not be loaded. */
	if (status == -WEFT_EPROTO || (status == -WEFT_ENOENT && !load->is_incomplete)) {
		weft_problem_raise(WEFT_PROBLEM_WARNING, DISK_PROBLEM, "files", WEFT_PROBLEM_RECENT_NS,
				   "were damaged or missing: the log names the blobs");
		return;
	}
	load->is_incomplete = load->results[index].is_deferred = true;
	weft_problem_raise(WEFT_PROBLEM_CRITICAL, DISK_PROBLEM, "contents", WEFT_NEVER,
			   "could not all be loaded: see the log, and restart");
}

static int restore_pin(struct cache_disk *disk, const struct disk_entry *entry)
{
	struct weft_cache_holder *holder = disk->holder;
	struct cache_owner owner = {.user = weft__holder_user(holder, entry->uid), .pinned = true};
	struct cache_keep keep = {.id = entry->id,
				  .uid = entry->uid,
				  .kind = entry->is_for_host ? KEEP_FOR_HOST : KEEP_FOR_PIN,
				  .key = entry->key};
	int rc = entry->is_pinned ? weft__blob_own(weft__blob_find(holder, &entry->id), owner) : 0;

	if (rc == 0 && entry->is_pinned)
		disk->restored[disk->restored_count++] = *entry;
	return rc == 0 && entry->is_kept ? weft__holder_keep(holder, &keep) : rc;
}

static void finish(struct disk_load *load)
{
	struct cache_disk *disk = load->disk;
	struct weft_cache_holder *holder = disk->holder;

	for (size_t i = 0; i < load->count; i++) {
		const struct disk_entry *entry = &load->entries[i];
		bool is_removed = !entry->put_ns && weft__removal_is_recorded(holder, &entry->id, entry->uid);
		int rc = load->results[i].is_loaded && !is_removed ? restore_pin(disk, entry) : 0;

		if (rc < 0)
			report_failure(load, i, rc);
	}
	for (size_t i = 0; i < load->count; i++) {
		struct disk_entry entry = load->entries[i];
		struct cache_blob *blob = load->results[i].is_loaded ? weft__blob_find(holder, &entry.id) : NULL;

		if (blob)
			weft__blob_unpin_indirectly(blob, weft__blob_owner(blob, entry.uid));
		/* Any part may belong to a deferred directory. */
		if (load->results[i].is_deferred ||
		    (load->is_incomplete && load->results[i].is_loaded && !entry.is_pinned && !entry.is_kept))
			load->entries[disk->unloaded_count++] = entry;
	}
	disk->unloaded = load->entries;
	load->entries = NULL;
	weft__disk_load_close(disk);
	weft__removals_apply(holder);
	weft__holder_count_plain_pins(holder, 0);
	disk->withdrawn_at = ++disk->change_count;
	weft__disk_schedule(disk);
	weft__holder_wake(holder);
	if (holder->remote)
		holder->remote->resume(holder->remote_user);
}

static void run(struct cache_task *task)
{
	struct disk_load *load = WEFT_CONTAINER_OF(task, struct disk_load, task);
	struct weft_cache_holder *holder = load->disk->holder;

	if (load->count && weft_timer_is_set(&holder->removals_timer)) {
		weft__holder_wait(holder, task);
		return;
	}
	for (; load->next < load->count; load->next++) {
		const struct disk_entry *entry = &load->entries[load->next];
		int rc = weft__error_restore(load->status, &load->error) ?: load_entry(load, entry);

		if (rc == -WEFT_EAGAIN)
			weft__holder_wait(holder, task);
		if (rc == -WEFT_EAGAIN || rc == CACHE_PENDING)
			return;
		if (rc < 0) {
			report_failure(load, load->next, rc);
		} else if (load->stage != STAGE_NEXT) { /* its file has been verified */
			struct cache_blob *blob = weft__blob_find(holder, &entry->id);

			blob->is_recovered = true;
			weft__disk_set_state(blob, BLOB_WRITTEN);
		}
		load->results[load->next].is_loaded = rc == 0;
		end_entry(load);
	}
	finish(load);
}

static int read_entries(const struct cache_disk *disk, struct disk_entry **entries, size_t *count)
{
	int fd = openat(disk->fd, DISK_INDEX, O_RDONLY | O_CLOEXEC | O_NONBLOCK), rc;
	FILE *file = fd < 0 ? NULL : fdopen(fd, "r");

	if (!file) {
		rc = errno == ENOENT ? 0 : weft__cache_system_error("it cannot be opened");
		if (fd >= 0)
			close(fd);
		return rc;
	}
	rc = weft__disk_index_read(file, entries, count);
	(void)fclose(file);
	return rc;
}

int weft__disk_load_start(struct cache_disk *disk)
{
	struct disk_load *load = disk->load = calloc(1, sizeof *load);

	if (!load)
		return weft__holder_no_memory();
	load->task = (struct cache_task){.run = run, .started_at = ++disk->holder->clock};
	weft_list_init(&load->task.link);
	load->disk = disk;
	load->fd = -1;
	if (read_entries(disk, &load->entries, &load->count) < 0)
		return weft_set_error(WEFT_EIO,
				      "cannot read %.200s/" DISK_INDEX ": %s; to give up its blobs, remove that file",
				      disk->path, weft_last_error());
	load->results = calloc(load->count + 1, sizeof *load->results);
	disk->restored = calloc(load->count + 1, sizeof *disk->restored);
	if (!load->results || !disk->restored)
		return weft__holder_no_memory();
	for (struct disk_entry *entry = load->entries; entry < load->entries + load->count; entry++) {
		entry->put_ns = put_time(disk, entry);
		disk->newest_put_ns = MAX(disk->newest_put_ns, entry->put_ns);
	}
	weft__holder_wait(disk->holder, &load->task);
	weft__holder_wake(disk->holder);
	return 0;
}

/* The whole index stays, since its pins are not restored yet. */
void weft__disk_load_stop(struct cache_disk *disk)
{
	struct disk_load *load = disk->load;

	if (!load)
		return;
	if (!load->has_file_job)
		end_entry(load);
	disk->unloaded = load->entries;
	disk->unloaded_count = load->count;
	load->entries = NULL;
	load->count = 0;
}

void weft__disk_load_close(struct cache_disk *disk)
{
	struct disk_load *load = disk->load;

	if (!load)
		return;
	WEFT_ASSERT(!load->file);
	weft_list_remove(&load->task.link);
	free(load->error);
	free(load->results);
	free(load->entries);
	free(load);
	disk->load = NULL;
}

bool weft__holder_is_loading(const struct weft_cache_holder *holder, const struct weft_blob_id *id, uint32_t uid)
{
	const struct disk_load *load = holder->disk ? holder->disk->load : NULL;

	if (!load || !id)
		return load != NULL;
	for (const struct disk_entry *entry = load->entries; entry < load->entries + load->count; entry++)
		if (cache_id_equal(&entry->id, id) && (entry->uid == uid || uid == CACHE_ANY_UID || entry->is_shared))
			return true;
	return false;
}
