/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The messages of one stream, by sequence number; numbers may be missing. A queue refers to blocks. A block is one large message,
 * or consecutive small ones in the format of a batch frame's body. It lies in a loan, which can be passed on without a copy, or
 * on the heap. The limits are the same on every hop, so what a publisher holds also fits downstream.
 */
#ifndef WEFT_TOPIC_QUEUE_H
#define WEFT_TOPIC_QUEUE_H

#include <string.h>
#include <weft/assert.h>
#include <weft/list.h>
#include <weft/topic.h>

#define TOPIC_SMALL_MAX_BYTES 4096u
#define TOPIC_LENGTH_BYTES 2u            /* before each small message */
#define TOPIC_BLOCK_BYTES (16384u - 16u) /* as a frame it still fits a pool buffer of 16 KiB */
#define TOPIC_BLOCK_MESSAGES 255u
#define TOPIC_QUEUE_MESSAGES WEFT_TOPIC_HISTORY_MAX
#define TOPIC_QUEUE_SMALL_BYTES (512u << 10)
#define TOPIC_QUEUE_LARGE 128u
#define TOPIC_QUEUE_LARGE_BYTES ((size_t)16 << 20)
#define TOPIC_QUEUE_SCALE 4u      /* see scaling.c */
#define TOPIC_QUEUE_SCALE_MAX 32u /* of the bytes of small messages: what TOPIC_QUEUE_MESSAGES of them can have */
#define TOPIC_QUEUE_SCALED_BLOCKS (TOPIC_QUEUE_SCALE * TOPIC_QUEUE_LARGE)
#define TOPIC_QUEUE_SCALED_MESSAGES ((uint64_t)TOPIC_QUEUE_SCALE * TOPIC_QUEUE_LARGE * TOPIC_BLOCK_MESSAGES)

/* Heap memory for one or more blocks. What has been written to it stays unchanged for as long as it is shared. */
struct topic_buffer {
	uint32_t holds, size_bytes;
	_Alignas(16) uint8_t bytes[];
};

/* One hold of a loan or of a buffer. */
struct topic_storage {
	struct weft_loan *loan;
	struct topic_buffer *buffer;
};

/* Its content is unchecked, and another process may be able to change it. */
struct topic_block {
	uint64_t sequence; /* of its first message */
	uint8_t *data;
	struct topic_storage storage;
	uint32_t len_bytes;
	uint16_t count;
	bool is_large;
};

/* Where a reader last was, so that it reads each length once. Zeroed, it is nowhere. */
struct topic_bookmark {
	uint64_t block, sequence; /* the first message of the block, and the one at offset */
	uint32_t offset;
	uint32_t number; /* of the block in its queue */
};

/* The loans that several queues hold. */
struct topic_budget {
	struct weft_list holders; /* streams, by their last new loan */
	size_t loans, bytes;
};

/* Zeroed, it is empty and has no storage. */
struct topic_queue {
	struct topic_block *blocks; /* a ring */
	uint32_t capacity, head, count;
	uint32_t messages;
	uint64_t first;                    /* the oldest message, if there is one. Its block may start earlier */
	uint32_t small_bytes, slack_bytes; /* slack: added to the limit */
	uint32_t large, loans;
	size_t large_bytes, heap_bytes;
	uint64_t appended_bytes;           /* in all */
	uint32_t room_bytes;               /* that can be appended to the last block */
	uint32_t tail_bytes;               /* used of tail */
	struct topic_buffer *tail, *spare; /* for the next small messages */
	struct topic_budget *budget;       /* set before a loan is pushed */
};

/* NULL without memory. */
struct topic_buffer *weft__topic_buffer_new(size_t size_bytes);
void weft__topic_storage_release(struct topic_storage *storage);
/* Shortens *len_bytes to the whole small messages that data starts with, at most count_max, and returns their number. */
uint32_t weft__topic_measure(const uint8_t *data, size_t *len_bytes, uint64_t count_max);

/* Makes sure that a block can be pushed. False without memory. */
bool weft__topic_queue_reserve(struct topic_queue *queue);
/* Empties it and frees its storage. */
void weft__topic_queue_free(struct topic_queue *queue);
/* Takes the block's storage. After weft__topic_queue_reserve. */
void weft__topic_queue_push(struct topic_queue *queue, const struct topic_block *block);
/* Starts an empty block with room for len_bytes: in the loan, which it takes, or on the heap. False without memory. */
bool weft__topic_queue_open_block(struct topic_queue *queue, uint64_t sequence, size_t len_bytes,
				  struct weft_loan *loan);
/* Removes the messages below sequence. */
void weft__topic_queue_trim(struct topic_queue *queue, uint64_t sequence);
/* Removes the blocks after the first count. */
void weft__topic_queue_truncate(struct topic_queue *queue, uint32_t count);
/* Frees what it keeps for later messages. */
void weft__topic_queue_compact(struct topic_queue *queue);
/* Replaces its loans by copies on the heap, except those above TOPIC_QUEUE_LARGE_BYTES. */
void weft__topic_queue_spill(struct topic_queue *queue);
/* Takes the loan, and moves a large message into it from the heap. */
void weft__topic_queue_restore(struct topic_queue *queue, struct topic_block *block, struct weft_loan *loan);
struct topic_block *weft__topic_queue_search(const struct topic_queue *queue, uint64_t sequence, uint32_t *number);
/* The oldest of its newest count messages, of which it has more. */
uint64_t weft__topic_queue_newest(const struct topic_queue *queue, uint32_t count);
/* Moves the bookmark to a small message of the block. False: the block is malformed before it. */
bool weft__topic_block_seek(const struct topic_block *block, uint64_t sequence, struct topic_bookmark *bookmark);

static inline uint64_t topic_min(uint64_t a, uint64_t b)
{
	return a < b ? a : b;
}

static inline uint64_t topic_max(uint64_t a, uint64_t b)
{
	return a > b ? a : b;
}

static inline uint64_t topic_block_end(const struct topic_block *block)
{
	return block->sequence + block->count;
}

/* The length of the small message at data, read once. SIZE_MAX: it is too long, or does not end within left_bytes. */
static inline size_t topic_length_at(const volatile uint8_t *data, size_t left_bytes)
{
	size_t len_bytes = left_bytes >= TOPIC_LENGTH_BYTES ? (size_t)data[0] | (size_t)data[1] << 8 : SIZE_MAX;

	return len_bytes <= TOPIC_SMALL_MAX_BYTES && TOPIC_LENGTH_BYTES + len_bytes <= left_bytes ? len_bytes
												  : SIZE_MAX;
}

static inline void topic_write_entry(uint8_t *to, const void *data, size_t len_bytes)
{
	to[0] = (uint8_t)len_bytes;
	to[1] = (uint8_t)(len_bytes >> 8);
	__asm__("" : "+r"(len_bytes)); /* if gcc knows the bound, it uses `rep movs`, which is slow to start */
	if (len_bytes)
		memcpy(to + TOPIC_LENGTH_BYTES, data, len_bytes);
}

static inline struct topic_block *topic_queue_at(const struct topic_queue *queue, uint32_t index)
{
	return &queue->blocks[(queue->head + index) & (queue->capacity - 1)];
}

static inline bool topic_queue_is_full_at(const struct topic_queue *queue, uint32_t scale)
{
	return queue->messages >= (scale > 1 ? TOPIC_QUEUE_SCALED_MESSAGES : TOPIC_QUEUE_MESSAGES) ||
	       queue->small_bytes >= scale * TOPIC_QUEUE_SMALL_BYTES + queue->slack_bytes ||
	       queue->large >= (scale > 1 ? TOPIC_QUEUE_SCALED_BLOCKS : TOPIC_QUEUE_LARGE) ||
	       queue->large_bytes >= TOPIC_QUEUE_LARGE_BYTES;
}

static inline bool topic_queue_is_full(const struct topic_queue *queue)
{
	return topic_queue_is_full_at(queue, 1);
}

/* What its messages take outside the worker's pools. */
static inline size_t topic_queue_heap_bytes(const struct topic_queue *queue)
{
	return queue->heap_bytes + (queue->count - queue->loans) * sizeof *queue->blocks;
}

/* The block of the first message at or after *sequence, which it sets to that message. NULL if there is none. */
static inline struct topic_block *topic_queue_find(const struct topic_queue *queue, uint64_t *sequence,
						   struct topic_bookmark *bookmark)
{
	uint32_t index = bookmark->number - queue->head;
	struct topic_block *block = index < queue->count ? topic_queue_at(queue, index) : NULL;
	uint64_t wanted = topic_max(*sequence, queue->first);

	if (!block || wanted - block->sequence >= block->count)
		block = weft__topic_queue_search(queue, wanted, &bookmark->number);
	if (block)
		*sequence = topic_max(wanted, block->sequence);
	return block;
}

/* Whether count small messages from sequence on, len_bytes with their lengths, fit into the last block. */
static inline bool topic_queue_fits(const struct topic_queue *queue, uint64_t sequence, uint32_t count,
				    size_t len_bytes)
{
	const struct topic_block *last = len_bytes <= queue->room_bytes ? topic_queue_at(queue, queue->count - 1)
									: NULL;

	return last && topic_block_end(last) == sequence && last->count + count <= TOPIC_BLOCK_MESSAGES;
}

/* Adds messages that fit to the last block, and returns where to write them. */
static inline uint8_t *topic_queue_extend(struct topic_queue *queue, uint32_t count, uint32_t len_bytes)
{
	struct topic_block *last = topic_queue_at(queue, queue->count - 1);

	WEFT_DASSERT(len_bytes <= queue->room_bytes && len_bytes >= count * TOPIC_LENGTH_BYTES);
	last->count = (uint16_t)(last->count + count);
	last->len_bytes += len_bytes;
	queue->messages += count;
	queue->small_bytes += len_bytes - count * TOPIC_LENGTH_BYTES;
	queue->room_bytes -= len_bytes;
	queue->appended_bytes += len_bytes;
	if (!last->storage.loan) {
		queue->tail_bytes += len_bytes;
		queue->heap_bytes += len_bytes;
	}
	return last->data + last->len_bytes - len_bytes;
}

#endif
