/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The slow paths of a stream's queue. Its ring and its buffers start small and are reused, so a quiet stream takes little memory
 * and a steady one allocates none.
 */
#include "topic/queue.h"

#include <stdlib.h>

#define BLOCKS_MIN 1u
#define BUFFER_MIN_BYTES 32u

struct topic_buffer *weft__topic_buffer_new(size_t size_bytes)
{
	struct topic_buffer *buffer = malloc(sizeof *buffer + size_bytes);

	if (buffer)
		*buffer = (struct topic_buffer){.holds = 1, .size_bytes = (uint32_t)size_bytes};
	return buffer;
}

static void buffer_release(struct topic_buffer **buffer)
{
	if (*buffer && --(*buffer)->holds == 0)
		free(*buffer);
	*buffer = NULL;
}

void weft__topic_storage_release(struct topic_storage *storage)
{
	if (storage->loan)
		weft_loan_release(storage->loan);
	storage->loan = NULL;
	buffer_release(&storage->buffer);
}

uint32_t weft__topic_measure(const uint8_t *data, size_t *len_bytes, uint64_t count_max)
{
	size_t offset = 0, message_bytes;
	uint32_t count = 0;

	for (; count < count_max && (message_bytes = topic_length_at(data + offset, *len_bytes - offset)) != SIZE_MAX;
	     count++)
		offset += TOPIC_LENGTH_BYTES + message_bytes;
	*len_bytes = offset;
	return count;
}

bool weft__topic_block_seek(const struct topic_block *block, uint64_t sequence, struct topic_bookmark *bookmark)
{
	size_t len_bytes;

	if (bookmark->block != block->sequence || bookmark->sequence > sequence || bookmark->offset > block->len_bytes)
		*bookmark = (struct topic_bookmark){block->sequence, block->sequence, 0, bookmark->number};
	len_bytes = block->len_bytes - bookmark->offset;
	bookmark->sequence += weft__topic_measure(block->data + bookmark->offset, &len_bytes,
						  sequence - bookmark->sequence);
	bookmark->offset += (uint32_t)len_bytes;
	return bookmark->sequence == sequence;
}

bool weft__topic_queue_reserve(struct topic_queue *queue)
{
	uint32_t capacity = queue->capacity ? 2 * queue->capacity : BLOCKS_MIN;
	struct topic_block *blocks;

	if (queue->count < queue->capacity)
		return true;
	blocks = malloc(capacity * sizeof *blocks);
	if (!blocks)
		return false;
	for (uint32_t i = 0; i < queue->count; i++)
		blocks[(queue->head + i) & (capacity - 1)] = *topic_queue_at(queue, i);
	free(queue->blocks);
	queue->blocks = blocks;
	queue->capacity = capacity;
	return true;
}

/* A block that grows in a loan has all of it. */
static size_t loan_bytes(const struct topic_block *block)
{
	return block->is_large ? block->len_bytes : TOPIC_BLOCK_BYTES;
}

static void add_storage(struct topic_queue *queue, const struct topic_block *block)
{
	if (!block->storage.loan) {
		queue->heap_bytes += block->len_bytes;
		return;
	}
	queue->loans++;
	queue->budget->loans++;
	queue->budget->bytes += loan_bytes(block);
}

static void remove_storage(struct topic_queue *queue, struct topic_block *block)
{
	if (block->storage.loan) {
		queue->loans--;
		queue->budget->loans--;
		queue->budget->bytes -= loan_bytes(block);
	} else {
		queue->heap_bytes -= block->len_bytes;
	}
	if (!block->is_large && block->storage.buffer && block->storage.buffer != queue->tail) {
		buffer_release(&queue->spare);
		queue->spare = block->storage.buffer;
		block->storage.buffer = NULL;
	}
	weft__topic_storage_release(&block->storage);
}

void weft__topic_queue_push(struct topic_queue *queue, const struct topic_block *block)
{
	WEFT_DASSERT(queue->count < queue->capacity && !topic_queue_is_full_at(queue, TOPIC_QUEUE_SCALE_MAX));
	if (!queue->count)
		queue->first = block->sequence;
	*topic_queue_at(queue, queue->count++) = *block;
	queue->messages += block->count;
	queue->room_bytes = 0;
	queue->appended_bytes += block->len_bytes;
	queue->large += block->is_large;
	if (block->is_large)
		queue->large_bytes += block->len_bytes;
	else
		queue->small_bytes += block->len_bytes - block->count * TOPIC_LENGTH_BYTES;
	add_storage(queue, block);
}

/* False without memory. */
static bool reserve_tail(struct topic_queue *queue, size_t len_bytes)
{
	struct topic_buffer *tail = queue->tail, *spare = queue->spare;
	size_t size_bytes = tail ? topic_min(2 * (size_t)tail->size_bytes, TOPIC_BLOCK_BYTES) : BUFFER_MIN_BYTES;

	if (tail && tail->holds == 1)
		queue->tail_bytes = 0;
	if (tail && len_bytes <= tail->size_bytes - queue->tail_bytes)
		return true;
	size_bytes = topic_max(size_bytes, len_bytes);
	if (spare && spare->holds == 1 && spare->size_bytes >= size_bytes)
		queue->spare = NULL;
	else if (!(spare = weft__topic_buffer_new(size_bytes)))
		return false;
	if (!queue->spare) /* a subscriber may still be reading the last message */
		queue->spare = tail;
	else
		buffer_release(&queue->tail);
	queue->tail = spare;
	queue->tail_bytes = 0;
	return true;
}

bool weft__topic_queue_open_block(struct topic_queue *queue, uint64_t sequence, size_t len_bytes,
				  struct weft_loan *loan)
{
	struct topic_block block = {.sequence = sequence, .storage.loan = loan};

	WEFT_ASSERT(len_bytes <= TOPIC_BLOCK_BYTES);
	if (!weft__topic_queue_reserve(queue) || (!loan && !reserve_tail(queue, len_bytes))) {
		weft__topic_storage_release(&block.storage);
		return false;
	}
	if (!loan) {
		block.storage.buffer = queue->tail;
		queue->tail->holds++;
	}
	block.data = loan ? weft_loan_data(loan) : queue->tail->bytes + queue->tail_bytes;
	weft__topic_queue_push(queue, &block);
	queue->room_bytes = loan ? (uint32_t)weft_loan_len(loan) : queue->tail->size_bytes - queue->tail_bytes;
	return true;
}

static void discard(struct topic_queue *queue, struct topic_block *block)
{
	queue->messages -= (uint32_t)(topic_block_end(block) - topic_max(block->sequence, queue->first));
	queue->large -= block->is_large;
	if (block->is_large)
		queue->large_bytes -= block->len_bytes;
	else
		queue->small_bytes -= block->len_bytes - block->count * TOPIC_LENGTH_BYTES;
	remove_storage(queue, block);
}

void weft__topic_queue_trim(struct topic_queue *queue, uint64_t sequence)
{
	while (queue->count && queue->first < sequence) {
		struct topic_block *oldest = topic_queue_at(queue, 0);

		if (sequence < topic_block_end(oldest)) {
			queue->messages -= (uint32_t)(sequence - queue->first);
			queue->first = sequence;
			return;
		}
		discard(queue, oldest);
		queue->head++;
		if (--queue->count)
			queue->first = topic_queue_at(queue, 0)->sequence;
		else
			queue->room_bytes = 0;
	}
}

void weft__topic_queue_truncate(struct topic_queue *queue, uint32_t count)
{
	queue->room_bytes = 0;
	while (queue->count > count)
		discard(queue, topic_queue_at(queue, --queue->count));
}

void weft__topic_queue_compact(struct topic_queue *queue)
{
	buffer_release(&queue->tail);
	buffer_release(&queue->spare);
	queue->room_bytes = 0;
	if (queue->count)
		return;
	free(queue->blocks);
	queue->blocks = NULL;
	queue->capacity = 0;
}

void weft__topic_queue_free(struct topic_queue *queue)
{
	weft__topic_queue_truncate(queue, 0);
	weft__topic_queue_compact(queue);
	WEFT_ASSERT(!queue->messages && !queue->small_bytes && !queue->heap_bytes && !queue->loans);
}

struct topic_block *weft__topic_queue_search(const struct topic_queue *queue, uint64_t sequence, uint32_t *number)
{
	uint32_t low = 0, high = queue->count;

	while (low < high) {
		uint32_t middle = (low + high) / 2;

		if (topic_block_end(topic_queue_at(queue, middle)) <= sequence)
			low = middle + 1;
		else
			high = middle;
	}
	*number = queue->head + low;
	return low < queue->count ? topic_queue_at(queue, low) : NULL;
}

uint64_t weft__topic_queue_newest(const struct topic_queue *queue, uint32_t count)
{
	uint32_t index = queue->count - 1;
	uint64_t end = topic_block_end(topic_queue_at(queue, index));

	WEFT_DASSERT(count < queue->messages);
	if (end - queue->first == queue->messages)
		return end - count;
	while (topic_queue_at(queue, index)->count < count)
		count -= topic_queue_at(queue, index--)->count;
	return topic_block_end(topic_queue_at(queue, index)) - count;
}

void weft__topic_queue_spill(struct topic_queue *queue)
{
	queue->room_bytes = 0;
	for (uint32_t i = 0; i < queue->count && queue->loans; i++) {
		struct topic_block *block = topic_queue_at(queue, i);
		struct topic_buffer *copy;

		if (!block->storage.loan || block->len_bytes > TOPIC_QUEUE_LARGE_BYTES)
			continue;
		copy = weft__topic_buffer_new(block->len_bytes);
		if (!copy)
			return;
		block->data = memcpy(copy->bytes, block->data, block->len_bytes);
		remove_storage(queue, block);
		block->storage.buffer = copy;
		add_storage(queue, block);
	}
}

void weft__topic_queue_restore(struct topic_queue *queue, struct topic_block *block, struct weft_loan *loan)
{
	block->data = memcpy(weft_loan_data(loan), block->data, block->len_bytes);
	remove_storage(queue, block);
	block->storage.loan = loan;
	add_storage(queue, block);
}
