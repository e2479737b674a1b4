/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Subscriptions: readers that hand messages, and reports of missed ones, to the application.
 */
#include "topic/barrier.h"
#include "topic/required.h"
#include "topic/restart.h"
#include "topic/run.h"
#include "topic/sync.h"
#include "topic/uncounted.h"

#include <weft_internal/replay_topics.h>

/* The subscription has had the stream before this session freed it, or may have. */
static void resume(struct topic_reader *reader)
{
	struct topic_stream *stream = reader->stream;

	reader->start = reader->cursor = reader->acked = stream->offer.resume_at;
	reader->is_doubt_due = stream->offer.resumption == TOPIC_RESUME_IN_DOUBT && reader->start > 1;
	if (reader->is_doubt_due && reader->is_blocking)
		stream->owed = topic_max(stream->owed, 1);
}

void weft__topic_subscription_match(struct topic_core *core, struct topic_subscription *subscription,
				    struct topic_stream *stream)
{
	bool is_older = core->now_ns - subscription->opened_ns > core->now_ns - stream->opened_ns;
	struct topic_reader *reader;

	if (topic_is_orphan(stream) || weft__is_replay_hidden(stream->topic, subscription->pattern))
		return;
	WEFT_LIST_FOR_EACH(at, &stream->readers)
		if (TOPIC_READER(at)->subscription == subscription) {
			TOPIC_READER(at)->is_loss_reported = false;
			return;
		}
	reader = weft__topic_reader_open(stream);
	if (!reader)
		return;
	reader->subscription = subscription;
	weft_list_push_back(&subscription->readers, &reader->in_subscription);
	reader->subscribers = subscription->replicas ?: 1;
	reader->depth = subscription->depth;
	reader->is_blocking = !subscription->depth;
	weft__topic_reader_set_required(core, reader, subscription->is_required);
	/* One that is older than the publisher is owed everything, however late the two learn of each other. */
	if (is_older)
		reader->start = 1;
	reader->start = topic_min(reader->start, weft__topic_restart_owed(core, stream, subscription));
	reader->cursor = reader->acked = reader->start - topic_min(subscription->history, reader->start - 1);
	if (stream->offer.resume_at && subscription->opened_ns <= stream->offer.resume_ns)
		resume(reader);
	else if (reader->is_required && !is_older)
		weft__topic_uncounted_add(core, reader);
	reader->gapless_from = reader->cursor;
	weft__topic_stream_rewind(stream, reader->cursor);
	topic_touch(core, stream);
}

bool weft__topic_subscribe(struct topic_core *core, struct topic_subscription *subscription)
{
	struct topic_node *node = weft__topic_index_add(&core->index, subscription->pattern);
	enum topic_demand blocking = subscription->is_required ? TOPIC_DEMAND_REQUIRED : TOPIC_DEMAND_BLOCKING;

	if (!node)
		return false;
	if (subscription->copies)
		blocking = TOPIC_DEMAND_PRIMARY;
	subscription->opened_ns = core->now_ns;
	weft__topic_barrier_on_subscribe(core, subscription->pattern);
	weft_list_init(&subscription->in_ready);
	weft_list_init(&subscription->ready);
	weft_list_init(&subscription->unacked);
	weft_list_push_back(&core->subscriptions, &subscription->link);
	weft_list_init(&subscription->readers);
	subscription->interest = (struct topic_interest){.subscription = subscription};
	weft__topic_interest_link(core, &subscription->interest, node);
	weft__topic_interest_set(core, &subscription->interest, subscription->depth ? TOPIC_DEMAND_DROPPING : blocking);
	weft__topic_interest_match(core, &subscription->interest);
	return true;
}

void weft__topic_unsubscribe(struct topic_core *core, struct topic_subscription *subscription)
{
	WEFT_LIST_FOR_EACH(at, &subscription->readers) {
		struct topic_reader *reader = WEFT_CONTAINER_OF(at, struct topic_reader, in_subscription);

		if (reader->is_required &&
		    reader->stream->upstream) { /* or what it has acknowledged would count as lost */
			topic_request_ack(reader->stream, TOPIC_ACK_NOW);
			weft__topic_acknowledge(core, reader->stream);
		}
		topic_touch(core, reader->stream);
		weft__topic_reader_abandon(core, reader);
		weft__topic_reader_close(core, reader);
	}
	weft__topic_sync_cancel(subscription);
	weft__topic_storage_release(&subscription->storage);
	weft_list_remove(&subscription->link);
	weft_list_remove(&subscription->in_ready);
	weft__topic_interest_unlink(core, &subscription->interest);
}

static bool has_news(const struct topic_reader *reader)
{
	const struct topic_stream *stream = reader->stream;

	return (reader->cursor < stream->next && !topic_is_at_barrier(reader)) || reader->is_doubt_due ||
	       (topic_is_orphan(stream) && !stream->end && !reader->is_loss_reported);
}

void weft__topic_subscription_poll(struct topic_core *core, struct topic_reader *reader)
{
	const struct topic_stream *stream = reader->stream;

	if (reader->subscription->lag) {
		uint64_t lag = stream->next - topic_min(reader->cursor, stream->next);

		*reader->subscription->lag += lag - reader->lag;
		reader->lag = lag;
	}
	if (has_news(reader)) {
		topic_enlist(&reader->subscription->ready, &reader->in_ready);
		topic_enlist(&core->ready, &reader->subscription->in_ready);
	} else if (stream->end && reader->acked >= stream->end) {
		weft__topic_reader_close(core, reader);
	}
}

static void hold(struct topic_subscription *subscription, struct topic_storage storage)
{
	if (subscription->storage.loan == storage.loan && subscription->storage.buffer == storage.buffer)
		return;
	weft__topic_storage_release(&subscription->storage);
	subscription->storage = topic_storage_share(storage);
}

static inline void copy_aligned(struct topic_subscription *subscription)
{
	topic_align_message(subscription);
	if (subscription->storage.loan || subscription->storage.buffer)
		weft__topic_storage_release(&subscription->storage);
}

/* Points the message at the reader's next one, in place. False: the block is malformed. */
static bool locate(struct topic_reader *reader, const struct topic_block *block, struct weft_topic_message *message)
{
	struct topic_bookmark *bookmark = &reader->bookmark;
	size_t len_bytes;

	if (block->is_large) {
		message->data = block->data;
		message->len_bytes = block->len_bytes;
		return true;
	}
	if ((bookmark->block != block->sequence || bookmark->sequence != reader->cursor ||
	     bookmark->offset > block->len_bytes) &&
	    !weft__topic_block_seek(block, reader->cursor, bookmark))
		return false;
	len_bytes = topic_length_at(block->data + bookmark->offset, block->len_bytes - bookmark->offset);
	if (len_bytes == SIZE_MAX)
		return false;
	message->data = block->data + bookmark->offset + TOPIC_LENGTH_BYTES;
	message->len_bytes = len_bytes;
	bookmark->offset += TOPIC_LENGTH_BYTES + (uint32_t)len_bytes;
	bookmark->sequence++;
	return true;
}

static void hand_over(struct topic_reader *reader, const struct topic_block *block)
{
	struct topic_subscription *subscription = reader->subscription;
	const struct weft_trace_context *trace = topic_trace_of(reader->stream, reader->cursor);

	if (!locate(reader, block, &subscription->message)) {
		subscription->message.missed = topic_block_end(block) - reader->cursor;
		reader->start = reader->cursor = topic_block_end(block);
		return;
	}
	if (trace) {
		subscription->trace = *trace;
		subscription->message.trace = &subscription->trace;
	}
	if (block->is_large || subscription->is_in_place)
		hold(subscription, block->storage);
	else
		copy_aligned(subscription);
	reader->start = reader->cursor++; /* from here on every gap is reported, in the history too */
}

/* Fills in the subscription's message. False: the reader only skipped history that is no longer kept. */
static bool read_next(struct topic_reader *reader)
{
	struct topic_subscription *subscription = reader->subscription;
	struct weft_topic_message *message = &subscription->message;
	struct topic_stream *stream = reader->stream;
	const struct topic_queue *queue = &stream->queue;
	uint64_t wanted = reader->cursor;
	const struct topic_block *block;

	if (subscription->depth && queue->messages > subscription->depth)
		wanted = topic_max(wanted, weft__topic_queue_newest(queue, subscription->depth));
	block = topic_queue_find(queue, &wanted, &reader->bookmark);
	*message = (struct weft_topic_message){.topic = subscription->topic,
					       .publisher = stream->id,
					       .sequence = reader->cursor};
	if (reader->is_doubt_due) {
		reader->is_doubt_due = false;
		message->missed = WEFT_TOPIC_MISSED_UNKNOWN;
		return true;
	}
	if (block && wanted == reader->cursor) {
		hand_over(reader, block);
		return true;
	}
	message->sequence = topic_max(reader->cursor, reader->start);
	if (reader->cursor >= stream->next) {
		reader->is_loss_reported = true;
		reader->cursor = message->sequence;
		message->missed = WEFT_TOPIC_MISSED_UNKNOWN;
		return true;
	}
	reader->cursor = block ? wanted : stream->next;
	message->missed = reader->cursor - message->sequence;
	return reader->cursor > message->sequence;
}

static __attribute__((noinline)) const struct weft_topic_message *take_any(struct topic_core *core,
									   struct topic_subscription *subscription)
{
	if (subscription->is_notice_due) {
		subscription->is_notice_due = false;
		subscription->message = (struct weft_topic_message){.topic = subscription->pattern,
								    .sequence = 1,
								    .missed = WEFT_TOPIC_MISSED_UNKNOWN};
		return &subscription->message;
	}
	while (!weft_list_empty(&subscription->ready)) {
		struct topic_reader *reader = WEFT_CONTAINER_OF(subscription->ready.next, struct topic_reader,
								in_ready);
		struct topic_stream *stream = reader->stream;
		uint64_t cursor = reader->cursor;
		bool has_message, was_acked = reader->acked == reader->cursor;

		if (!has_news(reader)) {
			weft_list_remove(&reader->in_ready);
			continue;
		}
		if (reader->in_ready.next != &subscription->ready) { /* publishers take turns */
			weft_list_remove(&reader->in_ready);
			weft_list_push_back(&subscription->ready, &reader->in_ready);
		}
		if (subscription->topic_of != stream->id || !*subscription->topic)
			memcpy(subscription->topic, stream->topic, strlen(stream->topic) + 1);
		subscription->topic_of = stream->id;
		topic_touch(core, stream);
		has_message = read_next(reader);
		if (reader->cursor != cursor && (!has_message || subscription->message.missed))
			reader->gapless_from = reader->cursor;
		/* The application never sees skipped history, so it would not acknowledge it. */
		if (!subscription->has_manual_ack || (was_acked && !has_message))
			reader->acked = reader->cursor;
		if (subscription->has_manual_ack)
			topic_enlist(&subscription->unacked, &reader->in_unacked);
		if (subscription->copies && stream->producer.id) { /* a primary recognizes duplicates by these */
			subscription->message.publisher = stream->producer.id;
			subscription->message.sequence += stream->producer.offset;
		}
		if (has_message)
			return &subscription->message;
	}
	weft__topic_storage_release(&subscription->storage);
	return NULL;
}

const struct weft_topic_message *weft__topic_take(struct topic_core *core, struct topic_subscription *subscription)
{
	struct topic_run run;

	if (!topic_run_find(core, subscription, &run) || !topic_run_next(subscription, &run))
		return take_any(core, subscription);
	if (subscription->is_in_place)
		hold(subscription, run.block.storage);
	else
		copy_aligned(subscription);
	return &subscription->message;
}
