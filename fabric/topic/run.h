/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The common case of taking messages: only one publisher has news, and that continues the block of the last message.
 */
#ifndef WEFT_TOPIC_RUN_H
#define WEFT_TOPIC_RUN_H

#include "topic/protocol.h"

/* The rest of a block. It is valid until a queue changes, or for as long as its storage is held and its reader is open. */
struct topic_run {
	struct topic_reader *reader;
	struct topic_block block;
};

/* False: the next message needs the general path. */
static inline bool topic_run_find(struct topic_core *core, const struct topic_subscription *subscription,
				  struct topic_run *run)
{
	const struct weft_topic_message *last = &subscription->message;
	struct weft_list *first = subscription->ready.next;
	const struct topic_bookmark *bookmark;
	const struct topic_queue *queue;
	struct topic_reader *reader;

	if (first == &subscription->ready || first->next != &subscription->ready || !last->data || last->trace)
		return false;
	reader = WEFT_CONTAINER_OF(first, struct topic_reader, in_ready);
	queue = &reader->stream->queue;
	bookmark = &reader->bookmark;
	if (last->publisher != reader->stream->id || reader->depth || reader->stream->traces ||
	    bookmark->number - queue->head >= queue->count || bookmark->sequence != reader->cursor ||
	    reader->cursor < queue->first)
		return false;
	*run = (struct topic_run){reader, *topic_queue_at(queue, bookmark->number - queue->head)};
	topic_touch(core, reader->stream);
	return bookmark->block == run->block.sequence && !run->block.is_large &&
	       bookmark->offset <= run->block.len_bytes;
}

/* Makes the next message the subscription's, in place. False at the end of the block, and if that is malformed. */
static inline bool topic_run_next(struct topic_subscription *subscription, const struct topic_run *run)
{
	struct topic_reader *reader = run->reader;
	const uint8_t *entry = run->block.data + reader->bookmark.offset;
	size_t len_bytes = topic_length_at(entry, run->block.len_bytes - reader->bookmark.offset);

	if (reader->cursor >= topic_block_end(&run->block) || len_bytes == SIZE_MAX)
		return false;
	subscription->message.data = entry + TOPIC_LENGTH_BYTES;
	subscription->message.len_bytes = len_bytes;
	subscription->message.sequence = reader->start = reader->cursor;
	reader->bookmark.offset += TOPIC_LENGTH_BYTES + (uint32_t)len_bytes;
	reader->bookmark.sequence = ++reader->cursor;
	if (!subscription->has_manual_ack)
		reader->acked = reader->cursor;
	return true;
}

static inline struct topic_storage topic_storage_share(struct topic_storage storage)
{
	if (storage.loan)
		weft_loan_share(storage.loan);
	else
		storage.buffer->holds++;
	return storage;
}

/* The copy begins a cache line, because a store that crosses a page boundary halves the rate of short messages. */
static inline void topic_align_message(struct topic_subscription *subscription)
{
	uint8_t *copy = subscription->small + (-(uintptr_t)subscription->small & (WEFT_CACHE_LINE - 1));
	size_t len_bytes = subscription->message.len_bytes;

	__asm__("" : "+r"(len_bytes)); /* if gcc knows the bound, it uses `rep movs`, which is slow to start */
	subscription->message.data = memcpy(copy, subscription->message.data, len_bytes);
}

#endif
