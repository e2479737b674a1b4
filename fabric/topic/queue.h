/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The messages of one stream, by sequence number; numbers may be missing. Small messages are copied into a byte ring and large
 * ones held as loans. The limits are the same on every hop, so what a publisher holds also fits downstream.
 */
#ifndef WEFT_TOPIC_QUEUE_H
#define WEFT_TOPIC_QUEUE_H

#include <string.h>
#include <weft/assert.h>
#include <weft/list.h>
#include <weft/topic.h>

#define TOPIC_SMALL_MAX_BYTES 4096u
#define TOPIC_QUEUE_ENTRIES WEFT_TOPIC_HISTORY_MAX
#define TOPIC_QUEUE_SMALL_BYTES (512u << 10)
#define TOPIC_SPILLED UINT32_MAX
#define TOPIC_QUEUE_LOANS 128u
#define TOPIC_QUEUE_LOAN_BYTES ((size_t)16 << 20)
/* Room for the message that crosses the limit, and for what is skipped at the wrap. */
#define TOPIC_QUEUE_RING_BYTES (TOPIC_QUEUE_SMALL_BYTES + 3 * TOPIC_SMALL_MAX_BYTES)

struct topic_entry {
	uint64_t sequence;
	union {
		struct weft_loan *loan; /* NULL: it is in the ring, at offset */
		void *spilled;          /* on the heap, if offset is TOPIC_SPILLED */
	};
	uint32_t offset, len_bytes;
};

/* The loans that several queues hold. */
struct topic_budget {
	struct weft_list holders; /* streams, by their last new loan */
	size_t loans, bytes;
};

/* Zeroed, it is empty and has no storage. */
struct topic_queue {
	struct topic_entry *entries;
	uint8_t *ring;
	uint32_t head, count;
	uint32_t write_offset, small_bytes, loans;
	size_t loan_bytes; /* these and loans include spilled messages */
	uint32_t spilled;
	size_t spilled_bytes;
	struct topic_budget *budget; /* set before a loan is pushed */
};

/* False without memory. */
bool weft__topic_queue_reserve(struct topic_queue *queue);
/* Empties it and frees its storage. */
void weft__topic_queue_free(struct topic_queue *queue);
/* Removes the messages below sequence. */
void weft__topic_queue_trim(struct topic_queue *queue, uint64_t sequence);
/* Removes the messages after the first count. */
void weft__topic_queue_truncate(struct topic_queue *queue, uint32_t count);
/* Returns the pages of its storage that hold no message to the system. */
void weft__topic_queue_release_pages(struct topic_queue *queue);
/* Replaces its loans by copies on the heap, except those above TOPIC_QUEUE_LOAN_BYTES. */
void weft__topic_queue_spill(struct topic_queue *queue);
/* Takes the loan, and moves a spilled message into it. */
void weft__topic_queue_restore(struct topic_queue *queue, const struct topic_entry *entry, struct weft_loan *loan);
/* Gives up the loan or the copy of a large message. */
void weft__topic_queue_release(struct topic_queue *queue, const struct topic_entry *entry);
const struct topic_entry *weft__topic_queue_search(const struct topic_queue *queue, uint64_t sequence);

static inline struct topic_entry *topic_queue_at(const struct topic_queue *queue, uint32_t index)
{
	return &queue->entries[(queue->head + index) % TOPIC_QUEUE_ENTRIES];
}

static inline bool topic_entry_is_spilled(const struct topic_entry *entry)
{
	return entry->offset == TOPIC_SPILLED;
}

static inline bool topic_queue_is_full(const struct topic_queue *queue)
{
	return queue->count == TOPIC_QUEUE_ENTRIES || queue->small_bytes >= TOPIC_QUEUE_SMALL_BYTES ||
	       queue->loans == TOPIC_QUEUE_LOANS || queue->loan_bytes >= TOPIC_QUEUE_LOAN_BYTES;
}

/* What its messages take outside the worker's pools. */
static inline size_t topic_queue_heap_bytes(const struct topic_queue *queue)
{
	return queue->small_bytes + (queue->count - queue->loans) * sizeof *queue->entries + queue->spilled_bytes;
}

/* The first message at or after sequence, or NULL. */
static inline const struct topic_entry *topic_queue_find(const struct topic_queue *queue, uint64_t sequence)
{
	uint64_t index;

	if (!queue->count)
		return NULL;
	index = sequence - topic_queue_at(queue, 0)->sequence;
	if (index < queue->count && topic_queue_at(queue, (uint32_t)index)->sequence == sequence)
		return topic_queue_at(queue, (uint32_t)index);
	return weft__topic_queue_search(queue, sequence);
}

/* Takes loan; without one, copies data. */
static inline void topic_queue_push(struct topic_queue *queue, uint64_t sequence, const void *data, size_t len_bytes,
				    struct weft_loan *loan)
{
	struct topic_entry *entry = topic_queue_at(queue, queue->count);

	WEFT_DASSERT(!topic_queue_is_full(queue) && (loan || len_bytes <= TOPIC_SMALL_MAX_BYTES));
	if (queue->write_offset + TOPIC_SMALL_MAX_BYTES > TOPIC_QUEUE_RING_BYTES)
		queue->write_offset = 0;
	*entry = (struct topic_entry){sequence, {loan}, queue->write_offset, (uint32_t)len_bytes};
	queue->count++;
	if (loan) {
		queue->loans++;
		queue->loan_bytes += len_bytes;
		queue->budget->loans++;
		queue->budget->bytes += len_bytes;
	} else if (data) {
		__asm__("" : "+r"(len_bytes)); /* if gcc knows the bound, it uses `rep movs`, which is slow to start */
		memcpy(queue->ring + entry->offset, data, len_bytes);
		queue->write_offset += entry->len_bytes;
		queue->small_bytes += entry->len_bytes;
	}
}

/* The first half of removing an entry. */
static inline void topic_queue_discard(struct topic_queue *queue, const struct topic_entry *entry)
{
	if (entry->loan) {
		queue->loans--;
		queue->loan_bytes -= entry->len_bytes;
		weft__topic_queue_release(queue, entry);
	} else {
		queue->small_bytes -= entry->len_bytes;
	}
}

static inline void topic_queue_pop(struct topic_queue *queue)
{
	topic_queue_discard(queue, topic_queue_at(queue, 0));
	queue->head++;
	if (!--queue->count) /* a queue that keeps up touches only its first pages */
		queue->head = queue->write_offset = 0;
}

#endif
