/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Readers that hold their stream up. Every hop applies the publisher's limit. Hops nearer to the publisher wait a little longer,
 * so that only the subscriber at fault is overrun, and not all those behind the same bridge.
 */
#include "topic/protocol.h"

#define HOP_NS UINT64_C(200000000)

static uint64_t limit_for(const struct topic_reader *reader)
{
	const struct topic_peer *peer = reader->peer;
	unsigned int hops = !peer ? 0 : peer->is_bridge ? 3 : peer->zone == TOPIC_ZONE_HOSTS ? 2 : 1;

	return topic_after(reader->stream->block_limit_ns, hops * HOP_NS);
}

static void set_overrun(struct topic_reader *reader, bool is_overrun)
{
	reader->is_overrun = is_overrun;
	reader->is_blocking = !is_overrun;
	reader->catch_up_at = 0;
	reader->stream->hold = 0;
}

static void limit_reader(struct topic_core *core, struct topic_reader *reader)
{
	struct topic_stream *stream = reader->stream;
	bool is_behind = reader->acked < topic_head(stream) + (reader->peer && stream->end);
	bool has_moved = reader->acked != reader->waited_at;
	uint64_t deadline_ns;

	if (!is_behind || has_moved || !reader->is_waited_for)
		reader->waited_ns = core->now_ns;
	reader->is_waited_for = is_behind;
	reader->waited_at = reader->acked;
	if (reader->is_overrun) {
		/* A busy publisher is always a little ahead, so the target is where it was when the reader moved again. */
		if (has_moved && !reader->catch_up_at)
			reader->catch_up_at = topic_head(stream);
		if (!reader->catch_up_at || reader->acked < reader->catch_up_at)
			return;
		set_overrun(reader, false);
	}
	deadline_ns = topic_after(reader->waited_ns, limit_for(reader));
	if (core->now_ns >= deadline_ns)
		set_overrun(reader, true);
	else if (is_behind)
		topic_wake_at(core, stream, deadline_ns);
}

void weft__topic_limit_blocking(struct topic_core *core, struct topic_stream *stream)
{
	WEFT_LIST_FOR_EACH(at, &stream->readers)
		if (TOPIC_READER(at)->is_blocking || TOPIC_READER(at)->is_overrun)
			limit_reader(core, TOPIC_READER(at));
}
