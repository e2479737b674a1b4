/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Which files a snapshot has made needless. Each record says where replay begins, so they may go in any order, or come back
 * after a crash: their removal needs no sync.
 */
#include "storage/compaction.h"

#include <stdlib.h>
#include <string.h>
#include <sys/param.h>

int weft__compaction_reserve(struct compaction *compaction)
{
	size_t room = 2 * (compaction->count + 2);
	struct span *spans;

	if (compaction->count + 2 <= compaction->room)
		return 0;
	spans = realloc(compaction->spans, room * sizeof *spans);
	if (!spans)
		return weft__storage_no_memory();
	compaction->spans = spans;
	compaction->room = room;
	return 0;
}

void weft__compaction_note(struct compaction *compaction, const struct record_head *record, uint64_t segment_number,
			   uint64_t offset_bytes)
{
	struct span *span;

	if (!compaction->count || compaction->spans[compaction->count - 1].number != segment_number)
		compaction->spans[compaction->count++] = (struct span){.number = segment_number,
								       .first_sequence = record->sequence};
	span = &compaction->spans[compaction->count - 1];
	span->last = (struct record_place){record->sequence, offset_bytes};
	if (record->count)
		span->highest_index = MAX(span->highest_index, record->first_index + record->count - 1);
}

uint64_t weft__compaction_oldest(const struct compaction *compaction, uint64_t snapshot_index)
{
	for (size_t i = 0; i < compaction->count; i++)
		if (compaction->spans[i].highest_index > snapshot_index)
			return compaction->spans[i].first_sequence;
	return UINT64_MAX;
}

void weft__compaction_release(struct compaction *compaction, const struct record_head *record)
{
	struct span *spans = compaction->spans;
	size_t gone = 0;

	while (gone + 1 < compaction->count && spans[gone + 1].first_sequence <= record->oldest_sequence)
		gone++;
	compaction->count -= gone;
	if (gone)
		memmove(spans, spans + gone, compaction->count * sizeof *spans);
	compaction->needed.segment = spans[0].number;
	compaction->needed.snapshot = record->snapshot_number;
}

static int sweep(struct pool_job *job)
{
	struct compaction *compaction = WEFT_CONTAINER_OF(job, struct compaction, job);

	weft__directory_remove(compaction->dir, FILE_SEGMENT, 0, compaction->swept.segment);
	weft__directory_remove(compaction->dir, FILE_SNAPSHOT, 0, compaction->swept.snapshot);
	weft__directory_remove(compaction->dir, FILE_DRAFT, 0, compaction->swept.snapshot);
	compaction->found_free_bytes = weft__directory_free_bytes(compaction->dir);
	return 0;
}

static void swept(struct pool_job *job, int rc)
{
	struct compaction *compaction = WEFT_CONTAINER_OF(job, struct compaction, job);

	(void)rc;
	compaction->free_bytes = compaction->found_free_bytes;
	compaction->sweeping = false;
}

void weft__compaction_sweep(struct compaction *compaction, struct job_pool *jobs)
{
	if (compaction->sweeping || memcmp(&compaction->needed, &compaction->swept, sizeof compaction->swept) == 0)
		return;
	compaction->swept = compaction->needed;
	compaction->sweeping = true;
	weft__job_pool_add(jobs, &compaction->job, sweep, swept);
}
