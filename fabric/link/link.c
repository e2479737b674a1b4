/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The life of a link: made when the first sender needs it or a peer asks, built by the runner, ended by either side's
 * close, death or misbehaviour.
 */
#include "link/link.h"

#include "channel/channel_private.h"
#include "link/connect.h"
#include "link/move.h"
#include "link/scout.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <weft/log.h>

struct weft__link *weft__link_new(struct weft__station *station, const char *peer)
{
	size_t name_bytes = strlen(peer) + 1, node_len = strcspn(peer, "/");
	struct weft__link *link = calloc(1, sizeof *link + name_bytes + node_len + 1);

	if (!link)
		return NULL;
	memcpy(link->peer, peer, name_bytes);
	link->peer_node = memcpy(link->peer + name_bytes, peer, node_len);
	link->peer_worker = link->peer + node_len + (peer[node_len] == '/');
	link->station = station;
	weft__link_numbers_init(link);
	weft__link_connect_init(link);
	weft_timer_init(&link->patience, weft__idle_overdue, link);
	weft_list_init(&link->in_busy);
	weft_list_init(&link->in_names);
	weft_list_init(&link->senders);
	weft_list_init(&link->tx_dirty);
	weft_list_init(&link->rx_dirty);
	weft_list_init(&link->replies);
	for (unsigned int i = 0; i < WEFT_PRIORITY_COUNT; i++)
		weft_list_init(&link->staged[i]);
	weft_list_push_back(&station->links, &link->in_station);
	station->link_count++;
	return link;
}

static void link_free(struct weft__link *link)
{
	weft__link_connect_over(link);
	weft_timer_cancel(link->station->worker, &link->retry);
	weft_timer_cancel(link->station->worker, &link->patience);
	weft_list_remove(&link->in_station);
	weft_list_remove(&link->in_busy);
	weft_list_remove(&link->in_names);
	link->station->link_count--;
	weft__link_numbers_fini(link);
	free(link);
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
		"\"%s\" names no peer: it is NODE or NODE/WORKER, each 1 to %d of [A-Za-z0-9._-], the first no dot",
		peer, WEFT_NAME_MAX);
}

static bool link_serves(const struct weft__link *link, const char *peer, const struct weft__selector *selector)
{
	return !link->closing && !link->shunned && link->state != WEFT__LINK_DOWN && strcmp(link->peer, peer) == 0 &&
	       weft__selector_equal(&link->selector, selector);
}

int weft__link_to(struct weft__station *station, const char *peer, const struct weft__selector *selector,
		  struct weft__link **out)
{
	struct weft_list *named = weft__names_list(&station->named_links, peer);
	struct weft__link *link, *moving = NULL;
	int rc;

	WEFT_LIST_FOR_EACH(at, named) {
		link = WEFT_CONTAINER_OF(at, struct weft__link, in_names);
		if (!link_serves(link, peer, selector))
			continue;
		if (link->state == WEFT__LINK_MOVING) { /* its peer may be one that is gone, and has come again */
			moving = link;
			continue;
		}
		weft__link_wake(link);
		*out = link;
		return 0;
	}
	if (moving) {
		*out = moving;
		return 0;
	}
	rc = weft__link_check_count(station, peer);
	if (rc == 0)
		rc = check_name(peer);
	if (rc < 0)
		return rc;
	link = weft__link_new(station, peer);
	if (!link)
		return weft_set_error(WEFT_ENOMEM, "no memory for a link to \"%s\"", peer);
	link->selector = *selector;
	weft_list_push_back(named, &link->in_names);
	rc = weft__link_connect(link);
	if (rc < 0) {
		weft_set_error(-rc, "the runner has too much to do to connect to \"%s\"; try again", peer);
		link_free(link);
		return rc;
	}
	*out = link;
	return 0;
}

/* ---- events of the driver ---- */

bool weft__link_same_user(const struct weft__link *link, const struct weft_peer_identity *peer)
{
	if (!link->peer_incarnation || link->peer_uid == peer->uid)
		return true;
	/* Over a network nobody knows the user: there it is known by what it drew when it began. */
	return link->peer_incarnation == peer->incarnation && (peer->uid == UINT32_MAX || link->peer_uid == UINT32_MAX);
}

struct weft__link *weft__link_up_like(const struct weft__link *like)
{
	struct weft_list *named = weft__names_list(&like->station->named_links, like->peer);

	WEFT_LIST_FOR_EACH(at, named) {
		struct weft__link *link = WEFT_CONTAINER_OF(at, struct weft__link, in_names);

		if (link->state == WEFT__LINK_UP && link_serves(link, like->peer, &like->selector) &&
		    weft__link_same_user(like, &link->path->peer))
			return link;
	}
	return NULL;
}

/* For a path that the peer made: the link that gave way to it, or a new one. */
static struct weft__link *link_for_incoming(struct weft__station *station, const struct weft_path *path,
					    const struct weft__hello *hello)
{
	struct weft_list *named = weft__names_list(&station->named_links, hello->node);
	char peer[2 * WEFT_NAME_MAX + 2];
	struct weft__link *link;

	snprintf(peer, sizeof peer, hello->worker[0] ? "%s/%s" : "%s", hello->node, hello->worker);
	WEFT_LIST_FOR_EACH(at, named) {
		link = WEFT_CONTAINER_OF(at, struct weft__link, in_names);
		if ((link->state == WEFT__LINK_RETRYING || link->state == WEFT__LINK_DORMANT) && !link->connect_out &&
		    link_serves(link, peer, &(struct weft__selector){0}) && weft__link_same_user(link, &path->peer)) {
			weft_timer_cancel(station->worker, &link->retry);
			return link;
		}
	}
	link = weft__link_new(station, peer);
	if (!link)
		return NULL;
	weft_list_push_back(named, &link->in_names);
	return link;
}

void weft__link_merge(struct weft__link *from, struct weft__link *to)
{
	WEFT_LIST_FOR_EACH(at, &from->senders)
		weft__sender_move(WEFT_CONTAINER_OF(at, struct weft_sender, in_link), to);
	weft__link_end(from, -WEFT_ECLOSED);
	weft__link_wake(to); /* which may be about to rest */
}

void weft__link_count(struct weft__station *station, int change)
{
	/* The runner looks at it. */
	__atomic_store_n(&station->stats.links, station->stats.links + (uint32_t)change, __ATOMIC_RELAXED);
}

static void say_stranger(struct weft__link *link, const char *node)
{
	WEFT_LIST_FOR_EACH(at, &link->senders)
		strcpy(WEFT_CONTAINER_OF(at, struct weft_sender, in_link)->stranger, node);
}

static bool is_peer_of(const struct weft__link *link, const struct weft_path *path, const struct weft__hello *hello)
{
	return strcmp(hello->node, link->peer_node) == 0 &&
	       weft__selector_accepts(&link->selector, path->peer.incarnation, link->station->node->incarnation);
}

/* Whether the link shall outlive its path: who has connected says so. */
static void may_move(struct weft__link *link, const struct weft__hello *hello, bool connected)
{
	int rc = 0;

	if (connected && link->token) {
		rc = weft__move_begin(link, true);
		weft__scout_send(link);
	} else if (!connected && hello->flags & WEFT__MAY_MOVE) {
		link->token = hello->token;
		rc = weft__move_begin(link, false);
	}
	if (rc < 0)
		weft__link_end(link, rc);
}

static void take_path(struct weft__link *link, struct weft_path *path, const struct weft__hello *hello)
{
	link->path = path;
	link->peer_role = hello->role;
	link->peer_reads_series = hello->flags & WEFT__READS_SERIES;
	path->user = link;
	link->state = WEFT__LINK_UP;
	weft__link_connect_done(link);
	weft__link_count(link->station, 1);
	weft__idle_watch(link);
	if (link->peer_incarnation && link->peer_incarnation != path->peer.incarnation) {
		link->shunned = false; /* that was for the node before */
		weft__idle_lose_parked(link);
	}
	link->peer_incarnation = path->peer.incarnation;
	link->peer_uid = path->peer.uid;
	link->peer_index = hello->from_index;
	weft__asker_join(link);
}

void weft__link_path_up(void *port_user, struct weft_path *path, const struct weft_hello *theirs, void *request)
{
	struct weft__station *station = port_user;
	struct weft__link *link = request, *other;
	struct weft__hello hello;

	if (link)
		weft__link_connect_came(link);
	if (link && link->is_scout) {
		weft__scout_arrived(link, path);
		return;
	}
	if (link && (link->state == WEFT__LINK_DOWN || link->connect_void)) {
		weft__link_connect_over(link);
		(void)weft__link_connect_was_void(link);
		path->port->driver->disconnect(path);
		return;
	}
	if (weft__hello_decode(theirs, &hello) < 0) {
		station->stats.violations++;
		if (link)
			weft__link_connect_failed(port_user, link, -WEFT_EPROTO, "malformed hello");
		path->port->driver->disconnect(path);
		return;
	}
	if (link && !is_peer_of(link, path, &hello)) {
		say_stranger(link, hello.node);
		weft__link_connect_failed(port_user, link, -WEFT_EUNREACHABLE, "another node answers there");
		path->port->driver->disconnect(path);
		return;
	}
	if (link ? weft__move_connected(link, path) : weft__move_accepted(station, path, &hello))
		return;
	if (link && !weft__link_same_user(link, &path->peer)) {
		weft__link_connect_failed(port_user, link, -WEFT_EACCES, "another user has the name now");
		path->port->driver->disconnect(path);
		return;
	}
	/* The peer's connection was accepted before ours was begun: that one stays. The peer may have taken ours meanwhile. */
	if (link && station->node->incarnation > path->peer.incarnation && (other = weft__link_up_like(link)) &&
	    weft__link_same_user(other, &path->peer)) {
		weft__link_merge(link, other);
		(void)weft__idle_say_close(path, 0);
		path->port->driver->disconnect(path);
		return;
	}
	if (!link) {
		weft__move_outdated(station, path, &hello);
		link = link_for_incoming(station, path, &hello);
		if (!link) {
			path->port->driver->disconnect(path);
			return;
		}
	}
	take_path(link, path, &hello);
	if (link->closing)
		weft__link_end(link, -WEFT_ECLOSED);
	else
		may_move(link, &hello, request);
	WEFT_LIST_FOR_EACH(at, &link->senders)
		weft__sender_ready(WEFT_CONTAINER_OF(at, struct weft_sender, in_link));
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
	struct weft__station *station = port_user;

	if (!link) {
		path->port->driver->disconnect(path);
		return;
	}
	if (link->holder) { /* it is closed when nobody needs it any more */
		if (link->held_for)
			weft__move_held_path_down(link->held_for, link);
		return;
	}
	/* It may have ended in this very turn, before the path did. */
	if (reason == WEFT_DOWN_CLOSED && link->state == WEFT__LINK_UP && link->idle == WEFT__IDLE_CLOSING &&
	    weft__idle_may_rest(link)) {
		weft__link_rest(link);
		return;
	}
	if (weft__move_path_down(link, path, reason))
		return;
	weft__link_report_end(link, cause_of(reason));
	weft__move_end(link); /* nothing can be said by this path */
	if (reason != WEFT_DOWN_CLOSED)
		station->stats.peers_lost++;
	if (reason == WEFT_DOWN_VIOLATION)
		station->stats.violations++;
	weft__link_end(link, cause_of(reason));
}

bool weft__link_has_other_way(const struct weft_path *path)
{
	const struct weft__link *link = path->user;

	return link && (link->mover || link->held_for);
}

void weft__link_violation(struct weft__link *link, const char *what)
{
	link->station->stats.violations++;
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
	struct weft__station *station = link->station;

	if (link->state == WEFT__LINK_DOWN)
		return;
	weft__link_report_end(link, cause);
	if (link->state == WEFT__LINK_UP)
		weft__move_say_leave(link);
	if (link->state == WEFT__LINK_UP || link->state == WEFT__LINK_MOVING)
		weft__link_count(station, -1);
	link->state = WEFT__LINK_DOWN;
	weft_list_remove(&link->in_names);
	weft_list_push_back(&station->ended_links, &link->in_names);
	weft__move_end(link);
	link->closing = true;
	if (!link->connect_out)
		weft__link_connect_over(link);
	station->reap_due = true;
	drop_rx_lanes(link, cause);
	weft__waiting_left(link);
	weft__replies_drop(link);
	weft__asker_leave(link);
	while (!weft_list_empty(&link->senders))
		weft__sender_lost(WEFT_CONTAINER_OF(link->senders.next, struct weft_sender, in_link), cause);
}

void weft__link_rest(struct weft__link *link)
{
	struct weft__station *station = link->station;
	struct weft__link *other;
	bool wake = weft__idle_is_wanted(link);

	drop_rx_lanes(link, -WEFT_ECLOSED);     /* nobody watches them, or the link would have stayed */
	link->connect_void = link->connect_out; /* by which a better way was looked for */
	weft__link_connect_over(link);
	weft__move_end(link);
	weft__asker_leave(link);
	link->way = 0;  /* who is looked for again is looked for on this machine first */
	if (link->path) /* else it has left it */
		link->path->port->driver->disconnect(link->path);
	weft__link_count(station, -1);
	link->path = NULL;
	link->idle = WEFT__AWAKE;
	weft_timer_cancel(station->worker, &link->patience);
	link->wake_wanted = false;
	link->idle_classes = link->idle_heard = 0;
	memset(link->close_lanes, 0, sizeof link->close_lanes);
	link->state = WEFT__LINK_DORMANT;
	weft_log(WEFT_LOG_DEBUG, "link", "peer %s idle action closed until the next send", link->peer);
	WEFT_LIST_FOR_EACH(at, &link->senders) {
		struct weft_sender *sender = WEFT_CONTAINER_OF(at, struct weft_sender, in_link);

		weft__sender_park(sender); /* a peer may have given it credit since the others were */
		sender->path = NULL;
		for (unsigned int i = 0; i < sender->lane_count; i++)
			weft__tx_lane_renew(&sender->lanes[i]);
	}
	if (weft_list_empty(&link->senders))
		weft__link_end(link, -WEFT_ECLOSED);
	else if ((other = weft__link_up_like(link)))
		weft__link_merge(link, other); /* the peer has come back before we were through */
	else if (wake)
		weft__link_wake(link);
}

void weft__link_wake(struct weft__link *link)
{
	if (link->state == WEFT__LINK_UP)
		link->wake_wanted |= link->idle != WEFT__AWAKE;
	if (link->state != WEFT__LINK_DORMANT)
		return;
	link->state = WEFT__LINK_CONNECTING;
	if (!link->connect_out && weft__link_connect(link) < 0)
		weft__link_connect_later(link); /* the runner has much to do */
}

/* Between turns' callbacks: nothing refers to a dead link any more but what the application keeps. */
bool weft__link_reap(struct weft__link *link)
{
	if (link->state != WEFT__LINK_DOWN || link->held_for || link->kept || link->connect_out ||
	    !weft_list_empty(&link->senders))
		return false;
	if (link->path)
		link->path->port->driver->disconnect(link->path);
	link_free(link);
	return true;
}

void weft__link_forget(struct weft__link *link)
{
	link_free(link);
}
