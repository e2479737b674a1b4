/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A small message that travels alone, as questions and their answers do: somebody waits for it. So between its arrival and its
 * answer nothing is done that can be done before or after (decision 0066). Whatever is unusual about it, or about its path, is left
 * to send.c and receive.c.
 */
#include "path/alone.h"

#include "path/receive.h"
#include "path/transmit.h"

#define LONGEST_BYTES (WEFT__PACKET_HEAD + WEFT__ACK_MAX + WEFT__MESSAGE_HEAD + WEFT__INLINE_MAX)
/* Of so many in a row two are timed: the answer to the first goes out, and the second says that it has arrived. */
#define TIMED_OF 16u

/* ---- before ---- */

/* With a packet to spare, as one that fills the window has to say so. */
static bool has_room(const struct weft__path *path)
{
	uint32_t most_bytes = LONGEST_BYTES + path->route->payload_max;

	return weft__recovery_has_room(&path->recovery, most_bytes) &&
	       path->recovery.flying_bytes + most_bytes <= WEFT__FLIGHT_BYTES;
}

bool weft__alone_review(struct weft__path *path)
{
	path->is_clear = weft__next_is_free(path) && has_room(path) &&
			 path->pace_at_ns <= weft_worker_now(weft__path_port(path)->worker);
	return path->is_clear;
}

/* ---- in ---- */

/* Whether it is the next of a path that has lost none of late, and none after which an acknowledgement is due at once. */
static bool is_expected(const struct weft__path *path, const struct weft_net_rx *packet, uint64_t number)
{
	return WEFT_LIKELY(path->state == WEFT__PATH_UP && path->came.count == 1 &&
			   weft__ranges_is_next(&path->came, number) && path->ack_count + 1 < WEFT__ACK_PACKETS &&
			   packet->ecn != WEFT_ECN_CE && weft__path_is_from_peer(path, packet));
}

/* Untimed, it counts as of the last reading of the clock, and is acknowledged the sooner. Not where more is under way: there no
 * round trip would ever be timed from end to end. */
static void note_arrival(struct weft__path *path)
{
	struct weft__path_port *port = weft__path_port(path);

	if (WEFT_UNLIKELY(path->alone_count++ % TIMED_OF < 2 || path->recovery.flying_count > 1)) {
		weft__port_time_arrival(port);
	} else {
		port->untimed = path;
		port->base.flush_due = true;
		weft__recovery_time_from(&path->recovery, path->recovery.next_number);
	}
	path->heard_ns = path->largest_seen_ns = weft_worker_now(port->worker);
	if (WEFT_LIKELY(!path->ack_count++))
		path->ack_due_ns = path->heard_ns + path->recovery.timing.ack_delay_ns;
}

bool weft__alone_take(struct weft__path_port *port, struct weft_rx_frame *frame)
{
	const struct weft_net_rx *packet = &port->packets[0];
	struct weft__alone_packet alone;
	struct weft__path *path;

	if (WEFT_UNLIKELY(!weft__alone_packet_read(packet->data, packet->len_bytes, &alone) ||
			  !(path = weft__path_by_id(port, alone.path)) || !is_expected(path, packet, alone.number) ||
			  !weft__path_is_turn_of(path, &alone.message) ||
			  !weft__packet_intact(packet->data, packet->len_bytes) ||
			  !weft__heard_take_usual(path, alone.ack, WEFT__ACK_MIN)))
		return false;
	(void)weft__ranges_add(&path->came, alone.number);
	note_arrival(path);
	port->heard_alone_bytes = packet->len_bytes;
	path->rx_next[alone.message.stream]++;
	port->packet_at = 1;
	port->path_stats.rx_packets++;
	weft__path_hand_up(path, alone.message.meta, alone.message.data, alone.message.len_bytes, frame);
	return true;
}

/* ---- after ---- */

void weft__alone_time(struct weft__path_port *port)
{
	port->untimed->heard_ns = weft_worker_renew_now(port->worker);
	port->untimed = NULL;
}

/* Its frame lies at `at` of the packet in buf, which has gone. */
static __attribute__((noinline, flatten)) void book(struct weft__path *path, enum weft_class class_, uint8_t stream,
						    struct weft_buf *buf, uint32_t at, uint32_t data_bytes)
{
	struct weft__path_port *port = weft__path_port(path);
	uint32_t frame_bytes = weft__frame_padded(WEFT__MESSAGE_HEAD + data_bytes), len_bytes = at + frame_bytes;
	struct weft__parcel *parcel = weft__parcel_around(path, class_, buf, at, frame_bytes);

	if (port->untimed == path) { /* it has gone some time before now, and would seem to be back too soon */
		weft__alone_time(port);
		weft__recovery_time_from(&path->recovery, path->recovery.next_number + 1);
	}
	(void)weft__parcel_count_message(parcel, stream, data_bytes);
	weft__next_goes_first(parcel);
	path->unhurried_bytes += len_bytes;
	if (path->pace_at_ns <= weft_worker_now(port->worker)) /* else it is urgent, and holds up nobody for it */
		path->pace_at_ns = weft__pace_after(path, weft_worker_now(port->worker), len_bytes);
	weft__path_sent(path, parcel, len_bytes);
	weft__path_ack_said(path);
	weft__path_schedule(path);
}

/* ---- out ---- */

static bool yields(const struct weft__path *path, enum weft_class class_)
{
	return WEFT_UNLIKELY(weft__path_yield_window(path) != UINT32_MAX ||
			     weft__path_port(path)->net->waiting_bytes >= WEFT__TURN_LIVELY_BYTES) &&
	       class_ == WEFT_CLASS_NORMAL;
}

/* What is urgent waits neither for bulk nor for the pace. */
static __attribute__((noinline, flatten)) bool finds_way(struct weft__path *path, enum weft_class class_)
{
	return weft__alone_review(path) ||
	       (class_ == WEFT_CLASS_EXPRESS && weft__next_lets_urgent_pass(path) && has_room(path));
}

static bool may_go(struct weft__path *path, enum weft_class class_)
{
	return WEFT_LIKELY(path->state == WEFT__PATH_UP) && (WEFT_LIKELY(path->is_clear) || finds_way(path, class_)) &&
	       !yields(path, class_);
}

static bool needs_fragments(const struct weft__path *path, uint32_t frame_bytes)
{
	uint32_t len_bytes = WEFT__PACKET_HEAD + WEFT__ACK_MIN + frame_bytes;

	return len_bytes > WEFT__PAYLOAD_MIN && len_bytes > weft__path_payload(path);
}

bool weft__alone_send(struct weft__path *path, enum weft_class class_, const struct weft_tx_frame *frame)
{
	struct weft__path_port *port = weft__path_port(path);
	uint32_t data_bytes = frame->head_len_bytes + frame->data_len_bytes, at = WEFT__PACKET_HEAD;
	uint32_t frame_bytes = weft__frame_padded(WEFT__MESSAGE_HEAD + data_bytes);
	uint8_t stream = weft__path_stream_of(path, class_, frame->meta);
	unsigned char *packet;
	struct weft_net_tx tx;
	struct weft_buf *buf;

	if (WEFT_UNLIKELY(stream >= WEFT__STREAM_ALONE || needs_fragments(path, frame_bytes) || !may_go(path, class_) ||
			  !(buf = weft__parcel_buffer(path))))
		return false;
	if (WEFT_UNLIKELY(port->untimed != path))
		weft__port_renew_clock(port);
	packet = (unsigned char *)buf->data;
	weft__path_write_head(path, path->recovery.next_number, packet);
	if (WEFT_LIKELY(path->ack_count))
		at += weft__path_write_ack(path, packet + at, at + frame_bytes);
	weft__path_write_message(packet + at, class_, stream, path->tx_next[stream], frame);
	weft__path_begin_tx(path, packet, at + frame_bytes, &tx);
	tx.is_awaited = true;
	weft__packet_seal(packet, tx.pieces, 1);
	if (WEFT_UNLIKELY(port->net->tx(port->net, &tx, 1) != 1)) {
		weft_buf_put(buf);
		return false;
	}
	book(path, class_, stream, buf, at, data_bytes);
	return true;
}
