/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Free entries of a table, by the link in each: first the one that was given back last, which is still in the cache, then those
 * that were never used. So memory is touched only as it is needed, and opening a port costs nothing that grows with its tables.
 */
#ifndef WEFT_PATH_PLACES_H
#define WEFT_PATH_PLACES_H

#include <weft/list.h>

struct weft__places {
	struct weft_list free; /* given back */
	char *unused;          /* the link of the first that was never used */
	size_t unused_count;
	size_t size_bytes; /* of an entry */
};

/* first: the link in the first of `count` entries. */
static inline void weft__places_init(struct weft__places *places, struct weft_list *first, size_t size_bytes,
				     size_t count)
{
	weft_list_init(&places->free);
	places->unused = (char *)first;
	places->unused_count = count;
	places->size_bytes = size_bytes;
}

/* NULL: all are in use. */
static inline struct weft_list *weft__places_take(struct weft__places *places)
{
	struct weft_list *link = (struct weft_list *)(void *)places->unused;

	if (!weft_list_empty(&places->free) || !places->unused_count)
		return weft_list_pop_front(&places->free);
	places->unused += places->size_bytes;
	places->unused_count--;
	weft_list_init(link);
	return link;
}

static inline void weft__places_give(struct weft__places *places, struct weft_list *link)
{
	weft_list_push_front(&places->free, link);
}

#endif
