/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The trace contexts of a stream's messages. Each travels in a frame of its own before its message, on every hop and with every
 * retransmission, so a stream without traces pays nothing. The tracestate ends the frame, where older peers ignore it.
 */
#include "topic/protocol.h"

#include <stdlib.h>

#define STATE_OFFSET (TOPIC_HEADER_BYTES + TRACE_CONTEXT_BYTES)

void weft__topic_trace_keep(struct topic_stream *stream, uint64_t sequence, const struct weft_trace_context *context)
{
	if (!stream->traces)
		stream->traces = calloc(TOPIC_TRACE_SLOTS, sizeof *stream->traces);
	if (stream->traces) /* else the message goes on untraced */
		stream->traces[sequence % TOPIC_TRACE_SLOTS] = (struct topic_trace){sequence, *context};
}

size_t weft__topic_trace_frame(const struct topic_reader *reader, uint8_t frame[TOPIC_TRACE_FRAME_BYTES])
{
	const struct weft_trace_context *context = topic_trace_of(reader->stream, reader->cursor);
	struct weft__encoder out = {.buffer = frame, .size_bytes = TOPIC_TRACE_FRAME_BYTES};

	if (!context || reader->offset)
		return 0;
	weft__encode_uint(&out, reader->stream->id, 8);
	weft__encode_uint(&out, (uint64_t)TOPIC_TRACE << TOPIC_TYPE_SHIFT | reader->cursor, 8);
	weft__trace_encode(context, frame + TOPIC_HEADER_BYTES);
	return STATE_OFFSET + weft__tracestate_load(context, frame + STATE_OFFSET);
}

int weft__topic_trace_send(const struct topic_reader *reader, topic_send_fn *send)
{
	const struct topic_route route = topic_route_to(reader);
	uint8_t frame[TOPIC_TRACE_FRAME_BYTES];
	size_t len_bytes = weft__topic_trace_frame(reader, frame);

	return len_bytes ? send(&route, frame, len_bytes) : 0;
}

bool weft__topic_trace_receive(struct topic_core *core, const struct topic_peer *peer, uint64_t id, uint64_t sequence,
			       struct weft__decoder *in)
{
	const uint8_t *bytes = weft__decode_bytes(in, TRACE_CONTEXT_BYTES);
	struct topic_stream *stream = weft__topic_stream_find(core, id);
	struct weft_trace_context context;

	if (!bytes || !weft__trace_decode(bytes, &context))
		return false;
	weft__tracestate_append(&context, in->next, in->left_bytes);
	if (stream && stream->upstream == peer && sequence - stream->next < TOPIC_TRACE_SLOTS - TOPIC_QUEUE_MESSAGES)
		weft__topic_trace_keep(stream, sequence, &context);
	return true;
}
