/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A table of prefixes.
 */
#include "config/prefixes.h"

#include <stdlib.h>
#include <weft/errors.h>
#include <weft/hash.h>
#include <weft/random.h>

#define FIRST_BUCKETS 16

struct prefix {
	struct prefix *next;
	uint64_t hash;
	struct weft_list entries;
	size_t len_bytes;
	char data[];
};

static struct prefix **bucket_of(const struct prefixes *table, uint64_t hash)
{
	return &table->buckets[hash & (table->bucket_count - 1)];
}

static void insert(struct prefixes *table, struct prefix *prefix)
{
	struct prefix **bucket = bucket_of(table, prefix->hash);

	prefix->next = *bucket;
	*bucket = prefix;
}

static bool grow(struct prefixes *table)
{
	size_t old_count = table->bucket_count, count = old_count ? 2 * old_count : FIRST_BUCKETS;
	struct prefix **old = table->buckets, **buckets = calloc(count, sizeof(struct prefix *));

	if (!buckets)
		return false;
	if (!old_count)
		(void)weft_random_system(&table->hash_key[0]); /* without, it is only slower for hostile prefixes */
	table->buckets = buckets;
	table->bucket_count = count;
	for (size_t i = 0; i < old_count; i++)
		for (struct prefix *at = old[i], *next; at; at = next) {
			next = at->next;
			insert(table, at);
		}
	free(old);
	return true;
}

static struct prefix *find(const struct prefixes *table, struct key key)
{
	uint64_t hash;

	if (key.len_bytes > KEY_MAX_BYTES || !table->of_length[key.len_bytes])
		return NULL;
	hash = weft_siphash(table->hash_key, key.data, key.len_bytes);
	for (struct prefix *at = *bucket_of(table, hash); at; at = at->next)
		if (at->hash == hash && key_compare(key, (struct key){at->data, at->len_bytes}) == 0)
			return at;
	return NULL;
}

static struct prefix *make(struct prefixes *table, struct key key)
{
	struct prefix *prefix = malloc(sizeof *prefix + key.len_bytes);

	if (!prefix || (table->count == table->bucket_count && !grow(table))) {
		free(prefix);
		return NULL;
	}
	prefix->hash = weft_siphash(table->hash_key, key.data, key.len_bytes);
	prefix->len_bytes = key.len_bytes;
	memcpy(prefix->data, key.data, key.len_bytes);
	weft_list_init(&prefix->entries);
	insert(table, prefix);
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
	struct prefix *prefix = entry->prefix, **at;

	if (!prefix)
		return;
	entry->prefix = NULL;
	weft_list_remove(&entry->link);
	if (!weft_list_empty(&prefix->entries))
		return;
	for (at = bucket_of(table, prefix->hash); *at != prefix;)
		at = &(*at)->next;
	*at = prefix->next;
	table->of_length[prefix->len_bytes]--;
	free(prefix);
	if (--table->count)
		return;
	free(table->buckets);
	table->buckets = NULL;
	table->bucket_count = 0;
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
