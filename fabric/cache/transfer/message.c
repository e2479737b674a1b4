/* SPDX-License-Identifier: Apache-2.0 */
#include "transfer/message.h"

#include "common/little_endian.h"

#include <weft/assert.h>

size_t weft__transfer_encode(const struct weft__transfer_message *message, uint8_t buffer[TRANSFER_MESSAGE_MAX])
{
	WEFT_ASSERT(message->member_count <= TRANSFER_MEMBERS_MAX);
	buffer[0] = TRANSFER_VERSION;
	buffer[1] = (uint8_t)message->type;
	cache_put_le(buffer + 2, message->flags, 2);
	cache_put_le(buffer + 4, (uint64_t)-message->status, 2);
	cache_put_le(buffer + 6, message->member_count, 2);
	cache_put_le(buffer + 8, message->number, 4);
	cache_put_le(buffer + 12, message->uid, 4);
	cache_put_le(buffer + 16, message->tag, 8);
	memcpy(buffer + 24, &message->id, sizeof message->id);
	for (size_t i = 0; i < message->member_count; i++)
		cache_put_le(buffer + TRANSFER_HEADER_BYTES + 8 * i, message->members[i], 8);
	return TRANSFER_HEADER_BYTES + 8 * (size_t)message->member_count;
}

bool weft__transfer_decode(const void *data, size_t len_bytes, struct weft__transfer_message *out)
{
	uint8_t bytes[TRANSFER_MESSAGE_MAX]; /* a copy, since a sender on this host can change what it has lent */

	if (len_bytes < TRANSFER_HEADER_BYTES || len_bytes > sizeof bytes)
		return false;
	memcpy(bytes, data, len_bytes);
	if (bytes[0] != TRANSFER_VERSION || bytes[1] < TRANSFER_QUERY || bytes[1] > TRANSFER_REPLY ||
	    len_bytes != TRANSFER_HEADER_BYTES + 8 * cache_get_le(bytes + 6, 2))
		return false;
	*out = (struct weft__transfer_message){.type = (enum weft__transfer_type)bytes[1],
					       .flags = (unsigned int)cache_get_le(bytes + 2, 2),
					       .status = -(int)cache_get_le(bytes + 4, 2),
					       .member_count = (unsigned int)cache_get_le(bytes + 6, 2),
					       .number = (uint32_t)cache_get_le(bytes + 8, 4),
					       .uid = (uint32_t)cache_get_le(bytes + 12, 4),
					       .tag = cache_get_le(bytes + 16, 8)};
	memcpy(&out->id, bytes + 24, sizeof out->id);
	for (size_t i = 0; i < out->member_count; i++)
		out->members[i] = cache_get_le(bytes + TRANSFER_HEADER_BYTES + 8 * i, 8);
	return out->type != TRANSFER_REQUEST || out->member_count == 1;
}

size_t weft__fragment_encode(const struct weft__fragment *fragment, uint8_t *buffer)
{
	buffer[0] = TRANSFER_VERSION;
	buffer[1] = TRANSFER_FRAGMENT;
	cache_put_le(buffer + 2, fragment->offset, 4);
	cache_put_le(buffer + 6, fragment->total_bytes, 4);
	cache_put_le(buffer + 10, fragment->tag, 8);
	memcpy(buffer + FRAGMENT_HEADER_BYTES, fragment->data, fragment->len_bytes);
	return FRAGMENT_HEADER_BYTES + fragment->len_bytes;
}

bool weft__fragment_decode(const void *data, size_t len_bytes, struct weft__fragment *out)
{
	const uint8_t *bytes = data;

	if (len_bytes <= FRAGMENT_HEADER_BYTES || bytes[0] != TRANSFER_VERSION || bytes[1] != TRANSFER_FRAGMENT)
		return false;
	*out = (struct weft__fragment){.offset = cache_get_le(bytes + 2, 4),
				       .total_bytes = cache_get_le(bytes + 6, 4),
				       .tag = cache_get_le(bytes + 10, 8),
				       .data = bytes + FRAGMENT_HEADER_BYTES,
				       .len_bytes = len_bytes - FRAGMENT_HEADER_BYTES};
	return out->offset <= out->total_bytes && out->len_bytes <= out->total_bytes - out->offset;
}

void weft__manifest_encode(const struct cache_ref *blob, uint8_t header[MANIFEST_HEADER_BYTES])
{
	cache_put_le(header, blob->size_bytes, 8);
	cache_put_le(header + 8, blob->access.owner, 4);
	cache_put_le(header + 12, blob->access.shared, 4);
}

bool weft__manifest_decode(const void *data, size_t len_bytes, struct cache_ref *out)
{
	const uint8_t *bytes = data;

	if (len_bytes < MANIFEST_HEADER_BYTES || cache_get_le(bytes + 12, 4) > 1)
		return false;
	*out = (struct cache_ref){.size_bytes = cache_get_le(bytes, 8),
				  .digests = (const void *)(bytes + MANIFEST_HEADER_BYTES),
				  .access = {.owner = (uint32_t)cache_get_le(bytes + 8, 4),
					     .shared = cache_get_le(bytes + 12, 4) == 1}};
	return len_bytes - MANIFEST_HEADER_BYTES == cache_chunk_count(out->size_bytes) * sizeof *out->digests;
}
