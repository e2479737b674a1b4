/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The fast path for a single small message, such as a request or its response. Between a request's arrival and its
 * response, nothing is done that can be done earlier or later (decision 0066). Anything unusual is left to send.c and
 * receive.c.
 */
#include "path/fast_path.h"

#include "path/receive/deliver.h"
#include "path/transmit/packetize.h"

#define LONGEST_BYTES (WEFT__PACKET_HEADER + WEFT__ACK_MAX + WEFT__MESSAGE_HEADER + WEFT__INLINE_MAX)
/* Two of this many messages are timed: the response to the first is sent, and the second acknowledges it. */
#define TIMED_OF 16u

/* ---- the cached condition ---- */

static bool has_window(const struct weft__path *path, uint32_t spare_bytes)
{
	uint32_t most_bytes = LONGEST_BYTES + spare_bytes;

	return weft__recovery_has_room(&path->recovery, most_bytes) &&
	       path->recovery.bytes_in_flight + most_bytes <= WEFT__FLIGHT_BYTES;
}

static bool is_clear(const struct weft__path *path, uint32_t spare_bytes)
{
	return weft__scheduler_is_idle(path) && has_window(path, spare_bytes) &&
	       path->tx.pace_at_ns <= weft_worker_now(weft__path_port(path)->worker);
}

/* With a packet to spare: one that fills the window needs the ACK-now bit, which the fast path does not set. */
bool weft__fast_path_refresh(struct weft__path *path)
{
	path->fast.is_clear = is_clear(path, path->route->payload_max);
	return path->fast.is_clear;
}

/* The same, after a packet that leaves nothing queued. */
static bool stays_clear(const struct weft__path *path)
{
	return has_window(path, path->route->payload_max) && !weft__scheduler_is_far_ahead(path, 1) &&
	       path->tx.pace_at_ns <= weft_worker_now(weft__path_port(path)->worker);
}

/* ---- receiving ---- */

/* Whether the packet is in order, follows no recent loss, and needs no immediate ACK. */
static bool is_expected(struct weft__path *path, const struct weft_net_rx *packet, uint64_t number)
{
	return WEFT_LIKELY(path->state == WEFT__PATH_UP && path->ack.received.count == 1 &&
			   weft__ranges_is_next(&path->ack.received, number) &&
			   path->ack.pending + 1 < WEFT__ACK_PACKETS && packet->ecn != WEFT_ECN_CE &&
			   weft__path_is_from_peer(path, packet));
}

/*
 * An untimed message counts as of the last clock reading, so it is acknowledged sooner. With more in flight all are
 * timed, or no round trip would be measured at both ends.
 */
static void note_arrival(struct weft__path *path)
{
	struct weft__path_port *port = weft__path_port(path);

	if (WEFT_UNLIKELY(path->fast.rx_count++ % TIMED_OF < 2 || path->recovery.packets_in_flight > 1)) {
		weft__port_time_arrival(port);
	} else {
		port->fast.untimed = path;
		port->base.flush_due = true;
		weft__recovery_time_from(&path->recovery, path->recovery.next_number);
	}
	path->lifecycle.last_rx_ns = path->ack.largest_ns = weft_worker_now(port->worker);
	path->ack.host_delay = port->rx.host_delay;
	if (WEFT_LIKELY(!path->ack.pending++))
		path->ack.due_ns = path->lifecycle.last_rx_ns + path->recovery.timing.ack_delay_ns;
}

bool weft__fast_path_receive(struct weft__path_port *port, struct weft_rx_frame *frame)
{
	struct weft_net_rx *packet = &port->rx.packets[0];
	struct weft__fast_packet fast;
	struct weft__path *path;

	if (WEFT_UNLIKELY(!weft__fast_packet_read(packet->data, packet->len_bytes, &fast) ||
			  !(path = weft__path_by_id(port, fast.path)) || !is_expected(path, packet, fast.number) ||
			  !weft__path_is_next_in_stream(path, &fast.message) || !weft__packet_open(path, packet) ||
			  !weft__ack_defer(path, fast.ack, WEFT__ACK_MIN)))
		return false;
	path->ack.received.at[0].last = fast.number;
	note_arrival(path);
	port->ack.fast_path_bytes = packet->len_bytes;
	path->rx.next[fast.message.stream]++;
	port->rx.packet_at = 1;
	port->path_stats.rx_packets++;
	weft__path_deliver(path, fast.message.meta, fast.message.data, fast.message.len_bytes, frame);
	return true;
}

/* ---- deferred bookkeeping ---- */

void weft__fast_path_timestamp(struct weft__path_port *port)
{
	port->fast.untimed->lifecycle.last_rx_ns = weft_worker_renew_now(port->worker);
	port->fast.untimed = NULL;
}

/* Out of line, to keep its callers short. */
static __attribute__((noinline)) void schedule(struct weft__path *path)
{
	weft__path_schedule(path);
}

/* In a ping-pong the timer is mostly set already, and sooner than this packet's probe could be. */
static void schedule_probe(struct weft__path *path)
{
	struct weft__path_port *port = weft__path_port(path);
	const struct weft_timer *timer = &path->lifecycle.timer;
	uint64_t now_ns = weft_worker_now(port->worker);

	if (WEFT_LIKELY(path->fast.is_clear && weft_timer_is_set(timer) &&
			timer->deadline_ns <= now_ns + path->recovery.timing.probe_floor_ns))
		port->lifecycle.early = path;
	else
		schedule(path);
}

static void count_sent(struct weft__path *path, uint8_t stream, uint32_t data_bytes, uint32_t len_bytes)
{
	uint64_t now_ns = weft_worker_now(weft__path_port(path)->worker);

	(void)weft__path_count_message(path, stream, data_bytes);
	path->tx.bytes_since_ack_now += len_bytes;
	if (path->tx.pace_at_ns <= now_ns) /* else it is urgent, and is not paced */
		path->tx.pace_at_ns = weft__pace_after(path, now_ns, len_bytes);
	weft__path_ack_sent(path);
}

static __attribute__((noinline, flatten)) void record_in_new_unit(struct weft__path *path, enum weft_class class_,
								  uint8_t stream, struct weft_buf *buf, uint32_t at,
								  uint32_t data_bytes)
{
	uint32_t frame_bytes = weft__frame_padded(WEFT__MESSAGE_HEADER + data_bytes);
	bool was_clear = path->fast.is_clear;
	struct weft__unit *unit = weft__unit_adopt(path, class_, buf, at, frame_bytes);

	unit->messages = 1;
	weft__unit_mark_data(unit);
	count_sent(path, stream, data_bytes, at + frame_bytes);
	weft__scheduler_first_send(unit);
	weft__path_sent(path, unit, at + frame_bytes);
	path->fast.is_clear = was_clear && stays_clear(path);
	schedule_probe(path);
}

/*
 * In a ping-pong, the deferred ACK frees the path's only unit just as this packet needs one. So both are done at once, and the unit
 * stays where it is. False: it is not so.
 */
static bool record_in_place(struct weft__path *path, enum weft_class class_, uint8_t stream, struct weft_buf *buf,
			    uint32_t at, uint32_t data_bytes)
{
	struct weft__path_port *port = weft__path_port(path);
	struct weft__recovery *recovery = &path->recovery;
	uint32_t frame_bytes = weft__frame_padded(WEFT__MESSAGE_HEADER + data_bytes), acked_bytes;
	struct weft__unit *unit;
	bool may_fill;

	if (port->ack.deferred_path != path || !path->fast.is_clear || !(unit = weft__unit_to_refill(path, class_)) ||
	    !weft__recovery_is_routine(recovery, &port->ack.deferred))
		return false;
	port->ack.deferred_path = NULL;
	weft__unit_refill(unit, buf, at, frame_bytes);
	count_sent(path, stream, data_bytes, at + frame_bytes);
	port->path_stats.tx_packets++;
	path->lifecycle.last_tx_ns = weft_worker_now(port->worker);
	path->lifecycle.waiting_since_ns = path->lifecycle.last_rx_ns;
	acked_bytes = unit->yield_bytes;
	path->yield.bytes_in_flight = class_ == WEFT_CLASS_NORMAL ? WEFT__PACKET_HEADER + WEFT__ACK_MIN + frame_bytes
								  : 0;
	unit->yield_bytes = (uint16_t)path->yield.bytes_in_flight;
	may_fill = at + frame_bytes > recovery->bytes_in_flight || path->tx.pace_at_ns > path->lifecycle.last_tx_ns;
	weft__ack_note_port(path);
	if (weft__recovery_replace(recovery, &port->ack.deferred, path->lifecycle.last_rx_ns,
				   path->lifecycle.last_tx_ns, at + frame_bytes) ||
	    may_fill)
		path->fast.is_clear = stays_clear(path);
	weft__yield_on_ack(&path->yield, recovery, acked_bytes + path->yield.bytes_in_flight);
	if (port->ack.fast_path_bytes)
		weft__budget_on_packets(path, port->ack.fast_path_bytes, 1);
	schedule_probe(path);
	return true;
}

/* Records a packet that was sent from buf, with its frame at offset `at`. */
static void record_sent(struct weft__path *path, enum weft_class class_, uint8_t stream, struct weft_buf *buf,
			uint32_t at, uint32_t data_bytes)
{
	struct weft__path_port *port = weft__path_port(path);

	if (port->fast.untimed == path) { /* it was sent before this reading, so its RTT would look too short */
		weft__fast_path_timestamp(port);
		weft__recovery_time_from(&path->recovery, path->recovery.next_number + 1);
		port->base.flush_due = !weft_list_empty(&port->tx.dirty) || port->rx.clock_is_new;
	}
	if (!record_in_place(path, class_, stream, buf, at, data_bytes))
		record_in_new_unit(path, class_, stream, buf, at, data_bytes);
}

/* ---- sending ---- */

static bool yields(const struct weft__path *path, enum weft_class class_)
{
	return WEFT_UNLIKELY(weft__path_yield_window(path) != UINT32_MAX ||
			     path->net->waiting_bytes >= WEFT__TURN_LOW_LATENCY_BYTES) &&
	       class_ == WEFT_CLASS_NORMAL;
}

/* Express messages wait neither for bulk nor for the pacer. */
static __attribute__((noinline, flatten)) bool check_clear(struct weft__path *path, enum weft_class class_)
{
	return weft__fast_path_refresh(path) || (class_ == WEFT_CLASS_EXPRESS && weft__scheduler_admits_urgent(path) &&
						 has_window(path, path->route->payload_max));
}

static bool may_send(struct weft__path *path, enum weft_class class_)
{
	/* Whatever makes it false must clear the cache. The driver may raise payload_max at any time. */
	WEFT_DASSERT(path->state != WEFT__PATH_UP || !path->fast.is_clear || is_clear(path, WEFT__PAYLOAD_MIN));
	return WEFT_LIKELY(path->state == WEFT__PATH_UP) &&
	       (WEFT_LIKELY(path->fast.is_clear) || check_clear(path, class_)) && !yields(path, class_);
}

static bool needs_fragments(const struct weft__path *path, uint32_t frame_bytes)
{
	uint32_t len_bytes = WEFT__PACKET_HEADER + WEFT__ACK_MIN + frame_bytes;

	return len_bytes > WEFT__ALWAYS_FITS && len_bytes > weft__path_payload(path);
}

bool weft__fast_path_send(struct weft__path *path, enum weft_class class_, const struct weft_tx_frame *frame)
{
	struct weft__path_port *port = weft__path_port(path);
	uint32_t data_bytes = frame->head_len_bytes + frame->data_len_bytes, at = WEFT__PACKET_HEADER;
	uint32_t frame_bytes = weft__frame_padded(WEFT__MESSAGE_HEADER + data_bytes);
	uint8_t stream = weft__path_stream_of(path, class_, frame->meta);
	unsigned char *packet;
	struct weft_net_tx tx;
	struct weft_buf *buf;

	if (WEFT_UNLIKELY(stream >= WEFT__STREAM_BARRIER || needs_fragments(path, frame_bytes) ||
			  !may_send(path, class_) || !(buf = weft__unit_buffer(path))))
		return false;
	if (WEFT_UNLIKELY(port->fast.untimed != path))
		weft__port_renew_clock(port);
	packet = (unsigned char *)buf->data;
	weft__path_write_header(path, path->recovery.next_number, packet);
	if (WEFT_LIKELY(path->ack.pending))
		at += weft__path_write_ack(path, packet + at, at + frame_bytes);
	weft__path_write_message(packet + at, class_, stream, path->send.next[stream], frame);
	weft__path_begin_tx(path, packet, at + frame_bytes, &tx);
	tx.is_awaited = true;
	weft__packet_seal(path, &tx);
	if (WEFT_UNLIKELY(weft__packets_tx(path, &tx, 1) != 1)) {
		weft_buf_put(buf);
		return false;
	}
	record_sent(path, class_, stream, buf, at, data_bytes);
	return true;
}
