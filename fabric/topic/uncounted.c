/* SPDX-License-Identifier: Apache-2.0 */
#include "topic/uncounted.h"

/* The first version comes from the clock, so that a confirmation for a predecessor or for an earlier round does not match. */
static void change_version(const struct topic_core *core, struct topic_stream *stream)
{
	uint32_t *version = &stream->uncounted.version;

	*version = (*version ? *version + 1 : (uint32_t)core->now_ns) ?: 1;
	if (stream->zone == TOPIC_ZONE_NONE)
		weft__topic_uncounted_confirm(stream);
	else if (stream->upstream)
		topic_request_ack(stream, TOPIC_ACK_NOW);
}

static bool has_bridge(const struct topic_core *core, const struct topic_stream *stream)
{
	return core->is_bridge ||
	       (stream->zone != TOPIC_ZONE_NONE && (!stream->upstream || topic_is_bridge(stream->upstream)));
}

static void add_to(struct topic_uncounted *sum, const struct topic_reader *reader)
{
	uint64_t count = topic_min(reader->uncounted.count, topic_required_of(reader));

	sum->count = (uint32_t)topic_min(sum->count + count, UINT32_MAX);
	if (count)
		sum->start = topic_max(sum->start, reader->uncounted.start);
}

void weft__topic_uncounted_add(const struct topic_core *core, struct topic_reader *reader)
{
	if (!has_bridge(core, reader->stream))
		return;
	reader->uncounted.start = reader->peer ? topic_head(reader->stream) : reader->start;
	reader->uncounted.count = 1;
	change_version(core, reader->stream);
}

void weft__topic_uncounted_add_ended(const struct topic_core *core, struct topic_stream *stream, uint32_t count)
{
	if (!count || !has_bridge(core, stream))
		return;
	stream->required_ended = (uint32_t)topic_min((uint64_t)stream->required_ended + count, UINT32_MAX);
	change_version(core, stream);
}

void weft__topic_uncounted_keep(const struct topic_reader *reader)
{
	add_to(&reader->stream->uncounted, reader);
}

struct topic_uncounted weft__topic_uncounted(const struct topic_stream *stream)
{
	struct topic_uncounted sum = stream->uncounted;

	if (sum.version)
		WEFT_LIST_FOR_EACH(at, &stream->readers)
			add_to(&sum, TOPIC_READER(at));
	return sum;
}

void weft__topic_uncounted_on_ack(const struct topic_core *core, struct topic_reader *reader,
				  struct topic_uncounted uncounted)
{
	bool is_new = uncounted.version && uncounted.version != reader->uncounted.version;

	if (uncounted.version && uncounted.version == reader->counted_version) /* it has crossed the confirmation */
		return;
	reader->uncounted = uncounted;
	reader->counted_version = 0;
	if (is_new)
		change_version(core, reader->stream);
}

void weft__topic_uncounted_confirm(struct topic_stream *stream)
{
	stream->uncounted = (struct topic_uncounted){0};
	stream->required_ended = 0;
	WEFT_LIST_FOR_EACH(at, &stream->readers) {
		struct topic_reader *reader = TOPIC_READER(at);

		/* One that has finished would answer an offer with a seek. */
		if (reader->uncounted.version && !(stream->end && reader->acked > stream->end)) {
			reader->counted_version = reader->uncounted.version;
			reader->is_offer_due = true;
		}
		reader->uncounted = (struct topic_uncounted){0};
	}
}
