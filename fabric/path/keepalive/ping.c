/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Pings on idle paths. By default each path sends its own. With round-robin pings, as in SWIM (Das et al. 2002), the port sends
 * one in each interval: to the next host, and there on the next idle path. Hosts and paths are ordered by keyed hashes, so each
 * node has an order of its own, and the nodes of a job together soon reach any peer.
 */
#include "path/device.h"
#include "path/transmit/control_frames.h"

#include <sys/param.h>

#define INTERVAL_NS UINT64_C(1000000000)
#define ROUND_ROBIN_INTERVAL_NS (2 * INTERVAL_NS) /* both ends take turns */
#define IDLE_TIMER_NS (3600 * INTERVAL_NS)        /* a path that is up always has its timer set */

static bool is_round_robin(const struct weft__path *path)
{
	return weft__path_port(path)->device->opts.round_robin_pings;
}

/* Several pings fit into the timeout, so that a short one also holds for an idle path. The listener waits longer, and rarely pings. */
static uint64_t interval_ns(const struct weft__path *path)
{
	uint64_t span_ns = MIN(weft__path_timeout_ns(path) / 3,
			       is_round_robin(path) ? ROUND_ROBIN_INTERVAL_NS : INTERVAL_NS);

	return path->handshake.request ? span_ns : span_ns + span_ns / 8;
}

static uint64_t last_packet_ns(const struct weft__path *path)
{
	return MAX(path->lifecycle.last_rx_ns, path->lifecycle.last_tx_ns);
}

/* A path that waits for its peer in any way does not wait for its turn as well. */
static bool is_idle(const struct weft__path *path)
{
	return path->state == WEFT__PATH_UP && !path->recovery.packets_in_flight && !path->units.count &&
	       !path->outgoing.count && !path->incoming.receiving_count;
}

uint64_t weft__ping_deadline(const struct weft__path *path)
{
	if (WEFT_UNLIKELY(path->lifecycle.idle_ns > last_packet_ns(path)) && is_idle(path))
		return path->lifecycle.idle_ns + IDLE_TIMER_NS;
	return last_packet_ns(path) + interval_ns(path);
}

static void ping(struct weft__path *path, uint64_t now_ns)
{
	if (path->recovery.packets_in_flight >
	    WEFT__DEAD_PROBES) /* enough to time out; more would pile up during a stall */
		(void)weft__path_ping_once(path);
	else
		(void)weft__path_ping(path);
	path->lifecycle.last_tx_ns = now_ns;
}

/* A net whose link is down may take no packet; then nothing is in flight, and no probe times out. */
static bool stays_stuck(struct weft__path *path)
{
	if (path->recovery.packets_in_flight || path->lifecycle.last_rx_ns >= path->lifecycle.last_tx_ns)
		path->lifecycle.unsent_pings = 0;
	else
		path->lifecycle.unsent_pings++;
	return path->lifecycle.unsent_pings * interval_ns(path) >= weft__path_timeout_ns(path);
}

bool weft__ping_on_deadline(struct weft__path *path)
{
	struct weft__path_port *port = weft__path_port(path);
	uint64_t now_ns = weft_worker_now(port->worker);

	if (stays_stuck(path))
		return false;
	weft__recovery_rest(&path->recovery);
	if (!is_round_robin(path) || !is_idle(path)) {
		ping(path, now_ns);
		return true;
	}
	path->lifecycle.idle_ns = now_ns;
	if (!weft_timer_is_set(&port->keepalive.ping_timer))
		weft_timer_set(port->worker, &port->keepalive.ping_timer, now_ns);
	return true;
}

/* A peer with only one path pings first. So a manager spends no turns on its live workers, and soon finds a dead one. */
static bool needs_ping(const struct weft__path *path, uint64_t now_ns)
{
	uint64_t silence_ns = weft__path_port(path)->stats.paths > 1 ? interval_ns(path) * 3 / 2 : interval_ns(path);

	return is_idle(path) && now_ns >= last_packet_ns(path) + silence_ns;
}

/* Compares the distances from the last host and path that were pinged, which wrap around. */
static bool comes_before(const struct weft__path *one, const struct weft__path *other)
{
	uintptr_t last_host = (uintptr_t)weft__path_port(one)->keepalive.pinged_host;

	if (one->source != other->source)
		return (uintptr_t)one->source - last_host - 1 < (uintptr_t)other->source - last_host - 1;
	return one->id - one->source->pinged_path - 1 < other->id - one->source->pinged_path - 1;
}

void weft__ping_next(struct weft_timer *timer, void *user)
{
	struct weft__path_port *port = user;
	uint64_t now_ns = weft_worker_now(port->worker), due_ns = UINT64_MAX;
	struct weft__path *next = NULL;

	WEFT_LIST_FOR_EACH(at, &port->paths) {
		struct weft__path *path = WEFT_CONTAINER_OF(at, struct weft__path, in_port);

		if (next && !comes_before(path, next))
			continue;
		if (needs_ping(path, now_ns))
			next = path;
		else if (path->state == WEFT__PATH_UP)
			due_ns = now_ns + interval_ns(path) / 4;
	}
	if (next) {
		port->keepalive.pinged_host = next->source;
		next->source->pinged_path = next->id;
		ping(next, now_ns);
		weft__path_wake_by(next, now_ns); /* its timer transmits */
		due_ns = now_ns + interval_ns(next);
	}
	/* The timer runs on without an idle path, because a packet that needs no ACK does not restart its path's timer. */
	if (due_ns != UINT64_MAX)
		weft_timer_set(port->worker, timer, due_ns);
}
