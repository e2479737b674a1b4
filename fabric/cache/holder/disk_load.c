/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Restores the blobs and pins of the index after a start. It reads only manifests, so its time does not depend on the blobs' sizes.
 * The other files are verified when they are first needed, or else in the background.
 */
#include "common/directory.h"
#include "holder/disk.h"

#include <errno.h>
#include <fcntl.h>
#include <sys/param.h>
#include <sys/stat.h>
#include <unistd.h>
#include <weft/log.h>
#include <weft/problem.h>

#define HEADER_BYTES 64 /* enough to recognize a manifest */

struct load_result {
	int status; /* -WEFT_EPROTO: the file is missing or damaged */
	char *error;
	uint64_t size_bytes;
	uint8_t *manifest; /* as a disk file's data */
	bool is_loaded;
	bool is_deferred; /* to the next start */
};

struct disk_load {
	struct cache_task task;
	struct pool_job job;
	struct cache_disk *disk;
	struct disk_entry *entries;
	struct load_result *results; /* by entry */
	size_t count, result_count;
	bool is_incomplete;
};

/* ---- in the disk's pool ---- */

static int read_manifest(int fd, const struct weft_blob_id *id, struct load_result *result)
{
	uint64_t count = cache_chunk_count(result->size_bytes);
	const struct disk_scan scan = {.fd = fd,
				       .move_fd = -1,
				       .size_bytes = result->size_bytes,
				       .part_bytes = WEFT_BLOB_CHUNK_BYTES,
				       .manifest = &result->manifest,
				       .digests = calloc(count + 1, sizeof *scan.digests)};
	int rc = scan.digests ? 0 : weft__holder_no_memory();

	for (uint64_t i = 0; rc == 0 && i < count; i++)
		rc = weft__disk_scan_part(&scan, i);
	rc = rc ?: weft__disk_scan_check(&scan, id);
	free(scan.digests);
	return rc;
}

static int examine_file(struct pool_job *job, uint64_t index)
{
	struct disk_load *load = WEFT_CONTAINER_OF(job, struct disk_load, job);
	struct load_result *result = &load->results[index];
	char name[DISK_NAME_BYTES], header[HEADER_BYTES];
	int fd = openat(load->disk->fd, disk_blob_name(&load->entries[index].id, name),
			O_RDONLY | O_CLOEXEC | O_NONBLOCK),
	    rc;
	struct stat info;

	if (fd < 0 || fstat(fd, &info) < 0) {
		rc = errno == ENOENT ? weft__disk_damaged() : weft__cache_system_error("cannot open its file");
	} else {
		result->size_bytes = (uint64_t)info.st_size;
		rc = weft__disk_pread(fd, header, MIN(result->size_bytes, sizeof header), 0);
	}
	if (rc == 0 && weft__directory_has_magic(header, result->size_bytes))
		rc = read_manifest(fd, &load->entries[index].id, result);
	result->status = weft__error_save(rc, &result->error);
	if (fd >= 0)
		close(fd);
	return 0;
}

static int examine_step(struct pool_job *job)
{
	return job->part ? 0 : pool_job_split(job, examine_file, WEFT_CONTAINER_OF(job, struct disk_load, job)->count);
}

/* ---- on the worker ---- */

static uint64_t put_time(const struct cache_disk *disk, const struct disk_entry *entry)
{
	return !entry->put_ns || (disk->boot && entry->put_boot == disk->boot) ? entry->put_ns : CACHE_EARLIER_BOOT_NS;
}

/* Protects the blob from eviction until the pins are restored, when directories have their parts. */
static int add_entry(struct weft_cache_holder *holder, const struct disk_entry *entry, struct load_result *result)
{
	struct cache_owner owner = {.user = weft__holder_user(holder, entry->uid),
				    .shared = entry->is_shared,
				    .is_part = entry->is_part,
				    .put_ns = entry->put_ns,
				    .indirect_pins = 1};
	struct cache_blob *blob = weft__blob_find(holder, &entry->id);
	int rc = weft__error_restore(result->status, &result->error);
	struct cache_file *file = NULL;

	if (!owner.user)
		return weft__holder_no_memory();
	/* A missing part is added, so that its directory stays pinned until verification has it fetched. */
	if (rc == -WEFT_EPROTO && holder->disk->is_member && entry->is_part && !entry->is_pinned && !entry->is_kept &&
	    !result->manifest)
		rc = 0;
	if (!blob && rc == 0)
		rc = weft__disk_file_create(holder, owner.user, result->size_bytes, true, &file);
	if (blob) {
		rc = weft__blob_own(blob, owner);
	} else if (file) {
		file->data = result->manifest;
		result->manifest = NULL;
		rc = weft__blob_add(file, 0, result->size_bytes, &entry->id, owner, &blob);
		weft__file_unref(file);
		if (rc == 0)
			blob->is_recovered = true;
	}
	if (rc != 0 || !blob)
		return rc;
	weft__disk_set_state(blob, BLOB_WRITTEN);
	weft__blob_set_integrity(blob, BLOB_UNVERIFIED);
	return 0;
}

static void report_failure(struct disk_load *load, size_t index, int status)
{
	const struct disk_entry *entry = &load->entries[index];
	char name[DISK_NAME_BYTES];

	weft_log(WEFT_LOG_WARN, "cache", "cannot restore %s/%s: %s", load->disk->path, disk_blob_name(&entry->id, name),
		 weft_last_error());
	/* A directory without its parts may be intact if some could not be loaded. */
	if (status == -WEFT_EPROTO || (status == -WEFT_ENOENT && !load->is_incomplete)) {
		if (!entry->is_pinned)
			weft_problem_raise(WEFT_PROBLEM_WARNING, DISK_PROBLEM, "files", WEFT_PROBLEM_RECENT_NS,
					   "were damaged or missing: the log names the blobs");
		else
			weft__lost_pins_add(load->disk, entry);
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
	struct cache_blob *blob = weft__blob_find(holder, &entry->id);
	int rc = entry->is_pinned ? weft__blob_own(blob, owner) : 0;

	if (rc == 0 && disk_entry_is_resident(entry) &&
	    weft__resident_set(blob, weft__blob_owner(blob, entry->uid), true) < 0)
		weft_log(WEFT_LOG_WARN, "cache", "a blob is now pinned only on disk: %s", weft_last_error());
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
	disk->is_index_stale = false;
	load->entries = NULL;
	weft__disk_load_close(disk);
	weft__removals_apply(holder);
	weft__lost_pins_publish(disk);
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
	for (size_t i = 0; i < load->count; i++) {
		int rc = add_entry(holder, &load->entries[i], &load->results[i]);

		if (rc < 0)
			report_failure(load, i, rc);
		load->results[i].is_loaded = rc == 0;
	}
	finish(load);
}

static void on_examined(struct pool_job *job, int status)
{
	struct disk_load *load = WEFT_CONTAINER_OF(job, struct disk_load, job);

	for (size_t i = 0; status < 0 && i < load->count; i++)
		load->results[i].status = status;
	weft__holder_wait(load->disk->holder, &load->task);
	weft__holder_wake(load->disk->holder);
}

static int read_entries(const struct cache_disk *disk, struct disk_entry **entries, size_t *count, bool *is_stale)
{
	int fd = openat(disk->fd, DISK_INDEX, O_RDONLY | O_CLOEXEC | O_NONBLOCK), rc;
	FILE *file = fd < 0 ? NULL : fdopen(fd, "r");
	struct stat info;

	if (!file) {
		rc = errno == ENOENT ? 0 : weft__cache_system_error("it cannot be opened");
		if (fd >= 0)
			close(fd);
		return rc;
	}
	*is_stale = fstat(fd, &info) < 0 || (info.st_mode & ALLPERMS) != DISK_CURRENT_INDEX_MODE;
	rc = weft__disk_index_read(file, entries, count);
	(void)fclose(file);
	return rc;
}

bool weft__disk_index_may_list(const struct cache_disk *disk, const struct weft_blob_id *id)
{
	struct disk_entry *entries = NULL;
	size_t count = 0;
	bool is_stale, may_list = read_entries(disk, &entries, &count, &is_stale) < 0;

	for (size_t i = 0; !may_list && i < count; i++)
		may_list = cache_id_equal(&entries[i].id, id);
	free(entries);
	return may_list;
}

int weft__disk_load_start(struct cache_disk *disk)
{
	struct disk_load *load = disk->load = calloc(1, sizeof *load);

	if (!load)
		return weft__holder_no_memory();
	load->task = (struct cache_task){.run = run, .started_at = ++disk->holder->clock};
	weft_list_init(&load->task.link);
	load->disk = disk;
	if (read_entries(disk, &load->entries, &load->count, &disk->is_index_stale) < 0)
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
	load->result_count = load->count;
	if (load->count)
		weft__job_pool_add(&disk->pool, &load->job, examine_step, on_examined);
	else
		on_examined(&load->job, 0);
	return 0;
}

/* The whole index stays, since its pins are not restored yet. */
void weft__disk_load_stop(struct cache_disk *disk)
{
	struct disk_load *load = disk->load;

	if (!load)
		return;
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
	weft_list_remove(&load->task.link);
	for (size_t i = 0; i < load->result_count; i++) {
		weft__cache_unmap(load->results[i].manifest, load->results[i].size_bytes);
		free(load->results[i].error);
	}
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
