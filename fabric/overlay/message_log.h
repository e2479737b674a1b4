/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Copies of consecutively numbered messages, in a ring that grows on demand. A zeroed log is empty and holds no memory.
 */
#ifndef WEFT_OVERLAY_MESSAGE_LOG_H
#define WEFT_OVERLAY_MESSAGE_LOG_H

#include <weft/assert.h>

#define OVERLAY_SEQ_MAX (UINT64_C(1) << 62) /* a higher number from a peer is malformed, so sums never wrap */
#define OVERLAY_KIB ((size_t)1024)
#define OVERLAY_MIB (1024 * OVERLAY_KIB)

struct weft__log_entry {
	uint64_t preceding_bytes; /* the cost of all earlier messages */
	int64_t time_ns;
	uint32_t offset;
	uint16_t len_bytes;
	uint8_t tag;
};

struct weft__message_log {
	uint64_t first, next; /* it holds the numbers from first to next - 1 */
	uint64_t appended_bytes;
	struct weft__log_entry *entries;
	uint8_t *data;
	uint32_t entry_count; /* 0 or a power of two */
	uint32_t size_bytes;
};

static inline bool weft__log_is_empty(const struct weft__message_log *log)
{
	return log->first == log->next;
}

static inline const struct weft__log_entry *weft__log_entry(const struct weft__message_log *log, uint64_t seq)
{
	WEFT_DASSERT(seq >= log->first && seq < log->next);
	return &log->entries[seq & (log->entry_count - 1)];
}

/* What a message counts against a limit. An empty one is not free. */
static inline size_t weft__log_cost(size_t len_bytes)
{
	return len_bytes + sizeof(struct weft__log_entry);
}

/* The cost of the messages that it holds from seq on. */
static inline size_t weft__log_bytes_from(const struct weft__message_log *log, uint64_t seq)
{
	if (seq < log->first)
		seq = log->first;
	return seq < log->next ? log->appended_bytes - weft__log_entry(log, seq)->preceding_bytes : 0;
}

static inline size_t weft__log_allocated_bytes(const struct weft__message_log *log)
{
	return log->size_bytes + log->entry_count * sizeof *log->entries;
}

/* Drops the messages before seq. If that is beyond the end, numbering continues there. */
static inline void weft__log_advance(struct weft__message_log *log, uint64_t seq)
{
	if (seq > log->first)
		log->first = seq;
	if (seq > log->next)
		log->next = seq;
}

/* Adds message number log->next and returns the space to copy it to, or NULL without memory. Others may move. */
uint8_t *weft__log_append(struct weft__message_log *log, size_t len_bytes, unsigned int tag, int64_t time_ns);
/* Gives back memory if it uses little of it, and all if it is empty. */
void weft__log_shrink(struct weft__message_log *log);
/* Drops all messages and frees the memory. The numbering stays. */
void weft__log_clear(struct weft__message_log *log);

#endif
