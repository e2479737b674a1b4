/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Packet protection. Every packet is sealed by weft__packet_seal as the last step before the net takes it, and opened by
 * weft__packet_open before it changes any state. The protection is a CRC-32C in the header.
 *
 * path is NULL where there is none: for handshake packets, stateless resets and the packets that those answer. A packet
 * that is sent in fragments is sealed as a whole, and so is each fragment.
 */
#ifndef PATH_SEAL_H
#define PATH_SEAL_H

#include <weft/net.h>

struct weft__path;

/* The first piece begins with the packet header, is writable, and has 0 in the tag. Thread: the path's owner. */
void weft__packet_seal(struct weft__path *path, struct weft_net_tx *packet);
/* False: the packet is damaged. It must be at least as long as its header. Thread: the path's owner. */
bool weft__packet_open(struct weft__path *path, struct weft_net_rx *packet);

/* The same for a contiguous packet without a path. Thread: any. */
static inline void weft__stateless_seal(void *packet, size_t len_bytes)
{
	weft__packet_seal(NULL, &(struct weft_net_tx){.pieces = {{.data = packet, .len_bytes = (uint32_t)len_bytes}},
						      .piece_count = 1});
}

static inline bool weft__stateless_open(const void *packet, size_t len_bytes)
{
	return weft__packet_open(NULL, &(struct weft_net_rx){.data = packet, .len_bytes = (uint32_t)len_bytes});
}

#endif
