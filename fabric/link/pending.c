/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What is pending on a link, and what is lost with it.
 */
#include "link/pending.h"

#include "context/op.h"
#include "link/failover.h"
#include "link/links.h"
#include "link/replay.h"

#include <stdio.h>
#include <weft/log.h>

static uint64_t at_least_one(size_t len_bytes)
{
	return len_bytes ? len_bytes : 1;
}

uint64_t weft__lane_queued_bytes(const struct weft__tx_lane *lane)
{
	uint64_t bytes = lane->latest.buf ? at_least_one(lane->latest.len_bytes) : 0;

	WEFT_LIST_FOR_EACH(at, &lane->staged)
		bytes += at_least_one(WEFT_CONTAINER_OF(at, struct weft_op, link)->as.staged.len_bytes);
	return bytes;
}

static bool has_acks(const struct weft__link *link)
{
	return link->path && link->path->port->driver->unacked_bytes;
}

bool weft__link_ends_with_acks(const struct weft__link *link)
{
	const struct weft__context *context = link->context;

	for (unsigned int i = 0; i < context->port_count; i++)
		if (context->ports[i] == link->path->port)
			return context->node->rails[i].datagrams;
	return false;
}

/* Taken by a driver. During a failover the link's own copies count too, which may be the same messages. */
static uint64_t in_flight_bytes(const struct weft__link *link)
{
	uint64_t kept_bytes = weft__failover_in_progress(link) ? weft__replay_bytes(link) : 0, unacked_bytes = 0;

	if (link->state == WEFT__LINK_UP && has_acks(link))
		unacked_bytes = link->path->port->driver->unacked_bytes(link->path);
	return kept_bytes > unacked_bytes ? kept_bytes : unacked_bytes;
}

uint64_t weft__link_pending_bytes(const struct weft__link *link)
{
	uint64_t bytes = in_flight_bytes(link);

	WEFT_LIST_FOR_EACH(at, &link->users.replies)
		bytes += at_least_one(WEFT_CONTAINER_OF(at, struct weft_op, link)->as.reply.len_bytes);
	for (unsigned int id = 0; id < link->lanes.number_count; id++) {
		const struct weft__tx_lane *lane = weft__tx_lane_at(link, id);

		/* A node that closes does not wait for a peer to open a channel. */
		if (lane && !(lane->no_channel && link->context->closing))
			bytes += weft__lane_queued_bytes(lane);
	}
	return bytes;
}

/* ---- what credit has confirmed ---- */

static struct weft__lane_position position_of(const struct weft__tx_lane *lane)
{
	return (struct weft__lane_position){lane->next_sequence, lane->sent_bytes};
}

/* Credit counts messages, not bytes: so a position is remembered until credit has passed it. */
void weft__lane_note_delivered(struct weft__tx_lane *lane)
{
	if (lane->delivered_sequence == lane->next_sequence)
		lane->checkpoint = position_of(lane);
	if ((int32_t)(lane->delivered_sequence - lane->checkpoint.sequence) < 0)
		return;
	lane->settled = lane->checkpoint;
	lane->checkpoint = position_of(lane);
}

static uint64_t unconfirmed_bytes(const struct weft__tx_lane *lane)
{
	if (lane->tolerates_loss || lane->settled.sequence == lane->next_sequence)
		return 0;
	return at_least_one(lane->sent_bytes - lane->settled.bytes);
}

/* ---- losses ---- */

void weft__link_report_loss(struct weft__link *link, uint64_t bytes, int cause)
{
	struct weft__loss *loss = &weft__links(link->context)->loss;

	if (!bytes)
		return;
	weft_log(WEFT_LOG_WARN, "link", "peer %s messages may be lost bytes %llu error %s action given up", link->peer,
		 (unsigned long long)bytes, weft_error_name(cause));
	if (!loss->bytes) {
		loss->cause = cause;
		snprintf(loss->peer, sizeof loss->peer, "%s", link->peer);
	}
	loss->bytes += bytes;
}

void weft__lane_report_reset(struct weft__tx_lane *lane)
{
	weft__link_report_loss(lane->link, unconfirmed_bytes(lane), -WEFT_ECLOSED);
	lane->settled = lane->checkpoint = position_of(lane);
}

void weft__link_report_end(struct weft__link *link, int cause)
{
	uint64_t bytes;

	if (link->end_reported)
		return;
	link->end_reported = true;
	if (link->had_tolerant_lane && !link->had_other_lane)
		return;
	bytes = weft__link_pending_bytes(link);
	/* A peer that is gone may not have read its ring or its receive queue. */
	for (unsigned int id = 0; link->path && !weft__link_ends_with_acks(link) && id < link->lanes.number_count; id++)
		if (weft__tx_lane_at(link, id))
			bytes += unconfirmed_bytes(weft__tx_lane_at(link, id));
	weft__link_report_loss(link, bytes, cause);
}
