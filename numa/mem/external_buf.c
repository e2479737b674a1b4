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
}

void weft__external_buf_locate(struct weft__external_buf *external, const struct weft_pool *pool)
{
	for (const struct pool_segment *segment = pool->segments; segment; segment = segment->next) {
		uintptr_t base = (uintptr_t)segment->fixed[0].data - segment->fixed[0].offset_bytes;
		uint64_t offset_bytes = (uintptr_t)external->buf.data - base;

		if (offset_bytes < (segment->block_count + UINT64_C(1)) * POOL_BLOCK_BYTES) {
			external->buf.segment_id = segment->segment_id;
			external->buf.offset_bytes = offset_bytes;
			return;
		}
	}
}
