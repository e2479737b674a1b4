/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The RTT estimator of a path, and the host delay that ACKs report.
 */
#ifndef PATH_RTT_H
#define PATH_RTT_H

#include "path/recovery/recovery.h"

/* Rounds up to a float with four bits of exponent and three of mantissa, in units of 1,024 ns. */
static inline uint8_t weft__host_delay_encode(uint64_t delay_ns)
{
	uint64_t units = delay_ns >> 10;
	unsigned int shift, code;

	if (units < 16)
		return (uint8_t)units;
	shift = 60 - (unsigned int)__builtin_clzll(units);
	code = 8 * shift + (unsigned int)(units >> shift) + 1;
	return code < WEFT__HOST_DELAY_MAX ? (uint8_t)code : WEFT__HOST_DELAY_MAX;
}

static inline uint64_t weft__host_delay_decode(uint8_t code)
{
	if (code < 16)
		return (uint64_t)code << 10;
	return code < WEFT__HOST_DELAY_MAX ? (uint64_t)(8 + code % 8) << (code / 8 + 9) : UINT64_MAX / 4;
}

/* `sent` is the largest packet of the ACK, and newly acknowledged. */
void weft__rtt_sample(struct weft__recovery *recovery, uint64_t now_ns, const struct weft__sent *sent,
		      const struct weft__ack *ack);
/* The probe timeout without backoff. */
uint64_t weft__rtt_probe_ns(const struct weft__recovery *recovery);

#endif
