/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Routes: the lookup of a peer's queue pairs, and the packets that wait for it.
 */
#include "ud/ud.h"

#include <stdlib.h>
#include <string.h>
#include <weft/errors.h>
#include <weft/log.h>

/* ---- lookups ---- */

static int lookup(struct ud_port *port, struct ud_route *route)
{
	struct ud_lookup *new = calloc(1, sizeof *new);

	if (!new)
		return weft_set_error(WEFT_ENOMEM, "no memory for a route");
	new->port = port;
	new->route = route;
	new->share = route->share;
	new->to = route->base.to;
	new->is_refresh = route->peer;
	weft_list_init(&new->held);
	weft_list_init(&new->later);
	weft_list_push_back(&port->lookups, &new->in_port);
	route->lookup = new;
	route->share->lookup_count++;
	port->all.lookup_count++;
	port->base.reap_due = true;
	weft__ud_resolver_submit(port->net, new);
	return 0;
}

static void lookup_free(struct ud_port *port, struct ud_lookup *lookup)
{
	lookup->share->lookup_count--;
	port->all.lookup_count--;
	free(lookup);
}

static void retire_peer(struct ud_port *port, struct ud_peer *peer)
{
	if (!peer)
		return;
	peer->last = port->posted;
	weft_list_push_back(&port->retired, &peer->link);
	port->base.reap_due = true;
}

/*
 * Limits lookups for unknown peers: a host gets no more than are left for others. Each such peer is sent one packet, and its
 * route closed, before it is authenticated, so a new source port for each connection request would cause lookups without end.
 * Each leaf has its own limit.
 */
static bool is_inbound_limit_reached(const struct ud_port *port, const struct ud_share *share, const uint8_t host[16])
{
	unsigned int all = 0, same = 0;

	WEFT_LIST_FOR_EACH(at, &port->lookups) {
		const struct ud_lookup *other = WEFT_CONTAINER_OF(at, struct ud_lookup, in_port);
		uint8_t its_host[16];

		if (other->route || other->share != share)
			continue;
		weft__ip_address_split(&other->to, its_host);
		all++;
		same += memcmp(its_host, host, sizeof its_host) == 0;
	}
	return all + same >= UD_INBOUND_LOOKUPS;
}

/*
 * A shared NIC does not know which routes are for unknown peers, and can refuse none: it defers the lookup. A leaf always gets
 * one lookup, and more only while more are left than it has.
 */
static bool must_defer_lookup(const struct ud_port *port, const struct ud_route *route)
{
	uint32_t has = route->share->lookup_count;
	uint8_t host[16];

	if (!port->net->takes_all || !has)
		return false;
	weft__ip_address_split(&route->base.to, host);
	return has + port->all.lookup_count >= UD_LOOKUPS || is_inbound_limit_reached(port, route->share, host);
}

void weft__ud_follow(struct ud_port *port, struct ud_route *route)
{
	uint64_t announced_key = atomic_load_explicit(route->peer->announced_key, memory_order_relaxed),
		 known = route->peer->known;

	/* Its place may have gone to another address. Without room or memory it is asked with the next packet. */
	if (announced_key != known && announced_key >> 32 == known >> 32 && !route->lookup &&
	    !must_defer_lookup(port, route))
		(void)lookup(port, route);
}

/* A peer that has restarted has other queue pairs and another key, so its device drops our packets. */
void weft__ud_route_refresh(struct weft_net_route *base)
{
	struct ud_port *port = weft__ud_port_of(base->port);
	struct ud_route *route = weft__ud_route_of(base);

	if (!route->lookup && !must_defer_lookup(port, route))
		(void)lookup(port, route);
}

int weft__ud_route_open(struct weft_net_port *base, const struct weft_net_address *to, struct weft_net_route **out)
{
	struct ud_port *port = weft__ud_port_of(base);
	char text[WEFT_NET_TEXT_MAX], own[WEFT_NET_TEXT_MAX];
	uint8_t host[16], version = weft__ip_address_split(to, host);
	struct ud_share *share = &port->shares[base->leaf % WEFT_NET_LEAVES_MAX];
	struct ud_route *route;
	int rc;

	if (base->answers && is_inbound_limit_reached(port, share, host))
		return weft_set_error(WEFT_EAGAIN, "ud: too many handshakes with unknown peers are pending; try again");
	weft__ip_address_write(to, text);
	weft__ip_address_write(&port->net->address, own);
	if (!weft__ip_address_is_host(to) || weft__ip_address_is_loopback(to))
		return weft_set_error(WEFT_EINVAL, "ud: nothing can be sent to %s: name a host and a port", text);
	if (version != port->net->version)
		return weft_set_error(WEFT_EINVAL, "ud: %s is not reached from %s, which has the other IP version",
				      text, own);
	route = calloc(1, sizeof *route);
	if (!route)
		return weft_set_error(WEFT_ENOMEM, "no memory for a route");
	route->base = (struct weft_net_route){.port = base, .to = *to, .payload_max = port->stride_bytes - UD_HEADROOM};
	route->share = share;
	rc = must_defer_lookup(port, route) ? 0 : lookup(port, route);
	if (rc < 0) {
		free(route);
		return rc;
	}
	weft_list_push_back(&port->routes, &route->in_port);
	*out = &route->base;
	return 0;
}

/* ---- what waits ---- */

/* A leaf has one more only as long as more are left than it has. NULL: none. */
static struct ud_held *held_get(struct ud_port *port, struct ud_lookup *lookup)
{
	struct weft_list *free_one;

	if (port->net->takes_all && lookup->share->held_count + port->all.held_count >= UD_HELD)
		return NULL;
	free_one = weft_list_pop_front(&port->free_held);
	if (!free_one)
		return NULL;
	weft_list_push_back(&lookup->held, free_one);
	lookup->held_count++;
	lookup->share->held_count++;
	port->all.held_count++;
	return WEFT_CONTAINER_OF(free_one, struct ud_held, link);
}

static void put_first_held(struct ud_port *port, struct ud_lookup *lookup)
{
	weft_list_push_back(&port->free_held, weft_list_pop_front(&lookup->held));
	lookup->share->held_count--;
	port->all.held_count--;
}

bool weft__ud_hold(struct ud_port *port, const struct weft_net_tx *packet, uint32_t len_bytes)
{
	struct ud_route *route = weft__ud_route_of(packet->route);
	struct ud_held *held;
	unsigned char *to;
	bool has_room;

	/* No answer yet, or the peer has opened a port since it answered. */
	if (!route->lookup && !must_defer_lookup(port, route) && lookup(port, route) < 0)
		return false;
	has_room = route->lookup && route->lookup->held_count < UD_HELD_EACH;
	/* A peer that did not reply before blocks no other route; nor does one leaf's peer block other leaves. */
	if (!has_room && !route->silent && !port->net->takes_all)
		return false;
	held = has_room ? held_get(port, route->lookup) : NULL;
	if (!held) {
		port->stats.tx_dropped++;
		return true;
	}
	to = held->data;
	for (unsigned int i = 0; i < packet->piece_count; i++) {
		memcpy(to, packet->pieces[i].data, packet->pieces[i].len_bytes);
		to += packet->pieces[i].len_bytes;
	}
	held->len_bytes = len_bytes;
	return true;
}

/* Sends what has waited for this peer, or loses it; false: the device has no room for all. */
static bool send_held(struct ud_port *port, struct ud_lookup *lookup, const struct ud_peer *peer)
{
	while (!weft_list_empty(&lookup->held)) {
		struct ud_held *held = WEFT_CONTAINER_OF(lookup->held.next, struct ud_held, link);
		struct weft_net_piece piece = {held->data, held->len_bytes, NULL};
		uint32_t number = peer ? weft__ud_number(peer, held->data) : 0;

		if (!number || !port->qp || held->len_bytes > peer->payload_max)
			port->stats.tx_dropped++;
		else if (!weft__ud_enqueue(port, peer, number, &piece, 1))
			return false;
		put_first_held(port, lookup);
	}
	return true;
}

/* The port may close before a refresh is answered. The originals still wait, in case the peer has changed. */
static void send_copies(struct ud_port *port, struct ud_lookup *lookup, const struct ud_peer *peer)
{
	WEFT_LIST_FOR_EACH(at, &lookup->held) {
		struct ud_held *held = WEFT_CONTAINER_OF(at, struct ud_held, link);
		struct weft_net_piece piece = {held->data, held->len_bytes, NULL};
		uint32_t number = weft__ud_number(peer, held->data);

		if (number && held->len_bytes <= peer->payload_max)
			(void)weft__ud_enqueue(port, peer, number, &piece, 1);
	}
	weft__ud_ring(port);
}

void weft__ud_route_close(struct weft_net_route **out)
{
	struct ud_route *route = weft__ud_route_of(*out);
	struct ud_port *port = weft__ud_port_of(route->base.port);

	if (route->lookup && route->peer && port->qp)
		send_copies(port, route->lookup, route->peer);
	if (route->lookup)
		route->lookup->route = NULL;
	retire_peer(port, route->peer);
	weft_list_remove(&route->in_port);
	free(route);
	*out = NULL;
}

/* A smaller MTU lowers the port's receive capacity, and with it the rate of all its senders. */
static void note_peer_mtu(struct ud_port *port, uint32_t mtu_bytes)
{
	if (mtu_bytes >= weft__ud_min_mtu_bytes(port))
		return;
	port->min_peer_mtu_bytes = mtu_bytes;
	weft_log(WEFT_LOG_WARN, "ud",
		 "a peer has a smaller MTU of %u bytes action this worker receives less per round trip", mtu_bytes);
}

/* ---- replies ---- */

/* The route, if it is still there, has a peer from now on. */
static void adopt(struct ud_port *port, struct ud_lookup *lookup)
{
	struct ud_route *route = lookup->route;

	if (!route) {
		retire_peer(port, lookup->found);
	} else {
		route->lookup = NULL;
		route->silent = !lookup->found;
		if (lookup->found) {
			retire_peer(port, route->peer);
			route->peer = lookup->found;
			route->base.payload_max = lookup->found->payload_max;
			note_peer_mtu(port, lookup->found->payload_max);
		}
	}
	weft_list_remove(&lookup->in_port);
	lookup_free(port, lookup);
}

void weft__ud_reap(struct weft_net_port *base)
{
	struct ud_port *port = weft__ud_port_of(base);

	WEFT_LIST_FOR_EACH(at, &port->lookups) {
		struct ud_lookup *lookup = WEFT_CONTAINER_OF(at, struct ud_lookup, in_port);

		/* acquire: pairs with the release of the runner, which has let go of it then. */
		if (atomic_load_explicit(&lookup->is_done, memory_order_acquire) &&
		    send_held(port, lookup, lookup->found))
			adopt(port, lookup);
	}
	weft__ud_ring(port);
	if (port->qp)
		weft__ud_harvest(port);
	WEFT_LIST_FOR_EACH(at, &port->retired) {
		struct ud_peer *peer = WEFT_CONTAINER_OF(at, struct ud_peer, link);

		if (peer->last > port->sent)
			break;
		weft_list_remove(at);
		weft__ud_peer_free(peer);
	}
	weft__ud_bufs_put(port, port->sent);
	base->reap_due = !weft_list_empty(&port->lookups) || !weft_list_empty(&port->retired) || port->bufs.count;
}

void weft__ud_routes_reset(struct ud_port *port)
{
	weft__ud_reap(&port->base); /* finished lookups have peers too */
	WEFT_LIST_FOR_EACH(at, &port->routes) {
		struct ud_route *route = WEFT_CONTAINER_OF(at, struct ud_route, in_port);

		if (route->peer)
			weft__ud_peer_free(route->peer);
		route->peer = NULL;
	}
}

void weft__ud_routes_end(struct ud_port *port)
{
	struct weft_list *first;

	while ((first = weft_list_pop_front(&port->lookups))) {
		struct ud_lookup *lookup = WEFT_CONTAINER_OF(first, struct ud_lookup, in_port);

		while (!weft_list_empty(&lookup->held))
			put_first_held(port, lookup);
		weft__ud_resolver_cancel(port->net, lookup);
		lookup_free(port, lookup);
	}
	while ((first = weft_list_pop_front(&port->retired)))
		weft__ud_peer_free(WEFT_CONTAINER_OF(first, struct ud_peer, link));
}
