/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What a node has of the simulation that it is in.
 */
#ifndef NODE_SIMULATED_H
#define NODE_SIMULATED_H

#include <weft/simulation.h>

struct weft__network;

struct weft__simulated {
	struct weft_list in_nodes;
	struct weft_timer turn; /* when the first of its workers has a timer */
	uint64_t resumes_ns;    /* it takes no turn before then, like a process that is descheduled */
};

/* Of node->simulation. */
void weft__simulated_join(struct weft_node *node);
void weft__simulated_leave(struct weft_node *node);
/* Makes them those of a worker in the simulation. */
void weft__simulated_worker_opts(const struct weft_simulation *simulation, struct weft_worker_opts *opts);
/* As weft__network_find; -WEFT_EINVAL for any but "sim". */
int weft__simulated_network(const struct weft_simulation *simulation, const char *name, struct weft__network *out);

#endif
