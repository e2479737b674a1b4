/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A set of directory slots that grows on demand. A zeroed one is empty.
 */
#ifndef WEFT_OVERLAY_BITMAP_H
#define WEFT_OVERLAY_BITMAP_H

#include <stdlib.h>
#include <string.h>
#include <weft/api.h>

#define NO_SLOT UINT32_MAX

struct weft__bitmap {
	uint64_t *words;
	uint32_t word_count;
	uint32_t count; /* of set bits */
};

/* Makes room for bits below bit_count. False without memory. */
static inline bool weft__bitmap_reserve(struct weft__bitmap *map, uint32_t bit_count)
{
	uint32_t word_count = (bit_count + 1023) / 1024 * 16;
	uint64_t *words;

	if (bit_count <= map->word_count * 64)
		return true;
	words = realloc(map->words, word_count * sizeof *words);
	if (!words)
		return false;
	memset(words + map->word_count, 0, (word_count - map->word_count) * sizeof *words);
	map->words = words;
	map->word_count = word_count;
	return true;
}

static inline bool weft__bitmap_has(const struct weft__bitmap *map, uint32_t bit)
{
	return bit / 64 < map->word_count && map->words[bit / 64] >> bit % 64 & 1;
}

/* Does nothing without memory. */
static inline void weft__bitmap_set(struct weft__bitmap *map, uint32_t bit)
{
	if (weft__bitmap_has(map, bit) || !weft__bitmap_reserve(map, bit + 1))
		return;
	map->words[bit / 64] |= UINT64_C(1) << bit % 64;
	map->count++;
}

static inline void weft__bitmap_clear(struct weft__bitmap *map, uint32_t bit)
{
	if (!weft__bitmap_has(map, bit))
		return;
	map->words[bit / 64] &= ~(UINT64_C(1) << bit % 64);
	map->count--;
}

/* The first set bit at or after from, or NO_SLOT. */
static inline uint32_t weft__bitmap_next(const struct weft__bitmap *map, uint32_t from)
{
	uint64_t mask = UINT64_MAX << from % 64;

	for (uint32_t i = from / 64; map->count && i < map->word_count; i++, mask = UINT64_MAX)
		if (map->words[i] & mask)
			return i * 64 + (uint32_t)__builtin_ctzll(map->words[i] & mask);
	return NO_SLOT;
}

static inline void weft__bitmap_fini(struct weft__bitmap *map)
{
	free(map->words);
	*map = (struct weft__bitmap){0};
}

#endif
