/* SPDX-License-Identifier: Apache-2.0 */
#include "path/migration/migration.h"

#include "path/receive/deliver.h"
#include "path/recovery/rtt.h"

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

/* Without memory, the next round tries again. */
static void open_direct_route(struct weft__path *path)
{
	struct weft__path_port *port = weft__path_port(path);
	struct weft__path_migration *migration = &path->migration;
	struct weft_net_address to;
	struct weft_net_port *socket;

	if (migration->direct || !migration->prober.own_port || !migration->prober.peer_port)
		return;
	socket = port->migration.socket->port;
	to = weft__direct_socket_address(&path->to, migration->prober.peer_port);
	if (socket->driver->route_open(socket, &to, &migration->direct) < 0)
		return;
	weft_net_route_from(migration->direct, &path->own);
	/* Both leave by the same NIC, and only the member is sure to be in that NIC's network namespace. */
	migration->direct->payload_max = migration->relayed->payload_max;
	port->migration.polled = socket;
	if (port->migration.is_armed)
		socket->driver->arm(socket, true);
}

/* Nothing is received at a flow's own port, so a peer that has restarted could not answer with a reset. NULL: use the flow. */
static struct weft_net_route *open_shared_route(struct weft__path *path, const struct weft__path_probe *probe)
{
	struct weft_net_port *net = weft__path_port(path)->net;
	struct weft_net_route *shared;

	if (probe->is_direct || probe->is_reply || !path->has_own_port ||
	    path->migration.prober.state != WEFT__PROBER_CHECKING ||
	    net->driver->route_open(net, &path->to, &shared) < 0)
		return NULL;
	weft_net_route_from(shared, &path->own);
	return shared;
}

static void send_probe(struct weft__path *path, const struct weft__path_probe *probe)
{
	struct weft_net_route *shared = open_shared_route(path, probe);
	struct weft_net_route *route = probe->is_direct ? path->migration.direct : shared ?: path->migration.relayed;
	struct weft_net_port *net = probe->is_direct ? weft__path_port(path)->migration.polled
						     : weft__path_port(path)->net;
	unsigned char bytes[WEFT__PAYLOAD_LEAST];
	struct weft_net_tx tx = {.route = route,
				 .pieces = {{.data = bytes, .len_bytes = WEFT__KEEPALIVE_BYTES}},
				 .piece_count = 1};

	if (!route)
		return;
	/* A direct route that passes only small packets counts as blocked (as in RFC 9000, section 8.2.1). */
	if (probe->is_direct && !probe->is_reply)
		tx.pieces[0].len_bytes = MAX(MIN(route->payload_max, sizeof bytes), WEFT__KEEPALIVE_BYTES);
	weft__route_probe_write(path, probe, bytes, tx.pieces[0].len_bytes);
	(void)net->tx(net, &tx, 1);
	if (shared)
		net->driver->route_close(&shared);
}

/* Acts on what the prober has decided. */
static void follow_prober(struct weft__path *path, bool has_new_round)
{
	struct weft__path_port *port = weft__path_port(path);
	struct weft__path_migration *migration = &path->migration;
	bool is_direct = migration->direct && weft__prober_is_direct(&migration->prober);

	if (is_direct != (path->route == migration->direct)) {
		path->route = is_direct ? migration->direct : migration->relayed;
		path->net = is_direct ? port->migration.polled : port->net;
		path->recovery.timing = path->net->driver->timing; /* a socket wants fewer ACKs than a shared NIC */
		weft__ack_adapt_timeout(path);
		path->ack.extra_threshold = 0;
		path->fast.is_clear = false;
		port->migration.direct_count += is_direct ? 1 : -1;
	}
	open_direct_route(path);
	if (migration->direct)
		migration->direct->payload_max = MIN(migration->direct->payload_max, migration->relayed->payload_max);
	for (int direct = 1; has_new_round && direct >= 0; direct--) {
		struct weft__path_probe probe = weft__prober_probe(&migration->prober, direct);

		send_probe(path, &probe);
	}
	if (migration->prober.due_ns == UINT64_MAX)
		weft_timer_cancel(port->worker, &migration->timer);
	else
		weft_timer_set(port->worker, &migration->timer, migration->prober.due_ns);
}

void weft__migration_close_routes(struct weft__path *path)
{
	struct weft__path_migration *migration = &path->migration;

	weft__path_port(path)->migration.direct_count -= path->route == migration->direct;
	if (migration->direct)
		migration->direct->port->driver->route_close(&migration->direct);
	weft__path_port(path)->net->driver->route_close(&migration->relayed);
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

	if (socket && socket->state == WEFT__SOCKET_OPEN && is_peer_a_leaf(path) &&
	    path->peer_features & WEFT__FEATURE_MIGRATION)
		follow_prober(path, weft__prober_start(&path->migration.prober, socket->number, now_of(path),
						       timeout_of(path)));
}

static void on_timer(struct weft_timer *timer, void *user)
{
	struct weft__path *path = user;

	(void)timer;
	follow_prober(path, weft__prober_on_timer(&path->migration.prober, now_of(path)));
}

void weft__migration_begin(struct weft__path *path)
{
	path->migration.relayed = path->route;
	path->net = weft__path_port(path)->net;
	weft__ack_adapt_timeout(path);
	weft__flow_begin(path);
	path->migration.reported_ns = weft_worker_now(weft__path_port(path)->worker);
	weft__prober_init(&path->migration.prober);
	weft_timer_init(&path->migration.timer, on_timer, path);
	start(path);
}

/*
 * A peer that is descheduled misses a PTO or two, and a round of probes costs both hosts dozens of system calls. So a quiet path
 * waits. With larger packets it cannot, or the MTU search would take a blocked route for a narrow one.
 */
void weft__migration_on_timeout(struct weft__path *path)
{
	if (path->migration.direct &&
	    (path->recovery.probes >= TIMEOUTS_BEFORE_CHECK || path->recovery.bytes_in_flight > WEFT__ALWAYS_FITS))
		follow_prober(path, weft__prober_on_timeout(&path->migration.prober, now_of(path), timeout_of(path)));
}

static bool has_expected_source(const struct weft__path *path, const struct weft__path_probe *probe,
				const struct weft_net_rx *packet)
{
	struct weft_net_address direct;

	if (probe->is_direct != weft__path_port(path)->migration.is_burst_direct)
		return false;
	if (!probe->is_direct)
		return weft__flow_is_relayed_from(path, &packet->from);
	direct = weft__direct_socket_address(&path->to, probe->port);
	return memcmp(&direct, &packet->from, sizeof direct) == 0;
}

bool weft__migration_on_probe(struct weft__path_port *port, const struct weft_net_rx *packet)
{
	struct weft__keepalive message;
	struct weft__path_probe probe;
	struct weft__path *path;

	if (!weft__route_probe_read(packet, &message, &probe))
		return false;
	path = weft__path_by_id(port, message.path);
	if (!path || path->state == WEFT__PATH_ENDED || !weft__keepalive_is_authentic(path, &message) ||
	    !has_expected_source(path, &probe, packet))
		return false;
	follow_prober(path, weft__prober_receive(&path->migration.prober, &probe, now_of(path), timeout_of(path)));
	if (!probe.is_reply)
		send_probe(path, &(struct weft__path_probe){.round = probe.round,
							    .port = path->migration.prober.own_port,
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
	migration->skips_left = 0;
	if (migration->polled)
		migration->polled->driver->arm(migration->polled, on);
}

static unsigned int poll_socket(struct weft__path_port *port)
{
	struct weft__port_migration *migration = &port->migration;
	unsigned int count;

	if (!migration->direct_count && migration->skips_left) {
		migration->skips_left--;
		return 0;
	}
	count = migration->polled->rx(migration->polled, port->rx.packets, WEFT__NET_BURST);
	migration->skips_left = count ? 0 : IDLE_SOCKET_SKIPS;
	return count;
}

/* Shared memory comes first, since polling it needs no system call; but not twice in a row, so that neither starves. */
__attribute__((noinline)) unsigned int weft__migration_rx(struct weft__path_port *port)
{
	struct weft__port_migration *migration = &port->migration;
	bool is_socket_first = migration->was_burst_relayed;
	unsigned int relayed = is_socket_first ? 0 : port->net->rx(port->net, port->rx.packets, WEFT__NET_BURST);
	unsigned int direct = relayed ? 0 : poll_socket(port);

	if (is_socket_first && !direct)
		relayed = port->net->rx(port->net, port->rx.packets, WEFT__NET_BURST);
	migration->was_burst_relayed = relayed;
	migration->is_burst_direct = direct;
	return relayed + direct;
}
