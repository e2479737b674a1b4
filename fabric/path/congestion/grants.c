/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Grants go first to the messages with the fewest bytes remaining (as in Homa: Montazeri and others, SIGCOMM 2018) and to
 * the oldest, within the port's budget. So an incast fills neither the network's queues nor our memory.
 */
#include "path/congestion/grants.h"

#include "path/path_private.h"
#include "path/recovery/rtt.h"
#include "path/transmit/control_frames.h"

#include <sys/param.h>
#include <weft/errors.h>
#include <weft/log.h>

/* A sender is slow if it uses less than 1/8 of its grants between two checks. */
#define USED_IN_TIME 8u
#define BATCH_SHARE 32u /* of the budget must be free before messages are compared */
#define SKIPPED_CHECKS_MAX 8u

/* What a message waits for, which later messages must leave to it. */
enum shortage { SHORT_OF_NOTHING, SHORT_OF_CAPACITY, SHORT_OF_BUDGET };

static bool is_next(const struct weft__incoming *incoming)
{
	return incoming->sequence == incoming->path->rx.next[incoming->stream];
}

/* The remaining bytes as a power of two, so that similar messages finish in order. */
static int size_class(const struct weft__incoming *incoming)
{
	return 64 - __builtin_clzll((incoming->total_bytes - incoming->base_bytes - 1) | 1);
}

/*
 * By priority: paths that use their grants; messages that are next in their stream; the shortest, unless the oldest is
 * wanted to prevent starvation; the older.
 */
static bool comes_before(const struct weft__incoming *one, const struct weft__incoming *other, bool oldest)
{
	if (!one->path->budget.slow_count != !other->path->budget.slow_count)
		return !one->path->budget.slow_count;
	if (is_next(one) != is_next(other))
		return is_next(one);
	if (!oldest && size_class(one) != size_class(other))
		return size_class(one) < size_class(other);
	return (int32_t)(one->number - other->number) < 0;
}

/* The bytes for which it has a buffer, and that no subflow carries. */
static uint64_t room(const struct weft__incoming *incoming)
{
	uint64_t bytes = incoming->waits ? incoming->room_bytes : incoming->own_bytes;

	/* With more granted before the retransmission, one lost packet would cost a second copy of the whole message. */
	return weft__incoming_start_is_late(incoming) ? MIN(bytes, WEFT__OFFER_MOST_BYTES) : bytes;
}

static struct weft__incoming *wanting_at(const struct weft_list *link)
{
	return WEFT_CONTAINER_OF(link, struct weft__incoming, in_wanting);
}

/* An insertion sort, since the order changes little between calls. Returns the oldest that can take a grant, or NULL. */
static struct weft__incoming *sort_wanting(struct weft_list *wanting)
{
	struct weft__incoming *oldest = NULL;

	WEFT_LIST_FOR_EACH(at, wanting) {
		struct weft__incoming *incoming = wanting_at(at);
		struct weft_list *before = at->prev;

		weft_list_remove(at);
		if (incoming->told_bytes == incoming->total_bytes)
			continue;
		while (before != wanting && comes_before(incoming, wanting_at(before), false))
			before = before->prev;
		weft_list_push_front(before, at);
		if (incoming->told_bytes < room(incoming) && (!oldest || comes_before(incoming, oldest, true)))
			oldest = incoming;
	}
	return oldest;
}

/* The offset up to which it may be granted now. */
static uint64_t reach(const struct weft__incoming *incoming)
{
	uint64_t window_end = incoming->base_bytes / WEFT__GRAIN_BYTES * WEFT__GRAIN_BYTES + WEFT__WINDOW_BYTES;
	uint64_t end = (incoming->told_bytes + weft__budget_left(incoming)) / WEFT__GRAIN_BYTES * WEFT__GRAIN_BYTES;

	end = end < window_end ? end : window_end;
	return end < room(incoming) ? end : room(incoming);
}

/* Grants at least a step, or the rest. */
static enum shortage grant(struct weft__incoming *incoming)
{
	uint64_t end, least_bytes;
	unsigned char *to;

	if (weft__path_port(incoming->path)->stripes.node)
		weft__stripes_split(incoming);
	if (incoming->told_bytes >= room(incoming))
		return SHORT_OF_NOTHING;
	weft__budget_sample_rate(incoming->path);
	end = reach(incoming);
	least_bytes = MIN(weft__budget_step(incoming), room(incoming) - incoming->told_bytes);
	if (end < incoming->told_bytes + least_bytes) {
		if (weft__budget_is_short(weft__path_port(incoming->path), least_bytes))
			return SHORT_OF_BUDGET;
		return weft__budget_can_hold(incoming, least_bytes) ? SHORT_OF_NOTHING : SHORT_OF_CAPACITY;
	}
	to = weft__control_frame_reserve(incoming->path, WEFT__GRANT_BYTES);
	if (!to) {
		weft__path_port(incoming->path)->grants.due = true;
		return SHORT_OF_NOTHING;
	}
	weft__grant_write(to, incoming->stream, incoming->sequence, end);
	weft__budget_grant(incoming, end);
	if (incoming->granted_bytes < end)
		incoming->granted_bytes = end;
	return SHORT_OF_NOTHING;
}

static void grant_all(struct weft__path_port *port)
{
	struct weft__incoming *oldest = sort_wanting(&port->grants.wanting);
	enum shortage shortage = SHORT_OF_NOTHING;

	if (!oldest)
		return;
	/* The oldest goes first only when it is about to stop. */
	if (oldest->told_bytes - oldest->received_bytes < weft__budget_step(oldest))
		shortage = grant(oldest);
	WEFT_LIST_FOR_EACH(at, &port->grants.wanting) {
		struct weft__incoming *incoming = wanting_at(at);

		if (shortage == SHORT_OF_BUDGET)
			return;
		if (shortage == SHORT_OF_NOTHING)
			shortage = grant(incoming);
		else if (weft__rtt_is_long(&incoming->path->recovery) && grant(incoming) == SHORT_OF_BUDGET)
			return; /* a long path needs no capacity */
	}
}

void weft__grants_request(struct weft__incoming *incoming)
{
	struct weft__port_grants *grants = &weft__path_port(incoming->path)->grants;

	if (weft_list_empty(&incoming->in_wanting))
		weft_list_push_back(&grants->wanting, &incoming->in_wanting);
	grants->due = true;
}

__attribute__((noinline)) void weft__grants_give(struct weft__path_port *port)
{
	port->grants.due = false;
	weft__reassembly_retry(port);
	if (!weft_list_empty(&port->grants.wanting) && !weft__budget_is_short(port, port->budget.bytes / BATCH_SHARE))
		grant_all(port);
	if (!weft_list_empty(&port->incoming.receiving) && !weft_timer_is_set(&port->grants.slow_timer))
		weft_timer_set(port->worker, &port->grants.slow_timer,
			       weft_worker_now(port->worker) + port->net->driver->timing.probe_floor_ns);
}

/* A grant takes a round trip to show any effect. */
static bool is_too_soon(const struct weft__incoming *incoming, uint64_t now_ns)
{
	uint64_t rtt_ns = incoming->path->recovery.min_rtt_ns;

	return rtt_ns != UINT64_MAX && now_ns - incoming->checked_ns < 2 * rtt_ns;
}

/* The data may be waiting in our own queue, which would overflow if its grant were given away. */
static bool may_be_unread(const struct weft__incoming *incoming, uint64_t now_ns)
{
	const struct weft__path_port *port = weft__path_port(incoming->path);
	uint64_t empty_ns = port->rx.is_drained ? port->rx.polled_ns : port->rx.drained_ns;

	return weft__budget_is_capped(incoming->path) &&
	       empty_ns <= incoming->checked_ns + (now_ns - incoming->checked_ns) / 4;
}

/* A message for which there will be no memory would block its lane for ever. Closing the path tells the sender. */
static void close_if_refused(struct weft__path_port *port)
{
	size_t refused_bytes = weft_pool_take_refusal(port->pool);

	if (!refused_bytes)
		return;
	WEFT_LIST_FOR_EACH(at, &port->incoming.receiving) {
		struct weft__incoming *incoming = WEFT_CONTAINER_OF(at, struct weft__incoming, in_receiving);

		if (incoming->waits && incoming->total_bytes >= refused_bytes &&
		    incoming->path->state == WEFT__PATH_UP) {
			weft_log(WEFT_LOG_ERROR, "path",
				 "no memory for a message of %zu bytes action the path is closed",
				 (size_t)incoming->total_bytes);
			weft__path_send_close(incoming->path, WEFT_ENOMEM);
			weft__path_end(incoming->path, WEFT_DOWN_BROKEN);
			return;
		}
	}
}

void weft__grants_check_slow(struct weft_timer *timer, void *user)
{
	struct weft__path_port *port = user;
	uint64_t now_ns = weft_worker_now(port->worker);

	(void)timer;
	close_if_refused(port);
	WEFT_LIST_FOR_EACH(at, &port->incoming.receiving) {
		struct weft__incoming *incoming = WEFT_CONTAINER_OF(at, struct weft__incoming, in_receiving);
		uint64_t open_bytes = incoming->told_bytes - incoming->received_bytes;
		/* A message behind others in its stream is judged by its path's progress. */
		uint64_t used_bytes = incoming->checked_behind
					      ? incoming->path->budget.received_bytes - incoming->checked_path_bytes
					      : incoming->received_bytes - incoming->checked_received_bytes;

		if (is_too_soon(incoming, now_ns))
			continue;
		/* A flood never lets the queue drain. The limit counts checks, so that one long stall does not reach it. */
		if (may_be_unread(incoming, now_ns) && incoming->skipped_checks++ < SKIPPED_CHECKS_MAX)
			continue;
		incoming->skipped_checks = 0;
		incoming->checked_ns = now_ns;
		/* A grant made since the last check has had no time to be used. */
		if (open_bytes && incoming->checked_told_bytes == incoming->told_bytes &&
		    used_bytes < open_bytes / USED_IN_TIME + 1)
			weft__budget_mark_slow(incoming);
		incoming->checked_told_bytes = incoming->told_bytes;
		incoming->checked_received_bytes = incoming->received_bytes;
		incoming->checked_path_bytes = incoming->path->budget.received_bytes;
		incoming->checked_behind = !is_next(incoming);
	}
	weft__grants_give(port);
}
