/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Moves a path between its relayed route, through the shared NICs, and the fastest direct one that works between the workers'
 * own sockets or queue pairs (docs/internals/path.md).
 *
 * Handshakes, keepalives and resets stay on the relayed route. Thread: the port's.
 */
#ifndef PATH_MIGRATION_H
#define PATH_MIGRATION_H

#include "path/migration/prober.h"

#include <weft_internal/direct_socket.h>

struct weft__path;
struct weft__path_port;

#define WEFT__ROUTE_RELAYED WEFT__DIRECT_KINDS /* in place of a direct route's kind */

struct weft__direct_route {
	struct weft_net_route *route; /* NULL until both ends have a port of this kind */
	struct weft__prober prober;
};

/* A path's route is one of these. */
struct weft__path_migration {
	struct weft_net_route *relayed;
	struct weft__direct_route *direct; /* by kind; NULL if the port has no direct socket, or memory was short */
	struct weft_timer timer;
	uint64_t reported_ns;       /* when its problem was last raised; at first, when it began */
	uint16_t route_check_skips; /* reports until the kernel's route is looked up again */
	uint8_t kind;               /* of the route in use */
};

struct weft__port_migration {
	bool has_polled;
	bool is_burst_direct; /* the last poll returned packets of a direct port */
	bool is_armed;
	uint8_t burst_kind, next_kind;          /* where those packets came from, and where the next poll begins */
	uint8_t skips_left[WEFT__DIRECT_KINDS]; /* polls that leave out a socket which no path uses */
	struct weft_net_port *polled[WEFT__DIRECT_KINDS]; /* each from its first route on; else NULL */
	unsigned int path_counts[WEFT__DIRECT_KINDS + 1];
	struct weft__direct_socket *socket; /* NULL: the net has none */
};

void weft__migration_port_open(struct weft__path_port *port);
void weft__migration_port_close(struct weft__path_port *port);
/* As the net's arm. */
void weft__migration_arm(struct weft__path_port *port, bool on);
/* As the net's rx, for a port that polls direct ports too. */
unsigned int weft__migration_rx(struct weft__path_port *port);

/* The path's route has been opened, and is its relayed one. */
void weft__migration_begin(struct weft__path *path);
/* Probes the routes of a direct path. The relayed probe brings a reset if the peer has exited. */
void weft__migration_check(struct weft__path *path);
/* Its probe timeout has expired. */
void weft__migration_on_timeout(struct weft__path *path);
/* False: the packet is not an authentic route probe for a path that runs. */
bool weft__migration_on_probe(struct weft__path_port *port, const struct weft_net_rx *packet);
/* Whether one of the path's direct routes leads to that address. */
bool weft__migration_is_direct_from(const struct weft__path *path, const struct weft_net_address *from);
/* Closes all routes. */
void weft__migration_close_routes(struct weft__path *path);

#endif
