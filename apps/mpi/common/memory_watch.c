/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The kernel reports changes through a userfaultfd, whichever library makes them, and holds up the changing thread until the
 * report has been read. Ranges are registered for write protection, which is never turned on, so no page fault comes here.
 *
 * The reading thread lives as long as the process. Neither it nor any holder of the lock may free memory, which could wait for it.
 */
#include "memory_watch.h"

#include <errno.h>
#include <fcntl.h>
#include <linux/userfaultfd.h>
#include <poll.h>
#include <pthread.h>
#include <sched.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/syscall.h>
#include <unistd.h>
#include <weft/os.h>

#ifndef UFFD_USER_MODE_ONLY
#define UFFD_USER_MODE_ONLY 1 /* Linux 5.11; it needs no privilege */
#endif

static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
static struct weft_list watches;
static int events_fd = -1;
static pid_t process; /* a forked child's descriptor is about its parent */

static void mark_changed(uintptr_t begin, uintptr_t end)
{
	WEFT_LIST_FOR_EACH(link, &watches) {
		struct wmpi_watch *watch = WEFT_CONTAINER_OF(link, struct wmpi_watch, link);

		watch->has_changed |= watch->begin < end && begin < watch->end;
	}
}

static void *read_events(void *unused)
{
	for (struct uffd_msg event;;) {
		poll(&(struct pollfd){events_fd, POLLIN, 0}, 1, -1);
		pthread_mutex_lock(&lock); /* before the read lets the changing thread go on */
		while (read(events_fd, &event, sizeof event) == sizeof event)
			if (event.event == UFFD_EVENT_REMAP)
				mark_changed(event.arg.remap.from, event.arg.remap.from + event.arg.remap.len);
			else
				mark_changed(event.arg.remove.start, event.arg.remove.end);
		pthread_mutex_unlock(&lock);
	}
	return unused;
}

static void start(void)
{
	struct uffdio_api api = {.api = UFFD_API,
				 .features = UFFD_FEATURE_EVENT_UNMAP | UFFD_FEATURE_EVENT_REMOVE |
					     UFFD_FEATURE_EVENT_REMAP};

	weft_list_init(&watches);
	events_fd = (int)syscall(SYS_userfaultfd, O_CLOEXEC | O_NONBLOCK | UFFD_USER_MODE_ONLY);
	if (events_fd < 0)
		return;
	if (ioctl(events_fd, UFFDIO_API, &api) == 0 && weft_thread_start(read_events, NULL, 0, NULL) == 0)
		process = getpid();
	else
		close(events_fd);
}

/*
 * Widens the range to whole mappings, because registering a part would split one, and mremap refuses a split mapping. False
 * unless all are private and anonymous: the pages of a file can be replaced without a report.
 */
static bool find_mappings(uintptr_t *begin, uintptr_t *end)
{
	FILE *maps = fopen("/proc/self/maps", "re");
	uintptr_t covered = *begin;
	size_t size_bytes = 0;
	char *line = NULL;

	while (maps && covered < *end && getline(&line, &size_bytes, maps) > 0) {
		char *at, permissions[5], inode[3];
		uintptr_t from = strtoul(line, &at, 16), to = strtoul(at + 1, &at, 16);

		if (to <= covered)
			continue;
		if (from > covered || sscanf(at, "%4s %*s %*s %2s", permissions, inode) != 2 || permissions[3] != 'p' ||
		    strcmp(inode, "0") != 0)
			break;
		*begin = from < *begin ? from : *begin;
		covered = to;
	}
	free(line);
	if (maps)
		fclose(maps);
	if (covered < *end)
		return false;
	*end = covered;
	return true;
}

bool wmpi_watch_begin(struct wmpi_watch *watch)
{
	static pthread_once_t once = PTHREAD_ONCE_INIT;
	uintptr_t begin = watch->begin, end = watch->end;

	pthread_once(&once, start);
	watch->has_changed = false;
	weft_list_init(&watch->link);
	if (process != getpid() || !find_mappings(&begin, &end) ||
	    ioctl(events_fd, UFFDIO_REGISTER,
		  &(struct uffdio_register){.range = {begin, end - begin}, .mode = UFFDIO_REGISTER_MODE_WP}) < 0)
		return false;
	pthread_mutex_lock(&lock);
	weft_list_push_back(&watches, &watch->link);
	pthread_mutex_unlock(&lock);
	return true;
}

bool wmpi_watch_has_changed(struct wmpi_watch *watch)
{
	bool has_changed;

	pthread_mutex_lock(&lock);
	has_changed = watch->has_changed;
	pthread_mutex_unlock(&lock);
	return has_changed;
}

/* An address can be mapped anew before its unmapping is reported. Meanwhile the kernel refuses this harmless request. */
void wmpi_watch_settle(const void *address)
{
	uintptr_t page_bytes = (uintptr_t)getpagesize();
	struct uffdio_writeprotect request = {.range = {(uintptr_t)address & -page_bytes, page_bytes}};

	while (process && ioctl(events_fd, UFFDIO_WRITEPROTECT, &request) < 0 && errno == EAGAIN)
		sched_yield();
}

void wmpi_watch_end(struct wmpi_watch *watch)
{
	pthread_mutex_lock(&lock);
	weft_list_remove(&watch->link);
	pthread_mutex_unlock(&lock);
}
