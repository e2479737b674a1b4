/* SPDX-License-Identifier: Apache-2.0 */
#include "raft/log.h"

#include <stdlib.h>
#include <string.h>
#include <sys/param.h>
#include <weft/assert.h>
#include <weft/errors.h>

/* A slotted page: entries grow from the front, the offsets of their ends from the back. None in a log is empty. */
struct raft_block {
	uint64_t first_index;
	uint64_t start_bytes; /* counted as end_bytes is */
	uint32_t count, size_bytes;
	char data[];
};

static uint32_t *slot(const struct raft_block *block, uint32_t nth)
{
	return (uint32_t *)(block->data + block->size_bytes) - 1 - nth;
}

/* Also of the entry that would come next. */
static uint32_t offset_of(const struct raft_block *block, uint32_t nth)
{
	return nth ? *slot(block, nth - 1) : 0;
}

static struct raft_block *block_of(const struct raft_log *log, uint64_t index)
{
	unsigned int low = 0, high = log->count - 1;

	WEFT_DASSERT(index > log->base_index && index <= log->last_index);
	if (index >= log->blocks[high]->first_index)
		return log->blocks[high];
	while (high - low > 1) {
		unsigned int middle = (low + high) / 2;

		if (log->blocks[middle]->first_index <= index)
			low = middle;
		else
			high = middle;
	}
	return log->blocks[low];
}

/* One is kept: a log that loses at its front what it gains at its end then allocates nothing. */
static void release(struct raft_log *log, struct raft_block *block)
{
	if (!log->spare && block->size_bytes == roundup(log->block_bytes, 8))
		log->spare = block;
	else
		free(block);
}

static struct raft_block *add_block(struct raft_log *log, size_t need_bytes)
{
	size_t size_bytes = roundup(MAX(need_bytes, log->block_bytes), 8);
	struct raft_block *block = log->spare;

	if (log->count == log->capacity) {
		unsigned int capacity = MAX(16, 2 * log->capacity);
		struct raft_block **blocks = realloc(log->blocks, capacity * sizeof(*blocks));

		if (!blocks)
			return NULL;
		log->blocks = blocks;
		log->capacity = capacity;
	}
	if (block && block->size_bytes == size_bytes)
		log->spare = NULL;
	else if (!(block = malloc(sizeof(*block) + size_bytes)))
		return NULL;
	*block = (struct raft_block){log->last_index + 1, log->end_bytes, 0, size_bytes};
	log->blocks[log->count++] = block;
	return block;
}

static size_t room_in(const struct raft_block *block)
{
	return block->size_bytes - offset_of(block, block->count) - block->count * sizeof(uint32_t);
}

int weft__raft_log_append(struct raft_log *log, const struct raft_entry *head, const void *payload)
{
	size_t size_bytes = weft__raft_entry_size(head->len_bytes), need_bytes = size_bytes + sizeof(uint32_t);
	struct raft_block *block = log->count ? log->blocks[log->count - 1] : NULL;
	char *at;

	if (!block || room_in(block) < need_bytes)
		block = add_block(log, need_bytes);
	if (!block)
		return -WEFT_ENOMEM;
	at = block->data + offset_of(block, block->count);
	memset(at + size_bytes - 8, 0, 8);
	memcpy(at, head, sizeof(*head));
	if (head->len_bytes)
		memcpy(at + sizeof(*head), payload, head->len_bytes);
	*slot(block, block->count++) = at + size_bytes - block->data;
	log->end_bytes += size_bytes;
	log->last_index++;
	log->last_term = head->term;
	return 0;
}

void weft__raft_log_truncate(struct raft_log *log, uint64_t last_index)
{
	WEFT_DASSERT(last_index >= log->base_index && last_index <= log->last_index);
	log->end_bytes -= weft__raft_log_bytes_after(log, last_index);
	log->last_term = weft__raft_log_term(log, last_index);
	log->last_index = last_index;
	while (log->count && log->blocks[log->count - 1]->first_index > last_index)
		release(log, log->blocks[--log->count]);
	if (log->count)
		log->blocks[log->count - 1]->count = last_index + 1 - log->blocks[log->count - 1]->first_index;
}

void weft__raft_log_reset(struct raft_log *log, uint64_t index, uint64_t term)
{
	while (log->count)
		release(log, log->blocks[--log->count]);
	log->base_index = log->last_index = index;
	log->base_term = log->last_term = term;
}

void weft__raft_log_close(struct raft_log *log)
{
	weft__raft_log_reset(log, 0, 0);
	free(log->spare);
	free(log->blocks);
	*log = (struct raft_log){.block_bytes = log->block_bytes};
}

uint64_t weft__raft_log_oldest_end(const struct raft_log *log)
{
	return log->count > 1 ? log->blocks[1]->first_index - 1 : UINT64_MAX;
}

void weft__raft_log_drop_oldest(struct raft_log *log)
{
	uint64_t end = weft__raft_log_oldest_end(log);

	WEFT_DASSERT(log->count > 1);
	log->base_term = weft__raft_log_term(log, end);
	log->base_index = end;
	release(log, log->blocks[0]);
	memmove(log->blocks, log->blocks + 1, --log->count * sizeof(*log->blocks));
}

void weft__raft_log_drop_through(struct raft_log *log, uint64_t index)
{
	if (index <= log->base_index || index > log->last_index)
		return;
	while (weft__raft_log_oldest_end(log) <= index)
		weft__raft_log_drop_oldest(log);
	log->base_term = weft__raft_log_term(log, index);
	log->base_index = index;
}

const struct raft_entry *weft__raft_log_entry(const struct raft_log *log, uint64_t index)
{
	const struct raft_block *block = block_of(log, index);

	return (const void *)(block->data + offset_of(block, index - block->first_index));
}

uint64_t weft__raft_log_term(const struct raft_log *log, uint64_t index)
{
	if (index < log->base_index || index > log->last_index)
		return 0;
	return index == log->base_index ? log->base_term : weft__raft_log_entry(log, index)->term;
}

uint64_t weft__raft_log_find(const struct raft_log *log, uint64_t index, uint64_t term)
{
	uint64_t low = 0, high = MIN(index, log->last_index);

	while (low < high) {
		uint64_t middle = high - (high - low) / 2;

		if (weft__raft_log_term(log, middle) <= term)
			low = middle;
		else
			high = middle - 1;
	}
	return low;
}

uint64_t weft__raft_log_bytes_after(const struct raft_log *log, uint64_t index)
{
	uint64_t first = MAX(index, log->base_index) + 1;
	const struct raft_block *block;

	if (first > log->last_index)
		return 0;
	block = block_of(log, first);
	return log->end_bytes - block->start_bytes - offset_of(block, first - block->first_index);
}

struct raft_entries weft__raft_log_run(const struct raft_log *log, uint64_t first, uint64_t last, size_t max_bytes)
{
	const struct raft_block *block = block_of(log, first);
	uint32_t from = first - block->first_index, start = offset_of(block, from);
	uint32_t to = from + 1, limit = MIN(block->count, last + 1 - block->first_index);

	if (offset_of(block, limit) - start <= max_bytes)
		to = limit;
	while (to < limit && offset_of(block, to + 1) - start <= max_bytes)
		to++;
	return (struct raft_entries){first, to - from, block->data + start, offset_of(block, to) - start};
}

bool weft__raft_log_take(struct raft_log *log, uint64_t *taken_index, size_t max_bytes, struct raft_entries *out)
{
	if (*taken_index == log->last_index) {
		weft__raft_log_reset(log, *taken_index, 0);
		return false;
	}
	while (weft__raft_log_oldest_end(log) <= *taken_index)
		weft__raft_log_drop_oldest(log);
	*out = weft__raft_log_run(log, *taken_index + 1, log->last_index, max_bytes);
	*taken_index += out->count;
	return true;
}
