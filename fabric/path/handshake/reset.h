/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Stateless resets (docs/internals/wire.md): the answer to a packet for a path that its receiver does not know.
 */
#ifndef PATH_RESET_H
#define PATH_RESET_H

#include <weft/net.h>
#include <weft_internal/hash_table.h>

#define WEFT__RESET_LIMITS 32u
#define WEFT__RESETS_KEPT 256u

struct weft__path;
struct weft__path_port;
struct weft__path_device;

/* When the next reset may be sent, by a hash of the path's id: one busy dead path does not use up the others' resets. */
struct weft__reset_limit {
	uint64_t next_ns[WEFT__RESET_LIMITS];
};

struct weft__path_reset {
	uint64_t received_ns; /* when the peer's reset arrived; 0: none has */
	struct weft_hash_node in_peer_ids;
};

struct weft__port_reset {
	struct weft_hash_table peer_ids; /* the paths, by peer_id */
	uint64_t read_count;             /* of the device's resets */
	struct weft__reset_limit limit;
};

/* The last resets that the runner received, for the workers to read. Under the device's lock. */
struct weft__resets {
	struct weft__reset {
		uint64_t peer_id, number;
	} ring[WEFT__RESETS_KEPT];
	uint64_t count;
};

/* Sends one reply, without keeping a route. Thread: the net port's owner. */
void weft__stateless_send(struct weft_net_port *net, const struct weft_net_address *to,
			  const struct weft_net_address *own, const void *packet, uint32_t len_bytes);
/* Answers a packet for an unknown path, unless it is damaged or the rate limit is reached. Thread: the net port's owner. */
void weft__reset_send(struct weft_net_port *net, struct weft__reset_limit *limit, uint64_t now_ns,
		      const struct weft_net_rx *packet);
/*
 * Takes a packet without usable frames. Unless it is a keepalive reply or route probe, it is counted, and its path is reset if that is unknown
 * or has ended. Thread: the port's.
 */
void weft__packet_reject(struct weft__path_port *port, const struct weft_net_rx *packet);
/* Passes a reset on to the workers; false: the packet is not one. Thread: runner. */
bool weft__reset_received(struct weft__path_device *device, const struct weft_net_rx *packet);
/* Resets find a path from watch to unwatch. Thread: the port's. */
void weft__reset_watch(struct weft__path *path);
void weft__reset_unwatch(struct weft__path *path);
/* Marks the port's paths that were reset since the last call. Thread: the port's. */
void weft__resets_apply(struct weft__path_port *port);

#endif
