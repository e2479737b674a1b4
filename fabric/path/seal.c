/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The tag of a packet: CRC-32C over all of it, with the tag itself as 0.
 */
#include "path/seal.h"

#include "path/packet.h"

#include <endian.h>
#include <string.h>
#include <weft/assert.h>
#include <weft/crc32c.h>

#define TAG_AT 4u
#define TAG_END 8u

void weft__checksum_write(struct weft_net_tx *packet)
{
	unsigned char *header = (unsigned char *)(uintptr_t)packet->pieces[0].data;
	uint32_t crc = 0;

	for (unsigned int i = 0; i < packet->piece_count; i++)
		crc = weft_crc32c(crc, packet->pieces[i].data, packet->pieces[i].len_bytes);
	crc = htole32(crc);
	memcpy(header + TAG_AT, &crc, sizeof crc);
}

unsigned char *weft__packet_gather(struct weft_net_tx *packet, unsigned char *to)
{
	uint32_t len_bytes = 0;

	for (unsigned int i = 0; i < packet->piece_count; len_bytes += packet->pieces[i++].len_bytes)
		memcpy(to + len_bytes, packet->pieces[i].data, packet->pieces[i].len_bytes);
	packet->pieces[0] = (struct weft_net_piece){.data = to, .len_bytes = len_bytes};
	packet->piece_count = 1;
	return to + weft__frame_padded(len_bytes);
}

bool weft__checksum_is_valid(const struct weft_net_rx *packet)
{
	const unsigned char *bytes = packet->data;
	uint32_t first, tag, crc;
	uint64_t untagged;

	WEFT_DASSERT(packet->len_bytes >= WEFT__PACKET_HEADER);
	memcpy(&first, bytes, sizeof first);
	memcpy(&tag, bytes + TAG_AT, sizeof tag);
	untagged = htole64(le32toh(first)); /* one store, which the checksum's load need not wait for */
	crc = weft_crc32c(0, &untagged, sizeof untagged);
	return le32toh(tag) == weft_crc32c(crc, bytes + TAG_END, packet->len_bytes - TAG_END);
}
