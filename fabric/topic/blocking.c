/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Readers that hold their stream up. Every hop applies the publisher's limit. Hops nearer to the publisher wait a little longer,
 * so that only the subscriber at fault is overrun, and not all those behind the same bridge.
 */
#include "topic/barrier.h"

#include <stdio.h>
#include <weft/problem.h>

#define PROBLEM_NS UINT64_C(1000000000)
#define HOP_NS UINT64_C(200000000)

static uint64_t limit_for(const struct topic_reader *reader)
{
	const struct topic_peer *peer = reader->peer;
	unsigned int hops = !peer ? 0 : topic_is_bridge(peer) ? 3 : peer->zone == TOPIC_ZONE_HOSTS ? 2 : 1;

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
	bool is_behind = reader->acked < topic_head(stream) + (reader->peer && stream->end) &&
			 !weft__topic_barrier_pauses_limit(reader);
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

/* A primary on the publisher's host holds the stream up only by its receipts. */
static bool holds_up(const struct topic_reader *reader)
{
	return reader->is_blocking ||
	       (reader->receipts && reader->receipts->count && reader->acked == topic_recording_hold(reader->stream));
}

struct topic_blocker weft__topic_blocker(const struct topic_stream *stream)
{
	const struct topic_reader *slowest = NULL;
	struct topic_blocker blocker = {0};

	WEFT_LIST_FOR_EACH(at, &stream->readers) {
		const struct topic_reader *reader = TOPIC_READER(at);

		if (reader->peer && holds_up(reader) &&
		    reader->acked < (slowest ? slowest->acked : stream->next + !!stream->end))
			slowest = reader;
	}
	if (!slowest)
		return blocker;
	if (!slowest->peer->member && !topic_is_bridge(slowest->peer))
		blocker.pid = slowest->peer->pid;
	else if (!topic_is_away(slowest->peer))
		blocker = slowest->blocker;
	if (slowest->peer->member)
		snprintf(blocker.host, sizeof blocker.host, "%s", slowest->peer->member);
	return blocker;
}

void weft__topic_clear_problem(struct topic_stream *stream)
{
	if (stream->blocking.problem == TOPIC_PROBLEM_RAISED)
		weft_problem_clear("topic", stream->topic);
	stream->blocking.problem = TOPIC_NO_PROBLEM;
}

static void raise_problem(struct topic_stream *stream)
{
	struct topic_blocker blocker = weft__topic_blocker(stream);
	char who[32] = "a subscriber or weftd";

	if (blocker.pid)
		snprintf(who, sizeof who, "process %u", blocker.pid);
	weft_problem_raise(WEFT_PROBLEM_WARNING, "topic", stream->topic, WEFT_NEVER, "is blocked by %s%s%s", who,
			   *blocker.host ? " on " : "", blocker.host);
	stream->blocking.problem = TOPIC_PROBLEM_RAISED;
}

/* Heartbeats poll a stream for as long as a peer lacks messages. */
void weft__topic_report_blocking(struct topic_core *core, struct topic_stream *stream)
{
	uint64_t needed = UINT64_MAX, blocked_at = 0;

	WEFT_LIST_FOR_EACH(at, &stream->readers)
		if (holds_up(TOPIC_READER(at)))
			needed = topic_min(needed, TOPIC_READER(at)->acked ?: TOPIC_READER(at)->start);
	if (stream->publish.metrics) {
		stream->publish.metrics->subscribers = weft__topic_stream_subscribers(stream);
		stream->publish.metrics->uses_trees = topic_uses_trees(stream);
		stream->publish.metrics->lag = stream->next - topic_min(needed, stream->next);
	}
	if (stream->end ? needed <= stream->end : needed <= stream->queue.first && weft__topic_window_is_full(stream))
		blocked_at = needed;
	if (blocked_at != stream->blocking.at) {
		stream->blocking.at = blocked_at;
		stream->blocking.since_ns = core->now_ns;
		weft__topic_clear_problem(stream);
	} else if (blocked_at && core->now_ns >= stream->blocking.since_ns + PROBLEM_NS) {
		raise_problem(stream);
	}
}
