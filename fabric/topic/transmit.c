/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The sending side of a hop: offers, data, heartbeats, and the acknowledgements that come back.
 */
#include "topic/protocol.h"

#define BURST_MESSAGES 16u                   /* sent one by one between polls; more are batched */
#define FRAMES_PER_POLL 16u                  /* for each reader */
#define PEER_WINDOW_BYTES ((size_t)64 << 20) /* of our pool that a stopped session can pin */
#define BATCH_MAX_BYTES 16384u
#define FRAGMENT_MAX_BYTES (TOPIC_FRAME_MAX_BYTES - TOPIC_HEADER_BYTES - 8)
/* How long a stream that has ended waits for a silent reader that does not block. */
#define LOSSY_LINGER_NS UINT64_C(1000000000)
#define LOSSY_FIRST_ANSWER_NS UINT64_C(3000000000)

/* A frame in core->frame, and where a reader stands after it. */
struct step {
	size_t frame_bytes; /* 0: lend the loan instead */
	struct weft_loan *loan;
	uint64_t cursor;
	uint32_t offset;
	bool is_gap;
	bool lacks_memory; /* so there is no step yet */
};

/* with_traces: ends before a message that has a trace context, which must be sent first. */
static struct step batch(struct topic_core *core, const struct topic_stream *stream, const struct topic_entry *entry,
			 bool with_traces)
{
	struct weft__encoder out = topic_frame(core, TOPIC_BATCH, stream->id, entry->sequence);
	const struct topic_queue *queue = &stream->queue;
	uint32_t index = (uint32_t)(entry - topic_queue_at(queue, 0)) % TOPIC_QUEUE_ENTRIES;
	uint64_t cursor = entry->sequence;

	do {
		weft__encode_uint(&out, entry->len_bytes, 2);
		weft__encode_bytes(&out, queue->ring + entry->offset, entry->len_bytes);
		entry = topic_queue_at(queue, ++index);
		cursor++;
	} while (index < queue->count && entry->sequence == cursor && !entry->loan &&
		 out.len_bytes + 2 + entry->len_bytes <= BATCH_MAX_BYTES &&
		 !(with_traces && topic_trace_of(stream, cursor)));
	return (struct step){.frame_bytes = out.len_bytes, .cursor = cursor};
}

static struct step fragment(struct topic_core *core, const struct topic_reader *reader, struct weft_loan *loan)
{
	struct weft__encoder out = topic_frame(core, TOPIC_FRAGMENT, reader->stream->id, reader->cursor);
	size_t total_bytes = weft_loan_len(loan);
	size_t offset = reader->offset < total_bytes ? reader->offset : 0;
	size_t len_bytes = topic_min(total_bytes - offset, FRAGMENT_MAX_BYTES);

	weft__encode_uint(&out, total_bytes, 4);
	weft__encode_uint(&out, offset, 4);
	weft__encode_bytes(&out, (const uint8_t *)weft_loan_data(loan) + offset, len_bytes);
	if (offset + len_bytes == total_bytes)
		return (struct step){.frame_bytes = out.len_bytes, .cursor = reader->cursor + 1};
	return (struct step){.frame_bytes = out.len_bytes,
			     .loan = loan,
			     .cursor = reader->cursor,
			     .offset = (uint32_t)(offset + len_bytes)};
}

static struct step gap(struct topic_core *core, const struct topic_stream *stream, uint64_t from, uint64_t to)
{
	struct weft__encoder out = topic_frame(core, TOPIC_GAP, stream->id, from);

	weft__encode_uint(&out, to, 8);
	return (struct step){.frame_bytes = out.len_bytes, .cursor = to, .is_gap = true};
}

static struct step next_step(struct topic_core *core, const struct topic_reader *reader)
{
	struct topic_stream *stream = reader->stream;
	const struct topic_entry *entry;
	int rc;

	if (reader->partial) /* finished even if the queue has dropped it, or a slow reader would never get one whole */
		return fragment(core, reader, reader->partial);
	rc = stream->queue.spilled ? weft__topic_restore(core, stream, reader->cursor) : 0;
	if (rc == -WEFT_EAGAIN) {
		topic_wake_at(core, stream, core->now_ns + TOPIC_ACK_DELAY_NS);
		return (struct step){.lacks_memory = true};
	}
	if (rc < 0)
		return gap(core, stream, reader->cursor, reader->cursor + 1);
	entry = topic_queue_find(&stream->queue, reader->cursor);
	if (entry && entry->sequence == reader->cursor) {
		if (!entry->loan)
			return batch(core, stream, entry, stream->traces);
		if (!reader->peer->transport->send_loan)
			return fragment(core, reader, entry->loan);
		return (struct step){.loan = entry->loan, .cursor = reader->cursor + 1};
	}
	return gap(core, stream, reader->cursor, entry ? entry->sequence : stream->next);
}

static void advance(struct topic_reader *reader, const struct step *step)
{
	struct weft_loan *previous = reader->partial;
	size_t len_bytes = step->frame_bytes || !step->loan ? step->frame_bytes : weft_loan_len(step->loan);

	if (!previous && reader->window_bytes >= TOPIC_WINDOW_BYTES) {
		reader->window = reader->cursor;
		reader->window_bytes = 0;
	}
	reader->window_bytes += len_bytes;
	if (step->is_gap && reader->owed && reader->owed < step->cursor)
		reader->stream->owed = topic_max(reader->stream->owed, reader->owed);
	reader->partial = step->offset ? step->loan : NULL;
	if (reader->partial)
		weft_loan_share(reader->partial);
	if (previous)
		weft_loan_release(previous);
	reader->cursor = step->cursor;
	reader->offset = step->offset;
	reader->unacked_frames++;
	reader->unacked_bytes += len_bytes;
	reader->peer->unacked_bytes += len_bytes;
}

/* Whether its subscribers' policy is applied here. They want the newest messages, so old ones must not queue for the link. */
static bool is_conflated(const struct topic_reader *reader)
{
	return reader->depth && !reader->is_blocking && reader->peer->zone == TOPIC_ZONE_HOSTS;
}

/* A blocking reader is bounded by the queue. Others have a window, so that a stopped one fills neither ring nor memory. */
static bool has_window(const struct topic_reader *reader)
{
	if (reader->peer->unacked_bytes >= PEER_WINDOW_BYTES && reader->peer->zone != TOPIC_ZONE_HOSTS)
		return false;
	if (is_conflated(reader))
		return reader->partial || reader->window_bytes < TOPIC_WINDOW_BYTES ||
		       reader->received >= reader->window;
	return reader->is_blocking || reader->stream->end ||
	       (reader->unacked_frames < TOPIC_LOSSY_WINDOW_FRAMES && reader->unacked_bytes < TOPIC_QUEUE_LOAN_BYTES);
}

static bool may_send(const struct topic_reader *reader)
{
	return reader->peer && !reader->peer->is_away && reader->base != UINT64_MAX && !reader->is_closing &&
	       reader->cursor < reader->stream->next && has_window(reader);
}

/* False: the transport took nothing. */
static bool send_step(struct topic_core *core, struct topic_reader *reader)
{
	uint64_t next = reader->stream->next;
	bool skips = reader->is_congested && is_conflated(reader) && !reader->partial &&
		     next - reader->cursor > reader->depth;
	struct step step = skips ? gap(core, reader->stream, reader->cursor, next - reader->depth)
				 : next_step(core, reader);
	struct topic_peer *peer = reader->peer;
	topic_send_fn *send = topic_send_for(reader->stream, peer);
	int rc = 0;

	if (step.lacks_memory || (reader->stream->traces && weft__topic_trace_send(reader, send) < 0))
		return false;
	if (!step.frame_bytes)
		rc = peer->transport->send_loan(peer, reader->stream->id, reader->cursor, step.loan);
	if (rc == -WEFT_ENOMEM) /* a bridge has to copy a borrowed buffer, and it can never have one of that size */
		step = gap(core, reader->stream, reader->cursor, step.cursor);
	if (step.frame_bytes)
		rc = send(peer, core->frame, step.frame_bytes);
	if (rc == 0)
		advance(reader, &step);
	return rc == 0;
}

static bool is_level(const struct topic_reader *reader, uint64_t cursor, uint32_t offset)
{
	return may_send(reader) && reader->peer->transport->broadcast && reader->cursor == cursor &&
	       reader->offset == offset;
}

/*
 * If many hosts are level at the front, serves them by broadcast and returns one of them. Those behind are served directly
 * until they have caught up. The receivers' sequence numbers keep the order between the two routes.
 */
static struct topic_reader *broadcast(struct topic_core *core, struct topic_stream *stream)
{
	struct topic_reader *front = NULL;
	unsigned int count = 0;

	WEFT_LIST_FOR_EACH(at, &stream->readers) {
		struct topic_reader *reader = TOPIC_READER(at);

		if (!is_level(reader, reader->cursor, reader->offset))
			continue;
		if (!front || reader->cursor > front->cursor ||
		    (reader->cursor == front->cursor && reader->offset > front->offset)) {
			front = reader;
			count = 0;
		}
		count += is_level(reader, front->cursor, front->offset);
	}
	if (!front || !topic_prefers_broadcast(core, count))
		return NULL;
	for (unsigned int i = 0; may_send(front); i++) {
		struct step step = next_step(core, front);
		uint64_t cursor = front->cursor;
		uint32_t offset = front->offset;

		if (step.lacks_memory || weft__topic_trace_send(front, front->peer->transport->broadcast) < 0 ||
		    front->peer->transport->broadcast(front->peer, core->frame, step.frame_bytes) < 0)
			break;
		WEFT_LIST_FOR_EACH(at, &stream->readers)
			if (is_level(TOPIC_READER(at), cursor, offset))
				advance(TOPIC_READER(at), &step);
		if (i == FRAMES_PER_POLL) {
			topic_touch(core, stream);
			break;
		}
	}
	return front;
}

/* An offer also serves as a heartbeat, and announces the end. */
static size_t offer(struct topic_core *core, const struct topic_reader *reader)
{
	const struct topic_stream *stream = reader->stream;
	uint64_t start = topic_max(reader->start, topic_min(reader->acked, stream->next));
	struct weft__encoder out = topic_frame(core, TOPIC_OFFER, stream->id, start);

	weft__encode_uint(&out, reader->base == UINT64_MAX ? UINT64_MAX : reader->cursor, 8);
	weft__encode_uint(&out, topic_is_held(reader) ? 0 : stream->end, 8);
	weft__encode_uint(&out, core->now_ns - stream->opened_ns, 8);
	weft__encode_text(&out, stream->topic);
	weft__encode_uint(&out, stream->has_priority ? TOPIC_OFFER_PRIORITY : 0, 1);
	weft__encode_uint(&out, stream->block_limit_ns, 8);
	return out.len_bytes;
}

static void send_offer(struct topic_core *core, struct topic_reader *reader)
{
	if (topic_send_for(reader->stream, reader->peer)(reader->peer, core->frame, offer(core, reader)) == 0)
		reader->is_offer_due = false;
	else
		reader->stream->was_refused = true;
}

static bool send_close(struct topic_core *core, struct topic_peer *peer, uint64_t id)
{
	struct weft__encoder out = topic_frame(core, TOPIC_CLOSE, id, 0);

	return peer->transport->send(peer, out.buffer, out.len_bytes) == 0;
}

/* A stopped peer's link may be full. Leaves it the end and the newest small messages on the control path instead. */
static void leave_tail(struct topic_core *core, const struct topic_reader *reader)
{
	const struct topic_stream *stream = reader->stream;
	const struct topic_entry *first = NULL;
	struct topic_peer *peer = reader->peer;
	size_t len_bytes = TOPIC_HEADER_BYTES;

	if (peer->transport->send_control(peer, core->frame, offer(core, reader)) < 0)
		weft_log(WEFT_LOG_WARN, "fallback", "a stopped subscriber cannot be told what it missed of topic %s",
			 stream->topic);
	for (uint32_t i = stream->queue.count; i-- > 0;) {
		const struct topic_entry *entry = topic_queue_at(&stream->queue, i);

		len_bytes += 2 + entry->len_bytes;
		if (entry->loan || len_bytes > BATCH_MAX_BYTES || (first && first->sequence != entry->sequence + 1))
			break;
		first = entry;
	}
	if (first && reader->cursor < stream->next) {
		peer->transport->send_control(peer, core->frame, gap(core, stream, 0, first->sequence).frame_bytes);
		peer->transport->send_control(peer, core->frame, batch(core, stream, first, false).frame_bytes);
	}
}

void weft__topic_leave_tail(struct topic_core *core, struct topic_stream *stream, struct topic_peer *peer)
{
	leave_tail(core,
		   &(struct topic_reader){.stream = stream, .peer = peer, .start = 1, .cursor = 1, .base = UINT64_MAX});
}

/* Whether the reader has all that it will get. */
static bool is_finished(struct topic_core *core, struct topic_reader *reader)
{
	const struct topic_stream *stream = reader->stream;
	uint64_t patience_ns = reader->base == UINT64_MAX ? LOSSY_FIRST_ANSWER_NS : LOSSY_LINGER_NS;
	bool is_cut_off = topic_is_orphan(stream) && stream->next != stream->end;

	if (stream->end && reader->acked > stream->end)
		return true;
	if (reader->peer->is_away) {
		bool is_given_up = reader->peer->is_timed_out && stream->end && stream->zone == TOPIC_ZONE_NONE;

		if (is_given_up && reader->peer->is_silent && !reader->is_closing) {
			leave_tail(core, reader);
			send_close(core, reader->peer, stream->id);
		}
		return reader->is_closing || is_given_up;
	}
	if (reader->peer->is_bridge)
		patience_ns = topic_max(patience_ns, reader->peer->grace_ns);
	if (reader->is_closing || (is_cut_off && reader->acked >= stream->next))
		return send_close(core, reader->peer, stream->id);
	if (reader->peer->zone == TOPIC_ZONE_HOSTS) /* a host that is up and silent is behind a busy link */
		return false;
	if (reader->is_blocking || topic_is_held(reader) || !(topic_is_orphan(stream) || stream->next == stream->end) ||
	    core->now_ns < topic_max(reader->heard_ns, stream->ended_ns) + patience_ns)
		return false;
	leave_tail(core, reader);
	send_close(core, reader->peer, stream->id);
	return true;
}

static void maintain(struct topic_core *core, struct topic_reader *reader)
{
	struct topic_stream *stream = reader->stream;

	if (is_finished(core, reader)) {
		weft__topic_reader_close(reader);
		return;
	}
	if (reader->peer->is_away)
		return;
	if (reader->acked >= stream->next && !stream->end && !topic_is_orphan(stream) && !reader->is_closing &&
	    !reader->is_offer_due) {
		reader->heartbeat_ns = 0;
		return;
	}
	if (core->now_ns >= reader->heartbeat_ns) {
		/* Only the overlay and broken links lose frames, but any peer may have had no room for a new stream. */
		reader->is_offer_due |= reader->heartbeat_ns &&
					(reader->peer->zone == TOPIC_ZONE_HOSTS || reader->peer->has_lost_frames ||
					 reader->base == UINT64_MAX);
		if (reader->heartbeat_ns && reader->peer->is_bridge && !core->is_bridge)
			weft__topic_peer_watch(core, reader->peer);
		reader->heartbeat_ns = core->now_ns + TOPIC_HEARTBEAT_NS;
	}
	if (reader->is_offer_due && !reader->is_closing)
		send_offer(core, reader);
	topic_wake_at(core, stream, reader->heartbeat_ns);
}

static void send_data(struct topic_core *core, struct topic_reader *reader, struct topic_position front)
{
	struct topic_stream *stream = reader->stream;

	for (unsigned int frames = 0; may_send(reader); frames++) {
		if (is_level(reader, front.sequence, front.offset))
			return;
		if (frames == FRAMES_PER_POLL) {
			topic_touch(core, stream);
			return;
		}
		if (!send_step(core, reader)) {
			stream->was_refused = true;
			stream->has_filled |= frames > 0;
			break;
		}
	}
	reader->is_congested = reader->cursor < stream->next && reader->base != UINT64_MAX && !reader->peer->is_away;
}

void weft__topic_transmit(struct topic_core *core, struct topic_stream *stream)
{
	const struct topic_reader *front = core->host_count && !stream->has_priority ? broadcast(core, stream) : NULL;
	const struct topic_position level = {front ? front->cursor : 0, front ? front->offset : 0};

	WEFT_LIST_FOR_EACH(at, &stream->readers) {
		struct topic_reader *reader = TOPIC_READER(at);

		if (!reader->peer)
			continue;
		/* The end goes first: a stopped peer's ring may have no room for it after the data. */
		if (reader->is_offer_due && !reader->is_closing && !reader->peer->is_away)
			send_offer(core, reader);
		send_data(core, reader, level);
		maintain(core, reader);
	}
}

/* Whether a recovering peer has found the subscribers that its predecessor had. */
static bool has_found_all(const struct topic_reader *reader)
{
	if (reader->awaited == TOPIC_AWAITED_UNKNOWN)
		return reader->subscribers && !topic_can_complete(reader->peer);
	return reader->subscribers >= reader->awaited;
}

static void accept_ack(struct topic_reader *reader, uint64_t acked)
{
	struct topic_stream *stream = reader->stream;

	if (acked > reader->acked)
		reader->heartbeat_ns = 0;
	reader->acked = acked;
	reader->was_blocking &= acked < stream->next;
	if (!reader->awaited && (acked > reader->owed || acked >= topic_head(stream)))
		reader->owed = 0;
	stream->hold = topic_min(stream->hold, acked);
}

bool weft__topic_ack_receive(struct topic_core *core, struct topic_peer *peer, uint64_t id, uint64_t acked,
			     struct weft__decoder *in)
{
	uint64_t seek = weft__decode_uint(in, 8);
	uint32_t offset = (uint32_t)weft__decode_uint(in, 4), subscribers = (uint32_t)weft__decode_uint(in, 4);
	bool is_long = in->left_bytes; /* version 0.1 sends no more */
	uint64_t owed = is_long ? weft__decode_uint(in, 8) : 0, received = is_long ? weft__decode_uint(in, 8) : 0;
	unsigned int depth = is_long ? (unsigned int)weft__decode_uint(in, 2) : 0;
	struct topic_stream *stream = weft__topic_stream_find(core, id);
	struct topic_reader *reader = stream ? weft__topic_reader_find(stream, peer) : NULL;
	struct topic_blocker blocker = {0};

	if (in->left_bytes) {
		blocker.pid = (uint32_t)weft__decode_uint(in, 4);
		weft__decode_text(in, blocker.host, sizeof blocker.host);
	}
	if (in->failed || seek > TOPIC_SEQUENCE_MAX)
		return false;
	/* Offers that were queued behind the last data make a peer that has finished ask for the stream again. */
	if (!reader || (seek && stream->end && reader->acked > stream->end)) {
		send_close(core, peer, id);
		return true;
	}
	if (!seek && reader->base == UINT64_MAX) /* meant for an earlier reader */
		return true;
	if (seek && seek < reader->base) {
		weft__topic_stream_rewind(stream, seek);
		reader->base = seek;
	}
	if (seek)
		advance(reader, &(struct step){.loan = reader->partial,
					       .cursor = seek,
					       .offset = reader->partial && seek == reader->cursor ? offset : 0});
	if (seek && !reader->partial)
		reader->offset = offset;
	stream->is_denied &= !peer->is_bridge; /* its rules have changed */
	reader->base = topic_max(reader->base, acked);
	reader->subscribers = subscribers;
	reader->owed_downstream = owed;
	reader->received = received;
	reader->depth = depth;
	reader->blocker = blocker;
	if (seek)
		reader->window = reader->window_bytes = 0;
	reader->unacked_frames = 0;
	if (peer->unacked_bytes >= PEER_WINDOW_BYTES)
		weft__topic_writable(core);
	peer->unacked_bytes -= reader->unacked_bytes;
	reader->unacked_bytes = 0;
	reader->heard_ns = core->now_ns;
	if (reader->awaited && has_found_all(reader))
		weft__topic_reader_release(core, reader);
	if (!topic_is_held(reader))
		accept_ack(reader, acked);
	topic_touch(core, stream);
	return true;
}

int weft__topic_publisher_open(struct topic_core *core, const char *topic, struct topic_stream **out)
{
	int rc = weft__topic_stream_open(core, weft_random_next(&core->random), topic, out);

	if (rc < 0)
		return rc;
	(*out)->next = (*out)->floor = 1;
	(*out)->opened_ns = core->now_ns;
	(*out)->has_publisher = true;
	weft__topic_stream_match(core, *out);
	return 0;
}

void weft__topic_publish(struct topic_core *core, struct topic_stream *stream, const void *data, size_t len_bytes,
			 struct weft_loan *loan)
{
	if (loan)
		weft__topic_push_loan(core, stream, loan);
	else
		topic_queue_push(&stream->queue, stream->next++, data, len_bytes, NULL);
	topic_touch(core, stream);
	if (stream->burst++ >= BURST_MESSAGES)
		return;
	WEFT_LIST_FOR_EACH(at, &stream->readers)
		if (may_send(TOPIC_READER(at)))
			send_step(core, TOPIC_READER(at));
}

void weft__topic_stream_end(struct topic_core *core, struct topic_stream *stream, uint64_t end)
{
	stream->end = end;
	stream->ended_ns = core->now_ns;
	WEFT_LIST_FOR_EACH(at, &stream->readers)
		TOPIC_READER(at)->is_offer_due = true;
	topic_touch(core, stream);
}
