/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The writer's side of the trie. A branch has two edges at least. Recursion is no deeper than a key has nibbles.
 */
#include "view/trie.h"

#include <weft/errors.h>

static uint64_t get(const _Atomic uint64_t *slot)
{
	return atomic_load_explicit(slot, memory_order_relaxed);
}

static void set(_Atomic uint64_t *slot, uint64_t edge)
{
	/* Pairs with follow() in view.c: what an edge leads to is complete. */
	atomic_store_explicit(slot, edge, memory_order_release);
}

static bool is_branch(uint64_t edge)
{
	return edge_position(edge) != EDGE_LEAF;
}

static void *target(struct trie trie, uint64_t edge)
{
	return heap_at(trie.heap, edge_offset(edge));
}

static _Atomic uint64_t *slot_at(struct trie trie, uint64_t edge, unsigned int nibble)
{
	return &((struct branch *)target(trie, edge))->edges[nibble];
}

static _Atomic uint64_t *slot_toward(struct trie trie, uint64_t edge, struct key key)
{
	return slot_at(trie, edge, key_nibble(key, edge_position(edge)));
}

/* A branch's first edge from that nibble on, or 0. unwanted is EDGE_DEAD or 0. */
static uint64_t first_edge(struct trie trie, uint64_t edge, unsigned int nibble, uint64_t unwanted)
{
	for (; nibble < BRANCH_EDGES; nibble++) {
		uint64_t below = get(slot_at(trie, edge, nibble));

		if (below && !(below & unwanted))
			return below;
	}
	return 0;
}

/* The edge to the only leaf that may have the key, or to a branch of longer ones: a short key never has a long way. */
static _Atomic uint64_t *descend(struct trie trie, struct key key)
{
	_Atomic uint64_t *slot = trie.root;

	for (uint64_t edge; edge_position(edge = get(slot)) / 2 <= key.len_bytes;)
		slot = slot_toward(trie, edge, key);
	return slot;
}

struct trie_leaf weft__trie_locate(struct trie trie, struct key key)
{
	_Atomic uint64_t *slot = descend(trie, key);
	uint64_t edge = get(slot);
	struct version *version = target(trie, edge);
	bool found = edge && !is_branch(edge) && version->key_bytes == key.len_bytes &&
		     key_has_prefix(version_key(version), key);

	return (struct trie_leaf){found ? version : NULL, slot};
}

struct version *weft__trie_find(struct trie trie, struct key key)
{
	return weft__trie_locate(trie, key).version;
}

void weft__trie_prefetch(struct trie trie, const struct key *keys, size_t count)
{
	const _Atomic uint64_t *slots[TRIE_PREFETCH_MAX];

	for (size_t i = 0; i < count; i++)
		slots[i] = trie.root;
	for (size_t left = count; left;) {
		for (size_t i = 0; i < count; i++) {
			uint64_t edge = slots[i] ? get(slots[i]) : 0;

			if (is_branch(edge)) {
				slots[i] = slot_toward(trie, edge, keys[i]);
				__builtin_prefetch((const void *)slots[i]);
			} else if (slots[i]) {
				__builtin_prefetch(target(trie, edge));
				__builtin_prefetch(target(trie, edge + 64));
				slots[i] = NULL;
				left--;
			}
		}
	}
}

/* Of a trie that is not empty: a key that shares as long a beginning with this one as any. */
static struct key nearest(struct trie trie, struct key key)
{
	uint64_t edge = get(trie.root);

	while (is_branch(edge)) {
		uint64_t below = get(slot_toward(trie, edge, key));

		edge = below ? below : first_edge(trie, edge, 0, 0);
	}
	return version_key(target(trie, edge));
}

/* The first nibble in which they differ; one behind their end if they do not. */
static uint32_t fork_of(struct key a, struct key b)
{
	uint32_t at = 0;

	while (at < a.len_bytes && at < b.len_bytes && a.data[at] == b.data[at])
		at++;
	return 2 * at + (key_nibble(a, 2 * at) == key_nibble(b, 2 * at));
}

/* The edge below which the first key after this one is, or this one itself; or 0. */
static uint64_t seek(struct trie trie, struct key key, bool inclusive, uint64_t unwanted)
{
	struct key near = nearest(trie, key);
	uint32_t fork = fork_of(key, near);
	uint64_t edge = get(trie.root), next = 0;

	for (; edge_position(edge) <= fork; edge = get(slot_toward(trie, edge, key))) {
		uint64_t right = first_edge(trie, edge, key_nibble(key, edge_position(edge)) + 1, unwanted);

		if (right)
			next = right;
	}
	/* All that is below lies on the same side of the key as the nearest. */
	return edge && !(edge & unwanted) && key_compare(near, key) >= (inclusive ? 0 : 1) ? edge : next;
}

struct version *weft__trie_next(struct trie trie, struct key prefix, struct key after, bool tombstones)
{
	uint64_t unwanted = tombstones ? 0 : EDGE_DEAD;
	bool from_prefix = key_compare(after, prefix) < 0;
	uint64_t edge = get(trie.root) ? seek(trie, from_prefix ? prefix : after, from_prefix, unwanted) : 0;

	while (is_branch(edge))
		edge = first_edge(trie, edge, 0, unwanted);
	return edge && key_has_prefix(version_key(target(trie, edge)), prefix) ? target(trie, edge) : NULL;
}

/* Corrects EDGE_DEAD on the way to a key. */
static void mark(struct trie trie, _Atomic uint64_t *slot, struct key key)
{
	uint64_t edge = get(slot);

	if (!is_branch(edge))
		return;
	mark(trie, slot_toward(trie, edge, key), key);
	if (!first_edge(trie, edge, 0, EDGE_DEAD) != (bool)(edge & EDGE_DEAD))
		set(slot, edge ^ EDGE_DEAD);
}

int weft__trie_insert(struct trie trie, const struct version *version)
{
	struct key key = version_key(version), near = get(trie.root) ? nearest(trie, key) : key;
	uint64_t leaf = heap_offset(trie.heap, version), edge;
	uint32_t fork = fork_of(key, near);
	_Atomic uint64_t *slot = trie.root;
	struct branch *branch;

	for (; edge_position(edge = get(slot)) <= fork; slot = slot_toward(trie, edge, key))
		if (edge & EDGE_DEAD)
			set(slot, edge ^ EDGE_DEAD);
	if (!edge) {
		set(slot, leaf);
		return 0;
	}
	branch = weft__heap_take(trie.heap, sizeof *branch);
	if (!branch) {
		mark(trie, trie.root, key);
		return -WEFT_ENOMEM;
	}
	memset(branch, 0, sizeof *branch);
	set(&branch->edges[key_nibble(near, fork)], edge);
	set(&branch->edges[key_nibble(key, fork)], leaf);
	set(slot, heap_offset(trie.heap, branch) | (uint64_t)(fork + 1) << EDGE_POSITION_SHIFT);
	return 0;
}

void weft__trie_replace_at(struct trie trie, _Atomic uint64_t *slot, const struct version *version)
{
	uint64_t leaf = heap_offset(trie.heap, version) | (version->created ? 0 : EDGE_DEAD), edge = get(slot);

	set(slot, leaf);
	if ((edge ^ leaf) & EDGE_DEAD)
		mark(trie, trie.root, version_key(version));
}

void weft__trie_replace(struct trie trie, const struct version *version)
{
	weft__trie_replace_at(trie, descend(trie, version_key(version)), version);
}

/* A branch with one edge left gives way to that edge. */
static void collapse(struct trie trie, _Atomic uint64_t *slot)
{
	uint64_t edge = get(slot);
	unsigned int count = 0;

	for (unsigned int nibble = 0; nibble < BRANCH_EDGES; nibble++)
		count += get(slot_at(trie, edge, nibble)) != 0;
	if (count > 1)
		return;
	set(slot, first_edge(trie, edge, 0, 0));
	weft__heap_give(trie.heap, target(trie, edge));
}

void weft__trie_remove(struct trie trie, struct key key)
{
	_Atomic uint64_t *slot = trie.root, *above = NULL;
	uint64_t edge;

	for (; is_branch(edge = get(slot)); slot = slot_toward(trie, edge, key))
		above = slot;
	set(slot, 0);
	if (above)
		collapse(trie, above);
	if (!(edge & EDGE_DEAD))
		mark(trie, trie.root, key);
}
