/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Frames that came in: each is checked against what the peer may send, then handed to its channel or lane.
 */
#include "channel/channel_private.h"
#include "link/link.h"
#include "link/move.h"
#include "link/promise.h"
#include "wire/meta.h"

#include <stdlib.h>
#include <string.h>

/* ---- lanes that the peer opened ---- */

uint32_t weft__rx_lane_delivered(const struct weft__rx_lane *lane)
{
	if (weft_list_empty(&lane->unexpected))
		return lane->next_sequence;
	return WEFT_CONTAINER_OF(lane->unexpected.next, struct weft_loan, in_lane)->sequence;
}

/* What was to be told before is of no interest any more, but for a reset. */
static void tell(struct weft__rx_lane *lane, uint8_t what)
{
	lane->to_tell = what;
	if (weft_list_empty(&lane->dirty))
		weft_list_push_back(&lane->link->rx_dirty, &lane->dirty);
	weft__link_busy(lane->link);
}

/* Without a handler it depends on what can be promised: so it is looked at each time, but for bytes. */
static __attribute__((noinline)) void credit_due(struct weft__rx_lane *lane, bool in_any_case)
{
	if (in_any_case || lane->view->calls.handler || weft__promise_is_due(lane))
		tell(lane, WEFT__CREDIT);
}

void weft__rx_lane_credit(struct weft__rx_lane *lane, bool now)
{
	/* What was given back; negative differences wrap, so they are looked at as such. */
	uint32_t messages = lane->next_sequence - lane->held_messages;
	uint64_t bytes = lane->received_bytes - lane->held_bytes;

	if (WEFT_UNLIKELY(now || (int32_t)(messages - lane->credit_sequence) >= 0 ||
			  (int64_t)(bytes - lane->credit_bytes) >= 0) &&
	    lane->view)
		credit_due(lane, now || (int64_t)(bytes - lane->credit_bytes) >= 0);
}

void weft__rx_lane_attach(struct weft__rx_lane *lane, struct weft__view *view)
{
	uint64_t ours = view->channel->opts.max_message_bytes, theirs = lane->terms.max_message_bytes;
	uint64_t max_message_bytes = ours < theirs ? ours : theirs;

	if (max_message_bytes > lane->max_message_bytes)
		lane->max_message_bytes = max_message_bytes;
	lane->view = view;
	lane->origin = (struct weft__rx_origin){lane->link->peer_node, lane->link->peer_incarnation, view->channel,
						lane->link->station->worker};
	weft_list_push_back(&view->lanes, &lane->in_view);
	weft__promise_review(lane);
	if (weft__view_receives(view))
		tell(lane, WEFT__CREDIT);
	else
		tell(lane, WEFT__LANE_WAITING);
	weft__peer_came(lane);
}

void weft__rx_lane_detach(struct weft__rx_lane *lane)
{
	weft__rx_lane_last_credit(lane);
	weft__arriving_drop(lane, -WEFT_ECLOSED);
	while (!weft_list_empty(&lane->unexpected))
		weft__loan_free(WEFT_CONTAINER_OF(lane->unexpected.next, struct weft_loan, in_lane));
	weft_list_remove(&lane->in_view);
	lane->view = NULL;
	weft__promise_review(lane);
	lane->reset_due = true;
	tell(lane, 0);
}

void weft__rx_lane_tell_again(struct weft__rx_lane *lane)
{
	if (lane->view || (!lane->resets && !lane->reset_due)) /* else the list of lanes says what it has to know */
		tell(lane, lane->view && weft__view_receives(lane->view) ? WEFT__CREDIT : WEFT__LANE_WAITING);
}

void weft__rx_lane_free(struct weft__rx_lane *lane, int cause)
{
	struct weft__link *link = lane->link;

	weft__arriving_drop(lane, cause ? cause : -WEFT_ECLOSED);
	/* What has come stays for whoever will take it, though its sender is gone. */
	while (!weft_list_empty(&lane->unexpected)) {
		struct weft_loan *loan = WEFT_CONTAINER_OF(weft_list_pop_front(&lane->unexpected), struct weft_loan,
							   in_lane);

		loan->lane = NULL;
		link->waiting_closed += loan->waits;
		weft_list_push_back(loan->waits ? &link->station->orphans : &link->station->kept, &loan->in_lane);
	}
	weft__loans_forget_lane(link->station, lane);
	weft_list_remove(&lane->in_view);
	weft__peer_gone(lane, cause);
	lane->view = NULL;
	weft__promise_review(lane);
	weft_list_remove(&lane->dirty);
	link->numbers[lane->id].rx = NULL;
	free(lane);
}

static void lane_open(struct weft__link *link, const struct weft_rx_frame *frame)
{
	uint16_t id = weft__meta_lane(frame->meta);
	struct weft__rx_lane *lane;
	struct weft__view *view;

	if (id >= WEFT__LINK_LANES || weft__rx_lane_at(link, id)) {
		weft__link_violation(link, "a lane opened twice or out of range");
		return;
	}
	lane = calloc(1, sizeof *lane); /* once a lane, never for a message */
	if (!lane || !weft__link_make_number(link, id) || !(lane->last_note = weft__note_new())) {
		free(lane);
		weft__link_violation(link, "no memory for its lane");
		return;
	}
	if (weft__lane_terms_decode(frame->data, frame->len_bytes, &lane->terms) < 0) {
		free(lane->last_note);
		free(lane);
		weft__link_violation(link, "malformed terms of a lane");
		return;
	}
	lane->id = id;
	lane->generation = weft__meta_sequence(frame->meta);
	lane->link = link;
	weft_list_init(&lane->unexpected);
	weft_list_init(&lane->starved);
	weft_list_init(&lane->in_view);
	weft_list_init(&lane->dirty);
	link->numbers[id].rx = lane;
	view = weft__view_named(link->station, lane->terms.channel);
	if (view)
		weft__rx_lane_attach(lane, view);
	else
		tell(lane, WEFT__LANE_WAITING);
}

static void lane_close(struct weft__link *link, const struct weft_rx_frame *frame)
{
	uint16_t id = weft__meta_lane(frame->meta);

	if (id >= WEFT__LINK_LANES || !weft__rx_lane_at(link, id)) {
		weft__link_violation(link, "a lane closed that was not open");
		return;
	}
	weft__keep_peer_closed(link, id);
	weft__rx_lane_free(weft__rx_lane_at(link, id), 0);
}

/* ---- messages ---- */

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
	struct weft__view *view = lane->view;

	rx->reserved[WEFT__RX_STATE] = 0;
	if (WEFT_LIKELY(view->calls.handler && !view->calls.place && weft_list_empty(&view->posted)))
		view->calls.handler(rx, view->calls.handler_user);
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

static inline void count_received(struct weft__link *link, uint32_t count, size_t len_bytes)
{
	struct weft_node_stats *stats = &link->station->stats;

	stats->received_messages += count;
	stats->received_bytes += count * len_bytes;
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
	count_received(link, 1, rx.len_bytes);
	if (WEFT_UNLIKELY(!lane->view || (is_request && link->station->closing))) {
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

static __attribute__((noinline)) void receive_request(struct weft__link *link, const struct weft_rx_frame *frame)
{
	receive_message(link, frame, weft__meta_flags(frame->meta), true);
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
	count_received(link, series.count, series.len_bytes);
	address(lane, &rx, &frame);
	rx.len_bytes = series.len_bytes;
	for (; at < end; at += weft__series_stride(series.len_bytes)) {
		rx.data = at;
		move_on(lane, series.len_bytes);
		if (WEFT_LIKELY(lane->view))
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
	if (!lane || !lane->view || !admit(lane, frame, weft__meta_flags(frame->meta), false, &rx))
		return NULL;
	memcpy((void *)&rx.peer, &lane->origin, sizeof lane->origin);
	return weft__arriving_begin(lane, &rx, offer->first_bytes) ? &lane->target : NULL;
}

bool weft__link_take_offer(struct weft__station *station, struct weft_port *port)
{
	struct weft__offer offer;
	uint64_t moved_bytes;

	if (!weft__direct_offer(port, &offer))
		return false;
	moved_bytes = weft__direct_answer(port, &offer, target_for(&offer));
	station->stats.copied_bytes += moved_bytes;
	return true;
}

/* Whatever is no single message. */
static __attribute__((noinline)) void receive_other(struct weft__link *link, const struct weft_rx_frame *frame)
{
	unsigned int kind = weft__meta_kind(frame->meta);

	if (frame->loan_data) {
		drop(frame);
		weft__link_violation(link, "control with a loan");
		return;
	}
	switch (kind) {
	case WEFT__SERIES:
		receive_series(link, frame);
		break;
	case WEFT__LANE_OPEN:
		lane_open(link, frame);
		break;
	case WEFT__LANE_CLOSE:
		lane_close(link, frame);
		break;
	case WEFT__LANE_WAITING:
		weft__tx_waiting(link, frame);
		break;
	case WEFT__LANE_RESET:
		weft__tx_reset(link, frame);
		break;
	case WEFT__CREDIT:
		weft__tx_credit(link, frame);
		break;
	case WEFT__IDLE_ASK:
	case WEFT__IDLE_YES:
	case WEFT__IDLE_NO:
	case WEFT__IDLE_OFF:
	case WEFT__IDLE_CLOSE:
		weft__idle_receive(link, frame);
		break;
	case WEFT__RESUME:
	case WEFT__RESUME_DONE:
	case WEFT__LEAVE:
	case WEFT__LANE_CLOSED:
	case WEFT__LANE_ASK:
	case WEFT__LANE_HAS:
	case WEFT__BACK_ASK:
	case WEFT__BACK_YES:
	case WEFT__BACK_NO:
		weft__move_receive(link, frame);
		break;
	default:
		weft__link_violation(link, "a frame of unknown kind");
	}
}

void weft__link_receive(struct weft__link *link, const struct weft_rx_frame *frame)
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
