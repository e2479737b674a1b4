/* SPDX-License-Identifier: Apache-2.0 */
#include "events/file_format.h"

#include <stdlib.h>
#include <sys/param.h>
#include <weft/crc32c.h>

struct event_frame *weft__event_frame_make(const struct event_ring *ring, uint64_t after)
{
	struct event_iterator at = weft__event_ring_seek(ring, after);
	struct event_frame *frame = malloc(sizeof *frame + (ring->end - at.block) * EVENT_BLOCK_BYTES);

	if (!frame)
		return NULL;
	*frame = (struct event_frame){.previous = MAX(after, ring->dropped)};
	for (; at.block < ring->end; at.block++, at.offset = 0) {
		const struct event_block *block = &ring->blocks[at.block % ring->capacity];

		memcpy((char *)(frame + 1) + frame->len_bytes, block->data + at.offset, block->used_bytes - at.offset);
		frame->len_bytes += block->used_bytes - at.offset;
	}
	return frame;
}

static uint32_t checksum(const void *frame, size_t len_bytes)
{
	return weft_crc32c(0, (const char *)frame + sizeof(uint32_t),
			   sizeof(struct event_frame) - sizeof(uint32_t) + len_bytes);
}

bool weft__event_frame_load(struct event_store *store, enum event_class class, const struct event_frame *frame,
			    const char *records)
{
	struct event_ring *ring = &store->rings[class];
	const struct event_record *record;
	uint64_t position = MAX(ring->last, frame->previous);

	for (size_t at = 0; at < frame->len_bytes; at += event_record_size(record)) {
		record = weft__event_decode(records + at, frame->len_bytes - at);
		if (!record || record->position <= position || weft__event_class(record->text) != class)
			return false;
		position = record->position;
	}
	if (frame->previous > ring->last)
		ring->dropped = frame->previous;
	for (size_t at = 0; at < frame->len_bytes; at += event_record_size(record)) {
		struct weft_event event;

		record = (const void *)(records + at);
		event = event_record_view(record);
		weft__event_store_put(store, &event, record->position);
	}
	return true;
}

int weft__event_file_load(struct event_store *store, enum event_class class, const char *data, size_t len_bytes,
			  struct event_file_scan *out)
{
	struct event_frame frame;
	size_t at = EVENT_FILE_HEADER_BYTES;

	*out = (struct event_file_scan){.is_damaged = len_bytes > 0};
	if (len_bytes < at || memcmp(data, EVENT_FILE_HEADER, at - 1) != 0)
		return 0;
	if (data[at - 1] != EVENT_FILE_HEADER[at - 1])
		return -WEFT_EVERSION;
	for (; len_bytes - at >= sizeof frame; at += sizeof frame + frame.len_bytes) {
		memcpy(&frame, data + at, sizeof frame);
		if (frame.len_bytes > len_bytes - at - sizeof frame ||
		    frame.crc != checksum(data + at, frame.len_bytes))
			break;
		if (!frame.len_bytes) {
			out->is_clean = at + sizeof frame == len_bytes;
			out->restarted = frame.previous;
			break;
		}
		if (!weft__event_frame_load(store, class, &frame, data + at + sizeof frame))
			break;
	}
	out->valid_bytes = at;
	out->is_damaged = at < len_bytes && !out->is_clean;
	return 0;
}
