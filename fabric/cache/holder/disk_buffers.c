/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Sizes the buffers through which disk files are received, sent and hashed, and the part of the budget that is left for them.
 * Each of the three uses has a limit of its own, so that none waits for another.
 */
#include "common/multi_hash.h"
#include "holder/disk.h"

#include <limits.h>
#include <sys/param.h>

#define WINDOW_FRACTION 64 /* of the budget */
#define WINDOW_MAX 64
#define USES 3
/* For the network's buffers, and for the one chunk that each transfer gets even at the limit. */
#define BASE_RESERVE_BYTES (UINT64_C(8) << 20)

unsigned int weft__holder_disk_window(const struct weft_cache_holder *holder)
{
	uint64_t count = holder->stats.budget_bytes / WINDOW_FRACTION / WEFT_BLOB_CHUNK_BYTES;

	return (unsigned int)MIN(count + 2, WINDOW_MAX);
}

/* In chunks, for one use. */
static unsigned int buffer_limit(const struct weft_cache_holder *holder)
{
	return 2 * weft__holder_disk_window(holder);
}

uint64_t weft__disk_buffer_reserve(const struct weft_cache_holder *holder)
{
	return MIN(BASE_RESERVE_BYTES + (uint64_t)USES * buffer_limit(holder) * WEFT_BLOB_CHUNK_BYTES,
		   holder->stats.budget_bytes - CACHE_BUDGET_MIN_BYTES);
}

uint64_t weft__disk_part_bytes(const struct weft_cache_holder *holder)
{
	unsigned int per_thread = MAX(buffer_limit(holder) / holder->disk->pool.threads_max, 1);
	unsigned int count = MIN(weft__holder_disk_window(holder) / 2, CACHE_HASH_LANES);

	return (uint64_t)MIN(count, per_thread) * WEFT_BLOB_CHUNK_BYTES;
}

/* A fetch that got no buffer could block the hosts that wait for its chunks, and through them the fetches that have the buffers. */
unsigned int weft__disk_fetch_window(const struct weft_cache_holder *holder)
{
	unsigned int share = MAX(buffer_limit(holder) / holder->disk->fetch_count, 1);

	return MIN(share, weft__holder_disk_window(holder));
}

unsigned int weft__holder_parallel_parts(const struct weft_cache_holder *holder, uint64_t total_bytes)
{
	return holder->disk && total_bytes > holder->stats.budget_bytes ? buffer_limit(holder) : UINT_MAX;
}

bool weft__holder_has_read_buffer(const struct weft_cache_holder *holder)
{
	return holder->disk->chunk_read_count < buffer_limit(holder);
}
