/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The other process of a case: the program once more, with this case alone. A mere fork would not do, as neither DPDK nor the
 * libraries of RDMA work in one. What it prints to standard output is lost: it tells by its exit status.
 */
#ifndef PEER_H
#define PEER_H

#include "side.h"

#include <sys/types.h>

/* Starts it, with the second of the addresses that sides take, and waits until it is ready; writes what to connect to. */
pid_t peer_start(char to[WEFT_DEVICE_ADDRESS_MAX]);
/* Whether this process is one that was started so. */
bool peer_is_me(void);
/* Tells who started us where this side is. We end when that one does. */
void peer_ready(const struct side *side);

#endif
