/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A quarter less after a round trip that was long, an eighth more after one that was not.
 */
#include "path/yield.h"

#include "path/limits.h"

#define LITTLE_BYTES 512u /* beside the least of bulk: the urgent messages themselves */
/* Round trips may be long for what no sender can help, such as slow handlers: bulk keeps half a gigabit a second. */
#define LEAST_NS_A_BYTE 16u
/* Drivers of coarse times are those that want many packets in a call: 31 kB over udp, one packet over dpdk. */
#define GRANULARITY_NS_A_BYTE 32u

static uint32_t least_bytes(const struct weft__recovery *recovery)
{
	uint32_t batch_bytes = (uint32_t)(recovery->timing.granularity_ns / GRANULARITY_NS_A_BYTE);
	uint32_t packet_bytes = recovery->congestion.packet_bytes;

	return (batch_bytes > packet_bytes ? batch_bytes : packet_bytes) + LITTLE_BYTES;
}

void weft__yield_heard(struct weft__yield *yield, const struct weft__recovery *recovery, uint32_t flying_bytes)
{
	uint32_t window = yield->window_bytes ? yield->window_bytes : flying_bytes;

	/* Only a window that was used says something. */
	if (recovery->waited_at_ns <= yield->next_ns || flying_bytes <= LITTLE_BYTES)
		return;
	if (recovery->waited_ns > recovery->min_rtt_ns / 2)
		window -= window / 4;
	else if (yield->window_bytes && flying_bytes >= window / 2)
		window += window / 8;
	else
		return;
	yield->window_bytes = window > least_bytes(recovery) ? window : least_bytes(recovery);
	yield->next_ns = recovery->waited_at_ns + recovery->latest_rtt_ns;
}

uint32_t weft__yield_window(const struct weft__yield *yield, const struct weft__recovery *recovery)
{
	uint64_t kept_bytes = recovery->smoothed_rtt_ns / LEAST_NS_A_BYTE;
	uint64_t window = yield->window_bytes > kept_bytes ? yield->window_bytes : kept_bytes;

	return yield->window_bytes && window < WEFT__FLIGHT_BYTES ? (uint32_t)window : WEFT__FLIGHT_BYTES;
}
