/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The calls of weft/route.h.
 */
#include "client/route.h"

#include "client/client.h"
#include "client/registry_wait.h"

#include <stdlib.h>
#include <weft/opts.h>

#define REQUESTS_MAX (1u << 20)

void weft_route_opts_init(struct weft_route_opts *opts, size_t size)
{
	const struct weft_route_opts defaults = {
		.policy = WEFT_PICK_LEAST_OUTSTANDING,
		.requests_max = 1024,
	};

	weft_opts_fill(opts, size, &defaults, sizeof defaults);
}

static bool is_ready(unsigned int index, void *user)
{
	const struct weft_route *route = user;
	const struct target *target = route->chosen[index];
	const struct weft_sender *sender = target_sender(target);

	return target->breaker.ready_ns <= route->pick_ns && target->seat.token != route->avoided_token &&
	       !target->retired && sender && weft__sender_readiness(sender) >= route->needed;
}

static uint32_t cost(unsigned int index, void *user)
{
	const struct weft_route *route = user;

	return route->opts.policy == WEFT_PICK_LEAST_LOADED ? route->chosen[index]->load
							    : route->chosen[index]->outstanding;
}

static int check_opts(const struct weft_route_opts *opts)
{
	if (opts->policy > WEFT_PICK_NEAREST)
		return weft_set_error(WEFT_EINVAL, "a route has no policy %d", (int)opts->policy);
	if (opts->refuse_stale && opts->filter.allow_stale)
		return weft_set_error(WEFT_EINVAL, "a route cannot have both refuse_stale and allow_stale");
	if (opts->flags & ~(uint64_t)WEFT_ROUTE_ALL_WORKERS)
		return weft_set_error(WEFT_EINVAL, "a route has no flags %#llx", (unsigned long long)opts->flags);
	if (!opts->requests_max || opts->requests_max > REQUESTS_MAX)
		return weft_set_error(WEFT_EINVAL, "requests_max %u: it is 1 to %u", opts->requests_max, REQUESTS_MAX);
	return 0;
}

static int keep_opts(struct weft_route *route, const struct weft_route_opts *opts)
{
	const struct weft_filter *filter = &opts->filter;

	if ((filter->capabilities &&
	     !memccpy(route->capabilities, filter->capabilities, 0, sizeof route->capabilities)) ||
	    (filter->tags && !memccpy(route->tags, filter->tags, 0, sizeof route->tags)))
		return weft_set_error(WEFT_EINVAL, "capabilities and tags have at most %zu bytes each",
				      sizeof route->tags - 1);
	route->opts = *opts;
	route->pick_ns = WEFT_NEVER;
	route->seed = weft_node_incarnation(weft_control_node(route->control)) + (uintptr_t)route;
	weft_picker_init(&route->picker, opts->policy, route->seed);
	route->candidates = (struct candidates){
		.roster.seats = route->seats, .tolerated = ~0u, .accepts = is_ready, .cost = cost, .user = route};
	for (unsigned int i = 0; i < opts->requests_max; i++) {
		route->requests[i].next_free = route->free_requests;
		route->free_requests = &route->requests[i];
	}
	return 0;
}

int weft_route_open(struct weft_control *control, struct weft_channel *channel, const char *name,
		    const struct weft_route_opts *given, struct weft_route **out)
{
	struct weft_route_opts full, *opts = &full;
	struct weft_route *route;
	int rc = WEFT_OPTS_TAKE(weft_route_opts, &full, given);

	if (rc == 0)
		rc = check_opts(opts);
	if (rc < 0)
		return rc;
	route = calloc(1, sizeof *route + opts->requests_max * sizeof *route->requests);
	if (!route)
		return weft_set_error(WEFT_ENOMEM, "no memory for a route to %s", name);
	route->control = control;
	route->worker = weft_control_worker(control);
	route->channel = channel;
	rc = weft__name_parse(&route->name, name);
	if (rc == 0)
		rc = keep_opts(route, opts);
	if (rc == 0 && opts->guard)
		rc = weft__route_guard_open(route);
	if (rc == 0)
		rc = weft__route_follow(route);
	if (rc < 0) {
		free(route->guarded);
		free(route);
		return rc;
	}
	*out = route;
	return 0;
}

void weft__route_free_when_idle(struct weft_route *route)
{
	if (route->outstanding)
		return;
	WEFT_LIST_FOR_EACH(at, &route->targets)
		free(WEFT_CONTAINER_OF(at, struct target, link));
	free(route->guarded);
	free(route);
}

void weft_route_close(struct weft_route **route_ptr)
{
	struct weft_route *route = *route_ptr;

	*route_ptr = NULL;
	if (!route || weft_worker_forked(route->worker))
		return;
	weft_registry_watch_close(&route->watch);
	weft_timer_cancel(route->worker, &route->review);
	weft_timer_cancel(route->worker, &route->check);
	WEFT_LIST_FOR_EACH(at, &route->targets) {
		weft__target_close(WEFT_CONTAINER_OF(at, struct target, link));
		weft__target_close_fallback(WEFT_CONTAINER_OF(at, struct target, link));
	}
	route->closed = true;
	if (route->guarded) {
		route->outstanding++; /* the last request to end must not free the route yet */
		weft__route_guard_close(route);
		route->outstanding--;
	}
	weft__route_free_when_idle(route);
}

static int check_view(const struct weft_route *route)
{
	uint64_t revision;

	return route->opts.filter.allow_stale ? 0 : weft_config_revision(route->control, WEFT_CONFIG_LOCAL, &revision);
}

static int refuse_key(const struct target *target)
{
	if (weft__sender_peer_workers(target->sender))
		return weft_set_error_static(WEFT_EAGAIN, "the route is still connecting to the instance's workers");
	return weft_set_error(WEFT_ENOTSUP, "%s takes no requests by key: upgrade it to 0.5.0", target->peer);
}

/* Any instance of a shared name that answers will do, whereas a unique name may have a new owner. */
int weft__route_check_stale(const struct weft_route *route, unsigned int index)
{
	int rc = route->opts.refuse_stale || route->chosen[index]->is_unique ? check_view(route) : 0;

	if (WEFT_UNLIKELY(route->key) && rc == 0 && !route->chosen[index]->worker_count)
		rc = refuse_key(route->chosen[index]);
	return rc < 0 ? rc : (int)index;
}

unsigned int weft__route_try_pick(struct weft_route *route, struct weft_picker *picker)
{
	unsigned int index = PICK_NONE;

	route->needed = route->ignores_room ? WEFT__SENDER_FULL : WEFT__SENDER_SENDS;
	for (; index == PICK_NONE && route->needed > WEFT__SENDER_DOWN; route->needed--)
		index = weft__pick(picker, &route->candidates);
	return index;
}

int weft__route_pick(struct weft_route *route, struct weft_picker *picker)
{
	unsigned int index = weft__route_try_pick(route, picker);
	int rc;

	if (index != PICK_NONE)
		return weft__route_check_stale(route, index);
	rc = check_view(route);
	if (rc < 0)
		return rc;
	if (route->candidates.roster.count || !route->synced || weft_timer_is_set(&route->review))
		return weft__route_explain(route);
	return weft_set_error(WEFT_ENOENT, "%s has no instance that is available and matches", name_text(&route->name));
}

/* Reopens idle links too, since only requests can wait for them. */
static int check_ready(struct weft_route *route)
{
	struct weft_picker any = {.policy = WEFT_PICK_OLDEST};
	int rc;

	for (unsigned int index = 0; index < route->candidates.roster.count; index++)
		if (route->chosen[index]->sender)
			(void)weft__sender_reopen(route->chosen[index]->sender);
	rc = weft__route_pick(route, &any);
	if (rc < 0)
		return rc;
	if (!weft__sender_reopen(route->chosen[rc]->sender) || weft__target_awaits_workers(route->chosen[rc]))
		return weft__route_explain(route);
	if (!route->free_requests || weft__sender_readiness(target_sender(route->chosen[rc])) == WEFT__SENDER_FULL)
		return weft_set_error_static(WEFT_EAGAIN, "the route has as many requests outstanding as it may");
	return 0;
}

int weft_route_wait(struct weft_route *route, uint64_t deadline_ns)
{
	struct weft_error_scope scope;
	struct client_wait wait;
	int rc = weft__client_wait_begin(route->control, &wait);

	if (rc < 0)
		return rc;
	weft_error_scope_begin(&scope);
	do
		rc = check_ready(route);
	while (registry_waits_on(route->control, deadline_ns, &rc));
	return weft_error_scope_end(&scope, rc);
}

int weft_route_pick(struct weft_route *route, struct weft_sender **out, uint64_t *token)
{
	int index;

	route->ignores_room = true;
	index = route->guarded ? weft__route_pick_healthy(route, weft_worker_now(route->worker), 0)
			       : weft__route_pick(route, &route->picker);
	route->ignores_room = false;
	if (index < 0)
		return index;
	*out = target_sender(route->chosen[index]);
	route->chosen[index]->next_worker++;
	if (token)
		*token = route->seats[index].token;
	return 0;
}

void weft__route_end_request(struct weft_route *route, struct route_request *request, struct weft_rx *reply, int status)
{
	struct route_request ended = *request;

	request->next_free = route->free_requests;
	route->free_requests = request;
	/* Either callback may close the route, which this request keeps in memory until they have returned. */
	ended.on_reply(reply, status, ended.user);
	if (!route->closed && route->starved && route->free_requests) {
		route->starved = false;
		route->opts.on_ready(route, route->opts.user);
	}
	route->outstanding--;
	if (route->closed)
		weft__route_free_when_idle(route);
}

static void on_request_end(struct weft_rx *reply, int status, void *user)
{
	struct route_request *request = user;

	target_end_request(request->target, status);
	weft__route_end_request(request->target->route, request, reply, status);
}

static int send_unguarded(struct weft_route *route, const void *data, size_t len_bytes, uint64_t deadline_ns,
			  struct weft_op **op)
{
	struct route_request *request = route->free_requests;
	int rc = weft__route_pick(route, &route->picker);

	if (rc < 0)
		return rc;
	request->target = route->chosen[rc];
	rc = weft__request_or_queue(target_sender(request->target), data, len_bytes, deadline_ns, on_request_end,
				    request, op);
	if (rc == 0)
		target_begin_request(request->target);
	return rc;
}

static int start_request(struct weft_route *route, const void *data, size_t len_bytes, uint64_t deadline_ns,
			 weft_reply_fn *on_reply, void *user, bool may_retry, struct weft_op **op)
{
	struct route_request *request = route->free_requests;
	int rc;

	if (!request) {
		route->starved = route->opts.on_ready;
		return weft_set_error_static(WEFT_EAGAIN, "all requests of the route are outstanding: try again later");
	}
	rc = route->guarded ? weft__route_send_guarded(route, data, len_bytes, deadline_ns, may_retry, op)
			    : send_unguarded(route, data, len_bytes, deadline_ns, op);
	if (rc == -WEFT_EAGAIN) /* a reply from any instance makes room */
		route->starved = route->opts.on_ready;
	if (rc < 0)
		return rc;
	route->free_requests = request->next_free;
	request->on_reply = on_reply;
	request->user = user;
	route->outstanding++;
	return 0;
}

int weft_route_request(struct weft_route *route, const void *data, size_t len_bytes, uint64_t deadline_ns,
		       weft_reply_fn *on_reply, void *user, struct weft_op **op)
{
	return start_request(route, data, len_bytes, deadline_ns, on_reply, user, false, op);
}

int weft_route_request_key(struct weft_route *route, uint64_t key, const void *data, size_t len_bytes,
			   uint64_t deadline_ns, weft_reply_fn *on_reply, void *user, struct weft_op **op)
{
	int rc;

	if (!(route->opts.flags & WEFT_ROUTE_ALL_WORKERS))
		return weft_set_error_static(WEFT_EINVAL, "keys need WEFT_ROUTE_ALL_WORKERS in the route's flags");
	route->key = &key;
	rc = start_request(route, data, len_bytes, deadline_ns, on_reply, user, false, op);
	route->key = NULL;
	return rc;
}

int weft_route_request_retry(struct weft_route *route, const void *data, size_t len_bytes, uint64_t deadline_ns,
			     weft_reply_fn *on_reply, void *user)
{
	if (!route->guarded)
		return weft_set_error_static(WEFT_EINVAL, "retries need a guard: set it in the route's options");
	return start_request(route, data, len_bytes, deadline_ns, on_reply, user, true, NULL);
}
