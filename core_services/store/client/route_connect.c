/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A route's sender to one instance, and why there is none that is ready.
 */
#include "client/control_private.h"
#include "client/drain.h"
#include "client/route.h"

#include <stdio.h>
#include <weft/log.h>

#define CHECK_NS (500 * CLIENT_MS)
#define CHECKS_WITH_NETWORK 4u /* before an instance that may only be slow is logged */

/* ---- why not ---- */

static void describe(const struct target *target, char *text, size_t size_bytes)
{
	bool has_our_member = strcmp(target->member, target->route->control->network.member) == 0;

	if (*target->trouble)
		snprintf(text, size_bytes, "%s", target->trouble);
	else if (target->sender && weft__sender_is_peer_full(target->sender))
		snprintf(text, size_bytes, "it takes no more clients: raise its links_max (WEFT_LINKS_MAX)");
	else if (target->lacks_channel)
		snprintf(text, size_bytes, "it has not opened channel \"%s\"",
			 weft_channel_name(target->route->channel));
	else if (*target->addresses)
		snprintf(text, size_bytes, "it has not answered yet, on this host or over the network at %s",
			 target->addresses);
	else if (has_our_member || !target->node_id)
		snprintf(text, size_bytes, "it is not found on this host, and has registered no network address");
	else
		snprintf(text, size_bytes,
			 "it is not found on this host, and listens on no network: its member \"%s\" needs --share, "
			 "and its listen (WEFT_LISTEN) must not be none",
			 target->member);
}

int weft__route_explain(const struct weft_route *route)
{
	const char *name = name_text(&route->name), *channel = weft_channel_name(route->channel);
	char cause[sizeof route->chosen[0]->trouble + 64];

	if (!route->candidates.roster.count)
		return weft_set_error(WEFT_EAGAIN, "the route to %s is still looking for instances", name);
	describe(route->chosen[0], cause, sizeof cause);
	return weft_set_error(WEFT_EAGAIN, "no instance of %s answers on channel \"%s\": peer %s: %s", name, channel,
			      route->chosen[0]->peer, cause);
}

static void log_once(struct target *target)
{
	char cause[sizeof target->trouble + 64];

	if (target->is_logged)
		return;
	target->is_logged = true;
	describe(target, cause, sizeof cause);
	weft_log(WEFT_LOG_WARN, "registry", "name %s peer %s cause %s action the route skips it meanwhile",
		 name_text(&target->route->name), target->peer, cause);
}

void weft__route_check_soon(struct weft_route *route)
{
	if (!weft_timer_is_set(&route->check))
		weft_timer_set(route->worker, &route->check, weft_worker_now(route->worker) + CHECK_NS);
}

void weft__route_check(struct weft_timer *timer, void *user)
{
	struct weft_route *route = user;

	(void)timer;
	for (unsigned int index = 0; index < route->candidates.roster.count; index++) {
		struct target *target = route->chosen[index];

		weft__target_open_workers(target);
		if (target->retired || target_is_ready(target))
			continue;
		weft__route_check_soon(route);
		if (target->predates_network && route->control->network.is_joined) {
			weft__target_close(target);
			route_review_soon(route);
		} else if (++target->failed_checks > (target->has_network ? CHECKS_WITH_NETWORK : 1)) {
			log_once(target);
		}
	}
	weft__route_retire_draining(route);
	weft__route_check_fallbacks(route);
	if (!weft_timer_is_set(&route->review)) /* else `chosen` is out of date */
		weft__route_dismiss_others(route);
}

/* ---- the sender ---- */

/* Also a loss is news to one who waits for room at that sender: there may be others. */
static void on_sender(struct weft_sender *sender, enum weft_sender_event event, int cause, void *user)
{
	struct target *target = user;
	struct weft_route *route = target->route;

	(void)sender, (void)cause;
	target->lacks_channel = event == WEFT_SENDER_WAITING;
	if (event == WEFT_SENDER_READY) {
		target->failed_checks = 0;
		target->is_logged = false;
		weft__target_open_workers(target);
		weft__route_retire_draining(route);
	} else if (event != WEFT_SENDER_WRITABLE) {
		weft__route_check_soon(route);
	}
	if (event != WEFT_SENDER_WRITABLE)
		weft__route_check_fallbacks(route);
	if (event == WEFT_SENDER_FAILED) {
		weft__target_close(target);
		if (!weft_timer_is_set(&route->review))
			weft_timer_set(route->worker, &route->review, weft_worker_now(route->worker) + ROUTE_RETRY_NS);
	} else if (event != WEFT_SENDER_WAITING && route->opts.on_ready) {
		route->opts.on_ready(route, route->opts.user);
	}
}

/* After the target's addresses were refused. */
static void note_no_network(struct target *target)
{
	const struct weft_control *control = target->route->control;
	char own[WEFT_NAME_MAX + WEFT_NET_TEXT_MAX];
	bool is_on_none = weft_node_address(control->node, 0, own, sizeof own) == -WEFT_ENOENT;

	snprintf(target->trouble, sizeof target->trouble,
		 "it is not found on this host, and no network leads to %.80s: %.200s", target->addresses,
		 is_on_none ? control->network.why_not : weft_last_error());
}

/*
 * A name alone may mean another node, on this host or on a third. With the node's id the fabric looks here first and checks who
 * answers. Without it (the instance stands for another node, or is of an older version) its member tells where it is.
 */
static int open_sender(struct target *target, bool is_elsewhere)
{
	struct weft_route *route = target->route;
	struct weft_sender_opts opts = {.size = sizeof opts,
					.on_event = on_sender,
					.wait_for_peer = true,
					.user = target,
					.peer_id = target->node_id};
	struct weft__remote_end remote = {.worker = route->opts.flags & WEFT_ROUTE_ALL_WORKERS ? 1 : 0,
					  .drain_key = route_drain_key(route)};
	char node[WEFT_NAME_MAX + 1];
	int rc = 0;

	snprintf(node, sizeof node, "%.*s", (int)strcspn(target->peer, "/"), target->peer);
	/* The application may open senders of its own by that name. */
	if (*target->addresses && (is_elsewhere || !target->node_id))
		rc = weft_node_set_peer(route->control->node, node, target->addresses);
	/* The addresses that the node knows for the name may be another instance's. */
	if (rc == 0 && *target->addresses) {
		opts.addresses = target->addresses;
		if (!target->node_id && !is_elsewhere)
			opts.peer_id = WEFT_ANY_PEER_ID;
	}
	if (rc == 0)
		rc = weft__sender_open_as(route->worker, route->channel, remote, target->peer, &opts, &target->sender);
	target->peer_id = opts.peer_id;
	target->has_network = rc == 0 && *target->addresses;
	if (!*target->addresses || (rc != -WEFT_ENODEV && rc != -WEFT_EACCES && rc != -WEFT_EINVAL))
		return rc;
	note_no_network(target);
	opts.addresses = NULL;
	return weft__sender_open_as(route->worker, route->channel, remote, target->peer, &opts, &target->sender);
}

bool weft__route_connect(struct target *target)
{
	const struct network *network = &target->route->control->network;
	bool is_other_kernel = target->seat.machine != target->route->candidates.here.machine;
	bool is_elsewhere = strcmp(target->member, network->member) != 0 &&
			    (is_other_kernel || strcmp(target->addresses, network->addresses) != 0);
	int rc;

	*target->trouble = 0;
	target->predates_network = !network->is_joined && *target->addresses;
	rc = open_sender(target, is_elsewhere);
	if (rc < 0)
		snprintf(target->trouble, sizeof target->trouble, "%s", weft_last_error());
	if (rc < 0 ? rc != -WEFT_EAGAIN : is_other_kernel && !target->has_network)
		log_once(target);
	weft__route_check_soon(target->route);
	return rc == 0;
}
