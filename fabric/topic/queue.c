/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The slow paths of a stream's queue.
 */
#include "topic/queue.h"

#include <stdlib.h>
#include <sys/mman.h>
#include <unistd.h>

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

void weft__topic_queue_truncate(struct topic_queue *queue, uint32_t count)
{
	while (queue->count > count) {
		const struct topic_entry *entry = topic_queue_at(queue, --queue->count);

		if (!entry->loan)
			queue->write_offset = entry->offset;
		topic_queue_discard(queue, entry);
	}
}

static void release_range(uint8_t *start, size_t len_bytes)
{
	size_t page_bytes = (size_t)sysconf(_SC_PAGESIZE), skipped_bytes = -(uintptr_t)start % page_bytes;

	if (len_bytes >= skipped_bytes + page_bytes)
		madvise(start + skipped_bytes, (len_bytes - skipped_bytes) / page_bytes * page_bytes, MADV_DONTNEED);
}

/* From one offset of a ring around to another; all of it if they are equal. */
static void release_around(void *ring, size_t size_bytes, size_t from, size_t to)
{
	release_range((uint8_t *)ring + from, (from < to ? to : size_bytes) - from);
	if (from >= to)
		release_range(ring, to);
}

void weft__topic_queue_release_pages(struct topic_queue *queue)
{
	const size_t entry_bytes = sizeof *queue->entries;
	uint32_t first = 0;

	WEFT_ASSERT(queue->entries && queue->count < TOPIC_QUEUE_ENTRIES);
	while (first < queue->count && topic_queue_at(queue, first)->loan)
		first++;
	release_around(queue->ring, TOPIC_QUEUE_RING_BYTES, queue->write_offset,
		       first < queue->count ? topic_queue_at(queue, first)->offset : queue->write_offset);
	release_around(queue->entries, TOPIC_QUEUE_ENTRIES * entry_bytes,
		       (queue->head + queue->count) % TOPIC_QUEUE_ENTRIES * entry_bytes,
		       queue->head % TOPIC_QUEUE_ENTRIES * entry_bytes);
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
		queue->spilled_bytes -= entry->len_bytes;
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
		queue->spilled_bytes += entry->len_bytes;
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
