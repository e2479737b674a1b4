/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Blocks of a view's memory, taken and given back in constant time.
 */
#ifndef WEFT_VIEW_HEAP_H
#define WEFT_VIEW_HEAP_H

#include "view/region.h"

#define HEAP_BINS 448u
/* Of blocks that are given back after one before it is used again: the time that a reader of it has. */
#define HEAP_QUARANTINE_BYTES (4u << 20)

/* Places and sizes are in units of 16 bytes; place 0 is none. */
struct heap {
	struct region region;
	uint32_t top;       /* nothing is in use from here on */
	uint32_t free_size; /* of all blocks in bins */
	struct {
		uint32_t first, last, size;
	} quarantine;
	uint64_t filled[HEAP_BINS / 64];
	uint32_t bins[HEAP_BINS];
};

/* Errors of weft__region_open. It ends with its region. */
int weft__heap_open(struct heap *heap, bool shared);
/* A few MiB at most, aligned to 8. NULL, with a sentence: -WEFT_ENOMEM. */
void *weft__heap_take(struct heap *heap, size_t len_bytes);
/* What a read that begins now cannot reach. */
void weft__heap_give(struct heap *heap, void *taken);

/* The free bytes below the top if none of those blocks holds len_bytes, and otherwise 0. */
uint64_t weft__heap_unusable_bytes(const struct heap *heap, size_t len_bytes);

static inline void *heap_at(const struct heap *heap, uint64_t offset)
{
	return heap->region.base + offset;
}

static inline uint64_t heap_offset(const struct heap *heap, const void *taken)
{
	return (uint64_t)((const char *)taken - heap->region.base);
}

#endif
