/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The slow paths of a stream's queue.
 */
#include "topic/queue.h"

#include <stdlib.h>

bool weft__topic_queue_reserve(struct topic_queue *queue)
{
	if (queue->entries)
		return true;
	queue->entries = malloc(TOPIC_QUEUE_ENTRIES * sizeof *queue->entries + TOPIC_QUEUE_RING_BYTES);
	if (!queue->entries)
		return false;
	queue->ring = (uint8_t *)(queue->entries + TOPIC_QUEUE_ENTRIES);
	return true;
}

void weft__topic_queue_free(struct topic_queue *queue)
{
	weft__topic_queue_trim(queue, UINT64_MAX);
	free(queue->entries);
	*queue = (struct topic_queue){0};
}

void weft__topic_queue_trim(struct topic_queue *queue, uint64_t sequence)
{
	while (queue->count && topic_queue_at(queue, 0)->sequence < sequence)
		topic_queue_pop(queue);
}

const struct topic_entry *weft__topic_queue_search(const struct topic_queue *queue, uint64_t sequence)
{
	uint32_t low = 0, high = queue->count;

	while (low < high) {
		uint32_t middle = (low + high) / 2;

		if (topic_queue_at(queue, middle)->sequence < sequence)
			low = middle + 1;
		else
			high = middle;
	}
	return low < queue->count ? topic_queue_at(queue, low) : NULL;
}

void weft__topic_queue_release(struct topic_queue *queue, const struct topic_entry *entry)
{
	if (topic_entry_is_spilled(entry)) {
		queue->spilled--;
		queue->budget->spilled_bytes -= entry->len_bytes;
		free(entry->spilled);
		return;
	}
	queue->budget->loans--;
	queue->budget->bytes -= entry->len_bytes;
	weft_loan_release(entry->loan);
}

void weft__topic_queue_spill(struct topic_queue *queue)
{
	for (uint32_t i = 0; i < queue->count && queue->spilled < queue->loans; i++) {
		struct topic_entry *entry = topic_queue_at(queue, i);
		void *copy;

		if (!entry->loan || topic_entry_is_spilled(entry) || entry->len_bytes > TOPIC_QUEUE_LOAN_BYTES)
			continue;
		copy = malloc(entry->len_bytes);
		if (!copy)
			return;
		memcpy(copy, weft_loan_data(entry->loan), entry->len_bytes);
		weft__topic_queue_release(queue, entry);
		entry->spilled = copy;
		entry->offset = TOPIC_SPILLED;
		queue->spilled++;
		queue->budget->spilled_bytes += entry->len_bytes;
	}
}

void weft__topic_queue_restore(struct topic_queue *queue, const struct topic_entry *entry, struct weft_loan *loan)
{
	memcpy(weft_loan_data(loan), entry->spilled, entry->len_bytes);
	weft__topic_queue_release(queue, entry);
	queue->entries[entry - queue->entries] = (struct topic_entry){entry->sequence, {loan}, 0, entry->len_bytes};
	queue->budget->loans++;
	queue->budget->bytes += entry->len_bytes;
}
