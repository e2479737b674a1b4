/* SPDX-License-Identifier: Apache-2.0 */
#include "link/transfer_time.h"

#include <sys/param.h>

#define INTERVAL_MIN_NS UINT64_C(100000000)
#define INTERVAL_MAX_NS UINT64_C(3600000000000)
#define STALL_MIN_NS UINT64_C(250000000)
#define MISS_INTERVALS 32u /* for which a miss widens the margin */

static void measure(struct weft__drain_rate *rate, struct weft__queue_sample sample, uint64_t now_ns,
		    uint64_t interval_ns)
{
	uint64_t drained = MIN(sample.done - rate->last.done, rate->last.pending), span_ns = now_ns - rate->sampled_ns;
	bool was_busy = drained < rate->last.pending;

	if (span_ns > MAX(interval_ns / 2, STALL_MIN_NS) && (!drained || !was_busy)) {
		rate->drained = rate->busy_ns = 0; /* a stalled peer or an idle lane says nothing about the link */
	} else if (was_busy && !drained) {
		rate->last.pending = sample.pending;
		return;
	} else if (was_busy || (double)drained * (double)rate->busy_ns > (double)rate->drained * (double)span_ns) {
		/* As in BBR, a sample in which the queue may have run empty can only raise the rate. */
		if (rate->busy_ns > 2 * interval_ns) {
			rate->drained /= 2;
			rate->busy_ns /= 2;
		}
		rate->drained += drained;
		rate->busy_ns += span_ns;
	}
	rate->last = sample;
	rate->sampled_ns = now_ns;
}

/* An empty queue takes any message, which keeps the link busy and the measurement fresh. */
static double predict_ns(const struct weft__drain_rate *rate, uint64_t extra)
{
	if (!rate->drained || !rate->last.pending)
		return 0;
	return (double)(rate->last.pending + extra) * (double)rate->busy_ns / (double)rate->drained;
}

/* The part of a message's time that its transfer may take. Misses show that the peer or the way back needs more of it. */
static double allowed_share(const struct weft__transfer_time *transfer, uint64_t now_ns, uint64_t interval_ns)
{
	if (!transfer->is_shedding)
		return 0.875;
	return transfer->missed_ns && now_ns - transfer->missed_ns < MISS_INTERVALS * interval_ns ? 0.5 : 0.75;
}

bool weft__transfer_sheds(struct weft__transfer_time *transfer, const struct weft__send_queues *queues,
			  uint64_t extra_bytes, uint64_t now_ns, uint64_t left_ns)
{
	uint64_t interval_ns = MIN(MAX(left_ns, INTERVAL_MIN_NS), INTERVAL_MAX_NS);
	double predicted_ns;

	measure(&transfer->large, queues->large, now_ns, interval_ns);
	measure(&transfer->small, queues->small, now_ns, interval_ns);
	predicted_ns = MAX(predict_ns(&transfer->large, extra_bytes), predict_ns(&transfer->small, 1));
	if (now_ns >= transfer->late_until_ns) {
		transfer->is_shedding = false;
		transfer->late_since_ns = now_ns;
	}
	if (predicted_ns <= allowed_share(transfer, now_ns, interval_ns) * (double)left_ns) {
		if (!transfer->is_shedding && 4 * predicted_ns < (double)transfer->late_left_ns)
			transfer->late_until_ns = 0;
		return false;
	}
	transfer->late_left_ns = left_ns;
	transfer->late_until_ns = MAX(transfer->late_until_ns, now_ns + 2 * interval_ns);
	if (now_ns - transfer->late_since_ns < interval_ns)
		return false;
	transfer->is_shedding = true;
	return true;
}
