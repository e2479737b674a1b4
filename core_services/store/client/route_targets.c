/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Which instances a route has senders to.
 */
#include "client/control_private.h"
#include "client/host.h"
#include "client/route.h"
#include "registry/record.h"

#include <stdlib.h>
#include <weft_internal/routes.h>

#define DRAINING_MAX_NS UINT64_C(1000000000) /* a shutdown waits longer, however many successors register */
#define LAST_REPLIES_NS UINT64_C(2000000000) /* for those in flight when the registration ends */
#define SUCCESSOR_CHECKS 2u                  /* for which a route waits, half a second each */

static struct target *target_at(struct weft_list *link)
{
	return WEFT_CONTAINER_OF(link, struct target, link);
}

/* ---- what the watch tells ---- */

static struct target *find(struct weft_route *route, uint64_t token)
{
	WEFT_LIST_FOR_EACH(at, &route->targets)
		if (target_at(at)->seat.token == token && !target_at(at)->retired)
			return target_at(at);
	return NULL;
}

static bool fits(const struct weft_route *route, const struct weft_instance *instance)
{
	return *instance->peer && !(instance->conditions & ~route->opts.filter.tolerated) &&
	       weft__labels_include(instance->capabilities, route->capabilities) &&
	       weft__labels_include(instance->tags, route->tags);
}

static void add(struct weft_route *route, const struct weft_instance *instance)
{
	size_t peer_bytes = strlen(instance->peer) + 1, addresses_bytes = strlen(instance->addresses) + 1;
	struct target *target = calloc(1, sizeof *target + peer_bytes + addresses_bytes);

	if (!target) { /* the review opens another watch, which tells of it again */
		weft_registry_watch_close(&route->watch);
		weft_timer_set(route->worker, &route->review, weft_worker_now(route->worker) + ROUTE_RETRY_NS);
		return;
	}
	target->route = route;
	target->seat = seat_of(instance);
	target->load = instance->load;
	target->is_unique = instance->unique;
	target->node_id = weft__registry_watch_node_id(route->watch);
	memcpy(target->member, instance->member, sizeof target->member);
	memcpy(target->peer, instance->peer, peer_bytes);
	target->addresses = memcpy(target->peer + peer_bytes, instance->addresses, addresses_bytes);
	weft_list_push_back(&route->targets, &target->link);
	route_review_soon(route);
}

/* Make before break: a server that is replaced may drain before its callers have connected to the new one. */
static bool awaits_successor(struct weft_route *route)
{
	bool is_connecting = false;

	WEFT_LIST_FOR_EACH(at, &route->targets) {
		const struct target *target = target_at(at);

		if (target->retired || target->is_draining)
			continue;
		if (target_is_ready(target) && !weft__target_is_connecting_workers(target))
			return false;
		is_connecting |= target->failed_checks < SUCCESSOR_CHECKS &&
				 (target->chosen || weft_timer_is_set(&route->review));
	}
	return is_connecting && route->opts.policy != WEFT_PICK_OLDEST;
}

void weft__route_retire_draining(struct weft_route *route)
{
	bool waits = awaits_successor(route);

	if (waits)
		weft__route_check_soon(route);
	WEFT_LIST_FOR_EACH(at, &route->targets) {
		struct target *target = target_at(at);

		if (target->is_draining && !target->retired &&
		    (!waits || weft_worker_now(route->worker) - target->draining_ns >= DRAINING_MAX_NS)) {
			target->retired = true;
			route_review_soon(route);
		}
	}
}

/* False: the instance is no target, or draining is not the only reason to avoid it. */
static bool note_draining(struct weft_route *route, const struct weft_instance *instance)
{
	struct target *target = find(route, instance->token);
	struct weft_instance undrained = *instance;

	undrained.conditions &= ~(unsigned int)WEFT_DRAINING;
	if (!target || fits(route, instance) || !fits(route, &undrained))
		return false;
	if (!target->is_draining)
		target->draining_ns = weft_worker_now(route->worker);
	target->is_draining = true;
	weft__route_retire_draining(route);
	return true;
}

/* False: the instance is no target, or its probe is not the only reason to avoid it, or the route can do without it. */
static bool note_unhealthy(struct weft_route *route, const struct weft_instance *instance)
{
	struct target *target = find(route, instance->token);
	struct weft_instance healthy = *instance;

	healthy.conditions &= ~(unsigned int)WEFT_UNHEALTHY;
	return target && !fits(route, instance) && fits(route, &healthy) && strcmp(target->peer, instance->peer) == 0 &&
	       weft__route_fall_back(target, instance, FALLBACK_UNHEALTHY);
}

static bool note_expired(struct weft_route *route, const struct weft_instance *instance)
{
	struct target *target = find(route, instance->token);

	return target && weft__route_fall_back(target, instance, FALLBACK_EXPIRED);
}

/* An expired target takes the token of its new registration. It must not get calls once the name has a unique owner. */
static void note_successor(struct weft_route *route, const struct weft_instance *instance)
{
	WEFT_LIST_FOR_EACH(at, &route->targets) {
		struct target *target = target_at(at);

		if (target->fallback != FALLBACK_EXPIRED || target->retired)
			continue;
		if (instance->unique)
			target_retire(target);
		else if (target->node_id == weft__registry_watch_node_id(route->watch) &&
			 strcmp(target->peer, instance->peer) == 0 && !find(route, instance->token))
			target->seat.token = instance->token;
	}
}

/* An instance whose load goes up and down keeps one sender, because a link has few lanes. */
static struct target *find_live(struct weft_route *route, uint64_t token)
{
	WEFT_LIST_FOR_EACH(at, &route->targets)
		if (target_at(at)->seat.token == token && target_at(at)->is_live)
			return target_at(at);
	return NULL;
}

static void update(struct weft_route *route, const struct weft_instance *instance, bool is_wanted)
{
	struct target *target = find(route, instance->token) ?: find_live(route, instance->token);

	if (target && is_wanted && strcmp(target->peer, instance->peer) == 0 &&
	    strcmp(target->addresses, instance->addresses) == 0) {
		if (target->seat.weight != instance->weight || target->fallback || target->retired)
			route_review_soon(route);
		target->fallback = FALLBACK_NONE;
		weft__target_close_fallback(target);
		target->seat = seat_of(instance);
		target->load = instance->load;
		target->retired = target->is_live = target->unconfirmed = target->is_draining = false;
		target->removed_ns = 0;
		return;
	}
	if (target) {
		target->retired = true;
		target->unconfirmed = false;
		target->is_draining |= (instance->conditions & WEFT_DRAINING) != 0;
		target->is_live = !is_wanted && !target->removed_ns && !(instance->conditions & WEFT_UNHEALTHY);
		route_review_soon(route);
	}
	if (is_wanted)
		add(route, instance);
}

/* A session also ends while its process goes on answering, so the link has to confirm the exit. */
static void suspect(struct weft_route *route, uint64_t token)
{
	WEFT_LIST_FOR_EACH(at, &route->targets) {
		struct target *target = target_at(at);

		if (target->seat.token != token)
			continue;
		target->removed_ns = weft_worker_now(route->worker);
		if (!target->sender || !weft__target_has_pending(target))
			continue;
		weft__sender_suspect_peer(target->sender);
		for (unsigned int i = 1; i < target->worker_count; i++)
			if (target->workers[i])
				weft__sender_suspect_peer(target->workers[i]);
	}
}

static void doubt_all(struct weft_route *route)
{
	WEFT_LIST_FOR_EACH(at, &route->targets)
		target_at(at)->unconfirmed = target_at(at)->fallback != FALLBACK_EXPIRED;
}

static void on_registry(enum weft_registry_event event, const struct weft_instance *instance, uint64_t revision,
			void *user)
{
	struct weft_route *route = user;

	(void)revision;
	switch (event) {
	case WEFT_REGISTRY_ADDED:
	case WEFT_REGISTRY_CHANGED:
		note_successor(route, instance);
		if (!note_draining(route, instance) && !note_unhealthy(route, instance))
			update(route, instance, fits(route, instance));
		break;
	case WEFT_REGISTRY_REMOVED:
	case WEFT_REGISTRY_EXPIRED:
		suspect(route, instance->token);
		if (event == WEFT_REGISTRY_REMOVED || !note_expired(route, instance))
			update(route, instance, false);
		break;
	case WEFT_REGISTRY_RESET:
		doubt_all(route);
		break;
	case WEFT_REGISTRY_SYNCED:
		WEFT_LIST_FOR_EACH(at, &route->targets)
			if (target_at(at)->unconfirmed) {
				target_at(at)->retired = true;
				suspect(route, target_at(at)->seat.token);
			}
		route->synced = true;
		route_review_soon(route);
		break;
	}
}

static int watch(struct weft_route *route)
{
	doubt_all(route);
	return weft_registry_watch(route->control, name_text(&route->name), on_registry, route, &route->watch);
}

/* ---- the review ---- */

/* Rendezvous hashing: routes spread evenly over the instances, and one that comes or goes changes one sender at most. */
static uint64_t rank_of(const struct weft_route *route, const struct seat *seat)
{
	uint64_t distance = route->opts.policy == WEFT_PICK_NEAREST ? distance_to(seat, route->candidates.here) : 0;

	if (route->opts.policy == WEFT_PICK_OLDEST)
		return seat->token;
	return distance << 62 | weft_hash_u64(seat->token ^ route->seed) >> 2;
}

static void nominate(struct weft_route *route, struct target *target)
{
	unsigned int places = route->opts.policy == WEFT_PICK_OLDEST ? 1 : WEFT_ROUTE_SENDERS_MAX;
	unsigned int *count = &route->candidates.roster.count, at;

	target->rank = target->fallback ? UINT64_MAX : rank_of(route, &target->seat);
	if (*count == places) {
		route->omits_instances = true;
		if (route->chosen[places - 1]->rank < target->rank)
			return;
		route->chosen[--*count]->chosen = false;
	}
	for (at = (*count)++; at && route->chosen[at - 1]->rank > target->rank; at--)
		route->chosen[at] = route->chosen[at - 1];
	route->chosen[at] = target;
	target->chosen = true;
}

static void choose(struct weft_route *route)
{
	route->candidates.here = (struct locality){weft__host_machine(),
						   zone_number(weft__client_zone(route->control))};
	route->candidates.roster.count = 0;
	route->omits_instances = false;
	WEFT_LIST_FOR_EACH(at, &route->targets) {
		target_at(at)->chosen = false;
		if (!target_at(at)->retired)
			nominate(route, target_at(at));
	}
}

bool weft__route_omits_instances(const struct weft_route *route)
{
	return route->omits_instances;
}

/* Whether the instance may still take and answer what the program has sent after weft_route_pick. */
static bool awaits_picked_sends(const struct target *target)
{
	if (target->removed_ns && weft_worker_now(target->route->worker) - target->removed_ns >= LAST_REPLIES_NS)
		return false;
	return (target->is_draining || target->is_live || !target->retired) && weft__target_has_pending(target);
}

void weft__route_dismiss_others(struct weft_route *route)
{
	WEFT_LIST_FOR_EACH(at, &route->targets) {
		struct target *target = target_at(at);

		if (!target->chosen && target->fallback) {
			target->retired = true;
			weft__target_close_fallback(target);
		}
		if (target->chosen || target->outstanding)
			continue;
		if (awaits_picked_sends(target)) {
			weft__route_check_soon(route); /* it does not hear when they end */
			continue;
		}
		weft__target_close(target);
		if (target->retired) {
			weft_list_remove(at);
			free(target);
		}
	}
}

static void review(struct weft_timer *timer, void *user)
{
	struct weft_route *route = user;
	bool is_settled = route->watch || watch(route) == 0, is_ready = false;

	if (!route->control->network.is_settled && !weft_list_empty(&route->targets)) {
		weft_timer_set(route->worker, timer, weft_worker_now(route->worker) + CLIENT_MS);
		return;
	}
	choose(route);
	weft__route_dismiss_others(route);
	for (unsigned int index = 0; index < route->candidates.roster.count; index++) {
		struct target *target = route->chosen[index];

		route->seats[index] = target->seat;
		is_settled &= target->sender || weft__route_connect(target);
		is_ready |= target_is_ready(target);
	}
	if (!is_settled)
		weft_timer_set(route->worker, timer, weft_worker_now(route->worker) + ROUTE_RETRY_NS);
	if (is_ready && route->opts.on_ready)
		route->opts.on_ready(route, route->opts.user);
}

int weft__route_follow(struct weft_route *route)
{
	weft_list_init(&route->targets);
	weft_timer_init(&route->review, review, route);
	weft_timer_init(&route->check, weft__route_check, route);
	weft__network_want(route->control);
	return watch(route);
}
