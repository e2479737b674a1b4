/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Accepted messages that have not reached the peer: how much is pending on a link, and how much was given up. All counts
 * are upper bounds in bytes, and a message counts for at least one.
 */
#ifndef PENDING_H
#define PENDING_H

#include "link/link.h"

/* What would be lost if this node closed now. */
uint64_t weft__link_pending_bytes(const struct weft__link *link);
/* The same of one lane, as far as the driver has not taken it. */
uint64_t weft__lane_queued_bytes(const struct weft__tx_lane *lane);

/* Whether the driver knows at the end of the link's path what the peer has read. If not (shm, verbs), only credit tells. */
bool weft__link_ends_with_acks(const struct weft__link *link);

/* A lane is opened in either direction. The end of a link is not reported if it has carried only channels that tolerate loss. */
static inline void weft__link_note_lane(struct weft__link *link, bool tolerates_loss)
{
	link->had_tolerant_lane |= tolerates_loss;
	link->had_other_lane |= !tolerates_loss;
}

/* Credit has moved the lane's delivered_sequence. */
void weft__lane_note_delivered(struct weft__tx_lane *lane);

/* Logs that so many bytes, if any, may never reach the peer, and keeps that for weft_flush. */
void weft__link_report_loss(struct weft__link *link, uint64_t bytes, int cause);
/* Reports what the peer had not consumed when it closed the lane's channel. */
void weft__lane_report_reset(struct weft__tx_lane *lane);
/* Reports what is pending on a link that ends; only the first call counts. */
void weft__link_report_end(struct weft__link *link, int cause);

#endif
