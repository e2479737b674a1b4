/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Window scaling. A publisher's queue is also its end-to-end window, and is smaller than the bandwidth-delay product of a fast
 * network. Once other hosts acknowledge a full queue quickly, every hop allows more unacknowledged messages. Histories, and
 * streams with slow subscribers, keep the unscaled limits.
 *
 * An aggregate can exceed the unscaled limits, so the origin marks a stream as bursty before it sends one. The publisher's scaled
 * window then counts blocks instead of messages, if all later hops take that.
 *
 * One commit of a recording acknowledges what the stream has sent during a commit's delay, which is its bandwidth-delay product.
 * An adaptive window is a multiple of that. Publishers that share a primary share its blocks, so their windows stay small.
 * It shrinks by 512 KiB for each commit, and exceeds 2 MiB only while every hop to a blocking subscriber confirms the offer's flag.
 * The limit of 4,096 messages stays, because a new primary asks for no more history than that.
 */
#include "topic/protocol.h"

#define DRAIN_NS UINT64_C(2000000) /* TOPIC_QUEUE_SMALL_BYTES at 2 Gb/s, which one data worker reaches */
#define WINDOW_COMMITS 3u          /* one is being synced, one is queued, and the third lets the window grow */

bool weft__topic_is_scalable(const struct topic_stream *stream)
{
	WEFT_LIST_FOR_EACH(at, &stream->readers)
		if (TOPIC_READER(at)->peer && TOPIC_READER(at)->is_blocking && !TOPIC_READER(at)->is_scalable)
			return false;
	return true;
}

bool weft__topic_is_adaptable(const struct topic_stream *stream)
{
	if (!(stream->flags & TOPIC_OFFER_ADAPTIVE))
		return false;
	WEFT_LIST_FOR_EACH(at, &stream->readers)
		if (TOPIC_READER(at)->peer && TOPIC_READER(at)->is_blocking && !TOPIC_READER(at)->is_adaptable)
			return false;
	return true;
}

bool weft__topic_absorbs_bursts(const struct topic_core *core, const struct topic_stream *stream)
{
	bool is_from_host = stream->zone == TOPIC_ZONE_HOSTS, has_blocking = false, has_dropping = false;

	if (core->is_bridge && !is_from_host && !(stream->flags & TOPIC_OFFER_BURSTY))
		return false;
	WEFT_LIST_FOR_EACH(at, &stream->readers) {
		const struct topic_reader *reader = TOPIC_READER(at);

		if (reader->peer && (reader->is_blocking || is_from_host) && !reader->absorbs_bursts)
			return false;
		has_blocking |= reader->is_blocking;
		has_dropping |= !reader->is_blocking;
	}
	/* The origin takes such a host for one that blocks, and would send more at once than its other subscribers keep. */
	return !(has_blocking && has_dropping && (is_from_host || !core->is_bridge));
}

void weft__topic_scale(struct topic_core *core, struct topic_stream *stream, uint8_t flags)
{
	if (!(flags & ~stream->flags))
		return;
	stream->flags |= flags;
	WEFT_LIST_FOR_EACH(at, &stream->readers)
		TOPIC_READER(at)->is_offer_due = true;
	topic_touch(core, stream);
}

static bool waits_for_network(const struct topic_stream *stream)
{
	WEFT_LIST_FOR_EACH(at, &stream->readers) {
		const struct topic_reader *reader = TOPIC_READER(at);

		if (reader->peer && reader->is_blocking && reader->acked <= stream->queue.first &&
		    (topic_is_bridge(reader->peer) || reader->peer->zone == TOPIC_ZONE_HOSTS))
			return true;
	}
	return false;
}

/* A commit takes a sync, however fast the network is. */
static bool waits_for_commit(const struct topic_core *core, const struct topic_stream *stream)
{
	return topic_recording_hold(stream) <= stream->queue.first &&
	       stream->recording.matches & core->recordings->replicated;
}

void weft__topic_scaling_sample(struct topic_core *core, struct topic_stream *stream)
{
	if (stream->zone != TOPIC_ZONE_NONE || stream->queue.first < stream->scaling.end ||
	    stream->queue.large_bytes >= TOPIC_QUEUE_LARGE_BYTES) /* that limit does not scale */
		return;
	if (stream->scaling.end && (waits_for_commit(core, stream) ||
				    (core->now_ns - stream->scaling.full_ns < DRAIN_NS && waits_for_network(stream))))
		weft__topic_scale(core, stream, TOPIC_OFFER_SCALED);
	stream->scaling.end = stream->next;
	stream->scaling.full_ns = core->now_ns;
}

/* It shrinks slowly, since one commit may be acknowledged in parts. */
void weft__topic_scaling_adapt(struct topic_core *core, struct topic_stream *stream, uint64_t count)
{
	const struct topic_queue *queue = &stream->queue;
	uint64_t scale;

	if (stream->zone != TOPIC_ZONE_NONE || !(stream->flags & TOPIC_OFFER_SCALED) || !queue->messages ||
	    !(stream->recording.matches & core->recordings->replicated))
		return;
	scale = WINDOW_COMMITS * topic_min(count, queue->messages) * queue->small_bytes / queue->messages /
		TOPIC_QUEUE_SMALL_BYTES;
	scale = topic_max(scale, topic_max(stream->scaling.scale, TOPIC_QUEUE_SCALE + 1) - 1);
	stream->scaling.scale = (uint32_t)topic_min(scale, TOPIC_QUEUE_SCALE_MAX);
	if (scale > TOPIC_QUEUE_SCALE)
		weft__topic_scale(core, stream, TOPIC_OFFER_ADAPTIVE);
}

/* A hop that has not had the offer would drop what exceeds its limits, and ask for it again. */
static bool has_offered(const struct topic_stream *stream)
{
	WEFT_LIST_FOR_EACH(at, &stream->readers)
		if (TOPIC_READER(at)->peer && TOPIC_READER(at)->is_blocking && TOPIC_READER(at)->is_offer_due)
			return false;
	return true;
}

/*
 * More messages only add delay unless weftd aggregates them. They would also overwrite their trace contexts, and exceed the history
 * that a restarted recorder asks for.
 */
static bool counts_blocks(const struct topic_stream *stream)
{
	bool has_bridge = false;

	WEFT_LIST_FOR_EACH(at, &stream->readers) {
		const struct topic_reader *reader = TOPIC_READER(at);

		if (!reader->peer || !reader->is_blocking)
			continue;
		if (!reader->absorbs_bursts || reader->is_required || reader->has_primary)
			return false;
		has_bridge |= topic_is_bridge(reader->peer);
	}
	return has_bridge && !stream->traces && !stream->recording.matches;
}

/* Only the publisher knows the size of an adaptive window, so the other hops allow the largest. */
static uint32_t scale_of(const struct topic_stream *stream)
{
	if (stream->zone != TOPIC_ZONE_NONE)
		return stream->flags & TOPIC_OFFER_ADAPTIVE ? TOPIC_QUEUE_SCALE_MAX : TOPIC_QUEUE_SCALE;
	return stream->recording.matches && weft__topic_is_adaptable(stream) ? stream->scaling.scale
									     : TOPIC_QUEUE_SCALE;
}

bool weft__topic_window_is_full(const struct topic_stream *stream)
{
	const struct topic_queue *queue = &stream->queue;
	bool is_scaled = stream->flags & TOPIC_OFFER_SCALED;

	if (is_scaled && stream->zone == TOPIC_ZONE_NONE)
		is_scaled = weft__topic_is_scalable(stream) && has_offered(stream) &&
			    (queue->messages < TOPIC_QUEUE_MESSAGES ||
			     (queue->count < TOPIC_QUEUE_SCALED_BLOCKS && counts_blocks(stream)));
	return topic_queue_is_full_at(queue, is_scaled ? scale_of(stream) : 1);
}
