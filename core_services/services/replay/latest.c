/* SPDX-License-Identifier: Apache-2.0 */
#include "replay/latest.h"

static uint64_t hash_of(const struct latest_index *index, const char *topic)
{
	return weft_hash_table_hash(&index->by_topic, topic, strlen(topic));
}

struct latest_entry *weft__latest_find(const struct latest_index *index, const char *topic, bool is_report)
{
	WEFT_HASH_FOR_EACH(node, &index->by_topic, hash_of(index, topic)) {
		struct latest_entry *entry = WEFT_CONTAINER_OF(node, struct latest_entry, node);

		if (entry->is_report == is_report && strcmp(entry->topic, topic) == 0)
			return entry;
	}
	return NULL;
}

static struct latest_entry *add_entry(struct latest_index *index, const char *topic, bool is_report)
{
	struct latest_entry *entry;

	if (!weft_hash_table_reserve(&index->by_topic, index->by_topic.count + 1) ||
	    !(entry = calloc(1, sizeof *entry + strlen(topic) + 1)))
		return NULL;
	memcpy(entry->topic, topic, strlen(topic) + 1);
	entry->is_report = is_report;
	weft_list_init(&entry->link);
	weft_hash_table_insert(&index->by_topic, &entry->node, hash_of(index, topic));
	return entry;
}

void weft__latest_init(struct latest_index *index, uint64_t key)
{
	*index = (struct latest_index){.by_topic.key = {key}};
	weft_list_init(&index->entries);
}

void weft__latest_fini(struct latest_index *index)
{
	weft__latest_trim(index, UINT64_MAX);
	weft_hash_table_fini(&index->by_topic, NULL);
}

static uint64_t time_of(const struct latest_entry *entry, const struct recording *log)
{
	return entry->time_ns +
	       (entry->is_fetched ? 0 : weft__recording_segment(log, entry->after.block)->correction_ns);
}

int weft__latest_add(struct latest_index *index, const struct recording *log, const struct recording_block *block)
{
	struct replay_input in = block->records;
	struct replay_record record;
	const struct recording_segment *segment = weft__recording_segment(log, block->position);
	uint64_t fetched_ns = 0;
	bool is_fetched = false;

	while (weft__replay_decode(&in, &record)) {
		const struct weft_topic_message *message = &record.message;
		struct latest_entry *entry;

		if (record.note.kind == NOTE_TIME) {
			fetched_ns = recording_time(segment, record.note.time);
			is_fetched = fetched_ns && !record.note.time.offset_ns;
		}
		if (!*message->topic)
			continue;
		entry = weft__latest_find(index, message->topic, message->missed);
		/* What fills a gap may be older than what is here. A publisher's own order needs no clock. */
		if (entry && (entry->publisher == message->publisher
				      ? message->sequence < entry->sequence
				      : (fetched_ns ? fetched_ns < time_of(entry, log) : record.type == REPLAY_LATE)))
			continue;
		if (!entry && !(entry = add_entry(index, message->topic, message->missed)))
			return weft__replay_no_memory();
		entry->after = (struct replay_place){block->position, block->records.left_bytes - in.left_bytes};
		entry->publisher = message->publisher;
		entry->sequence = message->sequence;
		entry->time_ns = fetched_ns ? fetched_ns - (is_fetched ? 0 : segment->correction_ns) : block->time_ns;
		entry->is_fetched = is_fetched;
		weft_list_remove(&entry->link);
		weft_list_push_back(&index->entries, &entry->link);
	}
	return 0;
}

void weft__latest_trim(struct latest_index *index, uint64_t position)
{
	WEFT_LIST_FOR_EACH(at, &index->entries) {
		if (LATEST_ENTRY(at)->after.block >= position)
			break;
		weft_hash_table_remove(&index->by_topic, &LATEST_ENTRY(at)->node);
		weft_list_remove(at);
		free(LATEST_ENTRY(at));
	}
}
