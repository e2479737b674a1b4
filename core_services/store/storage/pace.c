/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Whether a disk is slow.
 */
#include "storage/pace.h"

#include <sys/param.h>

#define SLOW_NS UINT64_C(50000000)
#define SLOW_NS_PER_BYTE 20
#define WRITES_TO_SLOW 4u
#define WRITES_TO_WELL 8u
#define PROBE_MIN_NS UINT64_C(100000000)
#define PROBE_MAX_NS UINT64_C(60000000000)

void weft__pace_note(struct pace *pace, uint64_t took_ns, size_t len_bytes)
{
	bool slow = took_ns >= SLOW_NS + len_bytes * SLOW_NS_PER_BYTE;

	pace->smoothed_ns = pace->smoothed_ns ? (7 * pace->smoothed_ns + took_ns) / 8 : took_ns;
	pace->contrary = slow == pace->slow ? 0 : pace->contrary + 1;
	if (pace->contrary == (slow ? WRITES_TO_SLOW : WRITES_TO_WELL)) {
		pace->slow = slow;
		pace->contrary = 0;
	}
}

/* Ever more seldom, since each probe takes a block of the log. */
uint64_t weft__pace_probe_ns(const struct pace *pace, uint64_t idle_ns)
{
	return pace->contrary ? PROBE_MIN_NS : MIN(PROBE_MIN_NS + idle_ns / 4, PROBE_MAX_NS);
}
