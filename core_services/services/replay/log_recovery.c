/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Reading a recorder's log after a start.
 */
#include "replay/log.h"

#include <fcntl.h>
#include <inttypes.h>
#include <stdlib.h>
#include <sys/param.h>
#include <weft/log.h>

static int compare_segments(const void *a, const void *b)
{
	const struct recording_segment *first = a, *second = b;

	return (first->start > second->start) - (first->start < second->start);
}

struct log_recovery {
	struct recording *log;
	recording_block_fn *each;
	void *user;
	uint64_t valid_end;
};

static void note_damage(struct recording *log, uint64_t start, uint64_t end)
{
	if (start >= end)
		return;
	log->loss_end = end;
	log->loss_reason = recording_loss_reason(log, start, end);
	if (log->loss_reason == WEFT_REPLAY_LOSS_LOG)
		weft_log(WEFT_LOG_ERROR, "recorder",
			 "%s is damaged from position %" PRIu64 " to %" PRIu64 "; replays report the loss%s",
			 log->dir.path, start, end,
			 log->version == RECORDING_VERSION ? " unless another recorder has that part" : "");
}

void weft__recording_check_block(struct recording *log, uint64_t position, const struct recording_block *block)
{
	if (position >= log->unchecked_end)
		return;
	note_damage(log, MAX(position, recording_start(log)), MIN(block->position, log->unchecked_end));
	if (block->position < log->unchecked_end)
		weft__recording_note_block(log, block);
}

static int recover_block(const struct append_block *read, void *user)
{
	struct log_recovery *recovery = user;
	const struct recording_block block = recording_block_of(read);

	note_damage(recovery->log, recovery->valid_end, block.position);
	if (block.position != recovery->valid_end ||
	    block.position == MAX(recording_start(recovery->log), recovery->log->unchecked_end))
		recovery->log->content_end = weft__recording_content_before(&block);
	weft__recording_note_block(recovery->log, &block);
	recovery->valid_end = block.end;
	return recovery->each(&block, recovery->user);
}

/*
 * The seal may be behind, so a damaged block after it counts as committed, unless the file ends within it. This syncs even
 * without a torn write: a killed recorder may have left a block that can be read but is not durable.
 */
static int cut_tail(struct recording *log, const struct append_scan *scan, uint64_t sealed_end)
{
	struct recording_segment *last = &log->segments[log->count - 1];
	uint64_t committed = sealed_end == APPEND_UNSEALED ? last->end : MAX(sealed_end, scan->valid_end);
	int rc = weft__append_log_written_end(&log->reading, committed, &committed);

	if (rc < 0)
		return rc;
	if (committed < last->end)
		weft_log(WEFT_LOG_WARN, "recorder", "%s/%s ends with an incomplete block, which is truncated",
			 log->dir.path, log->reading.file.name);
	log->end = committed;
	if (committed > last->end) /* the seal must stay, since it alone tells of the missing part */
		return weft__file_sync(&log->reading.file);
	last->end = committed;
	return weft__append_log_truncate(&log->reading, committed);
}

/* The primary that wrote it may have had a shorter log than this one. */
static bool is_full_checkpoint(const struct recording *log, const struct recording_block *block)
{
	struct replay_input in = block->records;
	struct replay_record record;

	while (weft__replay_decode(&in, &record))
		if (record.note.kind == NOTE_FULL_CHECKPOINT)
			return record.note.log_start <= recording_start(log);
	return false;
}

/* The last segment that begins with a committed full checkpoint, or 0. */
static size_t find_checkpoint(struct recording *log, uint64_t commit)
{
	for (size_t i = log->count - 1; i > 0; i--) {
		uint64_t start = log->segments[i].start;
		struct recording_block block;

		if (start < commit && weft__recording_read(log, start, &block) == 0 && block.position == start &&
		    block.end <= commit && is_full_checkpoint(log, &block))
			return i;
	}
	return 0;
}

int weft__recording_recover(struct recording *log, recording_block_fn *each, void *user)
{
	return weft__recording_recover_tail(log, 0, each, user);
}

int weft__recording_recover_tail(struct recording *log, uint64_t commit, recording_block_fn *each, void *user)
{
	struct log_recovery recovery = {log, each, user, 0};
	struct append_log sealed = weft__append_log(weft__file(&log->dir, FILE_SEGMENT, 0), RECORDING_SEAL_NAME);
	struct append_scan scan;
	uint64_t sealed_end;
	size_t first;
	int rc = 0;

	sealed.salt = log->dir.salt;
	sealed_end = weft__append_log_sealed_end(&sealed);
	if (!log->count) {
		log->end = sealed_end == APPEND_UNSEALED ? 0 : sealed_end;
		log->content_end.block = log->end;
		return 0;
	}
	qsort(log->segments, log->count, sizeof *log->segments, compare_segments);
	for (size_t i = 0; i + 1 < log->count; i++) /* a segment replaces a failed write at the end of the one before */
		log->segments[i].end = MIN(log->segments[i].end, log->segments[i + 1].start);
	first = find_checkpoint(log, commit);
	log->content_end.block = recovery.valid_end = log->segments[first].start;
	log->unchecked_end = first ? recovery.valid_end : 0;
	for (size_t i = first; rc == 0 && i < log->count; i++) {
		struct recording_segment *segment = &log->segments[i];

		rc = weft__recording_open_segment(log, &log->reading, *segment, i + 1 < log->count ? O_RDONLY : O_RDWR);
		rc = rc
			     ?: weft__append_log_scan(&log->reading, segment->start, sealed_end, recover_block,
						      &recovery, &scan);
	}
	rc = rc ?: cut_tail(log, &scan, sealed_end);
	note_damage(log, recovery.valid_end, rc == 0 ? log->end : 0);
	if (recovery.valid_end < log->end)
		log->content_end = (struct replay_place){log->end, 0};
	weft__append_log_close(&log->reading);
	return rc;
}
