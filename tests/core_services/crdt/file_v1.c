/* SPDX-License-Identifier: Apache-2.0 */
#include "file_v1.h"

#include "storage/format.h"

#include <stdlib.h>

/* The bytes of the records that fit into a frame, and leave room for the stamp of the next. */
static size_t fitting_bytes(const char *records, size_t len_bytes, size_t room_bytes)
{
	size_t at = 0;

	while (at < len_bytes) {
		const struct crdt_record *record = (const void *)(records + at);

		if (at + record->size + 2 * sizeof(struct stamp) > room_bytes)
			break;
		at += record->size;
	}
	return at;
}

void seal_as_version_1(struct crdt_frame *frame, uint64_t offset)
{
	struct crdt_frame records = *frame;

	*frame = (struct crdt_frame){.is_incomplete = records.is_incomplete};
	for (size_t at = 0; at < records.len_bytes;) {
		size_t room_bytes = CRDT_BLOCK_BYTES - (offset + frame->len_bytes) % CRDT_BLOCK_BYTES;
		size_t body_bytes = fitting_bytes(records.data + at, records.len_bytes - at, room_bytes);
		size_t frame_bytes = body_bytes ? sizeof(struct stamp) + body_bytes : room_bytes;
		char *to = realloc(frame->data, frame->len_bytes + frame_bytes);

		if (!to)
			abort();
		frame->data = to;
		to += frame->len_bytes;
		frame->size_bytes = frame->len_bytes += frame_bytes;
		if (body_bytes)
			memcpy(to + sizeof(struct stamp), records.data + at, body_bytes);
		else
			memset(to, 0, frame_bytes);
		weft__stamp_set(to, body_bytes ? CRDT_FILE_MAGIC : CRDT_PADDING_MAGIC, frame_bytes);
		at += body_bytes;
	}
	free(records.data);
}
