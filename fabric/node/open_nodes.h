/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The nodes that are open in this process, so that a thread does not wait for a peer that it polls itself. Thread: any.
 */
#ifndef NODE_OPEN_NODES_H
#define NODE_OPEN_NODES_H

#include <stdbool.h>

struct weft_node;
struct weft__link;

void weft__open_nodes_add(struct weft_node *node);
/* Accepts a node that was not added. */
void weft__open_nodes_remove(struct weft_node *node);
/* Whether the link leads to another worker that the calling thread owns. Thread: the link's. */
bool weft__thread_owns_peer(const struct weft__link *link);

#endif
