/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Large messages that go from packets straight into their buffer.
 */
#ifndef CHANNEL_ARRIVING_H
#define CHANNEL_ARRIVING_H

#include "context/op.h"
#include "link/lane.h"

/* The lane's next message has begun, and first_bytes of rx can be read. True: it shall go to the lane's target. */
bool weft__arriving_begin(struct weft__rx_lane *lane, const struct weft_rx *rx, size_t first_bytes);
/* Answers a driver's offer with the lane's target, or with none if lane is NULL. */
void weft__arriving_place(struct weft__rx_lane *lane, struct weft_port *port, uint32_t loan_id);
/* The next message is whole. Gives the operation in whose buffer it lies; NULL: it lies where the frame says. */
struct weft_op *weft__arriving_finish(struct weft__rx_lane *lane, const struct weft_rx_frame *frame);
/* Takes what the hook said when this message began; false: it was not asked. */
bool weft__arriving_recall(struct weft__rx_lane *lane, const struct weft_rx *rx, struct weft_placement *out, int *rc);
/* The lane, which may be NULL, fills no buffer any more; nothing of its message is lost. */
void weft__arriving_withdraw(struct weft__rx_lane *lane);
/* And what the hook has placed ends with status. */
void weft__arriving_drop(struct weft__rx_lane *lane, int status);

#endif
