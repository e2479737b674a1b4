/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What both sides of a link say on a path that is new to it, and what is sent again.
 */
#include "context/op.h"
#include "link/failover.h"
#include "link/failover_private.h"
#include "link/flush.h"
#include "link/lend.h"
#include "link/rx.h"
#include "link/tx.h"
#include "link/upcalls.h"
#include "wire/meta.h"

#include <string.h>

/* ---- the exchange ---- */

void weft__resume_begin(struct weft__link *link)
{
	struct weft__failover *failover = link->failover;

	failover->is_resuming = true;
	failover->list_sent = failover->list_received = failover->list_acked = failover->ack_due =
		failover->is_replaying = false;
	failover->list_cursor = 0;
	failover->peer_lane_mask = 0;
	weft__replay_reset(link);
	weft__link_busy(link);
}

static bool say_list(struct weft_path *path, const struct weft__resume *resume)
{
	unsigned char bytes[WEFT__RESUME_MAX];
	struct weft_tx_frame frame = {.meta = weft__meta(WEFT__RESUME, 0, 0, 0),
				      .data = bytes,
				      .data_len_bytes = (uint32_t)weft__resume_encode(resume, bytes)};

	return path->port->tx(path, WEFT_CLASS_EXPRESS, &frame, 1, WEFT_TX_CONTROL, NULL) == 1;
}

void weft__resume_refuse(struct weft_path *path)
{
	(void)say_list(path, &(struct weft__resume){.unknown = true}); /* else it learns that the path was closed */
}

/* The next part of our list; false: no room. */
static bool tell_list(struct weft__link *link)
{
	struct weft__failover *failover = link->failover;
	struct weft__resume resume = {0};
	unsigned int id = failover->list_cursor;

	for (; id < WEFT__LINK_LANES && resume.count < WEFT__RESUME_LANES; id++) {
		const struct weft__rx_lane *lane = weft__rx_lane_at(link, id);

		if (lane)
			resume.lanes[resume.count++] = (struct weft__resume_lane){(uint16_t)id, lane->resets,
										  lane->generation,
										  lane->next_sequence};
	}
	resume.more = id < WEFT__LINK_LANES;
	if (!say_list(link->path, &resume))
		return false;
	failover->list_cursor = (uint8_t)id;
	failover->list_sent = !resume.more;
	return true;
}

static void hear_list(struct weft__link *link, const struct weft_rx_frame *frame)
{
	struct weft__failover *failover = link->failover;
	struct weft__resume resume;

	if (failover->list_received || weft__resume_decode(frame->data, frame->len_bytes, &resume) < 0) {
		weft__link_violation(link, "a malformed list of lanes, or a second one");
		return;
	}
	if (resume.unknown) {
		weft__failover_rejected(link);
		return;
	}
	for (unsigned int i = 0; i < resume.count; i++) {
		uint16_t id = resume.lanes[i].id;

		if (id >= WEFT__LINK_LANES || failover->peer_lane_mask & UINT64_C(1) << id) {
			weft__link_violation(link, "an invalid list of lanes");
			return;
		}
		failover->peer_lane_mask |= UINT64_C(1) << id;
		failover->peer_lanes[id] = resume.lanes[i];
	}
	failover->list_received = failover->ack_due = !resume.more;
}

/* ---- what the peer lacks ---- */

static bool peer_has(const struct weft__failover *failover, uint16_t id, uint32_t generation)
{
	return failover->peer_lane_mask & UINT64_C(1) << id && failover->peer_lanes[id].generation == generation;
}

/* What is kept after this message is to be sent again. */
static void rewind_to(struct weft__replay *replay, uint32_t next_sequence)
{
	weft__retained_confirm(&replay->retained, next_sequence);
	weft__retained_rewind(&replay->retained);
	replay->unasked_bytes = 1;
}

/* A lane that is open: the peer has it up to some message, or has never heard of it. False: it lies. */
static bool resume_lane(struct weft__link *link, struct weft__tx_lane *lane)
{
	const struct weft__resume_lane *theirs = &link->failover->peer_lanes[lane->id];

	weft__tx_lane_forget_copies(lane); /* the new path may be in shared memory */
	if (!peer_has(link->failover, lane->id, lane->generation)) {
		if (lane->opened || lane->next_sequence || link->failover->peer_lane_mask & UINT64_C(1) << lane->id)
			return false;
		lane->told = false;
		weft_list_remove(&lane->dirty);
		weft_list_push_back(&link->lanes.tx_dirty, &lane->dirty);
		return true;
	}
	if ((int32_t)(lane->next_sequence - theirs->next_sequence) < 0 ||
	    (int32_t)(theirs->next_sequence - lane->delivered_sequence) < 0)
		return false;
	rewind_to(lane->replay, theirs->next_sequence);
	weft__requests_resume(lane, theirs->next_sequence);
	if (theirs->resets != lane->resets) /* the word of it was lost with the path */
		weft__tx_lane_reset(lane);
	lane->resets = theirs->resets;
	return true;
}

static bool resume_number(struct weft__link *link, uint16_t id)
{
	struct weft__failover *failover = link->failover;
	struct weft__replay **replay = &failover->closed_lanes[id];

	if (weft__tx_lane_at(link, id))
		return resume_lane(link, weft__tx_lane_at(link, id));
	if (!*replay)
		return !(failover->peer_lane_mask & UINT64_C(1) << id);
	if (!peer_has(failover, id, (*replay)->generation)) {
		weft__replay_free(replay); /* it has all of it, and has closed it; or has never heard of it */
		return true;
	}
	rewind_to(*replay, failover->peer_lanes[id].next_sequence);
	(*replay)->closes = true;
	return true;
}

static void resume(struct weft__link *link)
{
	struct weft__failover *failover = link->failover;

	failover->is_resuming = false;
	failover->is_replaying = true;
	weft_timer_cancel(link->context->worker, &failover->timeout); /* what is left takes the time that it takes */
	memset(link->lanes.closes_due, 0, sizeof link->lanes.closes_due);
	for (uint16_t id = 0; id < WEFT__LINK_LANES; id++) {
		if (!resume_number(link, id)) {
			weft__link_violation(link, "it claims unsent messages, or lacks acknowledged ones");
			return;
		}
		if (weft__rx_lane_at(link, id))
			weft__rx_lane_tell_again(weft__rx_lane_at(link, id));
	}
}

void weft__resume_receive(struct weft__link *link, const struct weft_rx_frame *frame)
{
	struct weft__failover *failover = link->failover;

	if (!failover->is_resuming) {
		weft__link_violation(link, "it resumed a link that had not failed");
	} else if (weft__meta_kind(frame->meta) == WEFT__RESUME) {
		hear_list(link, frame);
	} else {
		failover->list_acked = true;
		/* The peer may go on already: what it says next, such as credit, comes after what its list says. */
		if (failover->list_received && !failover->ack_due)
			resume(link);
	}
	if (link->state == WEFT__LINK_UP)
		weft__link_busy(link);
}

static bool send_one_again(struct weft__link *link, enum weft_class class_, const struct weft_tx_frame *frame)
{
	const struct weft_port *port = link->path->port;
	int why = 0;

	if (port->tx(link->path, class_, frame, 1, 0, &why) != 1) {
		if (why == -WEFT_ENXIO && frame->loan)
			port->driver->share(link->path, frame->loan->segment_id);
		return false;
	}
	if (frame->cookie) {
		((struct weft_op *)(uintptr_t)frame->cookie)->as.lent.holders++;
		link->context->ops.lent_count++;
	}
	return true;
}

/* For memory that the old path could lend and the new one cannot. */
static bool send_copy_again(struct weft__link *link, enum weft_class class_, struct weft_tx_frame *frame)
{
	struct weft_error_scope scope;
	bool is_sent;
	int rc;

	weft_error_scope_begin(&scope);
	rc = weft__lend_copy(link->context, frame->loan, frame->loan_offset_bytes, frame->loan_len_bytes, &frame->loan);
	weft_error_scope_end(&scope, 0); /* no call of the application has failed */
	if (rc < 0) {
		if (rc != -WEFT_EAGAIN)
			weft__link_end(link, rc);
		return false;
	}
	frame->loan_offset_bytes = 0;
	is_sent = send_one_again(link, class_, frame);
	weft_buf_put(frame->loan);
	return is_sent;
}

/* All that is kept of one lane; false: no room. */
static bool send_again(struct weft__link *link, enum weft_class class_, struct weft__retained *retained)
{
	struct weft_tx_frame frame;

	while (weft__retained_next(retained, &frame)) {
		/* No memory is taken, as it may all wait for what is sent here. */
		if (frame.head_len_bytes + frame.data_len_bytes > link->path->port->inline_max)
			weft__retained_lend(retained, &frame);
		if (frame.loan && !weft__path_can_lend(link->path, frame.loan) ? !send_copy_again(link, class_, &frame)
									       : !send_one_again(link, class_, &frame))
			return false;
		weft__retained_sent(retained);
	}
	return true;
}

static bool send_leaving_again(struct weft__link *link, uint16_t id, struct weft__replay *replay)
{
	enum weft_class class_ = (enum weft_class)replay->class_;

	if (!replay->closes)
		return true;
	if (!send_again(link, class_, &replay->retained) ||
	    !weft__link_control(link, class_, weft__meta(WEFT__LANE_CLOSE, 0, id, 0), NULL, 0))
		return false;
	replay->closes = false;
	return true;
}

static bool send_all_again(struct weft__link *link)
{
	for (uint16_t id = 0; id < WEFT__LINK_LANES; id++) {
		struct weft__tx_lane *lane = weft__tx_lane_at(link, id);
		struct weft__replay *replay = link->failover->closed_lanes[id];

		if (lane ? !send_again(link, (enum weft_class)lane->class_, &lane->replay->retained)
			 : replay && !send_leaving_again(link, id, replay))
			return false;
	}
	return true;
}

/* ---- in a turn ---- */

static enum weft__failover_flush exchange(struct weft__link *link)
{
	struct weft__failover *failover = link->failover;

	/* Who connected begins: until then its path may not be the link's yet, see failback.c. */
	while (!failover->list_sent && (failover->is_initiator || failover->list_received))
		if (!tell_list(link))
			return WEFT__FAILOVER_NO_ROOM;
	if (failover->ack_due) {
		if (!weft__link_control(link, WEFT_CLASS_EXPRESS, weft__meta(WEFT__RESUME_DONE, 0, 0, 0), NULL, 0))
			return WEFT__FAILOVER_NO_ROOM;
		failover->ack_due = false;
	}
	if (!failover->list_received || !failover->list_acked)
		return WEFT__FAILOVER_WAITS;
	resume(link);
	return WEFT__FAILOVER_DONE;
}

enum weft__failover_flush weft__failover_flush(struct weft__link *link)
{
	struct weft__failover *failover = link->failover;
	enum weft__failover_flush outcome = failover->is_resuming ? exchange(link) : WEFT__FAILOVER_DONE;

	if (outcome != WEFT__FAILOVER_DONE)
		return outcome;
	if (link->state != WEFT__LINK_UP)
		return WEFT__FAILOVER_WAITS;
	if (!failover->is_replaying)
		return WEFT__FAILOVER_DONE;
	if (!send_all_again(link))
		return link->state == WEFT__LINK_UP ? WEFT__FAILOVER_NO_ROOM : WEFT__FAILOVER_WAITS;
	failover->is_replaying = false;
	weft__failover_complete(link);
	return WEFT__FAILOVER_DONE;
}
