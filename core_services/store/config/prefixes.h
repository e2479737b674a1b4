/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Who is interested in a key: a hash table of prefixes, each with a list of entries. Matching a key takes one look-up for each
 * length that some prefix has, however many there are.
 */
#ifndef WEFT_CONFIG_PREFIXES_H
#define WEFT_CONFIG_PREFIXES_H

#include "view/key.h"

#include <weft/list.h>
#include <weft_internal/hash_table.h>

struct prefix;

/* The caller's storage. */
struct prefix_entry {
	struct weft_list link;
	struct prefix *prefix; /* NULL: it is in no table */
};

/* Begins as zeros, and holds no memory while it is empty. */
struct prefixes {
	struct weft_hash_table by_bytes;
	size_t count;
	uint32_t of_length[KEY_MAX_BYTES + 1];
};

/* How far a key has been matched. Begins as zeros. */
struct prefix_cursor {
	size_t len_bytes;
	size_t hashed_bytes; /* what that has cost: at worst half the square of its length */
};

/* Copies the prefix, of at most KEY_MAX_BYTES. -WEFT_ENOMEM, with no sentence. */
int weft__prefixes_add(struct prefixes *table, struct key prefix, struct prefix_entry *entry);
/* Harmless if it is in none. */
void weft__prefixes_remove(struct prefixes *table, struct prefix_entry *entry);

/* The entries of exactly this prefix, or NULL. */
struct weft_list *weft__prefixes_find(const struct prefixes *table, struct key prefix);
/* Those of the next prefix that key has, or NULL. */
struct weft_list *weft__prefixes_match(const struct prefixes *table, struct key key, struct prefix_cursor *cursor);

#endif
