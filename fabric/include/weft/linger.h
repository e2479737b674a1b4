/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Changes how long a node's close waits, for a program that decides this when it closes.
 */
#ifndef WEFT_LINGER_H
#define WEFT_LINGER_H

#include <weft/node.h>

WEFT_BEGIN_DECLS

/*
 * Replaces the node's linger_ns, where 0 means 30 s, and returns the time that applied before. It cannot fail. Thread: any, but
 * not while another thread closes the node or anything that is open on it.
 */
WEFT_API uint64_t weft_node_set_linger(struct weft_node *node, uint64_t linger_ns);

WEFT_END_DECLS

#endif
