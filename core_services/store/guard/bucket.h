/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A token bucket, as a pure state machine.
 */
#ifndef WEFT_GUARD_BUCKET_H
#define WEFT_GUARD_BUCKET_H

#include <sys/param.h>
#include <weft/clock.h>

struct token_bucket {
	double per_ns, capacity;
	double tokens; /* at filled_ns */
	uint64_t filled_ns;
};

static inline void bucket_fill(struct token_bucket *bucket, uint64_t now_ns)
{
	if (now_ns > bucket->filled_ns) {
		bucket->tokens += (double)(now_ns - bucket->filled_ns) * bucket->per_ns;
		bucket->filled_ns = now_ns;
	}
	bucket->tokens = MIN(bucket->tokens, bucket->capacity);
}

/* When it has a whole token. */
static inline uint64_t bucket_ready_ns(const struct token_bucket *bucket)
{
	double wait_ns;

	if (bucket->per_ns <= 0)
		return WEFT_NEVER;
	if (bucket->tokens >= 1)
		return 0;
	wait_ns = (1 - bucket->tokens) / bucket->per_ns;
	/* Rounding leaves a small debt or credit in tokens, so errors don't add up. */
	return wait_ns < 0x1p62 ? bucket->filled_ns + (uint64_t)(wait_ns + 0.5) : WEFT_NEVER;
}

#endif
