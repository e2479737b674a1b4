/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The window shrinks by a quarter after a long round trip, and grows by an eighth after a short one.
 */
#include "path/congestion/yield.h"

#include "path/limits.h"
#include "path/recovery/rtt.h"

#include <sys/param.h>

#define REMEMBERED_NS UINT64_C(100000000) /* after such a pause in urgent messages the window starts over */
/*
 * A stalled worker must not end the limit: the queued bulk would go out just ahead of the next urgent message, and
 * delay it enough to repeat this. So the limit ends only after this many ACKs without urgent traffic.
 */
#define LAST_ACKS 8u
/*
 * RTTs can be long for other reasons, such as slow handlers. Bulk keeps 0.5 Gb/s, or a fraction of a slower route's
 * capacity.
 */
#define LEAST_PART 32u
#define LEAST_NS_A_BYTE 16u
/*
 * A congestion window that never met congestion far exceeds the route's capacity, so the measured rate limits that
 * fraction too.
 */
#define LEAST_PART_OF_BEST 4u
#define COUNTED_ROUND_TRIPS 4u /* so that acknowledgements which come together do not pass for a rate */
/* In minimum RTTs: urgent messages that follow each other sooner count as requests and responses. */
#define TALK_ROUND_TRIPS 8u
#define BACKOFF_ROUND_TRIPS 16u /* take a window down to a hundredth, so a delay that outlasts them is not its own */
#define GAP_ROUND_TRIPS 8u      /* without a sample: the path has paused, and has not been backing off */
#define CROSS_MIN_NS UINT64_C(8000) /* a shorter delay may be the NIC's */
#define CROSS_KEPT_MIN_NS UINT64_C(100000000)
#define CROSS_KEPT_ROUND_TRIPS 256u
#define MS UINT64_C(1000000)
/* Drivers with coarse timers are those that need large batches: 31 kB over udp, one packet over dpdk. */
#define GRANULARITY_NS_A_BYTE 32u

static uint32_t least_bytes(const struct weft__recovery *recovery)
{
	uint32_t batch_bytes = (uint32_t)(recovery->timing.granularity_ns / GRANULARITY_NS_A_BYTE);
	uint32_t packet_bytes = recovery->congestion.packet_bytes;

	return batch_bytes > packet_bytes ? batch_bytes : packet_bytes;
}

static uint64_t talk_ends_at(const struct weft__yield *yield, const struct weft__recovery *recovery)
{
	return recovery->min_rtt_ns == UINT64_MAX ? 0 : yield->sent_ns + TALK_ROUND_TRIPS * recovery->min_rtt_ns;
}

uint64_t weft__yield_next_by(const struct weft__yield *yield, const struct weft__recovery *recovery)
{
	return yield->is_talking ? talk_ends_at(yield, recovery) : 0;
}

void weft__yield_to(struct weft__yield *yield, const struct weft__recovery *recovery, uint64_t now_ns)
{
	if (now_ns > yield->until_ns + REMEMBERED_NS)
		yield->window_bytes = 0;
	yield->until_ns = now_ns + WEFT__LOW_LATENCY_NS +
			  2 * recovery->smoothed_rtt_ns; /* the next may wait for an answer */
	yield->acks_left = LAST_ACKS;
	yield->is_talking = now_ns < talk_ends_at(yield, recovery);
	yield->sent_ns = now_ns;
}

static void count_arrived(struct weft__yield *yield, const struct weft__recovery *recovery, uint32_t len_bytes)
{
	uint64_t span_ns = recovery->waited_at_ns - yield->counted_from_ns, bytes_a_ms;

	yield->counted_bytes += len_bytes;
	if (span_ns <= COUNTED_ROUND_TRIPS * recovery->smoothed_rtt_ns)
		return;
	bytes_a_ms = yield->counted_bytes * MS / span_ns;
	if (bytes_a_ms > yield->best_bytes_a_ms)
		yield->best_bytes_a_ms = bytes_a_ms < UINT32_MAX ? (uint32_t)bytes_a_ms : UINT32_MAX;
	yield->counted_from_ns = recovery->waited_at_ns;
	yield->counted_bytes = 0;
}

/* Bulk may add half to the RTT that urgent messages would have without it. A target below the cross traffic's own would starve it. */
static uint64_t target_ns(const struct weft__yield *yield, const struct weft__recovery *recovery)
{
	if (!weft__yield_has_cross_traffic(yield, recovery))
		return recovery->min_rtt_ns / 2;
	return MAX(yield->cross_ns + (recovery->min_rtt_ns + yield->cross_ns) / 2, weft__rtt_jitter_ns(recovery));
}

void weft__yield_on_ack(struct weft__yield *yield, const struct weft__recovery *recovery, uint32_t bytes_in_flight)
{
	uint32_t window = yield->window_bytes ? yield->window_bytes : bytes_in_flight;

	if (yield->bytes_in_flight < bytes_in_flight)
		count_arrived(yield, recovery, bytes_in_flight - yield->bytes_in_flight);
	/* An ACK that covers nothing of the class does not count. */
	if (recovery->waited_at_ns >= yield->until_ns && yield->acks_left && yield->bytes_in_flight < bytes_in_flight)
		yield->acks_left--;
	if (recovery->waited_at_ns >= yield->until_ns || recovery->waited_at_ns <= yield->next_ns)
		return;
	/* So little cannot have caused the delay. */
	if (bytes_in_flight < least_bytes(recovery) / 2)
		return;
	if (recovery->waited_ns > target_ns(yield, recovery))
		window -= window / 4;
	else if (yield->window_bytes && bytes_in_flight + recovery->congestion.packet_bytes >= window / 4 * 3)
		window += window / 8;
	else
		return;
	yield->window_bytes = window > least_bytes(recovery) ? window : least_bytes(recovery);
	yield->next_ns = recovery->waited_at_ns + recovery->latest_rtt_ns;
}

void weft__yield_check_queue(struct weft__yield *yield, struct weft__recovery *recovery)
{
	struct weft__congestion_point *at = &recovery->congestion.at;
	uint64_t now_ns = recovery->waited_at_ns, rtt_ns = recovery->smoothed_rtt_ns;

	if (recovery->waited_ns <= MAX(recovery->min_rtt_ns / 2, CROSS_MIN_NS) + 2 * recovery->burst_ns) {
		yield->queued_from_ns = 0;
		return;
	}
	if (!yield->queued_from_ns ||
	    now_ns - yield->queued_from_ns > yield->queued_for_us * UINT64_C(1000) + GAP_ROUND_TRIPS * rtt_ns) {
		yield->queued_from_ns = now_ns;
		yield->prior_window_bytes = (uint32_t)at->window_bytes;
	}
	yield->queued_for_us = (uint32_t)((now_ns - yield->queued_from_ns) / 1000);
	if (now_ns - yield->queued_from_ns < BACKOFF_ROUND_TRIPS * rtt_ns || rtt_ns <= recovery->min_rtt_ns ||
	    (double)recovery->bytes_in_flight * (double)(rtt_ns - recovery->min_rtt_ns) / (double)rtt_ns >
		    WEFT__STANDING_BYTES)
		return;
	yield->cross_ns = rtt_ns - recovery->min_rtt_ns;
	yield->cross_until_ns = now_ns + MAX(CROSS_KEPT_MIN_NS, CROSS_KEPT_ROUND_TRIPS * rtt_ns);
	yield->queued_from_ns = 0;
	at->slow_start_until_bytes = MAX(at->slow_start_until_bytes, yield->prior_window_bytes);
	at->epoch_ns = 0;
}

uint32_t weft__yield_window(const struct weft__yield *yield, const struct weft__recovery *recovery, uint64_t now_ns)
{
	uint64_t kept_bytes, best_bytes;

	if (WEFT_LIKELY(!yield->window_bytes) || now_ns >= yield->until_ns + (yield->acks_left ? REMEMBERED_NS : 0))
		return UINT32_MAX;
	kept_bytes = recovery->smoothed_rtt_ns / LEAST_NS_A_BYTE;
	if (kept_bytes > recovery->congestion.at.window_bytes / LEAST_PART)
		kept_bytes = recovery->congestion.at.window_bytes / LEAST_PART;
	best_bytes = recovery->smoothed_rtt_ns * yield->best_bytes_a_ms / MS;
	if (best_bytes && kept_bytes > best_bytes / LEAST_PART_OF_BEST)
		kept_bytes = best_bytes / LEAST_PART_OF_BEST;
	return yield->window_bytes > kept_bytes ? yield->window_bytes : (uint32_t)kept_bytes;
}
