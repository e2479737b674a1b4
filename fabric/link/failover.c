/* SPDX-License-Identifier: Apache-2.0 */
/*
 * When a link changes its path, which candidate it tries, and for how long. resume.c has the exchange on the new path.
 */
#include "link/failover.h"

#include "link/connect.h"
#include "link/failover_private.h"
#include "link/flush.h"
#include "link/idle.h"
#include "link/path_switch.h"
#include "link/pending.h"
#include "link/replay.h"
#include "link/table.h"
#include "link/upcalls.h"
#include "path/path.h"
#include "wire/meta.h"

#include <stdlib.h>
#include <string.h>
#include <weft/log.h>
#include <weft_internal/backoff.h>
#include <weft_internal/link_log.h>

#define RETRY_FIRST_NS UINT64_C(1000000)
#define RETRY_MAX_NS UINT64_C(100000000)
#define FAILBACK_FIRST_NS UINT64_C(250000000)
#define FAILBACK_MAX_NS UINT64_C(16000000000)
#define QUICK_TRIES 8u
#define STABLE_NS UINT64_C(60000000000) /* a path that has worked for this long resets the failback delay */

bool weft__failover_has_standby(const struct weft__node_core *node, const char *peer_node, unsigned int candidate)
{
	/* A peer that is reached over a network was not found on this machine. */
	return weft__address_table_candidates(&node->addresses, peer_node).count > (candidate ? 2 : 1);
}

void weft__failover_set_timer(struct weft__link *link, struct weft_timer *timer, uint64_t wait_ns)
{
	struct weft_worker *worker = link->context->worker;

	weft_timer_set(worker, timer, weft_worker_now(worker) + wait_ns);
}

/* ---- choosing a candidate ---- */

static void connect_by(struct weft__link *link, unsigned int candidate)
{
	link->connect.candidate = (uint8_t)candidate;
	link->failover->is_failback = link->state == WEFT__LINK_UP;
	if (weft__link_connect(link) < 0) /* the runner has much to do */
		weft__failover_set_timer(link, &link->failover->retry, RETRY_FIRST_NS);
}

/* Tries the other candidates in order, starting after the one that broke, and then that one again. */
static void try_next(struct weft__link *link)
{
	struct weft__failover *failover = link->failover;
	unsigned int count = weft__link_candidates(link).count;

	while (failover->tried < count) {
		unsigned int candidate = (failover->current + ++failover->tried) % count;

		if (candidate >= failover->best) {
			connect_by(link, candidate);
			return;
		}
	}
	failover->tried = 0;
	weft__failover_set_timer(link, &failover->retry,
				 weft__backoff_next(&failover->retry_ns, RETRY_FIRST_NS, RETRY_MAX_NS,
						    link->token + weft_worker_now(link->context->worker)));
}

static void log_fallback(const struct weft__link *link)
{
	weft_log(WEFT_LOG_WARN, "fallback",
		 "peer %s" LINK_LOG_FALLBACK "%s, address %u of those given: a preferred address has failed",
		 link->peer, link->path->port->driver->name, link->failover->current);
}

void weft__failback_schedule(struct weft__link *link)
{
	struct weft__failover *failover = link->failover;

	if (failover->quick_tries) { /* the handshake has worked, so one end may only have been busy */
		failover->failback_ns = FAILBACK_FIRST_NS;
		if (!--failover->quick_tries)
			log_fallback(link);
	}
	failover->probed = failover->best;
	failover->activity = weft__idle_activity(link);
	weft__failover_set_timer(link, &failover->retry, failover->failback_ns);
	failover->failback_ns = failover->failback_ns * 2 < FAILBACK_MAX_NS ? failover->failback_ns * 2
									    : FAILBACK_MAX_NS;
}

static void consider_failback(struct weft__link *link)
{
	if (link->failover->is_initiator && link->failover->current > link->failover->best)
		weft__failback_schedule(link);
}

/* Connections are few: they are left to links that are in use. */
static bool is_worth_a_try(const struct weft__link *link, unsigned int candidate)
{
	struct weft__candidates candidates = weft__link_candidates(link);

	if (!(candidates.connections & 1u << candidate) || weft__idle_activity(link) != link->failover->activity)
		return true;
	weft_log(WEFT_LOG_DEBUG, "link", "peer %s not in use action no connection is requested", link->peer);
	return false;
}

/* Tries the better candidates, best first. */
static void try_failback(struct weft__link *link)
{
	struct weft__failover *failover = link->failover;

	while (failover->probed < failover->current && !is_worth_a_try(link, failover->probed))
		failover->probed++;
	if (failover->probed < failover->current)
		connect_by(link, failover->probed++);
	else
		weft__failback_schedule(link);
}

static void on_retry(struct weft_timer *timer, void *user)
{
	struct weft__link *link = user;

	if (link->connect.is_pending)
		return; /* its outcome goes on */
	if (link->state == WEFT__LINK_FAILOVER)
		try_next(link);
	else if (link->idle.state != WEFT__AWAKE || weft__failover_in_progress(link))
		weft__failover_set_timer(link, timer, FAILBACK_FIRST_NS);
	else
		try_failback(link);
}

/* The peer has probably closed the link as idle, so it goes dormant here too. */
static void rest(struct weft__link *link)
{
	weft_log(WEFT_LOG_DEBUG, "link", "peer %s path broken while idle action closed until the next send",
		 link->peer);
	weft__link_rest(link);
}

static void on_timeout(struct weft_timer *timer, void *user)
{
	struct weft__link *link = user;

	(void)timer;
	if (weft__failover_timeout_tick(link))
		return;
	if (link->failover->was_idle && link->state == WEFT__LINK_FAILOVER) {
		rest(link);
		return;
	}
	weft_log(WEFT_LOG_WARN, "link", "peer %s not reached again within_ms %llu action its senders are lost",
		 link->peer, (unsigned long long)(link->failover->waited_ns / 1000000));
	link->context->stats.peers_lost++;
	weft__link_end(link, -WEFT_EPEERRESET);
}

/* ---- enabling and disabling ---- */

int weft__failover_enable(struct weft__link *link, bool is_initiator)
{
	struct weft__failover *failover = calloc(1, sizeof *failover);

	if (!failover)
		return weft_set_error(WEFT_ENOMEM, "no memory for a link to \"%s\"", link->peer);
	failover->is_initiator = is_initiator;
	failover->current = failover->probed = link->connect.candidate;
	/* If the peer was not local, a local node with its name is another node. */
	failover->best = link->connect.candidate ? 1 : 0;
	failover->failback_ns = FAILBACK_FIRST_NS;
	weft_timer_init(&failover->timeout, on_timeout, link);
	weft_timer_init(&failover->retry, on_retry, link);
	link->failover = failover;
	weft__replay_init(link);
	weft__failback_init(link);
	for (unsigned int i = 0; i < WEFT__LINK_LANES; i++)
		if (weft__tx_lane_at(link, i) && weft__replay_lane_open(weft__tx_lane_at(link, i)) < 0)
			return -WEFT_ENOMEM;
	consider_failback(link);
	if (is_initiator && failover->current > 1 && failover->current == weft__link_first_remote(link)) {
		failover->quick_tries = QUICK_TRIES;
		weft__failover_set_timer(link, &failover->retry, 0);
	}
	return 0;
}

void weft__failover_disable(struct weft__link *link)
{
	struct weft__failover *failover = link->failover;

	if (!failover)
		return;
	weft_timer_cancel(link->context->worker, &failover->timeout);
	weft_timer_cancel(link->context->worker, &failover->retry);
	weft_timer_cancel(link->context->worker, &failover->failback_timer);
	if (failover->next_path)
		weft__placeholder_release(failover->next_path);
	weft__replay_drop(link);
	link->failover = NULL;
	free(failover);
}

void weft__failover_send_leave(struct weft__link *link)
{
	/* If the driver has no room, the peer finds out when it tries to fail over. */
	if (link->failover)
		(void)weft__link_control(link, WEFT_CLASS_EXPRESS, weft__meta(WEFT__LEAVE, 0, 0, 0), NULL, 0);
}

bool weft__failover_in_progress(const struct weft__link *link)
{
	return link->failover && (link->state == WEFT__LINK_FAILOVER || link->failover->is_resuming ||
				  link->failover->is_replaying || link->failover->failback > WEFT__FAILBACK_PROBING);
}

bool weft__failover_has_pending(const struct weft__link *link)
{
	return weft__failover_in_progress(link) && weft__replay_bytes(link);
}
/* ---- leaving a path ---- */

bool weft__failover_leave_path(struct weft__link *link)
{
	struct weft__failover *failover = link->failover;

	failover->quick_tries = 0;
	if (!weft__link_leave_path(link)) {
		weft__link_end(link, -WEFT_EPEERRESET);
		return false;
	}
	if (!weft_timer_is_set(&failover->timeout)) /* one timeout covers all attempts */
		weft__failover_timeout_start(link);
	return true;
}

void weft__failover_start(struct weft__link *link)
{
	struct weft__failover *failover = link->failover;

	weft__failback_cancel(link);
	if (!weft__failover_leave_path(link) || !failover->is_initiator)
		return;
	failover->tried = 0;
	failover->retry_ns = 0;
	weft_timer_cancel(link->context->worker, &failover->retry);
	if (!link->connect.is_pending)
		try_next(link);
}

/* Whether the link may outlive this end of its path. */
static bool is_broken(const struct weft__link *link, const struct weft_path *path, enum weft_down_reason reason)
{
	if (link->failover->peer_leaves || reason == WEFT_DOWN_VIOLATION)
		return false;
	/* On this machine a death is a fact, elsewhere it is a guess, unless the registry says so too. */
	return reason != WEFT_DOWN_DIED || !(path->port->driver->caps & WEFT_DRIVER_LOCAL ||
					     (weft__link_ends_with_acks(link) && weft__path_is_suspect(link->path)));
}

bool weft__failover_path_down(struct weft__link *link, const struct weft_path *path, enum weft_down_reason reason)
{
	struct weft__failover *failover = link->failover;

	if (!failover || link->state != WEFT__LINK_UP || link->closing || !is_broken(link, path, reason))
		return false;
	/* The peer may have closed the idle link, and its last frame may be lost. */
	if ((link->idle.state == WEFT__IDLE_AGREED || link->idle.state == WEFT__IDLE_CLOSING) &&
	    weft__idle_may_rest(link)) {
		rest(link);
		return true;
	}
	failover->was_idle = link->idle.state != WEFT__AWAKE;
	failover->peer_died = reason == WEFT_DOWN_DIED;
	if (weft_worker_now(link->context->worker) - failover->resumed_ns > STABLE_NS)
		failover->failback_ns = FAILBACK_FIRST_NS;
	weft_log(WEFT_LOG_WARN, "link", "peer %s" LINK_LOG_BROKEN "%s action %s", link->peer, path->port->driver->name,
		 failover->is_initiator ? "its next address is tried" : "it is awaited");
	weft__failover_start(link);
	return true;
}

void weft__failover_held_path_down(struct weft__link *link, const struct weft__link *placeholder)
{
	if (link->failover && link->failover->next_path == placeholder) {
		weft__failback_cancel(link);
		if (link->failover->is_initiator)
			weft__failback_schedule(link);
	}
}

void weft__failover_rejected(struct weft__link *link)
{
	/* Not from inside the frames of this turn: it leaves the path, which is closed later. */
	if (link->failover->was_idle && weft__link_leave_path(link))
		rest(link);
	else
		weft__link_end(link, -WEFT_EPEERRESET);
}

/* ---- another path ---- */

void weft__failover_take_path(struct weft__link *link, struct weft_path *path)
{
	struct weft__failover *failover = link->failover;

	weft__link_take_path(link, path);
	if (!weft__link_take_auth(link)) {
		weft__link_end(link, -WEFT_ENOMEM);
		return;
	}
	weft_timer_cancel(link->context->worker, &failover->retry);
	if (failover->was_idle && !failover->is_initiator) { /* it was only broken */
		failover->was_idle = false;
		weft__failover_timeout_start(link);
	}
	failover->resume_ticks = 0;
	weft__resume_begin(link);
}

bool weft__failover_connected(struct weft__link *link, struct weft_path *path)
{
	struct weft__failover *failover = link->failover;

	if (!failover || (link->state != WEFT__LINK_FAILOVER && link->state != WEFT__LINK_UP))
		return false;
	if (link->state == WEFT__LINK_FAILOVER && !failover->is_failback) {
		if (path->peer.incarnation != link->peer_incarnation || !weft__link_same_user(link, path)) {
			weft__link_end(link, -WEFT_EPEERRESET);
			path->port->driver->disconnect(path);
			return true;
		}
		failover->current = link->connect.candidate;
		weft__failover_take_path(link, path);
		return true;
	}
	failover->failback_to = link->connect.candidate;
	link->connect.candidate = failover->current;
	if (failover->is_failback && link->state == WEFT__LINK_UP && link->idle.state == WEFT__AWAKE &&
	    !weft__failover_in_progress(link) && path->peer.incarnation == link->peer_incarnation &&
	    weft__link_same_user(link, path)) {
		weft__failback_offer(link, path);
		return true;
	}
	path->port->driver->disconnect(path);
	if (link->state == WEFT__LINK_FAILOVER) /* the path broke during a failback attempt */
		try_next(link);
	else
		weft__failback_schedule(link);
	return true;
}

bool weft__failover_connect_failed(struct weft__link *link)
{
	if (!link->failover || (link->state != WEFT__LINK_FAILOVER && link->state != WEFT__LINK_UP))
		return false;
	if (link->state == WEFT__LINK_FAILOVER) {
		try_next(link);
		return true;
	}
	if (link->failover->quick_tries)
		log_fallback(link);
	link->failover->quick_tries = 0;
	link->connect.candidate = link->failover->current;
	if (link->idle.state != WEFT__AWAKE || weft__failover_in_progress(link))
		weft__failback_schedule(link);
	else
		try_failback(link);
	return true;
}

void weft__failover_receive(struct weft__link *link, const struct weft_rx_frame *frame)
{
	if (!link->failover) {
		weft__link_violation(link, "it sent a failover message on a link without failover");
		return;
	}
	switch (weft__meta_kind(frame->meta)) {
	case WEFT__RESUME:
	case WEFT__RESUME_DONE:
		weft__resume_receive(link, frame);
		break;
	case WEFT__LEAVE:
		link->failover->peer_leaves = true;
		break;
	case WEFT__LANE_CLOSED:
	case WEFT__LANE_ASK:
	case WEFT__LANE_HAS:
		weft__replay_receive(link, frame);
		break;
	default:
		weft__failback_receive(link, frame);
	}
}

static bool can_resume(const struct weft__link *link, const struct weft__hello *hello)
{
	return link->failover && !link->closing && link->peer_index == hello->from_index;
}

/* The link that the peer resumes on this path; NULL if none matches its token. */
static struct weft__link *link_of(struct weft__context *context, const struct weft_path *path,
				  const struct weft__hello *hello)
{
	char peer[WEFT__PEER_BYTES];

	weft__hello_peer(hello, peer);
	WEFT__FOR_EACH_LINK(link, context, peer) {
		if ((link->state == WEFT__LINK_FAILOVER || link->state == WEFT__LINK_UP) && can_resume(link, hello) &&
		    !link->failover->is_initiator && link->peer_incarnation == path->peer.incarnation &&
		    weft__link_same_user(link, path) && link->token == hello->token)
			return link;
	}
	return NULL;
}

bool weft__failover_accepted(struct weft__context *context, struct weft_path *path, const struct weft__hello *hello)
{
	struct weft__link *link;

	if (!(hello->flags & WEFT__RESUMES))
		return false;
	link = link_of(context, path, hello);
	if (link && hello->flags & WEFT__BY_CHOICE) {
		if (link->state == WEFT__LINK_UP && !weft__failover_in_progress(link))
			weft__failback_offer(link, path);
		else
			path->port->driver->disconnect(path);
		return true;
	}
	if (link)
		weft__failback_cancel(link);
	if (link && (link->state == WEFT__LINK_FAILOVER || weft__failover_leave_path(link))) {
		weft__failover_take_path(link, path);
		return true;
	}
	weft__resume_refuse(path);
	path->port->driver->disconnect(path);
	return true;
}

/*
 * A hello alone proves nothing, as whoever is on a network may say any name. Another process of the same user on this
 * machine, under a name that only one can have, means that the one before has ended. And one that has closed the link for
 * being idle opens it anew.
 */
void weft__failover_drop_stale(struct weft__context *context, const struct weft_path *path,
			       const struct weft__hello *hello)
{
	char peer[WEFT__PEER_BYTES];

	weft__hello_peer(hello, peer);
	WEFT__FOR_EACH_LINK(link, context, peer) {
		bool same = link->peer_incarnation == path->peer.incarnation;

		if (link->state != WEFT__LINK_FAILOVER || !can_resume(link, hello))
			continue;
		if (same && link->failover->was_idle)
			rest(link);
		else if (!same && path->peer.uid != UINT32_MAX && path->peer.uid == link->peer_uid)
			weft__link_end(link, -WEFT_EPEERRESET);
	}
}

void weft__failover_complete(struct weft__link *link)
{
	struct weft__failover *failover = link->failover;

	failover->resumed_ns = weft_worker_now(link->context->worker);
	failover->was_idle = failover->peer_died = false;
	weft_log(WEFT_LOG_INFO, "link", "peer %s" LINK_LOG_RESUMED "%s", link->peer, link->path->port->driver->name);
	if (failover->is_initiator && failover->current > failover->best)
		log_fallback(link);
	weft__replay_query(link);
	weft__senders_ready(link);
	consider_failback(link);
}
