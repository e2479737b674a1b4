/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The fail-over chain: which source is to be asked, and when. A pure state machine.
 */
#ifndef DISCOVERY_CHAIN_H
#define DISCOVERY_CHAIN_H

#include <weft/discovery.h>
#include <weft/random.h>

#define WEFT__BACKOFF_FIRST_NS UINT64_C(100000000)
/* An answer that has not helped for so long is asked for again, whatever its time to live. */
#define WEFT__CHAIN_TTL_MAX_NS UINT64_C(60000000000)

struct weft__chain {
	uint64_t patience_ns, backoff_max_ns;
	struct weft_random random;
	unsigned int count, at; /* of sources; the one whose turn is next */
	uint64_t pause_mean_ns; /* between rounds */
	uint64_t due_ns;        /* UINT64_MAX: never */
	uint64_t fresh_until_ns[WEFT_DISCOVERY_SOURCES_MAX];
};

/* Begins anew, with so many sources; with none it rests. */
void weft__chain_start(struct weft__chain *chain, unsigned int count, uint64_t now_ns);
/* The source to ask now; -1: none before due_ns. */
int weft__chain_next(struct weft__chain *chain, uint64_t now_ns);
/* That source has given seeds, which hold for ttl_ns; or none, for whatever reason. */
void weft__chain_found(struct weft__chain *chain, uint64_t ttl_ns, uint64_t now_ns);
void weft__chain_missed(struct weft__chain *chain, uint64_t now_ns);

/* weft__backoff_next within the chain's limits. */
uint64_t weft__chain_backoff_ns(struct weft__chain *chain, uint64_t *mean_ns);

#endif
