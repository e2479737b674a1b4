/* SPDX-License-Identifier: Apache-2.0 */
#include "topic/aggregate.h"

#define ENTRY_HEADER_BYTES 12u /* a block's word and length */
#define DELAY_MAX_NS UINT64_C(1000000)
#define RATE_SAMPLE_NS UINT64_C(10000000)
#define FAST_NS_PER_BYTE 8u /* 1 Gb/s */
#define STRIPING_PERCENT \
	25u /* a worker that is less busy does not share its work, which would cost more CPU time in all */

/* Consecutive blocks of a queue. */
struct aggregate_span {
	uint32_t first, count; /* by index */
	size_t len_bytes;      /* as an aggregate */
};

/*
 * The blocks that are shorter than limit_bytes, until they reach that length together. A trace context needs a frame in between,
 * and so does a gap that may be a blocking subscriber's loss. Other gaps are frequent while the worker is overloaded.
 */
static struct aggregate_span span_from(const struct topic_reader *reader, uint32_t first, size_t limit_bytes)
{
	const struct topic_stream *stream = reader->stream;
	bool may_skip = !reader->is_blocking && !reader->owed;
	const struct topic_queue *queue = &stream->queue;
	struct aggregate_span span = {.first = first};

	for (uint32_t i = first; i < queue->count && span.len_bytes < limit_bytes; i++) {
		const struct topic_block *block = topic_queue_at(queue, i);

		if (ENTRY_HEADER_BYTES + block->len_bytes >= limit_bytes || topic_trace_of(stream, block->sequence) ||
		    (i > first && !may_skip && block->sequence != topic_block_end(topic_queue_at(queue, i - 1))))
			break;
		span.count++;
		span.len_bytes += ENTRY_HEADER_BYTES + block->len_bytes;
	}
	return span;
}

static struct topic_aggregate copy(struct topic_core *core, const struct topic_queue *queue, struct aggregate_span span)
{
	struct topic_aggregate aggregate = {0};
	struct weft_error_scope scope;
	struct weft__encoder out;

	weft_error_scope_begin(&scope);
	(void)weft_loan_get(core->worker, span.len_bytes, &aggregate.loan);
	weft_error_scope_end(&scope, 0);
	if (!aggregate.loan)
		return aggregate;
	out = (struct weft__encoder){.buffer = weft_loan_data(aggregate.loan), .size_bytes = span.len_bytes};
	for (uint32_t i = span.first; i < span.first + span.count; i++) {
		const struct topic_block *block = topic_queue_at(queue, i);

		weft__encode_uint(&out, topic_block_word(block), 8);
		weft__encode_uint(&out, block->len_bytes, 4);
		weft__encode_bytes(&out, block->data, block->len_bytes);
		aggregate.end = topic_block_end(block);
	}
	WEFT_ASSERT(!out.failed && out.len_bytes == span.len_bytes);
	return aggregate;
}

/* Whether a queue of the stream's messages holds two aggregates. A shorter one would turn into stop-and-wait. */
static bool holds_two(const struct topic_stream *stream, uint64_t scale, uint64_t messages, uint64_t aggregate_bytes)
{
	uint64_t mean_bytes = topic_mean_message_bytes(&stream->queue);
	uint64_t queue_bytes = mean_bytes > TOPIC_SMALL_MAX_BYTES
				       ? topic_min(scale * TOPIC_QUEUE_LARGE, messages) * mean_bytes
				       : topic_min(scale * TOPIC_QUEUE_SMALL_BYTES,
						   messages * (TOPIC_LENGTH_BYTES + mean_bytes));

	return queue_bytes >= 2 * aggregate_bytes;
}

/*
 * A subscriber that drops keeps only its depth, even of what arrives at once. On a slow link, aggregates would also keep it from
 * the newest messages.
 */
static bool takes_aggregates(const struct topic_core *core, struct topic_reader *reader, uint32_t aggregate_bytes)
{
	const struct topic_stream *stream = reader->stream;
	struct topic_reader_rate *rate = &reader->rate;
	uint64_t elapsed_ns = core->now_ns - rate->since_ns;

	if (!reader->peer) /* the trees exclude slow members */
		return reader->absorbs_bursts &&
		       (!reader->depth || holds_two(stream, TOPIC_QUEUE_SCALE, reader->depth, aggregate_bytes));
	if (elapsed_ns >= RATE_SAMPLE_NS) {
		bool is_fast = reader->absorbs_bursts && topic_tolerates_queueing(reader) &&
			       rate->sent_bytes * FAST_NS_PER_BYTE >= elapsed_ns &&
			       holds_two(stream, TOPIC_QUEUE_SCALE, reader->depth ?: TOPIC_QUEUE_MESSAGES,
					 aggregate_bytes);

		*rate = (struct topic_reader_rate){.since_ns = core->now_ns, .is_fast = is_fast};
	}
	return reader->is_blocking || rate->is_fast;
}

/* Marks the stream as bursty once half of an unscaled queue is in use. */
static bool wants_striping(struct topic_core *core, struct topic_reader *reader, struct topic_link_state link)
{
	struct topic_stream *stream = reader->stream;
	const struct topic_queue *queue = &stream->queue;

	if (!link.striped_bytes || !takes_aggregates(core, reader, link.striped_bytes) ||
	    link.busy_percent < STRIPING_PERCENT ||
	    !holds_two(stream, TOPIC_QUEUE_SCALE, stream->traces ? TOPIC_QUEUE_MESSAGES : TOPIC_QUEUE_SCALED_MESSAGES,
		       link.striped_bytes))
		return false;
	if (!(stream->flags & TOPIC_OFFER_BURSTY)) {
		if (queue->messages >= TOPIC_QUEUE_MESSAGES / 2 ||
		    queue->small_bytes + queue->large_bytes >= TOPIC_QUEUE_SMALL_BYTES / 2)
			weft__topic_scale(core, stream, TOPIC_OFFER_BURSTY);
		return false;
	}
	/* A reader that blocks has the publisher's window, and only the queue shows whether that counts blocks. */
	return !reader->is_blocking ||
	       holds_two(stream, stream->flags & TOPIC_OFFER_SCALED ? TOPIC_QUEUE_SCALE : 1,
			 queue->messages > TOPIC_QUEUE_MESSAGES ? TOPIC_QUEUE_SCALED_MESSAGES : TOPIC_QUEUE_MESSAGES,
			 link.striped_bytes);
}

/* As in Nagle's algorithm, a reader waits for more only while enough is in flight to keep its link busy, and only briefly. */
static bool may_delay(struct topic_core *core, struct topic_reader *reader, uint64_t received, size_t len_bytes)
{
	struct topic_stream *stream = reader->stream;
	uint64_t in_flight = topic_in_flight(reader, received);

	if (stream->end || in_flight * topic_mean_message_bytes(&stream->queue) < len_bytes / 4 * 3)
		return false;
	reader->delayed_until_ns = reader->delayed_until_ns ?: core->now_ns + DELAY_MAX_NS;
	if (core->now_ns >= reader->delayed_until_ns)
		return false;
	topic_wake_at(core, stream, reader->delayed_until_ns);
	return true;
}

struct topic_aggregate weft__topic_aggregate(struct topic_core *core, struct topic_reader *reader,
					     struct topic_link_state link, uint64_t received)
{
	const struct topic_queue *queue = &reader->stream->queue;
	uint64_t sequence = reader->cursor;
	const struct topic_block *block;
	struct aggregate_span span;
	bool is_whole;

	if (reader->partial || !wants_striping(core, reader, link))
		return (struct topic_aggregate){0};
	block = topic_queue_find(queue, &sequence, &reader->bookmark);
	if (!block || sequence != reader->cursor || sequence != block->sequence)
		return (struct topic_aggregate){0};
	span = span_from(reader, reader->bookmark.number - queue->head, link.striped_bytes);
	is_whole = span.len_bytes >= link.striped_bytes;
	if (is_whole && span.len_bytes <= link.room_bytes) {
		reader->delayed_until_ns = 0;
		return copy(core, queue, span);
	}
	return (struct topic_aggregate){.is_delayed = (is_whole || span.first + span.count == queue->count) &&
						      may_delay(core, reader, received, link.striped_bytes),
					.lacks_room = is_whole};
}

static void receive_gap(struct topic_core *core, struct topic_peer *peer, const struct topic_header *gap, uint64_t end)
{
	uint8_t body[8];
	struct weft__encoder out = WEFT__ENCODER(body);

	weft__encode_uint(&out, end, sizeof body);
	weft__topic_receive_body(core, peer, gap, &(struct weft__decoder){body, sizeof body, false});
}

/* The blocks are copied out, because a subscriber that kept one in place would keep the whole aggregate's memory. */
void weft__topic_aggregate_receive(struct topic_core *core, struct topic_peer *peer, uint64_t id, struct iovec data)
{
	struct weft__decoder in = {data.iov_base, data.iov_len, false};
	uint64_t next = UINT64_MAX;

	while (in.left_bytes && !in.failed) {
		uint64_t word = weft__decode_uint(&in, 8);
		size_t len_bytes = weft__decode_uint(&in, 4);
		const void *bytes = weft__decode_bytes(&in, len_bytes);
		uint64_t sequence = word % TOPIC_SEQUENCE_MAX;

		in.failed |= (word & TOPIC_SLICE_WORD) != 0;
		if (in.failed)
			break;
		if (sequence > next)
			receive_gap(core, peer, &(struct topic_header){id, next, TOPIC_GAP}, sequence);
		weft__topic_receive_block(core, peer, id, word, (struct iovec){(void *)(uintptr_t)bytes, len_bytes},
					  NULL);
		next = sequence + topic_max(word >> TOPIC_TYPE_SHIFT, 1);
	}
	core->malformed += in.failed;
}
