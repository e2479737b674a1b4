/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Message credit is cumulative, like QUIC's MAX_STREAMS, and a slot is reserved for each message that it allows. Credit and
 * allowance grow with what the peer begins per round trip, like Linux's receive buffers. Credit cannot be revoked, so a port
 * that runs short asks idle peers to return theirs.
 */
#include "path/congestion/credit.h"

#include "path/path_private.h"
#include "path/transmit/control_frames.h"

#include <sys/param.h>

#define MESSAGE_GAIN 4u /* a quarter of the window is used before a top-up, and the rate may double */
#define BYTE_GAIN 8u
#define IDLE_INTERVALS 8u
#define ALLOWANCE_MIN_BYTES 4096u

_Static_assert(WEFT__PORT_INCOMING <= UINT16_MAX, "credit fits into its fields");

static void set_unused(struct weft__path *path, uint32_t unused)
{
	weft__share_count(weft__path_port(path), path->source, WEFT__TABLE_INCOMING, (int)unused - path->credit.unused);
	path->credit.unused = (uint16_t)unused;
}

/* False: the frame could not be queued, and the next message tries again. */
static bool advertise(struct weft__path *path, uint32_t unused, uint32_t allowance_bytes, bool recalls)
{
	struct weft__path_credit *credit = &path->credit;
	unsigned char *to = weft__control_frame_reserve(path, WEFT__ALLOW_BYTES);

	WEFT_DASSERT(unused >= credit->unused);
	if (!to)
		return false;
	set_unused(path, unused);
	credit->allowance_bytes = allowance_bytes;
	if (weft__path_has_credit(path))
		weft__credit_write(to, ++credit->frame_number, allowance_bytes, credit->used + unused, recalls);
	else
		weft__allow_write(to, ++credit->frame_number, allowance_bytes);
	return true;
}

/* Paths that may never send a large message reserve at most a quarter of the table. */
void weft__credit_open(struct weft__path *path)
{
	if (weft__path_has_credit(path) &&
	    weft__path_port(path)->shares.used[WEFT__TABLE_INCOMING] < WEFT__PORT_INCOMING / 4)
		(void)advertise(path, WEFT__INITIAL_MESSAGES,
				(uint32_t)MIN(weft__initial_allowance(path), weft__reassembly_room(path)), false);
}

void weft__credit_close(struct weft__path *path)
{
	set_unused(path, 0);
	weft_list_remove(&path->credit.in_holders);
}

void weft__credit_use(struct weft__path *path)
{
	path->credit.used++;
	if (path->credit.unused)
		set_unused(path, path->credit.unused - 1u);
}

void weft__credit_on_return(struct weft__path *path, const struct weft__frame *frame)
{
	struct weft__path_credit *credit = &path->credit;
	uint32_t count = frame->sequence - credit->returned;

	if ((int32_t)count <= 0)
		return;
	credit->returned += count;
	credit->used += count;
	set_unused(path, credit->unused - MIN(count, credit->unused));
}

static uint64_t interval_of(const struct weft__path *path)
{
	return MAX(path->recovery.smoothed_rtt_ns, path->recovery.timing.granularity_ns);
}

static void count_demand(struct weft__path *path, uint64_t message_bytes)
{
	struct weft__path_credit *credit = &path->credit;
	uint64_t now_ns = weft_worker_now(weft__path_port(path)->worker);

	if (now_ns - credit->interval_ns > interval_of(path)) {
		credit->interval_ns = now_ns;
		credit->interval_bytes = credit->interval_messages = 0;
	}
	credit->interval_bytes = (uint32_t)MIN(credit->interval_bytes + message_bytes, WEFT__BUDGET_MAX_BYTES);
	credit->interval_messages += credit->interval_messages < WEFT__AHEAD_LARGE / MESSAGE_GAIN;
	credit->window = (uint16_t)MAX(credit->window, MESSAGE_GAIN * credit->interval_messages);
}

static void recall_idle(struct weft__path_port *port)
{
	struct weft__path *path;

	if (weft_list_empty(&port->credit.holders))
		return;
	path = WEFT_CONTAINER_OF(port->credit.holders.next, struct weft__path, credit.in_holders);
	weft_list_remove(&path->credit.in_holders);
	/* A slow peer counts as idle too. */
	if (weft_worker_now(port->worker) - path->credit.topped_up_ns > IDLE_INTERVALS * interval_of(path) &&
	    advertise(path, path->credit.unused, path->credit.allowance_bytes, true))
		path->credit.window = 0;
	else
		weft_list_push_back(&port->credit.holders, &path->credit.in_holders);
}

/* A quarter of what its host could still take, so that later paths always find some. */
static uint32_t message_share(const struct weft__path *path)
{
	uint32_t others = weft__path_port(path)->shares.used[WEFT__TABLE_INCOMING] +
			  path->source->has[WEFT__TABLE_INCOMING] - 2u * path->credit.unused;

	return (WEFT__PORT_INCOMING - MIN(others, WEFT__PORT_INCOMING)) / 4;
}

static uint32_t messages_due(struct weft__path *path)
{
	uint32_t window = MAX(path->credit.window, WEFT__INITIAL_MESSAGES), unused = path->credit.unused, share;

	if (unused > window - MAX(window / 4, WEFT__INITIAL_MESSAGES / 2) || !weft__path_has_credit(path))
		return unused;
	share = message_share(path);
	if (share >= window)
		return window;
	recall_idle(weft__path_port(path));
	return unused > share * 3 / 4 ? unused : share;
}

static uint32_t allowance_due(struct weft__path *path, uint64_t message_bytes)
{
	uint32_t told_bytes = path->credit.allowance_bytes, bytes = WEFT__UNSCHEDULED_BYTES;
	uint64_t share_bytes = weft__budget_share(path), room_bytes = weft__reassembly_room(path);
	uint64_t held_bytes = weft__budget_capacity_share(path, share_bytes, message_bytes);

	room_bytes = MIN(room_bytes, held_bytes);
	if (path->net->driver->caps & WEFT_NET_UDP_SOCKET) /* a whole budget of short datagrams overflows its buffer */
		share_bytes /= 2;
	share_bytes = MIN(share_bytes, room_bytes);
	if (share_bytes < ALLOWANCE_MIN_BYTES)
		return 0;
	if (!weft__path_has_credit(path)) {
		while (bytes > share_bytes)
			bytes /= 2;
		return bytes;
	}
	bytes = MAX(weft__initial_allowance(path), path->credit.interval_bytes > told_bytes / 2
							   ? BYTE_GAIN * path->credit.interval_bytes
							   : told_bytes);
	bytes = (uint32_t)MIN(bytes, share_bytes);
	/* A small change is not worth a packet. */
	return bytes > told_bytes + told_bytes / 8 || bytes < told_bytes - told_bytes / 8 ? bytes : told_bytes;
}

void weft__credit_update(struct weft__path *path, uint64_t message_bytes)
{
	struct weft__path_credit *credit = &path->credit;
	struct weft__path_port *port = weft__path_port(path);
	uint32_t unused, allowance_bytes;

	count_demand(path, message_bytes);
	unused = messages_due(path);
	allowance_bytes = allowance_due(path, message_bytes);
	if (unused > credit->unused) {
		credit->topped_up_ns = weft_worker_now(port->worker);
		weft_list_remove(&credit->in_holders);
		weft_list_push_back(&port->credit.holders, &credit->in_holders);
	}
	if (unused > credit->unused || allowance_bytes != credit->allowance_bytes)
		(void)advertise(path, unused, allowance_bytes, false);
}
