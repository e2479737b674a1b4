/* SPDX-License-Identifier: Apache-2.0 */
/*
 * At which hardware address hosts are: those that somebody sends to and, as far as there is room, those that were sent to or
 * have asked for us lately, since they will want an answer. Workers read and write it at once, and nobody waits.
 */
#ifndef NEIGHBOURS_H
#define NEIGHBOURS_H

#include "dpdk/frame.h"

#include <stdatomic.h>

#define NEIGHBOURS_MAX 1024u
#define NEIGHBOUR_MARK 56u /* where it begins beside his hardware address */

/* What to do about a host now. */
enum neighbour_ask { ASK_NOBODY, ASK_HIM, ASK_ALL };

struct neighbour {
	_Atomic uint32_t users;   /* routes; whoever holds it reads what host it is */
	_Atomic uint64_t host[3]; /* struct frame_host, in words */
	_Atomic uint64_t mac;     /* and his mark; 0: not known */
	_Atomic uint64_t heard_ns, next_ask_ns, wait_ns;
};

/* All 0: empty. */
struct neighbours {
	_Atomic unsigned int count; /* entries that were ever used */
	struct neighbour entries[NEIGHBOURS_MAX];
};

/* The entry of a host, with one user more. NULL: there are too many. Thread: any. */
struct neighbour *weft__neighbour_get(struct neighbours *all, const struct frame_host *host);
void weft__neighbour_put(struct neighbour *neighbour);
/* Who he is. With a user. */
void weft__neighbour_host(const struct neighbour *neighbour, struct frame_host *out);
/* He said where he is; who asked for us is remembered, too. False: nobody wants to know. Thread: any. */
bool weft__neighbours_hear(struct neighbours *all, const struct frame_end *him, bool asked, uint64_t now_ns);
/* Where he is; false: not known. Thread: any. */
bool weft__neighbour_mac(struct neighbour *neighbour, uint8_t *mac);
/* Where he is and what he says of himself, in one word that changes with either; 0: not known. Thread: any. */
static inline uint64_t weft__neighbour_place(const struct neighbour *neighbour)
{
	return atomic_load_explicit(&neighbour->mac, memory_order_relaxed);
}
/* What he says of himself: enum frame_mark. Thread: any. */
static inline unsigned int weft__neighbour_mark(const struct neighbour *neighbour)
{
	return (unsigned int)(weft__neighbour_place(neighbour) >> NEIGHBOUR_MARK);
}
/* Whether he, or all, must be asked now; tells only one caller so. Thread: any. */
enum neighbour_ask weft__neighbour_ask(struct neighbour *neighbour, uint64_t now_ns);

#endif
