/* SPDX-License-Identifier: Apache-2.0 */
/*
 * When ACKs are sent, and the processing of received ones. The message that came with an ACK is delivered and answered
 * first, so that the response does not wait for loss recovery. A deferred ACK counts as of its arrival.
 */
#include "path/receive/ack.h"

#include "path/path_private.h"

#include <sys/param.h>
#include <weft_internal/idle.h>

/* Drivers with coarse timers have a high cost per packet: over udp, one ACK covers up to 250. */
#define ACK_DELAY_NS_A_PACKET 2000u
#define LOSSY_ACK_DELAY_NS UINT64_C(25000)
#define LATE_MAX_NS UINT64_C(500000000)
#define LATE_HALF_LIFE_NS UINT64_C(4000000000)
#define QUIET_PATHS_MAX 32u /* looking at more would cost as much as a wake-up */
#define GAP_PACKETS 3u      /* RFC 9002, section 6.1.1 */

/* ---- when to send one ---- */

bool weft__ack_follows_a_gap(const struct weft__path *path)
{
	return path->ack.received.count > 1 &&
	       path->ack.received.at[0].last - path->ack.received.at[0].first < GAP_PACKETS;
}

/* The sender did not wait for the ACK, so the threshold grows by an eighth (decision 0057). */
static void raise_ack_threshold(struct weft__path *path)
{
	unsigned int count = (WEFT__ACK_PACKETS + path->ack.extra_threshold) * 9 / 8;

	if (count <= path->recovery.timing.ack_delay_ns / ACK_DELAY_NS_A_PACKET)
		path->ack.extra_threshold = count - WEFT__ACK_PACKETS;
}

/*
 * Whether a requested ACK can go with an urgent message that we are about to send; an ACK-only packet would delay that
 * at both ends. Not with more packets pending: a sender of more needs an accurate RTT.
 */
static bool can_piggyback(struct weft__path *path, uint64_t now_ns)
{
	uint64_t by_ns = weft__yield_next_by(&path->yield, &path->recovery);

	if (by_ns <= now_ns || path->ack.pending > 1)
		return false;
	if (by_ns < path->ack.due_ns)
		path->ack.due_ns = by_ns;
	return true;
}

/* After a recent loss in either direction, windows are small, and each ACK may show the peer that a tail is missing. */
static uint64_t ack_delay_ns(const struct weft__path *path)
{
	const struct weft__recovery *recovery = &path->recovery;

	if (WEFT_LIKELY(path->ack.received.count < 2 && !weft__recovery_has_lost_recently(recovery)))
		return recovery->timing.ack_delay_ns;
	return MIN(recovery->timing.ack_delay_ns, MAX(LOSSY_ACK_DELAY_NS, recovery->min_rtt_ns / 4));
}

void weft__ack_schedule(struct weft__path *path, bool signals_congestion, bool ack_now)
{
	struct weft__path_port *port = weft__path_port(path);
	uint64_t now_ns = weft_worker_now(port->worker);

	if (!path->ack.pending++)
		path->ack.due_ns = now_ns + ack_delay_ns(path);
	/* Loss, an ECN mark or the ACK-now bit calls for an immediate ACK. */
	if (signals_congestion || weft__ack_follows_a_gap(path) || (ack_now && !can_piggyback(path, now_ns))) {
		path->ack.immediate = true;
		path->ack.extra_threshold /= 2;
	} else if (path->ack.pending >= WEFT__ACK_PACKETS + path->ack.extra_threshold && !path->ack.immediate) {
		path->ack.immediate = true;
		raise_ack_threshold(path);
	}
	if (path->ack.immediate)
		weft__path_dirty(path);
	else if (port->ack.deferred_path != path) /* else processing the deferred ACK sets the timer */
		weft__path_wake_by(path, path->ack.due_ns);
}

void weft__acks_before_sleep(struct weft__path_port *port)
{
	if (port->stats.paths > QUIET_PATHS_MAX || !weft__worker_is_between_sleeps(port->worker))
		return;
	WEFT_LIST_FOR_EACH(at, &port->paths) {
		struct weft__path *path = WEFT_CONTAINER_OF(at, struct weft__path, in_port);

		if (path->state == WEFT__PATH_UP && port->ack.late_ns)
			weft__ack_adapt_timeout(path);
		if (path->state != WEFT__PATH_UP || !path->ack.pending)
			continue;
		weft__path_acknowledge(path);
		weft__path_postpone_timer(path);
	}
}

/* ---- received ones ---- */

static uint64_t recent_late_ns(const struct weft__path_port *port)
{
	uint64_t halvings = (weft_worker_now(port->worker) - port->ack.late_at_ns) / LATE_HALF_LIFE_NS;

	return halvings < 64 ? port->ack.late_ns >> halvings : 0;
}

void weft__ack_adapt_timeout(struct weft__path *path)
{
	const struct weft__path_port *port = weft__path_port(path);
	uint64_t late_ns = weft__worker_is_between_sleeps(port->worker) ? recent_late_ns(port) : 0;

	path->recovery.timing.probe_floor_ns = MAX(path->net->driver->timing.probe_floor_ns, late_ns);
}

/*
 * Each timeout costs probes on two routes, and their replies. If hosts lack CPU, that would multiply their heartbeats and keep them
 * overloaded. So a worker that only has heartbeats waits longer once timeouts on several paths have proved needless.
 */
static void note_late_ack(struct weft__path *path, const struct weft__ack *ack)
{
	struct weft__path_port *port = weft__path_port(path);
	uint64_t late_ns = weft__recovery_lateness_ns(&path->recovery, path->lifecycle.last_rx_ns, ack);

	if (!late_ns || !weft__worker_is_between_sleeps(port->worker))
		return;
	if (port->ack.late_path && port->ack.late_path != path->id && 2 * late_ns >= recent_late_ns(port)) {
		port->ack.late_ns = MIN(2 * late_ns, LATE_MAX_NS);
		port->ack.late_at_ns = weft_worker_now(port->worker);
	}
	port->ack.late_path = path->id;
	weft__ack_adapt_timeout(path);
}

/* The strict limit on the queue would only hand the link to cross traffic. */
static bool is_low_latency(const struct weft__path *path)
{
	return weft__port_is_low_latency(weft__path_port(path)) &&
	       !weft__yield_has_cross_traffic(&path->yield, &path->recovery);
}

void weft__ack_note_port(struct weft__path *path)
{
	const struct weft__path_port *port = weft__path_port(path);

	path->recovery.unseen_ns = port->rx.unseen_ns;
	path->recovery.rx_wait_ns = port->rx.wait_ns;
	path->recovery.is_low_latency = is_low_latency(path);
}

static __attribute__((noinline)) void resume(struct weft__path *path)
{
	if (!weft__fast_path_refresh(path) && weft__scheduler_has_work(path))
		weft__path_dirty(path); /* the window has opened */
	else
		weft__path_schedule(path);
}

/* False: the path has ended, or may have been freed. */
static __attribute__((noinline)) bool process(struct weft__path *path, const struct weft__ack *ack)
{
	uint32_t bytes_in_flight = path->yield.bytes_in_flight;
	uint32_t all_bytes = path->recovery.bytes_in_flight, all_packets = path->recovery.packets_in_flight;

	weft__ack_note_port(path);
	if (WEFT_UNLIKELY(weft__path_port(path)->ack.late_ns))
		weft__ack_adapt_timeout(path);
	if (WEFT_UNLIKELY(path->recovery.probes))
		note_late_ack(path, ack);
	if (weft__recovery_acknowledged(&path->recovery, path->lifecycle.last_rx_ns, ack) < 0) {
		weft__path_violation(path, "an acknowledgement of what was never sent");
		return false;
	}
	if (path->has_own_port)
		weft__flow_on_ack(&path->flow, ack);
	weft__yield_on_ack(&path->yield, &path->recovery, bytes_in_flight);
	if (path->recovery.is_low_latency)
		weft__yield_check_queue(&path->yield, &path->recovery);
	else
		path->yield.queued_from_ns = 0;
	if (weft__path_has_credit(path)) /* other peers can hold no more after a loss */
		weft__flight_on_ack(&path->flight, &path->recovery, path->lifecycle.last_rx_ns,
				    all_bytes - path->recovery.bytes_in_flight,
				    all_packets - path->recovery.packets_in_flight);
	weft__admission_run(path);
	weft__path_report_room(path);
	if (path->state == WEFT__PATH_CLOSING) {
		if (!path->units.data_count && !path->outgoing.count && !path->lifecycle.closes_sent) {
			weft__path_continue_close(path);
			return false;
		}
	} else {
		path->lifecycle.waiting_since_ns = path->lifecycle.last_rx_ns;
	}
	resume(path);
	return true;
}

/* On a path with nothing queued, a routine ACK frees one unit and changes nothing else. False: it is for process. */
static bool process_routine(struct weft__path *path, const struct weft__ack *ack)
{
	struct weft__path_port *port = weft__path_port(path);
	uint32_t bytes_in_flight = path->yield.bytes_in_flight;
	void *handle;

	if (!path->fast.is_clear || path->state != WEFT__PATH_UP ||
	    !(handle = weft__recovery_acknowledged_oldest(&path->recovery, path->lifecycle.last_rx_ns, ack)))
		return false;
	weft__unit_acked_when_clear(path, handle);
	if (WEFT_UNLIKELY(port->ack.late_ns))
		weft__ack_adapt_timeout(path);
	path->recovery.is_low_latency = is_low_latency(path);
	weft__yield_on_ack(&path->yield, &path->recovery, bytes_in_flight);
	path->yield.queued_from_ns = 0; /* a path with nothing queued is not backing off */
	path->lifecycle.waiting_since_ns = path->lifecycle.last_rx_ns;
	if (WEFT_UNLIKELY(!path->fast.is_clear))
		resume(path);
	else if (path->ack.pending)
		weft__path_wake_by(path, path->ack.due_ns);
	else
		port->lifecycle.early = path;
	return true;
}

static __attribute__((noinline, flatten)) void process_deferred(struct weft__path_port *port)
{
	struct weft__path *path = port->ack.deferred_path;

	port->ack.deferred_path = NULL;
	if (port->ack.fast_path_bytes)
		weft__budget_on_packets(path, port->ack.fast_path_bytes, 1);
	if (!process_routine(path, &port->ack.deferred))
		(void)process(path, &port->ack.deferred);
}

void weft__ack_process_deferred(struct weft__path_port *port)
{
	if (port->ack.deferred_path)
		process_deferred(port);
}

bool weft__ack_receive(struct weft__path *path, const struct weft__ack *ack)
{
	struct weft__path_port *port = weft__path_port(path);

	/* The deferred one goes first, unless this path is closing: processing it might free the path. */
	if (path->state == WEFT__PATH_UP)
		weft__ack_process_deferred(port);
	return process(path, ack);
}

uint32_t weft__ack_defer(struct weft__path *path, const unsigned char *frame, uint32_t left_bytes)
{
	struct weft__path_port *port = weft__path_port(path);

	/* Several ranges signal a loss. An ACK of an unsent packet must be refused now, before that packet is sent. */
	if (port->ack.deferred_path || !weft__plain_ack_read(frame, left_bytes, &port->ack.deferred) ||
	    port->ack.deferred.ranges[0].last >= path->recovery.next_number)
		return 0;
	port->ack.deferred_path = path;
	port->ack.fast_path_bytes = 0;
	return WEFT__ACK_MIN;
}
