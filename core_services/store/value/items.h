/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A growing array of values with their keys: a list or a map while it is read, or the paths of a tree. All zero when empty.
 */
#ifndef WEFT_VALUE_ITEMS_H
#define WEFT_VALUE_ITEMS_H

#include "value/flaw.h"

struct item {
	char *key;
	struct weft_value *value;
	unsigned int line;
};

struct items {
	struct item *at;
	size_t count, room;
};

/* One more, which has no value yet and will own it. Copies key, which may be NULL. NULL is a flaw. */
struct item *weft__items_add(struct items *items, const char *key, unsigned int line, struct flaw *flaw);
/* By key. One that comes twice is a flaw. */
bool weft__items_sort(struct items *items, struct flaw *flaw);
/* Of sorted ones: the first whose key begins so, or NULL. */
const struct item *weft__items_seek(const struct items *items, const char *prefix, size_t len);
void weft__items_free(struct items *items);

#endif
