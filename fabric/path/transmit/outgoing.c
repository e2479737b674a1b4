/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The life of a large message: it is queued here, begins when admission.c allows, is sent by chunks.c from the lent buffer,
 * and ends when all of it is acknowledged.
 */
#include "path/transmit/outgoing.h"

#include "path/path_private.h"
#include "path/transmit/control_frames.h"

#include <string.h>
#include <sys/param.h>
#include <weft/errors.h>

#define PORT_QUEUED_BYTES (UINT64_C(128) << 20) /* at the least */
#define SLACK_MAX 16u /* of the pool's size classes; a shorter message is a part of its buffer */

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

		if (first[outgoing->stream->id])
			continue;
		first[outgoing->stream->id] = outgoing;
		behind += path->send.next[outgoing->stream->id] - outgoing->sequence - 1;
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

struct weft__tx_stream *weft__tx_stream_find(struct weft__path *path, uint8_t id, enum weft_class class_)
{
	WEFT_LIST_FOR_EACH(at, &path->outgoing.streams) {
		struct weft__tx_stream *stream = WEFT_CONTAINER_OF(at, struct weft__tx_stream, link);

		if (stream->id == id && stream->class_ == class_)
			return stream;
	}
	return NULL;
}

/* Cannot fail: the table has an entry for each message. */
static struct weft__tx_stream *stream_new(struct weft__path *path, uint8_t id, enum weft_class class_)
{
	struct weft__tx_stream *stream = WEFT_CONTAINER_OF(weft__free_list_get(
								   &weft__path_port(path)->outgoing.free_streams),
							   struct weft__tx_stream, link);

	WEFT_DASSERT(!stream->begun_count && !stream->unacked_bytes);
	stream->end_bytes = (uint64_t)path->outgoing.next_number << 32; /* far from where the last one ended */
	stream->id = id;
	stream->class_ = (uint8_t)class_;
	weft_list_init(&stream->in_ready);
	weft_list_init(&stream->queued);
	weft_list_init(&stream->ready);
	weft_list_init(&stream->ungranted);
	weft_list_push_front(&path->outgoing.streams, &stream->link);
	return stream;
}

static void count_queued(const struct weft__outgoing *outgoing, int change)
{
	uint64_t bytes = outgoing->buf->pool ? MIN(outgoing->buf->capacity_bytes, SLACK_MAX * outgoing->total_bytes)
					     : 0;

	outgoing->stream->queued_bytes += (uint64_t)change * outgoing->total_bytes;
	outgoing->path->outgoing.queued_count += (unsigned int)change;
	weft__path_port(outgoing->path)->outgoing.queued_bytes += (uint64_t)change * bytes;
}

/* The queues of a few peers must not take all of the pool, and that of a stalled stream must not block the others. */
static bool may_queue(const struct weft__path *path, const struct weft__tx_stream *stream)
{
	const struct weft__path_port *port = weft__path_port(path);

	if (!stream || weft_list_empty(&stream->queued))
		return true;
	if (stream->class_ == WEFT_CLASS_EXPRESS)
		return path->outgoing.queued_count < WEFT__PATH_QUEUED + WEFT__PATH_QUEUED_EXPRESS;
	return path->outgoing.queued_count < WEFT__PATH_QUEUED &&
	       port->outgoing.queued_bytes < MAX(port->loan_quota_bytes, PORT_QUEUED_BYTES);
}

bool weft__path_has_room(struct weft_path *base, enum weft_class class_, uint64_t meta)
{
	struct weft__path *path = weft__path_of(base);

	return may_queue(path, weft__tx_stream_find(path, weft__path_port(path)->stream_of(meta, class_), class_)) &&
	       path->units.count + 2 * WEFT__PATH_UNITS_RESERVED < weft__flight_max_units(&path->flight);
}

static bool has_slot(const struct weft__path *path, const struct weft__tx_stream *stream)
{
	return may_queue(path, stream) &&
	       (weft__share_left(path, WEFT__TABLE_OUTGOING) ||
		weft__share_is_assured(path, WEFT__TABLE_OUTGOING, path->outgoing.count)) &&
	       weft__path_port(path)->outgoing.completion_count < WEFT__PORT_OUTGOING;
}

static void enqueue(struct weft__outgoing *outgoing)
{
	struct weft__path *path = outgoing->path;
	bool is_first = weft_list_empty(&outgoing->stream->queued), awaited_ack = path->admission.awaits_ack;

	if (!path->outgoing.count++)
		path->admission.is_restarting = weft_worker_now(weft__path_port(path)->worker) -
							path->admission.idle_ns >
						path->recovery.timing.probe_floor_ns;
	count_queued(outgoing, 1);
	outgoing->stream->end_bytes += outgoing->total_bytes;
	weft_list_init(&outgoing->in_ungranted);
	weft_list_push_back(&outgoing->stream->queued, &outgoing->link);
	weft_list_push_back(&path->outgoing.all, &outgoing->in_path);
	path->fast.is_clear = false;
	if (!is_first)
		return;
	weft__admission_run(path);
	/* The last packet has left without the ACK-now bit. */
	if (path->admission.awaits_ack && !awaited_ack && !weft__scheduler_has_work(path) &&
	    weft_list_empty(&outgoing->stream->ungranted))
		weft__path_request_ack(path);
}

int weft__outgoing_start(struct weft__path *path, enum weft_class class_, const struct weft_tx_frame *frame)
{
	struct weft__path_port *port = weft__path_port(path);
	uint8_t id = WEFT_UNLIKELY(path->subflow) ? 0 : port->stream_of(frame->meta, class_);
	uint64_t total_bytes = frame->loan_len_bytes;
	struct weft__outgoing *outgoing;
	struct weft__tx_stream *stream;

	if (frame->head_len_bytes > WEFT__HEAD_BESIDE_MAX)
		return -WEFT_EMSGSIZE;
	if (port->ack.deferred_path == path && path->state == WEFT__PATH_UP &&
	    path->admission.unscheduled_bytes + total_bytes > WEFT__UNSCHEDULED_BYTES)
		weft__ack_process_deferred(port); /* it may return a part of the allowance */
	if (path->state != WEFT__PATH_UP)
		return -WEFT_EAGAIN;
	stream = weft__tx_stream_find(path, id, class_);
	if (!has_slot(path, stream)) {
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
		.started_ns = weft_worker_now(port->worker),
		.sequence = path->send.next[id]++,
		.number = path->outgoing.next_number++,
		.small_before = path->units.small_number,
		.stream = stream ? stream : stream_new(path, id, class_),
		.meta = frame->meta,
		.head_len_bytes = (uint16_t)frame->head_len_bytes,
	};
	if (frame->head_len_bytes)
		memcpy(outgoing->head, frame->head, frame->head_len_bytes);
	weft_buf_ref(outgoing->buf);
	weft_list_push_back(&port->outgoing.all, &outgoing->in_port);
	weft__share_count(port, path->source, WEFT__TABLE_OUTGOING, 1);
	port->stats.tx_frames++;
	port->stats.tx_loans++;
	port->stats.loan_bytes += total_bytes;
	port->stats.loans_out++;
	enqueue(outgoing);
	if (WEFT_UNLIKELY(port->stripes.node))
		(void)weft__stripes_want(path, id, true, total_bytes);
	return 0;
}

void weft__outgoing_begin(struct weft__outgoing *outgoing)
{
	struct weft__tx_stream *stream = outgoing->stream;
	struct weft__path *path = outgoing->path;

	WEFT_DASSERT(outgoing->state == WEFT__OUTGOING_QUEUED && stream->queued.next == &outgoing->link);
	outgoing->state = WEFT__OUTGOING_BEGUN;
	outgoing->granted_bytes = outgoing->unscheduled_bytes == WEFT__UNSCHEDULED_BYTES
					  ? weft__reply_grants_use(path, outgoing->total_bytes)
					  : outgoing->unscheduled_bytes;
	count_queued(outgoing, -1);
	stream->begun_count++;
	stream->unacked_bytes += outgoing->total_bytes;
	weft_list_remove(&outgoing->link);
	if (outgoing->granted_bytes == outgoing->total_bytes) {
		weft__outgoing_make_ready(outgoing);
	} else {
		weft_list_push_back(&stream->ungranted, &outgoing->in_ungranted);
		weft_list_push_back(&path->outgoing.unannounced[stream->class_], &outgoing->link);
	}
	weft__path_dirty(path);
}

static void leave_stream(struct weft__outgoing *outgoing)
{
	struct weft__tx_stream *stream = outgoing->stream;

	weft_list_remove(&outgoing->link);
	weft_list_remove(&outgoing->in_ungranted);
	if (outgoing->state == WEFT__OUTGOING_QUEUED) {
		count_queued(outgoing, -1);
	} else {
		stream->begun_count--;
		stream->unacked_bytes -= outgoing->total_bytes - outgoing->arrived_bytes;
	}
	if (stream->begun_count || !weft_list_empty(&stream->queued))
		return;
	weft_list_remove(&stream->in_ready);
	weft_list_remove(&stream->link);
	weft__free_list_put(&weft__path_port(outgoing->path)->outgoing.free_streams, &stream->link);
}

static void outgoing_free(struct weft__outgoing *outgoing)
{
	struct weft__path *path = outgoing->path;
	struct weft__path_port *port = weft__path_port(path);

	WEFT_DASSERT(path->admission.unscheduled_bytes >= outgoing->unscheduled_bytes);
	WEFT_DASSERT(port->outgoing.completion_count < 2 * WEFT__PORT_OUTGOING);
	leave_stream(outgoing);
	weft_buf_put(outgoing->buf);
	if (outgoing->cookie)
		port->outgoing.completions[(port->outgoing.completion_first + port->outgoing.completion_count++) %
					   (2 * WEFT__PORT_OUTGOING)] = outgoing->cookie;
	path->admission.unscheduled_bytes -= outgoing->unscheduled_bytes;
	path->outgoing.count--;
	weft__share_count(port, path->source, WEFT__TABLE_OUTGOING, -1);
	port->stats.loans_out--;
	weft_list_remove(&outgoing->in_path);
	weft_list_remove(&outgoing->in_port);
	weft__free_list_put(&port->outgoing.free, &outgoing->link);
}

void weft__outgoing_arrived(struct weft__outgoing *outgoing, uint32_t len_bytes, bool head)
{
	struct weft__path *path = outgoing->path;

	outgoing->arrived_bytes += len_bytes;
	outgoing->stream->unacked_bytes -= len_bytes;
	WEFT_DASSERT(outgoing->arrived_bytes <= outgoing->sent_bytes);
	if (head) {
		outgoing->state = WEFT__OUTGOING_KNOWN;
		path->admission.is_restarting = false;
	}
	if (outgoing->state != WEFT__OUTGOING_KNOWN || outgoing->arrived_bytes != outgoing->total_bytes)
		return;
	path->admission.idle_ns = path->lifecycle.last_rx_ns;
	if (WEFT_UNLIKELY(outgoing->is_striped))
		weft__stripes_wake(weft__path_port(path));
	else
		outgoing_free(outgoing);
}

struct weft__outgoing *weft__outgoing_find_ungranted(struct weft__path *path, const struct weft__frame *grant)
{
	for (unsigned int class_ = 0; class_ < WEFT_CLASS_COUNT; class_++) {
		struct weft__tx_stream *stream = weft__tx_stream_find(path, grant->stream, class_);

		if (!stream)
			continue;
		WEFT_LIST_FOR_EACH(at, &stream->ungranted) {
			struct weft__outgoing *outgoing = WEFT_CONTAINER_OF(at, struct weft__outgoing, in_ungranted);

			if (outgoing->sequence == grant->sequence)
				return outgoing;
		}
	}
	return NULL;
}

void weft__outgoing_granted(struct weft__path *path, const struct weft__frame *frame)
{
	struct weft__outgoing *outgoing = weft__outgoing_find_ungranted(path, frame);

	if (!outgoing)
		return;
	if (frame->offset_bytes > outgoing->total_bytes ||
	    (frame->offset_bytes % WEFT__GRAIN_BYTES && frame->offset_bytes != outgoing->total_bytes)) {
		weft__path_violation(path, "a grant beyond the end of a message, or not aligned to 64 bytes");
		return;
	}
	if (frame->offset_bytes <= outgoing->granted_bytes)
		return;
	if (WEFT_UNLIKELY(outgoing->is_striped) &&
	    frame->offset_bytes > outgoing->total_bytes / weft__stripes_width(path))
		weft__stripes_stop(path); /* the receiver has given up on the subflows */
	outgoing->granted_bytes = frame->offset_bytes;
	if (outgoing->granted_bytes == outgoing->total_bytes)
		weft_list_remove(&outgoing->in_ungranted);
	if (weft_list_empty(&outgoing->link)) {
		weft__outgoing_make_ready(outgoing);
		weft__path_dirty(path);
	}
}

void weft__outgoing_complete(struct weft__path *path, const struct weft__frame *frame)
{
	struct weft__outgoing *outgoing = weft__outgoing_find_ungranted(path, frame);

	if (!outgoing)
		return;
	if (frame->offset_bytes <= WEFT__UNSCHEDULED_BYTES || frame->offset_bytes != outgoing->granted_bytes ||
	    frame->offset_bytes != outgoing->sent_bytes) {
		weft__path_violation(path, "the completion of a message whose first stripe was not sent");
		return;
	}
	weft_list_remove(&outgoing->in_ungranted);
	outgoing->sent_bytes = outgoing->granted_bytes = outgoing->total_bytes;
	weft__outgoing_arrived(outgoing, (uint32_t)(outgoing->total_bytes - frame->offset_bytes), false);
	if (path->state == WEFT__PATH_CLOSING) /* it goes on closing when an ACK comes */
		weft__path_request_ack(path);
}

void weft__outgoing_drop(struct weft__path *path)
{
	WEFT_LIST_FOR_EACH(at, &path->outgoing.all)
		outgoing_free(WEFT_CONTAINER_OF(at, struct weft__outgoing, in_path));
}
