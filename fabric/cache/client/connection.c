/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A client's connection, and the thread that receives from it and restores it.
 */
#include "client/client.h"

#include <errno.h>
#include <poll.h>
#include <stdlib.h>
#include <sys/eventfd.h>
#include <sys/resource.h>
#include <unistd.h>
#include <weft/log.h>
#include <weft/opts.h>
#include <weft/os.h>
#include <weft_internal/backoff.h>

#define RECONNECT_MIN_MS 10
#define RECONNECT_MAX_MS 500
#define RECONNECT_QUIET_TRIES 8 /* about a second, so that a quick restart goes unreported */
#define MAPPINGS_MAX 8192       /* beyond these, or a quarter of RLIMIT_NOFILE, idle blobs are unmapped */

struct notification {
	struct weft_list link;
	struct cache_header header;
};

int weft__client_no_memory(void)
{
	return weft_set_error_static(WEFT_ENOMEM, "no memory for a call to the cache");
}

int weft__client_check_fork(const struct weft_cache *cache)
{
	if (cache->pid == getpid())
		return 0;
	return weft_set_error(WEFT_EFORK, "this connection to the cache belongs to the parent process; open another");
}

int weft__client_wait_ms(uint64_t deadline_ns, int max_ms)
{
	/* The clock's first use in a process calibrates it, which takes 2 ms. */
	uint64_t now_ns = deadline_ns == WEFT_NEVER ? 0 : weft_clock_now(weft_clock_real());
	uint64_t left_ms = deadline_ns > now_ns ? (deadline_ns - now_ns - 1) / 1000000 + 1 : 0;

	return left_ms < (uint64_t)max_ms ? (int)left_ms : max_ms;
}

void weft__client_wake_thread(struct weft_cache *cache)
{
	(void)eventfd_write(cache->wake_fd, 1);
}

bool weft__client_send(struct weft_cache *cache, const struct cache_header *header, const void *payload,
		       size_t len_bytes, int fd)
{
	if (cache->blocked)
		return false;
	if (weft__cache_send(cache->fd, header, payload, len_bytes, fd) == 0)
		return true;
	if (errno != EAGAIN) /* the thread reads what is left, and then reconnects */
		shutdown(cache->fd, SHUT_RDWR);
	cache->blocked = true;
	weft__client_wake_thread(cache);
	return false;
}

static bool flush_backlog(struct weft_cache *cache)
{
	WEFT_LIST_FOR_EACH(at, &cache->backlog) {
		struct notification *notification = WEFT_CONTAINER_OF(at, struct notification, link);

		if (!weft__client_send(cache, &notification->header, NULL, 0, -1))
			return false;
		weft_list_remove(at);
		free(notification);
	}
	return true;
}

void weft__client_notify(struct weft_cache *cache, enum cache_type type, uint64_t tag, uint32_t flags)
{
	struct notification *notification = cache->fd < 0 ? NULL : malloc(sizeof *notification);

	if (notification) {
		notification->header = (struct cache_header){.type = type, .tag = tag, .flags = flags};
		weft_list_push_back(&cache->backlog, &notification->link);
		flush_backlog(cache);
	} else if (cache->fd >= 0) {
		shutdown(cache->fd, SHUT_RDWR); /* reconnecting brings the holder up to date */
	}
}

static bool is_closing(struct weft_cache *cache)
{
	bool closing;

	pthread_mutex_lock(&cache->lock);
	closing = cache->closing;
	pthread_mutex_unlock(&cache->lock);
	return closing;
}

/* Waits for events on fd, which may be -1, or for a wake-up. Returns the events. */
static int wait_for(struct weft_cache *cache, int fd, short events, int timeout_ms)
{
	struct pollfd fds[] = {{cache->wake_fd, POLLIN, 0}, {fd, events, 0}};
	eventfd_t count;

	if (poll(fds, 2, timeout_ms) > 0 && fds[0].revents)
		(void)eventfd_read(cache->wake_fd, &count);
	return fds[1].revents;
}

static int await_welcome(struct weft_cache *cache, int fd, uint64_t deadline_ns)
{
	char text[CACHE_REPLY_BYTES];
	struct cache_header welcome;
	struct ucred peer;
	ssize_t len;
	int extra;

	if (!weft__rendezvous_trusts(&cache->rendezvous, fd, &peer))
		return weft_set_error(WEFT_EACCES,
				      "the cache is run by user %u; to trust it, add it to WEFT_ALLOWED_UIDS",
				      peer.uid);
	while ((len = weft__cache_receive(fd, &welcome, text, sizeof text, &extra)) == -WEFT_EAGAIN) {
		int timeout_ms = weft__client_wait_ms(deadline_ns, RECONNECT_MAX_MS);

		if (!timeout_ms || is_closing(cache))
			return weft_set_error(WEFT_ETIMEDOUT, "the cache's holder, process %d, does not answer",
					      peer.pid);
		wait_for(cache, fd, POLLIN, timeout_ms);
	}
	if (extra >= 0)
		close(extra);
	if (len == -WEFT_EVERSION)
		return weft_set_error(WEFT_EVERSION,
				      "the cache's holder uses another protocol version than this library");
	if (len < 0 || welcome.type != CACHE_WELCOME)
		return -WEFT_ECONNREFUSED;
	return welcome.status < 0 ? weft_set_error(-welcome.status, "%.*s", (int)len, text) : 0;
}

static int connect_to(struct weft_cache *cache, uint32_t uid, uint64_t deadline_ns, int *out)
{
	struct sockaddr_un address;
	socklen_t len = weft__rendezvous_address(&cache->rendezvous, uid, cache->rendezvous.member, &address);
	int fd = WEFT_CLOSE_ON_FORK(socket(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC | SOCK_NONBLOCK, 0)), rc;

	if (fd < 0)
		return weft__cache_system_error("cannot create a socket for the cache");
	if (connect(fd, (struct sockaddr *)&address, len) == 0)
		rc = await_welcome(cache, fd, deadline_ns);
	else if (errno == ECONNREFUSED || errno == ENOENT)
		rc = -WEFT_ECONNREFUSED;
	else if (errno == EAGAIN)
		rc = weft_set_error(WEFT_EBUSY, "the cache's holder does not accept connections at the moment");
	else
		rc = weft__cache_system_error("cannot connect to the cache");
	if (rc < 0)
		close(fd);
	else
		*out = fd;
	return rc;
}

static int find_holder(struct weft_cache *cache, uint64_t deadline_ns)
{
	const struct cache_rendezvous *where = &cache->rendezvous;
	int fd = -1, rc = -WEFT_ECONNREFUSED;

	for (unsigned int i = 0; i < (*where->dir ? 1 : where->uid_count) && rc == -WEFT_ECONNREFUSED; i++)
		rc = connect_to(cache, where->uids[i], deadline_ns, &fd);
	if (rc == -WEFT_ECONNREFUSED)
		return weft_set_error(
			WEFT_ECONNREFUSED,
			"no cache of cluster \"%s\"%s%s runs on this host; start weftd or `weft cache serve`, "
			"or set WEFT_ALLOWED_UIDS if another user runs it, or WEFT_RUNTIME_DIR if it has a runtime_dir",
			where->cluster, *where->member ? " and member " : "", where->member);
	if (rc < 0)
		return rc;
	pthread_mutex_lock(&cache->lock);
	cache->fd = fd;
	cache->generation++;
	weft__client_wake_calls(cache);
	pthread_mutex_unlock(&cache->lock);
	return 0;
}

static void disconnect(struct weft_cache *cache)
{
	if (cache->fd >= 0) {
		shutdown(cache->fd, SHUT_RDWR); /* a forked child may have the socket too */
		close(cache->fd);
	}
	cache->fd = -1;
	cache->blocked = false;
	WEFT_LIST_FOR_EACH(at, &cache->backlog)
		free(WEFT_CONTAINER_OF(at, struct notification, link));
	weft_list_init(&cache->backlog);
	weft__table_orphan(cache);
	weft__client_wake_calls(cache);
}

bool weft__client_receive(struct weft_cache *cache)
{
	char text[CACHE_REPLY_BYTES];
	struct cache_header header;
	struct cache_call *call;
	int fd;
	ssize_t len = weft__cache_receive(cache->fd, &header, text, sizeof text, &fd);

	if (len == -WEFT_EMFILE) {
		weft__client_notify(cache, CACHE_RELEASE, header.tag, 0);
		header.status = weft_set_error(WEFT_EMFILE, "cannot receive a descriptor from the cache");
		len = (ssize_t)strlen(weft_last_error());
		memcpy(text, weft_last_error(), (size_t)len);
	}
	if (len < 0)
		return len == -WEFT_EAGAIN;
	call = header.type == CACHE_RECALL ? NULL : weft__client_find_call(cache, header.tag);
	if (call && !call->replied) {
		weft__client_deliver(cache, call, &header, text, (size_t)len, fd);
		return true;
	}
	if (fd >= 0)
		close(fd);
	if (header.type == CACHE_RECALL)
		weft__table_recall(cache, &header);
	else if (header.type == CACHE_REPLY)
		weft__table_offer_answered(cache, &header);
	return true;
}

static void reconnect(struct weft_cache *cache)
{
	uint64_t mean_ms = 0;
	unsigned int tries = 0;

	do {
		if (++tries == RECONNECT_QUIET_TRIES)
			weft_log(WEFT_LOG_WARN, "fallback",
				 "waiting for the cache: weftd or its other holder has gone");
		wait_for(cache, -1, 0,
			 (int)weft__backoff_next(&mean_ms, RECONNECT_MIN_MS, RECONNECT_MAX_MS,
						 (uint64_t)getpid() << 32 | tries));
	} while (!is_closing(cache) && find_holder(cache, WEFT_NEVER) < 0);
}

static void *run_thread(void *argument)
{
	struct weft_cache *cache = argument;

	pthread_setname_np(pthread_self(), "weft-cache");
	pthread_mutex_lock(&cache->lock);
	while (!cache->closing) {
		int fd = cache->fd, events = 0;
		short wanted;

		if (fd >= 0 && flush_backlog(cache))
			weft__table_offer(cache);
		wanted = (weft__client_is_throttled(cache) ? 0 : POLLIN) | (cache->blocked ? POLLOUT : 0);
		pthread_mutex_unlock(&cache->lock);
		if (fd >= 0)
			events = wait_for(cache, fd, wanted, -1);
		else
			reconnect(cache);
		pthread_mutex_lock(&cache->lock);
		if (events & POLLOUT) {
			cache->blocked = false;
			weft__client_wake_calls(cache);
		}
		if (events & ~POLLOUT && !weft__client_receive(cache))
			disconnect(cache);
	}
	pthread_mutex_unlock(&cache->lock);
	return NULL;
}

void weft_cache_opts_init(struct weft_cache_opts *opts, size_t size)
{
	static const struct weft_cache_opts defaults;

	weft_opts_fill(opts, size, &defaults, sizeof defaults);
}

static void init(struct weft_cache *cache)
{
	struct weft_list *lists[] = {&cache->calls,     &cache->backlog, &cache->held,
				     &cache->unoffered, &cache->offered, &cache->retired,
				     &cache->spare,     &cache->slabs,   &cache->retained};
	struct rlimit descriptors = {1024, 1024};

	for (size_t i = 0; i < sizeof lists / sizeof(struct weft_list *); i++)
		weft_list_init(lists[i]);
	(void)getrlimit(RLIMIT_NOFILE, &descriptors);
	cache->mapping_limit = descriptors.rlim_cur / 4 < MAPPINGS_MAX ? descriptors.rlim_cur / 4 : MAPPINGS_MAX;
	cache->pid = getpid();
	cache->fd = cache->wake_fd = -1;
	pthread_mutex_init(&cache->lock, NULL);
	pthread_cond_init(&cache->slot_freed, NULL);
}

static void destroy(struct weft_cache *cache)
{
	disconnect(cache);
	weft__retention_end(cache, NULL);
	weft__table_fini(cache);
	if (cache->wake_fd >= 0)
		close(cache->wake_fd);
	weft__rendezvous_fini(&cache->rendezvous);
	pthread_cond_destroy(&cache->slot_freed);
	pthread_mutex_destroy(&cache->lock);
	free(cache);
}

int weft_cache_open(const struct weft_cache_opts *given, uint64_t deadline_ns, struct weft_cache **out)
{
	struct weft_cache_opts opts;
	struct weft_cache *cache;
	int rc = WEFT_OPTS_TAKE(weft_cache_opts, &opts, given);

	if (rc < 0)
		return rc;
	cache = calloc(1, sizeof *cache);
	if (!cache)
		return weft__client_no_memory();
	init(cache);
	rc = weft__rendezvous_init(&cache->rendezvous, opts.cluster, opts.member, opts.runtime_dir, opts.allowed_uids,
				   opts.allowed_uid_count);
	if (rc == 0)
		cache->wake_fd = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK);
	if (rc == 0)
		rc = cache->wake_fd < 0 ? weft__cache_system_error("cannot create an eventfd")
					: find_holder(cache, deadline_ns);
	if (rc == 0)
		rc = weft_thread_start(run_thread, cache, 0, &cache->thread);
	if (rc < 0)
		destroy(cache);
	else
		*out = cache;
	return rc;
}

void weft_cache_close(struct weft_cache **cache_pointer)
{
	struct weft_cache *cache = *cache_pointer;

	*cache_pointer = NULL;
	if (!cache || cache->pid != getpid()) /* a forked child has no thread, and maybe a copy in mid-change */
		return;
	pthread_mutex_lock(&cache->lock);
	cache->closing = true;
	weft__client_wake_thread(cache);
	pthread_mutex_unlock(&cache->lock);
	pthread_join(cache->thread, NULL);
	destroy(cache);
}
