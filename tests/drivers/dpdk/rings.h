/* SPDX-License-Identifier: Apache-2.0 */
#ifndef RINGS_H
#define RINGS_H

#include <stdbool.h>

/* Starts DPDK as an application would, with a pair of devices made of rings, which nets of the kind "dpdk4" will use. */
bool rings_start(void);
/* Frees the packets that are under way. They lie in buffers of the net that sent them, which go when that is closed. */
void rings_drain(void);

#endif
