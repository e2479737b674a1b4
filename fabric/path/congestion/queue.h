/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Detects a standing queue in the network from RTT samples, which replaces an ECN mark where buffers are deep and nothing marks
 * (decision 0028). Time that packets wait in a host does not count, and neither does the queue that other flows keep.
 */
#ifndef PATH_QUEUE_H
#define PATH_QUEUE_H

#include <stdbool.h>
#include <stdint.h>
#include <weft/clock.h>

#define WEFT__STANDING_BYTES 32768u /* so few of a path's own bytes in a queue are not congestion */
#define WEFT__QUEUE_CATCH_UPS 6u    /* after the first loss, and after backing off for a standing queue */

struct weft__recovery;

/* All zeros at first. Delays are what an RTT exceeds the minimum by, less the host delay. */
struct weft__queue_estimate {
	uint64_t latest_ns, smoothed_ns;
	uint64_t least_ns;              /* the recent minimum */
	uint64_t cross_ns;              /* the part that other flows cause */
	uint64_t left_ns;               /* what remained when the path last drained its own packets */
	uint64_t drained_rtt_ns;        /* the minimum RTT and cross_ns at the last drain */
	uint64_t stall_ns, stall_at_ns; /* the longest recent wait for a poll, and when it was seen */
	uint64_t checked_ns;            /* the last sample that could have started a drain */
	uint64_t phase_ns;              /* set by the caller: added to the time, it gives a clock that hosts share */
	uint64_t drain_from;            /* the packet number whose sample ends the drain; 0: not draining */
	unsigned int catch_ups;         /* drains that may still double the window */
	uint32_t congested_ns;          /* the delay at the last congestion event */
};

/* For phase_ns: the time of day less this clock. A wrong time of day costs only queueing delay. */
uint64_t weft__queue_phase_ns(const struct weft_clock *clock);
/* Packet `number` had this RTT, of which at most host_ns was spent waiting in hosts. */
void weft__queue_sample(struct weft__recovery *recovery, uint64_t now_ns, uint64_t number, uint64_t rtt_ns,
			uint64_t host_ns);
/* A packet has waited so long for a poll of either host. */
void weft__queue_note_stall(struct weft__recovery *recovery, uint64_t now_ns, uint64_t delay_ns);
bool weft__queue_is_standing(const struct weft__recovery *recovery);
/* For the congestion controller: the part of the window that a congestion event leaves; 0: unknown. */
uint16_t weft__queue_unqueued_permille(const struct weft__recovery *recovery, bool by_mark);
/* Whether the queue that caused the last congestion event has gone, and the link probably idles. */
bool weft__queue_is_empty(const struct weft__recovery *recovery);

#endif
