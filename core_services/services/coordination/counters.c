/* SPDX-License-Identifier: Apache-2.0 */
#include "coordination/counters.h"

#include <pthread.h>
#include <weft/metrics.h>

static struct weft_metric *counters[COUNTER_COUNT];

static void open_all(void)
{
	static const char *const names[COUNTER_COUNT] = {
		[COUNTER_LOCK_GRANTS] = "weft_lock_grants_total",
		[COUNTER_LOCK_WAIT_NS] = "weft_lock_wait_seconds_total",
		[COUNTER_LOCK_LOSSES] = "weft_lock_losses_total",
		[COUNTER_BARRIER_PASSES] = "weft_barrier_passes_total",
		[COUNTER_GROUP_MISSES] = "weft_group_missed_messages_total",
		[COUNTER_MONITOR_FAILURES] = "weft_monitor_failures_total",
	};
	struct weft_metric_opts opts;

	weft_metric_opts_init(&opts, sizeof opts);
	for (unsigned int i = 0; i < COUNTER_COUNT; i++) {
		opts.name = names[i];
		if (weft_metric_open(&opts, &counters[i]) < 0) /* full counter memory must not fail a lock */
			counters[i] = NULL;
	}
}

void weft__coordination_counters_open(void)
{
	static pthread_once_t once = PTHREAD_ONCE_INIT;

	pthread_once(&once, open_all);
}

void weft__coordination_count(enum coordination_counter counter, uint64_t amount)
{
	if (counters[counter]) /* not weft_metric_add, which allows only one writer */
		__atomic_fetch_add((uint64_t *)(void *)counters[counter], amount, __ATOMIC_RELAXED);
}
