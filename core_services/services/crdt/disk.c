/* SPDX-License-Identifier: Apache-2.0 */
#include "crdt/disk.h"

#include "crdt/file.h"
#include "storage/append_log.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/epoll.h>
#include <sys/eventfd.h>
#include <unistd.h>
#include <weft/log.h>
#include <weft/problem.h>
#include <weft_internal/job_pool.h>

#define FILE_NAME "replicated-data"
#define DAMAGED_NAME FILE_NAME ".damaged"
#define SLACK_BYTES (1u << 20)
#define RETRY_NS (1000 * CRDT_MS)

struct crdt_disk {
	struct crdt_replica *replica;
	struct weft_worker *worker;
	void (*on_progress)(void *user); /* gets the replica's user */
	struct directory dir;
	struct job_pool jobs;
	struct weft_fd_watch completions;
	struct weft_timer timer;
	struct crdt_frame queued;
	uint64_t durable_changes, writing_changes;
	uint64_t limit_bytes; /* of the file; 0: the next write must be a snapshot */
	bool is_watching, is_writing;
	char error[384]; /* of the last write */

	/* The thread's while is_writing. */
	struct pool_job job;
	struct crdt_frame writing;
	struct append_log log;
};

/* A frame of version 2, which older versions refuse. */
static const char signature[] = "WFRD\x97\xdc\xd0\x44\2\0\0\0\x18\0\0\0APPENDED";
#define SIGNATURE ((struct iovec){(void *)signature, sizeof signature - 1})

/* ---- on the thread ---- */

/* In several blocks, so that damage costs only some of the records. */
static int append(struct pool_job *job)
{
	struct crdt_disk *disk = WEFT_CONTAINER_OF(job, struct crdt_disk, job);
	const struct crdt_frame *frame = &disk->writing;
	int rc = frame->is_incomplete ? weft__storage_no_memory() : 0;

	for (size_t start = 0, end = 0; rc == 0 && start < frame->len_bytes; start = end) {
		while (end < frame->len_bytes && end - start < CRDT_BLOCK_BYTES / 2)
			end += ((const struct crdt_record *)(const void *)(frame->data + end))->size;
		rc = weft__append_log_write(&disk->log, frame->data + start, end - start, 0);
	}
	rc = rc ?: weft__append_log_commit(&disk->log, true);
	if (rc == 0 && disk->log.seal.fd >= 0)
		(void)weft__file_sync(&disk->log.seal);
	return rc;
}

static int replace(struct pool_job *job)
{
	struct crdt_disk *disk = WEFT_CONTAINER_OF(job, struct crdt_disk, job);
	int rc;

	snprintf(disk->log.file.name, sizeof disk->log.file.name, FILE_NAME ".new");
	rc = weft__append_log_create(&disk->log, SIGNATURE) ?: append(job);
	if (rc < 0)
		weft__file_remove(&disk->log.file);
	return rc ?: weft__file_publish(&disk->log.file, FILE_NAME);
}

/* ---- on the worker ---- */

static void clear(struct crdt_frame *frame)
{
	free(frame->data);
	*frame = (struct crdt_frame){0};
}

static void on_written(struct pool_job *job, int rc)
{
	struct crdt_disk *disk = WEFT_CONTAINER_OF(job, struct crdt_disk, job);
	bool was_failing = *disk->error;

	snprintf(disk->error, sizeof disk->error, "%s", rc < 0 ? weft_last_error() : "");
	if (rc < 0)
		weft_problem_raise(WEFT_PROBLEM_CRITICAL, "state", "file", WEFT_NEVER, "cannot be written: %s",
				   disk->error);
	else if (was_failing)
		weft_problem_clear("state", "file");
	if (rc < 0 && !was_failing)
		weft_log(WEFT_LOG_ERROR, "state", "replicated data is only in memory: %s", disk->error);
	else if (rc == 0 && was_failing)
		weft_log(WEFT_LOG_INFO, "state", "replicated data is on disk again");
	if (rc < 0)
		disk->limit_bytes = 0; /* after a failed fsync, the file's content is unknown */
	else
		disk->durable_changes = disk->writing_changes;
	disk->is_writing = false;
	clear(&disk->writing);
	weft_timer_set(disk->worker, &disk->timer, rc < 0 ? weft_worker_now(disk->worker) + RETRY_NS : 0);
	disk->on_progress(disk->replica->user);
}

static void start_write(struct weft_timer *timer, void *user)
{
	struct crdt_disk *disk = user;
	const struct crdt_store *store = &disk->replica->store;
	bool is_snapshot;

	(void)timer;
	if (disk->is_writing || disk->durable_changes == store->changes)
		return;
	is_snapshot = disk->log.end + disk->queued.len_bytes >= disk->limit_bytes;
	if (is_snapshot) {
		clear(&disk->queued);
		weft__crdt_frame_add_store(&disk->queued, store);
		disk->limit_bytes = 2 * disk->queued.len_bytes + SLACK_BYTES;
	}
	disk->writing = disk->queued;
	disk->queued = (struct crdt_frame){0};
	disk->writing_changes = store->changes;
	disk->is_writing = true;
	weft__job_pool_add(&disk->jobs, &disk->job, is_snapshot ? replace : append, on_written);
}

void weft__crdt_disk_add(struct crdt_disk *disk, const struct crdt_record *record)
{
	if (disk->queued.len_bytes < disk->limit_bytes) /* else a snapshot is next; this bounds the queue */
		weft__crdt_frame_add(&disk->queued, record);
	if (!weft_timer_is_set(&disk->timer))
		weft_timer_set(disk->worker, &disk->timer, 0);
}

static void reap(struct weft_fd_watch *watch, uint32_t events, void *user)
{
	(void)events;
	eventfd_read(watch->fd, &(eventfd_t){0});
	weft__job_pool_reap(&((struct crdt_disk *)user)->jobs);
}

static void await_write(struct crdt_disk *disk)
{
	while (disk->is_writing) {
		poll(&(struct pollfd){disk->completions.fd, .events = POLLIN}, 1, -1);
		reap(&disk->completions, 0, disk);
	}
}

void weft__crdt_disk_flush(struct crdt_disk *disk)
{
	await_write(disk);
	start_write(&disk->timer, disk);
	await_write(disk);
}

bool weft__crdt_disk_is_failing(const struct crdt_disk *disk)
{
	return *disk->error;
}

int weft__crdt_disk_status(const struct crdt_disk *disk, uint64_t changes)
{
	if (changes <= disk->durable_changes)
		return 0;
	return *disk->error ? weft_set_error(WEFT_EIO, "the change was made, but is not on disk: %s", disk->error)
			    : -WEFT_EAGAIN;
}

static int load_block(const struct append_block *block, void *replica)
{
	int rc = weft__crdt_merge(replica, block->data, block->len_bytes);

	return rc == -WEFT_EPROTO ? -WEFT_EVERSION : rc; /* its checksum is right, so a newer version wrote it */
}

static int load_version_1(struct crdt_disk *disk, struct append_scan *out)
{
	size_t len_bytes = disk->log.end, valid_bytes = 0;
	char *data = malloc(len_bytes + 1);
	int rc = data ? weft__file_read(&disk->log.file, data, len_bytes, 0) : weft__storage_no_memory();

	rc = rc ?: weft__crdt_file_load(disk->replica, data, len_bytes, &valid_bytes);
	free(data);
	*out = (struct append_scan){.damaged_bytes = len_bytes - valid_bytes};
	return rc == -WEFT_EPROTO ? 0 : rc;
}

static bool is_newer(const struct file *file)
{
	_Alignas(8) char first[sizeof signature - 1];

	return weft__file_read(file, first, sizeof first, 0) == 0 && memcmp(first, signature, sizeof first) != 0 &&
	       weft__stamp_check(first, sizeof first, CRDT_FILE_MAGIC, 0) == -WEFT_EVERSION;
}

/* The first change after a start writes a snapshot, which also replaces an older version or a torn write. */
static int load(struct crdt_disk *disk)
{
	struct append_scan scan = {0};
	int rc = weft__file_open(&disk->log.file, O_RDONLY);

	if (rc < 0)
		return rc == -WEFT_ENOENT ? 0 : rc;
	rc = is_newer(&disk->log.file) ? -WEFT_EVERSION
				       : weft__append_log_load(&disk->log, SIGNATURE, load_block, disk->replica, &scan);
	if (rc == -WEFT_EPROTO)
		rc = load_version_1(disk, &scan);
	disk->durable_changes = disk->replica->store.changes;
	if (rc == -WEFT_EVERSION)
		return weft_set_error(WEFT_EVERSION, "%s/" FILE_NAME " has a newer format: run the weft that wrote it",
				      disk->dir.path);
	/* After a power failure the seal may lag, so these bytes may have been acknowledged. */
	if (rc == 0 && scan.is_torn)
		weft_log(WEFT_LOG_WARN, "storage", "a torn write is cut off: %s/" FILE_NAME " ends at byte %" PRIu64,
			 disk->dir.path, scan.valid_end);
	if (rc < 0 || !scan.damaged_bytes)
		return rc;
	/* Any subset of the records is a valid replica, so there is no need to refuse to start. */
	weft_problem_raise(WEFT_PROBLEM_WARNING, "state", DAMAGED_NAME, WEFT_PROBLEM_RECENT_NS,
			   "was set aside: changes that only this host had may be lost");
	unlinkat(disk->dir.fd, DAMAGED_NAME, 0);
	rc = linkat(disk->dir.fd, FILE_NAME, disk->dir.fd, DAMAGED_NAME, 0);
	weft_log(WEFT_LOG_WARN, "state",
		 "%s/" FILE_NAME " is torn or damaged: %" PRIu64
		 " bytes are lost, and only other hosts can supply them%s",
		 disk->dir.path, scan.damaged_bytes, rc == 0 ? ". It is kept as " DAMAGED_NAME : "");
	return 0;
}

int weft__crdt_disk_open(const char *dir, struct crdt_replica *replica, struct weft_worker *worker,
			 void (*on_progress)(void *user), struct crdt_disk **out)
{
	struct crdt_disk *disk = malloc(sizeof *disk);
	int rc;

	if (!disk)
		return weft__storage_no_memory();
	*disk = (struct crdt_disk){replica, worker, on_progress,
				   .log = weft__append_log((struct file){&disk->dir, -1, FILE_NAME}, FILE_NAME),
				   .completions = {.fd = -1, .events = EPOLLIN, .ready = reap, .user = disk}};
	weft_timer_init(&disk->timer, start_write, disk);
	rc = weft__directory_open(&disk->dir, dir) ?: load(disk);
	if (rc == 0 && (disk->completions.fd = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK)) < 0)
		rc = weft_set_error(weft_error_from_errno(errno), "no descriptor for replicated data: eventfd: %m");
	rc = rc ?: weft__job_pool_start(&disk->jobs, "weft-state", disk->completions.fd) ?: weft_worker_add_fd(worker, &disk->completions);
	disk->is_watching = rc == 0;
	if (rc < 0)
		weft__crdt_disk_close(&disk);
	else
		*out = disk;
	return rc;
}

void weft__crdt_disk_close(struct crdt_disk **disk_ptr)
{
	struct crdt_disk *disk = *disk_ptr;

	if (!disk)
		return;
	if (disk->is_watching) {
		await_write(disk);
		if (disk->durable_changes && weft__file_check_in_place(&disk->log.file) < 0)
			disk->durable_changes = disk->limit_bytes = 0;
		weft__crdt_disk_flush(disk);
		weft_worker_remove_fd(disk->worker, &disk->completions);
	}
	weft__job_pool_fini(&disk->jobs);
	weft_timer_cancel(disk->worker, &disk->timer);
	if (disk->completions.fd >= 0)
		close(disk->completions.fd);
	weft__append_log_close(&disk->log);
	weft__directory_close(&disk->dir);
	free(disk->queued.data);
	free(disk);
	*disk_ptr = NULL;
}
