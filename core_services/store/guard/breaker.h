/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A circuit breaker, as a pure state machine. All zero is closed. While open, it admits one trial call per interval, so a trial
 * that never ends can't keep it open.
 */
#ifndef WEFT_GUARD_BREAKER_H
#define WEFT_GUARD_BREAKER_H

#include <weft/guard.h>

struct breaker {
	uint64_t ready_ns;   /* when it admits the next call; 0 while closed */
	uint64_t open_ns;    /* the interval; 0 while closed */
	uint64_t generation; /* changes with the state, so that calls admitted before don't count */
	uint32_t failures;   /* in a row */
};

static inline bool breaker_is_open(const struct breaker *breaker)
{
	return breaker->open_ns;
}

/* Not before ready_ns. Returns the generation for weft__breaker_record. */
static inline uint64_t breaker_admit(struct breaker *breaker, uint64_t now_ns)
{
	if (breaker_is_open(breaker))
		breaker->ready_ns = now_ns + breaker->open_ns;
	return breaker->generation;
}

/* Returns whether it opened or closed. It opens after failures_max failures, unless that is 0. */
bool weft__breaker_record(struct breaker *breaker, const struct weft_guard_opts *opts, uint32_t failures_max,
			  uint64_t generation, enum weft_outcome outcome, uint64_t now_ns);

#endif
