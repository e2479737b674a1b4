/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What the writer of a view and its readers agree on: a head, and a trie whose leaves are the latest versions of the keys.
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
	_Atomic uint32_t retired;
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

#endif
