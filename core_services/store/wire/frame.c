/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Streams of frames.
 */
#include "wire/frame.h"

#include <stdlib.h>
#include <string.h>
#include <weft/errors.h>

#define FIRST_BYTES 4096u
#define KEPT_BYTES (512u << 10)

_Static_assert(sizeof(struct frame) == 16, "a frame's head has no padding");

/* Leaves it at most half full, so that moving costs a constant for each byte. */
static bool make_room(struct frames *frames, size_t more_bytes)
{
	size_t len_bytes = frames_len(frames), size_bytes = frames->size_bytes ? frames->size_bytes : FIRST_BYTES;
	uint8_t *data;

	while (size_bytes < 2 * len_bytes + more_bytes)
		size_bytes *= 2;
	data = size_bytes > frames->size_bytes ? realloc(frames->data, size_bytes) : frames->data;
	if (!data)
		return false;
	memmove(data, data + frames->begin, len_bytes);
	*frames = (struct frames){data, 0, len_bytes, size_bytes, frames->max_bytes, false};
	return true;
}

static uint8_t *extend(struct frames *frames, size_t len_bytes)
{
	if (frames->overflowed || frames_len(frames) + len_bytes > frames->max_bytes ||
	    (frames->end + len_bytes > frames->size_bytes && !make_room(frames, len_bytes))) {
		frames->overflowed = true;
		return NULL;
	}
	frames->end += len_bytes;
	return frames->data + frames->end - len_bytes;
}

void weft__frames_append(struct frames *frames, const void *data, size_t len_bytes)
{
	uint8_t *room = len_bytes ? extend(frames, len_bytes) : NULL;

	if (room)
		memcpy(room, data, len_bytes);
}

void weft__frames_put(struct frames *frames, struct frame frame, const void *body)
{
	weft__frames_append(frames, &frame, sizeof frame);
	weft__frames_append(frames, body, frame.len_bytes);
}

void weft__frames_put_message(struct frames *frames, struct frame frame, const ProtobufCMessage *body)
{
	uint8_t *room;

	frame.len_bytes = (uint32_t)protobuf_c_message_get_packed_size(body);
	room = extend(frames, sizeof frame + frame.len_bytes);
	if (room)
		protobuf_c_message_pack(body, mempcpy(room, &frame, sizeof frame));
}

int weft__frames_next(struct frames *frames, struct frame *frame, const uint8_t **body)
{
	if (frames_len(frames) < sizeof *frame)
		return -WEFT_EAGAIN;
	memcpy(frame, frames->data + frames->begin, sizeof *frame);
	if (frame->len_bytes > FRAME_MAX_BYTES)
		return -WEFT_EPROTO;
	if (frames_len(frames) < sizeof *frame + frame->len_bytes)
		return -WEFT_EAGAIN;
	*body = frames->data + frames->begin + sizeof *frame;
	frames->begin += sizeof *frame + frame->len_bytes;
	return 0;
}

void weft__frames_consume(struct frames *frames, size_t len_bytes)
{
	frames->begin += len_bytes;
	if (frames_len(frames) || frames->overflowed)
		return;
	frames->begin = frames->end = 0;
	if (frames->size_bytes > KEPT_BYTES)
		weft__frames_clear(frames);
}

void weft__frames_clear(struct frames *frames)
{
	free(frames->data);
	*frames = (struct frames){.max_bytes = frames->max_bytes};
}
