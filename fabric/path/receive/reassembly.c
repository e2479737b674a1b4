/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A message gets a buffer of its full length, within the quotas of its path and host. Otherwise it waits with a buffer
 * for its unscheduled bytes only; those without credit share WEFT__UNSCHEDULED_BYTES per path. A message is granted
 * only as far as its buffer reaches.
 */
#include "path/receive/reassembly.h"

#include "path/path_private.h"
#include "path/receive/spill.h"

#include <string.h>
#include <sys/param.h>

static uint64_t first_bytes(const struct weft__incoming *incoming)
{
	return incoming->total_bytes < WEFT__UNSCHEDULED_BYTES ? incoming->total_bytes : WEFT__UNSCHEDULED_BYTES;
}

/* ---- quotas ---- */

/* Whether so many bytes more are within the quota of the path, and twice that of all paths with the machine. */
static bool is_within_quota(const struct weft__path *path, uint64_t bytes)
{
	uint64_t quota_bytes = weft__path_port(path)->loan_quota_bytes;

	return !quota_bytes ||
	       (path->reassembly.bytes + bytes <= quota_bytes && path->source->bytes + bytes <= 2 * quota_bytes);
}

/*
 * One message per host may exceed the quota: the only one of its path, or one that is next in its stream, since others
 * wait for it. Even then the host holds at most three quotas, which is three quarters of our memory.
 */
static bool may_be_over(const struct weft__incoming *incoming)
{
	const struct weft__path *path = incoming->path;
	uint64_t others_bytes = path->source->bytes - incoming->room_bytes;

	if (others_bytes + incoming->total_bytes > 3 * weft__path_port(path)->loan_quota_bytes)
		return false;
	return incoming->over || (!path->source->has_over && (path->reassembly.bytes == path->reassembly.early_bytes ||
							      incoming->sequence == path->rx.next[incoming->stream]));
}

static void count(struct weft__incoming *incoming, uint64_t bytes)
{
	WEFT_DASSERT(incoming->room_bytes <= incoming->path->reassembly.bytes &&
		     incoming->path->reassembly.bytes <= incoming->path->source->bytes);
	incoming->path->reassembly.bytes += bytes - incoming->room_bytes;
	incoming->path->source->bytes += bytes - incoming->room_bytes;
	incoming->room_bytes = bytes;
}

/* A small part of what is left, since granted messages may take the rest before the sender hears of a lower one. */
uint64_t weft__reassembly_room(const struct weft__path *path)
{
	const struct weft__path_port *port = weft__path_port(path);
	uint64_t quota_bytes = port->loan_quota_bytes;

	if (!is_within_quota(path, UINT64_C(2) * WEFT__UNSCHEDULED_BYTES) ||
	    port->reassembly.spill_bytes > WEFT__SPILL_HIGH_BYTES)
		return 0;
	if (!quota_bytes)
		return UINT64_MAX;
	return MAX(MIN(quota_bytes - path->reassembly.bytes, 2 * quota_bytes - path->source->bytes) / 8,
		   WEFT__UNSCHEDULED_BYTES);
}

bool weft__path_has_quota(struct weft_path *path)
{
	return weft__reassembly_room(weft__path_of(path)) > 0;
}

bool weft__path_lacks_buffers(struct weft_path *path)
{
	return !weft_list_empty(&weft__path_port(weft__path_of(path))->reassembly.waiting);
}

/* ---- windows and buffers ---- */

static bool has_window(const struct weft__path *path)
{
	return weft__share_left(path, WEFT__TABLE_WINDOWS) ||
	       weft__share_is_assured(path, WEFT__TABLE_WINDOWS, path->reassembly.window_count);
}

static void take_window(struct weft__incoming *incoming)
{
	struct weft__path *path = incoming->path;
	struct weft__path_port *port = weft__path_port(path);
	struct weft__window *window = WEFT_CONTAINER_OF(weft__free_list_get(&port->reassembly.free_windows),
							struct weft__window, link);
	size_t words = incoming->total_bytes / WEFT__GRAIN_BYTES / 64 + 2; /* a search reads one bit past the end */

	memset(window->bits, 0, MIN(words * sizeof *window->bits, sizeof window->bits));
	memcpy(window->bits, incoming->first_bits, sizeof incoming->first_bits);
	incoming->window = window;
	path->reassembly.window_count++;
	weft__share_count(port, path->source, WEFT__TABLE_WINDOWS, 1);
}

static void free_window(struct weft__incoming *incoming)
{
	struct weft__path *path = incoming->path;
	struct weft__path_port *port = weft__path_port(path);

	if (!incoming->window)
		return;
	weft__free_list_put(&port->reassembly.free_windows, &incoming->window->link);
	incoming->window = NULL;
	path->reassembly.window_count--;
	weft__share_count(port, path->source, WEFT__TABLE_WINDOWS, -1);
}

static bool take_buffer(struct weft__incoming *incoming, uint64_t len_bytes, struct weft_buf **out)
{
	struct weft__path_port *port = weft__path_port(incoming->path);

	if (WEFT_UNLIKELY(incoming->path->subflow)) {
		*out = weft__subflow_buffer(incoming);
		return true;
	}
	if (weft_pool_get(port->pool, len_bytes ? len_bytes : 1, out) == 0)
		return true;
	weft__path_wants_memory(port, len_bytes);
	return false;
}

static void replace_buffer(struct weft__incoming *incoming, struct weft_buf *buf)
{
	if (incoming->buf && !incoming->target)
		memcpy(buf->data, incoming->buf->data, incoming->room_bytes);
	if (incoming->buf)
		weft_buf_put(incoming->buf);
	incoming->buf = buf;
}

static void is_early_no_more(struct weft__incoming *incoming)
{
	if (incoming->early)
		incoming->path->reassembly.early_bytes -= (uint32_t)incoming->room_bytes;
	incoming->early = false;
}

static void waits(struct weft__incoming *incoming, bool it_does)
{
	if (it_does == incoming->waits)
		return;
	if (it_does)
		weft_list_push_back(&weft__path_port(incoming->path)->reassembly.waiting, &incoming->in_waiting);
	else
		weft_list_remove(&incoming->in_waiting);
	incoming->waits = it_does;
}

/* Its unscheduled bytes must arrive before it gets the full buffer, since an announcement costs the sender nothing. */
static bool goes_over(struct weft__incoming *incoming)
{
	if (!may_be_over(incoming))
		return false;
	incoming->over = incoming->path->source->has_over = true;
	if (incoming->received_bytes >= first_bytes(incoming))
		return true;
	(void)weft__reassembly_reserve_unscheduled(incoming);
	return false;
}

/* A message keeps its buffer until earlier ones are delivered, so it must not take one that they wait for. */
static bool may_take_window(const struct weft__incoming *incoming)
{
	const struct weft__path *path = incoming->path;

	return has_window(path) &&
	       (!path->reassembly.is_blocked || incoming->sequence == path->rx.next[incoming->stream]);
}

/*
 * A pool at its limit may be full of messages that wait for this one, or of our own, which wait for a peer in the same state.
 * So the next message of a stream does not depend on it.
 */
static bool take_full_buffer(struct weft__incoming *incoming, struct weft_buf **out)
{
	struct weft__path_port *port = weft__path_port(incoming->path);

	if (take_buffer(incoming, incoming->total_bytes, out))
		return true;
	if (!port->reassembly.refused_bytes || *port->reassembly.refused_bytes == SIZE_MAX ||
	    incoming->sequence != incoming->path->rx.next[incoming->stream])
		return false;
	*out = weft__spill_get(port, incoming->total_bytes);
	return *out;
}

void weft__path_watch_pool_limit(struct weft_port *port, const size_t *refused_bytes)
{
	weft__port_of(port)->reassembly.refused_bytes = refused_bytes;
}

static bool reserve(struct weft__incoming *incoming)
{
	bool needs_window = incoming->total_bytes > WEFT__UNSCHEDULED_BYTES;
	struct weft_buf *buf = incoming->buf;

	if (!is_within_quota(incoming->path, incoming->total_bytes - incoming->room_bytes) && !goes_over(incoming))
		return false;
	if (incoming->room_bytes < incoming->total_bytes || !buf) {
		if ((needs_window && !may_take_window(incoming)) || !take_full_buffer(incoming, &buf))
			return false;
		if (needs_window)
			take_window(incoming);
		replace_buffer(incoming, buf);
	}
	is_early_no_more(incoming);
	/* Thousands of short messages may wait here, so their unused capacity counts too. */
	count(incoming, needs_window ? incoming->total_bytes : buf->capacity_bytes);
	return true;
}

void weft__reassembly_reserve(struct weft__incoming *incoming)
{
	waits(incoming, !reserve(incoming));
	incoming->path->reassembly.is_blocked |= incoming->waits;
}

void weft__reassembly_lend(struct weft__incoming *incoming)
{
	count(incoming, incoming->total_bytes);
}

/*
 * On a long path more comes without a grant than may wait here. What has overtaken this message may then hold all the room,
 * and frees it only when this one is whole.
 */
static bool is_awaited(const struct weft__incoming *incoming)
{
	struct weft__path *path = incoming->path;

	if (incoming->sequence != path->rx.next[incoming->stream] || incoming->total_bytes > WEFT__UNSCHEDULED_BYTES ||
	    path->reassembly.early_bytes > WEFT__UNSCHEDULED_BYTES)
		return false;
	WEFT_LIST_FOR_EACH(at, &path->incoming.all) {
		const struct weft__incoming *other = WEFT_CONTAINER_OF(at, struct weft__incoming, link);

		if (other->over && !other->lent && other->sequence != path->rx.next[other->stream])
			return true;
	}
	return false;
}

/* With credit, the allowance keeps a sender near its quota. The limit here is for one that ignores it. */
static bool may_wait_here(const struct weft__incoming *incoming, uint64_t bytes)
{
	const struct weft__path *path = incoming->path;
	uint64_t host_bytes = (weft__path_has_credit(path) ? 3 : 2) * weft__path_port(path)->loan_quota_bytes;

	return (weft__path_has_credit(path) || path->reassembly.early_bytes + bytes <= WEFT__UNSCHEDULED_BYTES) &&
	       (!host_bytes || path->source->bytes + bytes <= host_bytes);
}

/* Gives a waiting message a buffer for its first bytes, in place of a shorter one. */
static bool reserve_early(struct weft__incoming *incoming, uint64_t bytes)
{
	struct weft__path *path = incoming->path;
	uint64_t more_bytes = bytes - incoming->room_bytes;
	struct weft_buf *buf = NULL;

	if (!incoming->over && !may_wait_here(incoming, more_bytes) && !is_awaited(incoming))
		return false;
	if (!take_buffer(incoming, bytes, &buf))
		buf = weft__path_has_credit(path) ? weft__spill_get(weft__path_port(path), bytes) : NULL;
	if (!buf)
		return false;
	replace_buffer(incoming, buf);
	path->reassembly.early_bytes += (uint32_t)more_bytes;
	incoming->early = true;
	count(incoming, bytes);
	return true;
}

bool weft__reassembly_reserve_unscheduled(struct weft__incoming *incoming)
{
	return incoming->buf || reserve_early(incoming, first_bytes(incoming));
}

bool weft__reassembly_extend(struct weft__incoming *incoming, uint64_t bytes)
{
	WEFT_DASSERT(incoming->buf && bytes <= WEFT__REPLY_GRANT_BYTES);
	return incoming->room_bytes >= bytes || reserve_early(incoming, bytes);
}

void weft__reassembly_retry(struct weft__path_port *port)
{
	WEFT_LIST_FOR_EACH(at, &port->reassembly.waiting)
		WEFT_CONTAINER_OF(at, struct weft__incoming, in_waiting)->path->reassembly.is_blocked = false;
	WEFT_LIST_FOR_EACH(at, &port->reassembly.waiting)
		weft__reassembly_reserve(WEFT_CONTAINER_OF(at, struct weft__incoming, in_waiting));
}

void weft__reassembly_complete(struct weft__incoming *incoming)
{
	waits(incoming, false);
	free_window(incoming);
}

void weft__reassembly_release(struct weft__incoming *incoming)
{
	struct weft__path *path = incoming->path;

	weft__reassembly_complete(incoming);
	is_early_no_more(incoming);
	count(incoming, 0);
	if (incoming->over)
		path->source->has_over = false;
	if (incoming->buf)
		weft_buf_put(incoming->buf);
	weft__path_port(path)->grants.due |= !weft_list_empty(&weft__path_port(path)->reassembly.waiting);
}
