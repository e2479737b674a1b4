/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The MAC addresses of hosts: those with a route and, as far as they fit, those that had one or recently sent us a request.
 * Workers read and write the table concurrently, without locks.
 */
#ifndef NEIGHBOURS_H
#define NEIGHBOURS_H

#include "dpdk/frame.h"

#include <stdatomic.h>

#define NEIGHBOURS_MAX 1024u

/* What to do about a host now. */
enum neighbour_ask { ASK_NOBODY, ASK_HIM, ASK_ALL };

struct neighbour {
	_Atomic uint32_t users;   /* routes; whoever holds it reads what host it is */
	_Atomic uint64_t host[3]; /* struct frame_host, in words */
	_Atomic uint64_t mac;     /* 0: not known */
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
/* The caller is one of its users. */
void weft__neighbour_host(const struct neighbour *neighbour, struct frame_host *out);
/* Records a MAC address. The sender of a request is added if it is unknown. False: no entry was updated. Thread: any. */
bool weft__neighbours_hear(struct neighbours *all, const struct frame_end *peer, bool asked, uint64_t now_ns);
/* False: not known. Thread: any. */
bool weft__neighbour_mac(struct neighbour *neighbour, uint8_t *mac);
/* The MAC address as one word; 0: not known. Thread: any. */
static inline uint64_t weft__neighbour_state(const struct neighbour *neighbour)
{
	return atomic_load_explicit(&neighbour->mac, memory_order_relaxed);
}
/* The neighbour is silent, and may have another MAC address: requests are broadcast from now on. Thread: any. */
void weft__neighbour_expire(struct neighbour *neighbour);
/* Whether a unicast or broadcast request is due; only one caller is told so. Thread: any. */
enum neighbour_ask weft__neighbour_ask(struct neighbour *neighbour, uint64_t now_ns);

#endif
