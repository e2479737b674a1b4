/* SPDX-License-Identifier: Apache-2.0 */
/*
 * One request and its reply, with a deadline, across restarts of the holder.
 */
#include "client/client.h"

#include <sched.h>
#include <sys/socket.h>
#include <time.h>
#include <unistd.h>

#define WAIT_MAX_MS 3600000
#define POLL_NS 200000
/* A holder before 0.5.0 takes 1,024 requests, one of which may be a seal. Later ones take two for each slot, so that writers can grow. */
#define SLOTS_MAX 1023

struct cache_call *weft__client_find_call(struct weft_cache *cache, uint64_t tag)
{
	WEFT_LIST_FOR_EACH(at, &cache->calls)
		if (WEFT_CONTAINER_OF(at, struct cache_call, link)->request.tag == tag)
			return WEFT_CONTAINER_OF(at, struct cache_call, link);
	return NULL;
}

void weft__client_wake_calls(struct weft_cache *cache)
{
	WEFT_LIST_FOR_EACH(at, &cache->calls)
		pthread_cond_signal(&WEFT_CONTAINER_OF(at, struct cache_call, link)->wake);
}

bool weft__client_is_throttled(const struct weft_cache *cache)
{
	return cache->pending_fd_count > cache->mapping_limit / 2;
}

void weft__client_deliver(struct weft_cache *cache, struct cache_call *call, const struct cache_header *header,
			  const char *text, size_t len_bytes, int fd)
{
	call->reply = *header;
	memcpy(call->text, text, len_bytes);
	call->text[len_bytes] = '\0';
	call->text_bytes = len_bytes;
	call->replied = header->type == CACHE_REPLY;
	call->progressed = !call->replied;
	if (call->replied && header->status == 0)
		call->fd = fd;
	else if (fd >= 0)
		close(fd);
	call->has_pending_fd = call->fd >= 0 && !call->is_in_callback; /* a callback may wait for another reply */
	cache->pending_fd_count += call->has_pending_fd;
	pthread_cond_signal(&call->wake);
}

/* Returns false if the deadline has passed. */
static bool sleep_on(struct weft_cache *cache, pthread_cond_t *condition, uint64_t deadline_ns)
{
	int timeout_ms = weft__client_wait_ms(deadline_ns, WAIT_MAX_MS);
	struct timespec until;
	long ns;

	if (!timeout_ms)
		return false;
	clock_gettime(CLOCK_MONOTONIC, &until);
	ns = until.tv_nsec + timeout_ms % 1000 * 1000000L;
	until.tv_sec += timeout_ms / 1000 + ns / 1000000000;
	until.tv_nsec = ns % 1000000000;
	pthread_cond_clockwait(condition, &cache->lock, CLOCK_MONOTONIC, &until);
	return true;
}

/* Waiting for lasting slots could deadlock, so the holder then decides. */
static bool has_free_slot(const struct weft_cache *cache)
{
	return cache->slot_count < SLOTS_MAX || cache->slot_count == cache->lasting_slot_count;
}

int weft__client_take_slot(struct weft_cache *cache, bool is_lasting, uint64_t deadline_ns)
{
	while (!has_free_slot(cache))
		if (!sleep_on(cache, &cache->slot_freed, deadline_ns))
			return weft_set_error(WEFT_ETIMEDOUT, "timed out behind %u other calls to the cache",
					      cache->slot_count);
	cache->slot_count++;
	cache->lasting_slot_count += is_lasting;
	if (has_free_slot(cache))
		pthread_cond_signal(&cache->slot_freed);
	return 0;
}

void weft__client_free_slot(struct weft_cache *cache, bool is_lasting)
{
	cache->slot_count--;
	cache->lasting_slot_count -= is_lasting;
	pthread_cond_signal(&cache->slot_freed);
}

static int holder_lost(void)
{
	return weft_set_error(WEFT_EPEERRESET, "the connection to the cache's holder was lost; try again");
}

static int send_request(struct weft_cache *cache, struct cache_call *call, uint64_t deadline_ns)
{
	for (;;) {
		if (call->generation && (call->generation != cache->generation || cache->fd < 0))
			return holder_lost();
		/* Releases and offers go first, so that the holder knows what this process holds. */
		if (cache->fd >= 0 && weft_list_empty(&cache->unoffered) && weft_list_empty(&cache->backlog) &&
		    weft__client_send(cache, &call->request, call->payload, call->len_bytes, -1))
			break;
		if (!sleep_on(cache, &call->wake, deadline_ns))
			return weft_set_error(WEFT_ETIMEDOUT,
					      cache->fd < 0 ? "the cache's holder has exited and not come back in time"
							    : "the cache's holder accepts no requests");
	}
	call->generation = cache->generation;
	return 0;
}

static int64_t monotonic_ns(void)
{
	struct timespec now;

	clock_gettime(CLOCK_MONOTONIC, &now);
	return now.tv_sec * INT64_C(1000000000) + now.tv_nsec;
}

/* A hit is answered sooner than the connection's thread and then this one could be woken. Offers are left to that thread. */
static void poll_for_reply(struct weft_cache *cache, const struct cache_call *call)
{
	int64_t end_ns = monotonic_ns() + POLL_NS;

	while (!call->replied && monotonic_ns() < end_ns) {
		pthread_mutex_unlock(&cache->lock);
		sched_yield();
		pthread_mutex_lock(&cache->lock);
		if (cache->fd < 0 || !weft_list_empty(&cache->unoffered) || weft__client_is_throttled(cache))
			return;
		if (!weft__client_receive(cache))
			shutdown(cache->fd, SHUT_RDWR); /* the thread reconnects */
	}
}

static int await_reply(struct weft_cache *cache, struct cache_call *call, uint64_t deadline_ns)
{
	if (call->request.type == CACHE_GET)
		poll_for_reply(cache, call);
	while (!call->replied) {
		uint64_t done_bytes = call->reply.value, total_bytes = call->reply.size;

		if (call->generation != cache->generation || cache->fd < 0)
			return holder_lost();
		if (call->progressed && call->on_progress && weft__client_wait_ms(deadline_ns, 1)) {
			call->progressed = false;
			call->is_in_callback = true;
			pthread_mutex_unlock(&cache->lock);
			call->on_progress(done_bytes, total_bytes, call->user);
			pthread_mutex_lock(&cache->lock);
			call->is_in_callback = false;
		} else if (!sleep_on(cache, &call->wake, deadline_ns)) {
			weft__client_notify(cache, CACHE_RELEASE, call->request.tag, 0);
			if (call->text_bytes)
				return weft_set_error(WEFT_ETIMEDOUT, "timed out %s", call->text);
			return weft_set_error(WEFT_ETIMEDOUT, "the cache has not answered by the deadline");
		}
	}
	return call->reply.status < 0 ? weft_set_error(-call->reply.status, "%s", call->text) : 0;
}

int weft__client_call_locked(struct weft_cache *cache, struct cache_call *call, uint64_t deadline_ns)
{
	bool is_watch = call->request.type == CACHE_NAME_WATCH;
	int rc = call->has_slot ? 0 : weft__client_take_slot(cache, is_watch, deadline_ns);

	call->fd = -1;
	if (rc < 0)
		return rc;
	call->request.tag = ++cache->last_tag;
	pthread_cond_init(&call->wake, NULL);
	weft_list_push_back(&cache->calls, &call->link);
	for (;;) {
		rc = send_request(cache, call, deadline_ns);
		if (rc == 0)
			rc = await_reply(cache, call, deadline_ns);
		if (rc != -WEFT_EPEERRESET || call->replied || !call->repeatable)
			break;
		call->generation = call->text_bytes = 0;
	}
	weft_list_remove(&call->link);
	pthread_cond_destroy(&call->wake);
	if (call->has_pending_fd && weft__client_is_throttled(cache))
		weft__client_wake_thread(cache);
	cache->pending_fd_count -= call->has_pending_fd;
	call->has_pending_fd = false;
	if (!call->has_slot)
		weft__client_free_slot(cache, is_watch);
	return rc;
}

int weft__client_call(struct weft_cache *cache, struct cache_call *call, uint64_t deadline_ns)
{
	int rc = weft__client_check_fork(cache);

	if (rc < 0)
		return rc;
	pthread_mutex_lock(&cache->lock);
	rc = weft__client_call_locked(cache, call, deadline_ns);
	pthread_mutex_unlock(&cache->lock);
	return rc;
}
