/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A request carries its timeout and its time of sending on the requester's clock. The server converts that time by the smallest
 * difference that it has seen between a time of arrival and a time of sending. That is the offset of the clocks plus the shortest
 * one-way delay, so time spent in queues counts, and the server's deadline is not earlier than the requester's.
 */
#include "channel/deadline.h"

#include "channel/backlog.h"
#include "channel/deliver.h"
#include "channel/endpoint.h"
#include "channel/link_overload.h"
#include "channel/loan.h"
#include "channel/receive.h"
#include "channel/reply.h"
#include "channel/sender.h"
#include "link/promise.h"
#include "wire/meta.h"

#include <string.h>

/* The clocks may drift apart by 1/1024, which is about twice the kernel's limit for correcting one. */
#define DRIFT_SHIFT 10

/* weft's own protocols have their own timers, and gain from a request that is served late. */
bool weft__deadline_is_sent(const struct weft_sender *sender)
{
	return sender->link->peer_reads_deadlines && !sender->endpoint->channel->is_internal;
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

/*
 * An overloaded server must not take its own delay for a change of the clocks. A requester asks for a reset after each early
 * timeout, which shedding causes too. And behind a full backlog no request is read on arrival, so the allowance for drift would grow.
 */
static bool allows_reset(struct weft__rx_lane *lane, uint64_t now_ns, uint64_t sent_ns, uint64_t timeout_ns)
{
	if (lane->endpoint->queued_count > WEFT__LOANS / 2) {
		lane->clock_sampled_ns = now_ns;
		return false;
	}
	return lane->endpoint->shedder.load != WEFT__LOAD_SHEDDING || !lane->endpoint->queued_count ||
	       queueing_delay(lane, sent_ns, now_ns, false) >= timeout_ns;
}

static bool admit(struct weft__rx_lane *lane, struct weft_rx *rx, uint64_t now_ns, bool resets_clock)
{
	uint64_t timeout_ns = rx->tag, delay_ns = queueing_delay(lane, rx->immediate, now_ns, resets_clock);

	rx->has_header = false;
	rx->tag = rx->immediate = 0;
	if (WEFT_UNLIKELY(delay_ns >= timeout_ns / 2)) {
		if (!lane->endpoint->queued_count) /* fast handlers can be overloaded too */
			weft__backlog_begin(lane->link->context, 0);
		if (delay_ns >= timeout_ns) {
			lane->endpoint->metrics->expired++;
			rx->reserved[WEFT__RX_STATE] = 0;
			(void)weft_reply_error(rx, -WEFT_ETIMEDOUT);
			return false;
		}
	}
	lane->timeout_ns = timeout_ns;
	if (__builtin_add_overflow(now_ns, timeout_ns - delay_ns, &lane->deadline_ns))
		lane->deadline_ns = WEFT_NEVER;
	return true;
}

/* A handler that polls can receive further requests of its lane, and must keep its own deadline. */
void weft__deadline_deliver(struct weft__rx_lane *lane, struct weft_rx *rx, const struct weft_rx_frame *frame,
			    bool queues)
{
	uint64_t outer_deadline_ns = lane->deadline_ns, now_ns = weft_worker_renew_now(rx->worker);
	bool may_reset = !queues || allows_reset(lane, now_ns, rx->immediate, rx->tag);
	const struct weft__link *link = lane->link;

	if (!admit(lane, rx, now_ns, may_reset && weft__meta_flags(frame->meta) & WEFT__RESETS_CLOCK))
		return;
	if (queues) {
		weft__backlog_add(lane, rx, frame, lane->timeout_ns);
	} else if (weft__path_may_queue(link->path) && weft__link_sheds_handler(lane, lane->deadline_ns)) {
		rx->reserved[WEFT__RX_STATE] = 0;
	} else {
		weft__deliver_now(lane, rx, frame);
		/* A burst times its handlers itself. */
		if (!weft__channels(link->context)->burst.at &&
		    weft_worker_renew_now(rx->worker) - now_ns >= WEFT__SLOW_HANDLER_NS)
			weft__backlog_begin(link->context, weft_worker_now(rx->worker) - now_ns);
	}
	if (link->state == WEFT__LINK_UP && weft__rx_lane_at(link, weft__meta_lane(frame->meta)) == lane)
		lane->deadline_ns = outer_deadline_ns;
}

/* A handler that polls overwrites the burst. The frame of a timed request is always a copy. */
static bool is_timed(const struct weft__context *context, const struct weft_rx_frame *frame)
{
	const struct weft__rx_burst *burst = &weft__channels(context)->burst;

	return (uintptr_t)frame - (uintptr_t)burst->frames >= sizeof burst->frames &&
	       weft__meta_flags(frame->meta) & WEFT__TIMED;
}

uint64_t weft_rx_deadline(const struct weft_rx *rx)
{
	const struct weft_rx_frame *frame = (const struct weft_rx_frame *)(uintptr_t)rx->reserved[WEFT__RX_FRAME];
	const struct weft__link *link = (const struct weft__link *)(uintptr_t)rx->reserved[WEFT__RX_LINK];
	const struct weft_loan *loan = (const struct weft_loan *)(uintptr_t)rx->reserved[WEFT__RX_LOAN];
	const struct weft__rx_lane *lane;

	if (!rx->is_request)
		return WEFT_NEVER;
	/* The lane may have closed while the handler polled. Nobody waits then. */
	if (!frame)
		return link && !loan->lane && loan->deadline_ns != WEFT_NEVER ? 0 : loan->deadline_ns;
	if (!is_timed(link->context, frame))
		return WEFT_NEVER;
	lane = link->state == WEFT__LINK_UP ? weft__rx_lane_at(link, weft__meta_lane(frame->meta)) : NULL;
	return lane && (uintptr_t)lane == rx->reserved[WEFT__RX_LANE] ? lane->deadline_ns : 0;
}

static bool has_passed(struct weft_worker *worker, uint64_t deadline_ns)
{
	return deadline_ns != WEFT_NEVER && deadline_ns <= weft_worker_renew_now(worker);
}

bool weft__deadline_drops(struct weft__endpoint *endpoint, struct weft__shedder *shedder,
			  const struct weft__dequeued *request)
{
	uint64_t deadline_ns = request->deadline_ns, now_ns;

	if (deadline_ns == WEFT_NEVER)
		return false;
	now_ns = weft_worker_renew_now(endpoint->context->worker);
	if (!deadline_ns)
		endpoint->metrics->canceled++;
	else if (deadline_ns <= now_ns)
		endpoint->metrics->expired++;
	else if (!(endpoint->channel->opts.flags & WEFT_CHANNEL_NO_SHEDDING) &&
		 weft__shedder_on_dequeue(shedder, now_ns, request))
		endpoint->metrics->shed++;
	else
		return false;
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
	weft__channels(link->context)->backlog.arrivals++;
	if (!lane || weft__call_cancel(link, lane->id, id))
		return;
	WEFT_LIST_FOR_EACH(at, &lane->unexpected) {
		struct weft_loan *loan = WEFT_CONTAINER_OF(at, struct weft_loan, in_lane);

		if (loan->is_request && loan->request_id == id) {
			loan->deadline_ns = 0;
			return;
		}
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

int weft_call_start(struct weft_call *call)
{
	struct weft__endpoint *endpoint = call->endpoint;
	struct weft__dequeued request = {.deadline_ns = call->is_canceled ? 0 : call->deadline_ns,
					 .timeout_ns = call->timeout_ns,
					 .service_ns = call->flow ? call->flow->service_ns : 0,
					 .has_overtaken = call->has_overtaken};
	int rc;

	WEFT__ASSERT_OWNER(call->context);
	if (endpoint && weft__deadline_drops(endpoint, &endpoint->call_shedder, &request)) {
		rc = weft_call_status(call);
		if (rc == -WEFT_ETIMEDOUT || rc == -WEFT_ECANCELED)
			return rc;
		return weft_set_error_static(WEFT_ETIMEDOUT,
					     "the server is overloaded, and would miss the request's deadline");
	}
	if (call->flow)
		weft__fair_calls_start(call);
	if (call->deadline_ns != WEFT_NEVER)
		call->started_ns = weft_worker_now(call->context->worker);
	return weft_call_status(call);
}
