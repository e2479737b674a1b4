/* SPDX-License-Identifier: Apache-2.0 */
/*
 * SHA-256 of several whole chunks at once, in the lanes of vector registers or in pairs with SHA-NI. Any thread may call these.
 */
#ifndef CACHE_COMMON_MULTI_HASH_H
#define CACHE_COMMON_MULTI_HASH_H

#include "common/id.h"

#define CACHE_HASH_LANES 16u

/* The CPU times that decide how chunks are hashed. */
struct cache_hash_times {
	uint64_t one_ns;   /* of one chunk with OpenSSL */
	uint64_t pair_ns;  /* of two with SHA-NI; UINT64_MAX without it */
	uint64_t batch_ns; /* of a batch in vector registers */
};

/* Hashes up to CACHE_HASH_LANES whole chunks. False: it would be no faster than one by one, or is not available. */
bool weft__multi_hash(const uint8_t *const *chunks, unsigned int count, struct cache_digest *out);
/* How many chunks are worth collecting: CACHE_HASH_LANES until that is known to be slower, then 2 or 1. Never blocks. */
unsigned int weft__multi_hash_lanes(void);
/* Replaces the measured times, so that tests reach each method on any CPU. False: libipsec-mb cannot be used. */
bool weft__multi_hash_assume(const struct cache_hash_times *times);

#endif
