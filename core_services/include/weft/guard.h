/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A guard protects a service and its callers from each other: a circuit breaker, a rate limiter, a bounded pool, and retries with
 * a budget. Each part is off until its option is set. In libweft-control.so. See docs/guide/registry.md.
 *
 * Put it around any call, or give it to a route (weft/route.h). It needs no node or cluster, and reads no clock: the caller passes
 * the time, always from the same clock (a route uses its worker's). One thread owns it. Calls other than open and close take no
 * lock and allocate nothing.
 */
#ifndef WEFT_GUARD_H
#define WEFT_GUARD_H

#include <weft/clock.h>
#include <weft/errors.h>

WEFT_BEGIN_DECLS

struct weft_guard;

#define WEFT_GUARD_NAME_MAX 128

/* Durations are at most a day. */
struct weft_guard_opts {
	size_t size;

	/* Failures in a row that open the circuit breaker; default 0: it never opens */
	uint32_t breaker_failures;
	/* Failures in a row after which a route ejects an instance; default 0: never */
	uint32_t eject_failures;
	/* Until a trial call may pass an open breaker, or go to an ejected instance. Each failed trial doubles it, up to
	 * open_max_ns. Default 1 s and 30 s */
	uint64_t open_ns, open_max_ns;

	double rate;    /* calls per second, up to 1e9; default 0: no limit */
	uint32_t burst; /* calls that may pass at once after a pause; default 1 */

	uint32_t pool_size; /* calls in progress, up to 2^20; default 0: no limit */

	uint32_t retries_max; /* of one call; default 0 */
	/* The retry budget starts at retry_burst retries, and never holds more. Each call adds retry_percent % of a retry to it.
	 * Default 10 and 20 */
	uint32_t retry_burst, retry_percent;
	/* The delay before a retry is random, below a bound that starts at backoff_ns and doubles up to backoff_max_ns. Default
	 * 10 ms and 1 s */
	uint64_t backoff_ns, backoff_max_ns;
	/* How long a route waits for one reply, within the call's deadline; default 0: until that deadline */
	uint64_t attempt_timeout_ns;
	uint64_t seed; /* of the random delays; default 0: from the system */
};

/* Sets opts to the defaults. Thread: any. */
WEFT_API void weft_guard_opts_init(struct weft_guard_opts *opts, size_t size);
/* Creates a guard. The name labels its metrics and events; opts may be NULL. Copies both. The caller owns the
 * result. Errors: -WEFT_EINVAL, -WEFT_ENOMEM, and errors of weft_metric_open. Thread: any. */
WEFT_API int weft_guard_open(const char *name, const struct weft_guard_opts *opts, struct weft_guard **out);
/* Closes the guard. Close its users first. Its permits need no release. Sets *guard to NULL; NULL is allowed.
 * Thread: owner. */
WEFT_API void weft_guard_close(struct weft_guard **guard);

/* ---- calls ---- */

/* One call. Zero it before the first attempt, and keep it for the retries. */
struct weft_permit {
	/* While it is held, no other permit has this number below pool_size: an index into your own array of connections or
	 * buffers. The slot that was released last is used first */
	uint32_t slot;
	uint32_t retries;    /* granted so far */
	uint64_t generation; /* private to weft */
	bool is_held;        /* private to weft */
};

enum weft_outcome {
	WEFT_OUTCOME_SUCCESS, /* the service works, even if its answer is "no" */
	WEFT_OUTCOME_FAILURE,
	WEFT_OUTCOME_CANCELED, /* it says nothing about the service */
};

/*
 * Admits one attempt, which must end with weft_guard_release. It never waits, and a refusal uses up nothing: -WEFT_ECONNREFUSED (the
 * breaker is open), -WEFT_EBUSY (the pool is full), -WEFT_EQUOTA (over the rate). Thread: owner.
 */
WEFT_API int weft_guard_acquire(struct weft_guard *guard, struct weft_permit *permit, uint64_t now_ns);
/* Ends an attempt, and records its outcome. Thread: owner. */
WEFT_API void weft_guard_release(struct weft_guard *guard, struct weft_permit *permit, enum weft_outcome outcome,
				 uint64_t now_ns);
/* Returns the earliest time at which an attempt is admitted, which may be past. WEFT_NEVER: not before a release, or
 * a new rate. Thread: owner. */
WEFT_API uint64_t weft_guard_ready_ns(const struct weft_guard *guard);
/*
 * Asks for a retry of a released permit, and returns when to acquire it again. WEFT_NEVER: give up, because of retries_max, the
 * budget, or deadline_ns. Only retry what may safely be done twice. Thread: owner.
 */
WEFT_API uint64_t weft_guard_retry(struct weft_guard *guard, struct weft_permit *permit, uint64_t now_ns,
				   uint64_t deadline_ns);

/* Replaces rate and burst. Here a rate of 0 admits nothing. Errors: -WEFT_EINVAL. Thread: owner. */
WEFT_API int weft_guard_set_rate(struct weft_guard *guard, double rate, uint32_t burst, uint64_t now_ns);

/* ---- watching ---- */

/* Only the library creates this struct, so fields may be added at its end. The counters count from weft_guard_open. */
struct weft_guard_counters {
	const char *name;
	uint64_t admitted, failed; /* attempts */
	uint64_t refused_by_breaker, refused_by_pool, refused_by_rate;
	uint64_t retries, retries_over_budget;
	uint64_t ejections;
	uint64_t active;        /* permits that are held */
	uint64_t breaker_open;  /* 1 or 0 */
	uint64_t next_token_ns; /* when the rate limiter admits the next attempt */
};

/* Returns the guard's counters, which stay up to date. The result is borrowed until close. Thread: owner. */
WEFT_API const struct weft_guard_counters *weft_guard_stats(const struct weft_guard *guard);

enum weft_guard_event {
	WEFT_GUARD_OPENED, /* the breaker */
	WEFT_GUARD_CLOSED,
	WEFT_GUARD_EJECTED, /* an instance */
	WEFT_GUARD_RESTORED,
};

/* peer is the instance's, or "", and is borrowed. The callback must not use the guard or its routes. */
typedef void weft_guard_event_fn(enum weft_guard_event event, const char *peer, void *user);
/* Replaces the guard's one callback; NULL removes it. Keeps user. Thread: owner. */
WEFT_API void weft_guard_on_event(struct weft_guard *guard, weft_guard_event_fn *on_event, void *user);

WEFT_END_DECLS

#endif
