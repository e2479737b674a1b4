/* SPDX-License-Identifier: Apache-2.0 */
/*
 * How a sender leads packets to the right queue of a receiver whose device chooses queues by a hash (receive side scaling):
 * all receivers hash with the same key, and the last bits of the hash are the number of the queue; of two addresses and two
 * ports the one that a packet comes from is free, so senders choose it, if the handshake has agreed on that. Pure.
 */
#ifndef STEER_H
#define STEER_H

#include "dpdk/frame.h"

#define STEER_KEY_MIN 40u /* bytes that the hash of a packet of IPv6 needs */
#define STEER_KEY_MAX 52u /* bytes; of shorter ones the first */
#define STEER_BUCKETS 64u /* the last bits of the hash tell these apart: one for each worker */
#define STEER_FLOWS 16u

/* The key for a device. */
extern const uint8_t weft__steer_key[STEER_KEY_MAX];
/* Toeplitz's hash of a packet's addresses and ports, as devices reckon it. */
uint32_t weft__steer_hash(const struct frame_end *from, const struct frame_end *to);
/* The port from which packets have to come so that they fall into this bucket. Each flow, up to STEER_FLOWS, has another. */
uint16_t weft__steer_port(const struct frame_end *from, const struct frame_end *to, unsigned int bucket,
			  unsigned int flow);

#endif
