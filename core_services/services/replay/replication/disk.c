/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A replica's log on disk, and the indexes that are derived from it.
 */
#include "replay/recorder.h"

#include <inttypes.h>
#include <sys/param.h>
#include <weft/log.h>

#define INDEX_STEP_NS (REPLICA_HEARTBEAT_NS / 8) /* so that heartbeats and commits go on while a long log is indexed */

/* Gives the time as it is stored, which is the same on all replicas. */
static int read_block(struct recording *log, uint64_t position, struct recording_block *out)
{
	int rc = weft__recording_read(log, position, out);

	if (rc == 0)
		out->time_ns -= weft__recording_segment(log, out->position)->correction_ns;
	return rc;
}

/* A primary begins each segment with such a block. */
static bool is_checkpoint(const struct recording_block *block)
{
	struct replay_input in = block->records;
	struct replay_record record;

	while (weft__replay_decode(&in, &record))
		if (record.note.kind == NOTE_CLOCK)
			return true;
	return false;
}

static bool on_damage(struct replay_source *source, uint64_t start, uint64_t end)
{
	struct weft_recorder *recorder = WEFT_CONTAINER_OF(source, struct weft_recorder, source);

	/* Just after a start, it has not heard of the running replicas yet. */
	return weft__replication_add_hole(&recorder->driver.replica, start, end) ||
	       (end > recording_start(&source->log) && replay_now() < recorder->driver.started_ns + REPLICA_TIMEOUT_NS);
}

static void note_loss(struct recording *log, uint64_t end, uint64_t reason)
{
	if (end < log->loss_end)
		return;
	log->loss_end = end;
	log->loss_reason = reason;
}

/* Takes the first intact block from *end on. If it is committed, notes its losses and the publishers' progress. */
static int scan_block(struct weft_recorder *recorder, const struct recording_block *block, uint64_t *end)
{
	struct replica_driver *driver = &recorder->driver;
	struct recording *log = &recorder->source.log;
	uint64_t commit = driver->replica.log.commit;
	uint64_t hole_start = MAX(*end, recording_start(log)), hole_end = MIN(block->position, commit);
	struct replay_input in = block->records;
	struct replay_record record;
	int rc = 0;

	if (hole_start < hole_end) {
		on_damage(&recorder->source, hole_start, hole_end);
		note_loss(log, hole_end, recording_loss_reason(log, hole_start, hole_end));
	}
	*end = MIN(block->end, commit);
	if (block->position >= commit)
		return 0;
	while (rc == 0 && weft__replay_decode(&in, &record)) {
		if (record.note.kind == NOTE_CLOCK)
			driver->replica.checkpoint = MAX(driver->replica.checkpoint, block->position);
		else if (record.note.kind == NOTE_LOSS)
			note_loss(log, block->end, record.note.reason);
		rc = weft__batch_recover(&recorder->batch, &record, block->position);
	}
	return rc;
}

static int index_block(const struct recording_block *block, void *user)
{
	struct weft_recorder *recorder = user;
	struct replica_driver *driver = &recorder->driver;
	bool is_level = driver->publishers_end == driver->indexed_end;
	int rc;

	weft__recording_check_block(&recorder->source.log, driver->indexed_end, block);
	rc = scan_block(recorder, block, &driver->indexed_end);
	if (is_level)
		driver->publishers_end = driver->indexed_end;
	if (rc < 0 || block->position >= driver->replica.log.commit)
		return rc;
	return weft__latest_add(&recorder->source.latest, &recorder->source.log, block);
}

/* The index of latest messages needs the blocks in order, so it waits for the part that recovery has skipped. */
static int recover_block(const struct recording_block *block, void *user)
{
	struct weft_recorder *recorder = user;
	struct replica_driver *driver = &recorder->driver;

	if (!recorder->source.log.unchecked_end)
		return index_block(block, user);
	driver->publishers_end = MAX(driver->publishers_end, recorder->source.log.unchecked_end);
	return scan_block(recorder, block, &driver->publishers_end);
}

static void note_bounds(struct weft_recorder *recorder)
{
	recorder->driver.replica.log.start = recording_start(&recorder->source.log);
	recorder->driver.replica.log.end = recorder->source.log.end;
}

/* The indexes find only the holes below the commit offset. */
static int find_uncommitted_holes(struct weft_recorder *recorder)
{
	struct recording *log = &recorder->source.log;
	struct recording_block block = {.end = recorder->driver.replica.log.commit};
	int rc = 0;

	for (uint64_t at = block.end; rc == 0 && at < MIN(log->loss_end, log->end); at = block.end)
		if ((rc = read_block(log, at, &block)) == 0)
			on_damage(&recorder->source, at, block.position);
	return rc;
}

/* The state file tells of segments that have vanished at either end. They become holes. */
int weft__replication_disk_recover(struct weft_recorder *recorder)
{
	const struct replica_log *saved = &recorder->state.saved;
	struct recording *log = &recorder->source.log;
	int rc;

	recorder->source.on_damage = on_damage;
	rc = weft__recording_recover_tail(log, saved->commit, recover_block, recorder);
	if (rc == 0 && (log->end < saved->commit || !log->count))
		rc = weft__recording_set_end(log, MAX(log->end, saved->commit));
	if (rc == 0 && saved->start < MIN(recording_start(log), saved->commit)) {
		on_damage(&recorder->source, saved->start, recording_start(log));
		log->loss_end = MAX(log->loss_end, recording_start(log));
		rc = weft__recording_insert_segment(log, saved->start);
	}
	note_bounds(recorder);
	weft__recorder_clock_correct(&recorder->source.clock, log);
	return rc ?: find_uncommitted_holes(recorder);
}

/* A range stays within one segment, so that only its first block can be a checkpoint. */
bool weft__replication_disk_read(void *user, uint64_t to, struct replica_range *range, uint64_t limit)
{
	struct weft_recorder *recorder = user;
	struct recording *log = &recorder->source.log;
	struct link_peer *peer = weft__replication_link_begin(&recorder->link, to, range);
	struct recording_block block;

	if (!peer || read_block(log, range->from, &block) < 0)
		return false;
	range->first = range->to = block.position < block.end && block.end <= limit ? block.position : limit;
	limit = MIN(limit, weft__recording_segment(log, block.position)->end);
	for (size_t i = 0; i < LINK_BLOCKS_MAX && block.position == range->to && block.end <= limit; i++) {
		if (weft__replication_link_add_block(peer, &block) < 0)
			return false;
		range->to = block.end;
		if (range->to == limit || range->to - range->first >= 4 * REPLAY_REPLY_BYTES ||
		    (range->kind == REPLICA_FETCH_TAIL && range->to > recorder->driver.replica.log.commit) ||
		    read_block(log, range->to, &block) < 0)
			break;
	}
	return true;
}

static void note_copy(struct weft_recorder *recorder, uint64_t position)
{
	struct recording *log = &recorder->source.log;
	size_t i = log->count;

	while (i && log->segments[i - 1].start > position)
		i--;
	if (i)
		log->segments[i - 1].copied_ns = recorder->source.clock.uptime_ns;
	note_bounds(recorder);
}

bool weft__replication_disk_write(void *user, const struct replica_range *range, const void *data)
{
	struct weft_recorder *recorder = user;
	struct replica_driver *driver = &recorder->driver;
	struct recording *log = &recorder->source.log;
	const struct recording_block *blocks = data;
	bool is_tail = range->kind == REPLICA_FETCH_TAIL;
	bool starts_segment = is_checkpoint(blocks) ||
			      (is_tail && weft__recorder_is_segment_full(recorder, 0, blocks->time_ns));
	size_t count = 1;

	while (blocks[count - 1].end < range->to)
		count++;
	if (!weft__recorder_note_write(recorder, weft__recording_copy(log, blocks, count, starts_segment)))
		return false;
	if (!is_tail)
		weft_log(WEFT_LOG_INFO, "recorder", "%s is repaired from position %" PRIu64 " to %" PRIu64,
			 log->dir.path, range->first, range->to);
	driver->needs_reindex |= !is_tail && range->first < log->loss_end;
	if (!is_tail && range->to > driver->replica.checkpoint)
		driver->publishers_end = MIN(driver->publishers_end, range->first);
	if (starts_segment)
		weft__recorder_clock_correct(&recorder->source.clock, log);
	note_copy(recorder, range->first);
	driver->progress_ns = replay_now();
	return true;
}

bool weft__replication_disk_set_end(void *user, uint64_t start, uint64_t end)
{
	struct weft_recorder *recorder = user;
	struct recording *log = &recorder->source.log;
	uint64_t before = log->end;
	int rc = !log->count && !before && start < end ? weft__recording_insert_segment(log, start) : 0;

	rc = rc ?: weft__recording_set_end(log, end);
	recorder->driver.needs_reindex |= end < recorder->source.log.loss_end;
	if (end != before)
		note_copy(recorder, end);
	return rc == 0 || weft__recorder_note_write(recorder, rc);
}

int weft__replication_disk_apply(struct weft_recorder *recorder)
{
	struct replica_driver *driver = &recorder->driver;
	const struct replica_log *replica = &driver->replica.log, *saved = &recorder->state.saved;
	struct recording *log = &recorder->source.log;
	uint64_t deadline_ns = replay_now() + INDEX_STEP_NS;
	struct recording_block block;
	int rc = 0;

	note_bounds(recorder);
	log->shared = replica->config.view.identity;
	log->uncommitted_bytes = log->end - replica->commit;
	if (driver->needs_reindex && !weft__replication_is_repairing(&driver->replica)) {
		weft__latest_trim(&recorder->source.latest, UINT64_MAX);
		log->loss_end = driver->indexed_end = 0;
		driver->needs_reindex = false;
	}
	/* The publishers' progress comes first, because a new primary waits for it. */
	while (rc == 0 && driver->publishers_end < replica->commit && driver->publishers_end != driver->indexed_end &&
	       replay_now() < deadline_ns)
		rc = read_block(log, driver->publishers_end, &block)
			     ?: scan_block(recorder, &block, &driver->publishers_end);
	while (rc == 0 && driver->indexed_end < replica->commit && replay_now() < deadline_ns)
		rc = read_block(log, driver->indexed_end, &block) ?: index_block(&block, recorder);
	if (log->unchecked_end && driver->indexed_end >= replica->commit) {
		log->unchecked_end = 0;
		weft__recorder_clock_correct(&recorder->source.clock, log);
	}
	/* It needs no sync: a commit offset that is too low only makes replays wait for the next primary. */
	if (replica->commit != saved->commit || replica->start != saved->start)
		(void)weft__state_file_save(&recorder->state, log, LOG_REPLICATED, replica, false);
	return rc;
}
