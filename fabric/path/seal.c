/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The tag of a packet: CRC-32C over all of it, with the tag itself as 0.
 */
#include "path/seal.h"

#include "path/packet.h"

#include <endian.h>
#include <string.h>
#include <weft/assert.h>
#include <weft_internal/crc32c.h>

#define TAG_AT 4u
#define TAG_END 8u

static void put_tag(unsigned char *header, uint32_t crc)
{
	crc = htole32(crc);
	memcpy(header + TAG_AT, &crc, sizeof crc);
}

void weft__checksum_write(struct weft_net_tx *packet)
{
	unsigned char *header = (unsigned char *)(uintptr_t)packet->pieces[0].data;
	unsigned int count = packet->piece_count;
	uint32_t crc = weft_crc32c(0, header, packet->pieces[0].len_bytes);

	for (unsigned int i = 1; i < count; i++)
		crc = weft_crc32c(crc, packet->pieces[i].data, packet->pieces[i].len_bytes);
	put_tag(header, crc);
}

void weft__chunk_checksum_write(unsigned char *headers, const void *chunk, uint32_t len_bytes, void *copy)
{
	uint32_t crc = weft_crc32c(0, headers, WEFT__CHUNK_AT);

	put_tag(headers, copy ? weft__crc32c_copy(crc, copy, chunk, len_bytes) : weft_crc32c(crc, chunk, len_bytes));
}

unsigned char *weft__packet_gather(struct weft_net_tx *packet, unsigned char *to)
{
	uint32_t len_bytes = packet->pieces[0].len_bytes;
	uint32_t crc = weft_crc32c(0, packet->pieces[0].data, len_bytes);

	memcpy(to, packet->pieces[0].data, len_bytes);
	for (unsigned int i = 1; i < packet->piece_count; len_bytes += packet->pieces[i++].len_bytes)
		crc = weft__crc32c_copy(crc, to + len_bytes, packet->pieces[i].data, packet->pieces[i].len_bytes);
	put_tag(to, crc);
	packet->pieces[0] = (struct weft_net_piece){.data = to, .len_bytes = len_bytes};
	packet->piece_count = 1;
	return to + weft__frame_padded(len_bytes);
}

static uint32_t tag_of(const unsigned char *header)
{
	uint32_t tag;

	memcpy(&tag, header + TAG_AT, sizeof tag);
	return le32toh(tag);
}

/* Of the first len_bytes of a received packet. */
static uint32_t checksum_of(const unsigned char *bytes, uint32_t len_bytes)
{
	uint64_t untagged;
	uint32_t first;

	memcpy(&first, bytes, sizeof first);
	untagged = htole64(le32toh(first)); /* one store, which the checksum's load need not wait for */
	return weft_crc32c(weft_crc32c(0, &untagged, sizeof untagged), bytes + TAG_END, len_bytes - TAG_END);
}

bool weft__checksum_is_valid(const struct weft_net_rx *packet)
{
	WEFT_DASSERT(packet->len_bytes >= WEFT__PACKET_HEADER);
	return checksum_of(packet->data, packet->len_bytes) == tag_of(packet->data);
}

bool weft__chunk_copy_is_valid(const unsigned char *packet, uint32_t len_bytes, void *copy)
{
	return weft__crc32c_copy(checksum_of(packet, WEFT__CHUNK_AT), copy, packet + WEFT__CHUNK_AT, len_bytes) ==
	       tag_of(packet);
}
