/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Ends a run early when its time is up: on busy cores, each wait for the other process can take a whole time slice.
 * The sender lowers a count before it publishes the last message of that count, so the receiver sees it in time.
 */
#ifndef FLOOR_LIMIT_H
#define FLOOR_LIMIT_H

#include "pair_private.h"

#include <weft/clock.h>

/* In shared memory, on a line that is written only a few times in a run. */
struct floor_limit {
	_Alignas(FLOOR_LINE) _Atomic uint64_t warmup;
	_Atomic uint64_t total;  /* messages, including the warm-up */
	uint64_t duration_ticks; /* 0: no limit */
	uint64_t warmup_deadline_ticks, deadline_ticks;
};

static inline void floor_limit_init(struct floor_limit *limit, const struct floor_opts *opts)
{
	uint64_t warmup = opts->warmup ? opts->warmup : 1;

	weft_clock_real(); /* calibrates the ticks */
	atomic_init(&limit->warmup, warmup);
	atomic_init(&limit->total, warmup + opts->iterations);
	limit->duration_ticks = (uint64_t)((double)opts->duration_ns / weft_clock_ticks_to_ns(1));
	limit->warmup_deadline_ticks = limit->deadline_ticks = 0;
}

static inline uint64_t floor_limit_warmup(const struct floor_limit *limit)
{
	return atomic_load_explicit(&limit->warmup, memory_order_relaxed);
}

static inline uint64_t floor_limit_total(const struct floor_limit *limit)
{
	return atomic_load_explicit(&limit->total, memory_order_relaxed);
}

static inline uint64_t floor_limit_counted(const struct floor_limit *limit)
{
	return floor_limit_total(limit) - floor_limit_warmup(limit);
}

/* The sender calls this now and then, before it publishes message `index` (from 0). */
static inline void floor_limit_check(struct floor_limit *limit, uint64_t index, uint64_t now_ticks)
{
	if (!limit->duration_ticks)
		return;
	if (index >= floor_limit_warmup(limit)) {
		if (!limit->deadline_ticks)
			limit->deadline_ticks = now_ticks + limit->duration_ticks;
		else if (now_ticks >= limit->deadline_ticks)
			atomic_store_explicit(&limit->total, index + 1, memory_order_relaxed);
	} else if (!limit->warmup_deadline_ticks) {
		limit->warmup_deadline_ticks = now_ticks + limit->duration_ticks / 10;
	} else if (now_ticks >= limit->warmup_deadline_ticks) {
		atomic_store_explicit(&limit->total, index + 1 + floor_limit_counted(limit), memory_order_relaxed);
		atomic_store_explicit(&limit->warmup, index + 1, memory_order_relaxed);
	}
}

#endif
