/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Writes become records.
 */
#include "storage/batch.h"
#include "storage/directory.h"

#include <stdlib.h>
#include <string.h>
#include <sys/param.h>
#include <weft/assert.h>
#include <weft/errors.h>

#define BATCH_BYTES ((size_t)1 << 20) /* of entries, unless one write has more */

static void batch_free(struct batch *batch)
{
	if (batch)
		free(batch->record);
	free(batch);
}

void weft__batches_init(struct batches *batches)
{
	*batches = (struct batches){.state.oldest_sequence = 1};
	weft_list_init(&batches->queue);
}

void weft__batches_free(struct batches *batches)
{
	WEFT_LIST_FOR_EACH(link, &batches->queue)
		batch_free(WEFT_CONTAINER_OF(link, struct batch, link));
	batch_free(batches->unused);
}

static bool make_room(struct batch *batch, size_t entries_bytes)
{
	size_t size_bytes = weft__record_size(entries_bytes);
	struct record_head *record;

	if (batch->record && size_bytes <= batch->room_bytes)
		return true;
	size_bytes = MAX(size_bytes, 2 * batch->room_bytes);
	record = aligned_alloc(WAL_BLOCK_BYTES, size_bytes);
	if (!record)
		return false;
	if (batch->record)
		memcpy(record, batch->record, sizeof *record + batch->record->len_bytes);
	free(batch->record);
	batch->record = record;
	batch->room_bytes = size_bytes;
	return true;
}

static struct batch *begin(struct batches *batches, size_t entries_bytes)
{
	struct batch *batch = batches->unused ?: calloc(1, sizeof *batch);

	batches->unused = batch;
	if (!batch || !make_room(batch, entries_bytes))
		return NULL;
	batches->unused = NULL;
	*batch = (struct batch){.record = batch->record, .room_bytes = batch->room_bytes};
	batches->state.sequence++;
	*batch->record = batches->state;
	weft_list_push_back(&batches->queue, &batch->link);
	return batch;
}

/* The last batch, if the write can join it. */
static struct batch *joinable(const struct batches *batches, const struct raft_write *write)
{
	const struct record_head *record;
	struct batch *last;

	if (weft_list_empty(&batches->queue) || write->snapshot_index)
		return NULL;
	last = WEFT_CONTAINER_OF(batches->queue.prev, struct batch, link);
	record = last->record;
	if (last->closed || record->flags & RECORD_SEAL)
		return NULL;
	if (!record->count || !write->entries.count)
		return last;
	if (write->entries.first_index != record->first_index + record->count)
		return NULL;
	return record->len_bytes + write->entries.len_bytes <= BATCH_BYTES ? last : NULL;
}

static void append(struct record_head *record, const struct raft_entries *entries)
{
	if (!entries->count)
		return;
	if (!record->count)
		record->first_index = entries->first_index;
	WEFT_DASSERT(entries->first_index == record->first_index + record->count);
	memcpy((char *)(record + 1) + record->len_bytes, entries->data, entries->len_bytes);
	record->entries_crc = weft_crc32c(record->entries_crc, entries->data, entries->len_bytes);
	record->count += entries->count;
	record->len_bytes += (uint32_t)entries->len_bytes;
}

int weft__batches_add(struct batches *batches, const struct raft_write *write, uint64_t snapshot_number)
{
	struct batch *batch = joinable(batches, write);
	size_t before_bytes = batch ? weft__record_size(batch->record->len_bytes) : 0;
	struct record_head *record, *state = &batches->state;

	/* The term never decreases, and a vote stands for its term. Term 1 has no election. */
	WEFT_DASSERT(write->term >= state->term);
	WEFT_DASSERT(write->term > state->term || write->term == 1 || !state->voted_for ||
		     write->voted_for == state->voted_for);
	WEFT_DASSERT(!write->drops_log || write->snapshot_index);
	if (write->entries.len_bytes > RECORD_MAX_BYTES)
		return weft_set_error(WEFT_EMSGSIZE, "one write to the log has at most 1 GiB");
	if (!batch)
		batch = begin(batches, write->entries.len_bytes);
	if (!batch || !make_room(batch, batch->record->len_bytes + write->entries.len_bytes))
		return weft__storage_no_memory();
	record = batch->record;
	append(record, &write->entries);
	record->term = state->term = write->term;
	record->voted_for = state->voted_for = write->voted_for;
	record->commit_index = state->commit_index = write->commit_index;
	batch->number = write->number;
	batches->log_bytes += weft__record_size(record->len_bytes) - before_bytes;
	if (write->snapshot_index) {
		record->snapshot_number = state->snapshot_number = snapshot_number;
		batch->snapshot_index = write->snapshot_index;
		batch->drops_log = write->drops_log;
		batches->log_bytes = 0;
	}
	return 0;
}

int weft__batches_add_seal(struct batches *batches)
{
	struct batch *batch = begin(batches, 0);

	if (!batch)
		return weft__storage_no_memory();
	batch->record->flags = RECORD_SEAL;
	return 0;
}

int weft__batches_add_again(struct batches *batches, const struct record_head *record)
{
	struct batch *batch = begin(batches, record->len_bytes);

	if (!batch)
		return weft__storage_no_memory();
	memcpy(batch->record, record, weft__record_size(record->len_bytes));
	batch->closed = true;
	memcpy(&batches->state, record, offsetof(struct record_head, first_index));
	return 0;
}

struct batch *weft__batches_first(const struct batches *batches)
{
	return weft_list_empty(&batches->queue) ? NULL : WEFT_CONTAINER_OF(batches->queue.next, struct batch, link);
}

void weft__batches_close_first(struct batches *batches, uint64_t oldest_sequence)
{
	struct batch *batch = WEFT_CONTAINER_OF(batches->queue.next, struct batch, link);
	struct record_head *record = batch->record;
	size_t used_bytes = sizeof *record + record->len_bytes;

	WEFT_DASSERT(!batch->closed);
	record->oldest_sequence = batches->state.oldest_sequence = oldest_sequence;
	memset((char *)record + used_bytes, 0, weft__record_size(record->len_bytes) - used_bytes);
	weft__stamp_set(record, RECORD_MAGIC, sizeof *record);
	batch->closed = true;
}

void weft__batches_drop_first(struct batches *batches)
{
	struct batch *batch = WEFT_CONTAINER_OF(batches->queue.next, struct batch, link);

	WEFT_DASSERT(batch->closed);
	weft_list_remove(&batch->link);
	if (batches->unused || batch->room_bytes > 2 * BATCH_BYTES)
		batch_free(batch);
	else
		batches->unused = batch;
}
