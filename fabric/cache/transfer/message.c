/* SPDX-License-Identifier: Apache-2.0 */
#include "transfer/message.h"

#include "common/little_endian.h"

#include <weft/assert.h>

/* How versions 0.1 and 0.2 write the later types. Version 0.1 answers each of these queries as a search. */
static const struct {
	enum weft__transfer_type type, earlier_type;
	unsigned int flag;
} earlier_encodings[] = {
	{TRANSFER_RELAY_QUERY, TRANSFER_QUERY, 1 << 6}, {TRANSFER_RELAY_READY, TRANSFER_SEARCHED, 1 << 6},
	{TRANSFER_COPY_QUERY, TRANSFER_QUERY, 1 << 3},  {TRANSFER_COPY_STATE, TRANSFER_SEARCHED, 1 << 3},
	{TRANSFER_REMOVE, TRANSFER_QUERY, 1 << 8},
};

#define EARLIER_COUNT (sizeof earlier_encodings / sizeof *earlier_encodings)

static void to_earlier_encoding(struct weft__transfer_message *message)
{
	if (message->type == TRANSFER_HAND_OVER) { /* the pin becomes the receiver's own */
		message->type = TRANSFER_PUSH;
		message->flags |= TRANSFER_PIN;
		message->member_count = 0;
	}
	for (size_t i = 0; i < EARLIER_COUNT; i++) {
		if (message->type == earlier_encodings[i].type) {
			message->type = earlier_encodings[i].earlier_type;
			message->flags |= earlier_encodings[i].flag;
		}
	}
}

static void from_earlier_encoding(struct weft__transfer_message *message)
{
	for (size_t i = 0; i < EARLIER_COUNT; i++) {
		if (message->type == earlier_encodings[i].earlier_type && message->flags & earlier_encodings[i].flag) {
			message->type = earlier_encodings[i].type;
			message->flags &= ~earlier_encodings[i].flag;
		}
	}
}

size_t weft__transfer_encode(const struct weft__transfer_message *given, bool has_all_types,
			     uint8_t buffer[TRANSFER_MESSAGE_MAX])
{
	struct weft__transfer_message encoded = *given, *message = &encoded;

	if (transfer_tells_features(message->type))
		message->flags |= TRANSFER_ALL_TYPES;
	if (!has_all_types)
		to_earlier_encoding(message);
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
	if (bytes[0] != TRANSFER_VERSION || bytes[1] < TRANSFER_QUERY || bytes[1] >= TRANSFER_TYPE_COUNT ||
	    bytes[1] == TRANSFER_FRAGMENT || len_bytes != TRANSFER_HEADER_BYTES + 8 * cache_get_le(bytes + 6, 2))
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
	from_earlier_encoding(out);
	return (out->type != TRANSFER_REQUEST && out->type != TRANSFER_HAND_OVER) || out->member_count == 1;
}

size_t weft__piece_fragment_encode(const struct weft__piece_fragment *fragment, uint8_t *buffer)
{
	buffer[0] = TRANSFER_VERSION;
	buffer[1] = TRANSFER_FRAGMENT;
	cache_put_le(buffer + 2, fragment->offset, 4);
	cache_put_le(buffer + 6, fragment->total_bytes, 4);
	cache_put_le(buffer + 10, fragment->tag, 8);
	memcpy(buffer + FRAGMENT_HEADER_BYTES, fragment->data, fragment->len_bytes);
	return FRAGMENT_HEADER_BYTES + fragment->len_bytes;
}

bool weft__piece_fragment_decode(const void *data, size_t len_bytes, struct weft__piece_fragment *out)
{
	const uint8_t *bytes = data;

	if (len_bytes <= FRAGMENT_HEADER_BYTES || bytes[0] != TRANSFER_VERSION || bytes[1] != TRANSFER_FRAGMENT)
		return false;
	*out = (struct weft__piece_fragment){.offset = cache_get_le(bytes + 2, 4),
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
