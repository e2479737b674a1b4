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
