/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The copy for a path that cannot lend a buffer.
 */
#include "link/lend.h"

#include "context/memory.h"

#include <string.h>

int weft__lend_copy(struct weft__context *context, const struct weft_buf *buf, size_t offset_bytes, size_t len_bytes,
		    struct weft_buf **out)
{
	int rc = weft_pool_get(context->pool, len_bytes, out);

	if (rc < 0)
		return rc == -WEFT_EAGAIN ? weft__context_grow(context, len_bytes) : rc;
	memcpy((*out)->data, buf->data + offset_bytes, len_bytes);
	context->stats.copied_messages++;
	context->stats.copied_bytes += len_bytes;
	return 0;
}
