/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The direct socket of a leaf's port (weft_internal/direct_socket.h): asking the member for it, and fencing it when the member
 * stays away.
 */
#include "ip/address.h"
#include "member/leaf.h"
#include "shm/handover.h"
#include "udp/handover.h"

#include <weft/errors.h>
#include <weft/log.h>

#define RETRY_NS UINT64_C(2000000000)
/*
 * Only the member tells a leaf of revocations and of its host's removal. So the socket stops when the member, whether dead or hung,
 * has missed a minute of heartbeats. They are counted, so that a stall of this process is not held against the member.
 */
#define HEARTBEAT_NS UINT64_C(10000000000)
#define FENCE_HEARTBEATS 6u

static void set_timer(struct leaf_port *port, uint64_t after_ns)
{
	weft_timer_set(port->worker, &port->socket.timer, weft_worker_renew_now(port->worker) + after_ns);
}

/* ---- fencing ---- */

static unsigned int drop_tx(struct weft_net_port *base, const struct weft_net_tx *packets, unsigned int count)
{
	(void)base;
	(void)packets;
	return count;
}

/* The socket is still read, or it would keep the worker awake. */
static unsigned int drop_rx(struct weft_net_port *base, struct weft_net_rx *packets, unsigned int max)
{
	const struct leaf_unfenced *unfenced = base->user;

	(void)unfenced->rx(base, packets, max);
	return 0;
}

static void fence(struct leaf_port *port)
{
	atomic_store_explicit(&port->net->is_fenced, true, memory_order_relaxed);
	for (unsigned int kind = 0; kind < WEFT__DIRECT_KINDS; kind++) {
		struct weft_net_port *direct = port->socket.shown.ports[kind].port;

		if (!direct || direct->tx == drop_tx)
			continue;
		port->socket.unfenced[kind] = (struct leaf_unfenced){direct->tx, direct->rx};
		direct->user = &port->socket.unfenced[kind];
		direct->tx = drop_tx;
		direct->rx = drop_rx;
	}
}

/* The member answers an announcement with its own. */
static void send_heartbeat(struct leaf_port *port)
{
	if (port->socket.missed_heartbeats++ == FENCE_HEARTBEATS) {
		fence(port);
		weft_log(
			WEFT_LOG_WARN, "member",
			"the shared network has been silent for a minute: %s action direct paths stop until it is back",
			port->net->member + 1);
	}
	if (port->line)
		(void)weft__member_announce(port->line, MEMBER_FEATURE_BURSTS);
	set_timer(port, HEARTBEAT_NS);
}

void weft__leaf_socket_on_heartbeat(struct leaf_port *port)
{
	struct leaf_socket *socket = &port->socket;

	for (unsigned int kind = 0; kind < WEFT__DIRECT_KINDS; kind++) {
		struct weft_net_port *direct = socket->shown.ports[kind].port;

		if (direct && direct->tx == drop_tx) {
			direct->tx = socket->unfenced[kind].tx;
			direct->rx = socket->unfenced[kind].rx;
		}
	}
	socket->missed_heartbeats = 0;
	atomic_store_explicit(&port->net->is_fenced, false, memory_order_relaxed);
}

/* ---- asking ---- */

static int adopt(struct leaf_port *port, int fd)
{
	struct weft__direct_port *socket = &port->socket.shown.ports[WEFT__DIRECT_SOCKET];
	struct weft_error_scope scope;
	int rc;

	weft_error_scope_begin(&scope);
	rc = weft__udp_adopt(fd, port->worker, &socket->port, &socket->number);
	weft_error_scope_end(&scope, 0);
	if (rc < 0)
		return rc;
	socket->port->payload_least = port->base.payload_least;
	return 0;
}

static void on_answer(void *user, int fd, const struct weft_hello *note)
{
	struct leaf_port *port = user;
	struct weft__direct_socket *shown = &port->socket.shown;
	int rc = fd < 0 ? fd : adopt(port, fd);

	if (note->len_bytes >= sizeof shown->range)
		memcpy(&shown->range, note->bytes, sizeof shown->range);
	shown->state = rc == 0                  ? WEFT__SOCKET_OPEN
		       : rc == -WEFT_ENOTSUP    ? WEFT__SOCKET_NOT_OFFERED
		       : rc == -WEFT_EADDRINUSE ? WEFT__SOCKET_NO_PORT
						: WEFT__SOCKET_FAILED;
	if (shown->state != WEFT__SOCKET_NOT_OFFERED)
		set_timer(port, shown->state == WEFT__SOCKET_OPEN ? HEARTBEAT_NS : RETRY_NS);
	if (shown->state == WEFT__SOCKET_OPEN)
		weft__leaf_socket_on_port(port);
}

static void ask(struct leaf_port *port)
{
	shm_handover_await(port->line, on_answer);
	if (!weft__member_announce(port->line, MEMBER_FEATURE_BURSTS | MEMBER_FEATURE_SOCKET))
		set_timer(port, RETRY_NS);
}

static void on_timer(struct weft_timer *timer, void *user)
{
	struct leaf_port *port = user;

	(void)timer;
	if (port->socket.shown.state == WEFT__SOCKET_OPEN)
		send_heartbeat(port);
	else if (port->line)
		ask(port);
	weft__member_turn(port->shm);
}

/* ---- events of the port ---- */

void weft__leaf_socket_init(struct leaf_port *port)
{
	weft_timer_init(&port->socket.timer, on_timer, port);
}

void weft__leaf_socket_connected(struct leaf_port *port)
{
	if (port->socket.shown.state == WEFT__SOCKET_OPEN) {
		(void)weft__member_announce(port->line, MEMBER_FEATURE_BURSTS);
		return;
	}
	weft_timer_cancel(port->worker, &port->socket.timer);
	port->socket.shown.state = WEFT__SOCKET_UNANSWERED;
	ask(port);
}

void weft__leaf_socket_on_port(struct leaf_port *port)
{
	if (port->socket.missed_heartbeats > FENCE_HEARTBEATS)
		fence(port);
	if (port->socket.shown.on_open)
		port->socket.shown.on_open(port->socket.shown.user);
}

void weft__leaf_socket_close(struct leaf_port *port)
{
	if (weft_timer_is_set(&port->socket.timer))
		weft_timer_cancel(port->worker, &port->socket.timer);
	for (unsigned int kind = 0; kind < WEFT__DIRECT_KINDS; kind++) {
		struct weft_net_port **direct = &port->socket.shown.ports[kind].port;

		if (*direct) {
			const struct weft_net_driver *driver = (*direct)->driver;
			struct weft_net *net = (*direct)->net;

			driver->port_close(direct);
			driver->close(&net);
		}
	}
}

struct weft__direct_socket *weft__direct_socket_of(struct weft_net_port *port)
{
	return port->driver->route_open == weft__leaf_route_open ? &leaf_port_of(port)->socket.shown : NULL;
}

struct weft_net_address weft__direct_socket_address(const struct weft_net_address *shared, uint16_t number)
{
	struct weft_net_address address = *shared;

	weft__ip_address_set_port(&address, number);
	return address;
}
