/* SPDX-License-Identifier: Apache-2.0 */
/*
 * This member's own broadcasts and their window. An acknowledgement says how many members it speaks for, and moves the
 * window only if that is all of them. So the origin also waits for a member that is joining or between two parents.
 */
#include "overlay/broadcast/private.h"

#include <weft/errors.h>

static unsigned int count_absent(const struct weft__broadcast *broadcast, struct weft__broadcast_ack ack)
{
	unsigned int live = weft__membership_count(broadcast->membership, WEFT_OVERLAY_ALIVE) +
			    weft__membership_count(broadcast->membership, WEFT_OVERLAY_SUSPECT);

	return live > ack.members ? live - ack.members : 0;
}

void weft__origin_update_window(struct weft__broadcast *broadcast)
{
	struct weft__broadcast_stream *own = broadcast->own;
	struct weft__broadcast_ack ack = weft__tree_merge_acks(own);
	unsigned int absent = count_absent(broadcast, ack);

	if (absent > broadcast->excused)
		return;
	broadcast->excused = absent;
	if (ack.seq < broadcast->abandoned)
		ack.seq = broadcast->abandoned;
	if (ack.seq > own->acked.seq)
		broadcast->stalled_rounds = 0;
	own->acked = ack;
}

static bool is_window_full(const struct weft__broadcast *broadcast)
{
	const struct weft__broadcast_stream *own = broadcast->own;

	return weft__log_bytes_from(&own->history, own->acked.seq) >= weft__stream_window_bytes(broadcast);
}

/* Patience is counted in rounds, not in time, so that a pause of this member does not use it up. */
static void start_round(struct weft__broadcast *broadcast)
{
	struct weft__broadcast_stream *own = broadcast->own;

	broadcast->round_ns = broadcast->context->now_ns + BROADCAST_ROUND_NS;
	own->round++;
	weft__announce_change(broadcast, own, true);
	weft__origin_update_window(broadcast);
	if (++broadcast->stalled_rounds < BROADCAST_STALLED_ROUNDS)
		return;
	broadcast->excused = count_absent(broadcast, weft__tree_merge_acks(own));
	weft__origin_update_window(broadcast);
	if (broadcast->stalled_rounds) {
		/* Somebody answers but makes no progress. */
		broadcast->abandoned = own->history.next;
		weft__origin_update_window(broadcast);
	}
}

void weft__origin_tick(struct weft__broadcast *broadcast)
{
	struct weft__overlay_context *context = broadcast->context;

	if (broadcast->round_ns <= context->now_ns)
		start_round(broadcast);
	if (broadcast->round_ns == WEFT_NEVER || is_window_full(broadcast))
		return;
	broadcast->round_ns = WEFT_NEVER;
	if (context->io.on_writable)
		context->io.on_writable(context->io.user);
}

int weft__broadcast_send(struct weft__broadcast *broadcast, unsigned int service, const void *data, size_t len_bytes)
{
	struct weft__overlay_context *context = broadcast->context;
	struct weft_overlay_message message = {.service = service, .data = data, .len_bytes = len_bytes};
	struct weft__broadcast_stream *own = broadcast->own;

	if (service >= WEFT_OVERLAY_SERVICES)
		return weft_set_error(WEFT_EINVAL, "cannot broadcast to service %u: the highest is %d", service,
				      WEFT_OVERLAY_SERVICES - 1);
	if (len_bytes > WEFT_OVERLAY_MESSAGE_MAX)
		return weft_set_error(WEFT_EMSGSIZE, "cannot broadcast %zu bytes: split it into messages of at most %d",
				      len_bytes, WEFT_OVERLAY_MESSAGE_MAX);
	if (!own) {
		own = broadcast->own = weft__stream_create(broadcast, context->id, context->boot_id);
		if (!own)
			return weft_set_error_static(WEFT_ENOMEM, "no memory for this member's broadcasts");
		own->started_ns = (int64_t)context->now_ns;
	}
	/* Without children no acknowledgement will come to move the window. */
	if (weft_list_empty(&own->children))
		weft__origin_update_window(broadcast);
	if (is_window_full(broadcast)) {
		weft__broadcast_schedule(broadcast, &broadcast->round_ns, BROADCAST_ROUND_NS);
		return weft_set_error_static(WEFT_EAGAIN, "the broadcast window is full: try again after on_writable");
	}
	if (!weft__stream_store(broadcast, own, own->history.next, &message, (int64_t)context->now_ns))
		return weft_set_error_static(WEFT_ENOMEM,
					     "no memory for a broadcast, or the histories have reached their 256 MiB");
	weft__tree_push(broadcast, own);
	weft__announce_change(broadcast, own, own->history.next == 1);
	return 0;
}

bool weft__broadcast_is_drained(const struct weft__broadcast *broadcast)
{
	struct weft__broadcast_ack ack;

	if (!broadcast->own || broadcast->own->acked.seq == broadcast->own->history.next)
		return true;
	ack = weft__tree_merge_acks(broadcast->own);
	return ack.seq == broadcast->own->history.next && count_absent(broadcast, ack) <= broadcast->excused;
}
