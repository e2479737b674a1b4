/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A queue in a ring of a power of 2.
 */
#include "path/recovery/sent.h"

#include <stdlib.h>
#include <weft/assert.h>

_Static_assert(sizeof(struct weft__sent) == 32, "two share a cache line");
_Static_assert(WEFT__SENT_MAX <= UINT16_MAX, "a run fits into its field");

static __attribute__((noinline, cold)) bool grow(struct weft__sent_queue *queue)
{
	uint32_t size = queue->size ? 2 * queue->size : WEFT__SENT_FIRST;
	struct weft__sent *slots;

	if (size > WEFT__SENT_MAX)
		return false;
	slots = malloc(size * sizeof *slots);
	if (!slots)
		return false;
	for (uint32_t at = queue->head; at != queue->tail; at++)
		slots[at & (size - 1)] = *weft__sent_at(queue, at);
	free(queue->slots);
	queue->slots = slots;
	queue->size = size;
	return true;
}

static bool has_slot(const struct weft__sent_queue *queue, uint32_t count)
{
	return queue->size - (queue->tail - queue->head) >= count;
}

/* Drops the oldest entries that are no longer in flight, until there is space. */
static void forget(struct weft__sent_queue *queue, uint32_t count, bool lost_too)
{
	while (!has_slot(queue, count) && queue->head != queue->oldest_in_flight) {
		if (weft__sent_at(queue, queue->head)->state == WEFT__SENT_LOST && !lost_too)
			break;
		queue->head += weft__sent_at(queue, queue->head)->run;
	}
}

static __attribute__((noinline)) bool make_space(struct weft__sent_queue *queue, uint32_t count)
{
	forget(queue, count, queue->size >= WEFT__SENT_REMEMBERED);
	while (!has_slot(queue, count) && grow(queue))
		;
	forget(queue, count, true);
	return has_slot(queue, count);
}

bool weft__sent_reserve(struct weft__sent_queue *queue, uint32_t count)
{
	return has_slot(queue, count) || make_space(queue, count);
}

struct weft__sent *weft__sent_push(struct weft__sent_queue *queue)
{
	WEFT_ASSERT(has_slot(queue, 1));
	return weft__sent_at(queue, queue->tail++);
}

uint32_t weft__sent_find(const struct weft__sent_queue *queue, uint64_t number)
{
	uint32_t first = queue->head, count = queue->tail - queue->head;

	/* Where few are in flight it is mostly one of these two. */
	if (!count || number <= weft__sent_at(queue, first)->number)
		return first;
	if (queue->oldest_in_flight != queue->tail && number == weft__sent_at(queue, queue->oldest_in_flight)->number)
		return queue->oldest_in_flight;
	while (count) {
		uint32_t half = count / 2;

		if (weft__sent_at(queue, first + half)->number < number) {
			first += half + 1;
			count -= half + 1;
		} else {
			count = half;
		}
	}
	return first;
}

struct weft__sent *weft__sent_oldest(const struct weft__sent_queue *queue)
{
	return queue->oldest_in_flight == queue->tail ? NULL : weft__sent_at(queue, queue->oldest_in_flight);
}

void weft__sent_drop(struct weft__sent_queue *queue)
{
	free(queue->slots);
	*queue = (struct weft__sent_queue){0};
}
