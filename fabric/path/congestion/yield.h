/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A second window that limits the normal class while a path carries urgent messages, so that the RTT stays below 1.5
 * times the minimum. It is delay-based, after Swift (Kumar and others, SIGCOMM 2020). A delay that remains when the path has
 * backed off is added to the minimum, since yielding to other flows' queue helps no urgent message.
 */
#ifndef YIELD_H
#define YIELD_H

#include "path/recovery/recovery.h"

struct weft__yield {
	uint64_t sent_ns;                        /* the last urgent message */
	uint64_t until_ns;                       /* urgent messages are expected */
	uint64_t next_ns;                        /* a round trip after the last change, when that shows */
	uint32_t window_bytes;                   /* 0: nothing has waited since they began */
	uint32_t bytes_in_flight;                /* of the normal class; the caller's */
	uint64_t counted_from_ns, counted_bytes; /* of that class, which have arrived since */
	uint64_t queued_from_ns;                 /* since when all RTTs have been long; 0: the last was not */
	uint64_t cross_ns, cross_until_ns;       /* the delay that remained, and when it is measured again */
	uint32_t prior_window_bytes;             /* the congestion window at queued_from_ns */
	uint32_t queued_for_us;                  /* from queued_from_ns to the last long RTT */
	uint32_t best_bytes_a_ms;                /* the best rate measured; 0: unknown */
	bool is_talking;                         /* urgent messages are requests and responses */
	uint8_t acks_left;                       /* by which the window outlasts until_ns */
};

/* An urgent message was sent. */
void weft__yield_to(struct weft__yield *yield, const struct weft__recovery *recovery, uint64_t now_ns);
/* By when the next one will have gone, if they follow each other closely; else 0. May have passed. */
uint64_t weft__yield_next_by(const struct weft__yield *yield, const struct weft__recovery *recovery);
/* An ACK was processed; bytes_in_flight is that of the normal class before it. */
void weft__yield_on_ack(struct weft__yield *yield, const struct weft__recovery *recovery, uint32_t bytes_in_flight);
/* Call it after an ACK while recovery->is_low_latency. If it finds cross traffic, it restores the congestion window. */
void weft__yield_check_queue(struct weft__yield *yield, struct weft__recovery *recovery);
static inline bool weft__yield_has_cross_traffic(const struct weft__yield *yield, const struct weft__recovery *recovery)
{
	return recovery->waited_at_ns < yield->cross_until_ns;
}
/* The window, which a single packet may exceed; UINT32_MAX: no limit. */
uint32_t weft__yield_window(const struct weft__yield *yield, const struct weft__recovery *recovery, uint64_t now_ns);

#endif
