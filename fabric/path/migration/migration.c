/* SPDX-License-Identifier: Apache-2.0 */
#include "path/migration/migration.h"

#include "path/receive/deliver.h"
#include "path/recovery/rtt.h"

#include <stdlib.h>
#include <sys/param.h>

/* Behind a firewall the socket gets nothing, and a system call in each poll would slow the relayed paths. */
#define TIMEOUTS_BEFORE_CHECK 3u
#define IDLE_SOCKET_SKIPS 63u

static uint64_t now_of(const struct weft__path *path)
{
	return weft_worker_renew_now(weft__path_port(path)->worker);
}

static uint64_t timeout_of(const struct weft__path *path)
{
	return weft__rtt_probe_ns(&path->recovery);
}

/* ---- routes ---- */

static unsigned int direct_count(const struct weft__path *path)
{
	return path->migration.direct ? WEFT__DIRECT_KINDS : 0;
}

static struct weft_net_address sender_address(const struct weft__path *path, const struct weft__path_probe *probe)
{
	return probe->kind == WEFT__DIRECT_SOCKET ? weft__direct_socket_address(&path->to, probe->port)
						  : weft__data_port_address(&probe->ip, probe->port);
}

/* Opens the route to the port that a probe or reply names. After a failure, the next one tries again. */
static void open_direct_route(struct weft__path *path, const struct weft__path_probe *probe)
{
	struct weft__port_migration *port = &weft__path_port(path)->migration;
	struct weft__direct_route *direct = &path->migration.direct[probe->kind];
	struct weft_net_address to = sender_address(path, probe);
	struct weft_net_port *net;

	if (direct->route || !direct->prober.own_port || !probe->port)
		return;
	net = port->socket->ports[probe->kind].port;
	if (net->driver->route_open(net, &to, &direct->route) < 0)
		return;
	if (probe->kind == WEFT__DIRECT_SOCKET) {
		weft_net_route_from(direct->route, &path->own);
		/* Both leave by the same NIC, and only the member is sure to be in that NIC's network namespace. */
		direct->route->payload_max = path->migration.relayed->payload_max;
	}
	if (probe->kind == WEFT__DIRECT_UDP)
		weft__data_route_set_interface(port->socket, direct->route);
	port->polled[probe->kind] = net;
	port->has_polled = true;
	if (port->is_armed)
		net->driver->arm(net, true);
}

/* Nothing is received at a flow's own port, so a peer that has restarted could not answer with a reset. NULL: use the flow. */
static struct weft_net_route *open_shared_route(struct weft__path *path, const struct weft__path_probe *probe)
{
	struct weft_net_port *net = weft__path_port(path)->net;
	struct weft_net_route *shared;

	if (probe->is_direct || probe->is_reply || !path->has_own_port ||
	    path->migration.direct[probe->kind].prober.state != WEFT__PROBER_CHECKING ||
	    net->driver->route_open(net, &path->to, &shared) < 0)
		return NULL;
	weft_net_route_from(shared, &path->own);
	return shared;
}

/* Fills in the probe's address. */
static void send_probe(struct weft__path *path, struct weft__path_probe *probe)
{
	struct weft__path_port *port = weft__path_port(path);
	struct weft_net_route *shared = open_shared_route(path, probe);
	struct weft_net_route *route = probe->is_direct ? path->migration.direct[probe->kind].route : shared ?: path->migration.relayed;
	struct weft_net_port *net = probe->is_direct ? port->migration.polled[probe->kind] : port->net;
	unsigned char bytes[WEFT__PAYLOAD_LEAST];
	struct weft_net_tx tx = {
		.route = route,
		.pieces = {{.data = bytes, .len_bytes = probe->kind ? WEFT__DATA_PROBE_BYTES : WEFT__KEEPALIVE_BYTES}},
		.piece_count = 1};

	if (!route)
		return;
	if (probe->port)
		probe->ip = port->migration.socket->ports[probe->kind].ip;
	/* A direct route that passes only small packets counts as blocked (as in RFC 9000, section 8.2.1). */
	if (probe->is_direct && !probe->is_reply)
		tx.pieces[0].len_bytes = MAX(MIN(route->payload_max, sizeof bytes), tx.pieces[0].len_bytes);
	weft__route_probe_write(path, probe, bytes, tx.pieces[0].len_bytes);
	(void)net->tx(net, &tx, 1);
	if (shared)
		net->driver->route_close(&shared);
}

static void send_round(struct weft__path *path, unsigned int kind)
{
	struct weft__direct_route *direct = &path->migration.direct[kind];

	for (int is_direct = 1; is_direct >= 0; is_direct--) {
		struct weft__path_probe probe = weft__prober_probe(&direct->prober, is_direct);

		probe.kind = (uint8_t)kind;
		send_probe(path, &probe);
	}
	if (!direct->route || direct->prober.state != WEFT__PROBER_BLOCKED || direct->prober.replies)
		return;
	if (kind == WEFT__DIRECT_RDMA) /* the peer may have replaced its queue pair */
		direct->route->port->driver->route_refresh(direct->route);
	else if (kind == WEFT__DIRECT_UDP) /* a driver reload changes the interface's index */
		weft__data_route_set_interface(weft__path_port(path)->migration.socket, direct->route);
}

static bool is_data_network(unsigned int kind)
{
	return kind != WEFT__DIRECT_SOCKET && kind != WEFT__ROUTE_RELAYED;
}

static void switch_route(struct weft__path *path, unsigned int kind)
{
	struct weft__path_port *port = weft__path_port(path);
	struct weft__path_migration *migration = &path->migration;

	path->route = kind == WEFT__ROUTE_RELAYED ? migration->relayed : migration->direct[kind].route;
	path->net = kind == WEFT__ROUTE_RELAYED ? port->net : port->migration.polled[kind];
	path->recovery.timing = path->net->driver->timing; /* a socket wants fewer ACKs than a shared NIC */
	weft__ack_adapt_timeout(path);
	path->ack.extra_threshold = 0;
	path->fast.is_clear = false;
	if (is_data_network(kind) || is_data_network(migration->kind)) {
		weft__recovery_restart(&path->recovery, now_of(path), path->route->payload_max);
		weft__mtu_init(&path->recovery.mtu, path->net->payload_least ?: WEFT__PAYLOAD_LEAST);
	}
	port->migration.path_counts[migration->kind]--;
	port->migration.path_counts[kind]++;
	migration->kind = (uint8_t)kind;
	path->recovery.probes = 0; /* the backoff belongs to the old route */
	weft__path_schedule(path);
}

/* Acts on what the prober of that kind has decided. */
static void follow_prober(struct weft__path *path, unsigned int kind, bool has_new_round)
{
	struct weft__path_migration *migration = &path->migration;
	struct weft_net_route *socket = migration->direct[WEFT__DIRECT_SOCKET].route;
	unsigned int fastest = WEFT__ROUTE_RELAYED;
	uint64_t due_ns = UINT64_MAX;

	for (unsigned int i = 0; i < WEFT__DIRECT_KINDS; i++) {
		if (migration->direct[i].route && weft__prober_is_direct(&migration->direct[i].prober))
			fastest = i;
		due_ns = MIN(due_ns, migration->direct[i].prober.due_ns);
	}
	if (socket)
		socket->payload_max = MIN(socket->payload_max, migration->relayed->payload_max);
	if (fastest != migration->kind)
		switch_route(path, fastest);
	if (has_new_round)
		send_round(path, kind);
	if (due_ns == UINT64_MAX)
		weft_timer_cancel(weft__path_port(path)->worker, &migration->timer);
	else
		weft_timer_set(weft__path_port(path)->worker, &migration->timer, due_ns);
}

bool weft__migration_is_direct_from(const struct weft__path *path, const struct weft_net_address *from)
{
	for (unsigned int kind = direct_count(path); kind-- > 0;)
		if (path->migration.direct[kind].route && weft_net_is_from(path->migration.direct[kind].route, from))
			return true;
	return false;
}

void weft__migration_close_routes(struct weft__path *path)
{
	struct weft__path_migration *migration = &path->migration;

	weft__path_port(path)->migration.path_counts[migration->kind]--;
	for (unsigned int kind = 0; kind < direct_count(path); kind++)
		if (migration->direct[kind].route)
			migration->direct[kind].route->port->driver->route_close(&migration->direct[kind].route);
	weft__path_port(path)->net->driver->route_close(&migration->relayed);
	free(migration->direct);
	migration->direct = NULL;
	path->route = NULL;
}

/* ---- events of a path ---- */

static bool is_peer_a_leaf(const struct weft__path *path)
{
	return weft__runner_steer(path->peer_steer);
}

static void start(struct weft__path *path)
{
	const struct weft__direct_socket *socket = weft__path_port(path)->migration.socket;

	/* A leaf's data ports wait for its socket, whose heartbeats fence them all. */
	if (!socket || (socket->state != WEFT__SOCKET_OPEN && !socket->is_data_worker) || !is_peer_a_leaf(path))
		return;
	for (unsigned int kind = 0; kind < direct_count(path); kind++)
		if (socket->ports[kind].port && !path->migration.direct[kind].prober.own_port &&
		    path->peer_features & (kind ? WEFT__FEATURE_DATA_NETWORKS : WEFT__FEATURE_MIGRATION))
			follow_prober(path, kind,
				      weft__prober_start(&path->migration.direct[kind].prober,
							 socket->ports[kind].number, now_of(path), timeout_of(path)));
}

static void on_timer(struct weft_timer *timer, void *user)
{
	struct weft__path *path = user;

	(void)timer;
	for (unsigned int kind = 0; kind < WEFT__DIRECT_KINDS; kind++)
		follow_prober(path, kind, weft__prober_on_timer(&path->migration.direct[kind].prober, now_of(path)));
}

void weft__migration_begin(struct weft__path *path)
{
	path->migration.relayed = path->route;
	path->net = weft__path_port(path)->net;
	weft__ack_adapt_timeout(path);
	weft__flow_begin(path);
	path->migration.reported_ns = weft_worker_now(weft__path_port(path)->worker);
	path->migration.kind = WEFT__ROUTE_RELAYED;
	weft__path_port(path)->migration.path_counts[WEFT__ROUTE_RELAYED]++;
	if (weft__path_port(path)->migration.socket)
		path->migration.direct = calloc(WEFT__DIRECT_KINDS, sizeof *path->migration.direct);
	for (unsigned int kind = 0; kind < direct_count(path); kind++)
		weft__prober_init(&path->migration.direct[kind].prober);
	weft_timer_init(&path->migration.timer, on_timer, path);
	start(path);
}

/*
 * A peer that is descheduled misses a PTO or two, and a round of probes costs both hosts dozens of system calls. So a quiet path
 * waits. With larger packets it cannot, or the MTU search would take a blocked route for a narrow one.
 */
void weft__migration_on_timeout(struct weft__path *path)
{
	if (path->recovery.probes >= TIMEOUTS_BEFORE_CHECK || path->recovery.bytes_in_flight > WEFT__ALWAYS_FITS)
		weft__migration_check(path);
}

void weft__migration_check(struct weft__path *path)
{
	/* All at once, since the next fastest route may have failed too. */
	for (unsigned int kind = 0; kind < direct_count(path); kind++)
		if (path->migration.direct[kind].route)
			follow_prober(path, kind,
				      weft__prober_on_timeout(&path->migration.direct[kind].prober, now_of(path),
							      timeout_of(path)));
}

static bool has_expected_source(const struct weft__path *path, const struct weft__path_probe *probe,
				const struct weft_net_rx *packet)
{
	struct weft_net_address direct;

	if (probe->is_direct != weft__path_port(path)->migration.is_burst_direct)
		return false;
	if (!probe->is_direct)
		return weft__flow_is_relayed_from(path, &packet->from);
	direct = sender_address(path, probe);
	return probe->kind == weft__path_port(path)->migration.burst_kind &&
	       memcmp(&direct, &packet->from, sizeof direct) == 0;
}

bool weft__migration_on_probe(struct weft__path_port *port, const struct weft_net_rx *packet)
{
	struct weft__keepalive message;
	struct weft__path_probe probe;
	uint16_t own_port = 0;
	struct weft__path *path;

	if (!weft__route_probe_read(packet, &message, &probe))
		return false;
	path = weft__path_by_id(port, message.path);
	if (!path || path->state == WEFT__PATH_ENDED || !weft__keepalive_is_authentic(path, &message) ||
	    !has_expected_source(path, &probe, packet))
		return false;
	if (path->migration.direct) {
		struct weft__prober *prober = &path->migration.direct[probe.kind].prober;

		open_direct_route(path, &probe);
		follow_prober(path, probe.kind, weft__prober_receive(prober, &probe, now_of(path), timeout_of(path)));
		own_port = prober->own_port;
	}
	if (!probe.is_reply && (path->migration.direct || !probe.is_direct))
		send_probe(path, &(struct weft__path_probe){.round = probe.round,
							    .port = own_port,
							    .kind = probe.kind,
							    .is_reply = true,
							    .is_direct = probe.is_direct});
	return true;
}

/* ---- ports ---- */

static void on_socket_open(void *user)
{
	struct weft__path_port *port = user;

	WEFT_LIST_FOR_EACH(at, &port->paths) {
		struct weft__path *path = WEFT_CONTAINER_OF(at, struct weft__path, in_port);

		if (path->state == WEFT__PATH_UP)
			start(path);
	}
}

void weft__migration_port_open(struct weft__path_port *port)
{
	port->migration.socket = weft__direct_socket_of(port->net);
	if (!port->migration.socket)
		return;
	port->migration.socket->on_open = on_socket_open;
	port->migration.socket->user = port;
}

void weft__migration_port_close(struct weft__path_port *port)
{
	if (port->migration.socket)
		port->migration.socket->on_open = NULL;
}

void weft__migration_arm(struct weft__path_port *port, bool on)
{
	struct weft__port_migration *migration = &port->migration;

	migration->is_armed = on;
	for (unsigned int kind = 0; migration->has_polled && kind < WEFT__DIRECT_KINDS; kind++) {
		migration->skips_left[kind] = 0;
		if (migration->polled[kind])
			migration->polled[kind]->driver->arm(migration->polled[kind], on);
	}
}

static unsigned int poll_direct(struct weft__path_port *port, unsigned int kind)
{
	struct weft__port_migration *migration = &port->migration;
	struct weft_net_port *net = migration->polled[kind];
	unsigned int count;

	if (!net)
		return 0;
	if (!migration->path_counts[kind] && migration->skips_left[kind]) {
		migration->skips_left[kind]--;
		return 0;
	}
	if (net->reap_due)
		net->reap(net);
	count = net->rx(net, port->rx.packets, WEFT__NET_BURST);
	migration->skips_left[kind] = count || kind == WEFT__DIRECT_RDMA ? 0 : IDLE_SOCKET_SKIPS;
	return count;
}

/* Shared memory comes first, since polling it needs no system call. After a burst the next port does, so that none starves. */
__attribute__((noinline)) unsigned int weft__migration_rx(struct weft__path_port *port)
{
	struct weft__port_migration *migration = &port->migration;
	unsigned int count = 0;

	for (unsigned int i = 0; i <= WEFT__ROUTE_RELAYED && !count; i++) {
		migration->burst_kind = migration->next_kind;
		migration->next_kind = (migration->next_kind + 1) % (WEFT__ROUTE_RELAYED + 1);
		count = migration->burst_kind == WEFT__ROUTE_RELAYED
				? port->net->rx(port->net, port->rx.packets, WEFT__NET_BURST)
				: poll_direct(port, migration->burst_kind);
	}
	if (!count)
		migration->next_kind = WEFT__ROUTE_RELAYED;
	migration->is_burst_direct = count && migration->burst_kind != WEFT__ROUTE_RELAYED;
	return count;
}
