/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Finds out why a path that could be direct is not, if an operator can change that.
 */
#include "path/path_private.h"

#define INTERVAL_NS UINT64_C(1000000000) /* also after the path has begun, when its socket may still be on its way */

static enum weft__relay_cause cause_of(const struct weft__path *path, const struct weft__direct_socket *socket)
{
	switch (socket->state) {
	case WEFT__SOCKET_OPEN:
		if (!(path->peer_features & WEFT__FEATURE_MIGRATION))
			return WEFT__RELAY_OLD_PEER;
		return weft__prober_stays_blocked(&path->migration.prober) ? WEFT__RELAY_BLOCKED : WEFT__RELAY_NO_CAUSE;
	case WEFT__SOCKET_NO_PORT:
		return WEFT__RELAY_NO_PORT;
	case WEFT__SOCKET_FAILED:
		return WEFT__RELAY_NO_DESCRIPTOR;
	case WEFT__SOCKET_UNANSWERED:
		return path->migration.prober.peer_port ? WEFT__RELAY_OLD_MEMBER : WEFT__RELAY_NO_CAUSE;
	case WEFT__SOCKET_NOT_OFFERED:
		break;
	}
	return WEFT__RELAY_NO_CAUSE;
}

bool weft__path_report_relayed(struct weft_path *base)
{
	struct weft__path *path = weft__path_of(base);
	const struct weft__path_port *port = weft__path_port(path);
	uint64_t now_ns = weft_worker_now(port->worker);
	enum weft__relay_cause cause;

	if (!port->migration.socket || path->state != WEFT__PATH_UP || !weft__runner_steer(path->peer_steer) ||
	    now_ns < path->migration.reported_ns + INTERVAL_NS)
		return false;
	cause = cause_of(path, port->migration.socket);
	if (cause == WEFT__RELAY_NO_CAUSE)
		return false;
	path->migration.reported_ns = now_ns;
	weft__direct_socket_report(port->migration.socket, cause, &path->to);
	return true;
}
