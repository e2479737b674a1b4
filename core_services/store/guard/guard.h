/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The inside of a guard, for routes.
 */
#ifndef WEFT_GUARD_GUARD_H
#define WEFT_GUARD_GUARD_H

#include "guard/breaker.h"
#include "guard/bucket.h"

#include <weft/metrics.h>
#include <weft/random.h>

#define GUARD_RETRY_COST 100 /* the budget counts hundredths of a retry */

/* X(field of weft_guard_counters, metric, reason) */
#define GUARD_METRICS(X)                                                   \
	X(admitted, "weft_guard_admitted_calls_total", "")                 \
	X(failed, "weft_guard_failed_calls_total", "")                     \
	X(refused_by_breaker, "weft_guard_refused_calls_total", "breaker") \
	X(refused_by_pool, "weft_guard_refused_calls_total", "pool")       \
	X(refused_by_rate, "weft_guard_refused_calls_total", "rate")       \
	X(retries, "weft_guard_retries_total", "")                         \
	X(retries_over_budget, "weft_guard_refused_calls_total", "budget") \
	X(ejections, "weft_guard_ejections_total", "")                     \
	X(active, "weft_guard_active_calls", "")                           \
	X(breaker_open, "weft_guard_open_breakers", "")

#define GUARD_METRIC_INDEX(field, name, reason) GUARD_METRIC_##field,
enum { GUARD_METRICS(GUARD_METRIC_INDEX) GUARD_METRIC_COUNT };

#define GUARD_COUNT(guard, field, amount) \
	weft_metric_set((guard)->metrics[GUARD_METRIC_##field], (int64_t)((guard)->stats.field += (uint64_t)(amount)))

struct weft_guard {
	struct weft_guard_opts opts;
	struct weft_guard_counters stats;
	struct weft_metric *metrics[GUARD_METRIC_COUNT];
	struct breaker breaker;
	struct token_bucket bucket;
	bool has_rate;
	uint64_t budget;
	struct weft_random random;
	weft_guard_event_fn *on_event;
	void *user;
	char name[WEFT_GUARD_NAME_MAX + 1];
	uint32_t slots[]; /* a stack: the free ones start at stats.active */
};

/* The two halves of weft_guard_acquire, so that a message that can't be sent uses up nothing. */
int weft__guard_check(struct weft_guard *guard, uint64_t now_ns);
void weft__guard_admit(struct weft_guard *guard, struct weft_permit *permit, uint64_t now_ns);

static inline void guard_notify(const struct weft_guard *guard, enum weft_guard_event event, const char *peer)
{
	if (guard->on_event)
		guard->on_event(event, peer, guard->user);
}

#endif
