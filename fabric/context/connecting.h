/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The runner's table of outgoing connections, pending or established. When two nodes connect to each other at once, one
 * connection is enough, and the node with the larger incarnation decides: it refuses the other's with -WEFT_EBUSY while it has
 * its own, and drops its own if it had accepted the other's before.
 */
#ifndef CONTEXT_CONNECTING_H
#define CONTEXT_CONNECTING_H

#include <weft_internal/hash_table.h>

struct weft__context;
struct weft__node_core;
/* One connection. The runner allocates and frees it; the worker only marks it as ended. */
struct weft__connecting;

struct weft__connecting_table {
	struct weft_list all;
	struct weft_hash_table by_name;
};

/* Notes that context connects to peer ("NODE" or "NODE/WORKER"), over a network if is_remote. NULL without memory: both
 * connections then stay. */
struct weft__connecting *weft__connecting_begin(struct weft__context *context, const char *peer, bool is_remote);
/* It has failed or ended; harmless with NULL. Thread: any, once. */
void weft__connecting_end(struct weft__connecting *connecting);
/* Whether the context has such a connection to that peer. If either connection is over a network, a peer that still asks after
 * half a second is not where ours leads: it has moved, restarted, or is another node with that name. Then ours counts no more. */
bool weft__connecting_to(struct weft__context *context, const char *peer, bool is_remote);
/* Frees what is left; the runner does not run any more. */
void weft__connecting_drop(struct weft__node_core *node);

#endif
