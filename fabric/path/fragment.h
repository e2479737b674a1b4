/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Packets in fragments, for paths whose MTU is too small for the longest small message.
 */
#ifndef PATH_FRAGMENT_H
#define PATH_FRAGMENT_H

#include "path/path_private.h"

#define WEFT__FRAGMENT_HEADER (WEFT__PACKET_HEADER + 8u)
#define WEFT__FRAGMENTED_MAX 1536u /* bytes of a packet that is sent in fragments */
#define WEFT__REASSEMBLIES 64u

/* A port's. Fragments are sent back to back, so paths can share a few buffers. */
struct weft__fragment_buffers {
	struct weft__partial {
		uint64_t path, number;
		uint32_t len_bytes;  /* received so far */
		uint32_t seal_count; /* of the last fragment, if it was encrypted */
		unsigned char bytes[WEFT__FRAGMENTED_MAX];
	} partial[WEFT__REASSEMBLIES];
	_Alignas(8) unsigned char whole[WEFT__NET_BURST][WEFT__FRAGMENTED_MAX]; /* by position in the burst */
};

struct weft__fragment {
	struct weft__packet_header header;
	uint32_t offset_bytes, len_bytes, total_bytes;
	uint32_t seal_count; /* if it was encrypted */
};

/* False: it is not a fragment, or lies outside its packet. The checksum is not verified. */
bool weft__fragment_read(const unsigned char *bytes, uint32_t len_bytes, struct weft__fragment *out);
/* As the net's tx, but a packet that is too long for the path is sent in fragments. */
unsigned int weft__fragments_tx(struct weft__path *path, const struct weft_net_tx *packets, unsigned int count);
/* Takes the fragment at packet_at. True: it was the last, and the whole packet has replaced it in the burst. */
bool weft__fragment_take(struct weft__path_port *port);

static inline unsigned int weft__path_net_tx(struct weft__path *path, const struct weft_net_tx *packets,
					     unsigned int count)
{
	if (WEFT_UNLIKELY(weft__path_payload(path) < WEFT__PAYLOAD_LEAST))
		return weft__fragments_tx(path, packets, count);
	return weft__packets_tx(path, packets, count);
}

static inline bool weft__is_fragment(const struct weft_net_rx *packet)
{
	return packet->len_bytes > WEFT__FRAGMENT_HEADER &&
	       ((const unsigned char *)packet->data)[2] == (WEFT__WIRE_VERSION << 4 | WEFT__FORM_FRAGMENT);
}

#endif
