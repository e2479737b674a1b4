/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A route to a shared name keeps an instance that is unhealthy or expired while that answers and no other is connected. The registry
 * does not say whether a probe has timed out or was refused, so the route sends the probe itself.
 */
#include "client/control_private.h"
#include "client/route.h"

#include <weft/members.h>

#define SILENCE_MAX_NS (10000 * CLIENT_MS)
#define REGISTER_AGAIN_NS (2000 * CLIENT_MS)
#define REJOIN_NS (10000 * CLIENT_MS) /* a restarted member must catch up before it takes registrations */

static bool has_alternative(struct weft_route *route)
{
	WEFT_LIST_FOR_EACH(at, &route->targets) {
		const struct target *target = WEFT_CONTAINER_OF(at, struct target, link);

		if (!target->fallback && !target->is_draining && target_is_ready(target) &&
		    !weft__target_is_connecting_workers(target))
			return true;
	}
	return false;
}

static void on_probe_end(struct weft_rx *reply, int status, void *user)
{
	struct target *target = user;
	struct weft_route *route = target->route;

	(void)reply;
	target->is_probing = false;
	target_end_request(target, status);
	route->outstanding--;
	if (route->closed)
		weft__route_free_when_idle(route);
	else if (status < 0 && target->fallback && target->probe_sender)
		target_retire(target);
}

static void probe(struct target *target)
{
	uint64_t now_ns = weft_worker_now(target->route->worker);

	if (!target->probe_sender || target->is_probing ||
	    (target->probed_ns && now_ns - target->probed_ns < target->probe_interval_ns) ||
	    weft_request(target->probe_sender, "", 0, WEFT_NEVER, on_probe_end, target, NULL) < 0)
		return;
	target->is_probing = true;
	target->probed_ns = now_ns;
	target_begin_request(target);
	target->route->outstanding++;
}

/* An instance that has closed the channel of its probe has said that it is unhealthy. */
static void on_probe_sender(struct weft_sender *sender, enum weft_sender_event event, int cause, void *user)
{
	(void)sender, (void)cause;
	if (event == WEFT_SENDER_READY || event == WEFT_SENDER_WRITABLE)
		probe(user);
	else
		target_retire(user);
}

static bool start_probes(struct target *target, const struct weft_instance *instance)
{
	struct weft_sender_opts opts = {.size = sizeof opts,
					.on_event = on_probe_sender,
					.user = target,
					.peer_id = target->node_id,
					.addresses = target->has_network ? target->addresses : NULL};

	target->probe_interval_ns = instance->probe_interval_ms * CLIENT_MS;
	target->probed_ns = 0;
	if (!target->waiting_ns) /* a hung instance does not even open the lane */
		target->waiting_ns = weft_worker_now(target->route->worker);
	return weft__sender_open_as(target->route->worker, target->route->channel,
				    (struct weft__remote_end){.channel = instance->probe}, target->peer, &opts,
				    &target->probe_sender) == 0;
}

static void on_members(enum weft_members_event event, const struct weft_overlay_member *member, void *user)
{
	struct target *target = user;
	uint64_t now_ns = weft_worker_now(target->route->worker);

	(void)event;
	if (member && strcmp(member->name, target->member) != 0)
		return;
	if (member && member->state != WEFT_OVERLAY_ALIVE) {
		target->was_member_down = true;
		target->register_by_ns = WEFT_NEVER;
	} else if (target->register_by_ns == WEFT_NEVER && (member || !target->was_member_down)) {
		target->register_by_ns = now_ns + (target->was_member_down ? REJOIN_NS : REGISTER_AGAIN_NS);
	}
}

/* A closed connection also looks like an expiry, so the instance must register again unless the overlay says that its member is down. */
static void await_registration(struct target *target)
{
	struct weft_route *route = target->route;

	weft_members_watch_close(&target->members);
	target->was_member_down = false;
	target->register_by_ns = WEFT_NEVER;
	if (strcmp(target->member, route->control->network.member) == 0 ||
	    weft_members_watch(route->control, on_members, target, &target->members) < 0)
		target->register_by_ns = weft_worker_now(route->worker) + REGISTER_AGAIN_NS;
}

void weft__target_close_fallback(struct target *target)
{
	weft_sender_close(&target->probe_sender);
	weft_members_watch_close(&target->members);
}

bool weft__route_fall_back(struct target *target, const struct weft_instance *instance, enum fallback cause)
{
	struct weft_route *route = target->route;

	/* Without a node id, another process has registered the instance, and speaks for it. */
	if (target->is_unique || target->is_draining || route->opts.refuse_stale || !target->node_id ||
	    !target_is_ready(target))
		return false;
	if (cause == FALLBACK_EXPIRED) {
		if (!weft__sender_reopen(target->sender))
			return false;
		weft__sender_suspect_peer(
			target->sender); /* most registrations expire because the process has exited */
	}
	if (!target->fallback && !target->outstanding) /* an old timeout says nothing about the instance now */
		target->waiting_ns = 0;
	target->fallback = cause;
	target->unconfirmed = false;
	if (has_alternative(route) || (*instance->probe && !(route->opts.filter.tolerated & WEFT_UNHEALTHY) &&
				       !target->probe_sender && !start_probes(target, instance)))
		return false;
	if (cause == FALLBACK_EXPIRED)
		await_registration(target);
	weft__route_check_soon(route);
	route_review_soon(route);
	return true;
}

static bool has_left(const struct target *target, uint64_t now_ns)
{
	return target->fallback == FALLBACK_EXPIRED && now_ns > target->register_by_ns;
}

void weft__route_check_fallbacks(struct weft_route *route)
{
	uint64_t now_ns = weft_worker_now(route->worker);

	WEFT_LIST_FOR_EACH(at, &route->targets) {
		struct target *target = WEFT_CONTAINER_OF(at, struct target, link);

		if (!target->fallback || target->retired)
			continue;
		if (!target_is_ready(target) || has_alternative(route) || has_left(target, now_ns) ||
		    (target->waiting_ns && now_ns - target->waiting_ns > SILENCE_MAX_NS)) {
			target_retire(target);
		} else {
			probe(target);
			weft__route_check_soon(route);
		}
	}
}
