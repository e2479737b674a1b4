/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What both sides of a link say on a path that is new to it, and what is sent again.
 */
#include "channel/channel_private.h"
#include "link/move.h"
#include "link/mover.h"

#include <string.h>

/* ---- the exchange ---- */

void weft__resume_begin(struct weft__link *link)
{
	struct weft__mover *mover = link->mover;

	mover->under_way = true;
	mover->told = mover->heard = mover->granted = mover->grants = mover->anew = false;
	mover->told_count = 0;
	mover->has = 0;
	weft__keep_begin_anew(link);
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
	struct weft__mover *mover = link->mover;
	struct weft__resume resume = {0};
	unsigned int id = mover->told_count;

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
	mover->told_count = (uint8_t)id;
	mover->told = !resume.more;
	return true;
}

static void hear_list(struct weft__link *link, const struct weft_rx_frame *frame)
{
	struct weft__mover *mover = link->mover;
	struct weft__resume resume;

	if (mover->heard || weft__resume_decode(frame->data, frame->len_bytes, &resume) < 0) {
		weft__link_violation(link, "a malformed list of lanes, or a second one");
		return;
	}
	if (resume.unknown) {
		weft__move_unknown(link);
		return;
	}
	for (unsigned int i = 0; i < resume.count; i++) {
		uint16_t id = resume.lanes[i].id;

		if (id >= WEFT__LINK_LANES || mover->has & UINT64_C(1) << id) {
			weft__link_violation(link, "a list of lanes that cannot be");
			return;
		}
		mover->has |= UINT64_C(1) << id;
		mover->theirs[id] = resume.lanes[i];
	}
	mover->heard = mover->grants = !resume.more;
}

/* ---- what the peer lacks ---- */

static bool peer_has(const struct weft__mover *mover, uint16_t id, uint32_t generation)
{
	return mover->has & UINT64_C(1) << id && mover->theirs[id].generation == generation;
}

/* What is kept after this message is to be sent again. */
static void rewind_to(struct weft__kept *kept, uint32_t next_sequence)
{
	weft__retained_confirm(&kept->retained, next_sequence);
	weft__retained_rewind(&kept->retained);
	kept->unasked_bytes = 1;
}

/* A lane that is open: the peer has it up to some message, or has never heard of it. False: it lies. */
static bool resume_lane(struct weft__link *link, struct weft__tx_lane *lane)
{
	const struct weft__resume_lane *theirs = &link->mover->theirs[lane->id];

	weft__staged_forget_copies(lane); /* the new path may be in shared memory */
	if (!peer_has(link->mover, lane->id, lane->generation)) {
		if (lane->opened || lane->next_sequence || link->mover->has & UINT64_C(1) << lane->id)
			return false;
		lane->told = false;
		weft_list_remove(&lane->dirty);
		weft_list_push_back(&link->tx_dirty, &lane->dirty);
		return true;
	}
	if ((int32_t)(lane->next_sequence - theirs->next_sequence) < 0 ||
	    (int32_t)(theirs->next_sequence - lane->delivered_sequence) < 0)
		return false;
	rewind_to(lane->kept, theirs->next_sequence);
	weft__requests_resume(lane, theirs->next_sequence);
	if (theirs->resets != lane->resets) /* the word of it was lost with the path */
		weft__tx_lane_reset(lane);
	lane->resets = theirs->resets;
	return true;
}

static bool resume_number(struct weft__link *link, uint16_t id)
{
	struct weft__mover *mover = link->mover;
	struct weft__kept **kept = &mover->leaving[id];

	if (weft__tx_lane_at(link, id))
		return resume_lane(link, weft__tx_lane_at(link, id));
	if (!*kept)
		return !(mover->has & UINT64_C(1) << id);
	if (!peer_has(mover, id, (*kept)->generation)) {
		weft__kept_free(kept); /* it has all of it, and has closed it; or has never heard of it */
		return true;
	}
	rewind_to(*kept, mover->theirs[id].next_sequence);
	(*kept)->closes = true;
	return true;
}

static void resume(struct weft__link *link)
{
	struct weft__mover *mover = link->mover;

	mover->under_way = false;
	mover->anew = true;
	weft_timer_cancel(link->station->worker, &mover->over); /* what is left takes the time that it takes */
	memset(link->close_lanes, 0, sizeof link->close_lanes);
	for (uint16_t id = 0; id < WEFT__LINK_LANES; id++) {
		if (!resume_number(link, id)) {
			weft__link_violation(link, "it has what was never sent, or has not what it confirmed");
			return;
		}
		if (weft__rx_lane_at(link, id))
			weft__rx_lane_tell_again(weft__rx_lane_at(link, id));
	}
}

void weft__resume_receive(struct weft__link *link, const struct weft_rx_frame *frame)
{
	struct weft__mover *mover = link->mover;

	if (!mover->under_way) {
		weft__link_violation(link, "it goes on where nothing was broken");
	} else if (weft__meta_kind(frame->meta) == WEFT__RESUME) {
		hear_list(link, frame);
	} else {
		mover->granted = true;
		/* The peer may go on already: what it says next, such as credit, comes after what its list says. */
		if (mover->heard && !mover->grants)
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
		link->station->cookies_out++;
	}
	return true;
}

/* All that is kept of one lane; false: no room. */
static bool send_again(struct weft__link *link, enum weft_class class_, struct weft__retained *retained)
{
	struct weft_tx_frame frame;

	while (weft__retained_next(retained, &frame)) {
		/* No memory is taken, as it may all wait for what is sent here. */
		if (frame.head_len_bytes + frame.data_len_bytes > link->path->port->inline_max)
			weft__retained_lend(retained, &frame);
		if (!send_one_again(link, class_, &frame))
			return false;
		weft__retained_sent(retained);
	}
	return true;
}

static bool send_leaving_again(struct weft__link *link, uint16_t id, struct weft__kept *kept)
{
	enum weft_class class_ = (enum weft_class)kept->class_;

	if (!kept->closes)
		return true;
	if (!send_again(link, class_, &kept->retained) ||
	    !weft__link_control(link, class_, weft__meta(WEFT__LANE_CLOSE, 0, id, 0), NULL, 0))
		return false;
	kept->closes = false;
	return true;
}

static bool send_all_again(struct weft__link *link)
{
	for (uint16_t id = 0; id < WEFT__LINK_LANES; id++) {
		struct weft__tx_lane *lane = weft__tx_lane_at(link, id);
		struct weft__kept *kept = link->mover->leaving[id];

		if (lane ? !send_again(link, (enum weft_class)lane->class_, &lane->kept->retained)
			 : kept && !send_leaving_again(link, id, kept))
			return false;
	}
	return true;
}

/* ---- in a turn ---- */

static enum weft__move_flush exchange(struct weft__link *link)
{
	struct weft__mover *mover = link->mover;

	/* Who connected begins: until then its path may not be the link's yet, see back.c. */
	while (!mover->told && (mover->connects || mover->heard))
		if (!tell_list(link))
			return WEFT__MOVE_NO_ROOM;
	if (mover->grants) {
		if (!weft__link_control(link, WEFT_CLASS_EXPRESS, weft__meta(WEFT__RESUME_DONE, 0, 0, 0), NULL, 0))
			return WEFT__MOVE_NO_ROOM;
		mover->grants = false;
	}
	if (!mover->heard || !mover->granted)
		return WEFT__MOVE_WAITS;
	resume(link);
	return WEFT__MOVE_GOES_ON;
}

enum weft__move_flush weft__move_flush(struct weft__link *link)
{
	struct weft__mover *mover = link->mover;
	enum weft__move_flush outcome = mover->under_way ? exchange(link) : WEFT__MOVE_GOES_ON;

	if (outcome != WEFT__MOVE_GOES_ON)
		return outcome;
	if (link->state != WEFT__LINK_UP)
		return WEFT__MOVE_WAITS;
	if (!mover->anew)
		return WEFT__MOVE_GOES_ON;
	if (!send_all_again(link))
		return WEFT__MOVE_NO_ROOM;
	mover->anew = false;
	weft__move_arrived(link);
	return WEFT__MOVE_GOES_ON;
}
