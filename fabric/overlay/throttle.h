/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Exponential throttling of floods, as in OSPF: an isolated change leaves at once, and a run of changes in ever larger batches.
 */
#ifndef WEFT_OVERLAY_THROTTLE_H
#define WEFT_OVERLAY_THROTTLE_H

#include <stdint.h>
#include <sys/param.h>

struct weft__throttle {
	uint64_t next_ns; /* no batch leaves before then */
	uint64_t hold_ns; /* after the last batch */
};

/* A batch has left. */
static inline void weft__throttle_hold(struct weft__throttle *throttle, uint64_t now_ns, uint64_t min_ns,
				       uint64_t max_ns)
{
	uint64_t longer_ns = MIN(throttle->hold_ns + throttle->hold_ns / 2, max_ns);

	throttle->hold_ns = now_ns < throttle->next_ns + throttle->hold_ns ? longer_ns : min_ns;
	throttle->next_ns = now_ns + throttle->hold_ns;
}

#endif
