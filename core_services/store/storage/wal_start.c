/* SPDX-License-Identifier: Apache-2.0 */
/*
 * How a life of the log begins. That a record can be read does not prove that it is on the disk: the last process may have
 * been killed before its sync, or the sync has failed. Only the last record can be such a one, and it is written again.
 */
#include "storage/wal.h"

#include <inttypes.h>
#include <unistd.h>
#include <weft/log.h>
#include <weft/random.h>

struct replay {
	struct wal *wal;
	const struct scan *scan;
	int (*each)(const struct raft_write *write, void *user);
	void *user;
	uint64_t sequence; /* of the last record that is no seal */
};

int weft__wal_create(struct wal *wal)
{
	int rc = weft_random_system(&wal->dir->salt);

	if (rc < 0)
		return rc;
	weft__directory_remove(wal->dir, FILE_SEGMENT, 0, UINT64_MAX);
	weft__directory_remove(wal->dir, FILE_MARK, 0, UINT64_MAX);
	wal->batches.state.salt = wal->dir->salt;
	rc = weft__batches_add_seal(&wal->batches);
	return rc < 0 ? rc : weft__wal_flush(wal);
}

static int hand_over(const struct record_head *record, const struct scan_segment *segment, void *user)
{
	struct replay *replay = user;
	struct wal *wal = replay->wal;
	const struct raft_write write = {
		.term = record->term,
		.voted_for = record->voted_for,
		.commit_index = record->commit_index,
		.entries = weft__record_entries(record),
	};
	int rc = weft__compaction_reserve(&wal->compaction);

	if (rc < 0)
		return rc;
	weft__compaction_note(&wal->compaction, record, segment->number, replay->scan->record_offset_bytes);
	if (record->flags & RECORD_SEAL)
		return 0;
	replay->sequence = record->sequence;
	if (record->snapshot_number == replay->scan->last.snapshot_number)
		wal->batches.log_bytes += weft__record_size(record->len_bytes);
	return replay->each(&write, replay->user);
}

/* Gives back the room of all that is newer than the last record, so that a full disk has some to go on with. */
static void cut_tail(const struct scan *scan)
{
	struct file tail = weft__file(scan->dir, FILE_SEGMENT, scan->tail_number);

	if (scan->torn)
		weft_log(WEFT_LOG_WARN, "storage", "a torn write is cut off: %s/%s ends at byte %" PRIu64,
			 scan->dir->path, tail.name, scan->tail_bytes);
	if (weft__file_open(&tail, O_WRONLY) == 0)
		(void)!ftruncate(tail.fd, (off_t)scan->tail_bytes); /* the next segment overrules it anyway */
	weft__file_close(&tail);
	weft__directory_remove(scan->dir, FILE_SEGMENT, scan->tail_number + 1, UINT64_MAX);
	weft__directory_remove(scan->dir, FILE_SNAPSHOT, scan->last.snapshot_number + 1, UINT64_MAX);
	weft__directory_remove(scan->dir, FILE_DRAFT, 0, UINT64_MAX);
}

int weft__wal_replay(struct wal *wal, struct scan *scan, int (*each)(const struct raft_write *, void *), void *user)
{
	struct replay replay = {wal, scan, each, user, 0};
	int rc = weft__scan_records(scan, hand_over, &replay);

	if (rc == 0)
		rc = weft__batches_add_again(&wal->batches, scan->record);
	if (rc < 0)
		return rc;
	cut_tail(scan);
	wal->mark.named = scan->marked_sequence;
	if (scan->last.flags & RECORD_SEAL) /* else the last record tells the mark, once it is written again */
		wal->mark.sequence = replay.sequence;
	rc = weft__wal_flush(wal);
	/* All before a seal is durable, so the member can start though its disk takes nothing now. */
	return scan->last.flags & RECORD_SEAL ? 0 : rc;
}
