/* SPDX-License-Identifier: Apache-2.0 */
#include "events/store.h"

#include <stdlib.h>
#include <sys/param.h>
#include <weft/assert.h>

#define SCAN_MAX 65536 /* events for one page, so that a rare match does not hold up the worker */

int weft__event_store_init(struct event_store *store, size_t size_bytes)
{
	static const unsigned int eighths[EVENT_CLASSES] = {1, 1, 2, 4};

	*store = (struct event_store){0};
	for (int i = 0; i < EVENT_CLASSES; i++) {
		struct event_ring *ring = &store->rings[i];

		ring->capacity = size_bytes / 8 * eighths[i] / sizeof *ring->blocks;
		WEFT_ASSERT(ring->capacity >= 2);
		ring->blocks = malloc(ring->capacity * sizeof *ring->blocks);
		if (!ring->blocks) {
			weft__event_store_fini(store);
			return weft_set_error(WEFT_ENOMEM, "no memory for an event store of %zu bytes", size_bytes);
		}
	}
	return 0;
}

void weft__event_store_fini(struct event_store *store)
{
	for (int i = 0; i < EVENT_CLASSES; i++)
		free(store->rings[i].blocks);
	*store = (struct event_store){0};
}

static struct event_block *block_at(const struct event_ring *ring, uint64_t number)
{
	return &ring->blocks[number % ring->capacity];
}

void weft__event_store_put(struct event_store *store, const struct weft_event *event, uint64_t position)
{
	struct event_ring *ring = &store->rings[weft__event_class(event->type)];
	struct event_block *block = ring->end ? block_at(ring, ring->end - 1) : NULL;

	WEFT_ASSERT(position > ring->last);
	if (!block || block->used_bytes + weft__event_size(event) > sizeof block->data) {
		block = block_at(ring, ring->end++);
		if (ring->end - ring->first > ring->capacity) {
			ring->dropped = MAX(ring->dropped, block->last);
			ring->first++;
		}
		block->used_bytes = 0;
	}
	block->used_bytes += (uint32_t)weft__event_encode(event, position, block->data + block->used_bytes);
	block->last = ring->last = position;
	store->last = MAX(store->last, position);
}

void weft__event_store_append(struct event_store *store, const struct weft_event *event, uint64_t now_ns)
{
	weft__event_store_put(store, event, MAX(store->last + 1, now_ns));
}

static struct event_iterator start_of(const struct event_ring *ring, uint64_t block)
{
	return (struct event_iterator){ring, block, 0, block < ring->end ? (void *)block_at(ring, block)->data : NULL};
}

void weft__event_ring_advance(struct event_iterator *iterator)
{
	const struct event_block *block = block_at(iterator->ring, iterator->block);

	iterator->offset += (uint32_t)event_record_size(iterator->record);
	if (iterator->offset < block->used_bytes)
		iterator->record = (const void *)(block->data + iterator->offset);
	else
		*iterator = start_of(iterator->ring, iterator->block + 1);
}

struct event_iterator weft__event_ring_seek(const struct event_ring *ring, uint64_t after)
{
	uint64_t low = after < ring->last ? ring->first : ring->end, high = ring->end;
	struct event_iterator iterator;

	while (low < high) {
		uint64_t middle = (low + high) / 2;

		if (block_at(ring, middle)->last <= after)
			low = middle + 1;
		else
			high = middle;
	}
	for (iterator = start_of(ring, low); iterator.record && iterator.record->position <= after;)
		weft__event_ring_advance(&iterator);
	return iterator;
}

struct event_scan {
	const struct event_filter *filter;
	event_visible_fn *is_visible;
	void *user;
};

static bool is_wanted(const struct event_scan *scan, const struct event_record *record)
{
	return weft__event_filter_match(scan->filter, record) &&
	       (!scan->is_visible || scan->is_visible(record->text, scan->user));
}

/* The position just before the ring's latest `count` matches; 0 if its latest SCAN_MAX events have fewer. */
static uint64_t before_latest(const struct event_ring *ring, const struct event_scan *scan, uint64_t count)
{
	uint64_t block = ring->end, found = 0, scanned = 0;
	struct event_iterator at;

	while (found < count && block > ring->first && scanned < SCAN_MAX)
		for (at = start_of(ring, --block); at.block == block; weft__event_ring_advance(&at), scanned++)
			found += is_wanted(scan, at.record);
	if (found < count)
		return 0;
	for (at = start_of(ring, block); found > count; weft__event_ring_advance(&at))
		found -= is_wanted(scan, at.record);
	return at.record->position - 1;
}

static struct event_iterator *earliest(struct event_iterator *iterators)
{
	struct event_iterator *best = NULL;

	for (struct event_iterator *at = iterators; at < iterators + EVENT_CLASSES; at++)
		if (at->record && (!best || at->record->position < best->record->position))
			best = at;
	return best;
}

size_t weft__event_store_read(struct event_store *store, const struct events_read *read, uint64_t now_ns,
			      event_visible_fn *is_visible, void *user, struct events_page *page)
{
	const struct event_scan scan = {&read->filter, is_visible, user};
	unsigned int classes = weft__event_filter_classes(&read->filter);
	struct event_iterator iterators[EVENT_CLASSES] = {0}, *at;
	size_t len_bytes = sizeof *page;

	/* A new subscriber starts at a time by its own clock, which may be ahead of ours. */
	store->last = MAX(store->last, MIN(read->after, now_ns));
	*page = (struct events_page){.after = MIN(read->after, store->last),
				     .end = store->last,
				     .restarted = store->restarted};
	for (int i = 0; i < EVENT_CLASSES; i++) {
		uint64_t start = read->last && classes >> i & 1 ? before_latest(&store->rings[i], &scan, read->last)
								: 0;

		page->after = MAX(page->after, start);
	}
	for (int i = 0; i < EVENT_CLASSES; i++) {
		if (!(classes >> i & 1))
			continue;
		iterators[i] = weft__event_ring_seek(&store->rings[i], page->after);
		page->dropped[i] = store->rings[i].dropped;
	}
	page->next = page->after;
	for (int scanned = 0; (at = earliest(iterators)); scanned++) {
		/* Damaged files can give two classes one position. */
		bool is_new = at->record->position > page->next;
		size_t size = is_new && is_wanted(&scan, at->record) ? event_record_size(at->record) : 0;

		if (scanned == SCAN_MAX || len_bytes + size > EVENTS_PAGE_MAX)
			return len_bytes;
		memcpy((char *)page + len_bytes, at->record, size);
		len_bytes += size;
		page->next = at->record->position;
		weft__event_ring_advance(at);
	}
	page->next = store->last;
	return len_bytes;
}
