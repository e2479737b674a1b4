/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The retry time that a busy listener sends with its cookies. TLS handshakes run on the thread that also runs Raft, so a leaky bucket
 * measures by how much they exceed half of its time. Connectors wait that long, instead of retransmitting and timing out.
 */
#ifndef PATH_RETRY_TIME_H
#define PATH_RETRY_TIME_H

#include <stdint.h>
#include <sys/param.h>

#define WEFT__RETRY_UNIT_NS UINT64_C(1000000)
#define WEFT__RETRY_MAX_NS UINT64_C(2000000000)     /* with jitter, well within a cookie's life */
#define WEFT__RETRY_BURST_NS UINT64_C(500000000)    /* a shorter burst of handshakes delays nobody */
#define WEFT__RETRY_STEP_MAX_NS UINT64_C(100000000) /* a step that takes longer was stalled */

/* Accounts for one step of a handshake. */
static inline void weft__retry_time_charge(uint64_t *busy_until_ns, uint64_t began_ns, uint64_t ended_ns)
{
	uint64_t took_ns = ended_ns - began_ns;
	uint64_t until_ns = MAX(*busy_until_ns, began_ns) + took_ns + MIN(took_ns, WEFT__RETRY_STEP_MAX_NS);

	*busy_until_ns = MIN(until_ns, ended_ns + WEFT__RETRY_BURST_NS + WEFT__RETRY_MAX_NS);
}

/* 0: the listener is not busy. */
static inline uint32_t weft__retry_time_ms(uint64_t busy_until_ns, uint64_t now_ns)
{
	return (uint32_t)((busy_until_ns - MIN(busy_until_ns, now_ns + WEFT__RETRY_BURST_NS)) / WEFT__RETRY_UNIT_NS);
}

#endif
