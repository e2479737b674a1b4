/* SPDX-License-Identifier: Apache-2.0 */
#include "transfer/message.h"

#include <endian.h>
#include <weft/assert.h>

static void put(uint8_t *field, uint64_t value, size_t width_bytes)
{
	value = htole64(value);
	memcpy(field, &value, width_bytes);
}

static uint64_t get(const uint8_t *field, size_t width_bytes)
{
	uint64_t value = 0;

	memcpy(&value, field, width_bytes);
	return le64toh(value);
}

size_t weft__transfer_encode(const struct weft__transfer_message *message, uint8_t buffer[TRANSFER_MESSAGE_MAX])
{
	WEFT_ASSERT(message->member_count <= TRANSFER_MEMBERS_MAX);
	buffer[0] = TRANSFER_VERSION;
	buffer[1] = (uint8_t)message->type;
	put(buffer + 2, message->flags, 2);
	put(buffer + 4, (uint64_t)-message->status, 2);
	put(buffer + 6, message->member_count, 2);
	put(buffer + 8, message->number, 4);
	put(buffer + 12, message->uid, 4);
	put(buffer + 16, message->tag, 8);
	memcpy(buffer + 24, &message->id, sizeof message->id);
	for (size_t i = 0; i < message->member_count; i++)
		put(buffer + TRANSFER_HEADER_BYTES + 8 * i, message->members[i], 8);
	return TRANSFER_HEADER_BYTES + 8 * (size_t)message->member_count;
}

bool weft__transfer_decode(const void *data, size_t len_bytes, struct weft__transfer_message *out)
{
	uint8_t bytes[TRANSFER_MESSAGE_MAX]; /* a copy, since a sender on this host can change what it has lent */

	if (len_bytes < TRANSFER_HEADER_BYTES || len_bytes > sizeof bytes)
		return false;
	memcpy(bytes, data, len_bytes);
	if (bytes[0] != TRANSFER_VERSION || bytes[1] < TRANSFER_QUERY || bytes[1] > TRANSFER_REPLY ||
	    len_bytes != TRANSFER_HEADER_BYTES + 8 * get(bytes + 6, 2))
		return false;
	*out = (struct weft__transfer_message){.type = (enum weft__transfer_type)bytes[1],
					       .flags = (unsigned int)get(bytes + 2, 2),
					       .status = -(int)get(bytes + 4, 2),
					       .member_count = (unsigned int)get(bytes + 6, 2),
					       .number = (uint32_t)get(bytes + 8, 4),
					       .uid = (uint32_t)get(bytes + 12, 4),
					       .tag = get(bytes + 16, 8)};
	memcpy(&out->id, bytes + 24, sizeof out->id);
	for (size_t i = 0; i < out->member_count; i++)
		out->members[i] = get(bytes + TRANSFER_HEADER_BYTES + 8 * i, 8);
	return out->type != TRANSFER_REQUEST || out->member_count == 1;
}

void weft__manifest_encode(const struct cache_ref *blob, uint8_t header[MANIFEST_HEADER_BYTES])
{
	put(header, blob->size_bytes, 8);
	put(header + 8, blob->access.owner, 4);
	put(header + 12, blob->access.shared, 4);
}

bool weft__manifest_decode(const void *data, size_t len_bytes, struct cache_ref *out)
{
	const uint8_t *bytes = data;

	if (len_bytes < MANIFEST_HEADER_BYTES || get(bytes + 12, 4) > 1)
		return false;
	*out = (struct cache_ref){.size_bytes = get(bytes, 8),
				  .digests = (const void *)(bytes + MANIFEST_HEADER_BYTES),
				  .access = {(uint32_t)get(bytes + 8, 4), get(bytes + 12, 4) == 1}};
	return len_bytes - MANIFEST_HEADER_BYTES == cache_chunk_count(out->size_bytes) * sizeof *out->digests;
}
