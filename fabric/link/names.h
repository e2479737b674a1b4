/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What a node has for each peer, found by the peer's name: lists by hash, enough for links_max. Whoever chooses names that
 * meet makes one list as long as links_max, and no longer.
 */
#ifndef LINK_NAMES_H
#define LINK_NAMES_H

#include <stdlib.h>
#include <string.h>
#include <weft/hash.h>
#include <weft/list.h>

#define WEFT__NAMES_A_LIST 8u
#define WEFT__NAME_LISTS_MAX 8192u

struct weft__names {
	struct weft_list *lists;
	unsigned int count;
};

/* False without memory. */
static inline bool weft__names_init(struct weft__names *names, unsigned int links_max)
{
	unsigned int wanted = links_max / WEFT__NAMES_A_LIST + 1;

	names->count = wanted < WEFT__NAME_LISTS_MAX ? wanted : WEFT__NAME_LISTS_MAX;
	names->lists = calloc(names->count, sizeof *names->lists);
	if (!names->lists)
		names->count = 0;
	for (unsigned int i = 0; i < names->count; i++)
		weft_list_init(&names->lists[i]);
	return names->lists;
}

static inline void weft__names_fini(struct weft__names *names)
{
	free(names->lists);
	*names = (struct weft__names){0};
}

/* The list for "NODE" or "NODE/WORKER": that of all of the node's workers, and of other nodes too. */
static inline struct weft_list *weft__names_list(const struct weft__names *names, const char *peer)
{
	return &names->lists[weft_hash_bytes(peer, strcspn(peer, "/")) % names->count];
}

#endif
