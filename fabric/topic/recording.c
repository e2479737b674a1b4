/* SPDX-License-Identifier: Apache-2.0 */
#include "topic/protocol.h"

#include <stdio.h>
#include <weft_internal/replay_topics.h>

#define SAVED_LIST_ADVICE \
	", and a weftd that this user can reach; if the cluster is gone, delete /var/tmp/weft-recordings-* and /var/cache/weft-topics"

/* ---- receipts ---- */

/* A recorder that has restarted or moved may appear twice. */
static unsigned int merge(struct topic_receipt *all, unsigned int count, const struct topic_receipt *receipt)
{
	unsigned int i = 0;

	while (i < count && (all[i].recorder != receipt->recorder || all[i].recording != receipt->recording))
		i++;
	if (i < TOPIC_RECEIPTS_MAX && (i == count || receipt->end > all[i].end))
		all[i] = *receipt;
	return count + (i == count && count < TOPIC_RECEIPTS_MAX);
}

static unsigned int merge_all(struct topic_receipt *all, unsigned int count, const struct topic_receipts *receipts)
{
	for (unsigned int i = 0; receipts && i < receipts->count; i++)
		count = merge(all, count, &receipts->items[i]);
	return count;
}

/* Of the recorders that can still get messages. */
static unsigned int collect(const struct topic_stream *stream, struct topic_receipt all[TOPIC_RECEIPTS_MAX])
{
	unsigned int count = 0;

	WEFT_LIST_FOR_EACH(at, &stream->readers) {
		const struct topic_reader *reader = TOPIC_READER(at);
		const struct topic_subscription *subscription = reader->subscription;

		for (unsigned int i = 0; subscription && subscription->recording && i < (subscription->copies ?: 1);
		     i++)
			count = merge(all, count,
				      &(struct topic_receipt){subscription->recording, subscription->recorder + i,
							      reader->gapless_from, reader->acked});
		if (reader->receipts && !reader->is_closing && !topic_is_gone(reader->peer))
			count = merge_all(all, count, reader->receipts);
	}
	return count;
}

/* Without memory they are lost, and the publisher fails. */
static void store(struct topic_receipts **to, const struct topic_receipt *all, unsigned int count)
{
	if (count > (*to ? (*to)->capacity : 0)) {
		free(*to);
		*to = malloc(sizeof **to + count * sizeof *all);
		if (*to)
			(*to)->capacity = count;
	}
	if (*to) {
		(*to)->count = count;
		memcpy((*to)->items, all, count * sizeof *all);
	}
}

uint64_t weft__topic_receipts_hash(const struct topic_stream *stream)
{
	struct topic_receipt all[TOPIC_RECEIPTS_MAX];
	unsigned int count = collect(stream, all);

	return count ? weft_hash_bytes(all, count * sizeof *all) | 1 : 0;
}

void weft__topic_receipts_encode(const struct topic_stream *stream, struct weft__encoder *out)
{
	struct topic_receipt all[TOPIC_RECEIPTS_MAX];
	unsigned int count = collect(stream, all);

	weft__encode_uint(out, count, 1);
	for (unsigned int i = 0; i < count; i++) {
		weft__encode_uint(out, all[i].recording, 8);
		weft__encode_uint(out, all[i].recorder, 8);
		weft__encode_uint(out, all[i].first, 8);
		weft__encode_uint(out, all[i].end, 8);
	}
}

void weft__topic_receipts_receive(struct topic_reader *reader, struct weft__decoder *in)
{
	struct topic_receipt all[TOPIC_RECEIPTS_MAX];
	unsigned int count = in->left_bytes ? (unsigned int)topic_min(weft__decode_uint(in, 1), TOPIC_RECEIPTS_MAX) : 0;

	for (unsigned int i = 0; i < count; i++) {
		all[i].recording = weft__decode_uint(in, 8);
		all[i].recorder = weft__decode_uint(in, 8);
		all[i].first = weft__decode_uint(in, 8);
		all[i].end = weft__decode_uint(in, 8);
	}
	store(&reader->receipts, all, in->failed ? 0 : count);
}

/* A recorder of this host can finish with a stream before the session has heard of the recording. */
void weft__topic_receipts_release(struct topic_reader *reader)
{
	struct topic_stream *stream = reader->stream;
	struct topic_receipt all[TOPIC_RECEIPTS_MAX];

	if (reader->receipts && stream->zone == TOPIC_ZONE_NONE)
		store(&stream->recording.past, all,
		      merge_all(all, merge_all(all, 0, reader->receipts), stream->recording.past));
	free(reader->receipts);
}

/* ---- publishing ---- */

/* How far enough of the receipts reach, of those that have everything from `from` on. 0: there are too few. */
static uint64_t covered_end(const struct topic_recording *recording, const struct topic_receipt *all,
			    unsigned int count, uint64_t from)
{
	uint64_t best = 0;

	for (unsigned int i = 0; i < count; i++) {
		uint64_t end = topic_max(all[i].end, from);
		unsigned int copies = 0;

		for (unsigned int j = 0; j < count; j++)
			copies += all[j].recording == recording->hash && all[j].first <= from &&
				  topic_max(all[j].end, from) >= end;
		if (copies >= recording->copies)
			best = topic_max(best, end);
	}
	return best;
}

/* The least for the stream's recordings, one of which is then in *slowest. */
static uint64_t least_covered(const struct topic_core *core, const struct topic_stream *stream, bool counts_past,
			      const struct topic_recording **slowest)
{
	struct topic_receipt all[TOPIC_RECEIPTS_MAX];
	unsigned int count = merge_all(all, collect(stream, all), counts_past ? stream->recording.past : NULL);
	uint64_t least = UINT64_MAX;

	for (uint64_t left = stream->recording.matches; left; left &= left - 1) {
		const struct topic_recording *recording = &core->recordings->items[__builtin_ctzll(left)];
		uint64_t end = covered_end(recording, all, count, stream->recording.end);

		if (end <= least) {
			least = end;
			*slowest = recording;
		}
	}
	return least;
}

static void set_state(struct topic_core *core, struct topic_stream *stream, enum topic_recording_state state)
{
	WEFT_ASSERT(state != stream->recording.state);
	WEFT_ASSERT(state != TOPIC_RECORDERS_ABSENT || stream->recording.state == TOPIC_RECORDED);
	WEFT_ASSERT((state == TOPIC_UNRECORDED) == !stream->recording.matches);
	stream->recording.state = state;
	stream->recording.since_ns = 0;
	stream->hold = 0;
	topic_touch(core, stream);
}

static void announce_end(struct topic_stream *stream)
{
	if (stream->end && !topic_awaits_recorders(stream))
		WEFT_LIST_FOR_EACH(at, &stream->readers)
			TOPIC_READER(at)->is_offer_due = true;
}

void weft__topic_recording_match(struct topic_core *core, struct topic_stream *stream)
{
	struct topic_stream_recording *part = &stream->recording;
	uint64_t eligible = core->recordings && stream->zone == TOPIC_ZONE_NONE ? UINT64_MAX : 0;

	if (core->recordings && stream->upstream && stream->offer.is_from_old_session)
		eligible = core->recordings->replicated;
	part->matches = 0;
	for (unsigned int i = 0; eligible && i < core->recordings->count; i++)
		if (eligible >> i & 1 && weft__topic_matches(core->recordings->items[i].pattern, stream->topic) &&
		    !weft__is_replay_topic(stream->topic))
			part->matches |= UINT64_C(1) << i;
	if (part->matches && part->state == TOPIC_UNRECORDED) {
		/* A new session publishes before it has heard from its weftd. */
		part->end = topic_is_awaited(core, stream) ? stream->floor : stream->next;
		set_state(core, stream, TOPIC_RECORDED);
	} else if (!part->matches && part->state != TOPIC_UNRECORDED) {
		set_state(core, stream, TOPIC_UNRECORDED);
		announce_end(stream);
	} else if (part->matches) {
		topic_touch(core, stream);
	}
}

/* Recorders that are there but slow hold it up like any blocking subscriber, unless the publisher limits that. */
static bool has_timed_out(struct topic_core *core, struct topic_stream *stream, bool has_recorders)
{
	struct topic_stream_recording *part = &stream->recording;
	uint64_t deadline_ns;

	if (part->end >= stream->next || (has_recorders && !stream->block_limit_ns)) {
		part->since_ns = 0;
		return false;
	}
	part->since_ns = part->since_ns ?: core->now_ns;
	deadline_ns = topic_after(part->since_ns, stream->block_limit_ns ?: TOPIC_RECORDERS_WAIT_NS);
	topic_wake_at(core, stream, deadline_ns);
	return core->now_ns >= deadline_ns || (!has_recorders && topic_is_denied(stream));
}

void weft__topic_recording_poll(struct topic_core *core, struct topic_stream *stream)
{
	struct topic_stream_recording *part = &stream->recording;
	const struct topic_recording *slowest = NULL;
	uint64_t before = part->end;
	bool has_recorders;

	part->end = topic_min(topic_max(least_covered(core, stream, true, &slowest), before), topic_head(stream));
	part->since_ns = part->end > before ? 0 : part->since_ns;
	if (part->end > before)
		weft__topic_scaling_adapt(core, stream, part->end - before);
	has_recorders = least_covered(core, stream, false, &slowest) != 0;
	WEFT_ASSERT(slowest);
	if (part->state == TOPIC_RECORDED && has_timed_out(core, stream, has_recorders)) {
		weft_log(WEFT_LOG_WARN, "topic", "too few recorders of %s have the messages of topic %s%s",
			 slowest->name, stream->topic,
			 core->recordings->source == TOPIC_FROM_FILE ? "; start them" SAVED_LIST_ADVICE : "");
		set_state(core, stream, TOPIC_RECORDERS_ABSENT);
	}
	if (part->state == TOPIC_RECORDERS_ABSENT && part->end < stream->next) {
		part->end = stream->next;
		stream->owed = topic_max(stream->owed, stream->next - 1);
	}
	if (part->state == TOPIC_RECORDERS_ABSENT && least_covered(core, stream, false, &slowest))
		set_state(core, stream, TOPIC_RECORDED);
	if (part->end > before)
		announce_end(stream);
	if (stream->end)
		weft__topic_stream_flush(core, stream, stream->next);
}

bool weft__topic_recording_explain(const struct topic_core *core, const struct topic_stream *stream)
{
	const struct topic_recording *slowest = NULL;

	if (topic_awaits_recorders(stream))
		least_covered(core, stream, true, &slowest);
	if (slowest)
		weft_set_error(
			WEFT_ETIMEDOUT,
			"topic \"%s\": fewer than %u recorders of the recording %s have all messages; start them%s",
			stream->topic, slowest->copies, slowest->name,
			core->recordings->source == TOPIC_FROM_FILE ? SAVED_LIST_ADVICE : "");
	else if (topic_is_confirming(stream))
		weft_set_error(WEFT_ETIMEDOUT, "topic \"%s\": " TOPIC_UNCONFIRMED_TEXT, stream->topic);
	return slowest || topic_is_confirming(stream);
}

/* ---- the list ---- */

/* What was published without a current list needs its copies too. Messages that are no longer kept cannot get them. */
static void match_from_start(struct topic_core *core, struct topic_stream *stream)
{
	bool was_recorded = stream->recording.matches;

	weft__topic_recording_match(core, stream);
	if (was_recorded || !stream->recording.matches)
		return;
	stream->recording.end = topic_max(stream->floor, stream->confirmation.end);
	if (stream->floor > stream->confirmation.end)
		stream->owed = topic_max(stream->owed, stream->floor - 1);
}

/* Takes the list. */
static int adopt(struct topic_core *core, struct topic_recordings *list)
{
	for (struct topic_recording *at = list->items; at < list->items + list->count; at++) {
		at->hash = weft__recording_hash(at->name);
		list->replicated |= (uint64_t)weft__is_replicated_name(at->name) << (at - list->items);
		if (!at->copies || at->copies > UINT8_MAX || !weft__topic_is_valid(at->pattern, true)) {
			free(list);
			return weft_set_error(WEFT_EINVAL, "a recording needs a valid pattern, and 1 to 255 copies");
		}
	}
	if (core->recordings && core->recordings->count == list->count &&
	    memcmp(core->recordings->items, list->items, list->count * sizeof *list->items) == 0) {
		core->recordings->source = list->source;
		free(list);
		return 0;
	}
	free(core->recordings);
	core->recordings = list;
	WEFT_LIST_FOR_EACH(at, &core->streams) {
		struct topic_stream *stream = TOPIC_STREAM(at);

		if (stream->zone == TOPIC_ZONE_NONE && (!core->list.is_current || topic_is_confirming(stream)))
			match_from_start(core, stream);
		else
			weft__topic_recording_match(core, stream);
		if (stream->upstream && stream->recording.matches)
			weft__topic_stream_match(core, stream);
	}
	if (core->is_bridge)
		weft__topic_announce_recordings(core);
	return 0;
}

static struct topic_recordings *new_list(size_t count, enum topic_recordings_source source)
{
	struct topic_recordings *list = calloc(1, sizeof *list + count * sizeof *list->items);

	if (list)
		*list = (struct topic_recordings){.count = (unsigned int)count, .source = source};
	return list;
}

void weft__topic_recordings_drop_saved(struct topic_core *core, enum topic_recordings_source source)
{
	struct topic_recordings *list;

	if (core->recordings && core->recordings->source == TOPIC_FROM_FILE && (list = new_list(0, source)))
		adopt(core, list);
}

int weft__topic_recordings_set(struct topic_core *core, const struct weft_recording *recordings, unsigned int count)
{
	struct topic_recordings *list;

	if (count > WEFT_RECORDINGS_MAX)
		return weft_set_error(WEFT_EINVAL, "there are at most %d recordings", WEFT_RECORDINGS_MAX);
	for (unsigned int i = 0; i < count; i++)
		if (strlen(recordings[i].name) > WEFT_NAME_MAX || strlen(recordings[i].pattern) > WEFT_TOPIC_NAME_MAX)
			return weft_set_error(WEFT_EINVAL, "a recording's name or pattern is too long");
	list = new_list(count, TOPIC_FROM_WEFTD);
	if (!list)
		return weft_set_error(WEFT_ENOMEM, "no memory for the recordings");
	for (unsigned int i = 0; i < count; i++) {
		snprintf(list->items[i].name, sizeof list->items[i].name, "%s", recordings[i].name);
		snprintf(list->items[i].pattern, sizeof list->items[i].pattern, "%s", recordings[i].pattern);
		list->items[i].copies = recordings[i].copies;
	}
	return adopt(core, list);
}

void weft__topic_recording_encode(const struct weft_recording *recording, struct weft__encoder *out)
{
	weft__encode_uint(out, recording->copies, 1);
	weft__encode_text(out, recording->name);
	weft__encode_text(out, recording->pattern);
}

void weft__topic_recordings_encode(const struct topic_core *core, struct weft__encoder *out)
{
	weft__encode_uint(out, core->recordings->count, 1);
	for (unsigned int i = 0; i < core->recordings->count; i++) {
		const struct topic_recording *item = &core->recordings->items[i];

		weft__topic_recording_encode(&(struct weft_recording){item->name, item->pattern, item->copies}, out);
	}
}

/* Into zeros. Unlike weft__decode_text, it allows all bytes that a topic may have. */
static void decode_string(struct weft__decoder *in, char *out, size_t size_bytes)
{
	size_t len = weft__decode_uint(in, 1);
	const void *bytes = weft__decode_bytes(in, len);

	in->failed |= len >= size_bytes;
	if (!in->failed)
		memcpy(out, bytes, len);
}

/* NULL: it is malformed, or memory is short. */
static struct topic_recordings *decode_list(struct weft__decoder *in, enum topic_recordings_source source)
{
	uint64_t count = weft__decode_uint(in, 1);
	struct topic_recordings *list = count <= WEFT_RECORDINGS_MAX ? new_list(count, source) : NULL;

	for (unsigned int i = 0; list && i < count; i++) {
		list->items[i].copies = (unsigned int)weft__decode_uint(in, 1);
		decode_string(in, list->items[i].name, sizeof list->items[i].name);
		decode_string(in, list->items[i].pattern, sizeof list->items[i].pattern);
	}
	if (!in->failed)
		return list;
	free(list);
	return NULL;
}

bool weft__topic_recordings_receive(struct topic_core *core, struct weft__decoder *in,
				    enum topic_recordings_source source)
{
	struct topic_recordings *list = decode_list(in, source);

	return list && adopt(core, list) == 0;
}

void weft__topic_recordings_skip(struct weft__decoder *in)
{
	free(decode_list(in, TOPIC_FROM_WEFTD));
}

bool weft__topic_recordings_cover(struct weft__decoder *in, const char *topic)
{
	struct topic_recordings *list = decode_list(in, TOPIC_FROM_FILE);
	bool is_found = false;

	for (unsigned int i = 0; list && i < list->count; i++)
		is_found |= weft__topic_is_valid(list->items[i].pattern, true) &&
			    weft__topic_matches(list->items[i].pattern, topic);
	free(list);
	return is_found;
}
