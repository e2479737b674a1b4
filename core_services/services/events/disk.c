/* SPDX-License-Identifier: Apache-2.0 */
#include "events/disk.h"

#include "events/file.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>
#include <weft/log.h>
#include <weft/os.h>
#include <weft/problem.h>
#include <weft_internal/job_pool.h>

#define RETRY_NS (1000 * EVENTS_MS)

struct class_files {
	struct event_file file;
	uint64_t copied;           /* the last position that is in the file or in frame */
	struct event_frame *frame; /* to be written */
};

/* SYNC_FAILED is final: Linux marks pages clean after a writeback error, so a retry would succeed without writing them. */
enum sync_state { SYNC_IDLE, SYNC_RUNNING, SYNC_FAILED };

struct event_disk {
	struct event_store *store;
	struct weft_worker *worker;
	void (*on_progress)(void *user);
	void *user;
	struct directory dir;
	struct job_pool writer;
	struct pool_job job;
	struct class_files files[EVENT_CLASSES]; /* the job's while is_writing */
	char error[256];                         /* why the last write failed, or "" */
	bool is_writing, is_closing;
	struct weft_timer retry;
	uint64_t copied, written; /* positions */
	struct {
		enum sync_state state;
		struct job_pool pool;
		struct pool_job job;
		struct dirty_files files[EVENT_CLASSES]; /* the job's while it runs */
		uint64_t requested;                      /* the position of the latest request */
		uint64_t due; /* the same when frames were last copied, so that new requests cannot postpone a sync */
		uint64_t started, finished; /* the positions that the latest sync and the last successful one cover */
		char error[256];
	} sync;
};

/* A frame that fails is kept for the next attempt. */
static int write_frames(struct event_disk *disk)
{
	for (struct class_files *files = disk->files; files < disk->files + EVENT_CLASSES; files++) {
		int rc = files->frame ? weft__event_file_append(&files->file, files->frame) : 0;

		if (rc < 0)
			return rc;
		free(files->frame);
		files->frame = NULL;
	}
	return 0;
}

static int write_step(struct pool_job *job)
{
	return write_frames(WEFT_CONTAINER_OF(job, struct event_disk, job));
}

static int sync_step(struct pool_job *job)
{
	struct event_disk *disk = WEFT_CONTAINER_OF(job, struct event_disk, sync.job);
	int rc = 0;

	for (int i = 0; i < EVENT_CLASSES; i++) {
		rc = rc ?: weft__dirty_files_sync(&disk->sync.files[i], &disk->dir);
		weft__dirty_files_close(&disk->sync.files[i]);
		disk->sync.files[i] = NO_DIRTY_FILES;
	}
	return rc;
}

static void raise_sync_problem(const struct event_disk *disk)
{
	weft_problem_raise(WEFT_PROBLEM_WARNING, "events", disk->dir.path, WEFT_NEVER,
			   "cannot be synced until weftd restarts: %s", disk->sync.error);
}

static void on_synced(struct pool_job *job, int status)
{
	struct event_disk *disk = WEFT_CONTAINER_OF(job, struct event_disk, sync.job);

	if (disk->is_closing) { /* mark_clean syncs the files of a cancelled job */
		disk->sync.state = status < 0 && status != -WEFT_ECANCELED ? SYNC_FAILED : SYNC_IDLE;
		return;
	}
	disk->sync.state = status < 0 ? SYNC_FAILED : SYNC_IDLE;
	if (status < 0) {
		snprintf(disk->sync.error, sizeof disk->sync.error, "%s", weft_last_error());
		weft_log(WEFT_LOG_WARN, "events", "cannot sync events until weftd restarts: %s", disk->sync.error);
		raise_sync_problem(disk);
	} else {
		disk->sync.finished = disk->sync.started;
	}
	disk->on_progress(disk->user);
}

/* Call only between writes, because it takes the writer's dirty files. */
static void start_sync_if_due(struct event_disk *disk)
{
	if (disk->sync.state != SYNC_IDLE || disk->sync.finished >= disk->sync.due || disk->written < disk->sync.due)
		return;
	for (int i = 0; i < EVENT_CLASSES; i++) {
		disk->sync.files[i] = disk->files[i].file.dirty;
		disk->files[i].file.dirty = NO_DIRTY_FILES;
	}
	disk->sync.state = SYNC_RUNNING;
	disk->sync.started = disk->written;
	weft__job_pool_add(&disk->sync.pool, &disk->sync.job, sync_step, on_synced);
}

static job_done_fn on_done;

/* False: there is nothing to write. */
static bool copy_frames(struct event_disk *disk)
{
	bool has_frames = false, is_complete = true;

	for (int i = 0; i < EVENT_CLASSES; i++) {
		const struct event_ring *ring = &disk->store->rings[i];
		struct class_files *file = &disk->files[i];

		if (!file->frame && ring->last > file->copied &&
		    (file->frame = weft__event_frame_make(ring, file->copied)))
			file->copied = ring->last;
		has_frames |= file->frame != NULL;
		is_complete &= file->copied == ring->last;
	}
	if (is_complete)
		disk->copied = disk->store->last;
	return has_frames;
}

void weft__event_disk_write(struct event_disk *disk)
{
	if (disk->is_writing || weft_timer_is_set(&disk->retry))
		return;
	start_sync_if_due(disk);
	disk->is_writing = copy_frames(disk);
	disk->sync.due = disk->sync.requested;
	if (disk->is_writing) {
		weft__job_pool_add(&disk->writer, &disk->job, write_step, on_done);
	} else {
		disk->written = disk->copied;
		start_sync_if_due(disk);
	}
}

void weft__event_disk_request_sync(struct event_disk *disk)
{
	disk->sync.requested = disk->store->last;
}

static void on_retry(struct weft_timer *timer, void *disk)
{
	(void)timer;
	weft__event_disk_write(disk);
}

static void set_error(struct event_disk *disk, const char *error)
{
	const char *path = disk->dir.path;

	if (*error && !*disk->error)
		weft_log(WEFT_LOG_WARN, "events", "cannot write events to %s: %s", path, error);
	else if (!*error && *disk->error)
		weft_log(WEFT_LOG_INFO, "events", "writes events to %s again", path);
	if (*error)
		weft_problem_raise(WEFT_PROBLEM_WARNING, "events", path, WEFT_NEVER, "cannot be written: %s", error);
	else if (*disk->error && disk->sync.state == SYNC_FAILED)
		raise_sync_problem(disk);
	else if (*disk->error)
		weft_problem_clear("events", path);
	snprintf(disk->error, sizeof disk->error, "%s", error);
}

static void on_done(struct pool_job *job, int status)
{
	struct event_disk *disk = WEFT_CONTAINER_OF(job, struct event_disk, job);
	char error[sizeof disk->error];

	if (disk->is_closing)
		return;
	disk->is_writing = false;
	snprintf(error, sizeof error, "%s", status < 0 ? weft_last_error() : "");
	set_error(disk, error);
	if (*disk->error)
		weft_timer_set(disk->worker, &disk->retry, weft_worker_now(disk->worker) + RETRY_NS);
	else
		disk->written = disk->copied;
	disk->on_progress(disk->user);
}

int weft__event_disk_status(const struct event_disk *disk, uint64_t position, bool needs_sync)
{
	if ((needs_sync ? disk->sync.finished : disk->written) >= position)
		return 0;
	if (needs_sync && disk->sync.state == SYNC_FAILED && disk->written >= position)
		return weft_set_error(WEFT_EIO, "events cannot be synced until weftd restarts: %s", disk->sync.error);
	if (!*disk->error)
		return -WEFT_EAGAIN;
	return weft_set_error(WEFT_EIO, "the events are stored only in memory: %s", disk->error);
}

static int load(struct event_disk *disk, const char *path)
{
	struct event_store *store = disk->store;
	uint64_t restarted = 0;
	bool has_lost_tail = false;

	if ((mkdir(path, 0700) < 0 && errno != EEXIST) || weft__directory_open(&disk->dir, path) < 0 ||
	    faccessat(WEFT_CLOSE_ON_FORK(disk->dir.fd), ".", W_OK, AT_EACCESS) < 0)
		return weft_set_error(weft_error_from_errno(errno), "cannot use the directory %s: %m", path);
	if (flock(disk->dir.fd, LOCK_EX | LOCK_NB) < 0)
		return weft_set_error(WEFT_EBUSY, "%s is in use: give the events a directory of their own", path);
	for (int i = 0; i < EVENT_CLASSES; i++) {
		struct event_file_scan scan;
		int rc = weft__event_file_open(&disk->files[i].file, store, &scan);

		if (rc < 0)
			return rc;
		has_lost_tail |= scan.is_damaged;
		restarted = scan.is_clean ? scan.restarted : restarted;
		disk->files[i].copied = store->rings[i].last;
	}
	store->restarted = restarted && !has_lost_tail ? restarted : ++store->last;
	return 0;
}

static void free_disk(struct event_disk *disk)
{
	for (int i = 0; i < EVENT_CLASSES; i++) {
		weft__append_log_close(&disk->files[i].file.log);
		weft__dirty_files_close(&disk->files[i].file.dirty);
		weft__dirty_files_close(&disk->sync.files[i]);
		free(disk->files[i].frame);
	}
	weft__directory_close(&disk->dir);
	free(disk);
}

int weft__event_disk_open(const char *dir, struct event_store *store, struct weft_worker *worker,
			  void (*on_progress)(void *user), void *user, struct event_disk **out)
{
	struct event_disk *disk = malloc(sizeof *disk);
	int rc;

	if (!disk)
		return weft_set_error(WEFT_ENOMEM, "no memory for the files of events");
	*disk = (struct event_disk){.store = store,
				    .worker = worker,
				    .on_progress = on_progress,
				    .user = user,
				    .dir = {.fd = -1, .lock_fd = -1}};
	for (int i = 0; i < EVENT_CLASSES; i++) {
		disk->files[i].file = weft__event_file(&disk->dir, i, &store->rings[i]);
		disk->sync.files[i] = NO_DIRTY_FILES;
	}
	weft_timer_init(&disk->retry, on_retry, disk);
	rc = load(disk, dir);
	if (rc < 0) {
		free_disk(disk);
		return rc;
	}
	weft__job_pool_init(&disk->writer, "weft-events", worker, NULL, 1);
	weft__job_pool_init(&disk->sync.pool, "weft-event-sync", worker, NULL, 1);
	*out = disk;
	return 0;
}

/* The mark of a clean shutdown tells the next weftd that nothing is missing, so it must not reach the disk before the rest. */
static int mark_clean(struct event_disk *disk)
{
	int rc = 0;

	for (int i = 0; rc == 0 && i < EVENT_CLASSES; i++) {
		const struct event_file *file = &disk->files[i].file;

		rc = weft__dirty_files_sync(&disk->sync.files[i], &disk->dir)
			     ?: weft__dirty_files_sync(&file->dirty, &disk->dir);
		if (rc == 0 && file->log.seal.fd >= 0)
			rc = weft__file_sync(&file->log.seal);
	}
	return rc
		       ?: weft__event_file_append(&disk->files[EVENT_CLASS_WEFT].file,
						  &(struct event_frame){.previous = disk->store->restarted});
}

void weft__event_disk_close(struct event_disk **disk_ptr)
{
	struct event_disk *disk = *disk_ptr;
	int rc = 0;

	if (!disk)
		return;
	disk->is_closing = true;
	weft__job_pool_fini(&disk->writer);
	weft__job_pool_fini(&disk->sync.pool);
	weft_timer_cancel(disk->worker, &disk->retry);
	while (rc == 0 && copy_frames(disk))
		rc = write_frames(disk);
	if (rc == 0 && disk->copied == disk->store->last && disk->sync.state == SYNC_IDLE)
		rc = mark_clean(disk);
	set_error(disk, rc < 0 ? weft_last_error() : "");
	free_disk(disk);
	*disk_ptr = NULL;
}
