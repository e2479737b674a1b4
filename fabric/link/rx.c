/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Lanes that the peer sends on, and the dispatch of control frames.
 */
#include "link/rx.h"

#include "link/failover.h"
#include "link/flush.h"
#include "link/idle.h"
#include "link/pending.h"
#include "link/promise.h"
#include "link/replay.h"
#include "link/tx.h"
#include "link/upcalls.h"
#include "wire/meta.h"

#include <stdlib.h>
#include <string.h>

/* What was to be told before is of no interest any more, but for a reset. */
static void tell(struct weft__rx_lane *lane, uint8_t what)
{
	lane->to_tell = what;
	if (weft_list_empty(&lane->dirty))
		weft_list_push_back(&lane->link->lanes.rx_dirty, &lane->dirty);
	weft__link_busy(lane->link);
}

/* Without a handler it depends on what can be promised: so it is looked at each time, but for bytes. */
static __attribute__((noinline)) void credit_due(struct weft__rx_lane *lane, bool in_any_case)
{
	if (in_any_case || weft__endpoint_has_handler(lane->endpoint) || weft__promise_is_due(lane))
		tell(lane, WEFT__CREDIT);
}

void weft__rx_lane_credit(struct weft__rx_lane *lane, bool now)
{
	/* What was given back; negative differences wrap, so they are looked at as such. */
	uint32_t messages = lane->next_sequence - lane->held_messages;
	uint64_t bytes = lane->received_bytes - lane->held_bytes;

	if (WEFT_UNLIKELY(now || (int32_t)(messages - lane->credit_sequence) >= 0 ||
			  (int64_t)(bytes - lane->credit_bytes) >= 0) &&
	    lane->endpoint)
		credit_due(lane, now || (int64_t)(bytes - lane->credit_bytes) >= 0);
}

void weft__rx_lane_attach(struct weft__rx_lane *lane, struct weft__endpoint *endpoint)
{
	uint64_t ours = weft__endpoint_opts(endpoint)->max_message_bytes, theirs = lane->terms.max_message_bytes;
	uint64_t max_message_bytes = ours < theirs ? ours : theirs;

	if (max_message_bytes > lane->max_message_bytes)
		lane->max_message_bytes = max_message_bytes;
	lane->endpoint = endpoint;
	lane->window.extra_bytes = 0;
	weft__link_note_lane(lane->link, weft__endpoint_opts(endpoint)->tolerates_loss);

	weft__promise_review(lane);
	if (weft__endpoint_receives(endpoint))
		tell(lane, WEFT__CREDIT);
	else
		tell(lane, WEFT__LANE_WAITING);
}

void weft__rx_lane_detach(struct weft__rx_lane *lane)
{
	lane->endpoint = NULL;
	weft__promise_review(lane);
	lane->reset_due = true;
	tell(lane, 0);
}

void weft__rx_lane_tell_again(struct weft__rx_lane *lane)
{
	if (lane->endpoint || (!lane->resets && !lane->reset_due)) /* else the list of lanes says what it has to know */
		tell(lane,
		     lane->endpoint && weft__endpoint_receives(lane->endpoint) ? WEFT__CREDIT : WEFT__LANE_WAITING);
}

void weft__rx_lane_free(struct weft__rx_lane *lane, int cause)
{
	struct weft__link *link = lane->link;

	weft__on_rx_lane_close(lane, cause);
	lane->endpoint = NULL;
	weft__promise_review(lane);
	weft_list_remove(&lane->dirty);
	link->lanes.numbers[lane->id].rx = NULL;
	free(lane);
}

/* Takes the sender's clock from the end of the frame (channel/deadline.c), and returns the length of the rest. */
static size_t sample_clock(struct weft__link *link, struct weft__rx_lane *lane, const struct weft_rx_frame *frame)
{
	uint64_t sent_ns;

	if (!(weft__meta_flags(frame->meta) & WEFT__TIMED) || frame->len_bytes < sizeof sent_ns)
		return frame->len_bytes;
	memcpy(&sent_ns, (const char *)frame->data + frame->len_bytes - sizeof sent_ns, sizeof sent_ns);
	lane->has_clock_offset = true;
	lane->clock_sampled_ns = weft_clock_now(weft_worker_clock(link->context->worker));
	lane->clock_offset_ns = lane->clock_sampled_ns - sent_ns;
	return frame->len_bytes - sizeof sent_ns;
}

static void lane_open(struct weft__link *link, const struct weft_rx_frame *frame)
{
	uint16_t id = weft__meta_lane(frame->meta);
	struct weft__rx_lane *lane;

	if (id >= WEFT__LINK_LANES || weft__rx_lane_at(link, id)) {
		weft__link_violation(link, "a lane opened twice or out of range");
		return;
	}
	lane = calloc(1, sizeof *lane); /* once a lane, never for a message */
	if (!lane || !weft__link_make_number(link, id)) {
		free(lane);
		weft__link_violation(link, "no memory for its lane");
		return;
	}
	if (weft__lane_terms_decode(frame->data, sample_clock(link, lane, frame), &lane->terms) < 0) {
		free(lane);
		weft__link_violation(link, "malformed lane parameters");
		return;
	}
	lane->terms.drain_key = weft__meta_flags(frame->meta) & WEFT__DRAIN_KEY_MASK;
	lane->id = id;
	lane->generation = weft__meta_sequence(frame->meta);
	lane->link = link;
	weft_list_init(&lane->unexpected);
	weft_list_init(&lane->starved);
	weft_list_init(&lane->in_endpoint);
	weft_list_init(&lane->dirty);
	link->lanes.numbers[id].rx = lane;
	if (!weft__on_rx_lane_open(lane)) {
		link->lanes.numbers[id].rx = NULL;
		free(lane);
		weft__link_violation(link, "no memory for its lane");
	} else if (!lane->endpoint) {
		tell(lane, WEFT__LANE_WAITING);
	}
}

static void lane_close(struct weft__link *link, const struct weft_rx_frame *frame)
{
	uint16_t id = weft__meta_lane(frame->meta);

	if (id >= WEFT__LINK_LANES || !weft__rx_lane_at(link, id)) {
		weft__link_violation(link, "a lane closed that was not open");
		return;
	}
	weft__replay_peer_closed(link, id);
	weft__rx_lane_free(weft__rx_lane_at(link, id), 0);
}

/* ---- control frames ---- */

void weft__link_receive_control(struct weft__link *link, const struct weft_rx_frame *frame)
{
	switch (weft__meta_kind(frame->meta)) {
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
		weft__failover_receive(link, frame);
		break;
	default:
		weft__link_violation(link, "a frame of unknown kind");
	}
}
