/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Each incoming message is checked against what the peer may send, then handed to its channel.
 */
#include "channel/receive.h"

#include "channel/admit.h"
#include "channel/backlog.h"
#include "channel/deadline.h"
#include "channel/deliver.h"
#include "channel/request.h"
#include "channel/traced.h"
#include "link/rx.h"
#include "wire/meta.h"

#include <string.h>

static void drop(const struct weft_rx_frame *frame)
{
	if (frame->loan_data)
		frame->path->port->release(frame->path, frame->loan_id);
}

_Static_assert(offsetof(struct weft_rx, worker) - offsetof(struct weft_rx, peer) ==
		       offsetof(struct weft__rx_origin, worker),
	       "the origin stands in weft_rx as it stands in the lane");

/* From whom and to whom it is. */
static inline void address(struct weft__link *link, struct weft__rx_lane *lane, struct weft_rx *rx,
			   const struct weft_rx_frame *frame)
{
	memcpy((void *)&rx->peer, &lane->origin, sizeof lane->origin);
	rx->reserved[WEFT__RX_LANE] = (uintptr_t)lane;
	rx->reserved[WEFT__RX_FRAME] = (uintptr_t)frame;
	rx->reserved[WEFT__RX_LINK] = (uintptr_t)link;
	rx->reserved[WEFT__RX_LOAN] = 0;
}

/* NULL: it is not open. */
static inline struct weft__rx_lane *lane_of(const struct weft__link *link, const struct weft_rx_frame *frame)
{
	return weft__rx_lane_at(link, weft__meta_lane(frame->meta));
}

static inline void move_on(struct weft__rx_lane *lane, size_t len_bytes)
{
	lane->next_sequence++;
	lane->received_bytes += len_bytes;
}

static inline __attribute__((always_inline)) void receive_message(struct weft__link *link,
								  const struct weft_rx_frame *frame, unsigned int flags,
								  bool is_request, bool queues)
{
	struct weft__rx_lane *lane = lane_of(link, frame);
	struct weft_rx_frame own = *frame; /* a handler that polls overwrites the burst */
	struct weft_rx rx;

	frame = &own;
	if (WEFT_UNLIKELY(!lane || !admit(lane, frame, flags, is_request, &rx))) {
		drop(frame);
		weft__link_violation(link, "a message out of sequence, beyond its credit, too long or malformed");
		return;
	}
	move_on(lane, rx.len_bytes);
	weft__count_received(link, weft__lane_metrics(lane), 1, rx.len_bytes);
	if (WEFT_UNLIKELY(!lane->endpoint || (is_request && link->context->closing))) {
		drop(frame); /* sent before the sender could know of the close */
		return;
	}
	address(link, lane, &rx, frame);
	if (is_request && flags & WEFT__TIMED)
		weft__deadline_deliver(lane, &rx, frame, queues);
	else if (queues)
		weft__backlog_add(lane, &rx, frame, 0);
	else
		weft__deliver_now(lane, &rx, frame);
	if (frame->loan_data && !(rx.reserved[WEFT__RX_STATE] & WEFT__RX_BORROWED))
		drop(frame);
	if (link->state == WEFT__LINK_UP && lane_of(link, frame) == lane)
		weft__rx_lane_credit(lane, flags & WEFT__ACK_NOW);
}

/*
 * As receive_message for small data that is within its credit and goes straight to a handler. For anything else it does nothing,
 * and returns false. The last two arguments are constants.
 */
static inline __attribute__((always_inline)) bool receive_small(struct weft__link *link,
								const struct weft_rx_frame *frame, unsigned int flags,
								bool is_request)
{
	struct weft__rx_lane *lane = lane_of(link, frame);
	struct weft__endpoint *endpoint;
	size_t len_bytes;
	struct weft_rx rx;

	if (WEFT_UNLIKELY(frame->loan_data || !lane || !(endpoint = lane->endpoint) || !endpoint->handler_only ||
			  !admit(lane, frame, flags, is_request, &rx) || (is_request && link->context->closing)))
		return false;
	WEFT_DASSERT(weft__endpoint_is_handler_only(endpoint));
	len_bytes = rx.len_bytes;
	move_on(lane, len_bytes);
	address(link, lane, &rx, frame);
	rx.reserved[WEFT__RX_STATE] = 0;
	weft__count_received(link, endpoint->metrics, 1, len_bytes);
	weft__rx_lane_credit(lane, false); /* sent after the handler, which may free the lane and link by polling */
	endpoint->calls.handler(&rx, endpoint->calls.handler_user);
	return true;
}

static __attribute__((noinline)) void receive_any_request(struct weft__link *link, const struct weft_rx_frame *frame)
{
	receive_message(link, frame, weft__meta_flags(frame->meta), true, false);
}

static inline bool has_backlog(const struct weft__context *context)
{
	return WEFT_UNLIKELY(weft__channels(context)->backlog.count | weft__channels(context)->backlog.probation);
}

static __attribute__((noinline)) bool queue_request(struct weft__link *link, const struct weft_rx_frame *frame)
{
	if (!weft__backlog_takes(lane_of(link, frame)))
		return false;
	weft__channels(link->context)->backlog.arrivals++;
	receive_message(link, frame, weft__meta_flags(frame->meta), true, true);
	return true;
}

/* With tracing on, nearly all requests are unsampled, so that case costs only the two stores. */
static inline __attribute__((always_inline)) void receive_request(struct weft__link *link,
								  const struct weft_rx_frame *frame)
{
	unsigned int flags = weft__meta_flags(frame->meta);
	uint8_t *state = NULL;

	if (has_backlog(link->context) && queue_request(link, frame))
		return;
	if (weft__trace_is_on()) {
		state = &weft__trace_this_thread()->current.state;
		if (!(flags & WEFT__UNSAMPLED) || *state != WEFT_TRACE_NONE) {
			weft__serve_traced(link, frame, receive_any_request);
			return;
		}
		*state = WEFT_TRACE_UNSAMPLED;
	} else if (WEFT_UNLIKELY(flags & (WEFT__TRACED | WEFT__UNSAMPLED))) {
		weft__serve_traced(link, frame, receive_any_request);
		return;
	}
	if (WEFT_UNLIKELY(flags & ~WEFT__UNSAMPLED || !receive_small(link, frame, 0, true)))
		receive_any_request(link, frame);
	if (state)
		*state = WEFT_TRACE_NONE;
}

static bool admit_series(const struct weft__rx_lane *lane, uint32_t sequence, uint32_t count, uint32_t len_bytes)
{
	return sequence == lane->next_sequence && (int32_t)(lane->limit_sequence - sequence) >= (int32_t)count &&
	       len_bytes <= lane->max_message_bytes &&
	       lane->received_bytes + (uint64_t)count * len_bytes <= lane->limit_bytes;
}

/* Delivers the next message of a series or run. Returns whether the one after it may follow. */
static inline __attribute__((always_inline)) bool deliver_next(struct weft__link *link, struct weft__rx_lane *lane,
							       struct weft_rx *rx, const struct weft_rx_frame *frame,
							       const struct weft__rx_burst *burst, bool is_request)
{
	rx->channel = lane->origin.channel; /* a handler may have closed and reopened it */
	move_on(lane, rx->len_bytes);
	if (WEFT_LIKELY(lane->endpoint && !(is_request && link->context->closing)))
		weft__deliver_now(lane, rx, frame);
	return WEFT_LIKELY(burst->at && frame->path->user == link && link->state == WEFT__LINK_UP);
}

/* Checked as one, delivered one by one, and counted before the last message or when the series is cut short. */
static __attribute__((noinline, flatten)) void receive_series(struct weft__link *link,
							      const struct weft_rx_frame *whole)
{
	struct weft__rx_burst *burst = &weft__channels(link->context)->burst;
	struct weft__rx_lane *lane = lane_of(link, whole);
	struct weft_rx_frame frame = {.path = whole->path, .meta = WEFT__DATA};
	uint32_t sequence = weft__meta_sequence(whole->meta), count = 0, id;
	uint32_t skipped = lane && burst->is_in_series ? lane->next_sequence - sequence : 0;
	struct weft__series series;
	struct weft_rx rx = {0};
	bool goes_on = true;
	const char *at;

	burst->is_in_series = false;
	if (!lane || weft__meta_flags(whole->meta) || weft__series_decode(whole->data, whole->len_bytes, &series) < 0 ||
	    skipped >= series.count ||
	    !admit_series(lane, sequence + skipped, series.count - skipped, series.len_bytes)) {
		weft__link_violation(link, "a series out of sequence, beyond its credit, too long or malformed");
		return;
	}
	id = lane->id;
	address(link, lane, &rx, &frame);
	rx.len_bytes = series.len_bytes;
	at = (const char *)whole->data + WEFT__SERIES_HEAD_BYTES + skipped * weft__series_stride(series.len_bytes);
	burst->is_in_series = true;
	for (; goes_on && count + 1 < series.count - skipped; count++, at += weft__series_stride(series.len_bytes)) {
		rx.data = at;
		goes_on = deliver_next(link, lane, &rx, &frame, burst, false);
	}
	burst->is_in_series = false;
	weft__count_received(link, weft__lane_metrics_at(link, id), count + goes_on, series.len_bytes);
	rx.data = at;
	if (goes_on && deliver_next(link, lane, &rx, &frame, burst, false))
		weft__rx_lane_credit(lane, false);
}

/* Whether the next frame is the lane's next message, with the same kind, flags and length, and without a loan. */
static inline bool is_followed(const struct weft_rx_frame *frame)
{
	return frame[1].meta == frame->meta + weft__meta(0, 0, 0, 1) && frame[1].path == frame->path &&
	       frame[1].len_bytes == frame->len_bytes && !frame[1].loan_data;
}

static inline __attribute__((always_inline)) void point_at(struct weft__rx_burst *burst, struct weft_rx *rx,
							   const struct weft_rx_frame *frame, bool is_request)
{
	burst->at = frame;
	if (is_request)
		memcpy(&rx->reserved[WEFT__RX_REQUEST_ID], frame->data, WEFT__REQUEST_ID_BYTES);
	rx->data = is_request ? (const char *)frame->data + WEFT__REQUEST_ID_BYTES : frame->data;
	rx->reserved[WEFT__RX_FRAME] = (uintptr_t)frame;
}

/* Delivers and counts a run that was admitted, as receive_series does. is_request is a constant. */
static inline __attribute__((always_inline)) void deliver_run(struct weft__rx_lane *lane,
							      const struct weft_rx_frame *first,
							      const struct weft_rx_frame *last, bool is_request)
{
	struct weft__link *link = lane->link;
	struct weft__context *context = link->context;
	struct weft__rx_burst *burst = &weft__channels(context)->burst;
	unsigned int id = lane->id;
	size_t len_bytes = first->len_bytes - (is_request ? WEFT__REQUEST_ID_BYTES : 0);
	struct weft_rx rx = {.len_bytes = len_bytes, .is_request = is_request};
	const struct weft_rx_frame *frame = first;

	address(link, lane, &rx, frame);
	do {
		point_at(burst, &rx, frame, is_request);
		if (!deliver_next(link, lane, &rx, frame, burst, is_request))
			break;
		if (is_request && !weft__batch_check(context) && has_backlog(context)) {
			weft__rx_lane_credit(lane, false);
			break;
		}
	} while (++frame != last);
	weft__count_received(link, weft__lane_metrics_at(link, id), (uint32_t)(frame - first) + 1, len_bytes);
	if (frame != last)
		return;
	point_at(burst, &rx, last, is_request);
	if (deliver_next(link, lane, &rx, last, burst, is_request))
		weft__rx_lane_credit(lane, false);
}

/* Checks such frames as one series. False: it leaves the first alone. */
static __attribute__((noinline)) bool receive_run(struct weft__link *link, const struct weft_rx_frame *frame,
						  const struct weft_rx_frame *end)
{
	bool is_request = weft__meta_kind(frame->meta) == WEFT__REQUEST;
	struct weft__rx_lane *lane = lane_of(link, frame);
	const struct weft_rx_frame *last = frame + 1;

	if (!lane || frame->loan_data ||
	    (is_request ? weft__trace_is_on() || has_backlog(link->context) || frame->len_bytes < WEFT__REQUEST_ID_BYTES
			: weft__meta_kind(frame->meta) != WEFT__DATA))
		return false;
	while (last + 1 != end && is_followed(last))
		last++;
	if (!admit_series(lane, weft__meta_sequence(frame->meta), (uint32_t)(last - frame) + 1,
			  frame->len_bytes - (is_request ? WEFT__REQUEST_ID_BYTES : 0)))
		return false;
	if (is_request)
		deliver_run(lane, frame, last, true);
	else
		deliver_run(lane, frame, last, false);
	return true;
}

/* Whatever is not a single message. */
static __attribute__((noinline)) void receive_other(struct weft__link *link, const struct weft_rx_frame *frame)
{
	if (frame->loan_data) {
		drop(frame);
		weft__link_violation(link, "control with a loan");
	} else if (weft__meta_kind(frame->meta) == WEFT__SERIES) {
		receive_series(link, frame);
	} else if (weft__meta_kind(frame->meta) == WEFT__TRACE) {
		weft__trace_receive(link, frame);
	} else if (weft__meta_kind(frame->meta) == WEFT__CANCEL) {
		weft__cancel_receive(link, frame);
	} else {
		weft__link_receive_control(link, frame);
	}
}

__attribute__((noinline)) void weft__receive(struct weft__link *link, const struct weft_rx_frame *frame)
{
	if (weft__meta_kind(frame->meta) == WEFT__DATA)
		receive_message(link, frame, weft__meta_flags(frame->meta), false, false);
	else
		receive_other(link, frame);
}

/* Whether it has handled the frame. */
static inline __attribute__((always_inline)) bool receive_small_data(struct weft__link *link,
								     const struct weft_rx_frame *frame)
{
	uint16_t kind_and_flags = (uint16_t)frame->meta;

	if (kind_and_flags == weft__meta(WEFT__DATA, 0, 0, 0))
		return receive_small(link, frame, 0, false);
	return kind_and_flags == weft__meta(WEFT__DATA, WEFT__HAS_HEADER, 0, 0) &&
	       receive_small(link, frame, WEFT__HAS_HEADER, false);
}

/* NULL: a frame before this one has ended the link. */
static inline struct weft__link *link_of(const struct weft_rx_frame *frame)
{
	struct weft__link *link = frame->path->user;

	return WEFT_LIKELY(link && link->state == WEFT__LINK_UP) ? link : NULL;
}

/*
 * Before the first request of a burst. If the burst has a cancellation, its requests are queued so that it finds them. After a pause
 * they are queued too: batching pays only in dense traffic, and any handler may turn out slow.
 */
static __attribute__((noinline)) void begin_batch(struct weft__context *context)
{
	struct weft__channels *channels = weft__channels(context);
	const struct weft_rx_frame *first = channels->burst.at, *last = channels->burst.end - 1;
	uint64_t now_ticks = weft__batch_ticks(&channels->replies);

	if (now_ticks - channels->replies.burst_ticks > WEFT__PAUSE_SPANS * channels->replies.span_ticks)
		weft__backlog_begin(context, 0);
	channels->replies.burst_ticks = now_ticks;
	channels->replies.end_ticks = now_ticks + channels->replies.span_ticks;
	if (last->path == first->path && last->meta == first->meta + weft__meta(0, 0, 0, (uint32_t)(last - first)))
		return; /* all are messages of one lane */
	while (last != first && weft__meta_kind(last->meta) != WEFT__CANCEL)
		last--;
	if (last != first)
		weft__backlog_begin(context, 0);
}

/* Handles the burst's current frame, or the run that begins there. */
static inline __attribute__((always_inline)) void receive_next(struct weft__link *link, struct weft__rx_burst *burst)
{
	const struct weft_rx_frame *frame = burst->at;
	unsigned int kind = weft__meta_kind(frame->meta);

	if (kind == WEFT__REPLY) {
		weft__request_reply(link, frame);
		return;
	}
	burst->is_serving = kind == WEFT__REQUEST;
	if (kind == WEFT__REQUEST && !weft__channels(link->context)->replies.end_ticks)
		begin_batch(link->context);
	if (frame + 1 == burst->end || weft__meta_flags(frame->meta) || !is_followed(frame) ||
	    !receive_run(link, frame, burst->end)) {
		if (kind == WEFT__REQUEST)
			receive_request(link, frame);
		else if (!receive_small_data(link, frame))
			weft__receive(link, frame);
	}
	burst->is_serving = false;
	if (kind == WEFT__REQUEST && burst->at)
		(void)weft__batch_check(link->context);
}

static __attribute__((noinline)) void receive_frames(struct weft__context *context, const struct weft_rx_frame *frame)
{
	struct weft__channels *channels = weft__channels(context);
	struct weft__rx_burst *burst = &channels->burst;

	burst->depth++;
	for (; frame != burst->end; frame = burst->at + 1) {
		struct weft__link *link = link_of(frame);

		burst->at = frame;
		if (link)
			receive_next(link, burst);
		if (WEFT_UNLIKELY(!burst->at))
			break;
	}
	burst->at = NULL;
	burst->depth--;
	if (WEFT_UNLIKELY(channels->replies.is_flush_due)) {
		channels->replies.is_flush_due = false;
		channels->replies.batch_count = 0;
		context->ports[burst->rail]->flush(context->ports[burst->rail]);
	}
}

void weft__receive_rest(struct weft__context *context)
{
	struct weft__rx_burst *burst = &weft__channels(context)->burst;

	burst->is_serving = false;
	burst->is_in_series = burst->is_in_series && link_of(burst->at);
	receive_frames(context, burst->at + !burst->is_in_series);
}

void weft__receive_burst(struct weft__context *context, unsigned int rail, unsigned int count)
{
	struct weft__rx_burst *burst = &weft__channels(context)->burst;

	burst->end = burst->frames + count;
	burst->rail = rail;
	weft__channels(context)->replies.end_ticks = 0;
	receive_frames(context, burst->frames);
}

static __attribute__((noinline)) void receive_lone_request(struct weft__link *link, const struct weft_rx_frame *frame)
{
	receive_request(link, frame);
}

static __attribute__((noinline)) void receive_lone_reply(struct weft__link *link, const struct weft_rx_frame *frame)
{
	weft__request_reply(link, frame);
}

bool weft__receive_lone(struct weft__context *context)
{
	const struct weft_rx_frame *frame = weft__channels(context)->burst.frames;
	struct weft__link *link = link_of(frame);

	if (WEFT_LIKELY(link && receive_small_data(link, frame)) || !link)
		return true;
	if (weft__meta_kind(frame->meta) == WEFT__REQUEST) {
		weft__channels(context)->burst.depth++;
		receive_lone_request(link, frame);
	} else if (weft__meta_kind(frame->meta) == WEFT__REPLY) {
		weft__channels(context)->burst.depth++;
		receive_lone_reply(link, frame);
	} else {
		return false;
	}
	weft__channels(context)->burst.depth--;
	return true;
}
