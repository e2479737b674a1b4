/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Small messages are copied into units; large ones are handed to outgoing.c.
 */
#include "path/transmit/send.h"

#include "path/transmit/packetize.h"

#include <string.h>
#include <weft/errors.h>

/* NULL: full. */
static __attribute__((noinline)) struct weft__unit *open_another(struct weft__path *path, unsigned int queue)
{
	if (path->scheduler.open[queue]) {
		path->scheduler.filled_last[queue] = true;
		weft__unit_finish(path, queue);
	}
	return weft__unit_open(path, queue);
}

/* The open unit of a queue, with room for so many bytes; NULL: full. */
static struct weft__unit *open_for(struct weft__path *path, unsigned int queue, uint32_t padded_bytes)
{
	struct weft__unit *unit = path->scheduler.open[queue];

	return unit && unit->len_bytes + padded_bytes <= unit->room_bytes ? unit : open_another(path, queue);
}

static void pad(unsigned char *to, uint32_t padded_bytes)
{
	memset(to + padded_bytes - WEFT__FRAME_ALIGN, 0, WEFT__FRAME_ALIGN);
}

static unsigned char *append(struct weft__unit *unit, uint32_t padded_bytes)
{
	unit->len_bytes += padded_bytes;
	return (unsigned char *)unit->buf->data + unit->len_bytes - padded_bytes;
}

unsigned char *weft__control_frame_reserve(struct weft__path *path, uint32_t len_bytes)
{
	struct weft__unit *unit = open_for(path, WEFT__QUEUE_CONTROL, weft__frame_padded(len_bytes));
	unsigned char *to;

	if (!unit)
		return NULL;
	weft__path_dirty(path);
	to = append(unit, weft__frame_padded(len_bytes));
	pad(to, weft__frame_padded(len_bytes));
	return to;
}

static __attribute__((noinline)) void send_now(struct weft__path *path)
{
	if (!weft__path_transmit(path))
		weft__path_dirty(path);
}

/* With WEFT_TX_MORE, a message waits for the next ones, or for the end of the turn, and shares a packet with them. */
static void send_soon(struct weft__path *path, unsigned int flags)
{
	if (flags & WEFT_TX_MORE)
		weft__path_dirty(path);
	else
		send_now(path);
}

/* On a slow link, even the smallest standing queue can make a failure detector suspect the host. */
#define HEARTBEAT_DELAY_MAX_NS UINT64_C(50000000)

/* Bulk yields to what an application has called urgent. */
static void note_urgent(struct weft__path *path, enum weft_class class_, unsigned int flags)
{
	struct weft__path_port *port = weft__path_port(path);

	if (class_ != WEFT_CLASS_EXPRESS || flags & WEFT_TX_CONTROL)
		return;
	if (flags & WEFT_TX_NO_THROTTLE && path->recovery.queue.smoothed_ns < HEARTBEAT_DELAY_MAX_NS)
		return;
	port->tx.urgent_ns = weft_worker_now(port->worker);
	weft__yield_to(&path->yield, &path->recovery, port->tx.urgent_ns);
}

/* ---- small ones ---- */

#define PIECE_BYTES 16u
#define SHORT_MAX_BYTES 256u

/* len_bytes is at least PIECE_BYTES. */
static void copy_short(unsigned char *to, const unsigned char *from, size_t len_bytes)
{
	size_t last = len_bytes - PIECE_BYTES;

	for (size_t at = 0; at < last; at += PIECE_BYTES)
		memcpy(to + at, from + at, PIECE_BYTES);
	memcpy(to + last, from + last, PIECE_BYTES);
}

static bool is_short(size_t len_bytes)
{
	return len_bytes >= PIECE_BYTES && len_bytes <= SHORT_MAX_BYTES;
}

/* Out of line, so that the compiler does not know the bound and use a string instruction, which starts slowly. */
static __attribute__((noinline)) void copy_any(unsigned char *to, const void *from, size_t len_bytes)
{
	memcpy(to, from, len_bytes);
}

static void copy(unsigned char *to, const void *from, size_t len_bytes)
{
	if (WEFT_LIKELY(is_short(len_bytes)))
		copy_short(to, from, len_bytes);
	else if (len_bytes)
		copy_any(to, from, len_bytes);
}

static uint32_t length_of(const struct weft_tx_frame *frame)
{
	return frame->head_len_bytes + frame->data_len_bytes;
}

void weft__path_write_message(unsigned char *to, enum weft_class class_, uint8_t stream, uint32_t sequence,
			      const struct weft_tx_frame *frame)
{
	pad(to, weft__frame_padded(WEFT__MESSAGE_HEADER + length_of(frame)));
	weft__message_write(to, class_, stream, sequence, frame->meta, length_of(frame));
	if (frame->head_len_bytes)
		copy(to + WEFT__MESSAGE_HEADER, frame->head, frame->head_len_bytes);
	copy(to + WEFT__MESSAGE_HEADER + frame->head_len_bytes, frame->data, frame->data_len_bytes);
}

uint32_t weft__path_count_message(struct weft__path *path, uint8_t stream, uint32_t len_bytes)
{
	struct weft__path_port *port = weft__path_port(path);

	path->units.small_number++;
	port->stats.tx_frames++;
	port->stats.tx_inline_bytes += len_bytes;
	port->stats.copies++;
	port->stats.copied_bytes += len_bytes;
	return path->send.next[stream]++;
}

static uint32_t count_in_unit(struct weft__unit *unit, uint8_t stream, uint32_t len_bytes)
{
	if (!unit->messages++)
		weft__unit_mark_data(unit);
	return weft__path_count_message(unit->path, stream, len_bytes);
}

/* Into a unit: 0, -WEFT_EAGAIN. */
static int put_message(struct weft__path *path, enum weft_class class_, const struct weft_tx_frame *frame)
{
	struct weft__path_port *port = weft__path_port(path);
	uint8_t stream = weft__path_stream_of(path, class_, frame->meta);
	uint32_t padded = weft__frame_padded(WEFT__MESSAGE_HEADER + length_of(frame)), sequence;
	struct weft__unit *unit;

	if (path->state != WEFT__PATH_UP ||
	    (stream >= WEFT__STREAM_BARRIER && (path->units.count || path->outgoing.count)))
		return -WEFT_EAGAIN;
	unit = open_for(path, class_, padded);
	if (!unit) {
		port->stats.full++;
		return -WEFT_EAGAIN;
	}
	sequence = count_in_unit(unit, stream, length_of(frame));
	weft__path_write_message(append(unit, padded), class_, stream, sequence, frame);
	return 0;
}

static __attribute__((flatten, noinline)) int send_data(struct weft__path *path, enum weft_class class_, uint64_t meta,
							const void *data, uint32_t len_bytes, unsigned int flags)
{
	struct weft_tx_frame frame = {.meta = meta, .data = data, .data_len_bytes = len_bytes};

	if (len_bytes > path->base.port->inline_max)
		return -WEFT_EMSGSIZE;
	if (put_message(path, class_, &frame) < 0)
		return -WEFT_EAGAIN;
	note_urgent(path, class_, flags);
	send_soon(path, flags);
	return 0;
}

/* A separate function, so that sends with WEFT_TX_MORE do not pay for the fast path. */
static __attribute__((flatten, noinline)) int send_last(struct weft__path *path, enum weft_class class_, uint64_t meta,
							const void *data, uint32_t len_bytes, unsigned int flags)
{
	struct weft_tx_frame frame = {.meta = meta, .data = data, .data_len_bytes = len_bytes};

	if (WEFT_UNLIKELY(len_bytes > path->base.port->inline_max || !weft__fast_path_send(path, class_, &frame)))
		return send_data(path, class_, meta, data, len_bytes, flags);
	note_urgent(path, class_, flags);
	return 0;
}

/* ---- short messages in a row, where calls would dominate the cost ---- */

/* Whether it is of the same stream as the one before it, which waits for the end of the turn in a unit with room for both. */
static bool joins_last(const struct weft__path *path, uint64_t meta, uint32_t len_bytes)
{
	const struct weft__unit *unit = path->scheduler.open[WEFT_CLASS_NORMAL];

	return is_short(len_bytes) && unit && unit->len_bytes + WEFT__MESSAGE_HEADER + len_bytes <= unit->room_bytes &&
	       (uint32_t)meta == path->send.last_meta[WEFT_CLASS_NORMAL] &&
	       path->send.last_stream[WEFT_CLASS_NORMAL] < WEFT__STREAM_BARRIER && path->state == WEFT__PATH_UP &&
	       !weft_list_empty(&path->in_dirty);
}

static __attribute__((flatten, noinline)) int send_more(struct weft__path *path, enum weft_class class_, uint64_t meta,
							const void *data, uint32_t len_bytes, unsigned int flags)
{
	struct weft__unit *unit = path->scheduler.open[WEFT_CLASS_NORMAL];
	uint8_t stream = path->send.last_stream[WEFT_CLASS_NORMAL];
	uint32_t sequence, padded = weft__frame_padded(WEFT__MESSAGE_HEADER + len_bytes);
	unsigned char *to;

	if (WEFT_UNLIKELY(class_ != WEFT_CLASS_NORMAL || !joins_last(path, meta, len_bytes)))
		return send_data(path, class_, meta, data, len_bytes, flags);
	sequence = count_in_unit(unit, stream, len_bytes);
	to = append(unit, padded);
	pad(to, padded);
	weft__message_write(to, class_, stream, sequence, meta, len_bytes);
	copy_short(to + WEFT__MESSAGE_HEADER, data, len_bytes);
	return 0;
}

int weft__path_send(struct weft_path *path, enum weft_class class_, uint64_t meta, const void *data, uint32_t len_bytes,
		    unsigned int flags)
{
	weft__port_assert_owner(weft__port_of(path->port));
	if (WEFT_UNLIKELY(flags & WEFT_TX_MORE))
		return send_more(weft__path_of(path), class_, meta, data, len_bytes, flags);
	return send_last(weft__path_of(path), class_, meta, data, len_bytes, flags);
}

/* ---- any ---- */

static bool is_small(const struct weft__path *path, const struct weft_tx_frame *frame)
{
	return !frame->loan && (uint64_t)frame->head_len_bytes + frame->data_len_bytes <= path->base.port->inline_max;
}

static int put_frame(struct weft__path *path, enum weft_class class_, const struct weft_tx_frame *frame)
{
	if (frame->loan)
		return weft__outgoing_start(path, class_, frame);
	return is_small(path, frame) ? put_message(path, class_, frame) : -WEFT_EMSGSIZE;
}

unsigned int weft__path_tx(struct weft_path *base, enum weft_class class_, const struct weft_tx_frame *frames,
			   unsigned int count, unsigned int flags, int *why)
{
	struct weft__path *path = weft__path_of(base);
	unsigned int taken;
	bool is_sent;
	int rc = 0;

	weft__port_assert_owner(weft__path_port(path));
	is_sent = count == 1 && !(flags & WEFT_TX_MORE) && is_small(path, frames) &&
		  weft__fast_path_send(path, class_, frames);
	taken = is_sent;
	if (WEFT_UNLIKELY(flags & WEFT_TX_CONTROL) && is_sent)
		WEFT_CONTAINER_OF(path->units.small.prev, struct weft__unit, in_order)->controls++;
	for (; taken < count && (rc = put_frame(path, class_, &frames[taken])) == 0; taken++)
		if (WEFT_UNLIKELY(flags & WEFT_TX_CONTROL) && !frames[taken].loan)
			path->scheduler.open[class_]->controls++;
	if (why)
		*why = rc;
	if (taken && !frames->loan)
		note_urgent(path, class_, flags);
	if (taken && !is_sent)
		send_soon(path, flags);
	return taken;
}

uint64_t weft__path_unacked_bytes(struct weft_path *base)
{
	struct weft__path *path = weft__path_of(base);
	uint64_t bytes = path->lifecycle.lost_bytes;

	WEFT_LIST_FOR_EACH(at, &path->units.small) {
		const struct weft__unit *unit = WEFT_CONTAINER_OF(at, struct weft__unit, in_order);

		if (unit->messages > unit->controls)
			bytes += unit->len_bytes + unit->rest_bytes;
	}
	WEFT_LIST_FOR_EACH(at, &path->outgoing.all) {
		const struct weft__outgoing *outgoing = WEFT_CONTAINER_OF(at, struct weft__outgoing, in_path);

		if (!outgoing->is_striped || outgoing->arrived_bytes < outgoing->total_bytes)
			bytes += WEFT__CHUNK_HEADER + outgoing->total_bytes - outgoing->arrived_bytes;
	}
	return bytes;
}

void weft__path_await_room(struct weft_port *port, weft__room_fn *on_room)
{
	weft__port_of(port)->tx.on_room = on_room;
}

uint64_t weft__path_min_rtt_ns(struct weft_path *path)
{
	uint64_t rtt_ns = weft__path_of(path)->recovery.min_rtt_ns;

	return rtt_ns == UINT64_MAX ? 0 : rtt_ns;
}
