/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Packets out: parcels that wait, as far as the congestion window and the pace allow, with what is to be acknowledged
 * riding along.
 */
#include "path/transmit.h"

#include "path/fragment.h"

#include <string.h>

void weft__path_dirty(struct weft__path *path)
{
	struct weft__path_port *port = weft__path_port(path);

	if (weft_list_empty(&path->in_dirty))
		weft_list_push_back(&port->dirty, &path->in_dirty);
	port->base.flush_due = true;
	path->is_clear = false;
}

static bool is_urgent(const struct weft__parcel *parcel)
{
	return parcel->queue != WEFT_CLASS_NORMAL && !parcel->chunk_len_bytes;
}

static bool is_too_long(const struct weft__parcel *parcel)
{
	uint32_t len_bytes = weft__parcel_packet_bytes(parcel);

	return len_bytes > WEFT__PAYLOAD_MIN && len_bytes > weft__path_payload(parcel->path);
}

/* ---- one packet ---- */

static __attribute__((noinline)) uint32_t write_ranges(struct weft__path *path, unsigned char *to, uint32_t used_bytes,
						       uint64_t delay_ns)
{
	struct weft__ack ack; /* filled in by hand: there is room for many more ranges than there are */

	weft__ranges_tidy(&path->came);
	ack.delay_ns = delay_ns;
	ack.range_count = path->came.count;
	ack.ce_count = path->ce_count;
	ack.has_ecn = path->ce_count != 0;
	for (unsigned int i = 0; i < path->came.count; i++) {
		ack.ranges[i].first = path->came.at[i].first;
		ack.ranges[i].last = path->came.at[i].last;
	}
	return weft__ack_write(to, weft__path_payload(path) - used_bytes, &ack);
}

uint32_t weft__path_write_ack(struct weft__path *path, unsigned char *to, uint32_t used_bytes)
{
	uint64_t delay_ns = weft_worker_now(weft__path_port(path)->worker) - path->largest_seen_ns;

	if (WEFT_UNLIKELY(path->came.count != 1 || path->ce_count))
		return write_ranges(path, to, used_bytes, delay_ns);
	weft__plain_ack_write(to, path->came.at[0].first, path->came.at[0].last, delay_ns);
	return WEFT__ACK_MIN;
}

/* The i-th packet of a burst, for a parcel, or for nothing but an acknowledgement; returns its length. To be sealed. */
static uint32_t build(struct weft__path *path, unsigned int i, const struct weft__parcel *parcel, bool ack,
		      struct weft_net_tx *tx)
{
	struct weft__path_port *port = weft__path_port(path);
	unsigned char *to = port->heads[i];
	uint32_t len_bytes = WEFT__PACKET_HEAD;

	weft__path_write_head(path, path->recovery.next_number + i, to);
	if (ack) {
		uint32_t used = parcel ? weft__parcel_packet_bytes(parcel) - WEFT__ACK_MIN : len_bytes;

		len_bytes += weft__path_write_ack(path, to + len_bytes, used);
	}
	if (parcel && parcel->len_bytes <= WEFT__LITTLE_BYTES) { /* a piece of its own would take longer */
		if (parcel->outgoing)
			weft__outgoing_write(parcel, to + len_bytes);
		else
			memcpy(to + len_bytes, weft__parcel_frames(parcel), parcel->len_bytes);
		len_bytes += parcel->len_bytes;
	}
	weft__path_begin_tx(path, to, len_bytes, tx);
	if (parcel && parcel->len_bytes > WEFT__LITTLE_BYTES) {
		tx->pieces[tx->piece_count++] = (struct weft_net_piece){.data = weft__parcel_frames(parcel),
									.len_bytes = parcel->len_bytes,
									.buf = parcel->buf};
		len_bytes += parcel->len_bytes;
	}
	if (parcel && parcel->chunk_len_bytes) {
		const struct weft__outgoing *outgoing = parcel->outgoing;

		tx->pieces[tx->piece_count++] = (struct weft_net_piece){.data = outgoing->buf->data +
										outgoing->offset_bytes +
										parcel->chunk_offset,
									.len_bytes = parcel->chunk_len_bytes,
									.buf = outgoing->buf};
		len_bytes += parcel->chunk_len_bytes;
	}
	return len_bytes;
}

static uint32_t yield_bytes_of(const struct weft__parcel *parcel)
{
	return parcel->queue == WEFT_CLASS_NORMAL ? weft__parcel_packet_bytes(parcel) : 0;
}

/* Whether it has to wait, for the sake of urgent messages, while so much of its class is under way. */
static bool yields(const struct weft__parcel *parcel, uint32_t flying_bytes)
{
	return flying_bytes && yield_bytes_of(parcel) &&
	       flying_bytes + yield_bytes_of(parcel) > weft__path_yield_window(parcel->path);
}

/*
 * When the window is full, so that we would wait for a receiver that waits for more to acknowledge, the packet says so; a
 * few times a window, since where acknowledgements come all the time each finds it full. The little that is under way beside urgent
 * messages must not wait until all of it has arrived: it would go out together again, and stand in its own way.
 */
static bool hurries(const struct weft__parcel *parcel, uint32_t room, uint32_t len_bytes)
{
	struct weft__path *path = parcel->path;
	bool is_full, is_little;

	path->unhurried_bytes += len_bytes;
	is_full = room < path->route->payload_max &&
		  path->unhurried_bytes >= path->recovery.congestion.at.window_bytes / 4;
	is_little = parcel->queue == WEFT_CLASS_NORMAL && path->unhurried_bytes >= weft__path_yield_window(path) / 4;
	if (!is_full && !is_little)
		return false;
	path->unhurried_bytes = 0;
	return true;
}

static void seal(const struct weft_net_tx *tx)
{
	weft__packet_seal((unsigned char *)(uintptr_t)tx->pieces[0].data, tx->pieces, tx->piece_count);
}

static void seal_all(const struct weft_net_tx *burst, struct weft__parcel *const *parcels, unsigned int count)
{
	for (unsigned int i = 0; i < count; i++) {
		if (i + 1 < count && parcels[i + 1]->chunk_len_bytes)
			weft__chunk_fetch(burst[i + 1].pieces[1].data, parcels[i + 1]->chunk_len_bytes);
		seal(&burst[i]);
	}
}

void weft__path_sent(struct weft__path *path, struct weft__parcel *parcel, uint32_t len_bytes)
{
	struct weft__path_port *port = weft__path_port(path);
	uint64_t now_ns = weft_worker_now(port->worker);

	port->path_stats.tx_packets++;
	if (parcel) {
		parcel->packets++;
		parcel->state = WEFT__PARCEL_FLYING;
		path->said_ns = now_ns;
		path->yield.flying_bytes += yield_bytes_of(parcel) - parcel->yield_bytes;
		parcel->yield_bytes = (uint16_t)yield_bytes_of(parcel);
		if (!path->recovery.flying_count)
			path->asked_ns = now_ns;
	}
	(void)weft__recovery_sent(&path->recovery, now_ns, len_bytes, parcel ? weft__parcel_name(parcel) : NULL);
}

/* ---- many ---- */

/* Until when the pace holds the path back; 0: it does not. Short bursts pass, and so does whoever sends seldom. */
static bool is_paced(struct weft__path *path, uint64_t now_ns)
{
	return path->pace_at_ns > now_ns;
}

static void pace(struct weft__path *path, uint64_t now_ns, uint32_t len_bytes)
{
	path->pace_at_ns = weft__pace_after(path, now_ns, len_bytes);
}

/* Of what the network may take, what the receiver is ready to keep should something before it be lost. */
static uint32_t flight_room(const struct weft__path *path, uint32_t room, uint32_t more_bytes)
{
	uint32_t most = WEFT__FLIGHT_BYTES + more_bytes, flying = path->recovery.flying_bytes;

	if (flying >= most)
		return 0;
	return room < most - flying ? room : most - flying;
}

/* Whether it may go after burst_bytes, of which room has been taken. What is urgent and small goes a little beyond that. */
static bool fits(struct weft__path *path, const struct weft__parcel *parcel, uint32_t room, uint32_t burst_bytes)
{
	uint32_t len_bytes = weft__parcel_packet_bytes(parcel);

	if (len_bytes <= room)
		return true;
	return is_urgent(parcel) &&
	       burst_bytes + len_bytes <=
		       flight_room(path, weft__recovery_urgent_room(&path->recovery), WEFT__URGENT_BYTES);
}

/* Fills a burst as far as there is room, and may_bytes, which it lowers, are left; returns how many packets. */
static __attribute__((flatten)) unsigned int fill(struct weft__path *path, struct weft_net_tx *burst,
						  struct weft__parcel **parcels, uint32_t *lens, int32_t *may_bytes)
{
	struct weft__path_port *port = weft__path_port(path);
	unsigned int count = 0;
	uint32_t room, burst_bytes = 0, normal_bytes = path->yield.flying_bytes;
	uint64_t now_ns;

	if (!weft__next_is_there(path))
		return 0;
	weft__port_renew_clock(port); /* before the pace is looked at, so that its timer goes by the same time */
	now_ns = weft_worker_now(port->worker);
	room = flight_room(path, weft__recovery_room(&path->recovery), 0);
	while (*may_bytes > 0 && count < WEFT__TX_BURST && count < weft__recovery_places(&path->recovery) &&
	       weft__next_is_there(path) && (!is_paced(path, now_ns) || weft__next_is_urgent(path))) {
		struct weft__parcel *parcel = weft__next_take(path);

		for (; parcel; parcel = weft__next_take_past(parcel, now_ns)) {
			if (is_too_long(parcel))
				weft__parcel_cut(parcel);
			if (fits(path, parcel, room, burst_bytes) && !yields(parcel, normal_bytes) &&
			    (!is_paced(path, now_ns) || is_urgent(parcel)))
				break;
			weft__next_put_back(parcel);
		}
		if (!parcel)
			break;
		parcels[count] = parcel;
		lens[count] = build(path, count, parcel, !count && path->ack_count, &burst[count]);
		burst_bytes += lens[count];
		normal_bytes += yield_bytes_of(parcel);
		room -= room < lens[count] ? room : lens[count];
		if (hurries(parcel, room, lens[count]) || path->asks)
			weft__packet_hurry(port->heads[count]);
		path->asks = false;
		if (!is_paced(path, now_ns)) /* urgent ones go out between, and hold up nobody for it */
			pace(path, now_ns, lens[count]);
		*may_bytes -= (int32_t)lens[count];
		count++;
	}
	return count;
}

/* Returns how many packets it had; the net has *taken. */
static unsigned int send_burst(struct weft__path *path, int32_t *may_bytes, unsigned int *taken)
{
	struct weft__parcel *parcels[WEFT__TX_BURST];
	struct weft_net_tx burst[WEFT__TX_BURST];
	uint32_t lens[WEFT__TX_BURST];
	unsigned int count = fill(path, burst, parcels, lens, may_bytes), gone;

	seal_all(burst, parcels, count);
	gone = count ? weft__path_net_tx(path, burst, count) : 0;
	for (unsigned int i = 0; i < gone; i++)
		weft__path_sent(path, parcels[i], lens[i]);
	if (gone)
		weft__path_ack_said(path);
	for (unsigned int i = count; i > gone; i--)
		weft__next_put_back(parcels[i - 1]);
	*taken = gone;
	return count;
}

bool weft__path_transmit(struct weft__path *path)
{
	struct weft__path_port *port = weft__path_port(path);
	/* What is urgent waits for the turns of bulk, here and where both arrive. */
	int32_t may_bytes = weft__port_is_lively(port) ? WEFT__TURN_LIVELY_BYTES : WEFT__TURN_BYTES;
	unsigned int count, taken;
	size_t lacks_bytes;

	if (port->net->waiting_bytes) { /* what is left of earlier turns is part of this one */
		may_bytes -= (int32_t)port->net->waiting_bytes;
		if (may_bytes <= 0 && (weft__next_is_urgent(path) || !weft__next_is_there(path)))
			may_bytes = 1; /* one packet, or nothing to come back for */
	}
	do {
		int32_t before_bytes = may_bytes;

		count = weft__next_is_bulk(path) ? weft__run_send(path, &may_bytes, &taken) : 0;
		if (!count)
			count = send_burst(path, &may_bytes, &taken);
		if (count == WEFT__TX_BURST && may_bytes < before_bytes - may_bytes)
			may_bytes = 0; /* a part of a burst costs the kernel nearly as much as a whole one */
		lacks_bytes = taken < count ? weft_pool_wants(port->pool) : 0;
		if (lacks_bytes) /* some nets copy packets into buffers of ours */
			weft__path_wants_memory(port, lacks_bytes);
	} while (taken == count && count >= WEFT__RECOVERY_BURST);
	weft__path_schedule(path);
	return taken == count && may_bytes > 0; /* what waits for room or for its time is told when that is there */
}

/* ---- outside of the window ---- */

void weft__path_acknowledge(struct weft__path *path)
{
	struct weft__path_port *port = weft__path_port(path);
	struct weft_net_tx tx;
	uint32_t len_bytes;

	if (!path->ack_count)
		return;
	len_bytes = build(path, 0, NULL, true, &tx);
	seal(&tx);
	if (port->net->tx(port->net, &tx, 1) == 1) {
		weft__path_sent(path, NULL, len_bytes);
		weft__path_ack_said(path);
	}
}

/*
 * The oldest that flies, which may be all that was lost. A receiver that has no place for it refuses it for ever: so every other
 * time something that nobody refuses. The answer tells what has come, and the others leave room for what the receiver waits for.
 */
static struct weft__parcel *take_for_probe(struct weft__path *path)
{
	void *name = weft__recovery_oldest(&path->recovery);
	struct weft__parcel *oldest = name ? weft__parcel_of(weft__path_port(path), name) : NULL, *next = NULL;
	/* It cannot go again as it is, and the next chunk may be as much too long for the way. */
	bool is_run = oldest && oldest->run_chunks;

	if (oldest && (oldest->arrived || is_run || is_too_long(oldest)))
		oldest = NULL;
	if (oldest && path->recovery.probes % 2)
		return oldest;
	if (!oldest && !is_run)
		next = weft__next_take(path);
	if (!next && weft__path_ping(path))
		next = weft__next_take(path);
	return next ? next : oldest;
}

void weft__path_probe(struct weft__path *path)
{
	struct weft__path_port *port = weft__path_port(path);
	struct weft__parcel *parcel = take_for_probe(path);
	struct weft_net_tx tx;
	uint32_t len_bytes;

	if (!parcel)
		return;
	if (is_too_long(parcel))
		weft__parcel_cut(parcel);
	len_bytes = build(path, 0, parcel, path->ack_count, &tx);
	weft__packet_hurry(port->heads[0]);
	seal(&tx);
	if (weft__path_net_tx(path, &tx, 1) == 1) {
		weft__path_sent(path, parcel, len_bytes);
		weft__path_ack_said(path);
		port->path_stats.probes++;
	} else if (parcel->state != WEFT__PARCEL_FLYING) {
		weft__next_put_back(parcel);
	}
}
