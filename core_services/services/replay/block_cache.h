/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The committed blocks that were read last, so that replays at nearby positions share one read and one checksum.
 */
#ifndef WEFT_REPLAY_BLOCK_CACHE_H
#define WEFT_REPLAY_BLOCK_CACHE_H

#include "replay/log.h"

#define BLOCK_CACHE_ENTRIES 256u

/* A FIFO queue, which begins as zeros. */
struct replay_block_cache {
	struct replay_cached_block {
		struct recording_block block; /* with its time uncorrected */
		char *data;
		size_t size_bytes;
	} entries[BLOCK_CACHE_ENTRIES];
	unsigned int first, count;
	size_t len_bytes;
	char *spare; /* the buffer of the block that was evicted last, or NULL */
	size_t spare_bytes;
	size_t min_bytes; /* the owner sets it: only longer blocks are kept */
};

/* As weft__recording_read. cache may be NULL. */
int weft__block_cache_read(struct replay_block_cache *cache, struct recording *log, uint64_t position,
			   struct recording_block *out);
/* Keeps at most that many blocks. */
void weft__block_cache_trim(struct replay_block_cache *cache, unsigned int count);

#endif
