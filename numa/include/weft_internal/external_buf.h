/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Buffers over memory that no pool hands out; not installed. They are counted like any other, so every holder of a struct weft_buf
 * can keep one.
 */
#ifndef WEFT_INTERNAL_EXTERNAL_BUF_H
#define WEFT_INTERNAL_EXTERNAL_BUF_H

#include <weft/pool.h>

struct weft__external_buf {
	struct weft_buf buf;
	void (*release)(struct weft__external_buf *external); /* called by the last weft_buf_put */
	bool is_borrowed;                                     /* it keeps a peer's window in use */
};

/* With one reference, and WEFT_BUF_UNREGISTERED as its segment. */
void weft__external_buf_init(struct weft__external_buf *external, const void *data, size_t len_bytes,
			     void (*release)(struct weft__external_buf *external));
/* Sets the buffer's segment and offset if it lies in one of the pool's segments. Thread: the pool's owner. */
void weft__external_buf_locate(struct weft__external_buf *external, const struct weft_pool *pool);
/* The buffer in use that begins at data, or NULL if the pool has none. Borrowed. Thread: the pool's owner. */
struct weft_buf *weft__pool_buf_at(const struct weft_pool *pool, const void *data);

#endif
