/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The fast path for a single small message: deliver or send first, do the bookkeeping afterwards.
 */
#ifndef PATH_FAST_PATH_H
#define PATH_FAST_PATH_H

#include <weft/driver.h>

struct weft__path;
struct weft__path_port;

struct weft__path_fast {
	bool is_clear;    /* cached: a small message can be sent at once. False: unknown */
	uint8_t rx_count; /* messages received on the fast path; wraps */
};

struct weft__port_fast {
	struct weft__path *untimed; /* its message has just arrived, and the clock has not been read; may be NULL */
};

/* Recomputes is_clear, and returns it. */
bool weft__fast_path_refresh(struct weft__path *path);
/* Takes the only packet of a new burst, and puts its message into frame. False: it is for receive.c. */
bool weft__fast_path_receive(struct weft__path_port *port, struct weft_rx_frame *frame);
/* Reads the clock for the untimed path. */
void weft__fast_path_timestamp(struct weft__path_port *port);
/* False: the message was not sent, and must be queued. */
bool weft__fast_path_send(struct weft__path *path, enum weft_class class_, const struct weft_tx_frame *frame);

#endif
