/* SPDX-License-Identifier: Apache-2.0 */
#include "path/flow.h"

#include "path/path_private.h"
#include "path/transmit/control_frames.h"

#include <string.h>
#include <sys/param.h>

#define NO_PING 0u                     /* a test never comes first */
#define RECENT_TIMEOUTS 8u             /* an older test says nothing about the present silence */
#define REFRESH_NS UINT64_C(100000000) /* without an ACK, beyond two round trips, until the route is refreshed */
#define FAILURES_MAX 2u                /* one can be ordinary packet loss */

static bool accepts_any_port(struct weft_net_port *listener, const struct weft_net_address *peer)
{
	const struct weft_net_driver *driver = listener->driver;
	struct weft_net_address host;
	struct weft_net_route *route;
	bool accepts;

	if (!(driver->caps & WEFT_NET_OWNS) || !driver->host || driver->route_open(listener, peer, &route) < 0)
		return false;
	driver->host(peer, &host);
	accepts = weft_net_is_from(route, &host);
	driver->route_close(&route);
	return accepts;
}

uint64_t weft__flow_features(struct weft_net_port *listener, const struct weft_net_address *peer)
{
	return WEFT__FEATURES | (accepts_any_port(listener, peer) ? WEFT__FEATURE_RSS : 0);
}

/* A peer with a socket of its own has its own flows already, and a stateful firewall may let it hear only our shared port. */
static bool may_vary_ports(const struct weft__path *path)
{
	const struct weft_net_port *net = weft__path_port(path)->net;

	if (!net->driver->host)
		return false;
	return path->peer_features & WEFT__FEATURE_RSS ||
	       (path->peer_features & WEFT__FEATURE_SOURCE_PORTS && path->peer_steer >= WEFT_NET_LEAF_STRIDE &&
		(net->steer >= WEFT_NET_LEAF_STRIDE || net->driver->caps & WEFT_NET_OWNS));
}

static bool may_peer_vary_ports(const struct weft__path *path)
{
	const struct weft_net_port *net = weft__path_port(path)->net;

	return path->peer_features & WEFT__FEATURE_SOURCE_PORTS && net->steer >= WEFT_NET_LEAF_STRIDE &&
	       net->driver->host;
}

static bool spread(struct weft__path *path, enum weft_net_spread how)
{
	const struct weft_net_driver *driver = weft__path_port(path)->net->driver;

	return driver->size > offsetof(struct weft_net_driver, route_spread) && driver->route_spread &&
	       driver->route_spread(path->migration.relayed, how);
}

/* Without encryption, only the settings may make the host open further ports. */
void weft__flow_begin(struct weft__path *path)
{
	path->flow = (struct weft__path_flow){.ping_number = NO_PING};
	if (may_vary_ports(path) && !weft__path_port(path)->net->driver->is_loopback(&path->to))
		path->has_own_port = spread(path, path->keys ? WEFT_SPREAD_ANY : WEFT_SPREAD_UNBOUND);
}

static bool is_peer_host(const struct weft__path *path, const struct weft_net_address *address)
{
	const struct weft_net_driver *driver = weft__path_port(path)->net->driver;
	struct weft_net_address host, peer_host;

	driver->host(address, &host);
	driver->host(&path->to, &peer_host);
	return memcmp(&host, &peer_host, sizeof host) == 0;
}

bool weft__flow_is_relayed_from(const struct weft__path *path, const struct weft_net_address *from)
{
	return weft_net_is_from(path->migration.relayed, from) ||
	       (may_peer_vary_ports(path) && is_peer_host(path, from));
}

__attribute__((noinline)) bool weft__flow_accept_source(struct weft__path *path, const struct weft_net_rx *packet)
{
	struct weft__path_port *port = weft__path_port(path);

	if (port->flow.path_id == path->id && memcmp(&packet->from, &port->flow.source, sizeof packet->from) == 0)
		return true;
	if (memcmp(&packet->from, &path->to, sizeof packet->from) == 0) {
		if (packet->len_bytes == WEFT__PACKET_HEADER + WEFT__FRAME_HEADER && path->has_own_port &&
		    path->state == WEFT__PATH_UP) {
			path->flow.owes_ack = true;
			weft__path_wake_by(path, weft_worker_now(port->worker));
		}
		return true;
	}
	if (!weft__flow_is_relayed_from(path, &packet->from) && !weft__migration_is_direct_from(path, &packet->from))
		return false;
	port->flow = (struct weft__port_flow){.path_id = path->id, .source = packet->from};
	return true;
}

static void send_from_shared_port(struct weft__path *path, void (*send)(struct weft__path *path))
{
	struct weft_net_port *net = weft__path_port(path)->net;
	struct weft_net_route *shared;

	if (net->driver->route_open(net, &path->to, &shared) < 0)
		return;
	weft_net_route_from(shared, &path->own);
	path->route = shared;
	send(path);
	path->route = path->migration.relayed;
	net->driver->route_close(&shared);
}

/* It tests whether the flow is blocked. It also gets the reset of a peer that has restarted, which answers to the source port. */
static void send_ping(struct weft__path *path)
{
	uint64_t number = path->recovery.next_number;

	if (weft__path_ping_once(path))
		path->flow.ping_number = number;
}

static bool is_recently_tested(const struct weft__path *path)
{
	return weft_worker_now(weft__path_port(path)->worker) - path->flow.tested_ns <
	       RECENT_TIMEOUTS * weft__recovery_probe_ns(&path->recovery);
}

/*
 * Our own flow may be blocked too. If we only acknowledge, it takes a PING on it to find that out. Where the member gives us no
 * port, the peer takes that PING for a test, so it must not be repeated at once.
 */
static void answer_test(struct weft__path *path)
{
	bool is_due = path->flow.owes_ack && path->state == WEFT__PATH_UP && path->ack.received.count;

	path->flow.owes_ack = false;
	if (!is_due)
		return;
	if (!path->ack.pending)
		path->ack.pending = 1;
	send_from_shared_port(path, weft__path_acknowledge);
	if (path->recovery.packets_in_flight || is_recently_tested(path))
		return;
	path->flow = (struct weft__path_flow){.tested_ns = weft_worker_now(weft__path_port(path)->worker),
					      .ping_number = NO_PING};
	weft__path_request_ack(path);
}

static void fall_back(struct weft__path *path)
{
	struct weft__path_port *port = weft__path_port(path);
	char text[WEFT_NET_TEXT_MAX];

	(void)spread(path, WEFT_SPREAD_NONE);
	path->has_own_port = false;
	port->net->driver->address_write(&path->to, text);
	weft_log(
		WEFT_LOG_INFO, "path",
		"peer at %s receives only from the shared port action the path uses it; to spread traffic over bonds and "
		"equal routes, let firewalls accept any source port",
		text);
}

static bool covers(const struct weft__ack *ack, uint64_t number)
{
	for (unsigned int i = 0; i < ack->range_count; i++)
		if (ack->ranges[i].first <= number && number <= ack->ranges[i].last)
			return true;
	return false;
}

void weft__flow_on_ack(struct weft__path_flow *flow, const struct weft__ack *ack)
{
	if (flow->ping_number == NO_PING)
		return;
	flow->is_shared_acked |= covers(ack, flow->ping_number);
	flow->is_own_acked |= covers(ack, (uint64_t)flow->ping_number + 1);
}

static void test_flow(struct weft__path *path)
{
	struct weft__path_flow *flow = &path->flow;
	bool has_failed = is_recently_tested(path) && flow->is_shared_acked && !flow->is_own_acked;

	flow->tested_ns = weft_worker_now(weft__path_port(path)->worker);
	flow->failures = has_failed ? flow->failures + 1 : 0;
	flow->ping_number = NO_PING;
	flow->is_shared_acked = flow->is_own_acked = false;
	if (flow->failures == FAILURES_MAX) {
		fall_back(path);
		return;
	}
	send_from_shared_port(path, send_ping);
	/* The probe cannot serve for comparison: it may be lost for its length. */
	if (flow->ping_number != NO_PING && !weft__path_ping_once(path))
		flow->ping_number = NO_PING;
}

/* Each packet postpones the probe timeout, so a path that keeps sending may never have one. */
static bool is_ack_overdue(const struct weft__path *path)
{
	const struct weft__sent *oldest = weft__sent_oldest(&path->recovery.sent);

	return oldest && weft__path_port(path)->rx.polled_ns >=
				 MAX(oldest->sent_ns, path->flow.tested_ns) + weft__recovery_probe_ns(&path->recovery);
}

/* The peer's address may resolve differently after a restart or a reset of its NIC, even while its packets arrive. */
static void refresh_route(struct weft__path *path, uint64_t now_ns)
{
	const struct weft_net_driver *driver = weft__path_port(path)->net->driver;
	const struct weft__sent *oldest = weft__sent_oldest(&path->recovery.sent);

	if (!oldest ||
	    now_ns < MAX(oldest->sent_ns, path->lifecycle.refresh_ns) + REFRESH_NS + 2 * path->recovery.smoothed_rtt_ns)
		return;
	path->lifecycle.refresh_ns = now_ns;
	if (driver->size > offsetof(struct weft_net_driver, route_refresh) && driver->route_refresh)
		driver->route_refresh(path->migration.relayed);
}

void weft__flow_on_timer(struct weft__path *path)
{
	refresh_route(path, weft_worker_now(weft__path_port(path)->worker));
	if (!path->has_own_port || path->route != path->migration.relayed)
		return;
	answer_test(path);
	if (is_ack_overdue(path))
		test_flow(path);
}
