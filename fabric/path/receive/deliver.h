/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Helpers for the receive paths in receive.c, fast_path.c and fragment.c.
 */
#ifndef PATH_DELIVER_H
#define PATH_DELIVER_H

#include "path/path_private.h"

#include <string.h>

static inline struct weft__path *weft__path_by_id(struct weft__path_port *port, uint64_t id)
{
	struct weft__path *path = port->slots[id % WEFT__PORT_SLOTS];

	return path && path->id == id ? path : NULL;
}

/* A path id alone is not enough: the packet must come from the peer's address. */
static inline bool weft__path_is_from_peer(struct weft__path *path, const struct weft_net_rx *packet)
{
	return WEFT_LIKELY(!path->has_own_port && memcmp(&packet->from, &path->route->to, sizeof packet->from) == 0) ||
	       weft__flow_accept_source(path, packet);
}

/* Whether a small message is next in its stream, and nothing of that stream is held. */
static inline bool weft__path_is_next_in_stream(const struct weft__path *path, const struct weft__message *message)
{
	return WEFT_LIKELY(message->stream < WEFT__STREAMS && message->sequence == path->rx.next[message->stream] &&
			   message->len_bytes <= WEFT__INLINE_MAX &&
			   !(path->rx.held_streams[message->stream / 64] >> message->stream % 64 & 1));
}

/* Whether a packet has len_bytes behind a chunk's headers, no congestion mark, and the source of the packet before it. */
static inline bool weft__series_may_continue(const struct weft_net_rx *packet, uint32_t len_bytes)
{
	return packet->len_bytes == WEFT__CHUNK_AT + len_bytes && packet->ecn != WEFT_ECN_CE &&
	       memcmp(&packet->from, &packet[-1].from, sizeof packet->from) == 0;
}

static inline void weft__path_deliver(struct weft__path *path, uint64_t meta, const void *data, uint32_t len_bytes,
				      struct weft_rx_frame *frame)
{
	struct weft__path_port *port = weft__path_port(path);

	*frame = (struct weft_rx_frame){.path = &path->base, .meta = meta, .data = data, .len_bytes = len_bytes};
	port->stats.rx_frames++;
	port->stats.rx_inline_bytes += len_bytes;
}

#endif
