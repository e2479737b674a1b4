/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What is kept until the peer has it, and how it comes to be known that it has: credit says so now and then; besides, the
 * peer is asked for it after each ASK_BYTES, when an operation waits for a buffer, when memory runs out, and when a lane
 * has fallen silent.
 */
#include "channel/channel_private.h"
#include "link/move.h"
#include "link/mover.h"

#include <stdlib.h>

#define ASK_BYTES 65536u
#define KEPT_PART 16u /* of a node's memory, for one lane */
#define SILENCE_NS UINT64_C(10000000)

static uint64_t bit(uint16_t id)
{
	return UINT64_C(1) << id;
}

/* ---- lanes ---- */

void weft__kept_free(struct weft__kept **kept)
{
	if (!*kept)
		return;
	weft__retained_drop(&(*kept)->retained);
	free(*kept);
	*kept = NULL;
}

int weft__keep_lane_open(struct weft__tx_lane *lane)
{
	if (!lane->link->mover || lane->kept)
		return 0;
	lane->kept = calloc(1, sizeof *lane->kept); /* once a lane, never for a message */
	if (!lane->kept)
		return weft_set_error(WEFT_ENOMEM, "no memory for a lane to \"%s\"", lane->link->peer);
	weft__retained_init(&lane->kept->retained);
	return 0;
}

void weft__keep_lane_close(struct weft__tx_lane *lane)
{
	struct weft__kept *kept = lane->kept;
	struct weft__link *link = lane->link;

	lane->kept = NULL;
	if (!kept)
		return;
	if (!link->mover || !lane->told || (link->state != WEFT__LINK_UP && link->state != WEFT__LINK_MOVING)) {
		weft__kept_free(&kept);
		return;
	}
	link->mover->asks &= ~bit(lane->id);
	kept->generation = lane->generation;
	kept->class_ = lane->class_;
	/* While the peer is being sent again what it lacks, that comes first. */
	kept->closes = link->mover->anew && kept->retained.again;
	if (kept->closes)
		link->close_lanes[lane->class_] &= ~bit(lane->id);
	link->mover->leaving[lane->id] = kept;
}

bool weft__keep_uses_number(const struct weft__link *link, uint16_t id)
{
	return link->mover && link->mover->leaving[id];
}

void weft__keep_peer_closed(struct weft__link *link, uint16_t id)
{
	if (!link->mover)
		return;
	link->mover->answers &= ~bit(id);
	link->mover->closed |= bit(id);
	weft__link_busy(link);
}

/* ---- messages ---- */

static void ask(struct weft__link *link, uint16_t id)
{
	struct weft__tx_lane *lane = weft__tx_lane_at(link, id);

	if (!lane || !lane->kept || !lane->kept->unasked_bytes)
		return;
	lane->kept->unasked_bytes = 0;
	if (weft_list_empty(&lane->kept->retained.pieces))
		return; /* credit has said it */
	link->mover->asks |= bit(id);
	weft__link_busy(link);
}

void weft__keep_ask(struct weft__link *link)
{
	for (uint16_t id = 0; id < WEFT__LINK_LANES; id++)
		ask(link, id);
}

static void on_silence(struct weft_timer *timer, void *user)
{
	(void)timer;
	weft__keep_ask(user);
}

bool weft__keep_room(struct weft__tx_lane *lane, const struct weft_tx_frame *frame)
{
	struct weft__station *station = lane->sender->station;

	/* A peer that never says what it has must not keep all that there is. One message is always possible. */
	if (lane->kept->retained.bytes <= station->node->opts.memory_max_bytes / KEPT_PART &&
	    weft__retain_room(station, &lane->kept->retained, frame) == 0)
		return true;
	weft__keep_ask(lane->link);
	return false;
}

void weft__keep(struct weft__tx_lane *lane, const struct weft_tx_frame *frame)
{
	struct weft__link *link = lane->link;
	struct weft__kept *kept = lane->kept;

	weft__retain(&kept->retained, frame);
	kept->unasked_bytes += 1 + frame->head_len_bytes + frame->data_len_bytes + frame->loan_len_bytes;
	if (kept->unasked_bytes >= ASK_BYTES || frame->cookie)
		ask(link, lane->id);
	else if (!weft_timer_is_set(&link->mover->silence))
		weft__move_set_timer(link, &link->mover->silence, SILENCE_NS);
}

void weft__keep_confirmed(struct weft__tx_lane *lane, uint32_t sequence)
{
	weft__retained_confirm(&lane->kept->retained, sequence);
}

/* ---- what is said about it ---- */

static void has(struct weft__link *link, uint16_t id, uint32_t next_sequence)
{
	struct weft__tx_lane *lane = weft__tx_lane_at(link, id);

	if (!lane || !lane->kept) /* it was closed since */
		return;
	if ((int32_t)(lane->next_sequence - next_sequence) < 0)
		weft__link_violation(link, "it has messages that were never sent");
	else
		weft__keep_confirmed(lane, next_sequence);
}

void weft__keep_receive(struct weft__link *link, const struct weft_rx_frame *frame)
{
	struct weft__mover *mover = link->mover;
	uint16_t id = weft__meta_lane(frame->meta);

	if (id >= WEFT__LINK_LANES) {
		weft__link_violation(link, "a word on a lane that cannot be");
		return;
	}
	switch (weft__meta_kind(frame->meta)) {
	case WEFT__LANE_ASK:
		if (!weft__rx_lane_at(link, id))
			break;
		mover->answers |= bit(id);
		weft__link_busy(link);
		break;
	case WEFT__LANE_HAS:
		has(link, id, weft__meta_sequence(frame->meta));
		break;
	default: /* WEFT__LANE_CLOSED */
		/* It cannot have closed what it has not been told to. */
		if (mover->leaving[id] && !mover->leaving[id]->closes)
			weft__kept_free(&mover->leaving[id]);
	}
}

static bool tell(struct weft__link *link, enum weft_class class_, enum weft__kind kind, uint16_t id, uint32_t sequence)
{
	return weft__link_control(link, class_, weft__meta(kind, 0, id, sequence), NULL, 0);
}

bool weft__keep_flush(struct weft__link *link)
{
	struct weft__mover *mover = link->mover;

	for (; mover->closed; mover->closed &= mover->closed - 1)
		if (!tell(link, WEFT_CLASS_EXPRESS, WEFT__LANE_CLOSED, (uint16_t)__builtin_ctzll(mover->closed), 0))
			return false;
	for (; mover->answers; mover->answers &= mover->answers - 1) {
		uint16_t id = (uint16_t)__builtin_ctzll(mover->answers);

		if (!tell(link, WEFT_CLASS_EXPRESS, WEFT__LANE_HAS, id, weft__rx_lane_at(link, id)->next_sequence))
			return false;
	}
	for (; mover->asks; mover->asks &= mover->asks - 1) { /* behind the lane's messages, in their class */
		uint16_t id = (uint16_t)__builtin_ctzll(mover->asks);

		if (!tell(link, (enum weft_class)weft__tx_lane_at(link, id)->class_, WEFT__LANE_ASK, id, 0))
			return false;
	}
	return true;
}

uint64_t weft__keep_bytes(const struct weft__link *link)
{
	uint64_t bytes = 0;

	for (unsigned int id = 0; link->mover && id < WEFT__LINK_LANES; id++) {
		const struct weft__kept *kept = weft__tx_lane_at(link, id) ? weft__tx_lane_at(link, id)->kept
									   : link->mover->leaving[id];

		bytes += kept ? kept->retained.bytes : 0;
	}
	return bytes;
}

/* ---- its life ---- */

void weft__keep_init(struct weft__link *link)
{
	weft_timer_init(&link->mover->silence, on_silence, link);
}

void weft__keep_begin_anew(struct weft__link *link)
{
	link->mover->asks = link->mover->answers = link->mover->closed = 0;
}

void weft__keep_drop(struct weft__link *link)
{
	struct weft__mover *mover = link->mover;

	weft_timer_cancel(link->station->worker, &mover->silence);
	for (unsigned int id = 0; id < WEFT__LINK_LANES; id++) {
		if (weft__tx_lane_at(link, id))
			weft__kept_free(&weft__tx_lane_at(link, id)->kept);
		weft__kept_free(&mover->leaving[id]);
	}
}
