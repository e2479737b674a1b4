/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The choice of a rank's network interface.
 */
#ifndef WEFT_JOB_NETWORK_H
#define WEFT_JOB_NETWORK_H

#include <stddef.h>

/* Turns "DRIVER[:INTERFACE]" into an address to listen on, such as "udp:10.0.0.1:0". -WEFT_ENODEV, -WEFT_EINVAL. */
int weft__job_listen_address(const char *network, char *address, size_t size_bytes);

#endif
