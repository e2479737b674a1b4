/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Moves a path between its relayed route, through the shared NICs, and a direct one between the workers' own sockets
 * (docs/internals/path.md). Handshakes, keepalives and resets stay on the relayed route. Thread: the port's.
 */
#ifndef PATH_MIGRATION_H
#define PATH_MIGRATION_H

#include "path/migration/prober.h"

#include <weft_internal/direct_socket.h>

struct weft__path;
struct weft__path_port;

/* A path's route is one of these two. */
struct weft__path_migration {
	struct weft_net_route *relayed;
	struct weft_net_route *direct; /* NULL until both ends have a socket */
	struct weft__prober prober;
	struct weft_timer timer;
	uint64_t reported_ns; /* when its problem was last raised; at first, when it began */
};

struct weft__port_migration {
	struct weft_net_port *polled;       /* the direct socket, from the first direct route on; else NULL */
	struct weft__direct_socket *socket; /* NULL: the net has none */
	unsigned int direct_count;          /* paths on their direct routes */
	unsigned int skips_left;            /* without any: polls that leave the socket out */
	bool is_burst_direct;               /* the last poll returned packets of the socket */
	bool is_armed;
	bool was_burst_relayed; /* it returned packets of the shared NIC */
};

void weft__migration_port_open(struct weft__path_port *port);
void weft__migration_port_close(struct weft__path_port *port);
/* As the net's arm. */
void weft__migration_arm(struct weft__path_port *port, bool on);
/* As the net's rx, for a port that polls its direct socket too. */
unsigned int weft__migration_rx(struct weft__path_port *port);

/* The path's route has been opened, and is its relayed one. */
void weft__migration_begin(struct weft__path *path);
/* Its probe timeout has expired. */
void weft__migration_on_timeout(struct weft__path *path);
/* False: the packet is not an authentic route probe for a path that runs. */
bool weft__migration_on_probe(struct weft__path_port *port, const struct weft_net_rx *packet);
/* Closes both routes. */
void weft__migration_close_routes(struct weft__path *path);

#endif
