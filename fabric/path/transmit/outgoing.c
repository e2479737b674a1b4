/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Chunks are sent from the lent buffer: at once as far as the path's allowance goes, and then as the receiver grants.
 * The messages of a class share the path by deficit round robin (Shreedhar and Varghese 1995).
 */
#include "path/transmit/outgoing.h"

#include "path/path_private.h"

#include <string.h>
#include <weft/errors.h>

#define QUANTUM_BYTES 16384u
#define SCALE_RTT_NS 250000u /* the round trip for which the limits of a path are made */
#define SCALE_MAX 64u
#define SOCKET_SCALE 2u /* of the allowance, for messages that need no grant */

_Static_assert(WEFT__LARGE_HEADER + WEFT__HEAD_BESIDE_MAX + WEFT__FRAME_HEADER <= WEFT__GRAIN_BYTES &&
		       WEFT__GRAIN_BYTES + WEFT__CHUNK_HEADER <= WEFT__LITTLE_BYTES,
	       "the frames of a large message, with their padding, go beside the head of their packet");

static bool is_on_socket(const struct weft__path *path)
{
	return path->net->driver->caps & WEFT_NET_UDP_SOCKET;
}

/* A limit per round trip caps throughput, so the limits on large messages are multiplied by this on long paths. */
static unsigned int scale_of(const struct weft__path *path)
{
	uint64_t scale = path->recovery.min_rtt_ns / SCALE_RTT_NS;

	if (!scale || path->recovery.min_rtt_ns == UINT64_MAX || !(path->peer_features & WEFT__FEATURE_LONG_PATHS))
		return 1;
	return scale < SCALE_MAX ? (unsigned int)scale : SCALE_MAX;
}

/* A busy stream leaves some slots to the others. */
static unsigned int reserved_from(const struct weft__path *path, uint8_t stream)
{
	return path->outgoing.begun_in[stream] ? WEFT__PATH_WINDOWS_RESERVED : 0;
}

static unsigned int outgoing_max(const struct weft__path *path, enum weft_class class_, uint8_t stream)
{
	unsigned int most = WEFT__PATH_OUTGOING * scale_of(path);

	most = most < WEFT__PATH_OUTGOING_FAR ? most : WEFT__PATH_OUTGOING_FAR;
	return most + (class_ == WEFT_CLASS_EXPRESS ? WEFT__PATH_OUTGOING_EXPRESS : 0) + WEFT__PATH_WINDOWS_RESERVED -
	       reserved_from(path, stream);
}

static uint32_t ahead_max(const struct weft__path *path)
{
	return scale_of(path) > 1 ? WEFT__AHEAD_LARGE_FAR : WEFT__AHEAD_LARGE;
}

/*
 * A receiver that has lowered it is congested, or short of memory. When two programs exchange messages and then compute, the
 * previous message is still unacknowledged. If the next one had to wait for a grant, it would wait for its sender's next poll.
 */
static uint32_t allowance_for(const struct weft__outgoing *outgoing)
{
	const struct weft__path *path = outgoing->path;
	unsigned int scale = scale_of(path);

	if (path->outgoing.allowance_bytes != WEFT__UNSCHEDULED_BYTES)
		return path->outgoing.allowance_bytes;
	if (scale < SOCKET_SCALE && outgoing->total_bytes <= WEFT__UNSCHEDULED_BYTES && is_on_socket(path) &&
	    path->peer_features & WEFT__FEATURE_LONG_PATHS)
		scale = SOCKET_SCALE;
	return WEFT__UNSCHEDULED_BYTES * scale;
}

/* On a long path, a message that needs no grant is sent in one turn, and the next begins without waiting for it to arrive. */
static bool is_pipelined(const struct weft__outgoing *outgoing)
{
	return outgoing->unscheduled_bytes == outgoing->total_bytes && scale_of(outgoing->path) > 1;
}

static bool has_work(const struct weft__outgoing *outgoing)
{
	return !outgoing->told || outgoing->sent_bytes < outgoing->granted_bytes;
}

/* What goes without being granted, as far as the path's allowance reaches. */
static void take_allowance(struct weft__outgoing *outgoing)
{
	struct weft__path *path = outgoing->path;
	uint32_t all_bytes = allowance_for(outgoing);
	uint32_t left_bytes = path->outgoing.unscheduled_bytes < all_bytes
				      ? (all_bytes - path->outgoing.unscheduled_bytes) & ~(WEFT__GRAIN_BYTES - 1)
				      : 0;

	left_bytes = left_bytes < WEFT__UNSCHEDULED_BYTES ? left_bytes : WEFT__UNSCHEDULED_BYTES;
	outgoing->unscheduled_bytes = outgoing->total_bytes < left_bytes ? (uint32_t)outgoing->total_bytes : left_bytes;
	outgoing->granted_bytes = outgoing->unscheduled_bytes;
	path->outgoing.unscheduled_bytes += outgoing->unscheduled_bytes;
}

static void join_turns(struct weft__outgoing *outgoing)
{
	if (weft_list_empty(&outgoing->link) && has_work(outgoing)) {
		outgoing->deficit_bytes = 0;
		weft_list_push_back(&outgoing->path->outgoing.ready[outgoing->class_], &outgoing->link);
		weft__path_dirty(outgoing->path);
	}
}

/* How many large messages were sent since the oldest message that has not arrived, before this one. */
static uint32_t ahead(const struct weft__outgoing *outgoing)
{
	const struct weft__path *path = outgoing->path;
	uint32_t by = outgoing->number -
		      WEFT_CONTAINER_OF(path->outgoing.all.next, struct weft__outgoing, in_path)->number;

	if (!weft_list_empty(&path->units.small)) {
		const struct weft__unit *oldest = WEFT_CONTAINER_OF(path->units.small.next, struct weft__unit,
								    in_order);
		int32_t by_small = (int32_t)(outgoing->number - oldest->large_before);

		by = by_small > (int32_t)by ? (uint32_t)by_small : by;
	}
	return by;
}

/* Whether a small message of it stands behind a large one that has not arrived: first has the first one of each stream. */
static bool stands_behind(const struct weft__unit *unit, const struct weft__outgoing *const *first)
{
	const unsigned char *frames = (const unsigned char *)unit->buf->data;
	struct weft__message message;

	for (uint32_t at = 0; weft__message_read(frames, unit->len_bytes, at, &message); at = message.end)
		if (first[message.stream] && (int32_t)(message.sequence - first[message.stream]->sequence) > 0)
			return true;
	return false;
}

/* Whether more small messages than the receiver can hold wait there for large ones, and some of these would. */
static bool waits_with_many(const struct weft__unit *unit)
{
	const struct weft__outgoing *first[WEFT__STREAMS] = {NULL};
	struct weft__path *path = unit->path;
	uint32_t behind = 0;

	WEFT_LIST_FOR_EACH(at, &path->outgoing.all) {
		const struct weft__outgoing *outgoing = WEFT_CONTAINER_OF(at, struct weft__outgoing, in_path);

		if (first[outgoing->stream])
			continue;
		first[outgoing->stream] = outgoing;
		behind += path->send.next[outgoing->stream] - outgoing->sequence - 1;
	}
	return behind > WEFT__PATH_HELD && stands_behind(unit, first);
}

bool weft__outgoing_is_far_behind(const struct weft__path *path, uint32_t small_number)
{
	uint32_t sent;

	if (weft_list_empty(&path->outgoing.all))
		return false;
	sent = small_number - WEFT_CONTAINER_OF(path->outgoing.all.next, struct weft__outgoing, in_path)->small_before;
	return (int32_t)sent > (int32_t)WEFT__PATH_HELD;
}

bool weft__outgoing_holds_up(const struct weft__unit *unit)
{
	return weft__outgoing_is_far_behind(unit->path, unit->small_before + unit->messages) && waits_with_many(unit);
}

/*
 * The receiver reassembles a limited number of messages at a time. Complete ones may also wait there for an earlier
 * message, and must not use up its slots.
 */
void weft__outgoing_begin(struct weft__path *path)
{
	for (unsigned int class_ = 0; class_ < WEFT_CLASS_COUNT; class_++)
		while (!weft_list_empty(&path->outgoing.queued[class_])) {
			struct weft__outgoing *outgoing = WEFT_CONTAINER_OF(path->outgoing.queued[class_].next,
									    struct weft__outgoing, link);

			if (path->outgoing.begun_count + reserved_from(path, outgoing->stream) >= WEFT__PATH_WINDOWS ||
			    ahead(outgoing) >= ahead_max(path))
				break;
			weft_list_remove(&outgoing->link);
			path->outgoing.begun_count++;
			path->outgoing.begun_in[outgoing->stream]++;
			outgoing->begun = true;
			take_allowance(outgoing);
			join_turns(outgoing);
		}
}

/* The first queued message of a stream with none in flight overtakes those of streams that have some. */
static void promote(struct weft__path *path, enum weft_class class_, uint8_t stream)
{
	struct weft_list *busy = NULL;

	if (path->outgoing.begun_in[stream])
		return;
	WEFT_LIST_FOR_EACH(at, &path->outgoing.queued[class_]) {
		const struct weft__outgoing *outgoing = WEFT_CONTAINER_OF(at, struct weft__outgoing, link);

		if (!busy && path->outgoing.begun_in[outgoing->stream])
			busy = at;
		if (outgoing->stream != stream)
			continue;
		if (busy && ahead(outgoing) < ahead_max(path)) { /* else it would block those that it waits for */
			weft_list_remove(at);
			weft_list_push_back(busy, at);
		}
		return;
	}
}

static void release_slot(struct weft__outgoing *outgoing)
{
	outgoing->path->outgoing.begun_count -= outgoing->begun;
	outgoing->path->outgoing.begun_in[outgoing->stream] -= outgoing->begun;
	outgoing->begun = false;
}

int weft__outgoing_start(struct weft__path *path, enum weft_class class_, const struct weft_tx_frame *frame)
{
	struct weft__path_port *port = weft__path_port(path);
	uint8_t stream = port->stream_of(frame->meta, class_);
	uint64_t total_bytes = frame->loan_len_bytes;
	struct weft__outgoing *outgoing;

	if (frame->head_len_bytes > WEFT__HEAD_BESIDE_MAX)
		return -WEFT_EMSGSIZE;
	if (port->ack.deferred_path == path && path->state == WEFT__PATH_UP &&
	    path->outgoing.unscheduled_bytes + total_bytes > WEFT__UNSCHEDULED_BYTES)
		weft__ack_process_deferred(port); /* it may return a part of the allowance */
	if (path->state != WEFT__PATH_UP)
		return -WEFT_EAGAIN;
	if (path->outgoing.count >= outgoing_max(path, class_, stream) ||
	    (!weft__share_left(path, WEFT__TABLE_OUTGOING) &&
	     !weft__share_is_assured(path, WEFT__TABLE_OUTGOING, path->outgoing.count)) ||
	    port->outgoing.completion_count >= WEFT__PORT_OUTGOING) {
		port->stats.full++;
		return -WEFT_EAGAIN;
	}
	outgoing = WEFT_CONTAINER_OF(weft__free_list_get(&port->outgoing.free), struct weft__outgoing, link);
	*outgoing = (struct weft__outgoing){
		.path = path,
		.buf = frame->loan,
		.offset_bytes = frame->loan_offset_bytes,
		.total_bytes = total_bytes,
		.cookie = frame->cookie,
		.sequence = path->send.next[stream]++,
		.number = path->outgoing.next_number++,
		.small_before = path->units.small_number,
		.stream = stream,
		.class_ = (uint8_t)class_,
		.meta = frame->meta,
		.head_len_bytes = frame->head_len_bytes,
	};
	if (frame->head_len_bytes)
		memcpy(outgoing->head, frame->head, frame->head_len_bytes);
	weft_buf_ref(outgoing->buf);
	weft_list_push_back(&path->outgoing.queued[class_], &outgoing->link);
	weft_list_push_back(&path->outgoing.all, &outgoing->in_path);
	path->outgoing.count++;
	path->fast.is_clear = false;
	weft__share_count(port, path->source, WEFT__TABLE_OUTGOING, 1);
	port->stats.tx_frames++;
	port->stats.tx_loans++;
	port->stats.loan_bytes += total_bytes;
	port->stats.loans_out++;
	promote(path, class_, stream);
	weft__outgoing_begin(path);
	return 0;
}

static void outgoing_free(struct weft__outgoing *outgoing)
{
	struct weft__path *path = outgoing->path;
	struct weft__path_port *port = weft__path_port(path);

	WEFT_DASSERT(path->outgoing.unscheduled_bytes >= outgoing->unscheduled_bytes);
	WEFT_DASSERT(port->outgoing.completion_count < 2 * WEFT__PORT_OUTGOING);
	weft_buf_put(outgoing->buf);
	if (outgoing->cookie)
		port->outgoing.completions[(port->outgoing.completion_first + port->outgoing.completion_count++) %
					   (2 * WEFT__PORT_OUTGOING)] = outgoing->cookie;
	path->outgoing.unscheduled_bytes -= outgoing->unscheduled_bytes;
	path->outgoing.count--;
	weft__share_count(port, path->source, WEFT__TABLE_OUTGOING, -1);
	release_slot(outgoing);
	port->stats.loans_out--;
	weft_list_remove(&outgoing->link);
	weft_list_remove(&outgoing->in_path);
	weft__free_list_put(&port->outgoing.free, &outgoing->link);
}

void weft__outgoing_arrived(struct weft__outgoing *outgoing, uint32_t len_bytes, bool head)
{
	struct weft__path *path = outgoing->path;
	uint8_t class_ = outgoing->class_, stream = outgoing->stream;

	outgoing->arrived_bytes += len_bytes;
	WEFT_DASSERT(outgoing->arrived_bytes <= outgoing->sent_bytes);
	outgoing->head_arrived |= head;
	if (!outgoing->head_arrived || outgoing->arrived_bytes != outgoing->total_bytes)
		return;
	outgoing_free(outgoing);
	promote(path, class_, stream);
	weft__outgoing_begin(path);
}

void weft__outgoing_granted(struct weft__path *path, const struct weft__frame *frame)
{
	WEFT_LIST_FOR_EACH(at, &path->outgoing.all) {
		struct weft__outgoing *outgoing = WEFT_CONTAINER_OF(at, struct weft__outgoing, in_path);

		if (outgoing->stream != frame->stream || outgoing->sequence != frame->sequence)
			continue;
		if (frame->offset_bytes > outgoing->total_bytes ||
		    (frame->offset_bytes % WEFT__GRAIN_BYTES && frame->offset_bytes != outgoing->total_bytes)) {
			weft__path_violation(path, "a grant beyond the end of a message, or not aligned to 64 bytes");
			return;
		}
		if (frame->offset_bytes > outgoing->granted_bytes)
			outgoing->granted_bytes = frame->offset_bytes;
		join_turns(outgoing);
		return;
	}
	/* else it has arrived meanwhile: the grant was repeated */
}

void weft__outgoing_allowed(struct weft__path *path, const struct weft__frame *frame)
{
	if (frame->offset_bytes > WEFT__UNSCHEDULED_BYTES) {
		weft__path_violation(path, "an allowance above the maximum");
		return;
	}
	if ((int32_t)(frame->sequence - path->outgoing.allowance_number) <= 0)
		return;
	path->outgoing.allowance_number = frame->sequence;
	path->outgoing.allowance_bytes = (uint32_t)frame->offset_bytes;
}

bool weft__outgoing_ready(const struct weft__path *path, enum weft_class class_)
{
	return !weft_list_empty(&path->outgoing.ready[class_]);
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

		weft__large_write(to, outgoing->class_, outgoing->stream, outgoing->sequence, outgoing->meta,
				  outgoing->total_bytes, outgoing->head_len_bytes,
				  !outgoing->granted_bytes && outgoing->total_bytes);
		memcpy(to + WEFT__LARGE_HEADER, outgoing->head, sizeof outgoing->head); /* with the zeros that pad it */
		if (unit->chunk_len_bytes)
			write_padding(to + large_bytes, unit->len_bytes - WEFT__CHUNK_HEADER - large_bytes);
	}
	if (unit->chunk_len_bytes)
		weft__chunk_write(to + unit->len_bytes - WEFT__CHUNK_HEADER, outgoing->stream, outgoing->sequence,
				  outgoing->total_bytes, unit->chunk_offset, unit->chunk_len_bytes,
				  end_bytes == outgoing->granted_bytes && end_bytes < outgoing->total_bytes);
}

static void take_turns(struct weft__outgoing *outgoing, uint32_t len_bytes)
{
	if (!outgoing->deficit_bytes)
		outgoing->deficit_bytes = is_pipelined(outgoing) ? WEFT__UNSCHEDULED_BYTES : QUANTUM_BYTES;
	outgoing->deficit_bytes = outgoing->deficit_bytes > len_bytes ? outgoing->deficit_bytes - len_bytes : 0;
	if (has_work(outgoing) && outgoing->deficit_bytes)
		return;
	weft_list_remove(&outgoing->link);
	join_turns(outgoing);
}

/*
 * Once a message's LARGE frame is sent, its turn goes to the oldest of its stream that can send. The receiver delivers
 * that one first, and has a target only for that one (direct.h).
 */
static struct weft__outgoing *sender_in(struct weft__outgoing *turn)
{
	if (!turn->told || turn->total_bytes <= WEFT__UNSCHEDULED_BYTES)
		return turn;
	WEFT_LIST_FOR_EACH(at, &turn->path->outgoing.all) {
		struct weft__outgoing *older = WEFT_CONTAINER_OF(at, struct weft__outgoing, in_path);

		if (older->stream == turn->stream && older->class_ == turn->class_ && older->told && has_work(older))
			return older;
	}
	return turn;
}

/* Out of line: inlined behind the other cases, compilers treat it as cold and optimise for size. */
__attribute__((noinline, flatten)) struct weft__unit *weft__outgoing_next(struct weft__path *path,
									  enum weft_class class_)
{
	struct weft__outgoing *turn = WEFT_CONTAINER_OF(path->outgoing.ready[class_].next, struct weft__outgoing, link);
	struct weft__outgoing *outgoing = sender_in(turn);
	struct weft__unit *unit = weft__unit_for_chunk(path, class_);

	if (!unit)
		return NULL;
	unit->outgoing = outgoing;
	weft__unit_mark_data(unit);
	if (!outgoing->told) {
		unit->len_bytes = weft__frame_padded(WEFT__LARGE_HEADER + outgoing->head_len_bytes);
		/* GSO needs packets of equal length, so the frame takes the place of exactly one grain of the chunk. */
		if (is_on_socket(path) &&
		    outgoing->granted_bytes > 2 * (uint64_t)chunk_len(outgoing, unit->len_bytes + WEFT__CHUNK_HEADER))
			unit->len_bytes = WEFT__GRAIN_BYTES;
		unit->tells = outgoing->told = true;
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
	if (!has_work(outgoing))
		weft_list_remove(&outgoing->link);
	take_turns(turn, unit->chunk_len_bytes);
	if (!has_work(outgoing) && is_pipelined(outgoing)) {
		release_slot(outgoing);
		promote(path, class_, outgoing->stream);
		weft__outgoing_begin(path);
	}
	return unit;
}

struct weft__outgoing *weft__outgoing_for_burst(struct weft__path *path, unsigned int count, uint32_t *chunk_bytes)
{
	struct weft_list *turns = &path->outgoing.ready[WEFT_CLASS_NORMAL];
	struct weft__outgoing *outgoing = sender_in(WEFT_CONTAINER_OF(turns->next, struct weft__outgoing, link));
	uint32_t len_bytes = chunk_len(outgoing, WEFT__CHUNK_HEADER);

	if (!outgoing->told || !len_bytes ||
	    outgoing->granted_bytes - outgoing->sent_bytes <= (uint64_t)count * len_bytes)
		return NULL;
	WEFT_LIST_FOR_EACH(at, turns)
		if (sender_in(WEFT_CONTAINER_OF(at, struct weft__outgoing, link)) != outgoing)
			return NULL;
	*chunk_bytes = len_bytes;
	return outgoing;
}

void weft__outgoing_drop(struct weft__path *path)
{
	WEFT_LIST_FOR_EACH(at, &path->outgoing.all)
		outgoing_free(WEFT_CONTAINER_OF(at, struct weft__outgoing, in_path));
}
