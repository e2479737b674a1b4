/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The choice of a rank's network interface.
 */
#ifndef WEFT_JOB_NETWORK_H
#define WEFT_JOB_NETWORK_H

#include <ifaddrs.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/*
 * How well an address of an interface suits a job: higher is better, and 0 is unusable. Without prefers_near, all processes
 * of a host get the same answer.
 */
uint64_t weft__job_interface_score(const struct ifaddrs *entry, bool needs_rdma, bool prefers_near);

/* Turns "DRIVER[:INTERFACE]" into an address to listen on, such as "udp:10.0.0.1:0". -WEFT_ENODEV, -WEFT_EINVAL. */
int weft__job_listen_address(const char *network, char *address, size_t size_bytes);

#endif
