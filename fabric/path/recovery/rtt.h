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
/* Whether the RTT is at least WEFT__LONG_RTT_NS, and not just because the hosts are busy. */
bool weft__rtt_is_long(const struct weft__recovery *recovery);
/* Whether all recent samples are very long, without the host delay. After a change of route, min_rtt takes a while to expire. */
bool weft__rtt_has_become_long(const struct weft__recovery *recovery);
/* The delay that hosts can add without its being measured as host delay. Less is no sign of a queue or of a loss. */
uint64_t weft__rtt_jitter_ns(const struct weft__recovery *recovery);
/* RACK's reordering window (RFC 8985) grows when an overtaken packet has arrived after all, and shrinks with each congestion event. */
void weft__rtt_widen_reorder_window(struct weft__recovery *recovery, uint64_t took_ns);
void weft__rtt_narrow_reorder_window(struct weft__recovery *recovery);
/* The probe timeout without backoff. */
uint64_t weft__rtt_probe_ns(const struct weft__recovery *recovery);

#endif
