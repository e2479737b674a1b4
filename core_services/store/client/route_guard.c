/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The requests of a route that has a guard: admission, ejection of failing instances, and retries.
 */
#include "client/route.h"
#include "guard/guard.h"

#include <stdlib.h>

/* Others may release the guard's permits or change its rate, and don't tell the route. */
#define RECHECK_NS UINT64_C(10000000)

/* What a guard adds to the route_request with the same index. */
struct guarded_request {
	struct weft_route *route;
	struct weft_permit permit;
	uint64_t target_generation;
	uint64_t deadline_ns;
	bool may_retry;
	const void *data;
	size_t len_bytes;
	struct weft_trace_context trace;
	struct weft_timer retry;
	uint64_t failed_token; /* the instance of the last attempt */
	int status;            /* and how that ended */
};

static weft_reply_fn on_attempt_end;

static struct route_request *request_of(const struct guarded_request *guarded)
{
	return &guarded->route->requests[guarded - guarded->route->guarded];
}

/* ---- ejection ---- */

int weft__route_pick_healthy(struct weft_route *route, uint64_t now_ns, uint64_t failed_token)
{
	unsigned int index;

	route->pick_ns = now_ns;
	route->avoided_token = failed_token;
	index = weft__route_try_pick(route, &route->picker);
	route->avoided_token = 0;
	if (index == PICK_NONE && failed_token)
		index = weft__route_try_pick(route, &route->picker);
	route->pick_ns = WEFT_NEVER;
	/* An ejected instance is better than none. */
	return index == PICK_NONE ? weft__route_pick(route, &route->picker) : weft__route_check_stale(route, index);
}

/* Ejecting most instances would overload the rest. */
static bool may_eject(const struct weft_route *route)
{
	unsigned int count = route->candidates.roster.count, ejected = 0;

	for (unsigned int index = 0; index < count; index++)
		ejected += breaker_is_open(&route->chosen[index]->breaker);
	return 2 * ejected < count;
}

static void record(struct target *target, uint64_t generation, enum weft_outcome outcome, uint64_t now_ns)
{
	struct weft_guard *guard = target->route->opts.guard;
	uint32_t failures_max = guard->opts.eject_failures;
	bool is_ejected;

	if (failures_max && outcome == WEFT_OUTCOME_FAILURE && !may_eject(target->route))
		failures_max = 0;
	if (!weft__breaker_record(&target->breaker, &guard->opts, failures_max, generation, outcome, now_ns))
		return;
	is_ejected = breaker_is_open(&target->breaker);
	GUARD_COUNT(guard, ejections, is_ejected);
	guard_notify(guard, is_ejected ? WEFT_GUARD_EJECTED : WEFT_GUARD_RESTORED, target->peer);
}

/* ---- attempts ---- */

static enum weft_outcome outcome_of(int status, const struct weft_error_info *error)
{
	if (error)
		return error->retry != WEFT_RETRY_NEVER || error->severity == WEFT_SEVERITY_CRITICAL
			       ? WEFT_OUTCOME_FAILURE
			       : WEFT_OUTCOME_SUCCESS;
	switch (-status) {
	case WEFT_ECANCELED:
		return WEFT_OUTCOME_CANCELED;
	case WEFT_ETIMEDOUT:
	case WEFT_EPEERRESET:
	case WEFT_EUNREACHABLE:
	case WEFT_ECONNREFUSED:
	case WEFT_ECLOSED:
	case WEFT_EPROTO:
	case WEFT_EAGAIN:
	case WEFT_EBUSY:
	case WEFT_ENOMEM:
	case WEFT_EIO:
		return WEFT_OUTCOME_FAILURE;
	default:
		return WEFT_OUTCOME_SUCCESS;
	}
}

static int attempt(struct guarded_request *guarded, uint64_t now_ns, struct weft_op **op)
{
	struct weft_route *route = guarded->route;
	struct weft_guard *guard = route->opts.guard;
	uint64_t timeout_ns = guard->opts.attempt_timeout_ns;
	uint64_t deadline_ns = MIN(guarded->deadline_ns, timeout_ns ? now_ns + timeout_ns : WEFT_NEVER);
	struct target *target;
	int rc = weft__guard_check(guard, now_ns);

	if (rc < 0 && !guarded->permit.retries && route->opts.on_ready)
		weft_timer_set(route->worker, &route->admit, MIN(weft_guard_ready_ns(guard), now_ns + RECHECK_NS));
	if (rc < 0 || (rc = weft__route_pick_healthy(route, now_ns, guarded->failed_token)) < 0)
		return rc;
	target = route->chosen[rc];
	rc = weft__request_or_queue(target_sender(target), guarded->data, guarded->len_bytes, deadline_ns,
				    on_attempt_end, guarded, op);
	if (rc < 0)
		return rc;
	weft__guard_admit(guard, &guarded->permit, now_ns);
	guarded->target_generation = breaker_admit(&target->breaker, now_ns);
	request_of(guarded)->target = target;
	target_begin_request(target);
	return 0;
}

static bool schedule_retry(struct guarded_request *guarded, uint64_t now_ns, uint64_t delay_ns)
{
	struct weft_route *route = guarded->route;
	uint64_t retry_ns;

	if (now_ns >= guarded->deadline_ns || delay_ns >= MIN(guarded->deadline_ns - now_ns, UINT64_C(1) << 62))
		return false;
	retry_ns = weft_guard_retry(route->opts.guard, &guarded->permit, now_ns + delay_ns, guarded->deadline_ns);
	if (retry_ns != WEFT_NEVER)
		weft_timer_set(route->worker, &guarded->retry, retry_ns);
	return retry_ns != WEFT_NEVER;
}

/* If it can't be sent, the caller gets the last attempt's status, which tells that the request may have been carried out. */
static void retry(struct weft_timer *timer, void *user)
{
	struct guarded_request *guarded = user;
	uint64_t now_ns = weft_worker_renew_now(guarded->route->worker);
	struct weft_trace_context outer;

	(void)timer;
	weft_trace_current(&outer);
	weft_trace_set_current(&guarded->trace);
	if (now_ns >= guarded->deadline_ns ||
	    (attempt(guarded, now_ns, NULL) < 0 && !schedule_retry(guarded, now_ns, 0)))
		weft__route_end_request(guarded->route, request_of(guarded), NULL, guarded->status);
	weft_trace_set_current(&outer);
}

/* Returns whether there will be another attempt. */
static bool end_attempt(struct guarded_request *guarded, struct target *target, int status)
{
	struct weft_route *route = guarded->route;
	const struct weft_error_info *error = status < 0 ? weft_request_error() : NULL;
	enum weft_outcome outcome = outcome_of(status, error);
	uint64_t now_ns = weft_worker_renew_now(route->worker);

	weft_guard_release(route->opts.guard, &guarded->permit, outcome, now_ns);
	record(target, guarded->target_generation, outcome, now_ns);
	if (weft_timer_is_set(&route->admit))
		weft_timer_set(route->worker, &route->admit, 0);
	if (!guarded->may_retry || outcome != WEFT_OUTCOME_FAILURE || (error && error->retry == WEFT_RETRY_NEVER))
		return false;
	guarded->failed_token = target->seat.token;
	guarded->status = status;
	return schedule_retry(guarded, now_ns, error ? error->retry_after_ns : 0);
}

static void on_attempt_end(struct weft_rx *reply, int status, void *user)
{
	struct guarded_request *guarded = user;
	struct route_request *request = request_of(guarded);

	target_end_request(request->target, status);
	if (guarded->route->closed || !end_attempt(guarded, request->target, status))
		weft__route_end_request(guarded->route, request, reply, status);
}

int weft__route_send_guarded(struct weft_route *route, const void *data, size_t len_bytes, uint64_t deadline_ns,
			     bool may_retry, struct weft_op **op)
{
	struct guarded_request *guarded = &route->guarded[route->free_requests - route->requests];

	guarded->permit = (struct weft_permit){0};
	guarded->deadline_ns = deadline_ns;
	guarded->may_retry = may_retry;
	guarded->data = data;
	guarded->len_bytes = len_bytes;
	guarded->failed_token = 0;
	if (may_retry)
		weft_trace_current(&guarded->trace);
	return attempt(guarded, weft_worker_renew_now(route->worker), op);
}

/* ---- lifetime ---- */

static void tell_when_admitted(struct weft_timer *timer, void *user)
{
	struct weft_route *route = user;
	uint64_t now_ns = weft_worker_now(route->worker), ready_ns = weft_guard_ready_ns(route->opts.guard);

	if (ready_ns <= now_ns)
		route->opts.on_ready(route, route->opts.user);
	else
		weft_timer_set(route->worker, timer, MIN(ready_ns, now_ns + RECHECK_NS));
}

int weft__route_guard_open(struct weft_route *route)
{
	route->guarded = calloc(route->opts.requests_max, sizeof *route->guarded);
	if (!route->guarded)
		return weft_set_error(WEFT_ENOMEM, "no memory for a route to %s", name_text(&route->name));
	weft_timer_init(&route->admit, tell_when_admitted, route);
	for (unsigned int i = 0; i < route->opts.requests_max; i++) {
		route->guarded[i].route = route;
		weft_timer_init(&route->guarded[i].retry, retry, &route->guarded[i]);
	}
	return 0;
}

/* The guard may be closed before the last request ends, so all permits go back first. */
void weft__route_guard_close(struct weft_route *route)
{
	weft_timer_cancel(route->worker, &route->admit);
	for (unsigned int i = 0; i < route->opts.requests_max; i++)
		if (route->guarded[i].permit.is_held)
			weft_guard_release(route->opts.guard, &route->guarded[i].permit, WEFT_OUTCOME_CANCELED, 0);
	for (unsigned int i = 0; i < route->opts.requests_max; i++)
		if (weft_timer_is_set(&route->guarded[i].retry)) {
			weft_timer_cancel(route->worker, &route->guarded[i].retry);
			weft__route_end_request(route, &route->requests[i], NULL, -WEFT_ECLOSED);
		}
}
