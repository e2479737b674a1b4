/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Packets out: parcels that wait, as far as the congestion window and the pace allow, with what is to be acknowledged
 * riding along.
 */
#include "path/parcel.h"

#include <string.h>

void weft__path_dirty(struct weft__path *path)
{
	struct weft__path_port *port = weft__path_port(path);

	if (weft_list_empty(&path->in_dirty))
		weft_list_push_back(&port->dirty, &path->in_dirty);
	port->base.flush_due = true;
}

/* ---- what next ---- */

/* Whether its receiver might have to hold more small messages than it can, for some that were sent before and have not arrived. */
static bool is_far_ahead(const struct weft__parcel *parcel)
{
	const struct weft__path *path = parcel->path;
	const struct weft__parcel *oldest;

	if (weft_list_empty(&path->small_sent))
		return false;
	oldest = WEFT_CONTAINER_OF(path->small_sent.next, struct weft__parcel, in_sent);
	return path->small_sent_count + parcel->messages - oldest->sent_before > WEFT__PATH_HELD;
}

static bool is_held_back(const struct weft__parcel *parcel)
{
	return parcel->messages && weft_list_empty(&parcel->in_sent) &&
	       (is_far_ahead(parcel) || weft__outgoing_holds_up(parcel));
}

/* What was lost so often that it waits behind those that may wait for it: the oldest small ones, or a chunk of a large one. */
static struct weft__parcel *left_behind(const struct weft__path *path, unsigned int queue)
{
	const struct weft_list *waiting = &path->waiting[queue];
	struct weft__parcel *parcel;

	if (!weft_list_empty(&path->small_sent)) {
		parcel = WEFT_CONTAINER_OF(path->small_sent.next, struct weft__parcel, in_sent);
		if (!weft_list_empty(&parcel->link))
			return parcel;
	}
	for (struct weft_list *at = waiting->next; path->chunks_behind && at != waiting; at = at->next) {
		parcel = WEFT_CONTAINER_OF(at, struct weft__parcel, link);
		if (parcel->is_chunk_behind)
			return parcel;
	}
	return NULL;
}

/* None while its receiver might have to hold more than it can, unless that waits for what is left behind. */
static struct weft__parcel *take_waiting(struct weft__path *path, unsigned int queue)
{
	struct weft__parcel *parcel;

	if (weft_list_empty(&path->waiting[queue]) && path->open[queue])
		weft__parcel_shut(path, queue);
	if (weft_list_empty(&path->waiting[queue]))
		return NULL;
	parcel = WEFT_CONTAINER_OF(path->waiting[queue].next, struct weft__parcel, link);
	if (is_held_back(parcel))
		parcel = left_behind(path, queue);
	if (!parcel)
		return NULL;
	weft__parcel_take(parcel);
	if (parcel->messages && weft_list_empty(&parcel->in_sent)) {
		parcel->sent_before = path->small_sent_count;
		path->small_sent_count += parcel->messages;
		weft_list_push_back(&path->small_sent, &parcel->in_sent);
	}
	return parcel;
}

static struct weft__parcel *take_lost(struct weft__path *path, unsigned int queue)
{
	struct weft_list *first = weft_list_pop_front(&path->again[queue]);

	return first ? WEFT_CONTAINER_OF(first, struct weft__parcel, link) : NULL;
}

/* Small ones and chunks of large ones take turns, so that neither waits for all of the other. */
static struct weft__parcel *take_of_class(struct weft__path *path, enum weft_class class_)
{
	struct weft__parcel *parcel = take_lost(path, class_);

	if (parcel)
		return parcel;
	if (path->large_next && weft__outgoing_ready(path, class_) && (parcel = weft__outgoing_next(path, class_))) {
		path->large_next = false;
		return parcel;
	}
	path->large_next = true;
	parcel = take_waiting(path, class_);
	if (!parcel && weft__outgoing_ready(path, class_))
		parcel = weft__outgoing_next(path, class_);
	return parcel;
}

static struct weft__parcel *take_next(struct weft__path *path)
{
	struct weft__parcel *parcel = take_lost(path, WEFT__QUEUE_OWN);

	if (!parcel)
		parcel = take_waiting(path, WEFT__QUEUE_OWN);
	if (!parcel)
		parcel = take_of_class(path, WEFT_CLASS_EXPRESS);
	return parcel ? parcel : take_of_class(path, WEFT_CLASS_NORMAL);
}

static void put_back(struct weft__parcel *parcel)
{
	parcel->state = WEFT__PARCEL_WAITING;
	weft_list_push_front(&parcel->path->again[parcel->queue], &parcel->link);
}

static bool has_parcel(const struct weft__path *path, unsigned int queue)
{
	return !weft_list_empty(&path->again[queue]) || !weft_list_empty(&path->waiting[queue]) || path->open[queue];
}

/* Whether there is something small that is urgent, or may be: it waits neither for its pace nor for bulk to arrive. */
static bool has_urgent(const struct weft__path *path)
{
	return has_parcel(path, WEFT__QUEUE_OWN) || has_parcel(path, WEFT_CLASS_EXPRESS);
}

static bool is_urgent(const struct weft__parcel *parcel)
{
	return parcel->queue != WEFT_CLASS_NORMAL && !parcel->chunk_len_bytes;
}

static bool has_next(const struct weft__path *path)
{
	return has_urgent(path) || has_parcel(path, WEFT_CLASS_NORMAL) ||
	       weft__outgoing_ready(path, WEFT_CLASS_EXPRESS) || weft__outgoing_ready(path, WEFT_CLASS_NORMAL);
}

/* Packets of that many bytes pass everywhere, and are not worth asking how long they may be. */
#define SHORT_BYTES 256u

static bool is_too_long(const struct weft__parcel *parcel)
{
	uint32_t len_bytes = weft__parcel_packet_bytes(parcel);

	return len_bytes > SHORT_BYTES && weft__path_payload(parcel->path) >= SHORT_BYTES &&
	       len_bytes > weft__path_payload(parcel->path);
}

/* ---- one packet ---- */

/* The acknowledgement of what has come; returns its length. */
static uint32_t write_ack(struct weft__path *path, unsigned char *to, uint32_t room_bytes)
{
	struct weft__path_port *port = weft__path_port(path);
	struct weft__ack ack; /* filled in by hand: mostly there is one range, and room for many */

	ack.delay_ns = weft_worker_now(port->worker) - path->largest_seen_ns;
	ack.range_count = path->came.count;
	ack.ce_count = path->ce_count;
	ack.has_ecn = path->ce_count != 0;
	for (unsigned int i = 0; i < path->came.count; i++) {
		ack.ranges[i].first = path->came.at[i].first;
		ack.ranges[i].last = path->came.at[i].last;
	}
	return weft__ack_write(to, room_bytes, &ack);
}

/* The i-th packet of a burst, for a parcel, or for nothing but an acknowledgement; returns its length. To be sealed. */
static uint32_t build(struct weft__path *path, unsigned int i, const struct weft__parcel *parcel, bool ack,
		      struct weft_net_tx *tx)
{
	struct weft__path_port *port = weft__path_port(path);
	unsigned char *to = port->heads[i];
	struct weft__packet_head head = {.steer = path->peer_steer,
					 .form = WEFT__FORM_PATH,
					 .path = path->peer_id,
					 .number = path->recovery.next_number + i};
	uint32_t len_bytes = WEFT__PACKET_HEAD;

	weft__packet_head_write(&head, to);
	if (ack) {
		uint32_t used = parcel ? weft__parcel_packet_bytes(parcel) - WEFT__ACK_MIN : len_bytes;

		len_bytes += write_ack(path, to + len_bytes, weft__path_payload(path) - used);
	}
	if (parcel && parcel->len_bytes <= WEFT__LITTLE_BYTES) { /* a piece of its own would take longer */
		memcpy(to + len_bytes, weft__parcel_frames(parcel), parcel->len_bytes);
		len_bytes += parcel->len_bytes;
	}
	tx->route = path->route;
	tx->piece_count = 1; /* the others are nobody's */
	tx->ecn = WEFT_ECN_ECT0;
	tx->pieces[0] = (struct weft_net_piece){.data = to, .len_bytes = len_bytes};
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

/*
 * When the window is full, so that we would wait for a receiver that waits for more to acknowledge, the packet says so; a
 * few times a window, since where acknowledgements come all the time each finds it full.
 */
static bool hurries(struct weft__path *path, uint32_t room, uint32_t len_bytes)
{
	path->unhurried_bytes += len_bytes;
	if (room >= path->route->payload_max || path->unhurried_bytes < path->recovery.congestion.at.window_bytes / 4)
		return false;
	path->unhurried_bytes = 0;
	return true;
}

static void seal(const struct weft_net_tx *tx)
{
	weft__packet_seal((unsigned char *)(uintptr_t)tx->pieces[0].data, tx->pieces, tx->piece_count);
}

static void ack_said(struct weft__path *path)
{
	path->ack_count = 0;
	path->ack_at_once = false;
}

/* A packet has gone out. */
static void sent(struct weft__path *path, struct weft__parcel *parcel, uint32_t len_bytes)
{
	struct weft__path_port *port = weft__path_port(path);
	uint64_t now_ns = weft_worker_now(port->worker);

	port->path_stats.tx_packets++;
	if (parcel) {
		parcel->packets++;
		parcel->state = WEFT__PARCEL_FLYING;
		path->said_ns = now_ns;
		if (parcel->messages && parcel->queue == WEFT_CLASS_EXPRESS)
			port->urgent_ns = now_ns;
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
	uint64_t rate = weft__congestion_pace(&path->recovery.congestion, path->recovery.smoothed_rtt_ns);
	uint64_t slack_ns = path->recovery.timing.granularity_ns;

	if (!rate)
		return;
	if (path->pace_at_ns + slack_ns < now_ns)
		path->pace_at_ns = now_ns - slack_ns;
	path->pace_at_ns += (uint64_t)len_bytes * 1000000000u / rate;
}

/* Of what the network may take, what the receiver is ready to keep should something before it be lost. */
static uint32_t flight_room(const struct weft__path *path, uint32_t room, uint32_t more_bytes)
{
	uint32_t most = WEFT__FLIGHT_BYTES + more_bytes, flying = path->recovery.flying_bytes;

	if (flying >= most)
		return 0;
	return room < most - flying ? room : most - flying;
}

/* As for what comes in: round trips are short. What answers it goes out by the same time. */
static void renew_clock(struct weft__path_port *port)
{
	if (!port->clock_is_new)
		(void)weft_worker_renew_now(port->worker);
	port->clock_is_new = false;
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
static unsigned int fill(struct weft__path *path, struct weft_net_tx *burst, struct weft__parcel **parcels,
			 uint32_t *lens, int32_t *may_bytes)
{
	struct weft__path_port *port = weft__path_port(path);
	unsigned int count = 0;
	uint32_t room, burst_bytes = 0;
	uint64_t now_ns;

	if (!has_next(path))
		return 0;
	renew_clock(port); /* before the pace is looked at, so that its timer goes by the same time */
	now_ns = weft_worker_now(port->worker);
	room = flight_room(path, weft__recovery_room(&path->recovery), 0);
	while (*may_bytes > 0 && count < WEFT__NET_BURST && has_next(path) &&
	       (!is_paced(path, now_ns) || has_urgent(path))) {
		struct weft__parcel *parcel = take_next(path);

		if (!parcel)
			break;
		if (is_too_long(parcel))
			weft__parcel_cut(parcel);
		if (!fits(path, parcel, room, burst_bytes) || (is_paced(path, now_ns) && !is_urgent(parcel))) {
			put_back(parcel);
			break;
		}
		parcels[count] = parcel;
		lens[count] = build(path, count, parcel, !count && path->ack_count, &burst[count]);
		burst_bytes += lens[count];
		room -= room < lens[count] ? room : lens[count];
		if (hurries(path, room, lens[count]) || path->asks)
			weft__packet_hurry(port->heads[count]);
		path->asks = false;
		seal(&burst[count]);
		if (!is_paced(path, now_ns)) /* urgent ones go out between, and hold up nobody for it */
			pace(path, now_ns, lens[count]);
		*may_bytes -= (int32_t)lens[count];
		count++;
	}
	return count;
}

bool weft__path_transmit(struct weft__path *path)
{
	struct weft__path_port *port = weft__path_port(path);
	struct weft__parcel *parcels[WEFT__NET_BURST];
	struct weft_net_tx burst[WEFT__NET_BURST];
	uint32_t lens[WEFT__NET_BURST];
	/* What is urgent waits for the turns of bulk, here and where both arrive. */
	int32_t may_bytes = weft__port_is_lively(port) ? WEFT__TURN_LIVELY_BYTES : WEFT__TURN_BYTES;
	unsigned int count, taken;
	size_t lacks_bytes;

	if (port->net->waiting_bytes) { /* what is left of earlier turns is part of this one */
		may_bytes -= (int32_t)port->net->waiting_bytes;
		if (may_bytes <= 0 && (has_urgent(path) || !has_next(path)))
			may_bytes = 1; /* one packet, or nothing to come back for */
	}
	do {
		count = fill(path, burst, parcels, lens, &may_bytes);
		taken = count ? port->net->tx(port->net, burst, count) : 0;
		for (unsigned int i = 0; i < taken; i++)
			sent(path, parcels[i], lens[i]);
		if (taken)
			ack_said(path);
		for (unsigned int i = count; i > taken; i--)
			put_back(parcels[i - 1]);
		lacks_bytes = taken < count ? weft_pool_wants(port->pool) : 0;
		if (lacks_bytes) /* some nets copy packets into buffers of ours */
			weft__path_wants_memory(port, lacks_bytes);
	} while (taken == WEFT__NET_BURST);
	weft__path_schedule(path);
	return taken == count && may_bytes > 0; /* what waits for room or for its time is told when that is there */
}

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
		sent(path, NULL, len_bytes);
		ack_said(path);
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

	if (oldest && (!oldest->buf || is_too_long(oldest)))
		oldest = NULL;
	if (oldest && path->recovery.probes % 2)
		return oldest;
	if (!oldest)
		next = take_next(path);
	if (!next && weft__path_ping(path))
		next = take_next(path);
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
	if (port->net->tx(port->net, &tx, 1) == 1) {
		sent(path, parcel, len_bytes);
		ack_said(path);
		port->path_stats.probes++;
	} else if (parcel->state != WEFT__PARCEL_FLYING) {
		put_back(parcel);
	}
}
