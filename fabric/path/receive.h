/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What those share who read packets: receive.c, alone.c and heard.c.
 */
#ifndef PATH_RECEIVE_H
#define PATH_RECEIVE_H

#include "path/path_private.h"

#include <string.h>

static inline struct weft__path *weft__path_by_id(struct weft__path_port *port, uint64_t id)
{
	struct weft__path *path = port->slots[id % WEFT__PORT_SLOTS];

	return path && path->id == id ? path : NULL;
}

/* Whoever is elsewhere can guess a path's name, but not speak on it. */
static inline bool weft__path_is_from_peer(const struct weft__path *path, const struct weft_net_rx *packet)
{
	return WEFT_LIKELY(memcmp(&packet->from, &path->route->to, sizeof packet->from) == 0) ||
	       weft_net_is_from(path->route, &packet->from);
}

/* Whether a small message is the next of its stream, of which nothing has come before its turn. */
static inline bool weft__path_is_turn_of(const struct weft__path *path, const struct weft__message *message)
{
	return WEFT_LIKELY(message->stream < WEFT__STREAMS && message->sequence == path->rx_next[message->stream] &&
			   message->len_bytes <= WEFT__INLINE_MAX &&
			   !(path->held_streams[message->stream / 64] >> message->stream % 64 & 1));
}

static inline void weft__path_hand_up(struct weft__path *path, uint64_t meta, const void *data, uint32_t len_bytes,
				      struct weft_rx_frame *frame)
{
	struct weft__path_port *port = weft__path_port(path);

	*frame = (struct weft_rx_frame){.path = &path->base, .meta = meta, .data = data, .len_bytes = len_bytes};
	port->stats.rx_frames++;
	port->stats.rx_inline_bytes += len_bytes;
}

/* Reads the clock for what the last look has brought: round trips may be shorter than the turns between the worker's readings. */
void weft__port_time_arrival(struct weft__path_port *port);

/* ---- heard.c: acknowledgements come in ---- */

/* Takes one of a path that has not ended, and sees to it; false: the path has ended over it, or parted. */
bool weft__heard_take(struct weft__path *path, const struct weft__ack *ack);
/* Takes the frame of a path that is up if it is the usual acknowledgement, to see to it soon. Returns its length, or 0. */
uint32_t weft__heard_take_usual(struct weft__path *path, const unsigned char *frame, uint32_t left_bytes);
/* Sees to what was put off, if anything was. May end that path. */
void weft__heard_see_to(struct weft__path_port *port);

#endif
