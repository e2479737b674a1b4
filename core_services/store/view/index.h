/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A hash table that takes readers past the trie, to the latest version of a live key. It may lack any key, and they go down the trie then.
 * So it never probes, chains or fails, and keys that are chosen to collide cost no more than they would without it.
 */
#ifndef WEFT_VIEW_INDEX_H
#define WEFT_VIEW_INDEX_H

#include "view/heap.h"

/* All zeros: it has no buckets yet. It ends with its heap. */
struct index {
	void *block;
	struct bucket *buckets; /* within it, each in one cache line */
	unsigned int order;
};

/* Grows toward room for so many keys, if there is memory. It does not shrink, but goes with the last key. */
void weft__index_fit(struct index *index, struct heap *heap, uint64_t keys);
/* A key's latest version has become another; one of them may be NULL. Before `from` is given back, or `to` committed. */
void weft__index_follow(struct index *index, const struct heap *heap, const struct version *from,
			const struct version *to);
void weft__index_prefetch(const struct index *index, struct key key);

#endif
