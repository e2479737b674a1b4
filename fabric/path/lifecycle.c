/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A path's start and end, and its timer: loss recovery, delayed ACKs, keepalive and the peer timeout.
 */
#include "path/lifecycle.h"

#include "path/device.h"
#include "path/receive/deliver.h"
#include "path/recovery/tail_probe.h"
#include "path/transmit/control_frames.h"

#include <stdlib.h>
#include <weft/errors.h>

/* A closing path drains its data for at most this long, and then sends CLOSE at most this often. */
#define LINGER_NS UINT64_C(1000000000)
#define CLOSE_ATTEMPTS 4u

static void on_timer(struct weft_timer *timer, void *user);

static uint64_t now_of(const struct weft__path *path)
{
	return weft_worker_now(weft__path_port(path)->worker);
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
	struct weft_hello hello = *path->handshake.hello;
	void *request = path->handshake.request;

	path->state = WEFT__PATH_UP;
	free(path->handshake.hello);
	path->handshake.hello = NULL;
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
	weft_timer_init(&path->lifecycle.timer, on_timer, path);
	weft__keepalive_init(path);
	weft__recovery_init(&path->recovery, &port->net->driver->timing, port->device->congestion,
			    path->route->payload_max, &weft__unit_events, path);
	path->recovery.queue.phase_ns = weft__queue_phase_ns(weft_worker_clock(port->worker));
	weft__mtu_init(&path->recovery.mtu, least ? least : WEFT__PAYLOAD_LEAST);
	path->lifecycle.last_rx_ns = path->lifecycle.last_tx_ns = path->lifecycle.waiting_since_ns = weft_worker_now(
		port->worker);
	port->slots[path->id % WEFT__PORT_SLOTS] = path;
	weft_list_push_back(&port->paths, &path->in_port);
	weft__reset_watch(path);
	weft__path_schedule(path);
	weft__migration_begin(path);
	weft__credit_open(path);
	up(path);
	/* Confirms the handshake, and gives both ends an RTT sample. */
	if (path->state == WEFT__PATH_UP)
		weft__path_request_ack(path);
	return 0;
}

/* ---- end ---- */

/* Nothing is sent or reassembled any more; what the layer above has on loan stays. */
static void stop(struct weft__path *path)
{
	struct weft__path_port *port = weft__path_port(path);

	weft_timer_cancel(port->worker, &path->lifecycle.timer);
	weft_timer_cancel(port->worker, &path->keepalive.timer);
	weft_timer_cancel(port->worker, &path->migration.timer);
	weft__keepalive_unregister(path);
	weft_list_remove(&path->in_dirty);
	weft__recovery_drop(&path->recovery);
	weft__units_drop(path);
	weft__outgoing_drop(path);
	weft__reorder_drop(path);
	weft__incoming_drop(path, false);
	weft__credit_close(path);
	if (port->rx.ready_path == path)
		port->rx.ready_path = NULL;
	if (port->rx.packet_path == path)
		port->rx.packet_path = NULL;
	if (port->ack.deferred_path == path)
		port->ack.deferred_path = NULL;
	if (port->fast.untimed == path)
		port->fast.untimed = NULL;
	if (port->lifecycle.early == path)
		port->lifecycle.early = NULL;
}

void weft__path_end(struct weft__path *path, enum weft_down_reason reason)
{
	struct weft__path_port *port = weft__path_port(path);

	if (path->state != WEFT__PATH_UP)
		return;
	weft__stripes_stop(path);
	path->lifecycle.lost_bytes = weft__path_unacked_bytes(&path->base);
	stop(path);
	path->state = WEFT__PATH_ENDED;
	path->down_reason = (uint8_t)reason;
	weft_list_push_back(&port->lifecycle.ended, &path->in_dirty);
	port->stats.paths--;
}

void weft__path_violation(struct weft__path *path, const char *what)
{
	char text[WEFT_NET_TEXT_MAX];

	if (path->state == WEFT__PATH_ENDED || path->state == WEFT__PATH_CLOSING)
		return;
	weft__path_port(path)->net->driver->address_write(&path->to, text);
	weft_log(WEFT_LOG_WARN, "path", "peer at %s broke the protocol: %s action the path is closed", text, what);
	weft__path_port(path)->stats.violations++;
	weft__path_send_close(path, WEFT_EPROTO);
	weft__path_end(path, WEFT_DOWN_VIOLATION);
}

void weft__path_closed_by_peer(struct weft__path *path)
{
	if (path->state == WEFT__PATH_CLOSING) {
		weft__path_free(path);
		return;
	}
	if (weft__path_port(path)->ack.deferred_path == path) /* its last acknowledgement says what was not lost */
		weft__ack_process_deferred(weft__path_port(path));
	if (path->state != WEFT__PATH_UP)
		return;
	weft__path_send_close(path, 0); /* so that the peer stops repeating its CLOSE */
	weft__path_end(path, WEFT_DOWN_CLOSED);
}

__attribute__((noinline)) void weft__paths_report_down(struct weft__path_port *port)
{
	struct weft_list *first;

	while ((first = weft_list_pop_front(&port->lifecycle.ended))) {
		struct weft__path *path = WEFT_CONTAINER_OF(first, struct weft__path, in_dirty);

		port->device->opts.events->path_down(port->base.user, &path->base, path->down_reason);
	}
}

void weft__paths_network_down(struct weft__path_port *port)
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
		weft_log(WEFT_LOG_WARN, "path", "the network %s is cut off paths %u action they fail over",
			 opts->driver->name, count);
}

static void assert_holds_nothing(const struct weft__path *path)
{
	WEFT_DASSERT(!path->units.count && !path->units.data_count && !path->reorder.count);
	WEFT_DASSERT(!path->outgoing.count && !path->outgoing.queued_count && !path->admission.unscheduled_bytes);
	WEFT_DASSERT(!path->incoming.count && !path->budget.ungranted_bytes && !path->budget.slow_count);
	WEFT_DASSERT(!path->reassembly.bytes && !path->reassembly.early_bytes && !path->incoming.receiving_count);
}

void weft__path_free(struct weft__path *path)
{
	struct weft__path_port *port = weft__path_port(path);

	stop(path);
	weft__incoming_drop(path, true);
	assert_holds_nothing(path);
	weft__stripes_free(path);
	if (path->state == WEFT__PATH_UP)
		port->stats.paths--;
	port->slots[path->id % WEFT__PORT_SLOTS] = NULL;
	weft__device_slot_free(path);
	weft_list_remove(&path->in_port);
	weft__reset_unwatch(path);
	weft__keys_release(path);
	weft__migration_close_routes(path);
	weft__ranges_fini(&path->ack.received);
	free(path->handshake.hello);
	free(path);
}

static bool is_drained(const struct weft__path *path)
{
	return !path->units.data_count && !path->outgoing.count;
}

void weft__path_disconnect(struct weft_path *base)
{
	struct weft__path *path = weft__path_of(base);
	struct weft__path_port *port = weft__path_port(path);

	weft__port_assert_owner(port);
	WEFT_DASSERT(path->state != WEFT__PATH_CLOSING);
	weft__stripes_stop(path);
	weft__incoming_drop(path, true);
	weft__reorder_drop(path);
	weft__credit_close(path);
	if (path->state == WEFT__PATH_ENDED) {
		weft__path_free(path);
		return;
	}
	port->stats.paths--;
	path->state = WEFT__PATH_CLOSING;
	path->base.user = NULL;
	path->lifecycle.waiting_since_ns = now_of(path);
	weft_list_remove(&path->in_port);
	weft_list_push_back(&port->lifecycle.closing, &path->in_port);
	weft__path_continue_close(path);
}

/* Two ends that close at once acknowledge nothing of each other, so control frames alone are not waited for long. */
static uint64_t linger_deadline(struct weft__path *path)
{
	uint64_t span_ns = 4 * (path->recovery.smoothed_rtt_ns + path->recovery.timing.probe_floor_ns);

	if (!path->lifecycle.close_ns)
		return path->lifecycle.waiting_since_ns + LINGER_NS;
	return path->lifecycle.close_ns +
	       (weft__path_unacked_bytes(&path->base) ? LINGER_NS : sooner_of(span_ns, LINGER_NS));
}

/* Drains the data first. Then sends CLOSE until the peer replies with its own, or the attempts run out. */
void weft__path_continue_close(struct weft__path *path)
{
	uint64_t now_ns = now_of(path);

	if (!is_drained(path) && !path->lifecycle.closes_sent && now_ns < linger_deadline(path)) {
		weft__path_dirty(path);
		weft__path_schedule(path);
		return;
	}
	if (path->lifecycle.closes_sent++ >= CLOSE_ATTEMPTS) {
		weft__path_free(path);
		return;
	}
	weft__path_send_close(path, 0);
	path->lifecycle.close_ns = now_ns + weft__recovery_probe_ns(&path->recovery);
	weft__path_schedule(path);
}

/* ---- the timer ---- */

static uint64_t ack_deadline(const struct weft__path *path)
{
	return path->ack.pending ? path->ack.due_ns : UINT64_MAX;
}

/* Not for small messages alone, whose every exchange would pay for an early timer. */
static uint64_t tail_probe_deadline(const struct weft__path *path)
{
	return path->outgoing.count ? weft__tail_probe_deadline(&path->recovery) : UINT64_MAX;
}

static uint64_t keep_deadline(struct weft__path *path)
{
	if (path->state == WEFT__PATH_CLOSING)
		return path->lifecycle.closes_sent ? path->lifecycle.close_ns : linger_deadline(path);
	return weft__ping_deadline(path);
}

/* A reset comes through the runner, and may overtake the peer's last packets: the port reads those first. */
static uint64_t reset_deadline(const struct weft__path *path)
{
	return later_of(path->reset.received_ns, path->lifecycle.last_rx_ns) + path->recovery.timing.granularity_ns;
}

__attribute__((noinline)) void weft__path_wake_by(struct weft__path *path, uint64_t deadline_ns)
{
	/* An earlier timer reschedules itself. */
	if (!weft_timer_is_set(&path->lifecycle.timer) || path->lifecycle.timer.deadline_ns > deadline_ns)
		weft_timer_set(weft__path_port(path)->worker, &path->lifecycle.timer, deadline_ns);
	else
		weft__path_port(path)->lifecycle.early = path;
}

void weft__path_schedule(struct weft__path *path)
{
	uint64_t deadline_ns = sooner_of(ack_deadline(path), weft__recovery_deadline(&path->recovery));

	if (path->state == WEFT__PATH_ENDED)
		return;
	if (path->tx.pace_at_ns > now_of(path))
		deadline_ns = sooner_of(deadline_ns, path->tx.pace_at_ns);
	if (WEFT_UNLIKELY(path->reset.received_ns))
		deadline_ns = sooner_of(deadline_ns, reset_deadline(path));
	deadline_ns = sooner_of(deadline_ns, sooner_of(path->recovery.mtu.due_ns, tail_probe_deadline(path)));
	weft__path_wake_by(path, sooner_of(deadline_ns, keep_deadline(path)));
}

void weft__path_postpone_timer(struct weft__path *path)
{
	/* With more in flight, is_dead relies on the early timer. So does paced data whose time has just come. */
	if (!path || path->state != WEFT__PATH_UP || path->recovery.packets_in_flight > WEFT__DEAD_PROBES ||
	    weft__scheduler_has_work(path))
		return;
	weft_timer_cancel(weft__path_port(path)->worker, &path->lifecycle.timer);
	weft__path_schedule(path);
}

void weft__paths_before_sleep(struct weft__path_port *port)
{
	weft__acks_before_sleep(port);
	weft__path_postpone_timer(port->lifecycle.early);
	port->lifecycle.early = NULL;
}

/* Whether the peer has been silent for the timeout while we were polling. */
static bool is_dead(const struct weft__path *path, uint64_t now_ns, bool probe_is_due)
{
	uint64_t since_ns = later_of(later_of(path->lifecycle.last_rx_ns, path->lifecycle.waiting_since_ns),
				     weft__path_port(path)->rx.awake_ns);

	/* A busy sender's packets elicit ACKs too, so it need not wait for the next probe. */
	if (path->recovery.packets_in_flight > WEFT__DEAD_PROBES &&
	    weft__path_port(path)->rx.polled_ns > since_ns + weft__path_timeout_ns(path))
		return true;
	return probe_is_due && path->recovery.probes >= WEFT__DEAD_PROBES &&
	       now_ns - since_ns > weft__path_timeout_ns(path);
}

static void abort_path(struct weft__path *path, enum weft_down_reason reason)
{
	if (path->state == WEFT__PATH_CLOSING)
		weft__path_free(path);
	else
		weft__path_end(path, reason);
}

static void end_by_reset(struct weft__path *path)
{
	char text[WEFT_NET_TEXT_MAX];

	weft__path_port(path)->net->driver->address_write(&path->to, text);
	if (path->state == WEFT__PATH_UP)
		weft_log(WEFT_LOG_INFO, "path",
			 "peer at %s has reset the path: it restarted, or timed us out action the path is closed",
			 text);
	abort_path(path, WEFT_DOWN_BROKEN);
}

static bool is_too_narrow(const struct weft__path *path)
{
	const struct weft__mtu *mtu = &path->recovery.mtu;

	return path->route->payload_max < WEFT__PAYLOAD_MIN || mtu->below_min || mtu->needs_fragments;
}

static void end_by_mtu(struct weft__path *path)
{
	struct weft__path_port *port = weft__path_port(path);

	if (!port->lifecycle.mtu_logged) /* a sender that waits for its peer connects again at once */
		weft__log_mtu_too_small(port->net->driver, &path->to, path->recovery.mtu.needs_fragments);
	port->lifecycle.mtu_logged = true;
	weft__path_send_close(path, WEFT_EMSGSIZE);
	abort_path(path, WEFT_DOWN_MTU);
}

void weft__path_give_up(struct weft__path *path, enum weft_down_reason reason)
{
	char text[WEFT_NET_TEXT_MAX];

	weft__path_port(path)->net->driver->address_write(&path->to, text);
	weft_log(WEFT_LOG_INFO, "path",
		 "peer at %s does not answer since_ms %llu probes %u action the path is given up", text,
		 (unsigned long long)(now_of(path) - path->lifecycle.last_rx_ns) / 1000000, path->recovery.probes);
	abort_path(path, reason);
}

static enum weft__verdict verdict_of(const struct weft__path *path)
{
	return path->keys ? atomic_load_explicit(&path->keys->verdict, memory_order_relaxed) : WEFT__VERDICT_NONE;
}

void weft__paths_apply_verdicts(struct weft__path_port *port)
{
	WEFT_LIST_FOR_EACH(at, &port->paths) {
		struct weft__path *path = WEFT_CONTAINER_OF(at, struct weft__path, in_port);

		if (path->state == WEFT__PATH_UP && verdict_of(path))
			weft__path_wake_by(path, now_of(path));
	}
}

/* False: the path has ended, or was freed. */
static bool check_keys(struct weft__path *path)
{
	enum weft__verdict verdict = verdict_of(path);

	if (verdict == WEFT__VERDICT_UNTRUSTED) {
		weft__path_send_close(path, WEFT_EACCES);
		abort_path(path, WEFT_DOWN_BROKEN);
		return false;
	}
	if (verdict == WEFT__VERDICT_GONE && !path->reset.received_ns)
		path->reset.received_ns = now_of(path);
	weft__keys_update(path);
	return true;
}

static void on_timer(struct weft_timer *timer, void *user)
{
	struct weft__path *path = user;
	uint64_t now_ns = now_of(path), looked_ns = weft__path_port(path)->rx.polled_ns;
	bool is_due;

	(void)timer;
	weft__ack_process_deferred(weft__path_port(path));
	path->fast.is_clear = false;
	if (path->keys && !check_keys(path))
		return;
	if (path->reset.received_ns && looked_ns >= reset_deadline(path)) {
		end_by_reset(path);
		return;
	}
	if (is_too_narrow(path)) {
		end_by_mtu(path);
		return;
	}
	weft__keepalive_check(path); /* before anything is sent */
	weft__flow_on_timer(path);
	is_due = now_ns >= weft__recovery_deadline(&path->recovery);
	if (is_due && weft__recovery_due(&path->recovery, now_ns, looked_ns) == WEFT__DUE_PROBE)
		weft__path_probe(path);
	if (looked_ns >= tail_probe_deadline(path)) { /* an ACK may wait for the next poll */
		path->recovery.tail_probes++;
		(void)weft__path_ping_once(path);
	}
	if (is_dead(path, now_ns, is_due) && !weft__keepalive_defers_timeout(path)) {
		weft__path_give_up(path, WEFT_DOWN_BROKEN);
		return;
	}
	if (now_ns >= path->recovery.mtu.due_ns)
		weft__path_probe_mtu(path);
	if (now_ns >= ack_deadline(path)) {
		path->ack.extra_threshold /= 2; /* the sender may have waited for this, for want of slots */
		weft__path_acknowledge(path);
	}
	if (now_ns >= keep_deadline(path)) {
		if (path->state == WEFT__PATH_CLOSING) {
			weft__path_continue_close(path);
			return;
		}
		if (!weft__ping_on_deadline(path)) {
			weft__path_give_up(path, WEFT_DOWN_BROKEN);
			return;
		}
	}
	if (!weft__path_transmit(path))
		weft__path_dirty(path);
}
