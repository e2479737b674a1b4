/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What links send at the end of a turn.
 */
#ifndef LINK_FLUSH_H
#define LINK_FLUSH_H

#include "link/link.h"

/* Puts the link on its context's list of links with something to send. */
void weft__link_busy(struct weft__link *link);
/* Sends what is due on all busy links, copying at most budget_bytes. Returns whether it copied anything. */
unsigned int weft__links_flush(struct weft__context *context, size_t budget_bytes);
/* The lane's channel closes: tells its sender what was delivered, if there is room. The sender reports the rest as lost. */
void weft__rx_lane_last_credit(struct weft__rx_lane *lane);
/* Sends a frame of control; false when there is no room. */
bool weft__link_control(struct weft__link *link, enum weft_class class_, uint64_t meta, const void *data,
			size_t len_bytes);

#endif
