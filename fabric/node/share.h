/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The network that a node shares with the other processes of its machine, if it does.
 */
#ifndef SHARE_H
#define SHARE_H

#include <stdbool.h>

struct weft__context;
struct weft_node;
struct weft_node_opts;

/*
 * A node that is a leaf, too, has a member of its own: a node within, which it uses as any other process does. So it has two
 * ends of that way, and whatever its callbacks take, its machine's packets go on. Before its rails are opened. Thread: init.
 */
int weft__share_open_within(struct weft_node *node, const struct weft_node_opts *opts);
/* Whether it will: the member has a worker, which wants a place. */
bool weft__share_wants_worker(const struct weft_node *node, const struct weft_node_opts *opts);
/* One that is nothing but a member opens the network itself, and its first worker moves the packets. Thread: init. */
int weft__share_open(struct weft_node *node, const struct weft_node_opts *opts);
/* From now on it answers who asks for its leaves. When its workers have started. Thread: init. */
int weft__share_tell(struct weft_node *node);
/* The queue of the shared network that this worker serves, or NULL. Thread: any. */
struct weft_switch_queue *weft__share_queue(const struct weft__context *context);
/* What each has opened. Harmless when it shares nothing. Thread: any when neither worker nor runner run. */
void weft__share_close(struct weft_node *node);
void weft__share_close_within(struct weft_node *node);

#endif
