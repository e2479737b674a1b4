/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The tag of a packet: CRC-32C over all of it, with the tag itself as 0.
 */
#include "path/seal.h"

#include "path/path_private.h"

#include <endian.h>
#include <string.h>
#include <weft/crc32c.h>

#define TAG_AT 4u
#define TAG_END 8u

/* For assertions: the path id in a header. */
static __attribute__((unused)) uint64_t id_in(const void *packet)
{
	struct weft__packet_header header;

	(void)weft__packet_header_read(packet, WEFT__PACKET_HEADER, &header);
	return header.path;
}

void weft__packet_seal(struct weft__path *path, struct weft_net_tx *packet)
{
	unsigned char *header = (unsigned char *)(uintptr_t)packet->pieces[0].data;
	uint32_t crc = 0;

	WEFT_DASSERT(!path || id_in(header) == path->peer_id);
	for (unsigned int i = 0; i < packet->piece_count; i++)
		crc = weft_crc32c(crc, packet->pieces[i].data, packet->pieces[i].len_bytes);
	crc = htole32(crc);
	memcpy(header + TAG_AT, &crc, sizeof crc);
}

bool weft__packet_open(struct weft__path *path, struct weft_net_rx *packet)
{
	const unsigned char *bytes = packet->data;
	uint32_t first, tag, crc;
	uint64_t untagged;

	WEFT_DASSERT(packet->len_bytes >= WEFT__PACKET_HEADER && (!path || id_in(bytes) == path->id));
	memcpy(&first, bytes, sizeof first);
	memcpy(&tag, bytes + TAG_AT, sizeof tag);
	untagged = htole64(le32toh(first)); /* one store, which the checksum's load need not wait for */
	crc = weft_crc32c(0, &untagged, sizeof untagged);
	return le32toh(tag) == weft_crc32c(crc, bytes + TAG_END, packet->len_bytes - TAG_END);
}
