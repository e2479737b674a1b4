/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Each incoming message is checked against what the peer may send, then handed to its channel.
 */
#include "channel/receive.h"

#include "channel/arriving.h"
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

/* Takes the parts of the head that flags and kind say, and leaves the payload in rx. */
static inline bool parse_head(struct weft_rx *rx, const struct weft_rx_frame *frame, unsigned int flags,
			      bool has_request_id)
{
	const char *at = frame->data;
	size_t left = frame->len_bytes;

	rx->has_header = flags & WEFT__HAS_HEADER;
	rx->is_request = has_request_id;
	rx->tag = rx->immediate = 0;
	if (WEFT_UNLIKELY(rx->has_header)) {
		if (left < WEFT__HEADER_BYTES)
			return false;
		memcpy(&rx->tag, at, 8);
		memcpy(&rx->immediate, at + 8, 8);
		at += WEFT__HEADER_BYTES;
		left -= WEFT__HEADER_BYTES;
	}
	if (has_request_id) {
		if (left < WEFT__REQUEST_ID_BYTES)
			return false;
		memcpy(&rx->reserved[WEFT__RX_REQUEST_ID], at, 8);
		at += WEFT__REQUEST_ID_BYTES;
		left -= WEFT__REQUEST_ID_BYTES;
	}
	if (WEFT_UNLIKELY(frame->loan_data != NULL)) {
		rx->data = frame->loan_data;
		rx->len_bytes = frame->loan_len_bytes;
		return left == 0;
	}
	rx->data = at;
	rx->len_bytes = left;
	return true;
}

_Static_assert(offsetof(struct weft_rx, worker) - offsetof(struct weft_rx, peer) ==
		       offsetof(struct weft__rx_origin, worker),
	       "the origin stands in weft_rx as it stands in the lane");

/* From whom and to whom it is. */
static inline void address(struct weft__rx_lane *lane, struct weft_rx *rx, const struct weft_rx_frame *frame)
{
	memcpy((void *)&rx->peer, &lane->origin, sizeof lane->origin);
	rx->reserved[WEFT__RX_LANE] = (uintptr_t)lane;
	rx->reserved[WEFT__RX_FRAME] = (uintptr_t)frame;
	rx->reserved[WEFT__RX_LINK] = (uintptr_t)lane->link;
	rx->reserved[WEFT__RX_LOAN] = 0;
}

/* To the handler at once, if nobody has a say before it. */
static inline void deliver(struct weft__rx_lane *lane, struct weft_rx *rx, const struct weft_rx_frame *frame)
{
	struct weft__endpoint *endpoint = lane->endpoint;

	rx->reserved[WEFT__RX_STATE] = 0;
	WEFT_DASSERT(!endpoint->handler_only || weft__endpoint_is_handler_only(endpoint));
	if (WEFT_LIKELY(endpoint->handler_only))
		endpoint->calls.handler(rx, endpoint->calls.handler_user);
	else
		weft__deliver(lane, rx, frame);
}

/* Whether the message is within the bytes of its credit, or the one that may exceed them. */
static inline bool bytes_allowed(const struct weft__rx_lane *lane, size_t len_bytes)
{
	return WEFT_LIKELY(lane->received_bytes + len_bytes <= lane->limit_bytes) ||
	       (lane->any_size && lane->any_sequence == lane->next_sequence);
}

/* Whether this may be the lane's next message; then rx has its head and payload. */
static inline __attribute__((always_inline)) bool admit(const struct weft__rx_lane *lane,
							const struct weft_rx_frame *frame, unsigned int flags,
							bool is_request, struct weft_rx *rx)
{
	return WEFT_LIKELY(weft__meta_sequence(frame->meta) == lane->next_sequence &&
			   (int32_t)(lane->limit_sequence - lane->next_sequence) > 0 &&
			   parse_head(rx, frame, flags, is_request) && rx->len_bytes <= lane->max_message_bytes &&
			   bytes_allowed(lane, rx->len_bytes));
}

/* NULL: it is not open. */
static inline struct weft__rx_lane *lane_of(const struct weft__link *link, const struct weft_rx_frame *frame)
{
	return weft__rx_lane_at(link, weft__meta_lane(frame->meta));
}

static inline void count_received(struct weft__link *link, struct weft__endpoint *endpoint, uint32_t count,
				  size_t len_bytes)
{
	struct weft_node_stats *stats = &link->context->stats;

	stats->received_messages += count;
	stats->received_bytes += count * len_bytes;
	link->metrics->received_messages += count;
	link->metrics->received_bytes += count * len_bytes;
	if (WEFT_LIKELY(endpoint)) {
		endpoint->metrics->received_messages += count;
		endpoint->metrics->received_bytes += count * len_bytes;
	}
}

static inline void move_on(struct weft__rx_lane *lane, size_t len_bytes)
{
	lane->next_sequence++;
	lane->received_bytes += len_bytes;
}

static inline __attribute__((always_inline)) void receive_message(struct weft__link *link,
								  const struct weft_rx_frame *frame, unsigned int flags,
								  bool is_request)
{
	struct weft__rx_lane *lane = lane_of(link, frame);
	struct weft_rx rx;

	if (WEFT_UNLIKELY(!lane || !admit(lane, frame, flags, is_request, &rx))) {
		drop(frame);
		weft__link_violation(link, "a message out of sequence, beyond its credit, too long or malformed");
		return;
	}
	move_on(lane, rx.len_bytes);
	count_received(link, lane->endpoint, 1, rx.len_bytes);
	if (WEFT_UNLIKELY(!lane->endpoint || (is_request && link->context->closing))) {
		drop(frame); /* sent before the sender could know of the close */
		return;
	}
	address(lane, &rx, frame);
	deliver(lane, &rx, frame);
	if (frame->loan_data && !(rx.reserved[WEFT__RX_STATE] & WEFT__RX_BORROWED))
		drop(frame);
	if (link->state == WEFT__LINK_UP)
		weft__rx_lane_credit(lane, flags & WEFT__ACK_NOW);
}

static void receive_traced(struct weft__link *link, const struct weft_rx_frame *frame)
{
	receive_message(link, frame, weft__meta_flags(frame->meta), true);
}

/* With tracing on, nearly all requests are unsampled, so that case costs only the two stores. */
static __attribute__((noinline)) void receive_request(struct weft__link *link, const struct weft_rx_frame *frame)
{
	unsigned int flags = weft__meta_flags(frame->meta);
	uint8_t *state = NULL;

	if (weft__trace_is_on()) {
		state = &weft__trace_this_thread()->current.state;
		if (!(flags & WEFT__UNSAMPLED) || *state != WEFT_TRACE_NONE) {
			weft__serve_traced(link, frame, receive_traced);
			return;
		}
		*state = WEFT_TRACE_UNSAMPLED;
	} else if (WEFT_UNLIKELY(flags & (WEFT__TRACED | WEFT__UNSAMPLED))) {
		weft__serve_traced(link, frame, receive_traced);
		return;
	}
	receive_message(link, frame, flags, true);
	if (state)
		*state = WEFT_TRACE_NONE;
}

static __attribute__((noinline)) void receive_flagged(struct weft__link *link, const struct weft_rx_frame *frame)
{
	receive_message(link, frame, weft__meta_flags(frame->meta), false);
}

static bool admit_series(const struct weft__rx_lane *lane, uint32_t sequence, const struct weft__series *series)
{
	return sequence == lane->next_sequence &&
	       (int32_t)(lane->limit_sequence - sequence) >= (int32_t)series->count &&
	       series->len_bytes <= lane->max_message_bytes &&
	       lane->received_bytes + (uint64_t)series->count * series->len_bytes <= lane->limit_bytes;
}

/* Checked as one, and each of its messages delivered as if it had come by itself. */
static __attribute__((noinline, flatten)) void receive_series(struct weft__link *link,
							      const struct weft_rx_frame *whole)
{
	struct weft__rx_lane *lane = lane_of(link, whole);
	struct weft_rx_frame frame = {.path = whole->path, .meta = WEFT__DATA};
	const char *at = (const char *)whole->data + WEFT__SERIES_HEAD_BYTES;
	const char *end = (const char *)whole->data + whole->len_bytes;
	struct weft__series series;
	struct weft_rx rx = {0};

	if (!lane || weft__meta_flags(whole->meta) || weft__series_decode(whole->data, whole->len_bytes, &series) < 0 ||
	    !admit_series(lane, weft__meta_sequence(whole->meta), &series)) {
		weft__link_violation(link, "a series out of sequence, beyond its credit, too long or malformed");
		return;
	}
	count_received(link, lane->endpoint, series.count, series.len_bytes);
	address(lane, &rx, &frame);
	rx.len_bytes = series.len_bytes;
	for (; at < end; at += weft__series_stride(series.len_bytes)) {
		rx.data = at;
		move_on(lane, series.len_bytes);
		if (WEFT_LIKELY(lane->endpoint))
			deliver(lane, &rx, &frame);
		if (WEFT_UNLIKELY(link->state != WEFT__LINK_UP))
			return;
	}
	weft__rx_lane_credit(lane, false);
}

/* NULL: none. What is wrong with a message is said when it is whole. */
static struct weft__target *target_for(const struct weft__offer *offer)
{
	const struct weft_rx_frame *frame = &offer->frame;
	const struct weft__link *link = frame->path->user;
	struct weft_rx rx = {.reserved[WEFT__RX_STATE] = WEFT__RX_KEPT}; /* there is nothing to keep yet */
	uint16_t id = weft__meta_lane(frame->meta);
	struct weft__rx_lane *lane;

	if (!link || link->state != WEFT__LINK_UP || weft__meta_kind(frame->meta) != WEFT__DATA)
		return NULL;
	lane = weft__rx_lane_at(link, id);
	if (!lane || !lane->endpoint || !admit(lane, frame, weft__meta_flags(frame->meta), false, &rx))
		return NULL;
	memcpy((void *)&rx.peer, &lane->origin, sizeof lane->origin);
	rx.reserved[WEFT__RX_LANE] = (uintptr_t)lane;
	rx.reserved[WEFT__RX_LINK] = (uintptr_t)link;
	return weft__arriving_begin(lane, &rx, offer->first_bytes) ? &lane->target : NULL;
}

bool weft__receive_offer(struct weft__context *context, struct weft_port *port)
{
	struct weft__offer offer;
	uint64_t moved_bytes;

	if (!weft__direct_offer(port, &offer))
		return false;
	moved_bytes = weft__direct_answer(port, &offer, target_for(&offer));
	context->stats.copied_bytes += moved_bytes;
	return true;
}

unsigned int weft__receive_driver_offers(struct weft_port *port)
{
	struct weft__offer offer = {0};
	unsigned int count = 0;

	for (; port->driver->offer(port, &offer.frame, &offer.first_bytes); count++) {
		struct weft__target *target = target_for(&offer);

		weft__arriving_place(target ? WEFT_CONTAINER_OF(target, struct weft__rx_lane, target) : NULL, port,
				     offer.frame.loan_id);
	}
	return count;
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
	} else {
		weft__link_receive_control(link, frame);
	}
}

void weft__receive(struct weft__link *link, const struct weft_rx_frame *frame)
{
	unsigned int kind = weft__meta_kind(frame->meta);

	if (WEFT_LIKELY(kind == WEFT__DATA && !weft__meta_flags(frame->meta)))
		receive_message(link, frame, 0, false);
	else if (kind == WEFT__DATA)
		receive_flagged(link, frame);
	else if (kind == WEFT__REQUEST)
		receive_request(link, frame);
	else if (kind == WEFT__REPLY)
		weft__request_reply(link, frame);
	else
		receive_other(link, frame);
}
