/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The metrics of locks, barriers, groups and monitors. They belong to the process, because these handles are short-lived.
 */
#ifndef WEFT_COORDINATION_COUNTERS_H
#define WEFT_COORDINATION_COUNTERS_H

#include <stdint.h>

enum coordination_counter {
	COUNTER_LOCK_GRANTS,
	COUNTER_LOCK_WAIT_NS,
	COUNTER_LOCK_LOSSES,
	COUNTER_BARRIER_PASSES,
	COUNTER_GROUP_MISSES,
	COUNTER_MONITOR_FAILURES,
	COUNTER_COUNT,
};

/* Call before the first weft__coordination_count. Thread: any. */
void weft__coordination_counters_open(void);
/* Takes no lock. Thread: any. */
void weft__coordination_count(enum coordination_counter counter, uint64_t amount);

#endif
