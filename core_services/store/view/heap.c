/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Segregated fit with boundary tags, after TLSF (Masmano and others, 2004). Free neighbours merge at once, so what values of one size
 * have left serves those of any other.
 */
#include "view/heap.h"

#define UNIT_BYTES 16u

/* A free one has its size again in its last four bytes. */
struct block {
	uint32_t size : 30, free : 1, follows_free : 1;
	uint32_t next; /* in its bin, or in quarantine */
	uint32_t prev; /* in its bin; what is taken begins here */
};

#define HEAD_BYTES offsetof(struct block, prev)

_Static_assert(VIEW_SPAN_BYTES / UNIT_BYTES <= 1u << 30, "any block's size fits");

static struct block *block_at(const struct heap *heap, uint32_t place)
{
	return heap_at(heap, (uint64_t)place * UNIT_BYTES);
}

static uint32_t *size_before(const struct heap *heap, uint32_t place)
{
	return (uint32_t *)block_at(heap, place) - 1;
}

/* Sixteen for each power of two. */
static unsigned int bin_of(uint32_t size)
{
	unsigned int shift = 27 - (unsigned int)__builtin_clz(size | 16);

	return 16 * shift + (size >> shift);
}

static void add_free(struct heap *heap, uint32_t place, uint32_t size)
{
	unsigned int bin = bin_of(size);

	*block_at(heap, place) = (struct block){.size = size, .free = true, .next = heap->bins[bin]};
	*size_before(heap, place + size) = size;
	block_at(heap, place + size)->follows_free = true;
	if (heap->bins[bin])
		block_at(heap, heap->bins[bin])->prev = place;
	heap->bins[bin] = place;
	heap->free_size += size;
	heap->filled[bin / 64] |= UINT64_C(1) << bin % 64;
}

/* Returns its size. */
static uint32_t remove_free(struct heap *heap, uint32_t place)
{
	const struct block *block = block_at(heap, place);
	unsigned int bin = bin_of(block->size);

	if (block->next)
		block_at(heap, block->next)->prev = block->prev;
	if (block->prev)
		block_at(heap, block->prev)->next = block->next;
	else
		heap->bins[bin] = block->next;
	if (!heap->bins[bin])
		heap->filled[bin / 64] &= ~(UINT64_C(1) << bin % 64);
	heap->free_size -= block->size;
	return block->size;
}

static uint32_t find_free(const struct heap *heap, uint32_t size)
{
	unsigned int bin = bin_of(size);

	if (heap->bins[bin] && block_at(heap, heap->bins[bin])->size >= size)
		return heap->bins[bin];
	for (bin++; bin < HEAP_BINS; bin = (bin | 63) + 1) {
		uint64_t filled = heap->filled[bin / 64] >> bin % 64;

		if (filled)
			return heap->bins[bin + (unsigned int)__builtin_ctzll(filled)];
	}
	return 0;
}

int weft__heap_open(struct heap *heap, bool shared)
{
	*heap = (struct heap){.top = sizeof(struct view_head) / UNIT_BYTES};
	return weft__region_open(&heap->region, shared);
}

static uint32_t size_for(size_t len_bytes)
{
	return (uint32_t)((HEAD_BYTES + len_bytes + UNIT_BYTES - 1) / UNIT_BYTES);
}

uint64_t weft__heap_unusable_bytes(const struct heap *heap, size_t len_bytes)
{
	return find_free(heap, size_for(len_bytes)) ? 0 : (uint64_t)heap->free_size * UNIT_BYTES;
}

void *weft__heap_take(struct heap *heap, size_t len_bytes)
{
	uint32_t size = size_for(len_bytes);
	uint32_t place = find_free(heap, size);

	if (place) {
		uint32_t rest = remove_free(heap, place) - size;

		if (rest)
			add_free(heap, place + size, rest);
		else
			block_at(heap, place + size)->follows_free = false;
	} else {
		size_t end_bytes = ((size_t)heap->top + size) * UNIT_BYTES;

		if (end_bytes > heap->region.usable_bytes && weft__region_grow(&heap->region, end_bytes))
			return NULL;
		place = heap->top;
		heap->top += size;
	}
	*block_at(heap, place) = (struct block){.size = size};
	return (char *)block_at(heap, place) + HEAD_BYTES;
}

static void merge(struct heap *heap, uint32_t place)
{
	uint32_t end = place + block_at(heap, place)->size;

	if (block_at(heap, place)->follows_free)
		place -= remove_free(heap, place - *size_before(heap, place));
	if (end == heap->top) {
		heap->top = place;
		return;
	}
	if (block_at(heap, end)->free)
		end += remove_free(heap, end);
	add_free(heap, place, end - place);
}

static void count(_Atomic uint64_t *counter)
{
	/* Pairs with weft__view_begin: who sees a block counted as unlinked finds no way to it. */
	atomic_store_explicit(counter, atomic_load_explicit(counter, memory_order_relaxed) + 1, memory_order_release);
}

/* With ThreadSanitizer, gcc refuses a fence that it has inlined. */
static __attribute__((noinline)) void reclaim_first(struct heap *heap)
{
	uint32_t place = heap->quarantine.first;
	const struct block *block = block_at(heap, place);

	heap->quarantine.first = block->next;
	heap->quarantine.size -= block->size;
	__builtin_prefetch(block_at(heap, block->next));
	count(&heap->region.head->reclaimed);
	/* Pairs with the fence of weft__view_end: who has read what is written to the block from now on sees the count. */
	atomic_thread_fence(memory_order_release);
	merge(heap, place);
}

void weft__heap_give(struct heap *heap, void *taken)
{
	uint32_t place = (uint32_t)(heap_offset(heap, taken) / UNIT_BYTES);
	uint32_t limit = heap->region.fd >= 0 ? HEAP_QUARANTINE_BYTES / UNIT_BYTES : 0;

	if (heap->quarantine.first)
		block_at(heap, heap->quarantine.last)->next = place;
	else
		heap->quarantine.first = place;
	heap->quarantine.last = place;
	heap->quarantine.size += block_at(heap, place)->size;
	count(&heap->region.head->unlinked);
	while (heap->quarantine.size > limit)
		reclaim_first(heap);
}
