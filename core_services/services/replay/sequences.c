/* SPDX-License-Identifier: Apache-2.0 */
#include "replay/sequences.h"

#include "replay/protocol.h"

static struct sequence_entry *find(const struct sequence_table *table, uint64_t publisher)
{
	struct weft_hash_node *node = weft_hash_table_first(&table->by_id, publisher);

	return node ? WEFT_CONTAINER_OF(node, struct sequence_entry, node) : NULL;
}

static void drop(struct sequence_table *table, struct sequence_entry *entry)
{
	weft_hash_table_remove(&table->by_id, &entry->node);
	weft_list_remove(&entry->link);
	free(entry);
}

void weft__sequences_init(struct sequence_table *table)
{
	*table = (struct sequence_table){0};
	weft_list_init(&table->entries);
}

void weft__sequences_fini(struct sequence_table *table)
{
	WEFT_LIST_FOR_EACH(at, &table->entries)
		drop(table, SEQUENCE_ENTRY(at));
	weft_hash_table_fini(&table->by_id, NULL);
}

uint64_t weft__sequences_get(const struct sequence_table *table, uint64_t publisher)
{
	const struct sequence_entry *entry = find(table, publisher);

	return entry ? entry->progress : 0;
}

static void make_room(struct sequence_table *table)
{
	WEFT_LIST_FOR_EACH(at, &table->entries) {
		struct sequence_entry *oldest = SEQUENCE_ENTRY(at);

		if (table->by_id.count < SEQUENCES_MAX || (table->needed_stamp && oldest->stamp >= table->needed_stamp))
			break;
		table->evicted_stamp = oldest->stamp;
		drop(table, oldest);
	}
}

int weft__sequences_advance(struct sequence_table *table, uint64_t publisher, uint64_t progress)
{
	struct sequence_entry *entry = find(table, publisher);

	if (entry) {
		weft_list_remove(&entry->link);
	} else {
		make_room(table);
		if (!weft_hash_table_reserve(&table->by_id, table->by_id.count + 1) ||
		    !(entry = calloc(1, sizeof *entry)))
			return weft__replay_no_memory();
		weft_hash_table_insert(&table->by_id, &entry->node, publisher);
	}
	weft_list_push_back(&table->entries, &entry->link);
	entry->stamp = table->stamp;
	if (progress > entry->progress)
		entry->progress = progress;
	return 0;
}

void weft__sequences_rewind(struct sequence_table *table, uint64_t publisher, uint64_t progress)
{
	struct sequence_entry *entry = find(table, publisher);

	if (entry && progress < entry->progress)
		entry->progress = progress;
}

void weft__sequences_remove(struct sequence_table *table, uint64_t publisher, uint64_t progress)
{
	struct sequence_entry *entry = find(table, publisher);

	if (entry && entry->progress <= progress)
		drop(table, entry);
}

struct weft_topic_message weft__sequences_due(uint64_t progress, const struct weft_topic_message *message)
{
	struct weft_topic_message report = {.topic = message->topic,
					    .publisher = message->publisher,
					    .sequence = progress / 2};

	WEFT_ASSERT(progress_after(message) > progress);
	if (!progress || message->sequence == report.sequence)
		return *message;
	if (message->sequence > report.sequence)
		report.missed = message->sequence - report.sequence;
	else
		report.missed = message->sequence + message->missed - report.sequence;
	return report;
}
