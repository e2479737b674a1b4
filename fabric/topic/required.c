/* SPDX-License-Identifier: Apache-2.0 */
#include "topic/required.h"

void weft__topic_reader_set_required(struct topic_reader *reader, bool is_required)
{
	if (is_required && !reader->is_required)
		reader->stream->required_end = 0;
	reader->is_required = is_required;
	reader->stream->was_required |= is_required;
}

static void report_loss(const struct topic_reader *reader, uint64_t first)
{
	first = topic_max(first, reader->start);
	if (first < topic_head(reader->stream))
		reader->stream->owed = topic_max(reader->stream->owed, first);
}

static void tell_upstream(const struct topic_reader *ended, uint64_t end)
{
	WEFT_LIST_FOR_EACH(at, &ended->stream->readers)
		if (TOPIC_READER(at) != ended && TOPIC_READER(at)->is_required && !TOPIC_READER(at)->required_end)
			return;
	ended->stream->required_end = topic_max(end, ended->start);
	if (ended->stream->upstream)
		topic_request_ack(ended->stream, TOPIC_ACK_NOW);
}

void weft__topic_reader_abandon(const struct topic_reader *reader)
{
	uint64_t acked = reader->acked;

	if (!reader->is_required)
		return;
	/* Progress that came up a tree does not say where the subscriber ended. */
	if (reader->tree.role == TOPIC_IN_TREES && !reader->required_end)
		acked = topic_min(acked, reader->received);
	report_loss(reader, acked);
	tell_upstream(reader, reader->required_end ?: acked);
}

struct required_search {
	const struct topic_group *upstream;
	bool is_found;
};

static void search_pattern(struct topic_node *pattern, void *user)
{
	struct required_search *search = user;

	WEFT_LIST_FOR_EACH(at, &pattern->interests) {
		const struct topic_interest *interest = TOPIC_INTEREST(at);

		search->is_found |= interest->demand == TOPIC_DEMAND_REQUIRED &&
				    (!interest->peer || weft__topic_forwards(interest->peer->group, search->upstream));
	}
}

/* Then upstream takes every stream for required, whether or not a subscriber is. */
static bool announces_wildcard(const struct topic_peer *upstream)
{
	return upstream->group->list_bytes > TOPIC_INTEREST_MAX_BYTES;
}

uint64_t weft__topic_required_end(const struct topic_stream *stream)
{
	return announces_wildcard(stream->upstream) ? 0 : stream->required_end;
}

void weft__topic_required_on_open(struct topic_core *core, struct topic_stream *stream,
				  const struct topic_peer *upstream)
{
	struct required_search search = {.upstream = upstream->group};

	stream->was_required = true;
	if (core->is_incomplete || announces_wildcard(upstream)) /* the subscriber may not be known yet */
		return;
	weft__topic_index_patterns(&core->index, stream->topic, search_pattern, &search);
	if (!search.is_found)
		stream->required_end = stream->next;
}

/* Every acknowledgement repeats the end, and one of them may arrive after the interest of a new subscriber. */
void weft__topic_required_on_ack(struct topic_reader *reader, uint64_t end)
{
	if (end == reader->required_end)
		return;
	reader->required_end = end;
	if (!reader->is_required)
		return;
	if (end) {
		report_loss(reader, end);
		tell_upstream(reader, end);
	} else {
		reader->stream->required_end = 0;
	}
}

void weft__topic_required_acknowledge(struct topic_core *core)
{
	WEFT_LIST_FOR_EACH(at, &core->dirty) {
		struct topic_stream *stream = WEFT_CONTAINER_OF(at, struct topic_stream, in_dirty);

		if (stream->required_end && stream->ack.urgency == TOPIC_ACK_NOW &&
		    stream->state == TOPIC_STREAM_RECEIVING && !topic_is_away(stream->upstream))
			weft__topic_acknowledge(core, stream);
	}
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
