/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Routes of a leaf: numbers by which the member knows them, and how long packets on them may be.
 */
#include "ip/address.h"
#include "member/leaf.h"

#include <stdlib.h>
#include <weft/errors.h>
#include <weft/hash.h>

#define ROUTES_FIRST 16u

/* ---- how much passes ---- */

static uint64_t hash_of(const struct leaf_net *net, const struct weft_net_address *address)
{
	return weft_siphash(net->key, address, sizeof *address) & ~(uint64_t)UINT16_MAX;
}

static uint32_t payload_max_of(struct leaf_net *net, const struct weft_net_address *to)
{
	uint64_t hash = hash_of(net, to), known;

	known = atomic_load_explicit(&net->mtu_cache[(hash >> 16) % LEAF_MTU_CACHE], memory_order_relaxed);
	return (known & ~(uint64_t)UINT16_MAX) == hash && known & UINT16_MAX ? (uint32_t)(known & UINT16_MAX)
									     : MEMBER_PAYLOAD_LEAST;
}

void weft__leaf_mtu_learn(struct leaf_port *port, const struct weft_rx_frame *frame, uint16_t room_bytes)
{
	struct leaf_net *net = port->net;
	struct weft_net_address to;
	uint64_t hash;

	if (frame->len_bytes != sizeof to || !room_bytes || room_bytes > MEMBER_PAYLOAD_MAX)
		return;
	memcpy(&to, frame->data, sizeof to);
	hash = hash_of(net, &to);
	atomic_store_explicit(&net->mtu_cache[(hash >> 16) % LEAF_MTU_CACHE], hash | room_bytes, memory_order_relaxed);
	for (uint32_t i = 0; i < port->route_count; i++) {
		struct weft_net_route *route = port->routes[i] ? &port->routes[i]->base : NULL;

		if (route && route->payload_max > room_bytes && memcmp(&route->to, &to, sizeof to) == 0)
			route->payload_max = room_bytes;
	}
}

/* ---- numbers ---- */

static int grow(struct leaf_port *port)
{
	uint32_t room = port->route_capacity ? port->route_capacity * 2 : ROUTES_FIRST;
	struct leaf_route **routes;
	uint16_t *free_ids;

	if (room > MEMBER_ROUTES_MAX)
		return weft_set_error(WEFT_ENOSPC, "member: a port has at most %u routes", MEMBER_ROUTES_MAX);
	routes = reallocarray(port->routes, room, sizeof *routes);
	port->routes = routes ? routes : port->routes;
	free_ids = reallocarray(port->free_ids, room, sizeof *free_ids);
	port->free_ids = free_ids ? free_ids : port->free_ids;
	if (!routes || !free_ids)
		return weft_set_error(WEFT_ENOMEM, "no memory for a route");
	port->route_capacity = room;
	return 0;
}

int weft__leaf_route_open(struct weft_net_port *base, const struct weft_net_address *to, struct weft_net_route **out)
{
	struct leaf_port *port = leaf_port_of(base);
	struct leaf_route *route;
	int rc = 0;

	if (!weft__ip_address_is_host(to))
		return weft_set_error(WEFT_EINVAL, "member: that is not an address to send to");
	if (port->queue)
		return weft__direct_route_open(port, to, out);
	route = calloc(1, sizeof *route);
	if (!route)
		return weft_set_error(WEFT_ENOMEM, "no memory for a route");
	if (!port->free_count && port->route_count == port->route_capacity)
		rc = grow(port);
	if (rc < 0) {
		free(route);
		return rc;
	}
	route->id = port->free_count ? port->free_ids[--port->free_count] : (uint16_t)port->route_count++;
	route->base = (struct weft_net_route){.port = base, .to = *to};
	weft__ip_address_localize(&route->base.to, &port->net->address);
	route->base.payload_max = payload_max_of(port->net, &route->base.to);
	port->routes[route->id] = route;
	*out = &route->base;
	return 0;
}

static bool is_direct(const struct weft_net_route *route)
{
	return route->port->rx != weft__leaf_rx;
}

static void close_route(struct weft_net_route **base)
{
	struct leaf_route *route = WEFT_CONTAINER_OF(*base, struct leaf_route, base);
	struct leaf_port *port = leaf_port_of(route->base.port);
	struct member_meta meta = {.kind = MEMBER_ROUTE_END, .route = route->id};

	/* Should the connection be full, the next route of this number ends it. */
	if (route->is_announced && port->line)
		(void)weft__member_put(port->line, NULL, meta, NULL, 0);
	port->routes[route->id] = NULL;
	port->free_ids[port->free_count++] = route->id;
	free(route);
	*base = NULL;
}

void weft__leaf_route_close(struct weft_net_route **route)
{
	if (is_direct(*route))
		(*route)->port->driver->route_close(route);
	else
		close_route(route);
}

void weft__leaf_route_from(struct weft_net_route *base, const struct weft_net_address *own)
{
	struct leaf_route *route = WEFT_CONTAINER_OF(base, struct leaf_route, base);

	if (is_direct(base)) {
		weft_net_route_from(base, own);
		return;
	}
	route->own = *own;
	route->is_announced = false;
}

/* The member opens its route anew when it is told again. */
void weft__leaf_route_refresh(struct weft_net_route *base)
{
	if (!is_direct(base))
		WEFT_CONTAINER_OF(base, struct leaf_route, base)->is_announced = false;
	else if (base->port->driver->route_refresh)
		base->port->driver->route_refresh(base);
}

bool weft__leaf_route_spread(struct weft_net_route *base, enum weft_net_spread how)
{
	struct leaf_route *route = WEFT_CONTAINER_OF(base, struct leaf_route, base);

	if (is_direct(base))
		return weft__direct_route_spread(base, how);
	route->spread = (uint8_t)how;
	route->is_announced = false;
	return how != WEFT_SPREAD_NONE;
}

void weft__leaf_routes_free(struct leaf_port *port)
{
	for (uint32_t i = 0; i < port->route_count; i++)
		free(port->routes[i]);
	free(port->routes);
	free(port->free_ids);
}
