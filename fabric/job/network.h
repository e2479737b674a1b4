/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The choice of a rank's network and interface.
 */
#ifndef WEFT_JOB_NETWORK_H
#define WEFT_JOB_NETWORK_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <weft/node.h>

/* An address for the driver on the best interface. wanted is its name, or NULL for any but loopback. -WEFT_ENODEV. */
int weft__job_choose_interface(const char *driver, const char *wanted, char *address, size_t size_bytes);
/* Turns "DRIVER[:INTERFACE]" into an address to listen on, such as "udp:10.0.0.1:0". -WEFT_ENODEV, -WEFT_EINVAL. */
int weft__job_listen_address(const char *network, char *address, size_t size_bytes);

/* Whether a security mode, which may be NULL for the default, accepts verbs, which cannot encrypt. */
bool weft__job_allows_verbs(const char *security);

/*
 * As weft_node_open, where opts->listen is one udp address. If there is RDMA, on `interface` unless that is NULL, the node listens
 * first on the fastest RDMA network that its security allows. Without RDMA or an interface, that is weftd's DPDK NIC, if
 * there is one. Links then use it where both ends have it, and UDP otherwise. With ud, they open over UDP and then move.
 * With `explains`, it says on standard error when it uses UDP in spite of RDMA, or what a faster network would need.
 */
int weft__job_open_fastest(const struct weft_node_opts *opts, const char *interface, bool explains,
			   struct weft_node **out);
/* For such a node: a peer's addresses without its DPDK NIC, if the node has none, since its own NIC may not reach that. */
const char *weft__job_common_addresses(const struct weft_node *node, const char *peer_addresses);
/* For such a node: says once in a process that a peer is reached over UDP, if only the node has RDMA, or by a slower NIC. */
void weft__job_explain_fallback(const struct weft_node *node, const char *peer_addresses);

#endif
