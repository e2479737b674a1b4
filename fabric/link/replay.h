/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Replay buffers: on a link that can fail over, each lane keeps its messages until the peer has them.
 */
#ifndef LINK_REPLAY_H
#define LINK_REPLAY_H

#include "link/link.h"

/* Gives the lane a buffer if its link can fail over. -WEFT_ENOMEM. */
int weft__replay_lane_open(struct weft__tx_lane *lane);
/* The buffer and the lane number stay in use until the peer confirms the close. */
void weft__replay_lane_close(struct weft__tx_lane *lane);
bool weft__replay_uses_number(const struct weft__link *link, uint16_t id);
/* The peer has closed one of its lanes: confirms that. */
void weft__replay_peer_closed(struct weft__link *link, uint16_t id);
/* Makes room for this frame. If there is none, asks the peer what it has and returns false. */
bool weft__replay_reserve(struct weft__tx_lane *lane, const struct weft_tx_frame *frame);
/* Keeps a frame that the driver has taken, after weft__replay_reserve. */
void weft__replay_add(struct weft__tx_lane *lane, const struct weft_tx_frame *frame);
/* The peer has all messages of the lane before this one. */
void weft__replay_confirmed(struct weft__tx_lane *lane, uint32_t sequence);
/* How much has been sent that the peer has not said to have. */
uint64_t weft__replay_bytes(const struct weft__link *link);
/* Sends the queries, answers and confirmations that are due; false if the driver had no room. */
bool weft__replay_flush(struct weft__link *link);

#endif
