/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A request carries its timeout and its time of sending on the requester's clock. The server converts that time by the smallest
 * difference that it has seen between a time of arrival and a time of sending. That is the offset of the clocks plus the shortest
 * one-way delay, so time spent in queues counts, and the server's deadline is not earlier than the requester's.
 */
#include "channel/deadline.h"

#include "channel/deliver.h"
#include "channel/endpoint.h"
#include "channel/loan.h"
#include "channel/receive.h"
#include "channel/reply.h"
#include "channel/sender.h"
#include "wire/meta.h"

#include <string.h>

/* The clocks may drift apart by 1/1024, which is about twice the kernel's limit for correcting one. */
#define DRIFT_SHIFT 10

/* weft's own protocols have their own timers, and gain from a request that is served late. */
bool weft__deadline_is_sent(const struct weft_sender *sender)
{
	return sender->link->peer_reads_deadlines && strncmp(sender->endpoint->channel->name, "weft.", 5) != 0;
}

/* How much longer the request has taken than the fastest one. The clocks are unrelated, so their difference wraps. */
static uint64_t queueing_delay(struct weft__rx_lane *lane, uint64_t sent_ns, uint64_t now_ns, bool resets_clock)
{
	uint64_t offset_ns = lane->clock_offset_ns + ((now_ns - lane->clock_sampled_ns) >> DRIFT_SHIFT);
	int64_t delay_ns = (int64_t)(now_ns - sent_ns - offset_ns);

	if (delay_ns > 0 && lane->has_clock_offset && !resets_clock)
		return (uint64_t)delay_ns;
	lane->has_clock_offset = true;
	lane->clock_offset_ns = now_ns - sent_ns;
	lane->clock_sampled_ns = now_ns;
	return 0;
}

static bool admit(struct weft__rx_lane *lane, struct weft_rx *rx, unsigned int flags)
{
	uint64_t now_ns = weft_worker_renew_now(rx->worker), timeout_ns = rx->tag;
	uint64_t delay_ns = queueing_delay(lane, rx->immediate, now_ns, flags & WEFT__RESETS_CLOCK);

	rx->has_header = false;
	rx->tag = rx->immediate = 0;
	if (delay_ns >= timeout_ns) {
		rx->reserved[WEFT__RX_STATE] = 0;
		(void)weft_reply_error(rx, -WEFT_ETIMEDOUT);
		return false;
	}
	if (__builtin_add_overflow(now_ns, timeout_ns - delay_ns, &lane->deadline_ns))
		lane->deadline_ns = WEFT_NEVER;
	return true;
}

/* A handler that polls can receive further requests of its lane, and must keep its own deadline. */
void weft__deadline_deliver(struct weft__rx_lane *lane, struct weft_rx *rx, const struct weft_rx_frame *frame)
{
	uint64_t outer_deadline_ns = lane->deadline_ns;
	const struct weft__link *link = lane->link;

	if (admit(lane, rx, weft__meta_flags(frame->meta)))
		weft__deliver_now(lane, rx, frame);
	if (link->state == WEFT__LINK_UP && weft__rx_lane_at(link, weft__meta_lane(frame->meta)) == lane)
		lane->deadline_ns = outer_deadline_ns;
}

uint64_t weft_rx_deadline(const struct weft_rx *rx)
{
	const struct weft_rx_frame *frame = (const struct weft_rx_frame *)(uintptr_t)rx->reserved[WEFT__RX_FRAME];
	const struct weft__link *link = (const struct weft__link *)(uintptr_t)rx->reserved[WEFT__RX_LINK];
	const struct weft__rx_lane *lane;

	if (!rx->is_request)
		return WEFT_NEVER;
	if (!frame)
		return ((const struct weft_loan *)(uintptr_t)rx->reserved[WEFT__RX_LOAN])->deadline_ns;
	if (!(weft__meta_flags(frame->meta) & WEFT__TIMED))
		return WEFT_NEVER;
	/* The lane may have closed while the handler polled. Nobody waits then. */
	lane = link->state == WEFT__LINK_UP ? weft__rx_lane_at(link, weft__meta_lane(frame->meta)) : NULL;
	return lane && (uintptr_t)lane == rx->reserved[WEFT__RX_LANE] ? lane->deadline_ns : 0;
}

static bool has_passed(struct weft_worker *worker, uint64_t deadline_ns)
{
	return deadline_ns != WEFT_NEVER && deadline_ns <= weft_worker_renew_now(worker);
}

bool weft__deadline_refuse(struct weft_rx *rx)
{
	if (!has_passed(rx->worker, weft_rx_deadline(rx)))
		return false;
	(void)weft_reply_error(rx, -WEFT_ETIMEDOUT);
	return true;
}

void weft__cancel_receive(struct weft__link *link, const struct weft_rx_frame *frame)
{
	struct weft__rx_lane *lane = weft__rx_lane_at(link, weft__meta_lane(frame->meta));
	uint64_t id;

	if (frame->len_bytes != sizeof id) {
		weft__link_violation(link, "a malformed cancellation");
		return;
	}
	memcpy(&id, frame->data, sizeof id);
	if (!lane || weft__call_cancel(link, lane->id, id))
		return;
	WEFT_LIST_FOR_EACH(at, &lane->unexpected) {
		struct weft_loan *loan = WEFT_CONTAINER_OF(at, struct weft_loan, in_lane);

		if (loan->is_request && loan->request_id == id)
			loan->deadline_ns = 0;
	}
}

uint64_t weft_call_deadline(const struct weft_call *call)
{
	return call->deadline_ns;
}

int weft_call_status(const struct weft_call *call)
{
	WEFT__ASSERT_OWNER(call->context);
	if (has_passed(call->context->worker, call->deadline_ns))
		return weft_set_error_static(WEFT_ETIMEDOUT, "the request's deadline has passed");
	if (call->is_canceled)
		return weft_set_error_static(WEFT_ECANCELED, "the requester has canceled the request");
	if (!call->to || !weft__rx_lane_at(call->to, call->lane))
		return weft_set_error_static(WEFT_EPEERRESET, "the requester is gone, or has closed its sender");
	return 0;
}
