/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Lending buffers that lie outside the node's arena, which not every path can do.
 */
#ifndef LINK_LEND_H
#define LINK_LEND_H

#include "link/link.h"

#include <weft_internal/external_buf.h>

static inline bool weft__buf_is_borrowed(const struct weft_buf *buf)
{
	return !buf->pool && WEFT_CONTAINER_OF(buf, const struct weft__external_buf, buf)->is_borrowed;
}

static inline bool weft__path_can_lend(const struct weft_path *path, const struct weft_buf *buf)
{
	/* A local reader may hold it for ever, and with it the window of whoever sent it to us. */
	if (WEFT_UNLIKELY(weft__buf_is_borrowed(buf)) && path->port->driver->caps & WEFT_DRIVER_SHARES)
		return false;
	return WEFT_LIKELY(buf->segment_id < WEFT_BUF_FIRST_REGION) ||
	       (path->port->driver->can_lend && path->port->driver->can_lend(path, buf));
}

/* Copies a part of buf into the pool, and counts that. Gives. -WEFT_EAGAIN, -WEFT_ENOMEM. */
int weft__lend_copy(struct weft__context *context, const struct weft_buf *buf, size_t offset_bytes, size_t len_bytes,
		    struct weft_buf **out);

#endif
