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
	bool is_writing, is_syncing, is_closing;
	struct weft_timer retry;
	uint64_t copied, synced, sync_wanted; /* positions */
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
	struct event_disk *disk = WEFT_CONTAINER_OF(job, struct event_disk, job);
	int rc = write_frames(disk);

	for (int i = 0; rc == 0 && disk->is_syncing && i < EVENT_CLASSES; i++)
		rc = weft__event_file_sync(&disk->files[i].file);
	return rc;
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
	disk->is_writing = copy_frames(disk);
	disk->is_syncing = disk->synced < MIN(disk->sync_wanted, disk->copied);
	disk->is_writing |= disk->is_syncing;
	if (disk->is_writing)
		weft__job_pool_add(&disk->writer, &disk->job, write_step, on_done);
}

void weft__event_disk_request_sync(struct event_disk *disk)
{
	disk->sync_wanted = disk->store->last;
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
	else if (disk->is_syncing)
		disk->synced = disk->copied;
	disk->on_progress(disk->user);
}

int weft__event_disk_status(const struct event_disk *disk, uint64_t position)
{
	if (disk->synced >= position)
		return 0;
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
	for (int i = 0; i < EVENT_CLASSES; i++)
		disk->files[i].file = weft__event_file(&disk->dir, i, &store->rings[i]);
	weft_timer_init(&disk->retry, on_retry, disk);
	rc = load(disk, dir);
	if (rc < 0) {
		free_disk(disk);
		return rc;
	}
	weft__job_pool_init(&disk->writer, "weft-events", worker, NULL, 1);
	*out = disk;
	return 0;
}

void weft__event_disk_close(struct event_disk **disk_ptr)
{
	struct event_disk *disk = *disk_ptr;
	int rc = 0;

	if (!disk)
		return;
	disk->is_closing = true;
	weft__job_pool_fini(&disk->writer);
	weft_timer_cancel(disk->worker, &disk->retry);
	while (rc == 0 && copy_frames(disk))
		rc = write_frames(disk);
	if (rc == 0 && disk->copied == disk->store->last)
		rc = weft__event_file_append(&disk->files[EVENT_CLASS_WEFT].file,
					     &(struct event_frame){.previous = disk->store->restarted});
	set_error(disk, rc < 0 ? weft_last_error() : "");
	free_disk(disk);
	*disk_ptr = NULL;
}
