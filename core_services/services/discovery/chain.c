/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The fail-over chain. Nobody tells it that seeds were of no use: it is stopped when they were.
 */
#include "discovery/chain.h"

#include <string.h>
#include <sys/param.h>
#include <weft_internal/backoff.h>

uint64_t weft__chain_backoff_ns(struct weft__chain *chain, uint64_t *mean_ns)
{
	/* The jitter adds up to a quarter, and the limits are those of the whole pause. */
	return weft__backoff_next(mean_ns, WEFT__BACKOFF_FIRST_NS / 5 * 4, MAX(chain->backoff_max_ns / 5 * 4, 1),
				  weft_random_next(&chain->random));
}

void weft__chain_start(struct weft__chain *chain, unsigned int count, uint64_t now_ns)
{
	chain->count = count;
	chain->at = 0;
	chain->pause_mean_ns = 0;
	chain->due_ns = count ? now_ns : UINT64_MAX;
	memset(chain->fresh_until_ns, 0, sizeof chain->fresh_until_ns);
}

static void go_on(struct weft__chain *chain, uint64_t when_ns)
{
	chain->at = (chain->at + 1) % chain->count;
	chain->due_ns = when_ns + (chain->at ? 0 : weft__chain_backoff_ns(chain, &chain->pause_mean_ns));
}

int weft__chain_next(struct weft__chain *chain, uint64_t now_ns)
{
	while (now_ns >= chain->due_ns) {
		if (now_ns >= chain->fresh_until_ns[chain->at])
			return (int)chain->at;
		go_on(chain, now_ns);
	}
	return -1;
}

void weft__chain_found(struct weft__chain *chain, uint64_t ttl_ns, uint64_t now_ns)
{
	chain->fresh_until_ns[chain->at] = now_ns + MIN(ttl_ns, WEFT__CHAIN_TTL_MAX_NS);
	go_on(chain, now_ns + chain->patience_ns);
}

void weft__chain_missed(struct weft__chain *chain, uint64_t now_ns)
{
	go_on(chain, now_ns);
}
