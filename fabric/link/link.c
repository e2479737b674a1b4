/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The life of a link: made when the first sender needs it or a peer asks, built by the runner, ended by either side's
 * close, death or misbehaviour.
 */
#include "link/link.h"

#include "link/connect.h"
#include "link/failover.h"
#include "link/idle.h"
#include "link/pending.h"
#include "link/rx.h"
#include "link/standby_probe.h"
#include "link/table.h"
#include "link/upcalls.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>
#include <weft/log.h>
#include <weft_internal/probe.h>

void weft__hello_peer(const struct weft__hello *hello, char peer[WEFT__PEER_BYTES])
{
	snprintf(peer, WEFT__PEER_BYTES, hello->worker[0] ? "%s/%s" : "%s", hello->node, hello->worker);
}

static int check_name(const char *peer)
{
	size_t node_len = strcspn(peer, "/");
	char node[WEFT_NAME_MAX + 1] = "";

	if (node_len <= WEFT_NAME_MAX)
		memcpy(node, peer, node_len);
	if (weft__name_valid(node) && (!peer[node_len] || weft__name_valid(peer + node_len + 1)))
		return 0;
	return weft_set_error(
		WEFT_EINVAL,
		"\"%s\" is not a valid peer name: write NODE or NODE/WORKER, each 1 to %d of [A-Za-z0-9._-], with no leading dot",
		peer, WEFT_NAME_MAX);
}

static bool link_serves(const struct weft__link *link, const struct weft__selector *selector)
{
	return !link->closing && !link->shunned && weft__selector_equal(&link->selector, selector);
}

int weft__link_to(struct weft__context *context, const char *peer, const struct weft__selector *selector,
		  struct weft__link **out)
{
	struct weft__link *created, *failing_over = NULL;
	int rc;

	WEFT__FOR_EACH_LINK(link, context, peer) {
		if (!link_serves(link, selector))
			continue;
		if (link->state == WEFT__LINK_FAILOVER) { /* its peer may be one that is gone, and has come again */
			failing_over = link;
			continue;
		}
		weft__link_wake(link);
		*out = link;
		return 0;
	}
	if (failing_over) {
		*out = failing_over;
		return 0;
	}
	rc = weft__link_check_count(context, peer);
	if (rc == 0)
		rc = check_name(peer);
	if (rc < 0)
		return rc;
	created = weft__link_new(context, peer);
	if (!created)
		return weft_set_error(WEFT_ENOMEM, "no memory for a link to \"%s\"", peer);
	created->selector = *selector;
	rc = weft__link_connect(created);
	if (rc < 0) {
		weft_set_error(-rc, "the runner is too busy to connect to \"%s\"; try again", peer);
		weft__link_free(created);
		return rc;
	}
	*out = created;
	return 0;
}

void weft__link_claim_inbound(struct weft__context *context, const char *peer, uint64_t incarnation,
			      const struct weft__selector *selector)
{
	struct weft__link *inbound = NULL;

	WEFT__FOR_EACH_LINK(link, context, peer) {
		if (link_serves(link, selector))
			return;
		if (link->state == WEFT__LINK_UP && link->peer_incarnation == incarnation &&
		    link_serves(link, &(struct weft__selector){0}) && weft_list_empty(&link->users.senders))
			inbound = link;
	}
	if (inbound && weft__selector_accepts(selector, incarnation, context->node->incarnation))
		inbound->selector = *selector;
}

/* ---- events of the driver ---- */

static const struct weft_auth *auth_of(const struct weft_path *path)
{
	const struct weft_driver *driver = path->port->driver;

	return driver->auth ? driver->auth(path) : NULL;
}

void weft__peer_auth_release(struct weft__peer_auth *auth)
{
	if (auth && --auth->references == 0)
		free(auth);
}

bool weft__link_take_auth(struct weft__link *link)
{
	const struct weft_auth *auth = auth_of(link->path);

	weft__peer_auth_release(link->peer_auth);
	link->peer_auth = auth ? malloc(sizeof *link->peer_auth) : NULL;
	if (link->peer_auth)
		*link->peer_auth = (struct weft__peer_auth){.references = 1, .auth = *auth};
	return link->peer_auth || !auth;
}

/* A process keeps its credentials, so another that claims its incarnation cannot take its link over. */
static bool has_same_auth(const struct weft__link *link, const struct weft_path *path)
{
	const struct weft_auth *old = link->peer_auth ? &link->peer_auth->auth : NULL, *auth = auth_of(path);

	if (!old || link->peer_incarnation != path->peer.incarnation || path->peer.uid != UINT32_MAX)
		return true;
	return auth && auth->member == old->member && auth->delegated == old->delegated &&
	       (auth->method == WEFT_AUTH_KEY || strcmp(auth->name, old->name) == 0); /* keys rotate */
}

bool weft__link_same_user(const struct weft__link *link, const struct weft_path *path)
{
	const struct weft_peer_identity *peer = &path->peer;

	if (!has_same_auth(link, path))
		return false;
	if (!link->peer_incarnation || link->peer_uid == peer->uid)
		return true;
	/* Over a network nobody knows the user: there it is known by what it drew when it began. */
	return link->peer_incarnation == peer->incarnation && (peer->uid == UINT32_MAX || link->peer_uid == UINT32_MAX);
}

struct weft__link *weft__link_up_like(const struct weft__link *like)
{
	WEFT__FOR_EACH_LINK(link, like->context, like->peer)
		if (link->state == WEFT__LINK_UP && link_serves(link, &like->selector) &&
		    weft__link_same_user(like, link->path))
			return link;
	return NULL;
}

/* Such a process could take a member's name, and be sent what is meant for that member. */
static bool is_untrusted_user(const struct weft__context *context, const struct weft_peer_identity *peer)
{
	return context->node->opts.members_only && peer->uid != UINT32_MAX && peer->uid != 0 && peer->uid != geteuid();
}

/* For an accepted path: our retrying or dormant link to that peer, or a new one. */
static struct weft__link *link_for_incoming(struct weft__context *context, const struct weft_path *path,
					    const struct weft__hello *hello)
{
	char peer[WEFT__PEER_BYTES];

	weft__hello_peer(hello, peer);
	if (is_untrusted_user(context, &path->peer)) {
		struct weft__link *own = weft__link_new(context, peer);

		if (own)
			own->shunned = true;
		return own;
	}
	WEFT__FOR_EACH_LINK(link, context, peer) {
		if ((link->state == WEFT__LINK_RETRYING || link->state == WEFT__LINK_DORMANT) &&
		    !link->connect.is_pending && link_serves(link, &(struct weft__selector){0}) &&
		    weft__link_same_user(link, path)) {
			weft_timer_cancel(context->worker, &link->connect.retry);
			return link;
		}
	}
	return weft__link_new(context, peer);
}

void weft__link_merge(struct weft__link *from, struct weft__link *to)
{
	weft__senders_move(from, to);
	weft__link_end(from, -WEFT_ECLOSED);
	weft__link_wake(to); /* which may be about to rest */
}

static bool is_peer_of(const struct weft__link *link, const struct weft_path *path, const struct weft__hello *hello)
{
	if (is_untrusted_user(link->context, &path->peer) && (!link->selector.id || *link->selector.address_key))
		return false;
	if (link->selector.has_uid && path->peer.uid != UINT32_MAX && path->peer.uid != link->selector.uid)
		return false;
	return strcmp(hello->node, link->peer_node) == 0 &&
	       weft__selector_accepts(&link->selector, path->peer.incarnation, link->context->node->incarnation);
}

/* Whether the link shall outlive its path: who has connected says so. */
static void enable_failover(struct weft__link *link, const struct weft__hello *hello, bool connected)
{
	int rc = 0;

	if (connected && link->token) {
		rc = weft__failover_enable(link, true);
		weft__standby_probe_start(link);
	} else if (!connected && hello->flags & WEFT__MAY_MOVE) {
		link->token = hello->token;
		rc = weft__failover_enable(link, false);
	}
	if (rc < 0)
		weft__link_end(link, rc);
}

static void take_path(struct weft__link *link, struct weft_path *path, const struct weft__hello *hello)
{
	link->path = path;
	link->peer_role = hello->role;
	link->peer_reads_series = hello->flags & WEFT__READS_SERIES;
	link->peer_reads_trace = hello->flags & WEFT__READS_TRACE;
	link->peer_reads_tracestate = hello->flags & WEFT__READS_TRACESTATE;
	link->peer_reads_deadlines = hello->flags & WEFT__READS_DEADLINES;
	path->user = link;
	weft__link_set_state(link, WEFT__LINK_UP);
	weft__link_connect_done(link);
	weft__idle_watch(link);
	if (link->peer_incarnation && link->peer_incarnation != path->peer.incarnation) {
		link->shunned = false; /* that was for the node before */
		weft__senders_lose_parked(link);
	}
	link->peer_incarnation = path->peer.incarnation;
	link->peer_uid = path->peer.uid;
	link->peer_index = hello->from_index;
	link->peer_worker_count = link->selector.worker && hello->spread <= WEFT__WORKERS_MAX ? (uint8_t)hello->spread
											      : 0;
	weft__on_link_up(link);
}

static bool has_rx_lane(const struct weft__link *link)
{
	for (unsigned int id = 0; id < link->lanes.number_count; id++)
		if (weft__rx_lane_at(link, id))
			return true;
	return false;
}

/*
 * Both ends have connected to each other at once. With two links, no reply could carry an ACK. An end gives up its own
 * path if its incarnation is higher, or if the peer has opened a lane on the other, and so keeps that. Returns the link that stays.
 */
static struct weft__link *claim_simultaneous(struct weft__link *link, const struct weft_path *path)
{
	if (link->peer_incarnation || !link->may_use_inbound ||
	    link->context->node->incarnation == path->peer.incarnation)
		return NULL;
	WEFT__FOR_EACH_LINK(other, link->context, link->peer) {
		if (other->state != WEFT__LINK_UP || other->path->port != path->port ||
		    other->peer_incarnation != path->peer.incarnation || !weft__link_same_user(other, path) ||
		    !link_serves(other, &(struct weft__selector){0}) || !weft_list_empty(&other->users.senders) ||
		    (link->context->node->incarnation < path->peer.incarnation && !has_rx_lane(other)))
			continue;
		other->selector = link->selector;
		return other;
	}
	return NULL;
}

/* The peer's connection was accepted before ours was begun: that one stays. The peer may have taken ours meanwhile. */
static struct weft__link *find_duplicate(struct weft__link *link, const struct weft_path *path)
{
	struct weft__link *other = link->context->node->incarnation > path->peer.incarnation ? weft__link_up_like(link)
											     : NULL;

	return other && weft__link_same_user(other, path) ? other : claim_simultaneous(link, path);
}

void weft__link_path_up(void *port_user, struct weft_path *path, const struct weft_hello *theirs, void *request)
{
	struct weft__context *context = port_user;
	struct weft__link *link = request, *other;
	struct weft__hello hello;

	if (link)
		weft__link_connect_came(link);
	if (link && link->is_probe) {
		weft__standby_probe_connected(link, path);
		return;
	}
	if (link && (link->state == WEFT__LINK_DOWN || link->connect.is_stale)) {
		weft__link_connect_over(link);
		(void)weft__link_connect_was_void(link);
		path->port->driver->disconnect(path);
		return;
	}
	if (weft__hello_decode(theirs, &hello) < 0) {
		context->stats.violations++;
		if (link)
			weft__link_connect_failed(port_user, link, -WEFT_EPROTO, "malformed hello");
		path->port->driver->disconnect(path);
		return;
	}
	if (link && !is_peer_of(link, path, &hello)) {
		weft__on_wrong_peer(link, hello.node);
		weft__link_connect_failed(port_user, link, -WEFT_EUNREACHABLE, "another node answers there");
		path->port->driver->disconnect(path);
		return;
	}
	if (link ? weft__failover_connected(link, path) : weft__failover_accepted(context, path, &hello))
		return;
	if (link && !weft__link_same_user(link, path)) {
		weft__link_connect_failed(port_user, link, -WEFT_EACCES, "another user has the name now");
		path->port->driver->disconnect(path);
		return;
	}
	if (link && (other = find_duplicate(link, path))) {
		weft__link_merge(link, other);
		(void)weft__idle_say_close(path, 0);
		path->port->driver->disconnect(path);
		return;
	}
	if (!link) {
		weft__failover_drop_stale(context, path, &hello);
		link = link_for_incoming(context, path, &hello);
		if (!link) {
			path->port->driver->disconnect(path);
			return;
		}
	}
	take_path(link, path, &hello);
	if (!weft__link_take_auth(link))
		weft__link_end(link, -WEFT_ENOMEM);
	else if (link->closing)
		weft__link_end(link, -WEFT_ECLOSED);
	else
		enable_failover(link, &hello, request);
	weft__senders_ready(link);
}

static int cause_of(enum weft_down_reason reason)
{
	return reason == WEFT_DOWN_CLOSED      ? -WEFT_ECLOSED
	       : reason == WEFT_DOWN_VIOLATION ? -WEFT_EPROTO
	       : reason == WEFT_DOWN_MTU       ? -WEFT_EMSGSIZE
					       : -WEFT_EPEERRESET;
}

void weft__link_path_down(void *port_user, struct weft_path *path, enum weft_down_reason reason)
{
	struct weft__link *link = path->user;
	struct weft__context *context = port_user;

	if (!link) {
		path->port->driver->disconnect(path);
		return;
	}
	if (link->is_placeholder) { /* it is closed when nobody needs it any more */
		if (link->held_for)
			weft__failover_held_path_down(link->held_for, link);
		return;
	}
	/* It may have ended in this very turn, before the path did. */
	if (reason == WEFT_DOWN_CLOSED && link->state == WEFT__LINK_UP && weft__idle_expects_close(link) &&
	    weft__idle_may_rest(link)) {
		weft__link_rest(link);
		return;
	}
	if (weft__failover_path_down(link, path, reason))
		return;
	weft__link_report_end(link, cause_of(reason));
	weft__failover_disable(link); /* nothing can be said by this path */
	if (reason != WEFT_DOWN_CLOSED)
		context->stats.peers_lost++;
	if (reason == WEFT_DOWN_VIOLATION)
		context->stats.violations++;
	weft__link_end(link, cause_of(reason));
}

bool weft__link_can_fail_over(const struct weft_path *path)
{
	const struct weft__link *link = path->user;

	return link && (link->failover || link->held_for);
}

static bool is_established(const struct weft__link *link)
{
	return link->state == WEFT__LINK_UP || link->state == WEFT__LINK_FAILOVER;
}

void weft__link_abort_peer(struct weft__link *link)
{
	uint64_t incarnation = link->peer_incarnation;

	if (!is_established(link))
		return;
	WEFT__FOR_EACH_LINK(other, link->context, link->peer) {
		if (is_established(other) && other->peer_incarnation == incarnation) {
			link->context->stats.peers_lost++;
			weft__link_end(other, -WEFT_EPEERRESET);
		}
	}
}

void weft__link_violation(struct weft__link *link, const char *what)
{
	link->context->stats.violations++;
	WEFT__PROBE(violation, link->peer_node, what);
	weft_log(WEFT_LOG_WARN, "link", "peer %s violation %s action closed", link->peer, what);
	weft__link_end(link, -WEFT_EPROTO);
}

/* ---- the end ---- */

static void drop_rx_lanes(struct weft__link *link, int cause)
{
	for (unsigned int i = 0; i < WEFT__LINK_LANES; i++) {
		struct weft__rx_lane *lane = weft__rx_lane_at(link, i);

		if (lane)
			weft__rx_lane_free(lane, cause);
	}
}

void weft__link_end(struct weft__link *link, int cause)
{
	struct weft__context *context = link->context;

	if (link->state == WEFT__LINK_DOWN)
		return;
	weft__link_report_end(link, cause);
	if (link->state == WEFT__LINK_UP)
		weft__failover_send_leave(link);
	weft__link_set_state(link, WEFT__LINK_DOWN);
	weft_timer_cancel(context->worker, &link->connect.retry);
	weft__failover_disable(link);
	link->closing = true;
	if (!link->connect.is_pending)
		weft__link_connect_over(link);
	weft__links(context)->table.reap_due = true;
	drop_rx_lanes(link, cause);
	weft__on_link_down(link, cause);
}

void weft__link_rest(struct weft__link *link)
{
	struct weft__context *context = link->context;
	struct weft__link *other;
	bool wake = weft__idle_is_wanted(link);

	drop_rx_lanes(link, -WEFT_ECLOSED);                /* nobody watches them, or the link would have stayed */
	link->connect.is_stale = link->connect.is_pending; /* of a failback */
	weft__link_connect_over(link);
	weft__failover_disable(link);
	link->connect.candidate = 0; /* who is looked for again is looked for on this machine first */
	if (link->path)              /* else it has left it */
		link->path->port->driver->disconnect(link->path);
	link->path = NULL;
	link->idle.state = WEFT__AWAKE;
	weft_timer_cancel(context->worker, &link->idle.timeout);
	link->idle.wake_wanted = false;
	link->idle.tx_classes = link->idle.asked_classes = 0;
	memset(link->lanes.closes_due, 0, sizeof link->lanes.closes_due);
	weft__link_set_state(link, WEFT__LINK_DORMANT);
	weft_log(WEFT_LOG_DEBUG, "link", "peer %s idle action closed until the next send", link->peer);
	weft__on_link_dormant(link);
	if (weft_list_empty(&link->users.senders))
		weft__link_end(link, -WEFT_ECLOSED);
	else if ((other = weft__link_up_like(link)))
		weft__link_merge(link, other); /* the peer has come back before we were through */
	else if (wake)
		weft__link_wake(link);
}

void weft__link_wake(struct weft__link *link)
{
	if (link->state == WEFT__LINK_UP)
		link->idle.wake_wanted |= link->idle.state != WEFT__AWAKE;
	if (link->state != WEFT__LINK_DORMANT)
		return;
	weft__link_set_state(link, WEFT__LINK_CONNECTING);
	if (!link->connect.is_pending && weft__link_connect(link) < 0)
		weft__link_connect_later(link); /* the runner has much to do */
}
