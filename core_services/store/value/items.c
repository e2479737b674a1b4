/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A growing array of values with their keys.
 */
#include "value/items.h"

#include <stdlib.h>
#include <string.h>

static bool make_room(struct items *items)
{
	size_t room = items->room ? 2 * items->room : 8;
	struct item *at;

	if (items->count < items->room)
		return true;
	at = realloc(items->at, room * sizeof *at);
	if (!at)
		return false;
	items->at = at;
	items->room = room;
	return true;
}

struct item *weft__items_add(struct items *items, const char *key, unsigned int line, struct flaw *flaw)
{
	char *copy = NULL;

	if (!make_room(items) || (key && !(copy = strdup(key)))) {
		weft__flaw_no_memory(flaw);
		return NULL;
	}
	items->at[items->count] = (struct item){.key = copy, .line = line};
	return &items->at[items->count++];
}

static int by_key_and_line(const void *left, const void *right)
{
	const struct item *a = left, *b = right;
	int order = strcmp(a->key, b->key);

	return order ? order : (a->line > b->line) - (a->line < b->line);
}

bool weft__items_sort(struct items *items, struct flaw *flaw)
{
	if (items->count)
		qsort(items->at, items->count, sizeof *items->at, by_key_and_line);
	for (size_t i = 1; i < items->count; i++)
		if (strcmp(items->at[i - 1].key, items->at[i].key) == 0) {
			weft__flaw(flaw, "comes twice; the first is on line %u", items->at[i - 1].line);
			flaw->line = items->at[i].line;
			return weft__flaw_at_key(flaw, items->at[i].key);
		}
	return true;
}

const struct item *weft__items_seek(const struct items *items, const char *prefix, size_t len)
{
	size_t low = 0, high = items->count;

	while (low < high) {
		size_t middle = low + (high - low) / 2;

		if (strncmp(items->at[middle].key, prefix, len) < 0)
			low = middle + 1;
		else
			high = middle;
	}
	return low < items->count && strncmp(items->at[low].key, prefix, len) == 0 ? &items->at[low] : NULL;
}

void weft__items_free(struct items *items)
{
	for (size_t i = 0; i < items->count; i++) {
		free(items->at[i].key);
		weft_value_free(&items->at[i].value);
	}
	free(items->at);
	*items = (struct items){0};
}
