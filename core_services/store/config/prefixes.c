/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A table of prefixes.
 */
#include "config/prefixes.h"

#include <stdlib.h>
#include <weft/errors.h>
#include <weft/random.h>

struct prefix {
	struct weft_hash_node node;
	struct weft_list entries;
	size_t len_bytes;
	char data[];
};

static struct prefix *find(const struct prefixes *table, struct key key)
{
	if (key.len_bytes > KEY_MAX_BYTES || !table->of_length[key.len_bytes])
		return NULL;
	WEFT_HASH_FOR_EACH(node, &table->by_bytes, weft_hash_table_hash(&table->by_bytes, key.data, key.len_bytes)) {
		struct prefix *prefix = WEFT_CONTAINER_OF(node, struct prefix, node);

		if (key_compare(key, (struct key){prefix->data, prefix->len_bytes}) == 0)
			return prefix;
	}
	return NULL;
}

static struct prefix *make(struct prefixes *table, struct key key)
{
	struct weft_hash_table *by_bytes = &table->by_bytes;
	struct prefix *prefix = malloc(sizeof *prefix + key.len_bytes);

	if (!prefix || !weft_hash_table_reserve(by_bytes, by_bytes->count + 1)) {
		free(prefix);
		return NULL;
	}
	if (!by_bytes->count)
		(void)weft_random_system(&by_bytes->key[0]); /* without, it is only slower for hostile prefixes */
	prefix->len_bytes = key.len_bytes;
	memcpy(prefix->data, key.data, key.len_bytes);
	weft_list_init(&prefix->entries);
	weft_hash_table_insert(by_bytes, &prefix->node, weft_hash_table_hash(by_bytes, key.data, key.len_bytes));
	table->count++;
	table->of_length[key.len_bytes]++;
	return prefix;
}

int weft__prefixes_add(struct prefixes *table, struct key prefix, struct prefix_entry *entry)
{
	entry->prefix = find(table, prefix);
	if (!entry->prefix)
		entry->prefix = make(table, prefix);
	if (!entry->prefix)
		return -WEFT_ENOMEM;
	weft_list_push_back(&entry->prefix->entries, &entry->link);
	return 0;
}

void weft__prefixes_remove(struct prefixes *table, struct prefix_entry *entry)
{
	struct prefix *prefix = entry->prefix;

	if (!prefix)
		return;
	entry->prefix = NULL;
	weft_list_remove(&entry->link);
	if (!weft_list_empty(&prefix->entries))
		return;
	weft_hash_table_remove(&table->by_bytes, &prefix->node);
	table->of_length[prefix->len_bytes]--;
	free(prefix);
	if (!--table->count)
		weft_hash_table_fini(&table->by_bytes, NULL);
}

struct weft_list *weft__prefixes_find(const struct prefixes *table, struct key prefix)
{
	struct prefix *found = find(table, prefix);

	return found ? &found->entries : NULL;
}

struct weft_list *weft__prefixes_match(const struct prefixes *table, struct key key, struct prefix_cursor *cursor)
{
	struct weft_list *entries = NULL;

	for (; !entries && cursor->len_bytes <= key.len_bytes && cursor->len_bytes <= KEY_MAX_BYTES;
	     cursor->len_bytes++) {
		if (!table->of_length[cursor->len_bytes])
			continue;
		entries = weft__prefixes_find(table, (struct key){key.data, cursor->len_bytes});
		cursor->hashed_bytes += cursor->len_bytes;
	}
	return entries;
}
