/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The holder's two listening sockets: its member's, and the host's default socket if no other holder has that.
 */
#include "holder/holder.h"

#include <errno.h>
#include <sys/epoll.h>
#include <sys/stat.h>
#include <unistd.h>
#include <weft/os.h>

#define ACCEPTS_PER_TURN 8
#define RETRY_NS UINT64_C(1000000000)

static void retry_later(struct weft_cache_holder *holder)
{
	weft_timer_set(holder->worker, &holder->listen_timer, weft_worker_now(holder->worker) + RETRY_NS);
}

static void on_connection(struct weft_fd_watch *watch, uint32_t events, void *user)
{
	struct weft_cache_holder *holder = user;

	(void)events;
	for (unsigned int i = 0; i < ACCEPTS_PER_TURN; i++) {
		int fd = WEFT_CLOSE_ON_FORK(accept4(watch->fd, NULL, NULL, SOCK_CLOEXEC | SOCK_NONBLOCK));

		if (fd < 0 && errno != EAGAIN) { /* the socket stays readable, and would keep the worker busy */
			(void)weft_worker_change_fd(holder->worker, watch, 0);
			retry_later(holder);
		}
		if (fd < 0)
			return;
		weft__connection_accept(holder, fd);
	}
}

static int start(struct weft_cache_holder *holder, struct cache_listener *listener, bool may_wait)
{
	const char *dir = holder->rendezvous.dir, *path = listener->name.address.sun_path;
	int lock, rc,
		fd = weft__local_lock(dir, WEFT__LOCAL_DIR_READABLE, may_wait, &lock)
			     ?: weft__local_listen(&listener->name, SOMAXCONN);

	weft__local_unlock(lock);
	if (fd < 0)
		return fd;
	listener->watch = (struct weft_fd_watch){.fd = fd, .events = EPOLLIN, .ready = on_connection, .user = holder};
	listener->watch.lazy = true;
	if (*dir && chmod(path, 0666) < 0) /* users are checked by their credentials */
		rc = weft__cache_system_error(path);
	else
		rc = weft_worker_add_fd(holder->worker, &listener->watch);
	if (rc < 0) {
		weft__local_stop(&listener->name, fd);
		listener->watch.fd = -1;
	}
	return rc;
}

static void stop(struct weft_cache_holder *holder, struct cache_listener *listener)
{
	if (listener->watch.fd < 0)
		return;
	weft_worker_remove_fd(holder->worker, &listener->watch);
	weft__local_stop(&listener->name, listener->watch.fd);
	listener->watch.fd = -1;
}

/* Takes over the default socket, recreates socket files that were deleted, and resumes accepting. */
static void maintain(struct weft_timer *timer, void *user)
{
	struct weft_cache_holder *holder = user;
	bool again = *holder->rendezvous.dir;

	(void)timer;
	for (unsigned int i = 0; i < (*holder->rendezvous.member ? 2 : 1); i++) {
		struct cache_listener *listener = &holder->listeners[i];

		if (weft__local_has_lost_file(&listener->name))
			stop(holder, listener);
		if (listener->watch.fd < 0)
			again |= start(holder, listener, false) < 0;
		else if (!listener->watch.events)
			again |= weft_worker_change_fd(holder->worker, &listener->watch, EPOLLIN) < 0;
	}
	if (again)
		retry_later(holder);
}

int weft__listeners_open(struct weft_cache_holder *holder)
{
	const struct cache_rendezvous *rendezvous = &holder->rendezvous;
	int rc;

	for (unsigned int i = 0; i < 2; i++) {
		struct cache_listener *listener = &holder->listeners[i];

		listener->watch.fd = -1;
		listener->name.len = weft__rendezvous_address(rendezvous, rendezvous->uids[0],
							      i ? "" : rendezvous->member, &listener->name.address);
	}
	rc = start(holder, &holder->listeners[0], true);
	if (rc == -WEFT_EADDRINUSE)
		return weft_set_error(WEFT_EADDRINUSE, "a cache of cluster \"%s\" already runs on this host",
				      rendezvous->cluster);
	if (rc < 0)
		return rc;
	weft_timer_init(&holder->listen_timer, maintain, holder);
	maintain(&holder->listen_timer, holder);
	return 0;
}

void weft__listeners_close(struct weft_cache_holder *holder)
{
	weft_timer_cancel(holder->worker, &holder->listen_timer);
	stop(holder, &holder->listeners[0]);
	stop(holder, &holder->listeners[1]);
}
