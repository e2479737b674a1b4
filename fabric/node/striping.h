/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Which workers and addresses carry the subflows of a node's paths (path/stripe/striping.h).
 */
#ifndef NODE_STRIPING_H
#define NODE_STRIPING_H

#include "context/node_core.h"
#include "wire/control.h"

/* Cannot fail. */
void weft__striping_init(struct weft_node *node);
/* Before the rails open. -WEFT_EINVAL. */
int weft__striping_read_options(struct weft_node *node);
/* After the rails have opened: a node that will never have datagrams does not stripe. */
void weft__striping_plan(struct weft_node *node);
/* Drops the connects that the stopped runner has not started. */
void weft__striping_cancel(struct weft_node *node);

bool weft__is_subflow_hello(const struct weft__hello *hello);
/* The accept event for such a hello. */
int weft__striping_accept(const struct weft__rail *rail, const struct weft__hello *theirs, struct weft_hello *mine,
			  struct weft_port **port);
/* These events handle subflows, and pass all other paths on to link/. */
void weft__striping_path_up(void *port_user, struct weft_path *path, const struct weft_hello *theirs, void *request);
void weft__striping_connect_failed(void *port_user, void *request, int error, const char *why);
void weft__striping_path_down(void *port_user, struct weft_path *path, enum weft_down_reason reason);

#endif
