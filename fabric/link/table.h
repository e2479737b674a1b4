/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A worker's links: allocation, lookup by the peer's name, and the limit on their number.
 */
#ifndef LINK_TABLE_H
#define LINK_TABLE_H

#include "link/link.h"
#include "link/links.h"

/* Visits the links to peer that have not ended, oldest first. The current one may end. */
#define WEFT__FOR_EACH_LINK(link, context, peer)                                      \
	for (struct weft__link *link = weft__link_first(context, peer), *link##_next; \
	     link && (link##_next = weft__link_next(link), true); link = link##_next)

/* False without memory; weft__links_fini is still needed. */
bool weft__links_init(struct weft__context *context);
/* Ends every link. */
void weft__links_end(struct weft__context *context);
/* Frees every link, after the ports have been closed with their paths. */
void weft__links_fini(struct weft__context *context);
/* Frees the ended links that nothing refers to. Not from inside a link's callbacks. */
void weft__links_reap(struct weft__context *context);

/* A link that has not started to connect; NULL without memory. Copies peer, which is a valid name. */
struct weft__link *weft__link_new(struct weft__context *context, const char *peer);
/* A link to the same peer that is DOWN from the start, for a placeholder or a probe; NULL without memory. */
struct weft__link *weft__link_new_ended(const struct weft__link *like);
void weft__link_free(struct weft__link *link);
struct weft__link *weft__link_first(struct weft__context *context, const char *peer);
struct weft__link *weft__link_next(const struct weft__link *link);

/* Whether one more link is allowed: 0, -WEFT_EAGAIN, -WEFT_ENOSPC. */
int weft__link_check_count(struct weft__context *context, const char *peer);
/* Logs that links_max is reached, once until weft__link_room. Thread: owner, or runner. */
void weft__link_full(struct weft__context *context, const char *peer);
void weft__link_room(struct weft__context *context);

#endif
