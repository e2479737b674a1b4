/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Paths over datagrams, inside. The link above sees the paths of any driver (weft/driver.h); below is a net driver
 * (weft/net.h), which may lose, duplicate and reorder packets. docs/internals/path.md describes the protocol.
 *
 * A path and a port consist of parts, each declared by the module that owns it. A port and its paths belong to the port's
 * worker; the device (device.h) belongs to the runner.
 */
#ifndef PATH_PATH_PRIVATE_H
#define PATH_PATH_PRIVATE_H

#include "path/congestion/budget.h"
#include "path/congestion/credit.h"
#include "path/congestion/flight.h"
#include "path/congestion/grants.h"
#include "path/congestion/reply_grants.h"
#include "path/congestion/yield.h"
#include "path/fast_path.h"
#include "path/flow.h"
#include "path/handshake/handshake.h"
#include "path/handshake/reset.h"
#include "path/keepalive/keepalive.h"
#include "path/lifecycle.h"
#include "path/migration/migration.h"
#include "path/path.h"
#include "path/receive/ack.h"
#include "path/receive/incoming.h"
#include "path/receive/reassembly.h"
#include "path/receive/receive.h"
#include "path/receive/reorder.h"
#include "path/receive/shared.h"
#include "path/recovery/recovery.h"
#include "path/seal.h"
#include "path/secure/keys.h"
#include "path/shares.h"
#include "path/stripe/stripe.h"
#include "path/transmit/admission.h"
#include "path/transmit/outgoing.h"
#include "path/transmit/scheduler.h"
#include "path/transmit/send.h"
#include "path/transmit/transmit.h"
#include "path/transmit/unit.h"

#include <weft/assert.h>
#include <weft/log.h>

/* What a small message touches comes first, then the per-stream arrays, then what only large messages or rare events need. */
struct weft__path {
	struct weft_path base;
	struct weft_net_route *route; /* the one in use, */
	struct weft_net_port *net;    /* and the port that sends on it */
	struct weft__path_source *source;
	struct weft__path_keys *keys; /* NULL: plain text */
	uint64_t id, peer_id;         /* ours, and the peer's */
	uint16_t peer_steer;
	uint8_t state; /* enum weft__path_state */
	uint8_t down_reason;
	uint16_t peer_features; /* enum weft__feature */
	uint8_t tag_bytes;      /* that encryption adds to a packet */
	bool has_own_port;      /* its relayed route is spread (flow.h) */
	struct weft__path_fast fast;
	struct weft_list in_port, in_dirty;
	struct weft__path_lifecycle lifecycle;
	struct weft__path_ack ack;
	struct weft__recovery recovery;
	struct weft__yield yield;
	struct weft__path_tx tx;
	struct weft__path_units units;
	struct weft__path_scheduler scheduler;
	struct weft__path_outgoing outgoing;
	struct weft__flight flight;
	struct weft__path_budget budget;
	struct weft__path_reset reset;
	struct weft__path_send send;
	struct weft__path_rx rx;
	struct weft__path_reorder reorder;
	struct weft__path_incoming incoming;
	struct weft__path_admission admission;
	struct weft__path_credit credit;
	struct weft__path_reply_grants reply_grants;
	struct weft__path_reassembly reassembly;
	struct weft__path_handshake handshake;
	struct weft__path_keepalive keepalive;
	struct weft__path_migration migration;
	struct weft__path_flow flow;
	struct weft__stripe_primary *stripes; /* NULL until it has a message to stripe */
	struct weft__subflow *subflow;        /* NULL unless it carries the stripes of another path */
	uint64_t retransmits, ack_only_packets;
	struct weft_net_address to, own; /* the peer's, and the local one that it uses; own may be empty */
};

struct weft__path_port {
	struct weft_port base;
	struct weft__path_device *device;
	weft__stream_fn *stream_of;
	struct weft_worker *worker;
	struct weft_pool *pool;
	struct weft_net_port *net;
	struct weft__port_migration migration;
	struct weft__path **slots; /* by the low 16 bits of a path's id */
	struct weft_driver_stats stats;
	struct weft__path_stats path_stats;
	struct weft__port_secure secure;
	struct weft__port_shared shared;
	struct weft__port_fast fast;
	struct weft__port_tx tx;
	struct weft__port_units units;
	struct weft__port_shares shares;
	struct weft__port_lifecycle lifecycle;
	struct weft__port_grants grants;
	struct weft__port_budget budget;
	struct weft__port_reorder reorder;
	struct weft__port_rx rx;
	struct weft__port_ack ack;
	struct weft__port_outgoing outgoing;
	struct weft__port_incoming incoming;
	struct weft__port_credit credit;
	struct weft__port_reply_grants reply_grants;
	struct weft__port_reassembly reassembly;
	struct weft__port_reset reset;
	struct weft__port_flow flow;
	struct weft__fragment_buffers *fragments;
	struct weft_list paths;        /* all but the closing ones */
	_Atomic uint64_t *slots_taken; /* by bit: the runner takes, the worker frees */
	struct weft_poller timed;      /* for a net that cannot wake the worker: limits its sleep */
	uint64_t loan_quota_bytes;
	struct weft_work_item notice; /* for enum weft__port_event */
	bool takes_notices;           /* under the device's lock */
	unsigned int index;
	struct weft__port_keepalive keepalive;
	struct weft__port_stripes stripes;
};

static inline struct weft__path *weft__path_of(struct weft_path *path)
{
	return WEFT_CONTAINER_OF(path, struct weft__path, base);
}

static inline struct weft__path_port *weft__port_of(struct weft_port *port)
{
	return WEFT_CONTAINER_OF(port, struct weft__path_port, base);
}

static inline struct weft__path_port *weft__path_port(const struct weft__path *path)
{
	return weft__port_of(path->base.port);
}

static inline bool weft__path_has_credit(const struct weft__path *path)
{
	return path->peer_features & WEFT__FEATURE_CREDIT;
}

/* Tells the layer above, if it waits for that, that slots or buffers may have become free. */
static inline void weft__path_report_room(struct weft__path *path)
{
	struct weft__path_port *port = weft__path_port(path);

	if (WEFT_UNLIKELY(port->tx.on_room) && !port->tx.on_room(&path->base))
		port->tx.on_room = NULL;
}

/* The largest packet for the peer, before encryption. Until the first RTT sample, some networks know only the local limit. */
static inline uint32_t weft__path_payload(const struct weft__path *path)
{
	uint32_t most = path->route->payload_max, least = path->route->port->payload_least;

	most = most < path->recovery.mtu.most_bytes ? most : path->recovery.mtu.most_bytes;
	most = path->recovery.min_rtt_ns != UINT64_MAX || !least || most < least ? most : least;
	most = most > WEFT__PAYLOAD_MIN ? most : WEFT__PAYLOAD_MIN; /* a path below that is ended by its timer */
	return most - path->tag_bytes;
}

/* The buffer that a net may keep for a chunk. A subflow can lose its access at any time, so the net must copy its chunks. */
static inline struct weft_buf *weft__chunk_buf(const struct weft__outgoing *outgoing)
{
	return outgoing->path->subflow ? NULL : outgoing->buf;
}

/* See seal.h. */
static inline void weft__packet_seal(struct weft__path *path, struct weft_net_tx *packet)
{
	if (WEFT_LIKELY(!path->keys))
		weft__checksum_write(packet);
}

static inline bool weft__packet_open(const struct weft__path *path, const struct weft_net_rx *packet)
{
	return WEFT_UNLIKELY(path->keys) || weft__checksum_is_valid(packet);
}

/* Hands sealed packets to the net, and returns how many it took. */
static inline unsigned int weft__packets_tx(struct weft__path *path, const struct weft_net_tx *packets,
					    unsigned int count)
{
	return WEFT_UNLIKELY(path->keys) ? weft__encrypt_tx(path, packets, count)
					 : path->net->tx(path->net, packets, count);
}

/* Whether urgent messages were sent recently, so that bulk on all paths leaves capacity for them. */
static inline bool weft__port_is_low_latency(const struct weft__path_port *port)
{
	return port->tx.urgent_ns && weft_worker_now(port->worker) - port->tx.urgent_ns < WEFT__LOW_LATENCY_NS;
}

static inline void weft__port_assert_owner(const struct weft__path_port *port)
{
	WEFT_DASSERT(weft_worker_is_owner(port->worker));
}

/* The pool has no buffer of that size: asks the layer above for more memory. */
void weft__path_wants_memory(struct weft__path_port *port, size_t len_bytes);

#endif
