/* SPDX-License-Identifier: Apache-2.0 */
/*
 * RFC 9002, section 5, with a minimum RTT that expires and a limit on what a pause of either host can add.
 */
#include "path/recovery/rtt.h"

#include "path/limits.h"

#include <sys/param.h>

/*
 * Routes can get longer. A min_rtt that was not confirmed for this time and this many round trips is measured again,
 * from a few samples, with so few packets in flight that they build no queue.
 */
#define ANEW_NS UINT64_C(10000000000)
#define ANEW_TRIPS 512u
#define ANEW_TOLD_BY 4u
#define JITTER_MIN_NS UINT64_C(50000) /* for interrupt moderation and the NIC's own queues */
/* A long minimum RTT is believed after so many samples. One that host delay cannot explain counts for more. */
#define LONG_SAMPLES 4096u
#define LONG_NETWORK_WEIGHT 512u
#define SURELY_LONG_NS UINT64_C(20000000)
#define PROBE_MAX_NS UINT64_C(1000000000)
#define NEVER UINT64_MAX

/* Whether the shortest round trip is still as short. */
static void look_for_shortest(struct weft__recovery *recovery, uint64_t now_ns, uint64_t number, uint64_t rtt_ns)
{
	uint64_t shortest_ns = recovery->min_rtt_ns;

	if (rtt_ns <= shortest_ns + shortest_ns / 8) {
		recovery->anew.found_ns = now_ns;
		recovery->anew.left = 0;
	} else if (recovery->anew.left && number >= recovery->anew.from_number) {
		recovery->anew.rtt_ns = MIN(recovery->anew.rtt_ns, rtt_ns);
		if (--recovery->anew.left)
			return;
		recovery->min_rtt_ns = recovery->anew.rtt_ns;
		recovery->anew.found_ns = now_ns;
	} else if (!recovery->anew.left &&
		   now_ns - recovery->anew.found_ns > MAX(ANEW_NS, ANEW_TRIPS * recovery->smoothed_rtt_ns)) {
		recovery->anew.from_number = recovery->next_number;
		recovery->anew.left = ANEW_TOLD_BY;
		recovery->anew.rtt_ns = NEVER;
	}
}

static void smooth(struct weft__recovery *recovery, uint64_t rtt_ns)
{
	uint64_t smoothed_ns = recovery->smoothed_rtt_ns;
	uint64_t difference_ns = MAX(smoothed_ns, rtt_ns) - MIN(smoothed_ns, rtt_ns);

	recovery->rtt_variance_ns = (3 * recovery->rtt_variance_ns + difference_ns) / 4;
	recovery->smoothed_rtt_ns = (7 * smoothed_ns + rtt_ns) / 8;
}

static void measured(struct weft__recovery *recovery, uint64_t now_ns, const struct weft__sent *sent,
		     uint64_t ack_delay_ns, uint64_t host_ns)
{
	uint64_t rtt_ns = now_ns - sent->sent_ns, quick_ns;

	recovery->latest_rtt_ns = rtt_ns;
	recovery->min_rtt_ns = MIN(recovery->min_rtt_ns, rtt_ns);
	if (recovery->measured_ns == NEVER) {
		recovery->measured_ns = recovery->anew.found_ns = now_ns;
		recovery->smoothed_rtt_ns = recovery->least_rtt_ns = rtt_ns;
		recovery->rtt_variance_ns = rtt_ns / 2;
		return;
	}
	weft__queue_sample(recovery, now_ns, sent->number, rtt_ns, host_ns);
	if (recovery->long_samples < LONG_SAMPLES)
		recovery->long_samples += rtt_ns >= host_ns + WEFT__LONG_RTT_NS ? LONG_NETWORK_WEIGHT : 1;
	ack_delay_ns = MIN(ack_delay_ns, recovery->timing.ack_delay_ns);
	/* Neither the ACK delay nor the time between our polls is queueing. */
	quick_ns = rtt_ns - MIN(rtt_ns - recovery->min_rtt_ns, ack_delay_ns + recovery->unseen_ns);
	recovery->least_rtt_ns = MIN(quick_ns, recovery->least_rtt_ns + recovery->least_rtt_ns / 8 + 1);
	if (rtt_ns - recovery->min_rtt_ns >= ack_delay_ns)
		rtt_ns -= ack_delay_ns;
	recovery->waited_ns = rtt_ns - recovery->min_rtt_ns;
	recovery->waited_at_ns = now_ns;
	smooth(recovery, rtt_ns);
	look_for_shortest(recovery, now_ns, sent->number, recovery->min_rtt_ns + recovery->queue.latest_ns);
}

bool weft__rtt_is_long(const struct weft__recovery *recovery)
{
	return recovery->min_rtt_ns != NEVER &&
	       recovery->min_rtt_ns >= (recovery->long_samples < LONG_SAMPLES ? SURELY_LONG_NS : WEFT__LONG_RTT_NS);
}

bool weft__rtt_has_become_long(const struct weft__recovery *recovery)
{
	return recovery->queue.least_ns >= SURELY_LONG_NS;
}

/* A burst has one timestamp, and the peer's kernel takes about as long for it as the sender. */
uint64_t weft__rtt_jitter_ns(const struct weft__recovery *recovery)
{
	return MIN(JITTER_MIN_NS + 2 * recovery->burst_ns, recovery->timing.granularity_ns);
}

uint64_t weft__rtt_probe_ns(const struct weft__recovery *recovery)
{
	uint64_t slack_ns = MAX(4 * recovery->rtt_variance_ns, recovery->timing.granularity_ns);

	return MAX(recovery->smoothed_rtt_ns + slack_ns + recovery->timing.ack_delay_ns,
		   recovery->timing.probe_floor_ns);
}

uint64_t weft__recovery_probe_ns(const struct weft__recovery *recovery)
{
	uint64_t probe_ns = weft__rtt_probe_ns(recovery);

	for (unsigned int i = 0; i < recovery->probes && probe_ns < PROBE_MAX_NS; i++)
		probe_ns *= 2;
	return MIN(probe_ns, PROBE_MAX_NS);
}

/* The window covers a packet that took took_ns, and a quarter more. It is bounded, since a host may have stalled meanwhile. */
void weft__rtt_widen_reorder_window(struct weft__recovery *recovery, uint64_t took_ns)
{
	uint64_t late_ns = took_ns - MIN(took_ns, recovery->smoothed_rtt_ns);
	uint64_t most_ns = MIN(recovery->min_rtt_ns, recovery->smoothed_rtt_ns) + 2 * weft__rtt_jitter_ns(recovery);

	recovery->reorder_ns = MAX(recovery->reorder_ns, MIN(late_ns + late_ns / 4, most_ns));
}

/* By a sixteenth, and a microsecond so that it reaches zero. */
void weft__rtt_narrow_reorder_window(struct weft__recovery *recovery)
{
	recovery->reorder_ns -= MIN(recovery->reorder_ns, recovery->reorder_ns / 16 + 1000);
}

uint64_t weft__recovery_lateness_ns(struct weft__recovery *recovery, uint64_t now_ns, const struct weft__ack *ack)
{
	struct weft__sent_queue *queue = &recovery->sent;
	uint32_t at = weft__sent_find(queue, ack->ranges[0].last);
	uint64_t prompt_ns = recovery->timing.granularity_ns +
			     (recovery->min_rtt_ns == NEVER ? 0 : recovery->min_rtt_ns);
	const struct weft__sent *oldest;

	/* A prompt answer to the last probe means that an earlier ACK was lost. */
	if (!recovery->packets_in_flight || at == queue->tail || now_ns < weft__sent_at(queue, at)->sent_ns + prompt_ns)
		return 0;
	oldest = weft__sent_at(queue, queue->oldest_in_flight);
	return oldest->number >= ack->ranges[0].first && oldest->number <= ack->ranges[0].last
		       ? now_ns - oldest->sent_ns
		       : 0;
}

/* Whether a host, or a silence of several PTOs, accounts for this long RTT. */
static bool is_pause(const struct weft__recovery *recovery, uint64_t rtt_ns, uint64_t host_ns)
{
	return (host_ns > rtt_ns / 2 || recovery->probes > 1) && recovery->measured_ns != NEVER &&
	       rtt_ns > 2 * weft__rtt_probe_ns(recovery);
}

__attribute__((noinline)) void weft__rtt_sample(struct weft__recovery *recovery, uint64_t now_ns,
						const struct weft__sent *sent, const struct weft__ack *ack)
{
	uint64_t rtt_ns = now_ns - sent->sent_ns;
	uint64_t host_ns = MAX(recovery->rx_wait_ns, recovery->unseen_ns) + ack->delay_ns +
			   weft__host_delay_decode(ack->host_delay);
	/* Our own shorter waits are mostly sleep between ACKs. */
	uint64_t stall_ns = MAX(weft__host_delay_decode(ack->host_delay),
				recovery->unseen_ns >= recovery->timing.granularity_ns ? recovery->unseen_ns : 0);

	weft__queue_note_stall(recovery, now_ns, MIN(stall_ns, rtt_ns - MIN(rtt_ns, recovery->min_rtt_ns)));
	if (recovery->unseen_ns > weft__recovery_probe_ns(recovery)) {
		/* A local stall says nothing about the network, so measurements in progress are put off. */
		recovery->anew.left = 0;
		recovery->anew.found_ns = now_ns;
		recovery->queue.drain_from = 0;
	} else if (is_pause(recovery, rtt_ns, host_ns)) {
		/* One bounded sample for the whole flight: the PTO still adapts to a peer that is always this slow. */
		smooth(recovery, 2 * weft__rtt_probe_ns(recovery));
		recovery->timed_from = recovery->next_number;
	} else {
		measured(recovery, now_ns, sent, ack->delay_ns, host_ns);
	}
}

/* The smoothed RTT times the probes until the first sample replaces it. */
void weft__recovery_restart(struct weft__recovery *recovery, uint64_t now_ns, uint32_t packet_bytes)
{
	weft__congestion_init(&recovery->congestion, recovery->congestion.control, packet_bytes);
	recovery->congestion.at.recovery_start_ns = now_ns;
	recovery->timed_from = recovery->next_number;
	recovery->min_rtt_ns = recovery->measured_ns = recovery->lost_since_ns = NEVER;
	recovery->queue = (struct weft__queue_estimate){0};
	recovery->anew.left = 0;
	recovery->reorder_ns = recovery->burst_ns = recovery->long_samples = 0;
}
