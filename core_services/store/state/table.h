/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Things by number, in a sorted array: for sessions and leases, which are limited, and seldom come or go. All zeros is an empty one.
 */
#ifndef WEFT_STATE_TABLE_H
#define WEFT_STATE_TABLE_H

#include <stddef.h>
#include <stdint.h>

struct table {
	struct table_row {
		uint64_t id;
		void *thing;
	} * rows;
	size_t count, capacity;
};

/* NULL: there is none. */
void *weft__table_find(const struct table *table, uint64_t id);
/* The one with the lowest id above `after`. */
void *weft__table_next(const struct table *table, uint64_t after);
/* Of an id that is not there. -WEFT_ENOMEM. */
int weft__table_add(struct table *table, uint64_t id, void *thing);
/* Of one that is. */
void weft__table_remove(struct table *table, uint64_t id);

/* Of any array from malloc: the same with room for count items, or NULL and a sentence. count is not 0. */
void *weft__state_reserve(void *array, size_t *capacity, size_t count, size_t item_bytes);
/* Zeroed; or NULL and a sentence. */
void *weft__state_allocate(size_t len_bytes);

#endif
