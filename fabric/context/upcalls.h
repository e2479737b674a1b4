/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What the folders below node/ need from it. node/ defines these functions.
 */
#ifndef CONTEXT_UPCALLS_H
#define CONTEXT_UPCALLS_H

#include "context/node_core.h"

#include <weft/simulation.h>

/*
 * Replaces a host name by one of its IP addresses, and sets the rail for that. -WEFT_EAGAIN during the lookup,
 * -WEFT_EUNREACHABLE, -WEFT_EACCES, -WEFT_ENODEV. Never blocks. Thread: runner.
 */
int weft__address_resolve(struct weft__node_core *core, struct weft__ip_choice *choice, struct weft__address *address);
/* weft_node_set_peer. */
int weft__node_set_peer(struct weft__node_core *core, const char *name, const char *addresses);
/* Runs the node's simulation until done(user) or the deadline. */
void weft__node_simulate(struct weft__node_core *core, uint64_t deadline_ns, weft_simulation_done_fn *done, void *user);

#endif
