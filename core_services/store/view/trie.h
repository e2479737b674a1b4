/* SPDX-License-Identifier: Apache-2.0 */
/*
 * An ordered set of versions, one for each key: a PATRICIA trie that branches on nibbles. Each change is one store of one
 * edge, so it is whole for readers at every instruction.
 */
#ifndef WEFT_VIEW_TRIE_H
#define WEFT_VIEW_TRIE_H

#include "view/heap.h"

#define TRIE_PREFETCH_MAX 16u

struct trie {
	struct heap *heap;
	_Atomic uint64_t *root;
};

struct trie_leaf {
	struct version *version;
	_Atomic uint64_t *slot;
};

/* NULL: there is none. */
struct version *weft__trie_find(struct trie trie, struct key key);
/* The same, with the edge to it, which stays that until a key is inserted or removed. */
struct trie_leaf weft__trie_locate(struct trie trie, struct key key);
/* The first whose key begins with prefix and is greater than `after`. Tombstones that are not wanted cost nothing. */
struct version *weft__trie_next(struct trie trie, struct key prefix, struct key after, bool tombstones);
/* Brings the ways to these keys into the cache, a level of all at a time. */
void weft__trie_prefetch(struct trie trie, const struct key *keys, size_t count);

/* A live one, whose key is not there. Keeps. -WEFT_ENOMEM. */
int weft__trie_insert(struct trie trie, const struct version *version);
/* These three: of a key that is there. */
void weft__trie_replace(struct trie trie, const struct version *version);
void weft__trie_replace_at(struct trie trie, _Atomic uint64_t *slot, const struct version *version);
void weft__trie_remove(struct trie trie, struct key key);

#endif
