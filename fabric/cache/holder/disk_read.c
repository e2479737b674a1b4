/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Loads: each reads a blob's file once and verifies it against the id. It brings the blob into memory if there is room, and otherwise
 * opens the file for clients to map.
 */
#include "common/multi_hash.h"
#include "holder/disk.h"

#include <fcntl.h>
#include <sys/param.h>
#include <sys/stat.h>
#include <unistd.h>
#include <weft/problem.h>

enum load_state {
	LOAD_MAKING_ROOM,
	LOAD_ALLOCATING,
	LOAD_READING,
	LOAD_VERIFIED,
	LOAD_ENDED, /* it still protects the blob from eviction, until those who waited have run */
};

struct blob_load {
	struct weft_list link;
	struct cache_task task;
	struct pool_job job;
	struct cache_disk *disk;
	enum load_mode mode;
	enum load_state state;
	struct cache_ref *source;
	struct cache_file *memory; /* where a large blob goes, or NULL */
	uint8_t *small;            /* where a small one goes first, or NULL */
	struct disk_scan scan;
	bool owns_fd;
	struct timespec modified;
	_Atomic uint64_t read_bytes; /* for progress only */
};

/* ---- in the disk's pool ---- */

static int read_part(struct pool_job *job, uint64_t index)
{
	struct blob_load *load = WEFT_CONTAINER_OF(job, struct blob_load, job);
	int rc = weft__disk_scan_part(&load->scan, index);

	atomic_fetch_add_explicit(&load->read_bytes, load->scan.part_bytes, memory_order_relaxed);
	return rc;
}

static int read_step(struct pool_job *job)
{
	struct blob_load *load = WEFT_CONTAINER_OF(job, struct blob_load, job);
	struct disk_scan *scan = &load->scan;
	struct stat info;

	if (scan->digests)
		return weft__disk_scan_check(scan, &load->source->id)
			       ?: load->memory ? weft__file_seal_step(&load->memory->job)
					       : 0;
	if (scan->fd < 0) {
		scan->fd = weft__disk_open_blob(load->disk, &load->source->id);
		if (scan->fd < 0)
			return scan->fd;
		load->owns_fd = true;
	}
	if (fstat(scan->fd, &info) < 0 || (uint64_t)info.st_size != scan->size_bytes)
		return weft__disk_damaged();
	load->modified = info.st_mtim;
	if (!load->memory && (info.st_mode & ALLPERMS) != load->disk->file_mode)
		(void)fchmod(scan->fd, load->disk->file_mode);
	scan->digests = calloc(cache_chunk_count(scan->size_bytes) + 1, sizeof *scan->digests);
	if (!scan->digests)
		return weft__holder_no_memory();
	return pool_job_split(job, read_part, howmany(scan->size_bytes, scan->part_bytes));
}

/* ---- on the worker ---- */

/* NULL if it has been removed. */
static struct cache_blob *blob_of(const struct blob_load *load)
{
	struct cache_blob *blob = weft__blob_find(load->disk->holder, &load->source->id);

	return blob && blob->load == load ? blob : NULL;
}

static void destroy(struct blob_load *load)
{
	struct cache_blob *blob = blob_of(load);

	if (blob)
		blob->load = NULL;
	if (load->owns_fd)
		close(load->scan.fd);
	if (load->memory)
		weft__file_unref(load->memory);
	weft__holder_release(load->source);
	weft__disk_schedule(load->disk);
	weft_list_remove(&load->task.link);
	weft_list_remove(&load->link);
	free(load->scan.digests);
	free(load->small);
	free(load);
}

static void continue_in(struct blob_load *load, enum load_state state)
{
	load->state = state;
	weft__holder_wait(load->disk->holder, &load->task);
	weft__holder_wake(load->disk->holder);
}

static void end(struct blob_load *load, int status)
{
	struct weft_cache_holder *holder = load->disk->holder;
	struct cache_blob *blob = blob_of(load);
	bool was_damaged = blob && blob->integrity == BLOB_DAMAGED;
	bool is_damaged = status == -WEFT_EPROTO || (status == -WEFT_EIO && !was_damaged);

	continue_in(load, LOAD_ENDED);
	if (holder->remote)
		holder->remote->resume(holder->remote_user);
	if (!blob)
		return;
	blob->load = NULL;
	blob->loaded_at = ++holder->clock;
	blob->load_status = is_damaged ? 0 : status;
	if (load->mode == LOAD_INTO_MEMORY && blob->file->is_on_disk)
		blob->no_memory_at = blob->loaded_at;
	if (is_damaged) {
		weft__blob_report_damage(blob, status);
	} else if (status < 0) {
		weft_problem_raise(WEFT_PROBLEM_WARNING, DISK_PROBLEM, "reads", WEFT_PROBLEM_RECENT_NS, "fail: %s",
				   weft_last_error());
		weft__blob_set_integrity(blob, blob->integrity); /* the others come first */
		weft__disk_retry_later(load->disk);
	} else if (was_damaged) {
		weft__blob_set_integrity(blob, BLOB_INTACT);
		weft__disk_changed(blob, true); /* its file counts against the budget again */
	} else if (blob->integrity == BLOB_UNVERIFIED) {
		weft__blob_set_integrity(blob, BLOB_INTACT);
	}
}

static void on_read(struct pool_job *job, int status)
{
	struct blob_load *load = WEFT_CONTAINER_OF(job, struct blob_load, job);

	if (load->disk->is_closing) {
		destroy(load);
	} else if (status < 0) {
		end(load, status);
	} else {
		load->disk->holder->loaded_bytes += load->scan.size_bytes;
		continue_in(load, LOAD_VERIFIED);
	}
}

static void start_reading(struct blob_load *load)
{
	const struct cache_blob *blob = blob_of(load);
	bool may_be_replaced = blob && blob->integrity == BLOB_DAMAGED && blob->file->is_named;

	load->state = LOAD_READING;
	load->scan = (struct disk_scan){.fd = load->source->is_on_disk && !may_be_replaced ? load->source->file->fd
											   : -1,
					.move_fd = -1,
					.size_bytes = load->source->size_bytes,
					.part_bytes = load->memory ? CACHE_HASH_LANES * WEFT_BLOB_CHUNK_BYTES
								   : weft__disk_part_bytes(load->disk->holder),
					.memory = load->memory ? load->memory->writable : load->small};
	weft__job_pool_add(&load->disk->pool, &load->job, read_step, on_read);
}

static void on_allocated(struct pool_job *job, int status)
{
	struct blob_load *load = WEFT_CONTAINER_OF(job, struct cache_file, job)->job_user;

	if (load->disk->is_closing) {
		destroy(load);
		return;
	}
	if (status < 0) { /* the file will do */
		weft__file_unref(load->memory);
		load->memory = NULL;
	}
	start_reading(load);
}

/* Results as for weft__make_room. */
static int make_room(struct blob_load *load, uint64_t size_bytes)
{
	struct weft_cache_holder *holder = load->disk->holder;
	struct cache_user *user = load->source->file->user;
	bool is_free = weft__has_room(holder, user, size_bytes) && holder->stats.files < holder->files_max / 2;

	if (!load->source->is_on_disk || load->mode == LOAD_VERIFY || (load->mode == LOAD_PREFETCH && !is_free))
		return -WEFT_ENOSPC;
	return (load->mode == LOAD_INTO_MEMORY ? weft__make_room : weft__try_make_room)(holder, &load->task, user,
											size_bytes);
}

static int allocate(struct blob_load *load)
{
	const struct cache_ref *source = load->source;
	int rc;

	if (source->size_bytes <= CACHE_SMALL_BYTES && source->file->numa_node == WEFT_CACHE_NUMA_ANY) {
		load->small = malloc(source->size_bytes + 1);
		start_reading(load);
		return 0;
	}
	rc = make_room(load, weft__file_cost(source->size_bytes));
	if (rc == -WEFT_EAGAIN)
		return rc;
	if (rc < 0 ||
	    weft__file_create(load->disk->holder, source->file->user, source->size_bytes, &load->memory) < 0) {
		start_reading(load);
		return 0;
	}
	load->state = LOAD_ALLOCATING;
	load->memory->keep_writable = true;
	load->memory->numa_node = source->file->numa_node;
	weft__file_submit(load->memory, weft__file_allocate_step, on_allocated, load);
	return 0;
}

static int move_to_slab(struct blob_load *load, struct cache_blob *blob)
{
	struct cache_owner owner = *(weft__blob_owner(blob, blob->file->user->uid) ?: blob->owners);
	struct cache_file *slab = NULL;
	uint64_t offset = 0;
	int rc = make_room(load, weft__slab_cost(owner.user, owner.shared, blob->size_bytes));

	if (rc == 0)
		rc = weft__slab_store(load->disk->holder, &load->task, owner.user, owner.shared, load->small,
				      blob->size_bytes, &slab, &offset);
	if (rc != 0)
		return rc;
	blob->digest = load->scan.digests[0];
	weft__blob_move(blob, slab, offset);
	weft__file_unref(slab);
	return 0;
}

static int open_for_clients(struct blob_load *load, struct cache_file *file)
{
	struct weft_cache_holder *holder = file->holder;

	file->modified = load->modified;
	if (!load->owns_fd)
		return 0;
	/* A restored file replaces the damaged one. The descriptor keeps its number, because jobs may be using it. */
	if (file->fd >= 0)
		return dup3(load->scan.fd, file->fd, O_CLOEXEC) < 0
			       ? weft__cache_system_error("cannot open a blob's file")
			       : 0;
	/* A get uses an open file as it is, and would not bring the blob into memory. */
	if (load->mode != LOAD_FOR_CLIENT && file->size_bytes <= holder->stats.share_bytes)
		return 0;
	if (holder->stats.files >= holder->files_max / (load->mode == LOAD_FOR_CLIENT ? 1 : 2))
		return load->mode != LOAD_FOR_CLIENT
			       ? 0
			       : weft_set_error(WEFT_EMFILE, "the cache has the most files that RLIMIT_NOFILE allows");
	weft__disk_file_set_open(file, load->scan.fd);
	load->owns_fd = false;
	return 0;
}

static int install(struct blob_load *load, struct cache_blob *blob)
{
	if (blob->file->is_on_disk && load->small && move_to_slab(load, blob) == -WEFT_EAGAIN)
		return -WEFT_EAGAIN;
	if (blob->file->is_on_disk && load->memory)
		weft__blob_move(blob, load->memory, 0);
	if (!blob->file->is_slab && !blob->file->digests) {
		blob->file->digests = load->scan.digests;
		load->scan.digests = NULL;
	}
	end(load, blob->file->is_on_disk ? open_for_clients(load, blob->file) : 0);
	return 0;
}

static void run(struct cache_task *task)
{
	struct blob_load *load = WEFT_CONTAINER_OF(task, struct blob_load, task);
	struct cache_blob *blob = blob_of(load);

	if (load->state == LOAD_ENDED)
		destroy(load);
	else if (!blob)
		end(load, 0);
	else if ((load->state == LOAD_MAKING_ROOM ? allocate(load) : install(load, blob)) == -WEFT_EAGAIN)
		weft__holder_wait(load->disk->holder, task);
}

int weft__blob_load(struct cache_blob *blob, enum load_mode mode, uint64_t since)
{
	struct weft_cache_holder *holder = blob->file->holder;
	struct blob_load *load;

	WEFT_ASSERT(blob->integrity != BLOB_DAMAGED || mode == LOAD_VERIFY);
	if (blob->load_status < 0 && blob->loaded_at > since)
		return weft_set_error(WEFT_EIO, "cannot read the blob from %.300s: %s", holder->disk->path,
				      weft_error_text(blob->load_status));
	if (blob->load)
		return -WEFT_EAGAIN;
	load = calloc(1, sizeof *load);
	if (!load || weft__ref_open(blob, &load->source) < 0) {
		free(load);
		return weft__holder_no_memory();
	}
	load->disk = holder->disk;
	load->mode = mode == LOAD_PREFETCH && blob->resident_pins ? LOAD_INTO_MEMORY : mode;
	load->task = (struct cache_task){.run = run, .started_at = ++holder->clock};
	weft_list_init(&load->task.link);
	weft_list_push_back(&holder->disk->loads, &load->link);
	blob->load = load;
	continue_in(load, LOAD_MAKING_ROOM);
	return -WEFT_EAGAIN;
}

uint64_t weft__blob_loaded_bytes(const struct cache_blob *blob)
{
	return atomic_load_explicit(&blob->load->read_bytes, memory_order_relaxed);
}

/* A read error may be transient. The blob stays damaged during the retry, so that a fetch of it continues. */
static void retry_failed_read(struct cache_disk *disk)
{
	WEFT_LIST_FOR_EACH(at, &disk->damaged) {
		struct cache_blob *blob = WEFT_CONTAINER_OF(at, struct cache_blob, integrity_link);

		if (!weft_list_empty(&disk->loads))
			return;
		if (blob->load_status < 0 && blob->loaded_at <= disk->retried_at &&
		    weft__blob_load(blob, LOAD_VERIFY, disk->retried_at) != -WEFT_EAGAIN)
			weft__disk_retry_later(disk);
	}
}

void weft__disk_scrub(struct cache_disk *disk)
{
	if (weft_list_empty(&disk->loads) && !weft_list_empty(&disk->unverified) &&
	    weft__blob_load(WEFT_CONTAINER_OF(disk->unverified.next, struct cache_blob, integrity_link), LOAD_PREFETCH,
			    disk->retried_at) != -WEFT_EAGAIN)
		weft__disk_retry_later(disk);
	retry_failed_read(disk);
}

void weft__disk_loads_stop(struct cache_disk *disk)
{
	WEFT_LIST_FOR_EACH(at, &disk->loads)
		if (WEFT_CONTAINER_OF(at, struct blob_load, link)->state != LOAD_ALLOCATING)
			destroy(WEFT_CONTAINER_OF(at, struct blob_load, link));
}
