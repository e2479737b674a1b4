/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The choice of a rank's network and interface.
 */
#ifndef WEFT_JOB_NETWORK_H
#define WEFT_JOB_NETWORK_H

#include <ifaddrs.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <weft/node.h>

/*
 * How well an address of an interface suits a job: higher is better, and 0 is unusable. Without prefers_near, all processes
 * of a host get the same answer.
 */
uint64_t weft__job_interface_score(const struct ifaddrs *entry, bool needs_rdma, bool prefers_near);

/* An address for the driver on the best interface. wanted is its name, or NULL for any but loopback. -WEFT_ENODEV. */
int weft__job_choose_interface(const char *driver, const char *wanted, char *address, size_t size_bytes);
/* Turns "DRIVER[:INTERFACE]" into an address to listen on, such as "udp:10.0.0.1:0". -WEFT_ENODEV, -WEFT_EINVAL. */
int weft__job_listen_address(const char *network, char *address, size_t size_bytes);

/* Whether an interface that is up has an RDMA device. interface may be NULL for any. */
bool weft__job_has_rdma(const char *interface);
/* Whether a security mode, which may be NULL for the default, accepts verbs, which cannot encrypt. */
bool weft__job_allows_verbs(const char *security);

/*
 * As weft_node_open, where opts->listen is one udp address. If there is RDMA, on `interface` unless that is NULL, the node listens
 * first on the fastest RDMA network that its security allows. Links then use it where both ends have it, and UDP otherwise.
 * With `explains`, it says on standard error when it uses UDP in spite of RDMA, or what a faster network would need.
 */
int weft__job_open_fastest(const struct weft_node_opts *opts, const char *interface, bool explains,
			   struct weft_node **out);
/* For such a node: says once in a process that a peer is reached over UDP, if the node has RDMA and the peer has none. */
void weft__job_explain_fallback(const struct weft_node *node, const char *peer_addresses);

#endif
