/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Keepalives tell a stalled peer from a dead one (docs/internals/path.md). A worker that misses an ACK sends requests to the peer's
 * runner, which replies while that peer's worker is not polled. A reply only postpones the peer timeout: it acknowledges
 * nothing and the layers above never see it, so it cannot extend a lease.
 */
#ifndef PATH_KEEPALIVE_H
#define PATH_KEEPALIVE_H

#include "path/migration/prober.h"

#include <weft_internal/hash_table.h>
#include <weft_internal/port_probe.h>

#define WEFT__PEER_TIMEOUT_NS UINT64_C(3000000000) /* the default */
#define WEFT__DEAD_PROBES 2u                       /* that a peer must have missed before it times out */
#define WEFT__KEEPALIVE_BYTES 40u
#define WEFT__DATA_PROBE_BYTES 56u /* a route probe for a data network */

struct weft__path;
struct weft__path_device;
struct weft__path_port;

struct weft__path_keepalive {
	/* the worker's */
	struct weft_timer timer;  /* set only while an ACK is overdue */
	uint64_t sent, answered;  /* the last request's number, and what that was at the last reply */
	uint64_t reply_ns;        /* when that reply came */
	uint64_t refused_ns;      /* the last unauthenticated sign that the peer has exited */
	uint64_t silent_since_ns; /* the start of the silence that the next two describe */
	uint64_t waited_ns;       /* its length when the timer is due, without our own stalls */
	uint32_t rounds;          /* timer periods in it, each with a request */
	uint32_t suspect_rounds;  /* left, in which a refusal is believed */

	/* the runner's, under the device's lock */
	bool is_registered;
	struct weft_hash_node in_device;
	uint64_t received;  /* the highest request number */
	uint64_t heartbeat; /* the port's, at that request */
};

struct weft__port_keepalive {
	_Atomic uint64_t heartbeat; /* the worker increments it when the runner asks. Relaxed: it guards no data */
	struct weft__port_prober prober;
	struct weft_timer ping_timer;                /* for round-robin pings */
	const struct weft__path_source *pinged_host; /* which got the last of them */
};

/* ---- message.c. Thread: any ---- */

enum weft__keepalive_kind { WEFT__KEEPALIVE_REQUEST = 1, WEFT__KEEPALIVE_REPLY, WEFT__KEEPALIVE_ROUTE_PROBE };

struct weft__keepalive {
	uint64_t path;   /* the receiver's id */
	uint64_t number; /* of the request, from 1 */
	uint64_t mac;
	uint64_t kind;      /* enum weft__keepalive_kind in the lowest byte; a route probe has its fields above that */
	struct in6_addr ip; /* of a route probe for a data network */
};

/* Writes a packet of WEFT__KEEPALIVE_BYTES for the path's peer. */
void weft__keepalive_write(const struct weft__path *path, enum weft__keepalive_kind kind, uint64_t number,
			   unsigned char *to);
/* False: the packet is not an undamaged keepalive of that kind. */
bool weft__keepalive_read(const struct weft_net_rx *packet, enum weft__keepalive_kind kind,
			  struct weft__keepalive *out);
/* The same for a route probe (migration/prober.h), which is padded to len_bytes. */
void weft__route_probe_write(const struct weft__path *path, const struct weft__path_probe *probe, unsigned char *to,
			     uint32_t len_bytes);
bool weft__route_probe_read(const struct weft_net_rx *packet, struct weft__keepalive *message,
			    struct weft__path_probe *out);
bool weft__keepalive_is_authentic(const struct weft__path *path, const struct weft__keepalive *message);

/* ---- monitor.c. Thread: the port's ---- */

void weft__keepalive_init(struct weft__path *path);
/* Starts requests if an ACK is overdue. They end the path if nothing answers. */
void weft__keepalive_check(struct weft__path *path);
/* Whether the peer timeout must wait: the peer's runner has replied within it, or has had no chance to. */
bool weft__keepalive_defers_timeout(const struct weft__path *path);
/* False: the packet is not an authentic reply. */
bool weft__keepalive_on_reply(struct weft__path_port *port, const struct weft_net_rx *packet);

/* ---- ping.c. Thread: the port's ---- */

/* When a path that is up must call weft__ping_on_deadline. */
uint64_t weft__ping_deadline(const struct weft__path *path);
/* Queues a ping, or leaves that to the port. False: the net has taken no ping for the whole peer timeout. */
bool weft__ping_on_deadline(struct weft__path *path);
/* The callback of a port's ping_timer. */
void weft__ping_next(struct weft_timer *timer, void *user);

/* ---- responder.c ---- */

/* The runner replies for a path from the end of its handshake, even before the worker has seen it. Thread: runner. */
void weft__keepalive_register(struct weft__path *path);
/* Accepts a path that is not registered. Thread: the path's owner. */
void weft__keepalive_unregister(struct weft__path *path);
/* False: the packet is not a request. Thread: runner. */
bool weft__keepalive_on_request(struct weft__path_device *device, const struct weft_net_rx *packet);

#endif
