/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What the writer of a view and its readers agree on: a head, a trie whose leaves are the latest versions of the keys, and an
 * index that leads to most of them at once.
 */
#ifndef WEFT_VIEW_LAYOUT_H
#define WEFT_VIEW_LAYOUT_H

#include "view/version.h"

#include <stdatomic.h>

#define VIEW_MAGIC UINT64_C(0x7765697674666577) /* "weftview" */
#define VIEW_LAYOUT 1u
#define VIEW_SPAN_BYTES (UINT64_C(16) << 30) /* of addresses; the file grows into them */

struct view_head {
	uint64_t magic;
	uint32_t layout;
	_Atomic uint32_t index; /* 0, or its offset in buckets * INDEX_ORDERS + its order */
	_Atomic uint64_t valid_until_ns;
	_Atomic uint64_t root;
	_Atomic uint64_t revision; /* later versions belong to the open transaction */
	_Atomic uint64_t compacted;
	/* Counts of blocks. They are reclaimed in the order in which they were unlinked. */
	_Atomic uint64_t unlinked, reclaimed;
};

/*
 * An edge is 0, or has in its low bits the offset of a version or a branch. One to a branch has in its high bits 1 + the position of the
 * first nibble in which the keys below it differ: so a step down costs one load.
 */
#define EDGE_POSITION_SHIFT 48
#define EDGE_DEAD UINT64_C(1) /* all leaves below it are tombstones */
#define EDGE_LEAF UINT32_MAX  /* as a position: beyond all others */
#define BRANCH_EDGES 16u

struct branch {
	_Atomic uint64_t edges[BRANCH_EDGES];
};

_Static_assert(sizeof(struct view_head) == 64 && sizeof(struct version) == 40, "another layout needs another number");

static inline uint64_t edge_offset(uint64_t edge)
{
	return edge & ((UINT64_C(1) << EDGE_POSITION_SHIFT) - 8);
}

static inline uint32_t edge_position(uint64_t edge)
{
	return (uint32_t)(edge >> EDGE_POSITION_SHIFT) - 1;
}

/* Zeros follow its end, which is why a key has no NUL. */
static inline unsigned int key_nibble(struct key key, uint32_t position)
{
	unsigned int byte = position / 2 < key.len_bytes ? (uint8_t)key.data[position / 2] : 0;

	return byte >> (position & 1 ? 0 : 4) & 15;
}

#define INDEX_ORDERS 16u /* up to 4 MiB: a larger one would not be in the cache, and take too long to double */
#define BUCKET_ENTRIES 8u

/* An entry is 0, or has the hash of a key and the offset of its version. */
struct bucket {
	_Atomic uint64_t entries[BUCKET_ENTRIES];
};

_Static_assert(VIEW_SPAN_BYTES / sizeof(struct bucket) * INDEX_ORDERS - 1 <= UINT32_MAX &&
		       VIEW_SPAN_BYTES / 8 <= UINT32_MAX,
	       "the index and its entries reach all of a view");

static inline uint32_t index_buckets(unsigned int order)
{
	return 2u << order;
}

static inline uint32_t bucket_of(uint32_t hash, unsigned int order)
{
	return hash & (index_buckets(order) - 1);
}

static inline uint64_t entry_make(uint32_t hash, uint64_t offset)
{
	return offset / 8 << 32 | hash;
}

static inline uint32_t entry_hash(uint64_t entry)
{
	return (uint32_t)entry;
}

static inline uint64_t entry_offset(uint64_t entry)
{
	return (entry >> 32) * 8;
}

static inline uint64_t folded_product(uint64_t word)
{
	unsigned __int128 product = (unsigned __int128)word * UINT64_C(0x9e3779b97f4a7c15);

	return (uint64_t)product ^ (uint64_t)(product >> 64);
}

/* A word at a time; the last may overlap the one before. */
static inline uint32_t key_hash(struct key key)
{
	uint64_t hash = key.len_bytes, word = 0;

	for (size_t at = 0; at + sizeof word < key.len_bytes; at += sizeof word) {
		memcpy(&word, key.data + at, sizeof word);
		hash = folded_product(hash ^ word);
	}
	if (key.len_bytes >= sizeof word)
		memcpy(&word, key.data + key.len_bytes - sizeof word, sizeof word);
	else
		for (size_t at = 0; at < key.len_bytes; at++)
			word = word << 8 | (uint8_t)key.data[at];
	return (uint32_t)folded_product(hash ^ word);
}

#endif
