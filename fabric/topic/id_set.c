/* SPDX-License-Identifier: Apache-2.0 */
#include "topic/id_set.h"

#include <weft/hash.h>

static const uint32_t *ids_of(const struct topic_id_set *set)
{
	return set->ids ?: &set->sum;
}

static bool has_blocking_subscriber(const struct topic_stream *stream)
{
	WEFT_LIST_FOR_EACH(at, &stream->readers) {
		const struct topic_subscription *subscription = TOPIC_READER(at)->subscription;

		if (subscription && !subscription->depth && !subscription->is_required && !subscription->recording &&
		    !subscription->copies)
			return true;
	}
	return false;
}

/* A session of version 0.3.0 or 0.4.0 has an id but sends no list, so its interest has to show whether it blocks. */
static bool is_unlisted_session(const struct topic_reader *reader)
{
	const struct topic_peer *peer = reader->peer;

	return peer && topic_is_session(peer) && !topic_is_old_session(peer) && !peer->status.has_filter &&
	       reader->subscribers && (reader->is_blocking || reader->is_overrun) && !reader->is_required &&
	       !(reader->receipts && reader->receipts->count);
}

/* What a bridge lists for the reader. The same readers count in weft__topic_stream_subscribers. */
static struct topic_id_set sessions_of(const struct topic_reader *reader)
{
	if (reader->is_closing || topic_is_gone(reader->peer))
		return (struct topic_id_set){0};
	if (is_unlisted_session(reader))
		return (struct topic_id_set){.sum = (uint32_t)reader->peer->status.digest, .count = 1};
	return reader->sessions;
}

uint32_t weft__topic_sessions_sum(const struct topic_core *core, const struct topic_stream *stream)
{
	uint32_t sum = 0;

	if (!core->is_bridge)
		return topic_is_bridge(stream->upstream) && has_blocking_subscriber(stream) ? (uint32_t)core->session_id
											    : 0;
	WEFT_LIST_FOR_EACH(at, &stream->readers)
		sum += sessions_of(TOPIC_READER(at)).sum;
	return sum;
}

void weft__topic_sessions_encode(const struct topic_core *core, const struct topic_stream *stream,
				 struct weft__encoder *out)
{
	size_t count = 0;

	WEFT_LIST_FOR_EACH(at, &stream->readers)
		count += sessions_of(TOPIC_READER(at)).count;
	if (!core->is_bridge || count > TOPIC_IDS_MAX) {
		weft__encode_uint(out, 1, 2);
		weft__encode_uint(out, weft__topic_sessions_sum(core, stream), 4);
		return;
	}
	weft__encode_uint(out, count, 2);
	WEFT_LIST_FOR_EACH(at, &stream->readers) {
		const struct topic_id_set set = sessions_of(TOPIC_READER(at));

		for (unsigned int i = 0; i < set.count; i++)
			weft__encode_uint(out, ids_of(&set)[i], 4);
	}
}

void weft__topic_hosts_encode(const struct topic_core *core, uint64_t digest, struct weft__encoder *out)
{
	size_t count = 0;

	WEFT_LIST_FOR_EACH(at, &core->peers)
		count += topic_is_in_digest(TOPIC_PEER(at));
	if (count > TOPIC_IDS_MAX) {
		weft__encode_uint(out, 1, 2);
		weft__encode_uint(out, (uint32_t)digest, 4);
		return;
	}
	weft__encode_uint(out, count, 2);
	WEFT_LIST_FOR_EACH(at, &core->peers)
		if (topic_is_in_digest(TOPIC_PEER(at)))
			weft__encode_uint(out, (uint32_t)weft_hash_string(TOPIC_PEER(at)->member), 4);
}

/* Appends the set's other ids, and returns the new count. Each search starts at the last match, since the order seldom changes. */
static unsigned int merge(const struct topic_id_set *set, uint32_t *ids, unsigned int count)
{
	unsigned int at = 0, total = count;

	for (unsigned int i = 0; i < set->count; i++) {
		unsigned int left = count;

		for (; left && ids[at] != ids_of(set)[i]; left--)
			at = at + 1 < count ? at + 1 : 0;
		if (!left)
			ids[total++] = ids_of(set)[i];
	}
	return total;
}

/* Allocates only when the number changes. Without memory, the sum stands for the list. */
static void store(struct topic_id_set *set, const uint32_t *ids, unsigned int count)
{
	if (count != set->count) {
		free(set->ids);
		set->ids = count > 1 && count <= TOPIC_IDS_MAX ? malloc(count * sizeof *ids) : NULL;
	}
	set->count = (uint16_t)(set->ids ? count : count != 0);
	set->sum = 0;
	for (unsigned int i = 0; i < count; i++)
		set->sum += ids[i];
	if (set->ids)
		memcpy(set->ids, ids, count * sizeof *ids);
}

void weft__topic_id_set_receive(struct topic_id_set *set, struct weft__decoder *in, bool is_final)
{
	uint32_t ids[2 * TOPIC_IDS_MAX];
	bool has_list =
		in->left_bytes; /* a bridge of version 0.4.0 or older sends none, so only its count can be compared */
	unsigned int count = has_list ? (unsigned int)topic_min(weft__decode_uint(in, 2), TOPIC_IDS_MAX) : 0, total;

	for (unsigned int i = 0; i < count; i++)
		ids[i] = (uint32_t)weft__decode_uint(in, 4);
	if (in->failed)
		count = 0;
	total = is_final || !has_list ? count : merge(set, ids, count);
	set->has_missing = total > count;
	store(set, ids, total);
}
