/* SPDX-License-Identifier: Apache-2.0 */
#include "topic/required.h"

#include "topic/uncounted.h"

#define REMOVAL_WAIT_NS UINT64_C(1000000000)

void weft__topic_reader_set_required(struct topic_reader *reader, bool is_required)
{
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

/* Behind a peer that sends no count, there is at least one. */
static uint32_t count_of(const struct topic_reader *reader)
{
	return reader->required_count ?: reader->is_required && !reader->tells_required_end;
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

void weft__topic_reader_abandon(struct topic_reader *reader)
{
	bool is_reported = reader->required_end && !reader->required_count; /* by an acknowledgement */
	uint64_t acked = reader->acked;

	if (reader->recount.acked && !is_reported)
		report_loss(reader->stream, reader->recount.acked);
	reader->required_count = 0;
	reader->recount.acked = 0;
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

void weft__topic_required_on_close(const struct topic_reader *reader)
{
	struct topic_stream *stream = reader->stream;

	if (!stream->end || reader->acked < stream->end)
		return;
	stream->required_finished = add_counts(stream->required_finished, count_of(reader));
	weft__topic_uncounted_keep(reader);
}

uint32_t weft__topic_required_count(const struct topic_stream *stream)
{
	uint32_t count = stream->required_finished;

	WEFT_LIST_FOR_EACH(at, &stream->readers)
		count = add_counts(count, count_of(TOPIC_READER(at)));
	return count;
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
	reader->required_count = count_of(reader);
	reader->tells_required_end = false;
	reader->recount.found = 0;
	if (!reader->recount.acked && reader->required_count && reader->required_count != TOPIC_REQUIRED_UNKNOWN)
		reader->recount.acked = topic_max(reader->passed, reader->start);
}

static bool has_restarted(const struct topic_stream *stream)
{
	return stream->offer.restarts.of[TOPIC_PUBLISHER_BRIDGE].time_ns ||
	       stream->offer.restarts.of[TOPIC_SUBSCRIBER_BRIDGE].time_ns;
}

/*
 * Ends the search when all earlier subscribers have been found, or when the peer has no more to find. In the second case, uncounted
 * ones replace them if they get all unacknowledged messages. Otherwise the missing one may only be stopped.
 */
static void recount(struct topic_reader *reader, const struct topic_required_ack *ack, bool has_ended)
{
	struct topic_recount *search = &reader->recount;
	bool is_known = ack->count != TOPIC_REQUIRED_UNKNOWN;
	uint32_t found = is_known ? ack->count - (uint32_t)topic_min(ack->uncounted.count, ack->count) : search->found;
	uint32_t ended = search->found - (uint32_t)topic_min(found, search->found);

	/* An end with no other trace is that of an earlier subscriber, unless a new one has come and gone. */
	if (!ended && has_ended && (ack->uncounted.count || !ack->uncounted.version)) {
		ended = 1;
		found -= !is_known && found; /* or the next count shows it again */
	}
	reader->required_count -= (uint32_t)topic_min(ended, reader->required_count);
	search->found = found;
	if (found < reader->required_count) {
		if (ack->is_partial || !is_known)
			return;
		if (ack->count < reader->required_count || ack->uncounted.start > search->acked)
			report_loss(reader->stream, search->acked);
	}
	search->acked = 0;
}

void weft__topic_required_on_ack(const struct topic_core *core, struct topic_reader *reader,
				 const struct topic_required_ack *ack)
{
	uint64_t acked = topic_max(reader->passed, reader->start), end = ack->end;
	uint64_t risen = end > reader->required_end ? end : 0;
	uint32_t before = reader->required_count, count = ack->is_partial ? TOPIC_REQUIRED_UNKNOWN : ack->count;
	/* A new reader is also told of ends from before its time. After a restart, the hop before this one judges them. */
	bool has_ended = risen >= acked && (reader->has_answered || !count);
	bool was_recounting = reader->recount.acked;

	if (was_recounting)
		recount(reader, ack, has_ended);
	/* Otherwise a later count is compared with the last one. */
	if (count != TOPIC_REQUIRED_UNKNOWN || (has_ended && !was_recounting)) {
		reader->required_count = before == TOPIC_REQUIRED_UNKNOWN ? count : ack->count;
		weft__topic_uncounted_on_ack(core, reader, ack->uncounted);
	}
	has_ended |= before != TOPIC_REQUIRED_UNKNOWN && reader->required_count < before;
	reader->required_end = topic_max(reader->required_end, end);
	if (reader->is_required && has_ended)
		report_loss(reader->stream, topic_max(end, acked));
	if (!reader->is_required || !(has_ended || has_restarted(reader->stream)))
		risen = 0;
	if (reader->required_count != before || risen)
		tell_upstream(reader->stream, risen);
}

void weft__topic_required_on_plain_ack(struct topic_reader *reader, bool is_partial)
{
	if (is_partial || !reader->recount.acked)
		return;
	if (!reader->is_required) /* its interest has ended after the grace time */
		weft__topic_reader_abandon(reader);
	reader->recount.acked = 0;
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
