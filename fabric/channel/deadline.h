/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Deadlines and cancellation as the server sees them.
 */
#ifndef CHANNEL_DEADLINE_H
#define CHANNEL_DEADLINE_H

#include "link/link.h"

#include <weft/request.h>

/* Whether the server is told of the deadlines and cancellations of this sender's requests. */
bool weft__deadline_is_sent(const struct weft_sender *sender);
/* Takes the deadline out of the header of a request with WEFT__TIMED, and delivers the request, or answers it if that has passed. */
void weft__deadline_deliver(struct weft__rx_lane *lane, struct weft_rx *rx, const struct weft_rx_frame *frame);
/* Answers a request that has waited for a handler until it expired or was canceled. Returns whether it was one. */
bool weft__deadline_refuse(struct weft_rx *rx);
/* A WEFT__CANCEL frame. */
void weft__cancel_receive(struct weft__link *link, const struct weft_rx_frame *frame);

#endif
