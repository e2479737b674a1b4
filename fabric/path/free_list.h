/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The free entries of a table: first the one freed last, which is still cached, then those never used. So memory is
 * touched only as needed, and opening a port costs nothing that grows with its tables.
 */
#ifndef PATH_FREE_LIST_H
#define PATH_FREE_LIST_H

#include <weft/list.h>

struct weft__free_list {
	struct weft_list free; /* given back */
	char *unused;          /* the link of the first that was never used */
	size_t unused_count;
	size_t size_bytes; /* of an entry */
};

/* first: the link in the first of `count` entries. */
static inline void weft__free_list_init(struct weft__free_list *list, struct weft_list *first, size_t size_bytes,
					size_t count)
{
	weft_list_init(&list->free);
	list->unused = (char *)first;
	list->unused_count = count;
	list->size_bytes = size_bytes;
}

/* NULL: all are in use. */
static inline struct weft_list *weft__free_list_get(struct weft__free_list *list)
{
	struct weft_list *link = (struct weft_list *)(void *)list->unused;

	if (!weft_list_empty(&list->free) || !list->unused_count)
		return weft_list_pop_front(&list->free);
	list->unused += list->size_bytes;
	list->unused_count--;
	weft_list_init(link);
	return link;
}

static inline void weft__free_list_put(struct weft__free_list *list, struct weft_list *link)
{
	weft_list_push_front(&list->free, link);
}

#endif
