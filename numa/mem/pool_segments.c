/* SPDX-License-Identifier: Apache-2.0 */
/*
 * How a pool takes on a segment: all bookkeeping that its blocks can ever need is made here, so that getting and
 * putting never allocate. Descriptors are one private mapping per segment; only those that are used get pages.
 */
#include <weft/errors.h>

#include "mem/pool_private.h"

#include <stdlib.h>
#include <sys/mman.h>
#include <weft_internal/reclaim.h>

_Static_assert(sizeof(struct weft_buf) == WEFT_CACHE_LINE, "a descriptor is one cache line");

/* Where block 0's slabs begin; each ends where the next one begins. */
static const uint32_t fixed_begin[POOL_SLAB_CLASSES + 1] = {256, 64 << 10, 128 << 10, 256 << 10, 1 << 20};

static void add_fixed(struct weft_pool *pool, struct pool_segment *owner, const struct weft_segment *segment)
{
	struct weft_buf *bufs = owner->bufs;

	for (unsigned int i = 0; i < POOL_SLAB_CLASSES; i++) {
		struct weft_pool_block *slab = &owner->fixed[i];
		uint32_t buf_count = (fixed_begin[i + 1] - fixed_begin[i]) / weft__mem_class_bytes[i];

		slab->data = segment->base + fixed_begin[i];
		slab->offset_bytes = fixed_begin[i];
		slab->segment_id = segment->segment_id;
		slab->bufs = bufs;
		slab->state = POOL_BLOCK_FIXED;
		weft__mem_slab_start(pool, slab, i, buf_count);
		bufs += buf_count;
		pool->stats.total_bytes += (size_t)buf_count * weft__mem_class_bytes[i];
		pool->stats.free_bytes += (size_t)buf_count * weft__mem_class_bytes[i];
	}
}

static void add_blocks(struct weft_pool *pool, struct pool_segment *owner, const struct weft_segment *segment)
{
	for (uint32_t i = 1; i <= owner->block_count; i++) {
		struct weft_pool_block *block = &owner->blocks[i];

		block->data = segment->base + i * POOL_BLOCK_BYTES;
		block->offset_bytes = i * POOL_BLOCK_BYTES;
		block->segment_id = segment->segment_id;
		block->bufs = owner->bufs + i * POOL_BLOCK_BUFS;
		block->state = POOL_BLOCK_RUN;
		weft_list_init(&block->link);
	}
	owner->blocks[1].state = POOL_BLOCK_FREE;
	pool->stats.total_bytes += owner->block_count * POOL_BLOCK_BYTES;
	pool->stats.free_bytes += owner->block_count * POOL_BLOCK_BYTES;
}

int weft__pool_adopt_dedicated(struct weft_pool *pool, const struct weft_segment *segment)
{
	size_t block_count = segment->len_bytes / POOL_BLOCK_BYTES;
	struct pool_segment *owner;

	if (block_count < 2 || block_count > UINT32_MAX)
		return weft_set_error(WEFT_EINVAL, "a pool cannot use a segment of %zu bytes: at least 2 MiB",
				      segment->len_bytes);
	for (owner = pool->segments; owner; owner = owner->next)
		if (owner->segment_id == segment->segment_id)
			return weft_set_error(WEFT_EEXIST, "segment %u is in the pool already", segment->segment_id);
	if (weft__mem_runs_allow(pool, (uint32_t)(block_count - 1)))
		owner = calloc(1, sizeof *owner + (block_count + 1) * sizeof *owner->blocks);
	if (!owner)
		return weft_set_error(WEFT_ENOMEM, "no memory to track %zu blocks", block_count);
	owner->segment_id = segment->segment_id;
	owner->block_count = (uint32_t)(block_count - 1);
	owner->bufs_bytes = block_count * POOL_BLOCK_BUFS * sizeof *owner->bufs;
	owner->bufs = mmap(NULL, owner->bufs_bytes, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE,
			   -1, 0);
	if (owner->bufs == MAP_FAILED) {
		free(owner);
		return weft_set_error(WEFT_ENOMEM, "no memory for the descriptors of %zu blocks: %m", block_count);
	}
	owner->segment = segment;
	owner->is_dedicated = true;
	add_blocks(pool, owner, segment);
	owner->next = pool->segments;
	pool->segments = owner;
	pool->refused_bytes = 0;
	return 0;
}

void weft__mem_segment_divide(struct weft_pool *pool, struct pool_segment *owner)
{
	owner->is_dedicated = false;
	owner->blocks[1].state = POOL_BLOCK_RUN;
	add_fixed(pool, owner, owner->segment);
	weft__mem_run_put(pool, &owner->blocks[1], owner->block_count);
}

int weft_pool_adopt(struct weft_pool *pool, const struct weft_segment *segment)
{
	int rc = weft__pool_adopt_dedicated(pool, segment);

	if (rc == 0)
		weft__mem_segment_divide(pool, pool->segments);
	return rc;
}

struct weft_pool_block *weft__mem_dedicated_get(struct weft_pool *pool, uint32_t block_count)
{
	struct pool_segment *best = NULL;

	for (struct pool_segment *owner = pool->segments; owner; owner = owner->next)
		if (owner->is_dedicated && owner->block_count >= block_count && owner->block_count < 2 * block_count &&
		    owner->blocks[1].state == POOL_BLOCK_FREE && (!best || owner->block_count <= best->block_count))
			best = owner;
	if (!best)
		return NULL;
	best->use_count++;
	best->last_use = pool->stats.gets;
	best->blocks[1].state = POOL_BLOCK_RUN;
	best->blocks[1].size_class = POOL_CLASS_DEDICATED;
	best->blocks[1].was_used = true;
	return &best->blocks[1];
}

void weft__mem_segment_drop(struct weft_pool *pool, struct pool_segment *owner)
{
	size_t len_bytes = owner->block_count * POOL_BLOCK_BYTES;

	if (!owner->is_dedicated) {
		weft__mem_run_remove(pool, &owner->blocks[1]);
		for (unsigned int i = 0; i < POOL_SLAB_CLASSES; i++) {
			weft_list_remove(&owner->fixed[i].link);
			len_bytes += (size_t)owner->fixed[i].buf_count * weft__mem_class_bytes[i];
		}
	}
	pool->stats.total_bytes -= len_bytes;
	pool->stats.free_bytes -= len_bytes;
	munmap(owner->bufs, owner->bufs_bytes);
	free(owner);
}

void weft__mem_pool_forget(struct weft_pool *pool)
{
	while (pool->segments) {
		struct pool_segment *owner = pool->segments;

		pool->segments = owner->next;
		munmap(owner->bufs, owner->bufs_bytes);
		free(owner);
	}
}
