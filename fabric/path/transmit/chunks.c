/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Cuts large messages into chunks. The streams of a class take turns, and each sends its oldest message that can go: the
 * receiver delivers that one first, and has a target only for that one (direct.h).
 */
#include "path/path_private.h"

#include <string.h>

#define QUANTUM_BYTES 16384u
#define ACKS_A_WINDOW 4u

_Static_assert(WEFT__LARGE_HEADER + WEFT__HEAD_BESIDE_MAX + WEFT__FRAME_HEADER <= WEFT__GRAIN_BYTES &&
		       WEFT__GRAIN_BYTES + WEFT__CHUNK_HEADER <= WEFT__LITTLE_BYTES,
	       "the frames of a large message, with their padding, go beside the head of their packet");

/* The route's port, because a data worker of weftd sends on the socket below its own net. */
static bool is_on_socket(const struct weft__path *path)
{
	return path->route->port->driver->caps & WEFT_NET_UDP_SOCKET;
}

static struct weft__outgoing *outgoing_at(const struct weft_list *link)
{
	return WEFT_CONTAINER_OF(link, struct weft__outgoing, link);
}

static bool is_older(const struct weft__outgoing *one, const struct weft__outgoing *other)
{
	return (int32_t)(one->number - other->number) < 0;
}

void weft__outgoing_make_ready(struct weft__outgoing *outgoing)
{
	struct weft__tx_stream *stream = outgoing->stream;
	struct weft_list *next = &stream->ready;

	if (weft_list_empty(&stream->ready))
		weft_list_push_back(&outgoing->path->outgoing.ready[stream->class_], &stream->in_ready);
	else if (is_older(outgoing, outgoing_at(stream->ready.prev)))
		for (next = next->next; is_older(outgoing_at(next), outgoing);)
			next = next->next;
	weft_list_push_back(next, &outgoing->link);
}

bool weft__outgoing_ready(const struct weft__path *path, enum weft_class class_)
{
	return path->outgoing.count && !(weft_list_empty(&path->outgoing.ready[class_]) &&
					 weft_list_empty(&path->outgoing.unannounced[class_]));
}

/* How much of it fits behind the headers of a unit. */
static uint32_t chunk_len(const struct weft__outgoing *outgoing, uint32_t headers_bytes)
{
	uint32_t room = weft__path_payload(outgoing->path) - WEFT__PACKET_HEADER - WEFT__ACK_MIN - headers_bytes;
	uint64_t left = outgoing->granted_bytes - outgoing->sent_bytes;

	return left <= room ? (uint32_t)left : room & ~(WEFT__GRAIN_BYTES - 1);
}

/* A PING fills the space between a LARGE frame and the chunk, if weft__outgoing_next has left any. */
static void write_padding(unsigned char *to, uint32_t len_bytes)
{
	if (!len_bytes)
		return;
	memset(to, 0, len_bytes);
	weft__padded_ping_write(to, len_bytes - WEFT__FRAME_HEADER);
}

void weft__outgoing_write(const struct weft__unit *unit, unsigned char *to)
{
	const struct weft__outgoing *outgoing = unit->outgoing;
	uint64_t end_bytes = unit->chunk_offset + unit->chunk_len_bytes;

	if (unit->tells) {
		uint32_t large_bytes = weft__frame_padded(WEFT__LARGE_HEADER + outgoing->head_len_bytes);

		weft__large_write(to, outgoing->stream->class_, outgoing->stream->id, outgoing->sequence,
				  outgoing->meta, outgoing->total_bytes, outgoing->head_len_bytes,
				  !outgoing->granted_bytes && outgoing->total_bytes);
		memcpy(to + WEFT__LARGE_HEADER, outgoing->head, sizeof outgoing->head); /* with the zeros that pad it */
		if (unit->chunk_len_bytes)
			write_padding(to + large_bytes, unit->len_bytes - WEFT__CHUNK_HEADER - large_bytes);
	}
	if (unit->chunk_len_bytes)
		weft__chunk_write(to + unit->len_bytes - WEFT__CHUNK_HEADER, outgoing->stream->id, outgoing->sequence,
				  outgoing->total_bytes, unit->chunk_offset, unit->chunk_len_bytes,
				  end_bytes == outgoing->granted_bytes && end_bytes < outgoing->total_bytes);
}

static struct weft__outgoing *first_ready(const struct weft__path *path, enum weft_class class_)
{
	return outgoing_at(
		WEFT_CONTAINER_OF(path->outgoing.ready[class_].next, struct weft__tx_stream, in_ready)->ready.next);
}

static void cut(struct weft__outgoing *outgoing, struct weft__unit *unit)
{
	unit->outgoing = outgoing;
	weft__unit_mark_data(unit);
	if (outgoing->state == WEFT__OUTGOING_BEGUN) {
		unit->len_bytes = weft__frame_padded(WEFT__LARGE_HEADER + outgoing->head_len_bytes);
		/* GSO needs packets of equal length, so the frame takes the place of exactly one grain of the chunk. */
		if (is_on_socket(outgoing->path) &&
		    outgoing->granted_bytes > 2 * (uint64_t)chunk_len(outgoing, unit->len_bytes + WEFT__CHUNK_HEADER))
			unit->len_bytes = WEFT__GRAIN_BYTES;
		unit->tells = true;
		outgoing->state = WEFT__OUTGOING_ANNOUNCED;
	}
	if (outgoing->sent_bytes < outgoing->granted_bytes)
		unit->chunk_len_bytes = chunk_len(outgoing, unit->len_bytes + WEFT__CHUNK_HEADER);
	if (unit->chunk_len_bytes) {
		unit->chunk_offset = outgoing->sent_bytes;
		unit->len_bytes += WEFT__CHUNK_HEADER;
		outgoing->sent_bytes += unit->chunk_len_bytes;
	}
	WEFT_DASSERT(outgoing->sent_bytes <= outgoing->granted_bytes &&
		     outgoing->granted_bytes <= outgoing->total_bytes);
}

static void count_turn(struct weft__outgoing *outgoing, uint32_t len_bytes)
{
	struct weft__tx_stream *stream = outgoing->stream;

	if (outgoing->sent_bytes == outgoing->granted_bytes)
		weft_list_remove(&outgoing->link);
	stream->turn_bytes += len_bytes;
	if (stream->turn_bytes < QUANTUM_BYTES && !weft_list_empty(&stream->ready))
		return;
	stream->turn_bytes = 0;
	weft_list_remove(&stream->in_ready);
	if (!weft_list_empty(&stream->ready))
		weft_list_push_back(&outgoing->path->outgoing.ready[stream->class_], &stream->in_ready);
}

/* A delayed ACK would leave the path idle. After a loss it would also cause a needless tail loss probe, which delays the next. */
static bool end_needs_ack_now(const struct weft__path *path, enum weft_class class_)
{
	if (!weft__outgoing_ready(path, class_))
		return path->admission.awaits_ack ||
		       (path->outgoing.count == 1 && weft__recovery_has_lost_recently(&path->recovery));
	return path->admission.awaits_ack &&
	       path->tx.bytes_since_ack_now >= weft__admission_allowance(path) / ACKS_A_WINDOW;
}

/* Out of line: inlined behind the other cases, compilers treat it as cold and optimise for size. */
__attribute__((noinline, flatten)) struct weft__unit *weft__outgoing_next(struct weft__path *path,
									  enum weft_class class_)
{
	struct weft__unit *unit = weft__unit_for_chunk(path, class_);
	struct weft_list *unannounced = unit ? weft_list_pop_front(&path->outgoing.unannounced[class_]) : NULL;
	struct weft__outgoing *outgoing;

	if (!unit)
		return NULL;
	outgoing = unannounced ? outgoing_at(unannounced) : first_ready(path, class_);
	cut(outgoing, unit);
	if (!unannounced)
		count_turn(outgoing, unit->chunk_len_bytes);
	else if (outgoing->sent_bytes < outgoing->granted_bytes)
		weft__outgoing_make_ready(outgoing);
	if (outgoing->sent_bytes == outgoing->total_bytes && end_needs_ack_now(path, class_)) {
		path->tx.wants_ack_now = true;
		path->tx.bytes_since_ack_now = 0;
	}
	return unit;
}

struct weft__outgoing *weft__outgoing_for_burst(struct weft__path *path, unsigned int count, uint32_t *chunk_bytes)
{
	const struct weft_list *streams = &path->outgoing.ready[WEFT_CLASS_NORMAL];
	struct weft__outgoing *outgoing;
	uint32_t len_bytes;

	if (!weft_list_empty(&path->outgoing.unannounced[WEFT_CLASS_NORMAL]) || streams->next != streams->prev)
		return NULL;
	outgoing = first_ready(path, WEFT_CLASS_NORMAL);
	len_bytes = chunk_len(outgoing, WEFT__CHUNK_HEADER);
	if (outgoing->state == WEFT__OUTGOING_BEGUN || !len_bytes ||
	    outgoing->granted_bytes - outgoing->sent_bytes <= (uint64_t)count * len_bytes)
		return NULL;
	*chunk_bytes = len_bytes;
	return outgoing;
}
