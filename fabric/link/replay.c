/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Credit confirms messages now and then. The peer is also queried after each QUERY_BYTES, when an operation waits for a buffer, when
 * memory runs out, and when a lane stops sending.
 */
#include "link/replay.h"

#include "link/failover_private.h"
#include "link/flush.h"
#include "wire/meta.h"

#include <stdlib.h>

#define QUERY_BYTES 65536u
#define MEMORY_PART 16u /* of a node's memory, for one lane */
#define SILENCE_NS UINT64_C(10000000)

static uint64_t bit(uint16_t id)
{
	return UINT64_C(1) << id;
}

/* ---- lanes ---- */

void weft__replay_free(struct weft__replay **replay)
{
	if (!*replay)
		return;
	weft__retained_drop(&(*replay)->retained);
	free(*replay);
	*replay = NULL;
}

int weft__replay_lane_open(struct weft__tx_lane *lane)
{
	if (!lane->link->failover || lane->replay)
		return 0;
	lane->replay = calloc(1, sizeof *lane->replay); /* once a lane, never for a message */
	if (!lane->replay)
		return weft_set_error(WEFT_ENOMEM, "no memory for a lane to \"%s\"", lane->link->peer);
	weft__retained_init(&lane->replay->retained);
	return 0;
}

void weft__replay_lane_close(struct weft__tx_lane *lane)
{
	struct weft__replay *replay = lane->replay;
	struct weft__link *link = lane->link;

	lane->replay = NULL;
	if (!replay)
		return;
	if (!link->failover || !lane->told || (link->state != WEFT__LINK_UP && link->state != WEFT__LINK_FAILOVER)) {
		weft__replay_free(&replay);
		return;
	}
	link->failover->queries_due &= ~bit(lane->id);
	replay->generation = lane->generation;
	replay->class_ = lane->class_;
	/* While the peer is being sent again what it lacks, that comes first. */
	replay->closes = link->failover->is_replaying && replay->retained.again;
	if (replay->closes)
		link->lanes.closes_due[lane->class_] &= ~bit(lane->id);
	link->failover->closed_lanes[lane->id] = replay;
}

bool weft__replay_uses_number(const struct weft__link *link, uint16_t id)
{
	return link->failover && link->failover->closed_lanes[id];
}

void weft__replay_peer_closed(struct weft__link *link, uint16_t id)
{
	if (!link->failover)
		return;
	link->failover->answers_due &= ~bit(id);
	link->failover->closes_due |= bit(id);
	weft__link_busy(link);
}

/* ---- messages ---- */

static void query(struct weft__link *link, uint16_t id)
{
	struct weft__tx_lane *lane = weft__tx_lane_at(link, id);

	if (!lane || !lane->replay || !lane->replay->unasked_bytes)
		return;
	lane->replay->unasked_bytes = 0;
	if (weft_list_empty(&lane->replay->retained.pieces))
		return; /* credit has said it */
	link->failover->queries_due |= bit(id);
	weft__link_busy(link);
}

void weft__replay_query(struct weft__link *link)
{
	for (uint16_t id = 0; id < WEFT__LINK_LANES; id++)
		query(link, id);
}

static void on_silence(struct weft_timer *timer, void *user)
{
	(void)timer;
	weft__replay_query(user);
}

bool weft__replay_reserve(struct weft__tx_lane *lane, const struct weft_tx_frame *frame)
{
	struct weft__context *context = lane->link->context;

	/* A peer that never says what it has must not keep all that there is. One message is always possible. */
	if (lane->replay->retained.bytes <= context->node->opts.memory_max_bytes / MEMORY_PART &&
	    weft__retain_room(context, &lane->replay->retained, frame) == 0)
		return true;
	weft__replay_query(lane->link);
	return false;
}

void weft__replay_add(struct weft__tx_lane *lane, const struct weft_tx_frame *frame)
{
	struct weft__link *link = lane->link;
	struct weft__replay *replay = lane->replay;

	weft__retain(&replay->retained, frame);
	replay->unasked_bytes += 1 + frame->head_len_bytes + frame->data_len_bytes + frame->loan_len_bytes;
	if (replay->unasked_bytes >= QUERY_BYTES || frame->cookie)
		query(link, lane->id);
	else if (!weft_timer_is_set(&link->failover->silence))
		weft__failover_set_timer(link, &link->failover->silence, SILENCE_NS);
}

void weft__replay_confirmed(struct weft__tx_lane *lane, uint32_t sequence)
{
	weft__retained_confirm(&lane->replay->retained, sequence);
}

/* ---- control frames ---- */

static void confirm(struct weft__link *link, uint16_t id, uint32_t next_sequence)
{
	struct weft__tx_lane *lane = weft__tx_lane_at(link, id);

	if (!lane || !lane->replay) /* it was closed since */
		return;
	if ((int32_t)(lane->next_sequence - next_sequence) < 0)
		weft__link_violation(link, "it acknowledged messages that were never sent");
	else
		weft__replay_confirmed(lane, next_sequence);
}

void weft__replay_receive(struct weft__link *link, const struct weft_rx_frame *frame)
{
	struct weft__failover *failover = link->failover;
	uint16_t id = weft__meta_lane(frame->meta);

	if (id >= WEFT__LINK_LANES) {
		weft__link_violation(link, "a control message for an invalid lane");
		return;
	}
	switch (weft__meta_kind(frame->meta)) {
	case WEFT__LANE_ASK:
		if (!weft__rx_lane_at(link, id))
			break;
		failover->answers_due |= bit(id);
		weft__link_busy(link);
		break;
	case WEFT__LANE_HAS:
		confirm(link, id, weft__meta_sequence(frame->meta));
		break;
	default: /* WEFT__LANE_CLOSED */
		/* It cannot have closed what it has not been told to. */
		if (failover->closed_lanes[id] && !failover->closed_lanes[id]->closes)
			weft__replay_free(&failover->closed_lanes[id]);
	}
}

static bool send_control(struct weft__link *link, enum weft_class class_, enum weft__kind kind, uint16_t id,
			 uint32_t sequence)
{
	return weft__link_control(link, class_, weft__meta(kind, 0, id, sequence), NULL, 0);
}

bool weft__replay_flush(struct weft__link *link)
{
	struct weft__failover *failover = link->failover;

	for (; failover->closes_due; failover->closes_due &= failover->closes_due - 1)
		if (!send_control(link, WEFT_CLASS_EXPRESS, WEFT__LANE_CLOSED,
				  (uint16_t)__builtin_ctzll(failover->closes_due), 0))
			return false;
	for (; failover->answers_due; failover->answers_due &= failover->answers_due - 1) {
		uint16_t id = (uint16_t)__builtin_ctzll(failover->answers_due);

		if (!send_control(link, WEFT_CLASS_EXPRESS, WEFT__LANE_HAS, id,
				  weft__rx_lane_at(link, id)->next_sequence))
			return false;
	}
	for (; failover->queries_due;
	     failover->queries_due &= failover->queries_due - 1) { /* behind the lane's messages, in their class */
		uint16_t id = (uint16_t)__builtin_ctzll(failover->queries_due);

		if (!send_control(link, (enum weft_class)weft__tx_lane_at(link, id)->class_, WEFT__LANE_ASK, id, 0))
			return false;
	}
	return true;
}

uint64_t weft__replay_bytes(const struct weft__link *link)
{
	uint64_t bytes = 0;

	for (unsigned int id = 0; link->failover && id < WEFT__LINK_LANES; id++) {
		const struct weft__replay *replay = weft__tx_lane_at(link, id) ? weft__tx_lane_at(link, id)->replay
									       : link->failover->closed_lanes[id];

		bytes += replay ? replay->retained.bytes : 0;
	}
	return bytes;
}

/* ---- init and teardown ---- */

void weft__replay_init(struct weft__link *link)
{
	weft_timer_init(&link->failover->silence, on_silence, link);
}

void weft__replay_reset(struct weft__link *link)
{
	link->failover->queries_due = link->failover->answers_due = link->failover->closes_due = 0;
}

void weft__replay_drop(struct weft__link *link)
{
	struct weft__failover *failover = link->failover;

	weft_timer_cancel(link->context->worker, &failover->silence);
	for (unsigned int id = 0; id < WEFT__LINK_LANES; id++) {
		if (weft__tx_lane_at(link, id))
			weft__replay_free(&weft__tx_lane_at(link, id)->replay);
		weft__replay_free(&failover->closed_lanes[id]);
	}
}
