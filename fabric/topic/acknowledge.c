/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What the receiving side of a hop tells its upstream, and when.
 */
#include "topic/protocol.h"

#define ACK_MESSAGES (TOPIC_QUEUE_ENTRIES / 8)
#define ACK_FRAMES (TOPIC_LOSSY_WINDOW_FRAMES / 2)
#define ACK_BYTES (TOPIC_QUEUE_SMALL_BYTES / 4)
#define END_DELAY_NS UINT64_C(500000000)

/* A bridge may be killed with the only copy, so it briefly keeps the publisher waiting for subscribers that drop too. */
static bool may_acknowledge_end(struct topic_core *core, struct topic_stream *stream)
{
	if (stream->next != stream->end)
		return false;
	if (!core->is_bridge || weft__topic_stream_acked(stream, false) > stream->end ||
	    core->now_ns >= stream->ended_ns + END_DELAY_NS)
		return true;
	topic_wake_at(core, stream, stream->ended_ns + END_DELAY_NS);
	return false;
}

/* How many of the newest messages its readers keep when they are behind; 0: they may want all. */
static unsigned int depth_of(const struct topic_stream *stream)
{
	unsigned int deepest = 0;

	WEFT_LIST_FOR_EACH(at, &stream->readers) {
		const struct topic_reader *reader = TOPIC_READER(at);

		if (reader->is_blocking || !reader->depth)
			return 0;
		deepest = (unsigned int)topic_max(deepest, reader->depth);
	}
	return deepest < TOPIC_QUEUE_ENTRIES ? deepest : 0;
}

static bool has_news(const struct topic_stream *stream, const struct topic_ack *ack)
{
	const struct topic_ack *last = &stream->last_ack;

	return stream->unacked_frames || stream->is_seek_due || ack->acked != last->acked || ack->owed != last->owed ||
	       ack->subscribers != last->subscribers || ack->depth != last->depth ||
	       ack->blocker.pid != last->blocker.pid || strcmp(ack->blocker.host, last->blocker.host) != 0;
}

static bool is_urgent(const struct topic_stream *stream, const struct topic_ack *ack)
{
	const struct topic_ack *last = &stream->last_ack;

	return stream->is_seek_due || stream->end || ack->subscribers != last->subscribers ||
	       ack->acked - last->acked >= ACK_MESSAGES || stream->unacked_frames >= ACK_FRAMES ||
	       (stream->unacked_bytes >= ACK_BYTES && ack->acked != last->acked) ||
	       (ack->depth && stream->fresh_bytes >= TOPIC_WINDOW_BYTES / 2);
}

static int send_ack(struct topic_core *core, const struct topic_stream *stream, const struct topic_ack *ack)
{
	struct weft__encoder out = topic_frame(core, TOPIC_ACK, stream->id, ack->acked);

	weft__encode_uint(&out, stream->is_seek_due ? stream->next : 0, 8);
	weft__encode_uint(&out, stream->assembled, 4);
	weft__encode_uint(&out, ack->subscribers, 4);
	weft__encode_uint(&out, ack->owed, 8);
	weft__encode_uint(&out, stream->next, 8);
	weft__encode_uint(&out, ack->depth, 2);
	weft__encode_uint(&out, ack->blocker.pid, 4);
	weft__encode_text(&out, ack->blocker.host);
	return topic_send_for(stream, stream->upstream)(stream->upstream, out.buffer, out.len_bytes);
}

void weft__topic_acknowledge(struct topic_core *core, struct topic_stream *stream)
{
	const struct topic_ack ack = {
		.acked = topic_min(weft__topic_stream_acked(stream, true),
				   stream->next + may_acknowledge_end(core, stream)),
		.owed = weft__topic_stream_owed(stream),
		.subscribers = weft__topic_stream_subscribers(stream),
		.depth = depth_of(stream),
		.blocker = weft__topic_blocker(stream),
	};

	if (stream->ack_ns == WEFT_NEVER) {
		if (!has_news(stream, &ack))
			return;
		stream->ack_ns = core->now_ns + TOPIC_ACK_DELAY_NS;
	}
	if (core->now_ns < stream->ack_ns && !is_urgent(stream, &ack)) {
		topic_wake_at(core, stream, stream->ack_ns);
		return;
	}
	if (send_ack(core, stream, &ack) < 0) {
		stream->was_refused = true;
		topic_wake_at(core, stream, core->now_ns + TOPIC_HEARTBEAT_NS);
		return;
	}
	stream->unacked_bytes = stream->queue.small_bytes + stream->queue.loan_bytes;
	stream->last_ack = ack;
	stream->unacked_frames = 0;
	stream->fresh_bytes = 0;
	stream->ack_ns = WEFT_NEVER;
	if (stream->is_seek_due)
		stream->sought = (struct topic_position){stream->next, stream->assembled};
	stream->is_seek_due = false;
	if (stream->end && ack.acked > stream->end)
		weft__topic_stream_detach(core, stream);
}
