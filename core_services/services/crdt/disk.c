/* SPDX-License-Identifier: Apache-2.0 */
#include "crdt/disk.h"

#include "crdt/file.h"
#include "storage/directory.h"
#include "storage/jobs.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/epoll.h>
#include <sys/eventfd.h>
#include <sys/stat.h>
#include <unistd.h>
#include <weft/log.h>
#include <weft/problem.h>

#define FILE_NAME "replicated-data"
#define DAMAGED_NAME FILE_NAME ".damaged"
#define SLACK_BYTES (1u << 20)
#define RETRY_NS (1000 * CRDT_MS)

struct crdt_disk {
	struct crdt_replica *replica;
	struct weft_worker *worker;
	void (*on_progress)(void *user); /* gets the replica's user */
	struct directory dir;
	struct jobs jobs;
	struct weft_fd_watch completions;
	struct weft_timer timer;
	struct crdt_frame queued;
	uint64_t durable_changes, writing_changes;
	uint64_t limit_bytes; /* of the file; 0: the next write must be a snapshot */
	bool is_watching, is_writing;
	char error[384]; /* of the last write */

	/* The thread's while is_writing. */
	struct job job;
	struct crdt_frame writing;
	struct file file;
	uint64_t file_bytes;
};

/* ---- on the thread ---- */

/* Writes to a deleted or replaced file succeed, but a restart would not find them. */
static int check_in_place(const struct file *file)
{
	struct stat opened, named;

	if (fstat(file->fd, &opened) < 0 || fstatat(file->dir->fd, file->name, &named, 0) < 0)
		return weft__file_failed(file, "found", errno);
	return opened.st_ino == named.st_ino ? 0 : weft__file_failed(file, "found", ESTALE);
}

static int append(struct job *job)
{
	struct crdt_disk *disk = WEFT_CONTAINER_OF(job, struct crdt_disk, job);
	struct crdt_frame *frame = &disk->writing;

	if (frame->is_incomplete)
		return weft__storage_no_memory();
	return weft__file_write(&disk->file, frame->data, frame->len_bytes, disk->file_bytes)
		       ?: weft__file_sync(&disk->file) ?: check_in_place(&disk->file);
}

static int replace(struct job *job)
{
	struct crdt_disk *disk = WEFT_CONTAINER_OF(job, struct crdt_disk, job);
	int rc;

	weft__file_close(&disk->file);
	disk->file = (struct file){&disk->dir, -1, FILE_NAME ".new"};
	disk->file_bytes = 0;
	rc = weft__file_open(&disk->file, O_WRONLY | O_CREAT | O_TRUNC) ?: append(job);
	if (rc < 0)
		weft__file_remove(&disk->file);
	return rc ?: weft__file_publish(&disk->file, FILE_NAME);
}

/* ---- on the worker ---- */

static void clear(struct crdt_frame *frame)
{
	free(frame->data);
	*frame = (struct crdt_frame){0};
}

static void on_written(struct job *job, int rc)
{
	struct crdt_disk *disk = WEFT_CONTAINER_OF(job, struct crdt_disk, job);

	if (rc < 0)
		weft_problem_raise(WEFT_PROBLEM_CRITICAL, "state", "file", WEFT_NEVER, "cannot be written: %s",
				   job->why);
	else if (*disk->error)
		weft_problem_clear("state", "file");
	if (rc < 0 && !*disk->error)
		weft_log(WEFT_LOG_ERROR, "state", "replicated data is only in memory: %s", job->why);
	else if (rc == 0 && *disk->error)
		weft_log(WEFT_LOG_INFO, "state", "replicated data is on disk again");
	snprintf(disk->error, sizeof disk->error, "%s", rc < 0 ? job->why : "");
	if (rc < 0) {
		disk->limit_bytes = 0; /* after a failed fsync, the file's content is unknown */
	} else {
		disk->durable_changes = disk->writing_changes;
		disk->file_bytes += disk->writing.len_bytes;
	}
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
	is_snapshot = disk->file_bytes + disk->queued.len_bytes >= disk->limit_bytes;
	if (is_snapshot) {
		clear(&disk->queued);
		weft__crdt_frame_add_store(&disk->queued, store);
	}
	weft__crdt_frame_seal(&disk->queued, is_snapshot ? 0 : disk->file_bytes);
	if (is_snapshot)
		disk->limit_bytes = 2 * disk->queued.len_bytes + SLACK_BYTES;
	disk->writing = disk->queued;
	disk->queued = (struct crdt_frame){0};
	disk->writing_changes = store->changes;
	disk->is_writing = true;
	weft__jobs_add(&disk->jobs, &disk->job, is_snapshot ? replace : append, on_written);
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
	weft__jobs_reap(&((struct crdt_disk *)user)->jobs);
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

static int load(struct crdt_disk *disk)
{
	uint64_t len_bytes = 0;
	size_t valid_bytes = 0;
	char *data;
	int rc = weft__file_open(&disk->file, O_RDONLY) ?: weft__file_size(&disk->file, &len_bytes);

	if (rc < 0 || !len_bytes)
		return rc == -WEFT_ENOENT ? 0 : rc;
	data = malloc(len_bytes);
	rc = data ? weft__file_read(&disk->file, data, len_bytes, 0) : weft__storage_no_memory();
	rc = rc ?: weft__crdt_file_load(disk->replica, data, len_bytes, &valid_bytes);
	free(data);
	disk->durable_changes = disk->replica->store.changes;
	if (rc != -WEFT_EPROTO)
		return rc == -WEFT_EVERSION ? weft__file_bad_head(&disk->file, rc) : rc;
	/* Any subset of the records is a valid replica, so there is no need to refuse to start. */
	weft_problem_raise(WEFT_PROBLEM_WARNING, "state", DAMAGED_NAME, WEFT_PROBLEM_RECENT_NS,
			   "was set aside: changes that only this host had may be lost");
	unlinkat(disk->dir.fd, DAMAGED_NAME, 0);
	rc = linkat(disk->dir.fd, FILE_NAME, disk->dir.fd, DAMAGED_NAME, 0);
	weft_log(WEFT_LOG_WARN, "state",
		 "%s/" FILE_NAME " is torn or damaged: loaded %zu of %" PRIu64
		 " bytes, and only other hosts can supply the rest%s",
		 disk->dir.path, valid_bytes, len_bytes, rc == 0 ? ". It is kept as " DAMAGED_NAME : "");
	return 0;
}

int weft__crdt_disk_open(const char *dir, struct crdt_replica *replica, struct weft_worker *worker,
			 void (*on_progress)(void *user), struct crdt_disk **out)
{
	struct crdt_disk *disk = malloc(sizeof *disk);
	int rc;

	if (!disk)
		return weft__storage_no_memory();
	*disk = (struct crdt_disk){replica, worker, on_progress, .file = {&disk->dir, -1, FILE_NAME},
				   .completions = {.fd = -1, .events = EPOLLIN, .ready = reap, .user = disk}};
	weft_timer_init(&disk->timer, start_write, disk);
	rc = weft__directory_open(&disk->dir, dir) ?: load(disk);
	if (rc == 0 && (disk->completions.fd = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK)) < 0)
		rc = weft_set_error(weft_error_from_errno(errno), "no descriptor for replicated data: eventfd: %m");
	rc = rc ?: weft__jobs_start(&disk->jobs, "weft-state", disk->completions.fd) ?: weft_worker_add_fd(worker, &disk->completions);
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
		if (disk->durable_changes && check_in_place(&disk->file) < 0)
			disk->durable_changes = disk->limit_bytes = 0;
		weft__crdt_disk_flush(disk);
		weft_worker_remove_fd(disk->worker, &disk->completions);
	}
	weft__jobs_stop(&disk->jobs);
	weft_timer_cancel(disk->worker, &disk->timer);
	if (disk->completions.fd >= 0)
		close(disk->completions.fd);
	weft__file_close(&disk->file);
	weft__directory_close(&disk->dir);
	free(disk->queued.data);
	free(disk);
	*disk_ptr = NULL;
}
