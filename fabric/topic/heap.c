/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The limit on received messages on the heap. Refusing new ones at the limit would let stalled streams hold up the others, so
 * the stalled ones give up what they have. Blocking readers lose nothing by that: the publisher keeps what they have not
 * acknowledged, and it is fetched again when they move.
 *
 * A stream is first shrunk to a few messages, whose consumption shows that its reader has moved. If the shrunk streams take half
 * of the limit, the oldest gives up those too, and asks for one message again after a backoff.
 */
#include "topic/protocol.h"

#define SHRUNK_BYTES ((size_t)32 << 10) /* or one block */

void weft__topic_heap_remove(struct topic_stream *stream)
{
	if (stream->heap.list)
		stream->heap.list->bytes -= stream->heap.bytes;
	stream->heap.list = NULL;
	weft_list_remove(&stream->heap.link);
}

static void move_to(struct topic_heap *heap, struct topic_stream *stream)
{
	weft__topic_heap_remove(stream);
	stream->heap.bytes = topic_queue_heap_bytes(&stream->queue);
	if (!stream->heap.bytes)
		return;
	stream->heap.list = heap;
	heap->bytes += stream->heap.bytes;
	weft_list_push_back(&heap->streams, &stream->heap.link);
}

void weft__topic_heap_count(struct topic_core *core, struct topic_stream *stream)
{
	size_t bytes = topic_queue_heap_bytes(&stream->queue);
	uint64_t acked;

	if (stream->zone == TOPIC_ZONE_NONE || (!bytes && !stream->heap.list))
		return;
	acked = weft__topic_stream_acked(stream, false);
	if (!bytes || !stream->heap.list || acked != stream->heap.acked ||
	    (stream->heap.list == &core->shrunk && bytes > stream->heap.bytes)) {
		stream->heap.acked = acked;
		move_to(&core->whole, stream);
		return;
	}
	stream->heap.list->bytes = stream->heap.list->bytes - stream->heap.bytes + bytes;
	stream->heap.bytes = bytes;
}

/* How many of its oldest or newest blocks a shrunk queue keeps. */
static uint32_t shrunk_count(const struct topic_queue *queue, bool keeps_newest)
{
	size_t bytes = 0;
	uint32_t count = 0;

	for (; count < queue->count; count++) {
		const struct topic_block *block = topic_queue_at(queue,
								 keeps_newest ? queue->count - 1 - count : count);

		bytes += sizeof *block + block->len_bytes;
		if (count && bytes > SHRUNK_BYTES)
			break;
	}
	return count;
}

/* The readers are told what they missed. */
static void discard_oldest(struct topic_stream *stream, uint32_t kept)
{
	const struct topic_queue *queue = &stream->queue;

	weft__topic_stream_trim(stream, kept ? topic_queue_at(queue, queue->count - kept)->sequence : stream->next);
}

static void discard_newest(struct topic_core *core, struct topic_stream *stream, uint32_t kept)
{
	if (kept == stream->queue.count)
		return;
	stream->live = topic_head(stream);
	weft__topic_stream_seek(stream, kept ? topic_queue_at(&stream->queue, kept)->sequence : stream->queue.first);
	weft__topic_queue_truncate(&stream->queue, kept);
	weft__topic_receive_pause(core, stream);
}

static void shrink(struct topic_core *core, struct topic_stream *stream)
{
	uint64_t hold = weft__topic_stream_acked(stream, true);
	bool keeps_none = stream->heap.list == &core->shrunk;
	/* A session does not fetch a stream again once it has lost the upstream and knows the end. */
	bool is_final = !core->is_bridge && topic_is_orphan(stream) && stream->end;

	if (hold >= stream->next || is_final) {
		discard_oldest(stream, keeps_none ? 0 : shrunk_count(&stream->queue, true));
	} else {
		weft__topic_stream_trim(stream, hold);
		discard_newest(core, stream, keeps_none ? 0 : shrunk_count(&stream->queue, false));
	}
	weft__topic_queue_compact(&stream->queue);
	move_to(&core->shrunk, stream);
	topic_touch(core, stream);
}

void weft__topic_heap_limit(struct topic_core *core)
{
	while (core->whole.bytes + core->shrunk.bytes > core->limits.heap_bytes) {
		struct topic_heap *heap = core->shrunk.bytes > core->limits.heap_bytes / 2 ? &core->shrunk
											   : &core->whole;

		WEFT_ASSERT(!weft_list_empty(&heap->streams));
		shrink(core, WEFT_CONTAINER_OF(heap->streams.next, struct topic_stream, heap.link));
	}
}
