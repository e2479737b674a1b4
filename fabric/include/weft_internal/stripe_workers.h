/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Striping over attached workers, for weftd's data workers; not installed.
 */
#ifndef WEFT_INTERNAL_STRIPE_WORKERS_H
#define WEFT_INTERNAL_STRIPE_WORKERS_H

#include <weft/node.h>

/*
 * Lets these workers of the node stripe each other's large messages, except those of channels with WEFT_PRIORITY_BULK. It does
 * nothing if the node has a setting for stripe_workers. Call it before the workers have links. Copies the array. Other threads
 * must poll the workers, on cpu_count CPUs, until weft__node_unstripe, which has to come before any of them is detached.
 * Thread: one that owns none of them.
 */
WEFT_API void weft__node_stripe_over(struct weft_node *node, struct weft_worker *const *workers, unsigned int count,
				     unsigned int cpu_count);
WEFT_API void weft__node_unstripe(struct weft_node *node);

#endif
