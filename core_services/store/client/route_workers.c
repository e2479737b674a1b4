/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A route's senders to all workers of one instance.
 */
#include "client/control_private.h"
#include "client/drain.h"
#include "client/route.h"

#include <limits.h>
#include <stdlib.h>

#define CONNECT_WAIT_NS (5000 * CLIENT_MS) /* then a worker that hangs no longer holds up weft_route_wait */

static struct weft_sender *sender_at(const struct target *target, unsigned int index)
{
	return index ? target->workers[index] : target->sender;
}

static void on_worker_sender(struct weft_sender *sender, enum weft_sender_event event, int cause, void *user)
{
	struct weft_route *route = user;

	(void)sender, (void)cause;
	if (event == WEFT_SENDER_READY)
		weft__route_retire_draining(route);
	if (event != WEFT_SENDER_WAITING && route->opts.on_ready)
		route->opts.on_ready(route, route->opts.user);
}

static void close_others(struct target *target)
{
	for (unsigned int i = 1; target->workers && i < target->worker_count; i++)
		weft_sender_close(&target->workers[i]);
	free((void *)target->workers);
	target->workers = NULL;
	target->worker_count = 0;
}

void weft__target_close(struct target *target)
{
	close_others(target);
	weft_sender_close(&target->sender);
}

bool weft__target_has_pending(const struct target *target)
{
	for (unsigned int i = 0; i < (target->worker_count ?: 1); i++)
		if (sender_at(target, i) && weft__sender_has_pending(sender_at(target, i)))
			return true;
	return false;
}

bool weft__target_is_connecting_workers(const struct target *target)
{
	for (unsigned int i = 1; i < target->worker_count; i++)
		if (!target->workers[i] || weft__sender_readiness(target->workers[i]) == WEFT__SENDER_DOWN)
			return true;
	return false;
}

void weft__target_open_workers(struct target *target)
{
	struct weft_route *route = target->route;
	struct weft_sender_opts opts = {.size = sizeof opts,
					.on_event = on_worker_sender,
					.wait_for_peer = true,
					.user = route,
					.peer_id = target->peer_id,
					.addresses = target->has_network ? target->addresses : NULL};
	unsigned int count;

	if (!(route->opts.flags & WEFT_ROUTE_ALL_WORKERS) || !target_is_ready(target))
		return;
	count = strchr(target->peer, '/') ? 1 : weft__sender_peer_workers(target->sender);
	if (count != target->worker_count) {
		close_others(target);
		target->workers = count ? calloc(count, sizeof(struct weft_sender *)) : NULL;
		target->worker_count = target->workers ? count : 0;
		target->workers_opened_ns = weft_worker_now(route->worker);
	}
	if (count != target->worker_count)
		weft__route_check_soon(route);
	for (unsigned int i = 1; target->workers && i < count; i++)
		if (!target->workers[i] &&
		    weft__sender_open_as(route->worker, route->channel,
					 (struct weft__remote_end){.worker = i + 1,
								   .drain_key = route_drain_key(route)},
					 target->peer, &opts, &target->workers[i]) < 0)
			weft__route_check_soon(route);
}

bool weft__target_awaits_workers(const struct target *target)
{
	bool is_missing = false;

	for (unsigned int i = 1; i < target->worker_count; i++)
		is_missing |= !target->workers[i] || !weft__sender_reopen(target->workers[i]);
	return is_missing && weft_worker_now(target->route->worker) - target->workers_opened_ns < CONNECT_WAIT_NS;
}

struct weft_sender *weft__target_pick_worker(const struct target *target)
{
	enum weft__readiness best_readiness = WEFT__SENDER_DOWN;
	struct weft_sender *best = target->sender;
	unsigned int least = UINT_MAX;

	if (target->route->key)
		return sender_at(target, (unsigned int)(*target->route->key % target->worker_count));
	for (unsigned int i = 0; i < target->worker_count && (least || best_readiness < WEFT__SENDER_SENDS); i++) {
		struct weft_sender *sender = sender_at(target, (target->next_worker + i) % target->worker_count);
		enum weft__readiness readiness = sender ? weft__sender_readiness(sender) : WEFT__SENDER_DOWN;

		if (readiness == WEFT__SENDER_DOWN || readiness < best_readiness ||
		    (readiness == best_readiness && weft__sender_outstanding(sender) >= least))
			continue;
		best = sender;
		best_readiness = readiness;
		least = weft__sender_outstanding(sender);
	}
	return best;
}
