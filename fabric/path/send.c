/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Frames of the layer above: small ones are copied into parcels, large ones begin to go out.
 */
#include "path/alone.h"
#include "path/parcel.h"

#include <string.h>
#include <weft/errors.h>

/* NULL: full. */
static __attribute__((noinline)) struct weft__parcel *open_another(struct weft__path *path, unsigned int queue)
{
	if (path->open[queue]) {
		path->roomy[queue] = true;
		weft__parcel_shut(path, queue);
	}
	return weft__parcel_open(path, queue);
}

/* The open parcel of a queue, with room for so many bytes; NULL: full. */
static struct weft__parcel *open_for(struct weft__path *path, unsigned int queue, uint32_t padded_bytes)
{
	struct weft__parcel *parcel = path->open[queue];

	return parcel && parcel->len_bytes + padded_bytes <= parcel->room_bytes ? parcel : open_another(path, queue);
}

static void pad(unsigned char *to, uint32_t padded_bytes)
{
	memset(to + padded_bytes - WEFT__FRAME_ALIGN, 0, WEFT__FRAME_ALIGN);
}

static unsigned char *append(struct weft__parcel *parcel, uint32_t padded_bytes)
{
	parcel->len_bytes += padded_bytes;
	return (unsigned char *)parcel->buf->data + parcel->len_bytes - padded_bytes;
}

unsigned char *weft__path_say(struct weft__path *path, uint32_t len_bytes)
{
	struct weft__parcel *parcel = open_for(path, WEFT__QUEUE_OWN, weft__frame_padded(len_bytes));
	unsigned char *to;

	if (!parcel)
		return NULL;
	weft__path_dirty(path);
	to = append(parcel, weft__frame_padded(len_bytes));
	pad(to, weft__frame_padded(len_bytes));
	return to;
}

static __attribute__((noinline)) void send_now(struct weft__path *path)
{
	if (!weft__path_transmit(path))
		weft__path_dirty(path);
}

/* What others follow waits for them, or for the end of the turn, and shares packets with them. */
static void send_soon(struct weft__path *path, unsigned int flags)
{
	if (flags & WEFT_TX_MORE)
		weft__path_dirty(path);
	else
		send_now(path);
}

/* Bulk yields to what an application has called urgent. */
static void note_urgent(struct weft__path *path, enum weft_class class_, unsigned int flags)
{
	struct weft__path_port *port = weft__path_port(path);

	if (class_ != WEFT_CLASS_EXPRESS || flags & WEFT_TX_CONTROL)
		return;
	port->urgent_ns = weft_worker_now(port->worker);
	weft__yield_to(&path->yield, &path->recovery, port->urgent_ns);
}

/* ---- small ones ---- */

#define PIECE_BYTES 16u
#define SHORT_MAX_BYTES 256u

/* Of a piece at least. */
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

/* Out of line, where no compiler knows how little it is: for that it would take an instruction that begins slowly. */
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
	pad(to, weft__frame_padded(WEFT__MESSAGE_HEAD + length_of(frame)));
	weft__message_write(to, class_, stream, sequence, frame->meta, length_of(frame));
	if (frame->head_len_bytes)
		copy(to + WEFT__MESSAGE_HEAD, frame->head, frame->head_len_bytes);
	copy(to + WEFT__MESSAGE_HEAD + frame->head_len_bytes, frame->data, frame->data_len_bytes);
}

uint32_t weft__parcel_count_message(struct weft__parcel *parcel, uint8_t stream, uint32_t len_bytes)
{
	struct weft__path *path = parcel->path;
	struct weft__path_port *port = weft__path_port(path);

	if (!parcel->messages++)
		weft__parcel_owes(parcel);
	path->small_number++;
	port->stats.tx_frames++;
	port->stats.tx_inline_bytes += len_bytes;
	port->stats.copies++;
	port->stats.copied_bytes += len_bytes;
	return path->tx_next[stream]++;
}

/* Into a parcel: 0, -WEFT_EAGAIN. */
static int put_message(struct weft__path *path, enum weft_class class_, const struct weft_tx_frame *frame)
{
	struct weft__path_port *port = weft__path_port(path);
	uint8_t stream = weft__path_stream_of(path, class_, frame->meta);
	uint32_t padded = weft__frame_padded(WEFT__MESSAGE_HEAD + length_of(frame)), sequence;
	struct weft__parcel *parcel;

	if (path->state != WEFT__PATH_UP ||
	    (stream >= WEFT__STREAM_ALONE && (path->parcel_count || path->outgoing_count)))
		return -WEFT_EAGAIN;
	parcel = open_for(path, class_, padded);
	if (!parcel) {
		port->stats.full++;
		return -WEFT_EAGAIN;
	}
	sequence = weft__parcel_count_message(parcel, stream, length_of(frame));
	weft__path_write_message(append(parcel, padded), class_, stream, sequence, frame);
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

/* Apart, so that the many that others follow carry none of its weight. */
static __attribute__((flatten, noinline)) int send_last(struct weft__path *path, enum weft_class class_, uint64_t meta,
							const void *data, uint32_t len_bytes, unsigned int flags)
{
	struct weft_tx_frame frame = {.meta = meta, .data = data, .data_len_bytes = len_bytes};

	if (WEFT_UNLIKELY(len_bytes > path->base.port->inline_max || !weft__alone_send(path, class_, &frame)))
		return send_data(path, class_, meta, data, len_bytes, flags);
	note_urgent(path, class_, flags);
	return 0;
}

/* ---- short ones in a row, for which calls would take longer than all else ---- */

/* Whether it is of the same stream as the one before it, which waits for the end of the turn in a parcel with room for both. */
static bool joins_last(const struct weft__path *path, uint64_t meta, uint32_t len_bytes)
{
	const struct weft__parcel *parcel = path->open[WEFT_CLASS_NORMAL];

	return is_short(len_bytes) && parcel &&
	       parcel->len_bytes + WEFT__MESSAGE_HEAD + len_bytes <= parcel->room_bytes &&
	       (uint32_t)meta == path->last_meta[WEFT_CLASS_NORMAL] &&
	       path->last_stream[WEFT_CLASS_NORMAL] < WEFT__STREAM_ALONE && path->state == WEFT__PATH_UP &&
	       !weft_list_empty(&path->in_dirty);
}

static __attribute__((flatten, noinline)) int send_more(struct weft__path *path, enum weft_class class_, uint64_t meta,
							const void *data, uint32_t len_bytes, unsigned int flags)
{
	struct weft__parcel *parcel = path->open[WEFT_CLASS_NORMAL];
	uint8_t stream = path->last_stream[WEFT_CLASS_NORMAL];
	uint32_t sequence, padded = weft__frame_padded(WEFT__MESSAGE_HEAD + len_bytes);
	unsigned char *to;

	if (WEFT_UNLIKELY(class_ != WEFT_CLASS_NORMAL || !joins_last(path, meta, len_bytes)))
		return send_data(path, class_, meta, data, len_bytes, flags);
	sequence = weft__parcel_count_message(parcel, stream, len_bytes);
	to = append(parcel, padded);
	pad(to, padded);
	weft__message_write(to, class_, stream, sequence, meta, len_bytes);
	copy_short(to + WEFT__MESSAGE_HEAD, data, len_bytes);
	return 0;
}

int weft__path_send(struct weft_path *path, enum weft_class class_, uint64_t meta, const void *data, uint32_t len_bytes,
		    unsigned int flags)
{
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
	bool alone = count == 1 && !(flags & WEFT_TX_MORE) && is_small(path, frames) &&
		     weft__alone_send(path, class_, frames);
	unsigned int taken = alone;
	int rc = 0;

	if (WEFT_UNLIKELY(flags & WEFT_TX_CONTROL) && alone)
		WEFT_CONTAINER_OF(path->small.prev, struct weft__parcel, in_order)->controls++;
	for (; taken < count && (rc = put_frame(path, class_, &frames[taken])) == 0; taken++)
		if (WEFT_UNLIKELY(flags & WEFT_TX_CONTROL) && !frames[taken].loan)
			path->open[class_]->controls++;
	if (why)
		*why = rc;
	if (taken && !frames->loan)
		note_urgent(path, class_, flags);
	if (taken && !alone)
		send_soon(path, flags);
	return taken;
}

uint64_t weft__path_unacked_bytes(struct weft_path *base)
{
	struct weft__path *path = weft__path_of(base);
	uint64_t bytes = path->lost_bytes;

	WEFT_LIST_FOR_EACH(at, &path->small) {
		const struct weft__parcel *parcel = WEFT_CONTAINER_OF(at, struct weft__parcel, in_order);

		if (parcel->messages > parcel->controls)
			bytes += parcel->len_bytes + parcel->rest_bytes;
	}
	WEFT_LIST_FOR_EACH(at, &path->outgoing) {
		const struct weft__outgoing *outgoing = WEFT_CONTAINER_OF(at, struct weft__outgoing, in_path);

		bytes += WEFT__CHUNK_HEAD + outgoing->total_bytes - outgoing->arrived_bytes;
	}
	return bytes;
}
