/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Notices when another program deletes or truncates a saved file, so that its blob no longer counts as durable. With inotify, the
 * worker need not look at the files before it evicts a blob or confirms a copy, which would block it on a slow disk.
 */
#include "holder/disk.h"

#include <errno.h>
#include <fcntl.h>
#include <sys/epoll.h>
#include <sys/inotify.h>
#include <unistd.h>
#include <weft/log.h>
#include <weft/os.h>

#define POLLED_FILES_MAX 1024u /* at a time, because each can block the worker */
#define ARRIVALS (IN_CREATE | IN_MOVED_TO)
#define EVENTS (IN_DELETE | IN_MOVED_FROM | IN_MODIFY | ARRIVALS | IN_EXCL_UNLINK)

static bool is_file_lost(const struct cache_disk *disk, const struct cache_blob *blob)
{
	char name[DISK_NAME_BYTES];
	struct stat info;

	if (fstatat(disk->fd, disk_blob_name(&blob->id, name), &info, 0) < 0)
		return errno == ENOENT;
	return (uint64_t)info.st_size != blob->size_bytes;
}

/* A file may come back, as during a restore. So its blob keeps the pins, and is verified when the file has its size again. */
static void check_file(struct cache_disk *disk, struct cache_blob *blob)
{
	if (!blob->pins || blob->disk_state != BLOB_WRITTEN)
		return;
	if (blob->integrity == BLOB_DAMAGED) {
		blob->load = NULL;
		blob->load_status = is_file_lost(disk, blob) ? 0 : -WEFT_EIO; /* see retry_failed_read */
		blob->loaded_at = 0;
		weft__disk_schedule(disk);
	} else if (is_file_lost(disk, blob)) {
		blob->load = NULL; /* abandons a load, which may have opened the file before */
		weft__blob_report_damage(blob, weft_set_error(WEFT_ENOENT, "its file was deleted, moved or resized"));
		weft__holder_wake(disk->holder);
		if (disk->holder->remote)
			disk->holder->remote->resume(disk->holder->remote_user);
	}
}

void weft__blob_check_unwatched(struct cache_blob *blob)
{
	struct cache_disk *disk = blob->file->holder->disk;

	if (disk && disk->watch.fd < 0 && !blob->load)
		check_file(disk, blob);
}

/* A corrupt file has the right size too, so only a changed file is verified again. */
static void poll_file(struct cache_disk *disk, struct cache_blob *blob)
{
	struct timespec *polled = &blob->file->polled_ctime;
	char name[DISK_NAME_BYTES];
	struct stat info;

	if (blob->load || fstatat(disk->fd, disk_blob_name(&blob->id, name), &info, 0) < 0 ||
	    (info.st_ctim.tv_sec == polled->tv_sec && info.st_ctim.tv_nsec == polled->tv_nsec))
		return;
	*polled = info.st_ctim;
	check_file(disk, blob);
}

void weft__disk_poll_damaged(struct cache_disk *disk)
{
	struct weft_list *last = disk->damaged.prev, *link = NULL;

	if (disk->watch.fd >= 0 || weft_list_empty(&disk->damaged))
		return;
	for (unsigned int i = 0; i < POLLED_FILES_MAX && link != last; i++) {
		link = weft_list_pop_front(&disk->damaged);
		weft_list_push_back(&disk->damaged, link);
		poll_file(disk, WEFT_CONTAINER_OF(link, struct cache_blob, integrity_link));
	}
	weft__disk_retry_later(disk);
}

/* Nothing is durable until the next commit. That can wait, because someone may be removing the whole directory. */
static void forget_index(struct cache_disk *disk)
{
	disk->committed_at = 0;
	disk->change_count++; /* a commit that is running may have written the lost index */
	weft__disk_retry_later(disk);
}

static void check_index(struct cache_disk *disk)
{
	if (faccessat(disk->fd, DISK_INDEX, F_OK, 0) < 0)
		forget_index(disk);
}

static int visit_file(struct cache_blob *blob, void *disk)
{
	check_file(disk, blob);
	return 0;
}

enum cache_durability weft__holder_check_durability(struct weft_cache_holder *holder, const struct weft_blob_id *id)
{
	enum cache_durability durability = weft__holder_durability(holder, id);

	if (durability != DURABLE_ON_DISK || holder->disk->watch.fd >= 0)
		return durability;
	weft__blob_visit(weft__blob_find(holder, id), visit_file, holder->disk);
	check_index(holder->disk);
	return weft__holder_durability(holder, id);
}

static void check_all_files(struct cache_disk *disk)
{
	const struct s3fifo_queue *queues[] = {&disk->holder->fifo.main, &disk->holder->fifo.small};

	for (size_t queue = 0; queue < 2; queue++)
		WEFT_LIST_FOR_EACH(at, &queues[queue]->entries)
			check_file(disk, WEFT_CONTAINER_OF(at, struct cache_blob, entry.link));
	check_index(disk);
}

/* The holder's own events almost never lead to a stat: they are arrivals, or concern blobs without a pin. */
static void handle_event(struct cache_disk *disk, const struct inotify_event *event)
{
	char text[WEFT_BLOB_ID_TEXT_BYTES];
	struct cache_blob *blob = NULL;
	struct weft_blob_id id;

	if (event->mask & IN_Q_OVERFLOW)
		check_all_files(disk);
	if (!event->len)
		return;
	snprintf(text, sizeof text, "%.64s", event->name);
	if (strcmp(event->name, DISK_INDEX) == 0 && !(event->mask & ARRIVALS))
		forget_index(disk);
	else if (weft_blob_id_parse(text, &id) == 0 && strcmp(event->name + strlen(text), DISK_SUFFIX) == 0)
		blob = weft__blob_find(disk->holder, &id);
	if (blob && (!(event->mask & ARRIVALS) || blob->integrity == BLOB_DAMAGED))
		check_file(disk, blob);
}

static void on_events(struct weft_fd_watch *watch, uint32_t events, void *disk)
{
	_Alignas(struct inotify_event) char buffer[16384];
	ssize_t len = read(watch->fd, buffer, sizeof buffer);

	(void)events;
	for (ssize_t offset = 0; offset < len;) {
		const struct inotify_event *event = (const void *)(buffer + offset);

		handle_event(disk, event);
		offset += (ssize_t)(sizeof *event + event->len);
	}
}

void weft__disk_watch_start(struct cache_disk *disk)
{
	int fd = WEFT_CLOSE_ON_FORK(inotify_init1(IN_NONBLOCK | IN_CLOEXEC));

	disk->watch = (struct weft_fd_watch){.fd = fd, .events = EPOLLIN, .ready = on_events, .user = disk};
	if (fd < 0 || inotify_add_watch(fd, disk->path, EVENTS) < 0)
		weft_log(WEFT_LOG_WARN, "cache",
			 "cannot watch %s for deleted files: %m; raise the limits in /proc/sys/fs/inotify", disk->path);
	else if (weft_worker_add_fd(disk->holder->worker, &disk->watch) == 0)
		return;
	if (fd >= 0)
		close(fd);
	disk->watch.fd = -1;
}

void weft__disk_watch_stop(struct cache_disk *disk)
{
	if (disk->watch.fd < 0)
		return;
	weft_worker_remove_fd(disk->holder->worker, &disk->watch);
	close(disk->watch.fd);
	disk->watch.fd = -1;
}
