/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Builds packets from queued units, piggybacks the pending ACK, and sends them in bursts.
 */
#include "path/transmit/transmit.h"

#include "path/fragment.h"
#include "path/transmit/control_frames.h"
#include "path/transmit/packetize.h"

#include <string.h>

#define TRACKED_PROBES 12u     /* consecutive probes that count as in flight */
#define TIMED_BURST_PACKETS 8u /* shorter bursts are not worth reading the clock for */

void weft__path_dirty(struct weft__path *path)
{
	struct weft__path_port *port = weft__path_port(path);

	if (weft_list_empty(&path->in_dirty))
		weft_list_push_back(&port->tx.dirty, &path->in_dirty);
	port->base.flush_due = true;
	path->fast.is_clear = false;
}

static bool is_urgent(const struct weft__unit *unit)
{
	return unit->queue != WEFT_CLASS_NORMAL && !unit->chunk_len_bytes;
}

static bool is_too_long(const struct weft__unit *unit)
{
	uint32_t len_bytes = weft__unit_packet_bytes(unit);

	return len_bytes > WEFT__ALWAYS_FITS && len_bytes > weft__path_payload(unit->path);
}

/* ---- one packet ---- */

static __attribute__((noinline)) uint32_t write_ranges(struct weft__path *path, unsigned char *to, uint32_t used_bytes,
						       uint64_t delay_ns)
{
	struct weft__ack ack; /* not zeroed: most of its ranges are unused */

	weft__ranges_tidy(&path->ack.received);
	ack.delay_ns = delay_ns;
	weft__ranges_report(&path->ack.received, &ack);
	ack.ce_count = path->ack.ce_count;
	ack.has_ecn = path->ack.ce_count != 0;
	return weft__ack_write(to, weft__path_payload(path) - used_bytes, &ack);
}

uint32_t weft__path_write_ack(struct weft__path *path, unsigned char *to, uint32_t used_bytes)
{
	uint64_t delay_ns = weft_worker_now(weft__path_port(path)->worker) - path->ack.largest_ns;
	uint32_t len_bytes = WEFT__ACK_MIN;

	if (WEFT_UNLIKELY(path->ack.received.count != 1 || path->ack.ce_count))
		len_bytes = write_ranges(path, to, used_bytes, delay_ns);
	else
		weft__plain_ack_write(to, path->ack.received.at[0].first, path->ack.received.at[0].last, delay_ns);
	weft__ack_set_host_delay(to, path->ack.host_delay);
	return len_bytes;
}

/* The i-th packet of a burst, for a unit, or for nothing but an acknowledgement; returns its length. To be sealed. */
static uint32_t build(struct weft__path *path, unsigned int i, const struct weft__unit *unit, bool ack,
		      struct weft_net_tx *tx)
{
	struct weft__path_port *port = weft__path_port(path);
	unsigned char *to = port->tx.headers[i];
	uint32_t len_bytes = WEFT__PACKET_HEADER;

	weft__path_write_header(path, path->recovery.next_number + i, to);
	if (ack) {
		uint32_t used = unit ? weft__unit_packet_bytes(unit) - WEFT__ACK_MIN : len_bytes;

		len_bytes += weft__path_write_ack(path, to + len_bytes, used);
	}
	if (unit && unit->len_bytes <= WEFT__LITTLE_BYTES) { /* a piece of its own would take longer */
		if (unit->outgoing)
			weft__outgoing_write(unit, to + len_bytes);
		else
			memcpy(to + len_bytes, weft__unit_frames(unit), unit->len_bytes);
		len_bytes += unit->len_bytes;
	}
	weft__path_begin_tx(path, to, len_bytes, tx);
	if (unit && unit->len_bytes > WEFT__LITTLE_BYTES) {
		tx->pieces[tx->piece_count++] = (struct weft_net_piece){.data = weft__unit_frames(unit),
									.len_bytes = unit->len_bytes,
									.buf = unit->buf};
		len_bytes += unit->len_bytes;
	}
	if (unit && unit->chunk_len_bytes) {
		const struct weft__outgoing *outgoing = unit->outgoing;

		tx->pieces[tx->piece_count++] = (struct weft_net_piece){.data = outgoing->buf->data +
										outgoing->offset_bytes +
										unit->chunk_offset,
									.len_bytes = unit->chunk_len_bytes,
									.buf = weft__chunk_buf(outgoing)};
		len_bytes += unit->chunk_len_bytes;
	}
	return len_bytes;
}

static uint32_t yield_bytes_of(const struct weft__unit *unit)
{
	return unit->queue == WEFT_CLASS_NORMAL ? weft__unit_packet_bytes(unit) : 0;
}

/* Whether it has to wait, for the sake of urgent messages, while so much of its class is in flight. */
static bool yields(const struct weft__unit *unit, uint32_t bytes_in_flight)
{
	return bytes_in_flight && yield_bytes_of(unit) &&
	       bytes_in_flight + yield_bytes_of(unit) > weft__path_yield_window(unit->path);
}

/*
 * A full window sets the ACK-now bit, or both ends would wait for each other; only a few times per window, since with a
 * steady flow of ACKs it is always full. The small window beside urgent traffic needs early ACKs too, or it would be
 * sent as one burst each time and build a queue.
 */
static bool needs_ack_now(const struct weft__unit *unit, uint32_t room, uint32_t len_bytes)
{
	struct weft__path *path = unit->path;
	bool is_full, is_little;

	path->tx.bytes_since_ack_now += len_bytes;
	is_full = room < path->route->payload_max &&
		  (path->tx.bytes_since_ack_now >= path->recovery.congestion.at.window_bytes / 4 ||
		   path->recovery.queue.drain_from);
	is_little = unit->queue == WEFT_CLASS_NORMAL &&
		    path->tx.bytes_since_ack_now >= weft__path_yield_window(path) / 4;
	if (!is_full && !is_little)
		return false;
	path->tx.bytes_since_ack_now = 0;
	return true;
}

static void seal_all(struct weft__path *path, struct weft_net_tx *burst, struct weft__unit *const *units,
		     unsigned int count)
{
	unsigned char *staging = weft__path_port(path)->tx.staging;

	for (unsigned int i = 0; i < count; i++) {
		if (i + 1 < count && units[i + 1]->chunk_len_bytes && !path->keys)
			weft__chunk_fetch(burst[i + 1].pieces[1].data, units[i + 1]->chunk_len_bytes);
		weft__burst_seal(path, &burst[i], &staging);
	}
}

void weft__path_sent(struct weft__path *path, struct weft__unit *unit, uint32_t len_bytes)
{
	struct weft__path_port *port = weft__path_port(path);
	uint64_t now_ns = weft_worker_now(port->worker);

	port->path_stats.tx_packets++;
	if (unit) {
		unit->packets++;
		unit->state = WEFT__UNIT_IN_FLIGHT;
		path->lifecycle.last_tx_ns = now_ns;
		path->yield.bytes_in_flight += yield_bytes_of(unit) - unit->yield_bytes;
		unit->yield_bytes = (uint16_t)yield_bytes_of(unit);
		if (!path->recovery.packets_in_flight)
			path->lifecycle.waiting_since_ns = now_ns;
	}
	(void)weft__recovery_sent(&path->recovery, now_ns, len_bytes, unit ? weft__unit_handle(unit) : NULL);
	path->ack_only_packets += !unit;
}

/* ---- many ---- */

/* Short bursts and infrequent senders are never held back. */
static bool is_paced(struct weft__path *path, uint64_t now_ns)
{
	return path->tx.pace_at_ns > now_ns;
}

static void pace(struct weft__path *path, uint64_t now_ns, uint32_t len_bytes)
{
	path->tx.pace_at_ns = weft__pace_after(path, now_ns, len_bytes);
}

/* Limits the congestion window's room to what the receiver can hold after a loss. */
static uint32_t flight_room(const struct weft__path *path, uint32_t room, uint32_t more_bytes)
{
	uint32_t most = weft__flight_max_bytes(&path->flight) + more_bytes, in_flight = path->recovery.bytes_in_flight;

	if (in_flight >= most)
		return 0;
	return room < most - in_flight ? room : most - in_flight;
}

/* Whether it may go after burst_bytes, of which room has been taken. What is urgent and small goes a little beyond that. */
static bool fits(struct weft__path *path, const struct weft__unit *unit, uint32_t room, uint32_t burst_bytes)
{
	uint32_t len_bytes = weft__unit_packet_bytes(unit);

	if (len_bytes <= room)
		return true;
	return is_urgent(unit) &&
	       burst_bytes + len_bytes <=
		       flight_room(path, weft__recovery_urgent_room(&path->recovery), WEFT__URGENT_BYTES);
}

/* GSO needs packets of equal length, so on a socket a delayed ACK skips full packets and waits for a shorter or the last one. */
static bool takes_ack(const struct weft__path *path, const struct weft__unit *unit)
{
	if (path->ack.immediate || !(path->net->driver->caps & WEFT_NET_UDP_SOCKET))
		return true;
	if (unit->chunk_len_bytes)
		return weft__unit_packet_bytes(unit) + WEFT__GRAIN_BYTES <= weft__path_payload(path);
	return unit->messages < 2 ||
	       (weft_list_empty(&path->scheduler.waiting[unit->queue]) && !path->scheduler.open[unit->queue]);
}

/*
 * Fills a burst as far as there is room, and may_bytes, which it lowers, are left; returns how many packets. Sets *ack_at to the
 * index of the one that takes a pending ACK, if there is one. Sets *is_cut_short if the rest is for burst.c.
 */
static __attribute__((flatten)) unsigned int fill(struct weft__path *path, struct weft_net_tx *burst,
						  struct weft__unit **units, uint32_t *lens, int32_t *may_bytes,
						  unsigned int *ack_at, bool *is_cut_short)
{
	struct weft__path_port *port = weft__path_port(path);
	unsigned int count = 0;
	uint32_t room, burst_bytes = 0, normal_bytes = path->yield.bytes_in_flight;
	uint64_t now_ns, paced_ns;

	if (!weft__scheduler_has_work(path))
		return 0;
	weft__port_renew_clock(port); /* before the pace is looked at, so that its timer goes by the same time */
	now_ns = weft_worker_now(port->worker);
	paced_ns = is_paced(path, now_ns) ? now_ns : now_ns + weft__pace_ahead_ns(path);
	room = flight_room(path, weft__recovery_room(&path->recovery), 0);
	while (*may_bytes > 0 && count < WEFT__TX_BURST && count < weft__recovery_free_slots(&path->recovery) &&
	       weft__scheduler_has_work(path) && (!is_paced(path, paced_ns) || weft__scheduler_has_urgent(path))) {
		struct weft__unit *unit = weft__scheduler_next(path);

		for (; unit; unit = weft__scheduler_bypass(unit, now_ns)) {
			if (is_too_long(unit))
				weft__unit_split(unit);
			if (fits(path, unit, room, burst_bytes) && !yields(unit, normal_bytes) &&
			    (!is_paced(path, paced_ns) || is_urgent(unit)))
				break;
			weft__scheduler_requeue(unit);
		}
		if (!unit)
			break;
		units[count] = unit;
		if (*ack_at > count && takes_ack(path, unit))
			*ack_at = count;
		lens[count] = build(path, count, unit, *ack_at == count && path->ack.pending, &burst[count]);
		burst_bytes += lens[count];
		normal_bytes += yield_bytes_of(unit);
		room -= room < lens[count] ? room : lens[count];
		if (needs_ack_now(unit, room, lens[count]) || path->tx.wants_ack_now)
			weft__packet_set_ack_now(port->tx.headers[count]);
		path->tx.wants_ack_now = false;
		if (!is_paced(path, paced_ns)) /* urgent packets pass the pacer, and do not delay the others */
			pace(path, now_ns, lens[count]);
		*may_bytes -= (int32_t)lens[count];
		count++;
		if (unit->outgoing && (count == 1 || unit->outgoing != units[count - 2]->outgoing) &&
		    weft__burst_is_next(path, burst_bytes, *may_bytes)) {
			*is_cut_short = true;
			break;
		}
	}
	return count;
}

/* Returns how many packets it had; the net has *taken. */
static unsigned int send_burst(struct weft__path *path, int32_t *may_bytes, unsigned int *taken, bool *is_cut_short)
{
	struct weft__unit *units[WEFT__TX_BURST];
	struct weft_net_tx burst[WEFT__TX_BURST];
	uint32_t lens[WEFT__TX_BURST];
	unsigned int ack_at = WEFT__TX_BURST, count = fill(path, burst, units, lens, may_bytes, &ack_at, is_cut_short),
		     gone;

	seal_all(path, burst, units, count);
	gone = count ? weft__path_net_tx(path, burst, count) : 0;
	for (unsigned int i = 0; i < gone; i++)
		weft__path_sent(path, units[i], lens[i]);
	if (gone > ack_at)
		weft__path_ack_sent(path);
	for (unsigned int i = count; i > gone; i--)
		weft__scheduler_requeue(units[i - 1]);
	*taken = gone;
	return count;
}

/* Call it after a burst, whose timestamp is last_tx_ns. */
static void time_burst(struct weft__path *path)
{
	struct weft_worker *worker = weft__path_port(path)->worker;
	uint64_t span_ns = weft_clock_now(weft_worker_clock(worker)) - path->lifecycle.last_tx_ns;

	span_ns = MIN(span_ns, path->recovery.timing.granularity_ns);
	path->recovery.burst_ns = (3 * path->recovery.burst_ns + span_ns) / 4;
}

bool weft__path_transmit(struct weft__path *path)
{
	struct weft__path_port *port = weft__path_port(path);
	/* Urgent messages wait for a turn of bulk at both ends, so the turns are shorter beside them. */
	int32_t may_bytes = weft__port_is_low_latency(port) ? WEFT__TURN_LOW_LATENCY_BYTES : WEFT__TURN_BYTES;
	unsigned int count, taken;
	size_t lacks_bytes;
	bool is_cut_short;

	if (WEFT_UNLIKELY(path->subflow) && !weft__subflow_enter(path->subflow))
		return true;
	if (path->net->waiting_bytes) { /* what is left of earlier turns is part of this one */
		may_bytes -= (int32_t)path->net->waiting_bytes;
		if (may_bytes <= 0 && (weft__scheduler_has_urgent(path) || !weft__scheduler_has_work(path)))
			may_bytes = 1; /* one packet, or nothing to come back for */
	}
	do {
		int32_t before_bytes = may_bytes;

		is_cut_short = false;
		count = weft__scheduler_has_only_bulk(path) ? weft__burst_send(path, &may_bytes, &taken) : 0;
		if (!count)
			count = send_burst(path, &may_bytes, &taken, &is_cut_short);
		if (taken >= TIMED_BURST_PACKETS)
			time_burst(path);
		if (count == WEFT__TX_BURST && may_bytes < before_bytes - may_bytes)
			may_bytes = 0; /* a partial burst costs the kernel nearly as much as a full one */
		lacks_bytes = taken < count ? weft_pool_wants(port->pool) : 0;
		if (lacks_bytes) /* some nets copy packets into buffers of ours */
			weft__path_wants_memory(port, lacks_bytes);
	} while (taken == count && (count >= WEFT__RECOVERY_BURST || is_cut_short));
	if (WEFT_UNLIKELY(path->subflow))
		weft__subflow_leave(path->subflow);
	weft__path_schedule(path);
	return taken == count && may_bytes > 0; /* an ACK or the timer resumes what waits for the window or the pacer */
}

/* ---- outside of the window ---- */

void weft__path_acknowledge(struct weft__path *path)
{
	struct weft_net_tx tx;
	uint32_t len_bytes;

	if (!path->ack.pending)
		return;
	len_bytes = build(path, 0, NULL, true, &tx);
	weft__packet_seal(path, &tx);
	if (weft__packets_tx(path, &tx, 1) == 1) {
		weft__path_sent(path, NULL, len_bytes);
		weft__path_ack_sent(path);
	}
}

/*
 * The oldest unit in flight, which may be the only loss. A receiver without a slot for it keeps refusing it, so every
 * other probe is one that cannot be refused. Its ACK exposes the losses, which frees the window for what the receiver
 * is waiting for.
 */
static struct weft__unit *take_for_probe(struct weft__path *path)
{
	void *handle = weft__recovery_oldest(&path->recovery);
	struct weft__unit *oldest = handle ? weft__unit_from_handle(weft__path_port(path), handle) : NULL, *next = NULL;
	/* A burst cannot be retransmitted as it is, and the next chunk may exceed the MTU too. */
	bool is_burst = oldest && oldest->burst_chunks;

	if (oldest && (oldest->arrived || is_burst || is_too_long(oldest)))
		oldest = NULL;
	if (oldest && path->recovery.probes % 2)
		return oldest;
	if (!oldest && !is_burst)
		next = weft__scheduler_next(path);
	if (!next && weft__path_ping(path))
		next = weft__scheduler_next(path);
	return next ? next : oldest;
}

static void probe(struct weft__path *path)
{
	struct weft__path_port *port = weft__path_port(path);
	struct weft__unit *unit;
	struct weft_net_tx tx;
	uint32_t len_bytes;

	weft__ack_adapt_timeout(path);
	weft__migration_on_timeout(path);
	/* A peer may stall for hours, and must not use up the port's units. Any ACK exposes the losses. */
	if (path->recovery.probes > TRACKED_PROBES) {
		port->path_stats.probes += weft__path_ping_once(path);
		path->lifecycle.last_tx_ns = weft_worker_now(port->worker);
		return;
	}
	unit = take_for_probe(path);
	if (!unit)
		return;
	if (is_too_long(unit))
		weft__unit_split(unit);
	len_bytes = build(path, 0, unit, path->ack.pending, &tx);
	weft__packet_set_ack_now(port->tx.headers[0]);
	weft__packet_seal(path, &tx);
	if (weft__path_net_tx(path, &tx, 1) == 1) {
		weft__path_sent(path, unit, len_bytes);
		weft__path_ack_sent(path);
		port->path_stats.probes++;
	} else if (unit->state != WEFT__UNIT_IN_FLIGHT) {
		weft__scheduler_requeue(unit);
	}
}

void weft__path_probe(struct weft__path *path)
{
	if (path->subflow && !weft__subflow_enter(path->subflow))
		return;
	probe(path);
	if (path->subflow)
		weft__subflow_leave(path->subflow);
}
