/* SPDX-License-Identifier: Apache-2.0 */
#include "replay/gaps.h"

#include <sys/param.h>

void weft__gaps_init(struct gap_index *index)
{
	*index = (struct gap_index){0};
	weft_list_init(&index->gaps);
}

void weft__gaps_fini(struct gap_index *index)
{
	weft__gaps_trim(index, UINT64_MAX);
	weft_hash_table_fini(&index->by_publisher, NULL);
}

int weft__gaps_add(struct gap_index *index, const struct weft_topic_message *report, uint64_t block)
{
	struct log_gap *gap;

	WEFT_ASSERT(report->missed && report->missed != WEFT_TOPIC_MISSED_UNKNOWN);
	if (!weft_hash_table_reserve(&index->by_publisher, index->by_publisher.count + 1) ||
	    !(gap = calloc(1, sizeof *gap)))
		return weft__replay_no_memory();
	/* A place can count only so many late messages. */
	gap->range = (struct gap_range){report->sequence, report->sequence + MIN(report->missed, UINT32_MAX), block};
	weft_hash_table_insert(&index->by_publisher, &gap->node, report->publisher);
	weft_list_push_back(&index->gaps, &gap->link);
	return 0;
}

struct log_gap *weft__gaps_find(const struct gap_index *index, const struct weft_topic_message *message)
{
	WEFT_HASH_FOR_EACH(node, &index->by_publisher, message->publisher) {
		struct log_gap *gap = WEFT_CONTAINER_OF(node, struct log_gap, node);

		if (gap->range.first <= message->sequence && message->sequence < gap->range.end)
			return gap;
	}
	return NULL;
}

size_t weft__gap_seek(const struct log_gap *gap, uint64_t sequence)
{
	size_t low = 0, high = gap->fill_count;

	while (low < high) {
		size_t middle = low + (high - low) / 2;

		if (gap->fills[middle].end > sequence)
			high = middle;
		else
			low = middle + 1;
	}
	return low;
}

int weft__gaps_fill(struct gap_index *index, const struct weft_topic_message *message, uint64_t block)
{
	struct log_gap *gap = weft__gaps_find(index, message);
	size_t i = gap ? weft__gap_seek(gap, message->sequence) : 0;

	if (!gap || (i < gap->fill_count && gap->fills[i].first <= message->sequence))
		return 0;
	if (i > 0 && gap->fills[i - 1].end == message->sequence && gap->fills[i - 1].block == block) {
		gap->fills[i - 1].end++;
		return 1;
	}
	if (gap->fill_count == gap->capacity) {
		struct gap_range *more = reallocarray(gap->fills, 2 * gap->capacity + 1, sizeof *more);

		if (!more)
			return weft__replay_no_memory();
		gap->fills = more;
		gap->capacity = 2 * gap->capacity + 1;
	}
	memmove(gap->fills + i + 1, gap->fills + i, (gap->fill_count++ - i) * sizeof *gap->fills);
	gap->fills[i] = (struct gap_range){message->sequence, message->sequence + 1, block};
	return 1;
}

static void drop(struct gap_index *index, struct log_gap *gap)
{
	weft_hash_table_remove(&index->by_publisher, &gap->node);
	weft_list_remove(&gap->link);
	free(gap->fills);
	free(gap);
}

void weft__gaps_truncate(struct gap_index *index, uint64_t position)
{
	WEFT_LIST_FOR_EACH(at, &index->gaps) {
		struct log_gap *gap = WEFT_CONTAINER_OF(at, struct log_gap, link);
		size_t kept = 0;

		for (size_t i = 0; i < gap->fill_count; i++)
			if (gap->fills[i].block < position)
				gap->fills[kept++] = gap->fills[i];
		gap->fill_count = kept;
		if (gap->range.block >= position)
			drop(index, gap);
	}
}

void weft__gaps_trim(struct gap_index *index, uint64_t position)
{
	WEFT_LIST_FOR_EACH(at, &index->gaps) {
		struct log_gap *gap = WEFT_CONTAINER_OF(at, struct log_gap, link);

		if (gap->range.block >= position)
			break;
		drop(index, gap);
	}
}
