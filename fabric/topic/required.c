/* SPDX-License-Identifier: Apache-2.0 */
#include "topic/required.h"

#include "topic/restart.h"
#include "topic/uncounted.h"

#define REMOVAL_WAIT_NS UINT64_C(1000000000)

void weft__topic_reader_set_required(const struct topic_core *core, struct topic_reader *reader, bool is_required)
{
	if (is_required && !reader->is_required && reader->has_answered && !reader->tells_required_end &&
	    topic_is_session(reader->peer))
		weft__topic_uncounted_add(core, reader);
	if (reader->peer && is_required && !reader->is_required && !reader->has_answered)
		reader->required_count = TOPIC_REQUIRED_UNKNOWN;
	else if (!is_required && reader->required_count == TOPIC_REQUIRED_UNKNOWN)
		reader->required_count = 0;
	reader->is_required = is_required;
	reader->removal_deadline_ns = 0;
	reader->stream->was_required |= is_required;
}

static uint32_t add_counts(uint32_t a, uint32_t b)
{
	return (uint32_t)topic_min((uint64_t)a + b, TOPIC_REQUIRED_UNKNOWN);
}

static bool is_published(const struct topic_stream *stream, uint64_t sequence)
{
	return sequence < topic_max(topic_head(stream), stream->offer.head);
}

static void report_loss(struct topic_stream *stream, uint64_t first)
{
	if (is_published(stream, first))
		stream->owed = topic_max(stream->owed, first);
}

static void tell_upstream(struct topic_stream *stream, uint64_t end)
{
	stream->required_end = topic_max(stream->required_end, end);
	if (stream->upstream)
		topic_request_ack(stream, TOPIC_ACK_NOW);
}

static bool has_finished(const struct topic_reader *reader)
{
	return reader->stream->end && reader->acked >= reader->stream->end;
}

static void release_ended(const struct topic_core *core, struct topic_reader *reader)
{
	weft__topic_uncounted_add_ended(core, reader->stream, reader->required_ended);
	reader->required_ended = 0;
}

static void count_as_ended(const struct topic_core *core, struct topic_reader *reader)
{
	uint32_t count = topic_required_of(reader);

	if (count != TOPIC_REQUIRED_UNKNOWN && (reader->tells_required_end || !has_finished(reader)))
		reader->required_ended = add_counts(reader->required_ended,
						    count - (uint32_t)topic_min(reader->uncounted.count, count));
	if (!reader->tells_required_end) /* a peer that sends counts reports these ends itself */
		release_ended(core, reader);
	reader->required_count = reader->required_min = 0;
}

void weft__topic_reader_abandon(const struct topic_core *core, struct topic_reader *reader)
{
	bool is_reported = reader->required_end && !reader->required_count; /* by an acknowledgement */
	uint64_t acked = reader->acked;

	if (reader->recount_from)
		report_loss(reader->stream, reader->recount_from);
	reader->recount_from = 0;
	count_as_ended(core, reader);
	if (!reader->is_required)
		return;
	/* Progress that came up a tree does not say where the subscriber ended. */
	if (reader->tree.role == TOPIC_IN_TREES && !is_reported)
		acked = topic_min(acked, reader->received);
	acked = topic_max(acked, topic_max(reader->passed, reader->start));
	/* An acknowledgement that was not waited for may be about an earlier subscriber. */
	if (!is_reported || !reader->removal_deadline_ns)
		report_loss(reader->stream, acked);
	tell_upstream(reader->stream, is_reported ? 0 : acked);
}

void weft__topic_required_on_close(const struct topic_core *core, struct topic_reader *reader)
{
	struct topic_stream *stream = reader->stream;

	release_ended(core, reader);
	if (!has_finished(reader))
		return;
	stream->required_finished = add_counts(stream->required_finished, topic_required_of(reader));
	weft__topic_uncounted_keep(reader);
}

uint32_t weft__topic_required_count(const struct topic_stream *stream)
{
	uint32_t count = stream->required_finished;

	WEFT_LIST_FOR_EACH(at, &stream->readers)
		count = add_counts(count, topic_required_of(TOPIC_READER(at)));
	return count;
}

uint32_t weft__topic_required_ended(const struct topic_stream *stream)
{
	uint32_t count = stream->required_ended;

	WEFT_LIST_FOR_EACH(at, &stream->readers)
		count = add_counts(count, TOPIC_READER(at)->required_ended);
	return count;
}

/* A peer that has not answered counts only if it is as old as the stream. A later one's subscribers are uncounted. */
static uint32_t min_of(const struct topic_reader *reader)
{
	if (reader->required_count != TOPIC_REQUIRED_UNKNOWN)
		return (uint32_t)topic_max(topic_required_of(reader), reader->required_min);
	if (reader->may_have_finished)
		return 0;
	return reader->has_answered ? reader->required_min : reader->start <= 1;
}

uint32_t weft__topic_required_min(const struct topic_stream *stream)
{
	uint32_t count = stream->required_finished;

	WEFT_LIST_FOR_EACH(at, &stream->readers)
		count = add_counts(count, min_of(TOPIC_READER(at)));
	return count == TOPIC_REQUIRED_UNKNOWN ? 0 : count;
}

struct required_search {
	const struct topic_group *upstream;
	uint32_t found;
};

static void search_pattern(struct topic_node *pattern, void *user)
{
	struct required_search *search = user;

	WEFT_LIST_FOR_EACH(at, &pattern->interests) {
		const struct topic_interest *interest = TOPIC_INTEREST(at);

		search->found += interest->demand == TOPIC_DEMAND_REQUIRED &&
				 (!interest->peer || weft__topic_forwards(interest->peer->group, search->upstream));
	}
}

/* Then upstream takes every stream for required, whether or not a subscriber is. */
static bool announces_wildcard(const struct topic_peer *upstream)
{
	return upstream->group->list_bytes > TOPIC_INTEREST_MAX_BYTES;
}

void weft__topic_required_on_open(struct topic_core *core, struct topic_stream *stream,
				  const struct topic_peer *upstream)
{
	struct required_search search = {.upstream = upstream->group};

	stream->was_required = true;
	weft__topic_index_patterns(&core->index, stream->topic, search_pattern, &search);
	if (!search.found && !core->is_incomplete && !announces_wildcard(upstream))
		stream->required_end = stream->next;
}

void weft__topic_required_on_restart(struct topic_reader *reader)
{
	reader->required_count = (reader->required_min ? min_of(reader) : 0) ?: topic_required_of(reader);
	reader->required_min = 0;
	reader->tells_required_end = false;
	if (!reader->required_count || reader->required_count == TOPIC_REQUIRED_UNKNOWN)
		reader->required_ended = 0;
	else if (!reader->recount_from)
		reader->recount_from = topic_max(reader->passed, reader->start);
}

/* An end is judged at once, since the messages that are published later are no loss. */
static void accept_ended(struct topic_reader *reader, const struct topic_required_ack *ack)
{
	uint32_t count = (uint32_t)topic_min(ack->ended - topic_min(reader->required_ended, ack->ended),
					     reader->required_count);

	if (count)
		report_loss(reader->stream, topic_max(ack->end, reader->recount_from));
	reader->required_count -= count;
	reader->required_ended += count;
}

/*
 * True when all earlier subscribers have been found, or when the peer has no more to find. While it searches, a missing one may just
 * be stopped. Afterwards, uncounted ones replace it if they get all unacknowledged messages.
 */
static bool recount(struct topic_reader *reader, const struct topic_required_ack *ack)
{
	uint64_t expected = (uint64_t)reader->required_count + reader->required_ended;
	uint64_t found = (uint64_t)ack->count + ack->ended;
	bool has_all = found >= expected + ack->uncounted.count;

	accept_ended(reader, ack);
	if (ack->count == TOPIC_REQUIRED_UNKNOWN || (ack->is_partial && !has_all))
		return false;
	if (!has_all && (found < expected || ack->uncounted.start > reader->recount_from))
		report_loss(reader->stream, reader->recount_from);
	reader->recount_from = 0;
	return true;
}

/* A peer that has finished gets a reader again at the next match, and repeats its count. */
static void reclaim_finished(const struct topic_reader *reader, const struct topic_required_ack *ack)
{
	struct topic_stream *stream = reader->stream;
	uint64_t count = topic_required_of(reader);

	if (reader->may_have_finished && count != TOPIC_REQUIRED_UNKNOWN)
		stream->required_finished -= (uint32_t)topic_min(count - topic_min(ack->uncounted.count, count),
								 stream->required_finished);
}

/* These fields hold also if the count is unknown. In a recount, the bound would include new subscribers. */
static void accept_min(const struct topic_core *core, struct topic_reader *reader, const struct topic_required_ack *ack)
{
	uint32_t before = min_of(reader);

	if (reader->recount_from)
		return;
	reader->required_min = ack->count == TOPIC_REQUIRED_UNKNOWN ? ack->min : topic_max(ack->count, ack->min);
	if (min_of(reader) != before || ack->ended < reader->required_ended)
		tell_upstream(reader->stream, 0);
	if (!reader->has_answered || ack->ended < reader->required_ended)
		reader->required_ended = ack->ended;
	if (!reader->may_have_finished) /* reclaim_finished needs them uncounted */
		weft__topic_uncounted_on_ack(core, reader, ack->uncounted);
}

void weft__topic_required_on_ack(const struct topic_core *core, struct topic_reader *reader,
				 const struct topic_required_ack *ack)
{
	uint64_t acked = topic_max(reader->passed, reader->start), end = ack->end;
	uint64_t risen = end > reader->required_end ? end : 0;
	uint32_t before = reader->required_count, count = ack->is_partial ? TOPIC_REQUIRED_UNKNOWN : ack->count;
	/* A new reader is also told of ends from before its time. An unknown count cannot fall, but the number of ends rises. */
	bool has_ended = (risen >= acked && (reader->has_answered || !count)) ||
			 (before == TOPIC_REQUIRED_UNKNOWN && reader->has_answered &&
			  ack->ended > reader->required_ended);
	/* Otherwise the last count stays, for comparison with a later one. */
	bool takes_count = reader->recount_from ? recount(reader, ack) : count != TOPIC_REQUIRED_UNKNOWN || has_ended;

	/* An end from the outage is judged here, since upstream hears only of the highest. */
	if (!reader->has_answered && ack->ended && topic_restarted_at(reader->stream) &&
	    end >= topic_restarted_at(reader->stream))
		report_loss(reader->stream, end);
	if (takes_count) {
		if (reader->required_ended != ack->ended)
			tell_upstream(reader->stream, 0);
		reader->required_count = before == TOPIC_REQUIRED_UNKNOWN ? count : ack->count;
		reader->required_ended = ack->ended;
		if (before == TOPIC_REQUIRED_UNKNOWN)
			reclaim_finished(reader, ack);
		weft__topic_uncounted_on_ack(core, reader, ack->uncounted);
	}
	accept_min(core, reader, ack);
	has_ended |= before != TOPIC_REQUIRED_UNKNOWN && reader->required_count < before;
	reader->required_end = topic_max(reader->required_end, end);
	if (reader->is_required && has_ended)
		report_loss(reader->stream, topic_max(end, acked));
	if (!reader->is_required || !(has_ended || topic_restarted_at(reader->stream)))
		risen = 0;
	if (reader->required_count != before || risen)
		tell_upstream(reader->stream, risen);
}

void weft__topic_required_on_plain_ack(const struct topic_core *core, struct topic_reader *reader, bool is_partial)
{
	reader->required_min = 0;
	if (is_partial || !reader->recount_from)
		return;
	if (!reader->is_required) /* its interest has ended after the grace time */
		weft__topic_reader_abandon(core, reader);
	reader->recount_from = reader->required_ended = 0;
}

bool weft__topic_required_defers_removal(struct topic_core *core, struct topic_reader *reader)
{
	if (topic_is_session(reader->peer) || !reader->tells_required_end || !reader->required_count ||
	    reader->required_count == TOPIC_REQUIRED_UNKNOWN || !is_published(reader->stream, reader->passed))
		return false;
	if (!reader->removal_deadline_ns)
		reader->removal_deadline_ns = topic_after(core->now_ns, REMOVAL_WAIT_NS);
	return core->now_ns < reader->removal_deadline_ns;
}

const struct topic_reader *weft__topic_required_behind(const struct topic_core *core, const struct topic_peer *peer)
{
	if (!core->required_interests)
		return NULL;
	WEFT_LIST_FOR_EACH(at, &core->streams) {
		const struct topic_reader *reader = weft__topic_reader_find(TOPIC_STREAM(at), peer);

		if (reader && reader->is_required && reader->acked < topic_head(reader->stream))
			return reader;
	}
	return NULL;
}
