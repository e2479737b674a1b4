/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The receiving side of a hop. Only the next message in sequence is accepted; anything later is dropped and asked for again.
 * A seek makes the sender repeat all that it has in flight, so it is sent only when something is really missing.
 */
#include "topic/barrier.h"
#include "topic/loss.h"
#include "topic/sync.h"

#define SEEK_INTERVAL_NS UINT64_C(20000000)
#define QUIET_NS UINT64_C(10000000000)
#define REFETCH_MIN_NS UINT64_C(100000000)
#define REFETCH_MAX_NS UINT64_C(3200000000)
#define LENT_MIN_BYTES 1024u             /* a bridge copies shorter batches to the heap, where they are joined */
#define BACKLOG_FRAMES 1024u             /* of a stream */
#define BACKLOG_BYTES (16 * OVERLAY_MIB) /* of all streams */

static bool is_paused(const struct topic_stream *stream)
{
	return stream->receive.paused_at && stream->next >= stream->receive.paused_at;
}

static void stall(struct topic_stream *stream)
{
	WEFT_DASSERT(stream->zone != TOPIC_ZONE_NONE);
	stream->receive.intake = TOPIC_STALLED;
}

void weft__topic_stream_seek(struct topic_stream *stream, uint64_t next)
{
	stream->next = next;
	if (stream->receive.assembly)
		weft_loan_release(stream->receive.assembly);
	stream->receive.assembly = NULL;
	stream->receive.assembled = stream->receive.wanted_bytes = 0;
	weft__log_clear(&stream->receive.backlog);
}

void weft__topic_receive_pause(struct topic_core *core, struct topic_stream *stream)
{
	stall(stream);
	stream->receive.paused_at = stream->next + !stream->queue.count;
	if (stream->queue.count)
		return;
	stream->receive.refetch_ns = topic_min(topic_max(2 * stream->receive.refetch_ns, REFETCH_MIN_NS),
					       REFETCH_MAX_NS);
	stream->receive.seek_after_ns = core->now_ns + stream->receive.refetch_ns;
}

/*
 * Once for each position, since every frame in flight behind a loss comes here. If that seek fails, offers repeat it. A member of
 * trees notices losses by packet numbers, and may also get broadcasts that are meant for other hosts.
 */
static void ask_again(struct topic_core *core, struct topic_stream *stream)
{
	if (topic_is_stalled(stream) || stream->fan_out.relay || topic_is_at(stream, stream->ack.sought) ||
	    core->now_ns < stream->receive.seek_after_ns)
		return;
	topic_request_ack(stream, TOPIC_ACK_SEEK);
	stream->receive.seek_after_ns = core->now_ns + SEEK_INTERVAL_NS;
}

/* Whether a message with this number can be appended now. */
static bool accepts(struct topic_core *core, struct topic_stream *stream, uint64_t sequence)
{
	if (sequence != stream->next || sequence == stream->end) {
		if (sequence > stream->next)
			ask_again(core, stream);
		return false;
	}
	if (is_paused(stream) || (topic_queue_is_full(&stream->queue) && !weft__topic_stream_make_room(core, stream))) {
		stall(stream);
		return false;
	}
	return true;
}

/* A bridge puts them into a loan, so that it copies nothing more for its readers. */
static void append_copy(struct topic_core *core, struct topic_stream *stream, const uint8_t *data, size_t len_bytes,
			uint32_t count)
{
	bool is_lent = core->is_bridge && len_bytes >= LENT_MIN_BYTES;

	if ((is_lent || !topic_may_extend(stream, count, len_bytes)) &&
	    !weft__topic_open_block(core, stream, len_bytes, is_lent ? len_bytes : 0)) {
		stall(stream);
		return;
	}
	memcpy(topic_queue_extend(&stream->queue, count, (uint32_t)len_bytes), data, len_bytes);
	stream->next += count;
}

static bool receive_batch(struct topic_core *core, struct topic_stream *stream, uint64_t sequence,
			  struct weft__decoder *in)
{
	while (in->left_bytes && sequence <= stream->next) {
		bool is_new = sequence == stream->next && sequence != stream->end;
		uint64_t limit = is_new ? (stream->end ?: UINT64_MAX) : stream->next;
		size_t len_bytes = topic_min(in->left_bytes, TOPIC_BLOCK_BYTES);
		uint32_t count = weft__topic_measure(in->next, &len_bytes,
						     topic_min(topic_max(limit - sequence, 1), TOPIC_BLOCK_MESSAGES));
		const uint8_t *data = weft__decode_bytes(in, len_bytes);

		if (!count)
			return false;
		if (!stream->receive.assembly && accepts(core, stream, sequence))
			append_copy(core, stream, data, len_bytes, count);
		sequence += count;
	}
	if (sequence > stream->next)
		ask_again(core, stream);
	return true;
}

/* False: there is no buffer yet, or the message is too large for this node and is skipped. */
static bool start_assembly(struct topic_core *core, struct topic_stream *stream, uint32_t total_bytes)
{
	int rc = weft__topic_loan_get(core, total_bytes, &stream->receive.assembly);

	stream->receive.wanted_bytes = rc == -WEFT_EAGAIN ? total_bytes : 0;
	if (rc < 0 && rc != -WEFT_EAGAIN) {
		weft_log(WEFT_LOG_ERROR, "topic", "a message of topic %s is skipped: %s", stream->topic,
			 weft_last_error());
		stream->next++;
	}
	return rc == 0;
}

static bool append_fragment(struct topic_core *core, struct topic_stream *stream, uint64_t sequence,
			    uint32_t total_bytes, uint32_t offset, const struct weft__decoder *in)
{
	size_t known_bytes;

	if (in->failed || total_bytes <= TOPIC_SMALL_MAX_BYTES || total_bytes > TOPIC_MESSAGE_MAX_BYTES ||
	    offset > total_bytes || in->left_bytes > total_bytes - offset)
		return false;
	if (!accepts(core, stream, sequence))
		return true;
	if (offset > stream->receive.assembled) {
		ask_again(core, stream);
		return true;
	}
	known_bytes = stream->receive.assembled - offset; /* another route may have cut the message differently */
	if (known_bytes && known_bytes >= in->left_bytes)
		return true;
	if (!stream->receive.assembly && !start_assembly(core, stream, total_bytes))
		return true;
	if (total_bytes != weft_loan_len(stream->receive.assembly))
		return false;
	memcpy((uint8_t *)weft_loan_data(stream->receive.assembly) + offset, in->next, in->left_bytes);
	stream->receive.assembled = offset + (uint32_t)in->left_bytes;
	if (stream->receive.assembled == total_bytes) {
		if (!weft__topic_push_loan(core, stream, 0, stream->receive.assembly))
			stall(stream);
		stream->receive.assembly = NULL;
		stream->receive.assembled = 0;
	}
	return true;
}

static bool receive_fragment(struct topic_core *core, struct topic_stream *stream, uint64_t sequence,
			     struct weft__decoder *in)
{
	uint32_t total_bytes = (uint32_t)weft__decode_uint(in, 4), offset = (uint32_t)weft__decode_uint(in, 4);

	return append_fragment(core, stream, sequence, total_bytes, offset, in);
}

static bool receive_gap(struct topic_core *core, struct topic_stream *stream, uint64_t from, struct weft__decoder *in)
{
	uint64_t to = weft__decode_uint(in, 8);

	if (in->failed || to > (stream->end ? stream->end : TOPIC_SEQUENCE_MAX))
		return false;
	if (from > stream->next)
		ask_again(core, stream);
	else if (to > stream->next)
		weft__topic_stream_seek(stream, to);
	return true;
}

static struct topic_stream *stream_from(struct topic_core *core, const struct topic_peer *peer, uint64_t id,
					size_t len_bytes)
{
	struct topic_stream *stream = weft__topic_stream_find(core, id);

	if (!stream || !topic_is_fed_by(stream, peer))
		return NULL;
	if (!stream->receive.arrived_ns || core->now_ns - stream->receive.arrived_ns >= QUIET_NS)
		stream->receive.pace = TOPIC_QUIET;
	else
		stream->receive.pace = core->now_ns - stream->receive.arrived_ns >= TOPIC_LAZY_DELAY_NS ? TOPIC_LONE
													: TOPIC_BUSY;
	stream->receive.arrived_ns = core->now_ns;
	topic_count_frame(stream, len_bytes);
	topic_touch(core, stream);
	return stream;
}

/* The first buffer of a size takes a moment to allocate. Dropping frames meanwhile would have a whole window sent twice. */
static void defer(struct topic_core *core, struct topic_stream *stream, const struct topic_header *header,
		  const struct weft__decoder *body)
{
	struct weft__message_log *backlog = &stream->receive.backlog;
	size_t total_bytes = 0;
	uint8_t *copy = NULL;

	if (topic_is_stalled(stream))
		return;
	WEFT_LIST_FOR_EACH(at, &core->streams)
		total_bytes += weft__log_bytes_from(&TOPIC_STREAM(at)->receive.backlog, 0);
	if (total_bytes < BACKLOG_BYTES && backlog->next - backlog->first < BACKLOG_FRAMES &&
	    body->left_bytes <= TOPIC_FRAME_MAX_BYTES)
		copy = weft__log_append(backlog, sizeof *header + body->left_bytes, 0, 0);
	if (copy)
		memcpy(mempcpy(copy, header, sizeof *header), body->next, body->left_bytes);
	else
		stall(stream);
}

static bool receive_data(struct topic_core *core, struct topic_stream *stream, uint64_t type, uint64_t sequence,
			 struct weft__decoder *in)
{
	if (type == TOPIC_BATCH)
		return receive_batch(core, stream, sequence, in);
	if (type == TOPIC_FRAGMENT)
		return receive_fragment(core, stream, sequence, in);
	return receive_gap(core, stream, sequence, in);
}

static bool dispatch(struct topic_core *core, struct topic_peer *peer, const struct topic_header *header,
		     struct weft__decoder *in)
{
	const struct weft__decoder body = *in;
	uint64_t id = header->id, sequence = header->sequence, type = header->type;
	struct topic_stream *stream;

	switch (type) {
	case TOPIC_BATCH:
	case TOPIC_FRAGMENT:
	case TOPIC_GAP:
		stream = stream_from(core, peer, id, in->left_bytes);
		if (stream && !stream->receive.wanted_bytes && !receive_data(core, stream, type, sequence, in))
			return false;
		if (stream && stream->receive.wanted_bytes) /* also if this very frame began the wait */
			defer(core, stream, header, &body);
		return true;
	case TOPIC_CLOSE:
		stream = stream_from(core, peer, id, 0);
		if (stream)
			weft__topic_close_receive(core, stream, sequence, weft__decode_uint(in, 8));
		return true;
	case TOPIC_BARRIER:
		weft__topic_barrier_receive(core, peer, id, sequence);
		return true;
	case TOPIC_OFFER:
		return weft__topic_offer_receive(core, peer, id, sequence, in);
	case TOPIC_ACK:
		return weft__topic_ack_receive(core, peer, id, sequence, in);
	case TOPIC_INTEREST:
		return weft__topic_interest_receive(core, peer, id, sequence, in);
	case TOPIC_CHANGES:
		return weft__topic_changes_receive(core, peer, sequence, in);
	case TOPIC_STATUS:
		return weft__topic_status_receive(core, peer, id, sequence, in);
	case TOPIC_DENIED:
		return weft__topic_denial_receive(core, peer, id, in);
	case TOPIC_CHECK:
		return weft__topic_check_receive(core, peer, id, sequence, in);
	case TOPIC_TRACE:
		return weft__topic_trace_receive(core, peer, id, sequence, in);
	case TOPIC_TREE:
		return weft__topic_tree_receive(core, peer, id, sequence, in);
	case TOPIC_LOSS:
		return weft__topic_loss_receive(core, peer, id, sequence, in);
	case TOPIC_ACTIVITY:
		return weft__topic_activity_receive(core, peer, id, in);
	case TOPIC_SYNC:
		return weft__topic_sync_receive(core, peer, id, sequence, in);
	case TOPIC_REFUSED:
		weft__topic_refusal_receive(core, peer, id);
		return true;
	default:
		return false;
	}
}

void weft__topic_receive_body(struct topic_core *core, struct topic_peer *peer, const struct topic_header *header,
			      struct weft__decoder *in)
{
	if (peer->liveness.missed_heartbeats)
		weft__topic_peer_heard(core, peer);
	core->malformed += in->failed || !dispatch(core, peer, header, in);
}

void weft__topic_receive(struct topic_core *core, struct topic_peer *peer, const void *frame, size_t len_bytes)
{
	struct weft__decoder in = {.next = frame, .left_bytes = len_bytes};
	const struct topic_header header = topic_decode_header(&in);

	weft__topic_receive_body(core, peer, &header, &in);
}

/* False without memory. */
static bool copy_large(struct topic_core *core, struct topic_stream *stream, struct iovec data)
{
	struct topic_block block = {stream->next, .len_bytes = (uint32_t)data.iov_len, .count = 1, .is_large = true};
	struct weft_loan *loan;

	if (weft__topic_loan_get(core, data.iov_len, &loan) == 0) {
		memcpy(weft_loan_data(loan), data.iov_base, data.iov_len);
		return weft__topic_push_loan(core, stream, 0, loan);
	}
	if (!weft__topic_queue_reserve(&stream->queue) ||
	    !(block.storage.buffer = weft__topic_buffer_new(data.iov_len)))
		return false;
	block.data = memcpy(block.storage.buffer->bytes, data.iov_base, data.iov_len);
	weft__topic_queue_push(&stream->queue, &block);
	stream->next++;
	return true;
}

/* Takes the loan if it returns true. */
static bool append_block(struct topic_core *core, struct topic_stream *stream, uint64_t sequence, uint32_t count,
			 struct iovec data, struct weft_loan *loan)
{
	if (stream->receive.wanted_bytes && sequence > stream->next) { /* it follows the frames of the backlog */
		stall(stream);
	} else if (sequence < stream->next && sequence + count > stream->next) {
		core->malformed += !receive_batch(core, stream, sequence,
						  &(struct weft__decoder){data.iov_base, data.iov_len, false});
	} else if (accepts(core, stream, sequence)) {
		weft__topic_stream_seek(stream, sequence); /* its fragments may have begun to come by another route */
		if (!loan && count)
			append_copy(core, stream, data.iov_base, data.iov_len, count);
		else if (loan ? !weft__topic_push_loan(core, stream, count, loan) : !copy_large(core, stream, data))
			stall(stream);
		return true;
	}
	return false;
}

/* A lent fragment lacks the total, which the first one has told. False: it is malformed. */
static bool receive_slice(struct topic_core *core, struct topic_stream *stream, uint64_t word, struct iovec data)
{
	const uint64_t modulus = TOPIC_SLICE_WORD >> TOPIC_SLICE_OFFSET_BITS;
	uint64_t ahead = ((word >> TOPIC_SLICE_OFFSET_BITS) - stream->next) % modulus;
	uint32_t offset = word % (1u << TOPIC_SLICE_OFFSET_BITS);

	if (ahead >= modulus / 2 || !data.iov_base) /* a duplicate, or as good as lost */
		return true;
	if (!ahead && stream->receive.assembly)
		return append_fragment(core, stream, stream->next, (uint32_t)weft_loan_len(stream->receive.assembly),
				       offset, &(struct weft__decoder){data.iov_base, data.iov_len, false});
	if (ahead || !stream->receive.wanted_bytes) {
		if (stream->receive.wanted_bytes != 0)
			stall(stream);
		ask_again(core, stream);
		return true;
	}
	for (size_t done = 0; done < data.iov_len && !topic_is_stalled(stream); done += TOPIC_FRAGMENT_BYTES) {
		struct weft__encoder body = WEFT__ENCODER(core->frame);

		weft__encode_uint(&body, stream->receive.wanted_bytes, 4);
		weft__encode_uint(&body, offset + done, 4);
		weft__encode_bytes(&body, (const uint8_t *)data.iov_base + done,
				   topic_min(data.iov_len - done, TOPIC_FRAGMENT_BYTES));
		defer(core, stream, &(struct topic_header){stream->id, stream->next, TOPIC_FRAGMENT},
		      &(struct weft__decoder){body.buffer, body.len_bytes, false});
	}
	return true;
}

void weft__topic_receive_block(struct topic_core *core, struct topic_peer *peer, uint64_t id, uint64_t word,
			       struct iovec data, struct weft_loan *loan)
{
	struct topic_stream *stream = stream_from(core, peer, id, data.iov_len);
	uint32_t count = (uint32_t)(word >> TOPIC_TYPE_SHIFT);
	uint64_t sequence = word - ((uint64_t)count << TOPIC_TYPE_SHIFT);
	bool is_valid = count ? data.iov_len >= (size_t)count * TOPIC_LENGTH_BYTES && data.iov_len <= TOPIC_BLOCK_BYTES
			      : data.iov_len > TOPIC_SMALL_MAX_BYTES && data.iov_len <= TOPIC_MESSAGE_MAX_BYTES;

	if (peer->liveness.missed_heartbeats)
		weft__topic_peer_heard(core, peer);
	if (!count && word & TOPIC_SLICE_WORD) {
		core->malformed += stream && !receive_slice(core, stream, word, data);
	} else if (!is_valid || sequence + count > (stream && stream->end ? stream->end : TOPIC_SEQUENCE_MAX)) {
		core->malformed++;
	} else if (stream && !data.iov_base) {
		weft__topic_memory_short(core, 0);
		stall(stream);
		stream->receive.seek_after_ns = core->now_ns + SEEK_INTERVAL_NS;
	} else if (stream && append_block(core, stream, sequence, count, data, loan)) {
		return;
	}
	if (loan)
		weft_loan_release(loan);
}

/* Tries again for the buffer, and then receives the frames that have waited for it. */
static void retry_assembly(struct topic_core *core, struct topic_stream *stream)
{
	struct weft__message_log backlog = stream->receive.backlog;

	start_assembly(core, stream, stream->receive.wanted_bytes);
	if (stream->receive.wanted_bytes)
		return;
	stream->receive.backlog = (struct weft__message_log){0};
	for (uint64_t i = backlog.first; i < backlog.next; i++) {
		const struct weft__log_entry *entry = weft__log_entry(&backlog, i);
		struct weft__decoder in = {backlog.data + entry->offset, entry->len_bytes, false};
		struct topic_header header;

		memcpy(&header, weft__decode_bytes(&in, sizeof header), sizeof header);
		weft__topic_receive_body(core, stream->upstream, &header, &in);
	}
	weft__log_clear(&backlog);
}

/* After a message was dropped for lack of room: asks for it again once there is some. */
static void resume(struct topic_core *core, struct topic_stream *stream)
{
	if (is_paused(stream) || !weft__topic_stream_make_room(core, stream))
		return;
	if (core->now_ns < stream->receive.seek_after_ns) {
		topic_wake_at(core, stream, stream->receive.seek_after_ns);
		return;
	}
	stream->receive.intake = TOPIC_ACCEPTING;
	topic_request_ack(stream, TOPIC_ACK_SEEK);
	stream->receive.seek_after_ns = core->now_ns + SEEK_INTERVAL_NS;
}

void weft__topic_receive_poll(struct topic_core *core, struct topic_stream *stream)
{
	if (stream->receive.paused_at && weft__topic_stream_acked(stream, true) >= stream->receive.paused_at)
		stream->receive.paused_at = stream->receive.refetch_ns = stream->receive.seek_after_ns = 0;
	if (stream->receive.wanted_bytes)
		retry_assembly(core, stream);
	if (stream->receive.wanted_bytes)
		topic_wake_at(core, stream, core->now_ns + TOPIC_ACK_DELAY_NS);
	else if (topic_is_stalled(stream))
		resume(core, stream);
}
