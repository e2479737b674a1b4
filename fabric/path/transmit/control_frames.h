/* SPDX-License-Identifier: Apache-2.0 */
/*
 * PING and CLOSE frames, and path MTU probes.
 */
#ifndef PATH_CONTROL_FRAMES_H
#define PATH_CONTROL_FRAMES_H

#include <weft/net.h>

struct weft__path;

/* Sends a CLOSE frame once, with a weft_error or 0. */
void weft__path_send_close(struct weft__path *path, uint32_t reason);
/* Queues a PING frame; false: no slot or no memory now. */
bool weft__path_ping(struct weft__path *path);
/* Sends a PING that needs no memory and does not count as in flight. Returns whether it went out. */
bool weft__path_ping_once(struct weft__path *path);
/* Queues a PING that is acknowledged immediately, for an RTT sample. */
void weft__path_request_ack(struct weft__path *path);
/* The MTU discovery timer has expired. */
void weft__path_probe_mtu(struct weft__path *path);
void weft__log_mtu_too_small(const struct weft_net_driver *driver, const struct weft_net_address *to,
			     bool for_old_peer);
/* Logs once per process that a receive queue of this capacity limits the throughput. */
void weft__log_capacity_limit(const struct weft__path *path, uint64_t capacity_bytes);

#endif
