/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Lanes that the peer sends on, and incoming control frames.
 */
#ifndef LINK_RX_H
#define LINK_RX_H

#include "link/link.h"

/* Handles a frame that carries no message and no loan. */
void weft__link_receive_control(struct weft__link *link, const struct weft_rx_frame *frame);
/* The lane has found its channel: sends credit if the channel receives already. */
void weft__rx_lane_attach(struct weft__rx_lane *lane, struct weft__endpoint *endpoint);
/* The channel was closed: tells the sender, and drops what still arrives. */
void weft__rx_lane_detach(struct weft__rx_lane *lane);
/* cause is 0 if the peer closed the lane, else why its link ended. */
void weft__rx_lane_free(struct weft__rx_lane *lane, int cause);
/* Messages were delivered or released: sends credit once enough is due, or now. */
void weft__rx_lane_credit(struct weft__rx_lane *lane, bool now);
/* After a failover: repeats the lane's last control frame. */
void weft__rx_lane_tell_again(struct weft__rx_lane *lane);

#endif
