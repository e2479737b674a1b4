/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Paths begin and end, and what their timer does meanwhile.
 */
#include "path/device.h"
#include "path/held.h"
#include "path/parcel.h"
#include "path/receive.h"

#include <stdlib.h>
#include <weft/errors.h>

/* Silence of a peer that owes an acknowledgement, and was asked for it more than once. */
#define DEAD_NS UINT64_C(3000000000)
#define DEAD_PROBES 2u
#define IDLE_PING_NS UINT64_C(1000000000)
/* What was accepted before a farewell is seen to for so long; then the farewell is said so often. */
#define LINGER_NS UINT64_C(1000000000)
#define FAREWELLS 4u
#define REFRESH_NS UINT64_C(100000000) /* of silence beyond two round trips, until the route is refreshed */

static void on_timer(struct weft_timer *timer, void *user);

static uint64_t now_of(const struct weft__path *path)
{
	return weft_worker_now(weft__path_port(path)->worker);
}

static uint64_t dead_ns(const struct weft__path *path)
{
	return weft__path_port(path)->device->opts.peer_timeout_ns ?: DEAD_NS;
}

/* Three pings fit into the timeout, so that a short one also holds for an idle path. */
static uint64_t ping_ns(const struct weft__path *path)
{
	return dead_ns(path) < 3 * IDLE_PING_NS ? dead_ns(path) / 3 : IDLE_PING_NS;
}

static uint64_t later_of(uint64_t a, uint64_t b)
{
	return a > b ? a : b;
}

static uint64_t sooner_of(uint64_t a, uint64_t b)
{
	return a < b ? a : b;
}

/* ---- begin ---- */

static void up(struct weft__path *path)
{
	struct weft__path_port *port = weft__path_port(path);
	struct weft_hello hello = *path->hello;
	void *request = path->request;

	path->state = WEFT__PATH_UP;
	free(path->hello);
	path->hello = NULL;
	port->stats.paths++;
	port->device->opts.events->path_up(port->base.user, &path->base, &hello, request);
}

int weft__path_begin(struct weft__path_port *port, struct weft__path *path)
{
	uint32_t least = port->net->payload_least;
	int rc = port->net->driver->route_open(port->net, &path->to, &path->route);

	if (rc < 0)
		return rc;
	weft_net_route_from(path->route, &path->own);
	weft_timer_init(&path->timer, on_timer, path);
	weft__recovery_init(&path->recovery, &port->net->driver->timing, port->device->congestion,
			    path->route->payload_max, &weft__parcel_events, path);
	weft__mtu_init(&path->recovery.mtu, least ? least : WEFT__PAYLOAD_LEAST);
	path->heard_ns = path->said_ns = path->asked_ns = weft_worker_now(port->worker);
	port->slots[path->id % WEFT__PORT_SLOTS] = path;
	weft_list_push_back(&port->paths, &path->in_port);
	weft__reset_watch(path);
	weft__path_schedule(path);
	up(path);
	/* So that the peer hears at once that its answer has come, and both know how long a round trip takes. */
	if (path->state == WEFT__PATH_UP)
		weft__path_ask(path);
	return 0;
}

/* ---- end ---- */

/* Nothing is sent or put together any more; what the layer above has on loan stays. */
static void stop(struct weft__path *path)
{
	struct weft__path_port *port = weft__path_port(path);

	weft_timer_cancel(port->worker, &path->timer);
	weft_list_remove(&path->in_dirty);
	weft__recovery_drop(&path->recovery);
	weft__parcels_drop(path);
	weft__outgoing_drop(path);
	weft__held_drop(path);
	weft__incoming_drop(path, false);
	if (port->ready_path == path)
		port->ready_path = NULL;
	if (port->packet_path == path)
		port->packet_path = NULL;
	if (port->heard_path == path)
		port->heard_path = NULL;
	if (port->untimed == path)
		port->untimed = NULL;
}

void weft__path_end(struct weft__path *path, enum weft_down_reason reason)
{
	struct weft__path_port *port = weft__path_port(path);

	if (path->state != WEFT__PATH_UP)
		return;
	path->lost_bytes = weft__path_unacked_bytes(&path->base);
	stop(path);
	path->state = WEFT__PATH_ENDED;
	path->down_reason = (uint8_t)reason;
	weft_list_push_back(&port->ended, &path->in_dirty);
	port->stats.paths--;
}

void weft__path_violation(struct weft__path *path, const char *what)
{
	char text[WEFT_NET_TEXT_MAX];

	if (path->state == WEFT__PATH_ENDED || path->state == WEFT__PATH_PARTING)
		return;
	weft__path_port(path)->net->driver->address_write(&path->route->to, text);
	weft_log(WEFT_LOG_WARN, "path", "peer at %s broke the protocol: %s action the path is closed", text, what);
	weft__path_port(path)->stats.violations++;
	weft__path_say_close(path, WEFT_EPROTO);
	weft__path_end(path, WEFT_DOWN_VIOLATION);
}

void weft__path_closed_by_peer(struct weft__path *path)
{
	if (path->state == WEFT__PATH_PARTING) {
		weft__path_free(path);
		return;
	}
	if (weft__path_port(path)->heard_path == path) /* its last acknowledgement says what was not lost */
		weft__heard_see_to(weft__path_port(path));
	if (path->state != WEFT__PATH_UP)
		return;
	weft__path_say_close(path, 0); /* so that it need not say it again */
	weft__path_end(path, WEFT_DOWN_CLOSED);
}

__attribute__((noinline)) void weft__paths_tell(struct weft__path_port *port)
{
	struct weft_list *first;

	while ((first = weft_list_pop_front(&port->ended))) {
		struct weft__path *path = WEFT_CONTAINER_OF(first, struct weft__path, in_dirty);

		port->device->opts.events->path_down(port->base.user, &path->base, path->down_reason);
	}
}

void weft__paths_cut(struct weft__path_port *port)
{
	const struct weft_device_opts *opts = &port->device->opts;
	unsigned int count = 0;

	WEFT_LIST_FOR_EACH(at, &port->paths) {
		struct weft__path *path = WEFT_CONTAINER_OF(at, struct weft__path, in_port);

		if (path->state != WEFT__PATH_UP || !opts->has_other_way || !opts->has_other_way(&path->base))
			continue;
		weft__path_end(path, WEFT_DOWN_BROKEN);
		count++;
	}
	if (count)
		weft_log(WEFT_LOG_WARN, "path", "the network %s is cut off paths %u action they go on by other ways",
			 opts->driver->name, count);
}

void weft__path_free(struct weft__path *path)
{
	struct weft__path_port *port = weft__path_port(path);

	stop(path);
	weft__incoming_drop(path, true);
	if (path->state == WEFT__PATH_UP)
		port->stats.paths--;
	port->slots[path->id % WEFT__PORT_SLOTS] = NULL;
	weft__device_slot_free(path);
	weft_list_remove(&path->in_port);
	weft_list_remove(&path->in_peer_ids);
	port->net->driver->route_close(&path->route);
	free(path->hello);
	free(path);
}

static bool is_quiet(const struct weft__path *path)
{
	return !path->owing_count && !path->outgoing_count;
}

void weft__path_disconnect(struct weft_path *base)
{
	struct weft__path *path = weft__path_of(base);
	struct weft__path_port *port = weft__path_port(path);

	weft__incoming_drop(path, true);
	weft__held_drop(path);
	if (path->state == WEFT__PATH_ENDED) {
		weft__path_free(path);
		return;
	}
	port->stats.paths--;
	path->state = WEFT__PATH_PARTING;
	path->base.user = NULL;
	path->asked_ns = now_of(path);
	weft_list_remove(&path->in_port);
	weft_list_push_back(&port->parting, &path->in_port);
	weft__path_part(path);
}

/* Two ends that close at once acknowledge nothing of each other, so control frames alone are not waited for long. */
static uint64_t linger_deadline(struct weft__path *path)
{
	uint64_t span_ns = 4 * (path->recovery.smoothed_rtt_ns + path->recovery.timing.probe_floor_ns);

	if (!path->part_ns)
		return path->asked_ns + LINGER_NS;
	return path->part_ns + (weft__path_unacked_bytes(&path->base) ? LINGER_NS : sooner_of(span_ns, LINGER_NS));
}

/* What was accepted goes out first. Then farewells, until the peer says the same or that is of no use. */
void weft__path_part(struct weft__path *path)
{
	uint64_t now_ns = now_of(path);

	if (!is_quiet(path) && !path->farewells && now_ns < linger_deadline(path)) {
		weft__path_dirty(path);
		weft__path_schedule(path);
		return;
	}
	if (path->farewells++ >= FAREWELLS) {
		weft__path_free(path);
		return;
	}
	weft__path_say_close(path, 0);
	path->part_ns = now_ns + weft__recovery_probe_ns(&path->recovery);
	weft__path_schedule(path);
}

/* ---- the timer ---- */

static uint64_t ack_deadline(const struct weft__path *path)
{
	return path->ack_count ? path->ack_due_ns : UINT64_MAX;
}

static uint64_t keep_deadline(struct weft__path *path)
{
	if (path->state == WEFT__PATH_PARTING)
		return path->farewells ? path->part_ns : linger_deadline(path);
	return later_of(path->heard_ns, path->said_ns) + ping_ns(path);
}

/* A reset comes through the runner, and may overtake the peer's last packets: the port reads those first. */
static uint64_t reset_deadline(const struct weft__path *path)
{
	return later_of(path->reset_ns, path->heard_ns) + path->recovery.timing.granularity_ns;
}

__attribute__((noinline)) void weft__path_wake_by(struct weft__path *path, uint64_t deadline_ns)
{
	/* One that is due sooner finds out what is left to wait for. */
	if (!weft_timer_is_set(&path->timer) || path->timer.deadline_ns > deadline_ns)
		weft_timer_set(weft__path_port(path)->worker, &path->timer, deadline_ns);
}

void weft__path_schedule(struct weft__path *path)
{
	uint64_t deadline_ns = sooner_of(ack_deadline(path), weft__recovery_deadline(&path->recovery));

	if (path->state == WEFT__PATH_ENDED)
		return;
	if (path->pace_at_ns > now_of(path))
		deadline_ns = sooner_of(deadline_ns, path->pace_at_ns);
	if (WEFT_UNLIKELY(path->reset_ns))
		deadline_ns = sooner_of(deadline_ns, reset_deadline(path));
	deadline_ns = sooner_of(deadline_ns, path->recovery.mtu.due_ns);
	weft__path_wake_by(path, sooner_of(deadline_ns, keep_deadline(path)));
}

/* Whether the peer has been silent for so long, with us listening, that it is gone. */
static bool is_dead(const struct weft__path *path, uint64_t now_ns, bool probe_is_due)
{
	uint64_t since_ns = later_of(later_of(path->heard_ns, path->asked_ns), weft__path_port(path)->awake_ns);

	/* Each packet puts the next probe off: who keeps sending makes few, and its packets ask as well. */
	if (path->recovery.flying_count > DEAD_PROBES && weft__path_port(path)->looked_ns > since_ns + dead_ns(path))
		return true;
	return probe_is_due && path->recovery.probes >= DEAD_PROBES && now_ns - since_ns > dead_ns(path);
}

/* When a ping is due. A net whose line is down may take no packet: then nothing flies, and no probe finds the peer gone. */
static bool stays_stuck(struct weft__path *path)
{
	if (path->recovery.flying_count || path->heard_ns >= path->said_ns)
		path->pings_stuck = 0;
	else
		path->pings_stuck++;
	return path->pings_stuck * ping_ns(path) >= dead_ns(path);
}

static void break_off(struct weft__path *path, enum weft_down_reason reason)
{
	if (path->state == WEFT__PATH_PARTING)
		weft__path_free(path);
	else
		weft__path_end(path, reason);
}

static void end_by_reset(struct weft__path *path)
{
	char text[WEFT_NET_TEXT_MAX];

	weft__path_port(path)->net->driver->address_write(&path->route->to, text);
	if (path->state == WEFT__PATH_UP)
		weft_log(WEFT_LOG_INFO, "path",
			 "peer at %s has reset the path: it restarted, or timed us out action the path is closed",
			 text);
	break_off(path, WEFT_DOWN_BROKEN);
}

static bool is_too_narrow(const struct weft__path *path)
{
	const struct weft__mtu *mtu = &path->recovery.mtu;

	return path->route->payload_max < WEFT__PAYLOAD_MIN || mtu->below_min || mtu->needs_fragments;
}

static void end_by_mtu(struct weft__path *path)
{
	struct weft__path_port *port = weft__path_port(path);

	if (!port->mtu_said) /* a sender that waits for its peer connects again at once */
		weft__mtu_too_small(port->net->driver, &path->route->to, path->recovery.mtu.needs_fragments);
	port->mtu_said = true;
	weft__path_say_close(path, WEFT_EMSGSIZE);
	break_off(path, WEFT_DOWN_MTU);
}

/* A peer that has restarted can only send a reset if our packets still reach it. */
static void refresh_route(struct weft__path *path, uint64_t now_ns)
{
	const struct weft_net_driver *driver = weft__path_port(path)->net->driver;
	uint64_t since_ns = later_of(later_of(path->heard_ns, path->asked_ns), path->refresh_ns);

	if (!path->recovery.flying_count || now_ns < since_ns + REFRESH_NS + 2 * path->recovery.smoothed_rtt_ns)
		return;
	path->refresh_ns = now_ns;
	if (driver->size > offsetof(struct weft_net_driver, route_refresh) && driver->route_refresh)
		driver->route_refresh(path->route);
}

static void give_up(struct weft__path *path)
{
	char text[WEFT_NET_TEXT_MAX];

	weft__path_port(path)->net->driver->address_write(&path->route->to, text);
	weft_log(WEFT_LOG_INFO, "path",
		 "peer at %s does not answer since_ms %llu probes %u action the path is given up", text,
		 (unsigned long long)(now_of(path) - path->heard_ns) / 1000000, path->recovery.probes);
	break_off(path, WEFT_DOWN_BROKEN);
}

static void keep(struct weft__path *path)
{
	(void)weft__path_ping(path);
	path->said_ns = now_of(path);
	weft__recovery_rest(&path->recovery);
}

static void on_timer(struct weft_timer *timer, void *user)
{
	struct weft__path *path = user;
	uint64_t now_ns = now_of(path), looked_ns = weft__path_port(path)->looked_ns;
	bool is_due;

	(void)timer;
	weft__heard_see_to(weft__path_port(path));
	path->is_clear = false;
	if (path->reset_ns && looked_ns >= reset_deadline(path)) {
		end_by_reset(path);
		return;
	}
	if (is_too_narrow(path)) {
		end_by_mtu(path);
		return;
	}
	refresh_route(path, now_ns);
	is_due = now_ns >= weft__recovery_deadline(&path->recovery);
	if (is_due && weft__recovery_due(&path->recovery, now_ns, looked_ns) == WEFT__DUE_PROBE)
		weft__path_probe(path);
	if (is_dead(path, now_ns, is_due)) {
		give_up(path);
		return;
	}
	if (now_ns >= path->recovery.mtu.due_ns)
		weft__path_look_at_mtu(path);
	if (now_ns >= ack_deadline(path)) {
		path->ack_more /= 2; /* the sender may have waited for this, for want of places */
		weft__path_acknowledge(path);
	}
	if (now_ns >= keep_deadline(path)) {
		if (path->state == WEFT__PATH_PARTING) {
			weft__path_part(path);
			return;
		}
		if (stays_stuck(path)) {
			give_up(path);
			return;
		}
		keep(path);
	}
	if (!weft__path_transmit(path))
		weft__path_dirty(path);
}
