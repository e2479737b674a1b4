/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Deadlines and cancellation as the server sees them.
 */
#ifndef CHANNEL_DEADLINE_H
#define CHANNEL_DEADLINE_H

#include "channel/shedder.h"
#include "link/link.h"

#include <weft/request.h>

/* Whether the server is told of the deadlines and cancellations of this sender's requests. */
bool weft__deadline_is_sent(const struct weft_sender *sender);
/* Takes the deadline out of the header of a request with WEFT__TIMED. Delivers or queues the request, or answers it if it has expired. */
void weft__deadline_deliver(struct weft__rx_lane *lane, struct weft_rx *rx, const struct weft_rx_frame *frame,
			    bool queues);
/* Whether a request that leaves the shedder's queue is canceled (deadline 0), expired or shed. Counts it if so. */
bool weft__deadline_drops(struct weft__endpoint *endpoint, struct weft__shedder *shedder,
			  const struct weft__dequeued *request);
/* A WEFT__CANCEL frame. */
void weft__cancel_receive(struct weft__link *link, const struct weft_rx_frame *frame);

#endif
