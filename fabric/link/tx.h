/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Lanes that we send on.
 */
#ifndef LINK_TX_H
#define LINK_TX_H

#include "link/link.h"

/* Gives the sender's lane a number on the link; the peer is told at the next flush. -WEFT_ENOSPC. */
int weft__tx_lane_open(struct weft__link *link, struct weft__tx_lane *lane);
/* Restarts the lane under its number, for a new path. */
void weft__tx_lane_renew(struct weft__tx_lane *lane);
/* Takes the number back; what is pending on the lane ends with status. */
void weft__tx_lane_close(struct weft__tx_lane *lane, int status);
/* From a link that was never up, or is at rest, to one that is up, with the latest message that waits. -WEFT_ENOSPC. */
int weft__tx_lane_move(struct weft__tx_lane *lane, struct weft__link *to);
/* Control frames about our lanes. */
void weft__tx_credit(struct weft__link *link, const struct weft_rx_frame *frame);
void weft__tx_waiting(struct weft__link *link, const struct weft_rx_frame *frame);
void weft__tx_reset(struct weft__link *link, const struct weft_rx_frame *frame);
/* The peer has closed the channel: messages in flight may or may not have been delivered. */
void weft__tx_lane_reset(struct weft__tx_lane *lane);
/* Copies in flight no longer hold up later staged sends. */
void weft__tx_lane_forget_copies(struct weft__tx_lane *lane);

#endif
