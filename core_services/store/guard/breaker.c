/* SPDX-License-Identifier: Apache-2.0 */
#include "guard/breaker.h"

#include <sys/param.h>

static void enter(struct breaker *breaker, uint64_t open_ns, uint64_t now_ns)
{
	*breaker = (struct breaker){.ready_ns = open_ns ? now_ns + open_ns : 0,
				    .open_ns = open_ns,
				    .generation = breaker->generation + 1};
}

bool weft__breaker_record(struct breaker *breaker, const struct weft_guard_opts *opts, uint32_t failures_max,
			  uint64_t generation, enum weft_outcome outcome, uint64_t now_ns)
{
	bool was_open = breaker_is_open(breaker);

	if (generation != breaker->generation || outcome == WEFT_OUTCOME_CANCELED)
		return false;
	if (was_open)
		enter(breaker, outcome == WEFT_OUTCOME_SUCCESS ? 0 : MIN(2 * breaker->open_ns, opts->open_max_ns),
		      now_ns);
	else if (outcome == WEFT_OUTCOME_SUCCESS)
		breaker->failures = 0;
	else if (failures_max && ++breaker->failures >= failures_max)
		enter(breaker, opts->open_ns, now_ns);
	return breaker_is_open(breaker) != was_open;
}
