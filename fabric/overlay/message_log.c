/* SPDX-License-Identifier: Apache-2.0 */
#include "overlay/message_log.h"

#include <stdlib.h>
#include <string.h>

static size_t payload_bytes(const struct weft__message_log *log)
{
	return weft__log_bytes_from(log, log->first) - (log->next - log->first) * weft__log_cost(0);
}

/* Packs the messages at the start of new buffers, which have room for count messages and size_bytes. */
static bool resize(struct weft__message_log *log, size_t count, size_t size_bytes)
{
	uint32_t entry_count = 1, offset = 0;
	struct weft__log_entry *entries;
	uint8_t *data;

	WEFT_ASSERT(size_bytes < UINT32_MAX && count < INT32_MAX);
	while (entry_count < count)
		entry_count *= 2;
	/* One allocation, because most logs hold a single small message. */
	entries = malloc(entry_count * sizeof *entries + size_bytes);
	if (!entries)
		return false;
	data = (uint8_t *)(entries + entry_count);
	for (uint64_t seq = log->first; seq < log->next; seq++) {
		struct weft__log_entry entry = *weft__log_entry(log, seq);

		memcpy(data + offset, log->data + entry.offset, entry.len_bytes);
		entry.offset = offset;
		entries[seq & (entry_count - 1)] = entry;
		offset += entry.len_bytes;
	}
	free(log->entries);
	log->entries = entries;
	log->entry_count = entry_count;
	log->data = data;
	log->size_bytes = (uint32_t)size_bytes;
	return true;
}

/* The offset for another message, or -1. A message is contiguous, so the end of the ring may stay unused. */
static int64_t find_space(const struct weft__message_log *log, size_t len_bytes)
{
	const struct weft__log_entry *oldest, *newest;
	uint32_t end;

	if (log->next - log->first == log->entry_count)
		return -1;
	if (weft__log_is_empty(log))
		return len_bytes <= log->size_bytes ? 0 : -1;
	oldest = weft__log_entry(log, log->first);
	newest = weft__log_entry(log, log->next - 1);
	end = newest->offset + newest->len_bytes;
	if (newest->offset < oldest->offset)
		return end + len_bytes < oldest->offset ? (int64_t)end : -1;
	if (end + len_bytes <= log->size_bytes)
		return end;
	return len_bytes < oldest->offset ? 0 : -1;
}

uint8_t *weft__log_append(struct weft__message_log *log, size_t len_bytes, unsigned int tag, int64_t time_ns)
{
	int64_t offset = find_space(log, len_bytes);

	WEFT_ASSERT(len_bytes <= UINT16_MAX);
	if (offset < 0) {
		size_t used_bytes = payload_bytes(log), count = log->next - log->first + 1;
		size_t size_bytes = used_bytes + used_bytes / 2 + len_bytes;

		/* If the data did not fit, the ring has to grow, or it would be repacked on every lap. */
		if (count <= log->entry_count && size_bytes < log->size_bytes + len_bytes)
			size_bytes = log->size_bytes + len_bytes;
		if (!resize(log, count > log->entry_count ? count : log->entry_count,
			    size_bytes > log->size_bytes ? size_bytes : log->size_bytes))
			return NULL;
		offset = (int64_t)used_bytes;
	}
	log->entries[log->next++ & (log->entry_count - 1)] =
		(struct weft__log_entry){.preceding_bytes = log->appended_bytes,
					 .time_ns = time_ns,
					 .offset = (uint32_t)offset,
					 .len_bytes = (uint16_t)len_bytes,
					 .tag = (uint8_t)tag};
	log->appended_bytes += weft__log_cost(len_bytes);
	return log->data + offset;
}

void weft__log_shrink(struct weft__message_log *log)
{
	if (weft__log_is_empty(log))
		weft__log_clear(log);
	else if (weft__log_allocated_bytes(log) > 3 * weft__log_bytes_from(log, log->first))
		(void)resize(log, log->next - log->first, payload_bytes(log));
}

void weft__log_clear(struct weft__message_log *log)
{
	free(log->entries);
	*log = (struct weft__message_log){.first = log->next, .next = log->next};
}
