/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Which of a node's workers gets a new link.
 */
#ifndef NODE_BALANCE_H
#define NODE_BALANCE_H

#include "wire/control.h"

/* Returns an index below base_count. Thread: runner, under the node's lock. */
unsigned int weft__balance_link(struct weft_node *node, const struct weft__hello *hello);

#endif
