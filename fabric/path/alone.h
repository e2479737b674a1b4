/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Small messages that travel alone: handed up and sent first, booked and timed afterwards.
 */
#ifndef PATH_ALONE_H
#define PATH_ALONE_H

#include "path/path_private.h"

/* Finds out is_clear anew, and returns it. */
bool weft__alone_review(struct weft__path *path);
/* Takes the only packet of a burst that has not been begun, and its message into frame. False: that is for receive.c. */
bool weft__alone_take(struct weft__path_port *port, struct weft_rx_frame *frame);
/* Reads the clock for the one that came untimed. */
void weft__alone_time(struct weft__path_port *port);
/* False: it has something to wait for, and has not gone. */
bool weft__alone_send(struct weft__path *path, enum weft_class class_, const struct weft_tx_frame *frame);

#endif
