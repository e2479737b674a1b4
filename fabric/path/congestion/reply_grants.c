/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Only a lightly loaded port grants ahead, since on a busy one other messages fill the round trip. The receiver still sends its
 * usual grants, so a reply grant that is lost, late or too small costs only that round trip. An unused one expires after the
 * minimum probe timeout, because the load may have changed by then.
 */
#include "path/congestion/reply_grants.h"

#include "path/path_private.h"
#include "path/transmit/control_frames.h"

#include <sys/param.h>

/* What a message can use of them. */
static uint64_t usable_bytes(uint64_t message_bytes)
{
	return roundup(MIN(message_bytes, WEFT__REPLY_GRANT_BYTES), WEFT__GRAIN_BYTES) - WEFT__UNSCHEDULED_BYTES;
}

/* A message that may be striped must not be sent beyond its first stripe. */
static bool takes_reply_grants(const struct weft__path *path)
{
	return path->state == WEFT__PATH_UP && path->peer_features & WEFT__FEATURE_REPLY_GRANTS &&
	       !(path->peer_features & WEFT__FEATURE_STRIPES);
}

void weft__path_grant_reply(struct weft_path *base, uint64_t len_bytes)
{
	struct weft__path *path = weft__path_of(base);
	struct weft__path_port *port = weft__path_port(path);
	struct weft__port_reply_grants *all = &port->reply_grants;
	uint64_t now_ns = weft_worker_now(port->worker), bytes;
	unsigned char *to;

	if (len_bytes <= WEFT__UNSCHEDULED_BYTES || !takes_reply_grants(path) ||
	    weft__reassembly_room(path) < WEFT__REPLY_GRANT_BYTES)
		return;
	if (now_ns >= all->until_ns)
		all->ahead_bytes = 0;
	bytes = weft__budget_spare(path);
	bytes = MIN(bytes - MIN(bytes, all->ahead_bytes), usable_bytes(len_bytes));
	bytes -= bytes % WEFT__GRAIN_BYTES;
	to = bytes ? weft__control_frame_reserve(path, WEFT__FRAME_HEADER) : NULL;
	if (!to)
		return;
	path->reply_grants.has_sent = true;
	path->reply_grants.sent_bytes += (uint32_t)bytes;
	weft__plain_write(to, WEFT__FRAME_REPLY_GRANT, path->reply_grants.sent_bytes);
	all->ahead_bytes += bytes;
	all->until_ns = now_ns + path->recovery.smoothed_rtt_ns + path->recovery.timing.probe_floor_ns;
}

void weft__reply_grants_on_begin(const struct weft__incoming *incoming)
{
	struct weft__port_reply_grants *all = &weft__path_port(incoming->path)->reply_grants;

	WEFT_DASSERT(incoming->total_bytes > WEFT__UNSCHEDULED_BYTES);
	if (incoming->path->reply_grants.has_sent)
		all->ahead_bytes -= MIN(all->ahead_bytes, usable_bytes(incoming->total_bytes));
}

uint64_t weft__reply_grants_limit(const struct weft__incoming *incoming)
{
	return incoming->path->reply_grants.has_sent ? MIN(incoming->total_bytes, WEFT__REPLY_GRANT_BYTES) : 0;
}

static void expire(struct weft__path *path, uint64_t now_ns)
{
	if (now_ns - path->reply_grants.received_ns > path->recovery.timing.probe_floor_ns)
		path->reply_grants.unused_bytes = 0;
}

void weft__reply_grants_on_frame(struct weft__path *path, uint32_t total_bytes)
{
	struct weft__path_reply_grants *grants = &path->reply_grants;
	uint64_t now_ns = weft_worker_now(weft__path_port(path)->worker);
	uint32_t bytes = total_bytes - grants->received_bytes;

	if ((int32_t)bytes <= 0)
		return;
	expire(path, now_ns);
	grants->received_ns = now_ns;
	grants->received_bytes = total_bytes;
	grants->unused_bytes = MIN(grants->unused_bytes + bytes - bytes % WEFT__GRAIN_BYTES, WEFT__FLIGHT_BYTES);
}

uint64_t weft__reply_grants_use(struct weft__path *path, uint64_t message_bytes)
{
	uint64_t bytes;

	WEFT_DASSERT(message_bytes >= WEFT__UNSCHEDULED_BYTES);
	expire(path, weft_worker_now(weft__path_port(path)->worker));
	bytes = MIN(path->reply_grants.unused_bytes, usable_bytes(message_bytes));
	path->reply_grants.unused_bytes -= (uint32_t)bytes;
	return MIN(WEFT__UNSCHEDULED_BYTES + bytes, message_bytes);
}
