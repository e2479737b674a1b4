/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Admitting calls and granting retries.
 */
#include "guard/guard.h"

#include <weft/assert.h>

static bool pool_is_full(const struct weft_guard *guard)
{
	return guard->opts.pool_size && guard->stats.active == guard->opts.pool_size;
}

int weft__guard_check(struct weft_guard *guard, uint64_t now_ns)
{
	if (now_ns < guard->breaker.ready_ns) {
		GUARD_COUNT(guard, refused_by_breaker, 1);
		return weft_set_error_static(WEFT_ECONNREFUSED,
					     "the circuit breaker is open because calls have failed: try again later");
	}
	if (pool_is_full(guard)) {
		GUARD_COUNT(guard, refused_by_pool, 1);
		return weft_set_error_static(WEFT_EBUSY, "the guard's pool is full: try again when a call has ended");
	}
	if (now_ns < guard->stats.next_token_ns) {
		GUARD_COUNT(guard, refused_by_rate, 1);
		return weft_set_error_static(WEFT_EQUOTA, "the guard's rate limit is reached: try again later");
	}
	return 0;
}

void weft__guard_admit(struct weft_guard *guard, struct weft_permit *permit, uint64_t now_ns)
{
	const struct weft_guard_opts *opts = &guard->opts;

	WEFT_ASSERT(!permit->is_held);
	permit->is_held = true;
	permit->generation = breaker_admit(&guard->breaker, now_ns);
	permit->slot = opts->pool_size ? guard->slots[guard->stats.active] : 0;
	if (guard->has_rate) {
		bucket_fill(&guard->bucket, now_ns);
		guard->bucket.tokens--;
		guard->stats.next_token_ns = bucket_ready_ns(&guard->bucket);
	}
	if (!permit->retries)
		guard->budget = MIN(guard->budget + opts->retry_percent,
				    (uint64_t)opts->retry_burst * GUARD_RETRY_COST);
	GUARD_COUNT(guard, admitted, 1);
	GUARD_COUNT(guard, active, 1);
}

int weft_guard_acquire(struct weft_guard *guard, struct weft_permit *permit, uint64_t now_ns)
{
	int rc = weft__guard_check(guard, now_ns);

	if (rc == 0)
		weft__guard_admit(guard, permit, now_ns);
	return rc;
}

void weft_guard_release(struct weft_guard *guard, struct weft_permit *permit, enum weft_outcome outcome,
			uint64_t now_ns)
{
	bool is_open;

	WEFT_ASSERT(permit->is_held && guard->stats.active);
	permit->is_held = false;
	GUARD_COUNT(guard, active, -1);
	if (guard->opts.pool_size)
		guard->slots[guard->stats.active] = permit->slot;
	if (outcome == WEFT_OUTCOME_FAILURE)
		GUARD_COUNT(guard, failed, 1);
	if (!weft__breaker_record(&guard->breaker, &guard->opts, guard->opts.breaker_failures, permit->generation,
				  outcome, now_ns))
		return;
	is_open = breaker_is_open(&guard->breaker);
	GUARD_COUNT(guard, breaker_open, is_open ? 1 : -1);
	guard_notify(guard, is_open ? WEFT_GUARD_OPENED : WEFT_GUARD_CLOSED, "");
}

uint64_t weft_guard_ready_ns(const struct weft_guard *guard)
{
	return pool_is_full(guard) ? WEFT_NEVER : MAX(guard->breaker.ready_ns, guard->stats.next_token_ns);
}

uint64_t weft_guard_retry(struct weft_guard *guard, struct weft_permit *permit, uint64_t now_ns, uint64_t deadline_ns)
{
	const struct weft_guard_opts *opts = &guard->opts;
	uint64_t bound_ns = opts->backoff_ns, retry_ns;

	WEFT_ASSERT(!permit->is_held);
	if (permit->retries >= opts->retries_max)
		return WEFT_NEVER;
	for (uint32_t i = 0; i < permit->retries && bound_ns < opts->backoff_max_ns; i++)
		bound_ns *= 2;
	/* Full jitter, so that callers that failed together don't retry together. */
	retry_ns = now_ns + weft_random_below(&guard->random, MIN(bound_ns, opts->backoff_max_ns));
	if (retry_ns >= deadline_ns)
		return WEFT_NEVER;
	if (guard->budget < GUARD_RETRY_COST) {
		GUARD_COUNT(guard, retries_over_budget, 1);
		return WEFT_NEVER;
	}
	guard->budget -= GUARD_RETRY_COST;
	permit->retries++;
	GUARD_COUNT(guard, retries, 1);
	return retry_ns;
}
