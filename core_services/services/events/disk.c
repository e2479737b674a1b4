/* SPDX-License-Identifier: Apache-2.0 */
#include "events/disk.h"

#include "events/file_format.h"

#include <errno.h>
#include <fcntl.h>
#include <sched.h>
#include <semaphore.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/file.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <unistd.h>
#include <weft/log.h>
#include <weft/os.h>
#include <weft/problem.h>

#define RETRY_NS (1000 * EVENTS_MS)

static const char *const file_names[EVENT_CLASSES][2] = {{"weft.old", "weft.log"},
							 {"errors.old", "errors.log"},
							 {"spans.old", "spans.log"},
							 {"application.old", "application.log"}};

struct event_file {
	size_t len_bytes, max_bytes;
	uint64_t copied;           /* the last position that is in the file or in frame */
	struct event_frame *frame; /* to be written */
};

struct event_disk {
	struct event_store *store;
	struct weft_worker *worker;
	void (*on_progress)(void *user);
	void *user;
	int dir_fd;
	pthread_t thread;
	sem_t wake; /* hands files and result to the thread, which hands them back by `done` */
	struct weft_work_item done;
	struct event_file files[EVENT_CLASSES];
	int result, error; /* errno values */
	bool is_writing;
	_Atomic bool is_closing;
	struct weft_timer retry;
	uint64_t copied, written; /* positions */
	char dir[];
};

static bool write_at(int fd, const void *data, size_t len_bytes, size_t offset)
{
	for (size_t done = 0; done < len_bytes;) {
		ssize_t count = pwrite(fd, (const char *)data + done, len_bytes - done, (off_t)(offset + done));

		if (count < 0 && errno != EINTR)
			return false;
		done += count > 0 ? (size_t)count : 0;
	}
	return true;
}

/* Returns an errno value. The file is opened each time, so that one that was removed is noticed. */
static int append(struct event_disk *disk, enum event_class class, struct event_frame *frame)
{
	struct event_file *file = &disk->files[class];
	size_t size = sizeof *frame + frame->len_bytes;
	struct stat status;
	int fd, error = 0;

	if (file->len_bytes >= file->max_bytes &&
	    renameat(disk->dir_fd, file_names[class][1], disk->dir_fd, file_names[class][0]) < 0 && errno != ENOENT)
		return errno;
	if (file->len_bytes >= file->max_bytes)
		file->len_bytes = 0;
	fd = openat(disk->dir_fd, file_names[class][1], O_WRONLY | O_CREAT | O_CLOEXEC | O_NONBLOCK, 0600);
	if (fd < 0)
		return errno;
	if (fstat(fd, &status) < 0 || (size_t)status.st_size < file->len_bytes)
		file->len_bytes = 0;
	if (!file->len_bytes && write_at(fd, EVENT_FILE_HEADER, EVENT_FILE_HEADER_BYTES, 0))
		file->len_bytes = EVENT_FILE_HEADER_BYTES;
	weft__event_frame_seal(frame);
	if (file->len_bytes && write_at(fd, frame, size, file->len_bytes))
		file->len_bytes += size;
	else
		error = errno;
	if (error && ftruncate(fd, (off_t)file->len_bytes) < 0) /* gives the space back */
		error = errno;
	close(fd);
	return error;
}

/* A frame that fails is kept for the next attempt. */
static int write_frames(struct event_disk *disk)
{
	for (int i = 0; i < EVENT_CLASSES; i++) {
		int error = disk->files[i].frame ? append(disk, i, disk->files[i].frame) : 0;

		if (error)
			return error;
		free(disk->files[i].frame);
		disk->files[i].frame = NULL;
	}
	return 0;
}

static void *run_writer(void *argument)
{
	struct event_disk *disk = argument;
	cpu_set_t cpus;

	pthread_setname_np(pthread_self(), "weft-events");
	if (sched_getaffinity(getpid(), sizeof cpus, &cpus) == 0) /* the main thread's, not the worker's */
		sched_setaffinity(0, sizeof cpus, &cpus);
	for (;;) {
		while (sem_wait(&disk->wake) < 0)
			continue;
		if (atomic_load_explicit(&disk->is_closing, memory_order_relaxed))
			return NULL;
		disk->result = write_frames(disk);
		weft_work_post(disk->worker, &disk->done, 1);
	}
}

/* False: there is nothing to write. */
static bool copy_frames(struct event_disk *disk)
{
	bool has_frames = false, is_complete = true;

	for (int i = 0; i < EVENT_CLASSES; i++) {
		const struct event_ring *ring = &disk->store->rings[i];
		struct event_file *file = &disk->files[i];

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
	if (disk->is_writing)
		sem_post(&disk->wake);
	else
		disk->written = disk->copied;
}

static void on_retry(struct weft_timer *timer, void *disk)
{
	(void)timer;
	weft__event_disk_write(disk);
}

static void set_error(struct event_disk *disk, int error)
{
	if (error && !disk->error)
		weft_log(WEFT_LOG_WARN, "events", "cannot write events to %s: %s", disk->dir, strerror(error));
	else if (!error && disk->error)
		weft_log(WEFT_LOG_INFO, "events", "writes events to %s again", disk->dir);
	if (error)
		weft_problem_raise(WEFT_PROBLEM_WARNING, "events", disk->dir, WEFT_NEVER, "cannot be written: %s",
				   strerror(error));
	else if (disk->error)
		weft_problem_clear("events", disk->dir);
	disk->error = error;
}

static void on_done(struct weft_work_item *item, unsigned int events)
{
	struct event_disk *disk = WEFT_CONTAINER_OF(item, struct event_disk, done);

	(void)events;
	disk->is_writing = false;
	set_error(disk, disk->result);
	if (disk->error)
		weft_timer_set(disk->worker, &disk->retry, weft_worker_now(disk->worker) + RETRY_NS);
	else
		disk->written = disk->copied;
	disk->on_progress(disk->user);
}

int weft__event_disk_status(const struct event_disk *disk, uint64_t position)
{
	if (disk->written >= position)
		return 0;
	if (!disk->error)
		return -WEFT_EAGAIN;
	return weft_set_error(WEFT_EIO, "the events are stored only in memory: weftd cannot write to %s: %s", disk->dir,
			      strerror(disk->error));
}

static int load_file(struct event_disk *disk, enum event_class class, const char *name, struct event_file_scan *scan)
{
	int fd = openat(disk->dir_fd, name, O_RDWR | O_CLOEXEC | O_NONBLOCK), rc = 0;
	struct stat status = {0};
	void *data = NULL;

	*scan = (struct event_file_scan){0};
	if (fd < 0 && errno == ENOENT)
		return 0;
	if (fd < 0 || fstat(fd, &status) < 0 ||
	    (status.st_size &&
	     (data = mmap(NULL, (size_t)status.st_size, PROT_READ, MAP_PRIVATE, fd, 0)) == MAP_FAILED))
		rc = weft_set_error(weft_error_from_errno(errno), "cannot read %s/%s: %m", disk->dir, name);
	else if (weft__event_file_load(disk->store, class, data, (size_t)status.st_size, scan) < 0)
		rc = weft_set_error(WEFT_EVERSION, "%s/%s is of a newer version of weft: upgrade, or remove the file",
				    disk->dir, name);
	else if (ftruncate(fd, (off_t)scan->valid_bytes) < 0)
		rc = weft_set_error(weft_error_from_errno(errno), "cannot write %s/%s: %m", disk->dir, name);
	if (rc == 0 && scan->is_damaged)
		weft_log(WEFT_LOG_WARN, "events", "damaged events are cut off: %s/%s ends at byte %zu", disk->dir, name,
			 scan->valid_bytes);
	if (data && data != MAP_FAILED)
		munmap(data, (size_t)status.st_size);
	if (fd >= 0)
		close(fd);
	return rc;
}

static int load(struct event_disk *disk)
{
	uint64_t restarted = disk->store->restarted;
	bool is_damaged = false;

	if ((mkdir(disk->dir, 0700) < 0 && errno != EEXIST) ||
	    (disk->dir_fd = WEFT_CLOSE_ON_FORK(open(disk->dir, O_RDONLY | O_DIRECTORY | O_CLOEXEC))) < 0 ||
	    faccessat(disk->dir_fd, ".", W_OK, AT_EACCESS) < 0)
		return weft_set_error(weft_error_from_errno(errno), "cannot use the directory %s: %m", disk->dir);
	if (flock(disk->dir_fd, LOCK_EX | LOCK_NB) < 0)
		return weft_set_error(WEFT_EBUSY, "%s is in use: give the events a directory of their own", disk->dir);
	for (int i = 0; i < EVENT_CLASSES; i++) {
		const struct event_ring *ring = &disk->store->rings[i];
		struct event_file_scan scan;

		for (int age = 0; age < 2; age++) {
			int rc = load_file(disk, i, file_names[i][age], &scan);

			if (rc < 0)
				return rc;
			is_damaged |= scan.is_damaged;
		}
		if (scan.is_clean)
			restarted = scan.restarted;
		disk->files[i] = (struct event_file){scan.valid_bytes, ring->capacity * EVENT_BLOCK_BYTES, ring->last,
						     NULL};
	}
	if (!is_damaged)
		disk->store->restarted = restarted;
	return 0;
}

static void free_disk(struct event_disk *disk)
{
	for (int i = 0; i < EVENT_CLASSES; i++)
		free(disk->files[i].frame);
	if (disk->dir_fd >= 0)
		close(disk->dir_fd);
	sem_destroy(&disk->wake);
	free(disk);
}

int weft__event_disk_open(const char *dir, struct event_store *store, struct weft_worker *worker,
			  void (*on_progress)(void *user), void *user, struct event_disk **out)
{
	struct event_disk *disk = malloc(sizeof *disk + strlen(dir) + 1);
	int rc;

	if (!disk)
		return weft_set_error(WEFT_ENOMEM, "no memory for the files of events");
	*disk = (struct event_disk){.store = store,
				    .worker = worker,
				    .on_progress = on_progress,
				    .user = user,
				    .dir_fd = -1,
				    .done.run = on_done};
	memcpy(disk->dir, dir, strlen(dir) + 1);
	sem_init(&disk->wake, 0, 0);
	weft_timer_init(&disk->retry, on_retry, disk);
	rc = load(disk) ?: weft_thread_start(run_writer, disk, 0, &disk->thread);
	if (rc < 0)
		free_disk(disk);
	else
		*out = disk;
	return rc;
}

void weft__event_disk_close(struct event_disk **disk_ptr)
{
	struct event_disk *disk = *disk_ptr;
	int error = 0;

	if (!disk)
		return;
	atomic_store_explicit(&disk->is_closing, true, memory_order_relaxed);
	sem_post(&disk->wake);
	pthread_join(disk->thread, NULL);
	weft_work_cancel(disk->worker, &disk->done);
	weft_timer_cancel(disk->worker, &disk->retry);
	while (!error && copy_frames(disk))
		error = write_frames(disk);
	if (!error && disk->copied == disk->store->last)
		error = append(disk, EVENT_CLASS_WEFT, &(struct event_frame){.previous = disk->store->restarted});
	set_error(disk, error);
	free_disk(disk);
	*disk_ptr = NULL;
}
