/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Rails: the drivers that a node has open. The first one reaches this machine, by name; the others are networks, by
 * address. Each worker has a port on every rail.
 */
#ifndef RAILS_H
#define RAILS_H

#include "context/node_core.h"

struct weft_node;
struct weft__network;

/* What rails are opened with. */
struct weft__opening {
	struct weft_node *node;
	const struct weft_node_opts *opts; /* may be NULL */
	bool has_security;                 /* a mode was chosen, if only "none" */
	bool is_over;                      /* the node runs: the rails that it has must do */
};

/* Opens the machine's own rail, and those that listen, peers and security name. What is open on an error is closed by
 * weft__rails_close. Thread: init. */
int weft__rails_open(struct weft_node *node, const struct weft_node_opts *opts);
/* Adds a rail on the network that this machine shares under that name, unless the node has one. Thread: runner. */
int weft__rail_open_shared(struct weft_node *node, const char *name, const char *congestion);
/* Adds an optional rail over verbs. Thread: runner. */
int weft__rail_open_verbs(struct weft_node *node, const char *address);
void weft__rails_close(struct weft_node *node);
/* The network that an address of a peer names. Once the opening is over no module is loaded for it. Thread: init; then any. */
int weft__rail_network(const struct weft__opening *opening, const char *name, struct weft__network *out);
/* On which rail such an address is: one that is open, or else one that only connects is opened. Thread: as above. */
int weft__rail_to(const struct weft__opening *opening, const struct weft__network *network, const char *address);
/* If `first` is a rail on a shared network, the n-th of those, provided that there are so many. Else `first`. Thread: any. */
unsigned int weft__rail_nth_shared(const struct weft_node *node, unsigned int first, unsigned int n);

#endif
