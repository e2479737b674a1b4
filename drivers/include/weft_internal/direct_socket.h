/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Direct sockets; not installed. A member that shares a udp network gives each worker of a leaf a UDP socket from a port range. The
 * worker's paths then bypass the member where the network allows it (fabric/path/migration). If the member names data
 * networks, on a faster NIC or over RDMA, each worker also opens a port on those.
 */
#ifndef WEFT_INTERNAL_DIRECT_SOCKET_H
#define WEFT_INTERNAL_DIRECT_SOCKET_H

#include <netinet/in.h>
#include <weft/net.h>

/* The kind of problem (weft/problem.h) of a path that stays relayed. */
#define WEFT__RELAY_PROBLEM "path"

/* The kind of problem of traffic that cannot use a data network. */
#define WEFT__DATA_PROBLEM "traffic"

/* The networks on which a worker may have a port of its own, slowest first. Route probes carry these numbers. */
enum weft__direct_kind {
	WEFT__DIRECT_SOCKET, /* udp on the shared NIC */
	WEFT__DIRECT_UDP,    /* udp on the data NIC */
	WEFT__DIRECT_RDMA,   /* ud on the data NIC */
	WEFT__DIRECT_KINDS,
};

struct weft__port_range {
	uint16_t first, last; /* both 0: there is none */
};

enum weft__direct_socket_state {
	WEFT__SOCKET_UNANSWERED,  /* the member has not answered yet, or its version has no direct sockets */
	WEFT__SOCKET_NOT_OFFERED, /* by the member's settings, or because its network is not udp */
	WEFT__SOCKET_NO_PORT,     /* every port of the range is in use; the leaf keeps asking */
	WEFT__SOCKET_FAILED,      /* for lack of descriptors or memory; the leaf keeps asking */
	WEFT__SOCKET_OPEN,        /* from then on until the leaf's port closes */
};

enum weft__relay_cause {
	WEFT__RELAY_NO_CAUSE,
	WEFT__RELAY_BLOCKED,
	WEFT__RELAY_OLD_PEER,
	WEFT__RELAY_NO_PORT,
	WEFT__RELAY_NO_DESCRIPTOR,
	WEFT__RELAY_OLD_MEMBER,
	/* Why it does not use the fastest data network. */
	WEFT__DATA_NOT_OPEN,
	WEFT__DATA_PEER_LACKS,
	WEFT__DATA_BLOCKED,
};

struct weft__direct_port {
	struct weft_net_port *port; /* NULL: not open. The leaf's port closes it */
	uint16_t number;            /* of its UDP port */
	struct in6_addr ip;         /* on a data network; IPv4 is mapped */
};

/* Thread: the worker of the leaf's port. */
struct weft__direct_socket {
	enum weft__direct_socket_state state;
	struct weft__port_range range;
	struct weft__direct_port ports[WEFT__DIRECT_KINDS];
	enum weft__direct_kind fastest; /* that the member names */
	bool is_data_worker;            /* it runs on a queue of the member, and so needs no socket */
	void (*on_open)(void *user);    /* called whenever a port opens; may be NULL */
	void *user;
};

/* Borrowed until the port closes. NULL: it is not a port of the driver "member". Thread: any. */
struct weft__direct_socket *weft__direct_socket_of(struct weft_net_port *port);
/* The address of a peer's direct socket: the host of its shared address, with that UDP port. Thread: any. */
struct weft_net_address weft__direct_socket_address(const struct weft_net_address *shared, uint16_t number);
/* The address of a peer's port on a data network. Thread: any. */
struct weft_net_address weft__data_port_address(const struct in6_addr *ip, uint16_t number);
/* Writes "IP:0" if the member of that port lets programs listen on verbs there. Thread: any. */
bool weft__data_verbs_address(struct weft_net_port *port, char text[WEFT_NET_TEXT_MAX]);
/* Whether that member allows verbs, and has been silent for so long that the direct ports are fenced. Thread: any. */
bool weft__data_verbs_is_fenced(struct weft_net_port *port);
/* Raises the problem, here and at the member, for a few seconds. Borrows. Thread: the worker of the leaf's port. */
void weft__direct_socket_report(struct weft__direct_socket *socket, enum weft__relay_cause cause,
				const struct weft_net_address *peer);
/* For a route of the udp data port: has it leave by the data NIC if a slower one is in the same subnet. Thread: as above. */
void weft__data_route_set_interface(struct weft__direct_socket *socket, struct weft_net_route *route);
/* For such a route of the member's own process: raises a problem if it crosses a slower NIC, and returns whether. Thread: as above. */
bool weft__data_route_report(struct weft__direct_socket *socket, const struct weft_net_route *route);

#endif
