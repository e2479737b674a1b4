/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A path that backs off for any queue starves beside TCP. So it drains its own packets now and then, like BBR's ProbeRTT, and may
 * queue about as much as remains. All paths drain at the same moments, or they would take each other for cross traffic.
 */
#include "path/congestion/queue.h"

#include "path/recovery/rtt.h"

#include <sys/param.h>
#include <time.h>

#define PERIOD_MIN_NS (UINT64_C(1) << 26)
#define SLOW_START_EVENTS 3u  /* it overshoots by a factor of two, and each event takes off 30 % */
#define STALL_KEPT 16u        /* times its own length */
#define EVEN_PERCENT 55u      /* of the RTT, what the other flows cause: up to this the path has its share, */
#define FEW_FLOWS_PERCENT 69u /* and below this they are one or two */
#define PERIOD_RTTS 16u       /* a drain costs about one */

/*
 * Without urgent traffic the queue may be longer, which keeps the receiver busy. A host that polls rarely frees a window at a
 * time, and only a queue keeps the link busy until its next poll.
 */
static uint64_t tolerated_ns(const struct weft__recovery *recovery)
{
	uint64_t hosts_ns = MAX(weft__rtt_jitter_ns(recovery),
				MIN(recovery->queue.stall_ns, recovery->timing.granularity_ns));

	if (recovery->is_low_latency)
		return MAX(recovery->min_rtt_ns, MIN(hosts_ns, recovery->timing.granularity_ns / 8));
	return MAX(hosts_ns, recovery->min_rtt_ns + 2 * recovery->queue.cross_ns);
}

void weft__queue_note_stall(struct weft__recovery *recovery, uint64_t now_ns, uint64_t delay_ns)
{
	struct weft__queue_estimate *queue = &recovery->queue;

	if (delay_ns < queue->stall_ns && now_ns - queue->stall_at_ns < STALL_KEPT * queue->stall_ns)
		return;
	queue->stall_ns = MIN(delay_ns, PERIOD_MIN_NS);
	queue->stall_at_ns = now_ns;
	/* The last backoff was for a queue that is now tolerable, and a packet per stall would take too long to make up for it. */
	if (recovery->congested_marked && !recovery->ce_count && !recovery->congested_lost &&
	    !recovery->is_low_latency && queue->congested_ns < MIN(delay_ns, recovery->timing.granularity_ns) / 2)
		recovery->congestion.at.slow_start_until_bytes = WEFT__CONGESTION_MAX_BYTES;
}

bool weft__queue_is_standing(const struct weft__recovery *recovery)
{
	double delay_ns = (double)recovery->queue.least_ns;

	return recovery->bytes_in_flight > WEFT__STANDING_BYTES && recovery->queue.least_ns > tolerated_ns(recovery) &&
	       recovery->bytes_in_flight * delay_ns / (delay_ns + (double)recovery->min_rtt_ns) > WEFT__STANDING_BYTES;
}

/* After a loss, the idle capacity belongs to TCP flows that have backed off too, unless the loss has only ended slow start. */
bool weft__queue_is_empty(const struct weft__recovery *recovery)
{
	const struct weft__queue_estimate *queue = &recovery->queue;

	if (recovery->is_low_latency)
		return false;
	if (recovery->congested_marked)
		return queue->smoothed_ns < recovery->min_rtt_ns / 8;
	return recovery->congested <= SLOW_START_EVENTS &&
	       queue->smoothed_ns < MIN(queue->congested_ns / 2, recovery->min_rtt_ns / 8);
}

/*
 * A lone TCP flow refills its own place in a full buffer at once, so tail drop hits this path about twice as often. Several take
 * each other's places, and lose as often. So a path backs off half as far, but only while its share shows that few flows compete.
 */
uint16_t weft__queue_unqueued_permille(const struct weft__recovery *recovery, bool by_mark)
{
	const struct weft__queue_estimate *queue = &recovery->queue;
	uint64_t cross_percent = 100 * queue->drained_rtt_ns / MAX(recovery->latest_rtt_ns, 1);

	if (by_mark)
		return queue->latest_ns ? (uint16_t)(1000 * recovery->min_rtt_ns / recovery->latest_rtt_ns) : 0;
	return queue->cross_ns && cross_percent > EVEN_PERCENT && cross_percent < FEW_FLOWS_PERCENT ? 1000 : 0;
}

uint64_t weft__queue_phase_ns(const struct weft_clock *clock)
{
	struct timespec day;

	if (weft_clock_is_virtual(clock) || clock_gettime(CLOCK_REALTIME, &day) < 0)
		return 0;
	return (uint64_t)day.tv_sec * 1000000000u + (uint64_t)day.tv_nsec - weft_clock_now(clock);
}

/* Periods are powers of two, so those of paths with different RTTs begin together. */
static bool has_period_begun(struct weft__recovery *recovery, uint64_t now_ns)
{
	struct weft__queue_estimate *queue = &recovery->queue;
	uint64_t period_ns = PERIOD_MIN_NS, gap_ns = now_ns - queue->checked_ns;

	while (period_ns / PERIOD_RTTS < recovery->smoothed_rtt_ns)
		period_ns *= 2;
	queue->checked_ns = now_ns;
	return gap_ns < period_ns / 2 && ((now_ns + queue->phase_ns) & (period_ns - 1)) < gap_ns;
}

/*
 * TCP's window falls by 30 % at a loss and then grows back. An estimate that followed it down would take that growth for the
 * path's own queue, so it sinks slowly, unless most of the queue has gone.
 */
static void estimate_cross_traffic(struct weft__recovery *recovery)
{
	struct weft__queue_estimate *queue = &recovery->queue;
	uint64_t rtt_ns = recovery->latest_rtt_ns, left_ns = rtt_ns - recovery->min_rtt_ns;
	uint64_t kept_ns = rtt_ns > queue->drained_rtt_ns / 2 ? queue->drained_rtt_ns / 16 * 15 : 0;

	/* One sample may have met a stall, or another path's last burst, so the previous one has to support it. */
	queue->cross_ns = MIN(left_ns, queue->left_ns + queue->left_ns / 2);
	if (kept_ns > recovery->min_rtt_ns + queue->cross_ns + weft__rtt_jitter_ns(recovery))
		queue->cross_ns = kept_ns - recovery->min_rtt_ns;
	queue->drained_rtt_ns = recovery->min_rtt_ns + queue->cross_ns;
	left_ns = MAX(left_ns, queue->cross_ns);
	queue->left_ns = left_ns > weft__rtt_jitter_ns(recovery) ? left_ns : 0;
}

/*
 * The host delay stays in the sample: hosts sleep during a drain, so its bound would hide the queue. A path that has backed off
 * doubles its window if it has less than a third of the link. Its share is the part of the RTT that the drain has removed; min_rtt
 * cannot tell, as a latecomer has never seen the queue empty.
 */
static void end_drain(struct weft__recovery *recovery)
{
	struct weft__queue_estimate *queue = &recovery->queue;
	struct weft__congestion_point *at = &recovery->congestion.at;

	estimate_cross_traffic(recovery);
	if (queue->catch_ups && queue->cross_ns &&
	    MIN(queue->drained_rtt_ns, recovery->latest_rtt_ns) > recovery->smoothed_rtt_ns / 3 * 2) {
		at->slow_start_until_bytes = MAX(at->slow_start_until_bytes, 2 * at->window_bytes);
		at->epoch_ns = 0;
	}
	queue->catch_ups -= queue->catch_ups > 0;
	queue->drain_from = 0;
}

static __attribute__((noinline)) void track_cross_traffic(struct weft__recovery *recovery, uint64_t now_ns,
							  uint64_t number)
{
	struct weft__queue_estimate *queue = &recovery->queue;

	if (queue->drain_from) {
		if (number >= queue->drain_from)
			end_drain(recovery);
	} else if (has_period_begun(recovery, now_ns) && !recovery->is_low_latency) {
		queue->drain_from = recovery->next_number;
	}
}

void weft__queue_sample(struct weft__recovery *recovery, uint64_t now_ns, uint64_t number, uint64_t rtt_ns,
			uint64_t host_ns)
{
	struct weft__queue_estimate *queue = &recovery->queue;
	uint64_t excess_ns = rtt_ns - recovery->min_rtt_ns;

	queue->latest_ns = excess_ns - MIN(excess_ns, host_ns);
	queue->least_ns = MIN(queue->latest_ns, queue->least_ns + (recovery->min_rtt_ns + queue->least_ns) / 8 + 1);
	if (queue->catch_ups || queue->cross_ns || queue->drain_from)
		track_cross_traffic(recovery, now_ns, number);
	queue->smoothed_ns = (7 * queue->smoothed_ns + queue->latest_ns) / 8;
}
