/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Lanes that we send on: their numbers, the credit that the peer grants, and what waits for delivery.
 */
#include "link/tx.h"

#include "context/op.h"
#include "link/flush.h"
#include "link/pending.h"
#include "link/replay.h"
#include "link/upcalls.h"
#include "wire/meta.h"

#include <weft/assert.h>
#include <weft/errors.h>

void weft__tx_lane_forget_copies(struct weft__tx_lane *lane)
{
	while (weft_list_pop_front(&lane->copies))
		;
}

void weft__tx_lane_renew(struct weft__tx_lane *lane)
{
	struct weft__link *link = lane->link;

	lane->generation = ++link->lanes.next_generation;
	lane->opened = lane->told = lane->no_channel = false;
	lane->settled = lane->checkpoint = (struct weft__lane_position){0};
	lane->resets = 0;
	lane->next_sequence = lane->limit_sequence = lane->delivered_sequence = 0;
	lane->sent_bytes = lane->limit_bytes = 0;
	weft__tx_lane_forget_copies(lane);
	weft_list_remove(&lane->dirty);
	weft_list_push_back(&link->lanes.tx_dirty, &lane->dirty);
	weft__link_busy(link);
}

int weft__tx_lane_open(struct weft__link *link, struct weft__tx_lane *lane)
{
	bool leaving = false;

	for (uint16_t id = 0; id < WEFT__LINK_LANES; id++) {
		uint64_t bit = UINT64_C(1) << id;

		if (weft__tx_lane_at(link, id) || (link->lanes.closes_due[0] | link->lanes.closes_due[1]) & bit)
			continue;
		if (weft__replay_uses_number(link, id)) {
			leaving = true;
			continue;
		}
		if (!weft__link_make_number(link, id))
			return weft_set_error(WEFT_ENOMEM, "no memory for a lane to \"%s\"", link->peer);
		link->lanes.numbers[id].tx = lane;
		lane->id = id;
		lane->link = link;
		weft__link_note_lane(link, lane->tolerates_loss);
		weft__tx_lane_renew(lane);
		return weft__replay_lane_open(lane);
	}
	if (leaving)
		return weft_set_error(WEFT_EAGAIN,
				      "no lane to \"%s\" yet: some have been closed, and the peer has not heard of it; "
				      "try again",
				      link->peer);
	return weft_set_error(WEFT_ENOSPC, "all %d lanes to \"%s\" are in use: close senders, or use fewer lanes",
			      WEFT__LINK_LANES, link->peer);
}

void weft__tx_lane_close(struct weft__tx_lane *lane, int status)
{
	struct weft__link *link = lane->link;

	if (!link)
		return;
	if (lane->staged_count)
		weft__staged_drop(lane, status);
	weft__tx_lane_forget_copies(lane);
	while (!weft_list_empty(&lane->unacked))
		weft__op_finish(WEFT_CONTAINER_OF(lane->unacked.next, struct weft_op, link), status);
	weft__latest_drop(lane, status);
	weft_list_remove(&lane->dirty);
	link->lanes.numbers[lane->id].tx = NULL;
	if (lane->told && link->state == WEFT__LINK_UP) {
		link->lanes.closes_due[lane->class_] |= UINT64_C(1) << lane->id;
		weft__link_busy(link);
	}
	weft__replay_lane_close(lane);
	lane->link = NULL;
}

int weft__tx_lane_move(struct weft__tx_lane *lane, struct weft__link *to)
{
	struct weft__latest latest = lane->latest;
	int rc;

	if (latest.buf)
		lane->link->users.latest_count--;
	lane->latest.buf = NULL;
	weft__tx_lane_close(lane, -WEFT_ECLOSED);
	rc = weft__tx_lane_open(to, lane);
	lane->latest = latest;
	if (rc < 0)
		weft__latest_drop(lane, rc);
	else if (latest.buf)
		to->users.latest_count++;
	return rc;
}

/* The lane that a control frame speaks of; NULL if it is an earlier holder of that number, or nonsense. */
static struct weft__tx_lane *lane_of(struct weft__link *link, const struct weft_rx_frame *frame)
{
	uint16_t id = weft__meta_lane(frame->meta);
	struct weft__tx_lane *lane;

	if (id >= WEFT__LINK_LANES) {
		weft__link_violation(link, "a control message for an invalid lane");
		return NULL;
	}
	lane = weft__tx_lane_at(link, id);
	return lane && lane->generation == weft__meta_sequence(frame->meta) ? lane : NULL;
}

static void delivered(struct weft__tx_lane *lane, uint32_t sequence)
{
	WEFT_DASSERT((int32_t)(lane->next_sequence - sequence) >= 0);
	lane->delivered_sequence = sequence;
	weft__lane_note_delivered(lane);
	if (lane->replay)
		weft__replay_confirmed(lane, sequence);
	WEFT_LIST_FOR_EACH(at, &lane->unacked) {
		struct weft_op *op = WEFT_CONTAINER_OF(at, struct weft_op, link);

		if ((int32_t)(sequence - op->as.unacked.sequence) <= 0)
			break;
		weft__op_finish(op, 0);
	}
}

void weft__tx_credit(struct weft__link *link, const struct weft_rx_frame *frame)
{
	struct weft__tx_lane *lane = lane_of(link, frame);
	struct weft__credit credit;
	bool is_first;

	if (!lane)
		return;
	if (weft__credit_decode(frame->data, frame->len_bytes, &credit) < 0 ||
	    (int32_t)(lane->next_sequence - credit.delivered_sequence) < 0 ||
	    (int32_t)(credit.delivered_sequence - lane->delivered_sequence) < 0) {
		weft__link_violation(link, "credit for messages that were never sent");
		return;
	}
	lane->limit_sequence = credit.limit_sequence;
	lane->limit_bytes = credit.limit_bytes;
	lane->any_size = weft__meta_flags(frame->meta) & WEFT__ANY_SIZE;
	delivered(lane, credit.delivered_sequence);
	is_first = !lane->opened;
	lane->opened = true;
	lane->no_channel = false;
	weft__on_credit(lane, credit.max_message_bytes, is_first);
	if (lane->latest.buf || lane->staged_count)
		weft__link_busy(link);
}

static void stop_lane(struct weft__tx_lane *lane, int cause)
{
	lane->opened = false;
	lane->no_channel = true;
	lane->limit_sequence = lane->next_sequence;
	weft__on_no_channel(lane, cause);
}

void weft__tx_waiting(struct weft__link *link, const struct weft_rx_frame *frame)
{
	struct weft__tx_lane *lane = lane_of(link, frame);

	if (lane)
		stop_lane(lane, -WEFT_ENOCHANNEL);
}

void weft__tx_lane_reset(struct weft__tx_lane *lane)
{
	while (!weft_list_empty(&lane->unacked))
		weft__op_finish(WEFT_CONTAINER_OF(lane->unacked.next, struct weft_op, link), -WEFT_EPEERRESET);
	weft__lane_report_reset(lane);
	weft__requests_reset(lane->sender);
	stop_lane(lane, -WEFT_ECLOSED);
}

void weft__tx_reset(struct weft__link *link, const struct weft_rx_frame *frame)
{
	struct weft__tx_lane *lane = lane_of(link, frame);

	if (!lane)
		return;
	lane->resets++;
	weft__tx_lane_reset(lane);
}
