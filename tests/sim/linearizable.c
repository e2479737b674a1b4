/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The search of Wing and Gong (1993) with the memory of Lowe (2017): any operation may be next that was called before all others
 * that are left had returned, and no pair of a set of operations and a value is tried twice. A pair is remembered by 64 bits; a
 * collision could refuse a good history, and never pass a bad one.
 */
#include "linearizable.h"

#include <stdlib.h>
#include <sys/param.h>
#include <weft/assert.h>
#include <weft/hash.h>

struct set {
	uint64_t *slots;
	size_t count, capacity;
};

struct search {
	const struct operation *operations;
	unsigned int count;
	unsigned int *next; /* a ring of those that are left; `count` is its head */
	struct set tried;
};

static bool place(struct set *set, uint64_t key)
{
	size_t at = key % set->capacity;

	for (; set->slots[at]; at = (at + 1) % set->capacity)
		if (set->slots[at] == key)
			return false;
	set->slots[at] = key;
	set->count++;
	return true;
}

/* false: it was there. */
static bool add(struct set *set, uint64_t key)
{
	if (2 * set->count >= set->capacity) {
		struct set larger = {.capacity = MAX(1024, 4 * set->capacity)};

		larger.slots = calloc(larger.capacity, sizeof(*larger.slots));
		WEFT_ASSERT(larger.slots);
		for (size_t i = 0; i < set->capacity; i++)
			if (set->slots[i])
				place(&larger, set->slots[i]);
		free(set->slots);
		*set = larger;
	}
	return place(set, MAX(key, 1));
}

/* The register. false: it would have answered otherwise. */
static bool perform(const struct operation *operation, uint64_t *value)
{
	if (operation->type == OPERATION_GET)
		return operation->returned != OPERATION_UNANSWERED && operation->value == *value;
	if (operation->type == OPERATION_CAS && operation->expected != *value)
		return operation->refused;
	*value = operation->value;
	return !operation->refused;
}

static bool extend(struct search *search, uint64_t done, uint64_t value)
{
	uint64_t first_return = OPERATION_UNANSWERED;

	if (!add(&search->tried, weft_hash_u64(done + value)))
		return false;
	for (unsigned int *link = &search->next[search->count]; *link != search->count; link = &search->next[*link]) {
		unsigned int at = *link;
		const struct operation *operation = &search->operations[at];
		uint64_t after = value;

		if (operation->called > first_return)
			break;
		first_return = MIN(first_return, operation->returned);
		if (!perform(operation, &after))
			continue;
		*link = search->next[at];
		if (extend(search, done ^ weft_hash_u64(at + 1), after))
			return true;
		*link = at;
	}
	return first_return == OPERATION_UNANSWERED;
}

bool is_linearizable(const struct operation *operations, unsigned int count)
{
	struct search search = {.operations = operations,
				.count = count,
				.next = calloc(count + 1, sizeof(*search.next))};
	bool found;

	WEFT_ASSERT(search.next);
	for (unsigned int i = 0; i < count; i++)
		search.next[i] = i + 1;
	found = extend(&search, 0, 0);
	free(search.next);
	free(search.tried.slots);
	return found;
}
