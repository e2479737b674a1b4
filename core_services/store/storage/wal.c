/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The write-ahead log as it is written. After a failed sync Linux calls the pages clean, and the next sync succeeds without
 * them (Rebello et al., "Can Applications Recover from fsync Failures?", 2020). So a segment is given up at its first error.
 */
#include "storage/wal.h"

#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/eventfd.h>
#include <sys/param.h>
#include <weft/clock.h>
#include <weft/errors.h>
#include <weft_internal/backoff.h>

#define SEGMENT_BYTES ((size_t)4 << 20)
#define URGENT_SEGMENT_BYTES ((size_t)256 << 10) /* one that a record waits for */
#define ZEROS_PER_BYTE 3u /* of records: from the middle of a segment on, that fills one as long in time */
#define ZEROS_PAUSE_NS UINT64_C(10000000)
#define BACKOFF_MIN_NS UINT64_C(10000000)
#define BACKOFF_MAX_NS UINT64_C(1000000000)
#define SEAL_NS UINT64_C(1000000000)

int weft__wal_open(struct wal *wal, struct directory *dir, const char *path, size_t segment_bytes, int event_fd)
{
	int rc = weft__job_pool_start(&wal->jobs, "weft-wal", event_fd);

	if (rc < 0)
		return rc;
	wal->mark.dir = wal->compaction.dir = wal->dir = dir;
	wal->compaction.free_bytes = UINT64_MAX;
	wal->segment_bytes = segment_bytes ? roundup(segment_bytes, WAL_BLOCK_BYTES) : SEGMENT_BYTES;
	weft__batches_init(&wal->batches);
	weft__writer_open(&wal->writer, &wal->jobs);
	return weft__verify_open(&wal->verify, dir, path, &wal->compaction, event_fd);
}

static void back_off(struct wal *wal, const char *why, uint64_t now_ns)
{
	snprintf(wal->why, sizeof wal->why, "%.*s", (int)sizeof wal->why - 1, why);
	wal->retry_ns = now_ns + weft__backoff_next(&wal->backoff_ns, BACKOFF_MIN_NS, BACKOFF_MAX_NS, now_ns);
}

static void take_segment(struct wal *wal, uint64_t now_ns)
{
	if (!wal->coming || wal->coming->stage == SEGMENT_BUSY)
		return;
	wal->compaction.free_bytes = wal->coming->free_bytes;
	if (wal->coming->stage != SEGMENT_SETTLED)
		return;
	wal->segment_error = wal->coming->rc;
	if (wal->segment_error) {
		back_off(wal, wal->coming->why, now_ns);
		weft__segment_retire(&wal->coming, &wal->jobs);
	}
	wal->spare = wal->coming;
	wal->coming = NULL;
}

static bool wants_segment(const struct wal *wal)
{
	if (wal->spare || wal->coming || wal->verify.busy || wal->verify.error)
		return false;
	if (!wal->current)
		return weft__batches_first(&wal->batches);
	return wal->current->used_bytes >= wal->current->size_bytes / 2;
}

static void order_segment(struct wal *wal, uint64_t now_ns)
{
	uint64_t size_bytes = wal->current ? wal->segment_bytes : MIN(wal->segment_bytes, URGENT_SEGMENT_BYTES);

	wal->zeros_owed_bytes = 0;
	wal->zeros_due_ns = now_ns + ZEROS_PAUSE_NS;
	if (weft__compaction_reserve(&wal->compaction) == 0)
		wal->coming = weft__segment_make(wal->dir, &wal->jobs, size_bytes, wal->current);
	if (!wal->coming) {
		wal->segment_error = weft__storage_no_memory();
		back_off(wal, weft_last_error(), now_ns);
	}
}

static bool is_in_trouble(const struct wal *wal)
{
	return !wal->current || wal->segment_error;
}

/* In step with the records, since a sync waits for all that the disk has been given. */
static uint64_t zeros_due_ns(const struct wal *wal)
{
	if (!wal->coming || wal->coming->stage != SEGMENT_UNFILLED)
		return UINT64_MAX;
	return is_in_trouble(wal) || wal->zeros_owed_bytes >= SEGMENT_PIECE_BYTES ? 0 : wal->zeros_due_ns;
}

static void add_zeros(struct wal *wal, uint64_t now_ns)
{
	weft__segment_fill(wal->coming, &wal->jobs,
			   is_in_trouble(wal) ? wal->segment_bytes : MAX(wal->zeros_owed_bytes, SEGMENT_PIECE_BYTES));
	wal->zeros_owed_bytes = 0;
	wal->zeros_due_ns = now_ns + ZEROS_PAUSE_NS;
}

static void take_record(struct wal *wal, uint64_t now_ns)
{
	const struct batch *batch = weft__batches_first(&wal->batches);
	size_t size_bytes;

	if (wal->verify.busy || !weft__writer_reap(&wal->writer, &wal->write_error) || wal->verify.error)
		return;
	if (wal->write_error) {
		back_off(wal, weft_last_error(), now_ns);
		weft__segment_retire(&wal->current, &wal->jobs);
		return;
	}
	if (!wal->segment_error)
		wal->backoff_ns = wal->retry_ns = 0;
	size_bytes = weft__record_size(batch->record->len_bytes);
	weft__compaction_note(&wal->compaction, batch->record, wal->current->number, wal->current->used_bytes);
	wal->current->used_bytes += size_bytes;
	wal->zeros_owed_bytes += ZEROS_PER_BYTE * size_bytes;
	wal->written = batch->number ?: wal->written;
	wal->unsealed = !(batch->record->flags & RECORD_SEAL);
	wal->ended_ns = MAX(now_ns, wal->started_ns);
	if (wal->unsealed || !wal->used_ns)
		wal->used_ns = wal->ended_ns;
	weft__pace_note(&wal->pace, wal->ended_ns - wal->started_ns, size_bytes);
	weft__mark_note(&wal->mark, batch->record, wal->current->number, now_ns);
	weft__compaction_release(&wal->compaction, batch->record);
	weft__batches_drop_first(&wal->batches);
}

static uint64_t oldest_needed(const struct wal *wal, const struct batch *batch)
{
	uint64_t so_far = wal->batches.state.oldest_sequence, uncovered;

	if (!batch->snapshot_index)
		return so_far;
	uncovered = batch->drops_log ? UINT64_MAX : weft__compaction_oldest(&wal->compaction, batch->snapshot_index);
	return MAX(so_far, MIN(uncovered, batch->record->sequence));
}

static bool can_write(const struct wal *wal)
{
	return !wal->writer.busy && !wal->verify.error && weft__batches_first(&wal->batches) &&
	       (wal->current || wal->spare);
}

/* See decision 0055. */
static bool begins_without_waiting(const struct wal *wal, size_t size_bytes)
{
	const struct segment *segment = wal->current;

	return segment->asynchronous && segment->used_bytes + size_bytes <= segment->size_bytes && !wal->pace.slow;
}

static void write_record(struct wal *wal, uint64_t now_ns)
{
	struct batch *batch = weft__batches_first(&wal->batches);
	size_t size_bytes = weft__record_size(batch->record->len_bytes);

	/* Without a spare the segment grows: that is slower, but nothing waits. */
	if (!wal->current || (wal->spare && wal->current->used_bytes + size_bytes > wal->current->size_bytes)) {
		weft__segment_retire(&wal->current, &wal->jobs);
		wal->current = wal->spare;
		wal->spare = NULL;
	}
	if (!batch->closed)
		weft__batches_close_first(&wal->batches, oldest_needed(wal, batch));
	wal->started_ns = now_ns;
	weft__writer_start(&wal->writer, &wal->current->file, batch->record, size_bytes, wal->current->used_bytes,
			   begins_without_waiting(wal, size_bytes));
	/* It runs beside the write, and the record counts only when both have succeeded. */
	if (now_ns >= weft__verify_due_ns(&wal->verify, true))
		weft__verify_start(&wal->verify, wal->current, wal->spare, now_ns);
}

/* The open files may be what was removed or replaced. If the directory is sound without them, the log goes on in a new one. */
static void drop_segments(struct wal *wal)
{
	weft__segment_retire(&wal->current, &wal->jobs);
	weft__segment_retire(&wal->spare, &wal->jobs);
}

/* A log at rest is sealed; and seals are what a slow disk is probed with. */
static uint64_t seal_due_ns(const struct wal *wal)
{
	if (weft__batches_first(&wal->batches))
		return UINT64_MAX;
	if (wal->pace.slow)
		return wal->ended_ns + weft__pace_probe_ns(&wal->pace, wal->ended_ns - wal->used_ns);
	return wal->unsealed ? wal->ended_ns + SEAL_NS : UINT64_MAX;
}

static uint64_t hang_due_ns(const struct wal *wal)
{
	return wal->writer.busy && !wal->pace.slow ? wal->started_ns + PACE_HANG_NS : UINT64_MAX;
}

static uint64_t idle_check_due_ns(const struct wal *wal)
{
	return wal->writer.busy ? UINT64_MAX : weft__verify_due_ns(&wal->verify, false);
}

void weft__wal_poll(struct wal *wal, uint64_t now_ns)
{
	weft__job_pool_reap(&wal->jobs);
	weft__job_pool_reap(&wal->verify.jobs);
	take_segment(wal, now_ns);
	if (now_ns >= seal_due_ns(wal) && weft__batches_add_seal(&wal->batches) < 0)
		wal->ended_ns = now_ns;
	take_record(wal, now_ns);
	if (wal->verify.error && !wal->writer.busy)
		drop_segments(wal);
	if (now_ns >= hang_due_ns(wal))
		wal->pace = (struct pace){.slow = true, .smoothed_ns = now_ns - wal->started_ns};
	if (can_write(wal))
		write_record(wal, now_ns);
	if (wants_segment(wal) && now_ns >= wal->retry_ns)
		order_segment(wal, now_ns);
	if (now_ns >= zeros_due_ns(wal))
		add_zeros(wal, now_ns);
	if (now_ns >= idle_check_due_ns(wal))
		weft__verify_start(&wal->verify, wal->current, wal->spare, now_ns);
}

uint64_t weft__wal_deadline(const struct wal *wal)
{
	uint64_t due_ns = MIN(MIN(seal_due_ns(wal), hang_due_ns(wal)), MIN(zeros_due_ns(wal), idle_check_due_ns(wal)));

	if (can_write(wal))
		return 0;
	return wants_segment(wal) ? MIN(due_ns, wal->retry_ns) : due_ns;
}

static int error_of(const struct wal *wal)
{
	return wal->verify.error ?: wal->segment_error ?: wal->write_error;
}

const char *weft__wal_error(const struct wal *wal)
{
	return wal->verify.error ? wal->verify.why : error_of(wal) ? wal->why : "";
}

enum storage_health weft__wal_health(const struct wal *wal)
{
	int error = error_of(wal);

	if (error)
		return error == -WEFT_ENOSPC ? STORAGE_FULL : STORAGE_FAILING;
	return wal->pace.slow ? STORAGE_SLOW : STORAGE_WELL;
}

static void wait_for_event(const struct wal *wal)
{
	eventfd_t count;

	poll(&(struct pollfd){.fd = wal->jobs.event_fd, .events = POLLIN}, 1, -1);
	eventfd_read(wal->jobs.event_fd, &count);
}

int weft__wal_flush(struct wal *wal)
{
	wal->retry_ns = 0;
	while (weft__batches_first(&wal->batches)) {
		weft__wal_poll(wal, weft_clock_now(weft_clock_real()));
		if (!weft__batches_first(&wal->batches))
			break;
		if (!wal->writer.busy && !wal->coming && !wal->verify.busy)
			return weft_set_error(-error_of(wal), "%s", weft__wal_error(wal));
		wait_for_event(wal);
	}
	return 0;
}

void weft__wal_close(struct wal *wal)
{
	if (!wal->dir)
		return;
	if (weft__wal_flush(wal) == 0 && wal->unsealed && weft__batches_add_seal(&wal->batches) == 0)
		weft__wal_flush(wal);
	weft__verify_close(&wal->verify);
	for (weft__job_pool_reap(&wal->jobs); wal->coming && wal->coming->stage == SEGMENT_BUSY;
	     weft__job_pool_reap(&wal->jobs))
		wait_for_event(wal);
	weft__segment_retire(&wal->coming, &wal->jobs);
	weft__segment_retire(&wal->spare, &wal->jobs);
	weft__segment_retire(&wal->current, &wal->jobs);
	weft__job_pool_fini(&wal->jobs);
	weft__mark_close(&wal->mark);
	weft__writer_close(&wal->writer);
	weft__batches_free(&wal->batches);
	free(wal->compaction.spans);
}
