/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Finds out why a path that could be direct, or on a data network, is not, if an operator can change that.
 */
#include "path/path_private.h"

#define INTERVAL_NS UINT64_C(1000000000) /* also after the path has begun, when its socket may still be on its way */
#define ROUTE_CHECK_SKIPS 30u

static enum weft__relay_cause data_cause_of(const struct weft__path *path, const struct weft__direct_socket *socket)
{
	const struct weft__prober *prober = &path->migration.direct[socket->fastest].prober;

	if (socket->fastest == WEFT__DIRECT_SOCKET)
		return WEFT__RELAY_NO_CAUSE;
	if (!socket->ports[socket->fastest].port)
		return WEFT__DATA_NOT_OPEN;
	if (!(path->peer_features & WEFT__FEATURE_DATA_NETWORKS) ||
	    (prober->own_port && prober->state == WEFT__PROBER_IDLE))
		return WEFT__DATA_PEER_LACKS;
	return weft__prober_stays_blocked(prober) ? WEFT__DATA_BLOCKED : WEFT__RELAY_NO_CAUSE;
}

static enum weft__relay_cause cause_of(const struct weft__path *path, const struct weft__direct_socket *socket)
{
	const struct weft__prober *prober = &path->migration.direct[WEFT__DIRECT_SOCKET].prober;

	if (path->migration.kind != WEFT__ROUTE_RELAYED)
		return WEFT__RELAY_NO_CAUSE;
	switch (socket->state) {
	case WEFT__SOCKET_OPEN:
		if (!(path->peer_features & WEFT__FEATURE_MIGRATION))
			return WEFT__RELAY_OLD_PEER;
		return weft__prober_stays_blocked(prober) ? WEFT__RELAY_BLOCKED : WEFT__RELAY_NO_CAUSE;
	case WEFT__SOCKET_NO_PORT:
		return WEFT__RELAY_NO_PORT;
	case WEFT__SOCKET_FAILED:
		return WEFT__RELAY_NO_DESCRIPTOR;
	case WEFT__SOCKET_UNANSWERED:
		return prober->peer_port ? WEFT__RELAY_OLD_MEMBER : WEFT__RELAY_NO_CAUSE;
	case WEFT__SOCKET_NOT_OFFERED:
		break;
	}
	return WEFT__RELAY_NO_CAUSE;
}

/* It takes system calls, so a good route is checked rarely. */
static bool report_route(struct weft__path *path, uint64_t now_ns)
{
	struct weft__path_migration *migration = &path->migration;

	migration->reported_ns = now_ns;
	if (migration->route_check_skips) {
		migration->route_check_skips--;
		return false;
	}
	if (weft__data_route_report(weft__path_port(path)->migration.socket, path->route))
		return true;
	migration->route_check_skips = ROUTE_CHECK_SKIPS;
	return false;
}

bool weft__path_report_relayed(struct weft_path *base)
{
	struct weft__path *path = weft__path_of(base);
	const struct weft__path_port *port = weft__path_port(path);
	uint64_t now_ns = weft_worker_now(port->worker);
	enum weft__relay_cause cause;

	if (!path->migration.direct || path->state != WEFT__PATH_UP || !weft__runner_steer(path->peer_steer) ||
	    now_ns < path->migration.reported_ns + INTERVAL_NS)
		return false;
	cause = cause_of(path, port->migration.socket) ?: data_cause_of(path, port->migration.socket);
	if (cause == WEFT__RELAY_NO_CAUSE)
		return path->migration.kind == WEFT__DIRECT_UDP && report_route(path, now_ns);
	path->migration.reported_ns = now_ns;
	weft__direct_socket_report(port->migration.socket, cause, &path->to);
	return true;
}
