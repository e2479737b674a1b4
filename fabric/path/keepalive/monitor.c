/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A worker's watch over a silent peer. It has a timer of its own, so that a path whose peer answers pays nothing.
 */
#include "path/device.h"
#include "path/receive/deliver.h"
#include "path/transmit/control_frames.h"

#include <sys/param.h>

#define ROUNDS_PER_TIMEOUT 16u /* enough to outlast heavy loss */
#define QUIET_ROUNDS 4u        /* of silence before the first request */
#define MIN_ROUNDS 6u          /* the runner needs two requests to see a stall, and its replies take time or get lost */
#define SLOW_INTERVAL_NS UINT64_C(1000000000) /* once the silence is longer than the default timeout */
#define SUSPECT_ROUNDS 25u
#define SUSPECT_INTERVAL_NS UINT64_C(10000000)
#define REFUSALS_PER_ROUND 64u

static uint64_t now_of(const struct weft__path *path)
{
	return weft_worker_now(weft__path_port(path)->worker);
}

/* After a stall of ours, timers run before the packets that arrived meanwhile are read. So silence counts only up to the last poll. */
static uint64_t last_poll_ns(const struct weft__path *path)
{
	return weft__path_port(path)->rx.polled_ns;
}

static uint64_t interval_ns(const struct weft__path *path)
{
	return MIN(weft__path_timeout_ns(path), WEFT__PEER_TIMEOUT_NS) / ROUNDS_PER_TIMEOUT;
}

static uint64_t worker_silent_since(const struct weft__path *path)
{
	return MAX(path->lifecycle.last_rx_ns, path->lifecycle.waiting_since_ns);
}

static uint64_t process_silent_since(const struct weft__path *path)
{
	return MAX(worker_silent_since(path), path->keepalive.reply_ns);
}

static bool awaits_ack(const struct weft__path *path)
{
	return path->state == WEFT__PATH_UP && path->recovery.packets_in_flight;
}

static bool has_responder(const struct weft__path *path)
{
	return path->peer_features & WEFT__FEATURE_KEEPALIVE;
}

static bool is_past_stall_timeout(const struct weft__path *path)
{
	uint64_t timeout_ns = weft__path_port(path)->device->opts.stall_timeout_ns;

	return timeout_ns && last_poll_ns(path) > worker_silent_since(path) + timeout_ns;
}

bool weft__keepalive_defers_timeout(const struct weft__path *path)
{
	const struct weft__path_keepalive *keepalive = &path->keepalive;
	uint64_t since_ns = process_silent_since(path);

	if (!awaits_ack(path) || !has_responder(path) || is_past_stall_timeout(path))
		return false;
	return keepalive->silent_since_ns != since_ns || keepalive->rounds < MIN_ROUNDS ||
	       last_poll_ns(path) <= since_ns + weft__path_timeout_ns(path);
}

static void send_request(struct weft__path *path)
{
	struct weft_net_port *net = weft__path_port(path)->net;
	unsigned char request[WEFT__KEEPALIVE_BYTES];
	struct weft_net_tx tx = {.route = path->migration.relayed,
				 .pieces = {{.data = request, .len_bytes = sizeof request}},
				 .piece_count = 1};

	weft__keepalive_write(path, WEFT__KEEPALIVE_REQUEST, ++path->keepalive.sent, request);
	(void)net->tx(net, &tx, 1);
}

bool weft__keepalive_on_reply(struct weft__path_port *port, const struct weft_net_rx *packet)
{
	struct weft__keepalive reply;
	struct weft__path *path;

	if (!weft__keepalive_read(packet, WEFT__KEEPALIVE_REPLY, &reply))
		return false;
	path = weft__path_by_id(port, reply.path);
	if (!path || !weft__keepalive_is_authentic(path, &reply))
		return false;
	/* Only a request sent since the last reply counts, so that old replies cannot keep a dead peer alive. */
	if (reply.number > path->keepalive.answered && reply.number <= path->keepalive.sent) {
		path->keepalive.answered = path->keepalive.sent;
		path->keepalive.reply_ns = now_of(path);
	}
	return true;
}

/* Asks the peer's kernel whether the process has exited. A shared NIC's port is no sign of that: its clients outlive it. */
static void probe_port(struct weft__path *path)
{
	struct weft__path_port *port = weft__path_port(path);
	struct weft__port_probe probe;

	if (!(port->net->driver->caps & (WEFT_NET_UDP_SOCKET | WEFT_NET_RELAYED)) ||
	    weft__runner_steer(path->peer_steer))
		return;
	for (unsigned int i = 0;
	     i < REFUSALS_PER_ROUND && weft__port_probe_next_refused(&port->keepalive.prober, &probe); i++) {
		struct weft__path *refused = weft__path_by_id(port, probe.id);

		if (refused && probe.sent_ns <= now_of(path))
			refused->keepalive.refused_ns = probe.sent_ns;
	}
	probe = (struct weft__port_probe){.id = path->id, .sent_ns = now_of(path)};
	weft__port_probe_send(&port->keepalive.prober, &path->to, &probe);
}

/* A refusal can be forged, so it only cuts a long timeout to the default, within which a running peer answers. */
static bool has_exited(const struct weft__path_keepalive *keepalive)
{
	return keepalive->refused_ns > keepalive->silent_since_ns && keepalive->waited_ns > WEFT__PEER_TIMEOUT_NS;
}

/* A long peer timeout does not delay a failover: the link then waits out the rest of it, trying each address. */
static bool should_fail_over(const struct weft__path *path)
{
	const struct weft_device_opts *opts = &weft__path_port(path)->device->opts;

	return path->keepalive.waited_ns > WEFT__PEER_TIMEOUT_NS && opts->has_other_way &&
	       opts->has_other_way(&path->base);
}

static void start_waiting(struct weft__path *path)
{
	struct weft__path_keepalive *keepalive = &path->keepalive;

	keepalive->silent_since_ns = process_silent_since(path);
	keepalive->waited_ns = QUIET_ROUNDS * interval_ns(path);
	keepalive->rounds = 0;
	weft_timer_set(weft__path_port(path)->worker, &keepalive->timer,
		       keepalive->silent_since_ns + keepalive->waited_ns);
}

/*
 * A trusted source has said that the peer may have exited, so a refusal from its host is enough. The peer must also have been
 * silent for a round, since a refusal can overtake the peer's last replies.
 */
static void probe_suspect(struct weft__path *path)
{
	struct weft__path_keepalive *keepalive = &path->keepalive;
	struct weft__path_port *port = weft__path_port(path);

	probe_port(path);
	if (keepalive->refused_ns > path->lifecycle.last_rx_ns &&
	    port->rx.polled_ns >= path->lifecycle.last_rx_ns + SUSPECT_INTERVAL_NS) {
		char text[WEFT_NET_TEXT_MAX];

		weft__path_peer_address(&path->base, text);
		weft_log(WEFT_LOG_INFO, "path", "peer at %s has exited action the path is closed", text);
		weft__path_end(path, WEFT_DOWN_DIED);
		return;
	}
	(void)weft__path_ping_once(path);
	weft__migration_check(path);
	if (--keepalive->suspect_rounds)
		weft_timer_set(port->worker, &keepalive->timer, now_of(path) + SUSPECT_INTERVAL_NS);
}

bool weft__path_is_suspect(struct weft_path *base)
{
	return weft__path_of(base)->keepalive.suspect_rounds;
}

void weft__path_suspect_peer(struct weft_path *base)
{
	struct weft__path *path = weft__path_of(base);

	if (path->state != WEFT__PATH_UP)
		return;
	path->keepalive.suspect_rounds = SUSPECT_ROUNDS;
	weft_timer_set(weft__path_port(path)->worker, &path->keepalive.timer, now_of(path));
}

static void on_timer(struct weft_timer *timer, void *user)
{
	struct weft__path *path = user;
	struct weft__path_keepalive *keepalive = &path->keepalive;
	uint64_t wait_ns = keepalive->waited_ns > WEFT__PEER_TIMEOUT_NS ? SLOW_INTERVAL_NS : interval_ns(path);

	if (keepalive->suspect_rounds && path->state == WEFT__PATH_UP) {
		probe_suspect(path);
		return;
	}
	if (!awaits_ack(path) || worker_silent_since(path) > keepalive->silent_since_ns)
		return;
	if (keepalive->reply_ns > keepalive->silent_since_ns) {
		start_waiting(path);
		return;
	}
	if (weft__path_timeout_ns(path) > WEFT__PEER_TIMEOUT_NS)
		probe_port(path);
	if (has_exited(keepalive)) {
		weft__path_give_up(path, WEFT_DOWN_DIED);
		return;
	}
	/* The path's timer starts over after each stall of ours, so a worker that is rarely polled relies on this. */
	if ((has_responder(path) && keepalive->waited_ns > weft__path_timeout_ns(path)) || should_fail_over(path)) {
		weft__path_give_up(path, WEFT_DOWN_BROKEN);
		return;
	}
	if (has_responder(path))
		send_request(path);
	keepalive->rounds++;
	keepalive->waited_ns += wait_ns;
	weft_timer_set(weft__path_port(path)->worker, timer, now_of(path) + wait_ns);
}

void weft__keepalive_init(struct weft__path *path)
{
	weft_timer_init(&path->keepalive.timer, on_timer, path);
}

void weft__keepalive_check(struct weft__path *path)
{
	if (!awaits_ack(path) || now_of(path) < worker_silent_since(path) + interval_ns(path))
		return;
	if (!weft_timer_is_set(&path->keepalive.timer))
		start_waiting(path);
	/* Linux sends a host one ICMP error a second. Retransmissions have that period too, and could take every one. */
	else if (path->keepalive.rounds && weft__path_timeout_ns(path) > WEFT__PEER_TIMEOUT_NS)
		probe_port(path);
}
