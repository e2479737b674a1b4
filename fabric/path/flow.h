/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Between two shared NICs, all paths would have the same addresses and ports. So each sends from one of several source ports, by
 * which bonds, ECMP and RSS spread them. A path keeps its port, and so its packets stay in order.
 * A node with its own NIC and several queues asks for the same, since the source port selects the queue.
 */
#ifndef PATH_FLOW_H
#define PATH_FLOW_H

#include <weft/net.h>

struct weft__ack;
struct weft__path;

struct weft__path_flow {
	uint64_t tested_ns;
	uint64_t
		ping_number : 56; /* of the last PING from the shared port, or 0; the next packet was one from our own */
	uint64_t is_shared_acked : 1, is_own_acked : 1; /* of those two */
	uint64_t failures : 2;                          /* consecutive tests in which only the first got through */
	uint64_t owes_ack : 1;                          /* for a PING from the peer's shared port */
};

/* The last source that was accepted the slow way. */
struct weft__port_flow {
	uint64_t path_id;
	struct weft_net_address source;
};

/* The features to announce in a handshake with this peer. Thread: runner. */
uint64_t weft__flow_features(struct weft_net_port *listener, const struct weft_net_address *peer);
/* Before the path's first packet, when it has its relayed route. */
void weft__flow_begin(struct weft__path *path);
/* Whether the peer's shared NIC may send from that address. */
bool weft__flow_is_relayed_from(const struct weft__path *path, const struct weft_net_address *from);
/* Whether a packet is from the peer, at any of its ports. Notes a test of its flow. */
bool weft__flow_accept_source(struct weft__path *path, const struct weft_net_rx *packet);
/* For a valid ACK, if the flow has its own port. */
void weft__flow_on_ack(struct weft__path_flow *flow, const struct weft__ack *ack);
/* Answers the peer's test of its flow. If an ACK is overdue, tests ours and refreshes the route. Comes before a probe. */
void weft__flow_on_timer(struct weft__path *path);

#endif
