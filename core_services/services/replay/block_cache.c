/* SPDX-License-Identifier: Apache-2.0 */
#include "replay/block_cache.h"

#define CACHE_BYTES ((size_t)32 << 20)

static struct replay_cached_block *entry_at(struct replay_block_cache *cache, unsigned int index)
{
	return &cache->entries[(cache->first + index) % BLOCK_CACHE_ENTRIES];
}

static void evict(struct replay_block_cache *cache)
{
	struct replay_cached_block *oldest = entry_at(cache, 0);

	cache->len_bytes -= oldest->size_bytes;
	free(cache->spare);
	cache->spare = oldest->data;
	cache->spare_bytes = oldest->size_bytes;
	oldest->data = NULL;
	cache->first++;
	cache->count--;
}

/* Takes the buffer into which the block was read, and gives an evicted one for it, which needs no page faults. */
static void insert(struct replay_block_cache *cache, struct append_log *from, struct recording_block block)
{
	while (cache->count == BLOCK_CACHE_ENTRIES || cache->len_bytes + from->buffer_bytes > CACHE_BYTES)
		evict(cache);
	*entry_at(cache, cache->count++) = (struct replay_cached_block){block, from->buffer, from->buffer_bytes};
	cache->len_bytes += from->buffer_bytes;
	from->buffer = cache->spare;
	from->buffer_bytes = cache->spare ? cache->spare_bytes : 0;
	cache->spare = NULL;
}

int weft__block_cache_read(struct replay_block_cache *cache, struct recording *log, uint64_t position,
			   struct recording_block *out)
{
	uint64_t correction_ns;
	int rc;

	if (!cache || position < recording_start(log))
		return weft__recording_read(log, position, out);
	correction_ns = weft__recording_segment(log, position)->correction_ns;
	for (unsigned int i = cache->count; i-- > 0;) {
		if (entry_at(cache, i)->block.position == position) {
			*out = entry_at(cache, i)->block;
			out->time_ns += correction_ns;
			return 0;
		}
	}
	rc = weft__recording_read(log, position, out);
	if (rc == 0 && out->position == position && out->end <= recording_commit(log) &&
	    out->records.left_bytes > cache->min_bytes && log->reading.buffer_bytes <= CACHE_BYTES)
		insert(cache, &log->reading,
		       (struct recording_block){position, out->end, out->time_ns - correction_ns, out->records});
	return rc;
}

void weft__block_cache_trim(struct replay_block_cache *cache, unsigned int count)
{
	while (cache->count > count)
		evict(cache);
	if (count)
		return;
	free(cache->spare);
	cache->spare = NULL;
}
