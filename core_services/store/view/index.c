/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The writer's side of the index. An entry has its key's hash, so that doubling is one pass that looks at no key.
 */
#include "view/index.h"

#define KEYS_PER_BUCKET 4u /* at most; one key in a hundred finds no room then */

static uint64_t get(const _Atomic uint64_t *slot)
{
	return atomic_load_explicit(slot, memory_order_relaxed);
}

static bool replace(struct bucket *bucket, uint64_t from, uint64_t to)
{
	for (unsigned int i = 0; i < BUCKET_ENTRIES; i++) {
		if (get(&bucket->entries[i]) == from) {
			/* Pairs with follow() in view.c: what an entry leads to is complete. */
			atomic_store_explicit(&bucket->entries[i], to, memory_order_release);
			return true;
		}
	}
	return false;
}

/* Each bucket of `to` that an entry of `from` can come to has no others. */
static void split(const struct index *from, struct index *to)
{
	uint32_t count = index_buckets(from->order);

	for (uint32_t at = 0; at < count; at++) {
		for (unsigned int i = 0; i < BUCKET_ENTRIES; i++) {
			uint64_t entry = get(&from->buckets[at].entries[i]);

			atomic_init(&to->buckets[at | (entry_hash(entry) & count)].entries[i], entry);
		}
	}
}

static void change_to(struct index *index, struct heap *heap, struct index next)
{
	uint64_t line = next.block ? heap_offset(heap, next.buckets) / sizeof(struct bucket) : 0;

	/* Pairs with consult_index() in view.c. */
	atomic_store_explicit(&heap->region.head->index, (uint32_t)(line * INDEX_ORDERS + next.order),
			      memory_order_release);
	if (index->block)
		weft__heap_give(heap, index->block);
	*index = next;
}

static void grow(struct index *index, struct heap *heap)
{
	struct index next = {.order = index->block ? index->order + 1 : 0};
	size_t len_bytes = index_buckets(next.order) * sizeof(struct bucket);
	uint64_t line;

	next.block = weft__heap_take(heap, len_bytes + sizeof(struct bucket));
	if (!next.block)
		return;
	line = heap_offset(heap, next.block) / sizeof(struct bucket) + 1;
	next.buckets = memset(heap_at(heap, line * sizeof(struct bucket)), 0, len_bytes);
	if (index->block)
		split(index, &next);
	change_to(index, heap, next);
}

void weft__index_fit(struct index *index, struct heap *heap, uint64_t keys)
{
	if (!keys)
		change_to(index, heap, (struct index){0});
	else if (!index->block ||
		 (keys > (uint64_t)KEYS_PER_BUCKET * index_buckets(index->order) && index->order + 1 < INDEX_ORDERS))
		grow(index, heap);
}

static uint64_t entry_of(const struct heap *heap, uint32_t hash, const struct version *version)
{
	return version_is_live(version) ? entry_make(hash, heap_offset(heap, version)) : 0;
}

void weft__index_follow(struct index *index, const struct heap *heap, const struct version *from,
			const struct version *to)
{
	uint32_t hash = key_hash(version_key(to ? to : from));
	uint64_t entry = entry_of(heap, hash, to);
	struct bucket *bucket;

	if (!index->block)
		return;
	bucket = &index->buckets[bucket_of(hash, index->order)];
	if (!replace(bucket, entry_of(heap, hash, from), entry))
		replace(bucket, 0, entry);
}

void weft__index_prefetch(const struct index *index, struct key key)
{
	if (index->block)
		__builtin_prefetch(&index->buckets[bucket_of(key_hash(key), index->order)], 1);
}
