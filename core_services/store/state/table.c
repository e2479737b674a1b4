/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Sorted arrays.
 */
#include "state/table.h"

#include <stdlib.h>
#include <string.h>
#include <weft/errors.h>

static void *checked(void *memory, size_t len_bytes)
{
	if (!memory)
		weft_set_error(WEFT_ENOMEM,
			       "cannot allocate %zu bytes for the replicated state: give the member more memory",
			       len_bytes);
	return memory;
}

void *weft__state_allocate(size_t len_bytes)
{
	return checked(calloc(1, len_bytes), len_bytes);
}

void *weft__state_reserve(void *array, size_t *capacity, size_t count, size_t item_bytes)
{
	if (count <= *capacity)
		return array;
	array = checked(realloc(array, 2 * count * item_bytes), 2 * count * item_bytes);
	if (array)
		*capacity = 2 * count;
	return array;
}

/* How many rows have this id or a lower one. */
static size_t rank(const struct table *table, uint64_t id)
{
	size_t low = 0, count = table->count;

	for (; count > 1; count -= count / 2)
		low += table->rows[low + count / 2].id <= id ? count / 2 : 0;
	return low + (count && table->rows[low].id <= id);
}

void *weft__table_find(const struct table *table, uint64_t id)
{
	size_t at = rank(table, id);

	return at && table->rows[at - 1].id == id ? table->rows[at - 1].thing : NULL;
}

void *weft__table_next(const struct table *table, uint64_t after)
{
	size_t at = rank(table, after);

	return at < table->count ? table->rows[at].thing : NULL;
}

int weft__table_add(struct table *table, uint64_t id, void *thing)
{
	size_t at = rank(table, id);
	struct table_row *rows = weft__state_reserve(table->rows, &table->capacity, table->count + 1, sizeof *rows);

	if (!rows)
		return -WEFT_ENOMEM;
	memmove(rows + at + 1, rows + at, (table->count++ - at) * sizeof *rows);
	rows[at] = (struct table_row){id, thing};
	table->rows = rows;
	return 0;
}

void weft__table_remove(struct table *table, uint64_t id)
{
	size_t at = rank(table, id);

	memmove(table->rows + at - 1, table->rows + at, (table->count-- - at) * sizeof *table->rows);
}
