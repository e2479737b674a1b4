/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Closing links without traffic.
 */
#ifndef LINK_IDLE_H
#define LINK_IDLE_H

#include "link/link.h"

/* The timer that finds idle links. */
void weft__idle_look(struct weft_timer *timer, void *user);
/* Starts watching a link that is up. */
void weft__idle_watch(struct weft__link *link);
/* Starts closing the link that has been idle longest, unless one is closing. False if all are in use. */
bool weft__idle_close_one(struct weft__context *context);
/* A sum that traffic changes, in either direction. */
uint64_t weft__idle_activity(const struct weft__link *link);
/* Handles a WEFT__IDLE_* frame. */
void weft__idle_receive(struct weft__link *link, const struct weft_rx_frame *frame);
/* Tells the peer that the path closes but the link remains. False if the driver had no room. */
bool weft__idle_say_close(struct weft_path *path, uint32_t round);
/* Whether the link can go dormant: nothing of the peer's is in use, and no completion is due. */
bool weft__idle_may_rest(const struct weft__link *link);
/* Whether the peer's closing of the path means that the link is idle, and not that the peer has left. */
bool weft__idle_expects_close(const struct weft__link *link);
/* Whether a sender needs the link: it has met back-pressure, or has not been ready yet. */
bool weft__idle_is_wanted(const struct weft__link *link);
/* The timeout of the handshake. */
void weft__idle_overdue(struct weft_timer *timer, void *user);
/* Sends the frames that are due, and closes the path if it is time. False if the driver had no room. */
bool weft__idle_flush(struct weft__link *link);

#endif
