/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A worker gives up its free segments after they have been idle for a while, and at once when its node is at memory_max_bytes. They are
 * closed instead of passed on, because the peers that map them must not see another worker's messages.
 */
#ifndef CONTEXT_TRIM_H
#define CONTEXT_TRIM_H

#include "context/context.h"

void weft__trim_init(struct weft__context *context);
/* Closes all free segments. Thread: runner, or any once that has stopped. */
void weft__trim_fini(struct weft__context *context);
/* Call it when the pool has grown. Thread: owner. */
void weft__trim_later(struct weft__context *context);
/* Asks all workers for their free segments. Returns whether all have answered the previous request. Thread: runner. */
bool weft__trim_all(struct weft__node_core *node);

#endif
