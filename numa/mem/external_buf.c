/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Buffers over memory that no pool hands out.
 */
#include <weft_internal/external_buf.h>

#include "mem/pool_private.h"

void weft__external_buf_init(struct weft__external_buf *external, const void *data, size_t len_bytes,
			     void (*release)(struct weft__external_buf *external))
{
	external->buf = (struct weft_buf){.data = (char *)(uintptr_t)data,
					  .capacity_bytes = len_bytes,
					  .segment_id = WEFT_BUF_UNREGISTERED,
					  .refs = 1};
	external->release = release;
	external->is_borrowed = false;
}

static const struct pool_segment *segment_at(const struct weft_pool *pool, const void *data, uint64_t *offset_bytes)
{
	for (const struct pool_segment *segment = pool->segments; segment; segment = segment->next) {
		uintptr_t base = (uintptr_t)segment->blocks[1].data - POOL_BLOCK_BYTES;

		*offset_bytes = (uintptr_t)data - base;
		if (*offset_bytes < (segment->block_count + UINT64_C(1)) * POOL_BLOCK_BYTES)
			return segment;
	}
	return NULL;
}

void weft__external_buf_locate(struct weft__external_buf *external, const struct weft_pool *pool)
{
	uint64_t offset_bytes;
	const struct pool_segment *segment = segment_at(pool, external->buf.data, &offset_bytes);

	if (!segment)
		return;
	external->buf.segment_id = segment->segment_id;
	external->buf.offset_bytes = offset_bytes;
}

struct weft_buf *weft__pool_buf_at(const struct weft_pool *pool, const void *data)
{
	uint64_t offset_bytes, index = 0;
	const struct pool_segment *segment = segment_at(pool, data, &offset_bytes);
	const struct weft_pool_block *block;

	if (!segment || offset_bytes < (segment->is_dedicated ? POOL_BLOCK_BYTES : segment->fixed[0].offset_bytes))
		return NULL;
	block = &segment->blocks[offset_bytes / POOL_BLOCK_BYTES];
	for (unsigned int i = 0; offset_bytes < POOL_BLOCK_BYTES && i < POOL_SLAB_CLASSES; i++)
		if (offset_bytes >= segment->fixed[i].offset_bytes)
			block = &segment->fixed[i];
	if (block->size_class < POOL_SLAB_CLASSES)
		index = (offset_bytes - block->offset_bytes) / weft__mem_class_bytes[block->size_class];
	return block->bufs[index].data == data && block->bufs[index].refs ? &block->bufs[index] : NULL;
}
