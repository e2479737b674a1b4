/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Packet protection. Every packet of a path passes weft__packet_seal and then weft__packets_tx, and weft__packet_open before it
 * changes any state (path_private.h). Without keys, the protection is a CRC-32C in the header. With keys, weft__packets_tx
 * encrypts, and a burst is decrypted as soon as it is received (secure/keys.h), so the other two have nothing to do.
 *
 * Handshake packets and stateless resets always have the CRC. Without keys, a packet that is sent in fragments is sealed as a
 * whole, and so is each fragment.
 */
#ifndef PATH_SEAL_H
#define PATH_SEAL_H

#include <weft/net.h>

/* The first piece begins with the packet header, is writable, and has 0 in the tag. Thread: any. */
void weft__checksum_write(struct weft_net_tx *packet);
/* The same, while it copies the pieces into one at `to`. Returns where the next packet goes. Thread: any. */
unsigned char *weft__packet_gather(struct weft_net_tx *packet, unsigned char *to);
/* False: the packet is damaged. It must be at least as long as its header. Thread: any. */
bool weft__checksum_is_valid(const struct weft_net_rx *packet);
/* The same two for a packet with nothing but a chunk of len_bytes, which they copy on the way. The first takes a NULL copy. */
void weft__chunk_checksum_write(unsigned char *headers, const void *chunk, uint32_t len_bytes, void *copy);
bool weft__chunk_copy_is_valid(const unsigned char *packet, uint32_t len_bytes, void *copy);

/* The same for a contiguous packet without a path. Thread: any. */
static inline void weft__stateless_seal(void *packet, size_t len_bytes)
{
	weft__checksum_write(&(struct weft_net_tx){.pieces = {{.data = packet, .len_bytes = (uint32_t)len_bytes}},
						   .piece_count = 1});
}

static inline bool weft__stateless_open(const void *packet, size_t len_bytes)
{
	return weft__checksum_is_valid(&(struct weft_net_rx){.data = packet, .len_bytes = (uint32_t)len_bytes});
}

#endif
