/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A worker's pool memory: the runner allocates segments, and the worker adopts them.
 */
#ifndef CONTEXT_MEMORY_H
#define CONTEXT_MEMORY_H

#include "context/context.h"

/* Opens the pool with its first segment. Thread: init. */
/* first_bytes 0: the default. */
int weft__context_open_pool(struct weft__context *context, size_t first_bytes);
/* -WEFT_EINVAL unless that is valid as first_bytes. */
int weft__check_initial_memory(size_t first_bytes);
void weft__context_close_pool(struct weft__context *context);
/*
 * The pool had no buffer of len_bytes: asks the runner for more memory. -WEFT_EAGAIN, or -WEFT_ENOMEM when
 * the node's limit does not allow for it besides the segments in use, and no segment that there is could hold it; or the system keeps refusing it.
 */
int weft__context_grow(struct weft__context *context, size_t len_bytes);
/* The same for a driver that had no buffer. */
void weft__context_more_memory(void *port_user, size_t len_bytes);
/* Whether the pool is low and cannot grow, so that lent buffers are needed back soon. */
bool weft__context_is_short(const struct weft__context *context);

#endif
