/* SPDX-License-Identifier: Apache-2.0 */
#include "replay/fetch.h"

#include <sys/param.h>

#define MESSAGE_MAX_BYTES (((size_t)1 << 30) - 2048)
#define SCAN_BYTES ((size_t)4 << 20)
#define BLOCK_COST_BYTES 2048             /* what reading a block counts for, besides its length */
#define LAG_MAX_BYTES (UINT64_C(1) << 36) /* of a replica that believes itself current */
#define REPLY_IS_FULL 1
#define AWAITS_REPAIR 3
#define BLOCK_IS_REPLACED 2 /* another block was read, so the rest of this one has to be read again */

struct replay_fetch {
	struct replay_source *source;
	const struct replay_request *request;
	struct replay_position *position;
	struct replay_buffer *out;
	size_t empty_bytes;             /* of out, before the first entry */
	const struct weft_list *latest; /* how far the index has been searched */
	struct replay_time sent;        /* in the last NOTE_TIME */
	uint64_t age_ns;                /* of the next record, for another recorder; else 0 */
};

/* Goes through the records of a block. */
struct block_reader {
	const struct recording_block *block;
	const struct recording_segment *segment;
	struct replay_input in;
	struct replay_record record;
	struct replay_place before, after;
	struct replay_time fetched; /* not zeros: the record came from another recorder, which took it at this time */
};

static struct block_reader read_block(const struct replay_fetch *fetch, const struct recording_block *block)
{
	return (struct block_reader){block, weft__recording_segment(&fetch->source->log, block->position),
				     .in = block->records};
}

static bool next_record(struct block_reader *reader)
{
	reader->before = (struct replay_place){reader->block->position, reader->after.offset};
	if (!weft__replay_decode(&reader->in, &reader->record))
		return false;
	reader->after = (struct replay_place){reader->block->position,
					      reader->block->records.left_bytes - reader->in.left_bytes};
	if (reader->record.note.kind == NOTE_TIME)
		reader->fetched = reader->record.note.time;
	return true;
}

static uint64_t time_of(const struct block_reader *reader)
{
	return recording_time(reader->segment, reader->fetched) ?: reader->block->time_ns;
}

/* The wall clock may be wrong right now, but the uptime is not. 0: unknown. */
static uint64_t age_of(const struct block_reader *reader, const struct recorder_clock *clock)
{
	const struct recording_segment *segment = reader->segment;
	uint64_t age_ns = clock->uptime_ns - (time_of(reader) - segment->correction_ns - segment->epoch.offset_ns);

	if (!segment->epoch.boot || segment->epoch.boot != clock->epoch.boot ||
	    (reader->fetched.wall_ns && !reader->fetched.offset_ns))
		return 0;
	return (uint64_t)MAX((int64_t)age_ns, 1);
}

static bool is_too_old(const struct replay_fetch *fetch, const struct block_reader *reader)
{
	return reader->block->time_ns < fetch->position->since_ns ||
	       (reader->fetched.wall_ns && time_of(reader) < fetch->request->query.since_ns);
}

/* Whether the positions of that recorder or replicated log are those of this log. */
static bool has_id(const struct recording *log, uint64_t id)
{
	return id && (log->shared.id ? id == log->shared.id || id == log->shared.origin : id == log->id);
}

static const struct replay_mark *start_in(const struct recording *log, const struct replay_request *request)
{
	for (size_t i = 0; i < WEFT_RECORDERS_MAX; i++)
		if (has_id(log, request->starts[i].recorder))
			return &request->starts[i];
	return NULL;
}

struct replay_position weft__fetch_start(const struct recording *log, const struct replay_request *request)
{
	const struct replay_query *query = &request->query;
	const struct replay_mark *start = start_in(log, request);
	uint64_t id = log->shared.id ?: log->id;

	if (request->recording && request->recording != log->recording)
		return (struct replay_position){0};
	if (has_id(log, query->position.recorder))
		return (struct replay_position){id, query->position.place, query->position.last_before,
						query->position.since_ns};
	if (start)
		return (struct replay_position){id, start->place, .since_ns = query->since_ns};
	/* Once the legacy part has expired, starting over repeats nothing for a cursor of a legacy log. */
	if (request->flags & REPLAY_RESUME && !(log->shared.origin && recording_start(log) >= log->shared.changeover))
		return (struct replay_position){0};
	return (struct replay_position){.recorder = id,
					.place.block = MIN(weft__recording_seek(log, query->since_ns),
							   recording_commit(log)),
					.last_before = query->last ? recording_commit(log) : 0,
					.since_ns = query->since_ns};
}

/* ---- entries ---- */

static int add_place(struct replay_buffer *out, struct replay_place place)
{
	void *to = weft__replay_extend(out, sizeof place);

	if (!to)
		return weft__replay_no_memory();
	memcpy(to, &place, sizeof place);
	return 0;
}

int weft__fetch_add_note(struct replay_buffer *out, struct replay_place place, const struct replay_note *note)
{
	return add_place(out, place) ?: weft__replay_encode_note(out, note);
}

static int add_note(struct replay_fetch *fetch, const struct replay_note *note)
{
	return fetch->request->flags & REPLAY_NOTES ? weft__fetch_add_note(fetch->out, fetch->position->place, note)
						    : 0;
}

/* Returns REPLY_IS_FULL instead of adding it. */
static int encode_entry(struct replay_fetch *fetch, struct weft_topic_message message, uint64_t time_ns,
			struct replay_place after, bool is_late)
{
	const struct replay_request *request = fetch->request;
	int rc = 0;

	if (message.len_bytes > (request->flags & REPLAY_OMIT_LARGE ? REPLAY_REPLY_BYTES : MESSAGE_MAX_BYTES))
		message = (struct weft_topic_message){.topic = message.topic,
						      .publisher = message.publisher,
						      .sequence = message.sequence,
						      .missed = 1};
	if (fetch->out->len_bytes > fetch->empty_bytes &&
	    fetch->out->len_bytes + message.len_bytes > MIN(request->max_bytes ?: SIZE_MAX, REPLAY_REPLY_BYTES))
		return REPLY_IS_FULL;
	if ((time_ns != fetch->sent.wall_ns || fetch->age_ns != fetch->sent.age_ns) && time_ns != UINT64_MAX) {
		fetch->sent = (struct replay_time){time_ns, .age_ns = fetch->age_ns};
		rc = add_note(fetch, &(struct replay_note){NOTE_TIME, .time = fetch->sent});
	}
	fetch->position->place = after;
	rc = rc ?: add_place(fetch->out, after);
	if (is_late && !message.missed)
		return rc ?: weft__replay_encode_as(fetch->out, REPLAY_LATE, &message);
	return rc ?: weft__replay_encode(fetch->out, &message);
}

static int add_entry(struct replay_fetch *fetch, struct weft_topic_message message, uint64_t time_ns,
		     struct replay_place after)
{
	return encode_entry(fetch, message, time_ns, after, false);
}

static int add_loss(struct replay_fetch *fetch, uint64_t reason, uint64_t time_ns, struct replay_place after)
{
	return add_entry(fetch,
			 (struct weft_topic_message){.topic = fetch->request->query.pattern,
						     .sequence = MIN(reason, WEFT_REPLAY_LOSS_DOWNTIME),
						     .missed = WEFT_TOPIC_MISSED_UNKNOWN},
			 time_ns, after);
}

/* ---- late messages ---- */

/* A consumer group may have passed a gap before it was filled, so it gets the block's late messages at their own position. */
static bool uses_log_order(const struct replay_fetch *fetch, uint64_t block)
{
	return fetch->request->partitions.count && block >= fetch->source->log.shared.changeover;
}

/* A report whose late messages are being served. */
struct gap_walk {
	struct weft_topic_message rest; /* what is still to be served or reported */
	uint64_t first, time_ns;
	struct replay_place before, after;
};

static struct replay_place place_after(const struct gap_walk *walk, uint64_t count)
{
	uint64_t served = walk->rest.sequence + count - walk->first;

	return count == walk->rest.missed
		       ? walk->after
		       : (struct replay_place){walk->before.block, walk->before.offset | served << 32};
}

static void walk_on(struct gap_walk *walk, uint64_t count)
{
	walk->rest.sequence += count;
	walk->rest.missed -= count;
}

static int report_up_to(struct replay_fetch *fetch, struct gap_walk *walk, uint64_t end)
{
	struct weft_topic_message report = walk->rest;
	int rc;

	if (end <= report.sequence)
		return 0;
	report.missed = end - report.sequence;
	rc = add_entry(fetch, report, walk->time_ns, place_after(walk, report.missed));
	walk_on(walk, report.missed);
	return rc;
}

static int add_fill(struct replay_fetch *fetch, struct gap_walk *walk, const struct gap_range *fill)
{
	struct recording_block block = {0};
	int rc = weft__recording_read(&fetch->source->log, fill->block, &block);
	struct block_reader reader = read_block(fetch, &block);

	while (rc == 0 && walk->rest.sequence < fill->end && next_record(&reader)) {
		const struct weft_topic_message *message = &reader.record.message;

		if (reader.record.type != REPLAY_LATE || message->publisher != walk->rest.publisher ||
		    message->sequence != walk->rest.sequence)
			continue;
		if (!is_too_old(fetch, &reader))
			rc = add_entry(fetch, *message, time_of(&reader), place_after(walk, 1));
		walk_on(walk, 1);
	}
	return rc ?: report_up_to(fetch, walk, fill->end);
}

static int add_gap(struct replay_fetch *fetch, const struct block_reader *reader, const struct log_gap *gap)
{
	const struct replay_place *place = &fetch->position->place;
	struct gap_walk walk = {reader->record.message, reader->record.message.sequence, time_of(reader),
				reader->before, reader->after};
	uint64_t end = walk.rest.sequence + walk.rest.missed;
	char topic[WEFT_TOPIC_NAME_MAX + 1];
	int rc = 0;

	walk.rest.topic = memcpy(topic, walk.rest.topic, strlen(walk.rest.topic) + 1);
	if ((uint32_t)place->offset == reader->before.offset)
		walk_on(&walk, MIN(place->offset >> 32, walk.rest.missed));
	for (size_t i = weft__gap_seek(gap, walk.rest.sequence); rc == 0 && i < gap->fill_count; i++)
		if (!uses_log_order(fetch, gap->fills[i].block) &&
		    gap->fills[i].block < recording_commit(&fetch->source->log) &&
		    gap->fills[i].end <= end) /* it is durable */
			rc = report_up_to(fetch, &walk, gap->fills[i].first) ?: add_fill(fetch, &walk, &gap->fills[i]);
	rc = rc ?: report_up_to(fetch, &walk, end);
	if (rc == 0)
		fetch->position->place = walk.after;
	return rc ?: BLOCK_IS_REPLACED;
}

/* ---- the latest messages ---- */

/* Skips the blocks that have no topic's latest message. */
static void skip_to_latest(struct replay_fetch *fetch)
{
	struct replay_position *position = fetch->position;
	uint64_t block = position->last_before;

	for (; fetch->latest != &fetch->source->latest.entries; fetch->latest = fetch->latest->next) {
		const struct latest_entry *entry = LATEST_ENTRY(fetch->latest);

		if (entry->after.block >= position->place.block &&
		    weft__replay_covers(fetch->request->query.pattern, entry->topic)) {
			block = MIN(block, entry->after.block);
			break;
		}
	}
	if (block > position->place.block)
		position->place = (struct replay_place){block, 0};
}

/* A report counts if no message has followed it. */
static bool is_latest(const struct replay_fetch *fetch, const struct block_reader *reader)
{
	const struct weft_topic_message *message = &reader->record.message;
	const struct latest_entry *entry = weft__latest_find(&fetch->source->latest, message->topic, false);

	if (message->missed && (!entry || replay_is_before(entry->after, reader->after)))
		entry = weft__latest_find(&fetch->source->latest, message->topic, true);
	return entry && entry->after.block == reader->after.block && entry->after.offset == reader->after.offset;
}

/* A replay that begins by skipping records has to be told of the losses among them that concern it. */
static int report_skipped(struct replay_fetch *fetch)
{
	const struct recording *log = &fetch->source->log;
	const struct replay_request *request = fetch->request;
	const struct latest_entry *latest = weft__latest_find(&fetch->source->latest, request->query.pattern, false);
	const struct replay_place place = fetch->position->place;
	const struct replay_mark *start = start_in(log, request);
	uint64_t from = latest ? latest->after.block : 0;
	bool is_own = has_id(log, request->query.position.recorder);

	if (request->flags & REPLAY_PEER || (is_own && request->query.serial != 1) ||
	    replay_is_before(weft__fetch_start(log, request).place, place))
		return 0;
	if (recording_is_incomplete(log) &&
	    (is_own || start ? log->downtime_end <= place.block : request->query.last || request->query.since_ns))
		return add_loss(fetch, WEFT_REPLAY_LOSS_DOWNTIME, 0, place);
	if (is_own || start || !request->query.last)
		return 0;
	if (log->loss_end > from)
		return add_loss(fetch, log->loss_reason, 0, place);
	return recording_start(log) > from ? add_loss(fetch, WEFT_REPLAY_LOSS_LOG, 0, place) : 0;
}

/* ---- blocks ---- */

static bool is_wanted(const struct replay_request *request, const char *topic)
{
	const struct replay_partitions *partitions = &request->partitions;

	return *topic && weft__replay_covers(request->query.pattern, topic) &&
	       (!partitions->count || partitions->count > 64 ||
		partitions->wanted >> replay_partition_of(topic, partitions->count) & 1);
}

static int add_record(struct replay_fetch *fetch, const struct block_reader *reader)
{
	const struct replay_record *record = &reader->record;
	bool is_peer = fetch->request->flags & REPLAY_PEER;
	const struct log_gap *gap;

	if (record->type != REPLAY_NOTE && !is_wanted(fetch->request, record->message.topic))
		return 0;
	fetch->age_ns = is_peer ? age_of(reader, &fetch->source->clock) : 0;
	if (reader->after.block < fetch->position->last_before)
		return record->type != REPLAY_NOTE && is_latest(fetch, reader)
			       ? add_entry(fetch, record->message, time_of(reader), reader->after)
			       : 0;
	if (record->note.kind == NOTE_MARK)
		return add_note(fetch, &record->note);
	if (record->note.kind == NOTE_LOSS)
		return add_loss(fetch, record->note.reason, time_of(reader), reader->after);
	if (record->note.kind == NOTE_DOWNTIME && !is_peer && reader->block->end > fetch->source->log.completion.before)
		return add_loss(fetch, WEFT_REPLAY_LOSS_DOWNTIME, time_of(reader), reader->after);
	if (record->type == REPLAY_LATE && uses_log_order(fetch, reader->after.block))
		return encode_entry(fetch, record->message, time_of(reader), reader->after, true);
	if (record->type == REPLAY_NOTE || (record->type == REPLAY_LATE && !is_peer))
		return 0;
	if (record->message.missed && record->message.missed != WEFT_TOPIC_MISSED_UNKNOWN && !is_peer &&
	    (gap = weft__gaps_find(&fetch->source->gaps, &record->message)) && gap->fill_count)
		return add_gap(fetch, reader, gap);
	return add_entry(fetch, record->message, time_of(reader), reader->after);
}

/* A long block takes several replies, which need not decode it from the start. */
static void resume(struct block_reader *reader, const struct replay_bookmark *bookmark, struct replay_place place)
{
	if (!bookmark || bookmark->place.block != reader->block->position || place.block != bookmark->place.block ||
	    bookmark->place.offset > MIN((uint32_t)place.offset, reader->in.left_bytes))
		return;
	reader->in.next += bookmark->place.offset;
	reader->in.left_bytes -= bookmark->place.offset;
	reader->after = bookmark->place;
	reader->fetched = bookmark->fetched;
}

static int add_block(struct replay_fetch *fetch, const struct recording_block *block)
{
	struct block_reader reader = read_block(fetch, block);
	struct replay_source *source = fetch->source;
	uint64_t from = fetch->position->place.block;
	int rc = 0;

	if (block->time_ns < fetch->position->since_ns)
		return 0;
	if (from < block->position &&
	    !replay_is_before(fetch->position->place, weft__recording_content_before(block))) {
		from = block->position; /* the missing part had nothing for this replay */
		fetch->position->place = (struct replay_place){from, 0};
	}
	if (block->position != from && source->on_damage && source->on_damage(source, from, block->position))
		return AWAITS_REPAIR;
	if (block->position != from)
		rc = add_loss(fetch, recording_loss_reason(&source->log, from, block->position), block->time_ns,
			      (struct replay_place){block->position, 0});
	resume(&reader, source->bookmark, fetch->position->place);
	while (rc == 0 && next_record(&reader)) {
		if (source->bookmark && reader.before.offset == (uint32_t)fetch->position->place.offset)
			*source->bookmark = (struct replay_bookmark){reader.before, reader.fetched};
		if (reader.after.offset > (uint32_t)fetch->position->place.offset && !is_too_old(fetch, &reader))
			rc = add_record(fetch, &reader);
	}
	return rc;
}

/* Another replica may have served a later position. But a cursor far beyond a current log is from a part that is lost. */
static uint64_t end_for(const struct replay_source *source, const struct replay_request *request, uint64_t position)
{
	const struct recording *log = &source->log;
	bool is_lost = request->query.serial == 1 && !source->is_behind && position > log->end + LAG_MAX_BYTES;

	return MAX(recording_commit(log), log->shared.id && !is_lost ? position : 0);
}

int weft__fetch(struct replay_source *source, const struct replay_request *request, struct replay_position *position,
		struct replay_buffer *out)
{
	struct replay_fetch fetch = {source, request,        position,
				     out,    out->len_bytes, .latest = source->latest.entries.next};
	struct recording *log = &source->log;
	struct recording_block block = {0};
	uint64_t end = end_for(source, request, position->place.block);
	uint64_t silent_flags = REPLAY_PEER | REPLAY_WAIT | (log->shared.id ? REPLAY_FOLLOWS : 0);
	int rc = report_skipped(&fetch);

	for (size_t cost = 0; rc == 0 && cost < SCAN_BYTES && position->place.block != end;
	     cost += BLOCK_COST_BYTES + block.records.left_bytes) {
		if (cost && source->deadline_ns && replay_now() >= source->deadline_ns)
			break;
		if (position->place.block < position->last_before)
			skip_to_latest(&fetch);
		rc = weft__block_cache_read(source->cache, log, position->place.block, &block);
		if (block.position >= end)
			block = (struct recording_block){end, end, .time_ns = UINT64_MAX};
		rc = rc ?: add_block(&fetch, &block);
		if (rc == 0)
			position->place = (struct replay_place){block.end, 0};
		rc = rc == BLOCK_IS_REPLACED ? 0 : rc;
	}
	if (position->place.block != end)
		return MIN(rc, 0);
	position->since_ns = 0;
	fetch.empty_bytes = out->len_bytes; /* so that the report fits */
	if (rc == 0 && source->is_behind && !(request->flags & silent_flags))
		rc = add_loss(&fetch, WEFT_REPLAY_LOSS_DOWNTIME, UINT64_MAX, position->place);
	return MIN(rc, 0);
}
