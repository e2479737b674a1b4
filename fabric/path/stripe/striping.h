/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What a node provides so that its paths stripe large messages (docs/internals/path.md#striping). A subflow is a path between two
 * other workers of the same nodes. The node passes its events to these functions, and the layer above never sees it.
 */
#ifndef PATH_STRIPING_H
#define PATH_STRIPING_H

#include <pthread.h>
#include <weft/driver.h>

#define WEFT__STRIPES_MAX 8u

/* What the hellos of a subflow say. */
struct weft__subflow_id {
	uint64_t token; /* of its group */
	uint8_t index;  /* from 1 on */
	uint8_t width;  /* the group's subflows, and the primary path */
};

struct weft__striping {
	unsigned int width; /* the most workers that carry one message */
	/* Starts to connect a subflow, with this struct as its request. Thread: the path's worker. */
	void (*connect)(struct weft_path *primary, struct weft__subflow_id id);
	/* Whether messages of that stream may be striped. NULL: all may. Thread: the path's worker. */
	bool (*allows)(const struct weft_path *path, uint8_t stream, bool is_outgoing);
	bool is_opportunistic;   /* nobody has asked for it, so a fallback is no warning */
	bool is_oversubscribed;  /* its workers outnumber their CPUs */
	pthread_mutex_t lock;    /* guards groups */
	struct weft_list groups; /* that subflows can join */
};

/* Keeps striping, which may be NULL. The ports of subflows may close only while no worker of the node runs. Thread: init, or runner. */
void weft__striping_enable(struct weft_port *port, struct weft__striping *striping);
/* Closes the port's groups. Once all ports have done so, each may close by itself. Thread: the port's worker. */
void weft__striping_disable(struct weft_port *port);

/* The port of the primary path that expects this subflow, or NULL. Thread: runner. */
struct weft_port *weft__subflow_accept(struct weft__striping *striping, struct weft__subflow_id id);
/* Handles path_up, and disconnects the path if its group does not take it. Thread: the path's worker. */
void weft__subflow_up(struct weft__striping *striping, struct weft_path *base, struct weft__subflow_id id);
/* Whether the path is a subflow, which the node disconnects on path_down. */
bool weft__is_subflow(struct weft_path *path);

#endif
