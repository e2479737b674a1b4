/* SPDX-License-Identifier: Apache-2.0 */
/* Exponential backoff with jitter, so that hosts which have failed together do not retry together. */
#ifndef WEFT_INTERNAL_BACKOFF_H
#define WEFT_INTERNAL_BACKOFF_H

#include <weft/hash.h>

/* Between 3/4 and 5/4 of mean_ns. The seed is hashed, so any number that differs between callers will do, such as the time. */
static inline uint64_t weft__jitter_ns(uint64_t mean_ns, uint64_t seed)
{
	return mean_ns - mean_ns / 4 + weft_hash_u64(seed) % (mean_ns / 2 + 1);
}

/* The pause before the next retry. Its mean doubles from first_ns up to max_ns, and is kept in *mean_ns: 0 starts over. */
static inline uint64_t weft__backoff_next(uint64_t *mean_ns, uint64_t first_ns, uint64_t max_ns, uint64_t seed)
{
	uint64_t next_ns = *mean_ns ? 2 * *mean_ns : first_ns;

	*mean_ns = next_ns < max_ns ? next_ns : max_ns;
	return weft__jitter_ns(*mean_ns, seed);
}

#endif
