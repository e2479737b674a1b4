/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Snapshots, a piece each turn: from the state to the disk, or from the leader to the disk and into a second state, which takes
 * the place of the first when all is durable.
 */
#include "runner/runner.h"

#include <inttypes.h>

#define PIECE_BYTES (128u << 10)
#define STALLED_NS (30000 * RUNNER_MS)
#define REPLAY_NS_PER_BYTE 32u /* ten times what puts take: a log that is slower counts by its time */
#define RETRY_NS (5000 * RUNNER_MS)

void weft__snapshots_abandon(struct replica *replica)
{
	struct snapshots *snapshots = &replica->snapshots;

	if (snapshots->stage == SNAPSHOT_NONE)
		return;
	if (snapshots->stage == SNAPSHOT_SAVING)
		weft__state_save_end(replica->state);
	weft__state_close(&snapshots->incoming);
	weft__storage_snapshot_abandon(replica->storage);
	snapshots->stage = SNAPSHOT_NONE;
}

static void give_up(struct replica *replica, int error)
{
	struct snapshots *snapshots = &replica->snapshots;
	bool is_own = snapshots->stage < SNAPSHOT_RECEIVING;

	if (error != snapshots->error)
		weft_log(WEFT_LOG_WARN, "member", "%s cannot store %s snapshot, and keeps trying: %s",
			 replica->self.name, is_own ? "its" : "the leader's", weft_error_text(error));
	snapshots->error = error;
	snapshots->retry_ns = weft_worker_now(replica->worker) + RETRY_NS;
	weft__snapshots_abandon(replica);
	if (!is_own)
		weft__replica_step(replica, &(struct raft_event){.type = RAFT_SNAPSHOT_FAILED});
}

static void succeed(struct replica *replica, const char *how)
{
	struct snapshots *snapshots = &replica->snapshots;

	snapshots->stage = SNAPSHOT_NONE;
	snapshots->error = 0;
	snapshots->replay_ns -= snapshots->spared_ns;
	snapshots->wanted = false;
	weft_log(WEFT_LOG_INFO, "member", "%s has %s a snapshot of entry %" PRIu64 ", %" PRIu64 " bytes",
		 replica->self.name, how, snapshots->about.index, snapshots->about.len_bytes);
}

void weft__snapshots_unreadable(struct replica *replica, const char *why)
{
	if (replica->snapshots.wanted)
		return;
	weft_log(WEFT_LOG_ERROR, "member", "a new snapshot is taken: %s", why);
	/* It must be of a later entry, and an idle group makes none. */
	replica->snapshots.wanted = weft__replica_propose(replica, NULL, 0, NULL, NULL) == 0;
}

/* Each byte of log pays for one of snapshot at most. A new one would make a transfer begin again, so it waits, but not for ever. */
static bool is_due(const struct replica *replica)
{
	const struct raft_snapshot *last = weft__storage_snapshot(replica->storage);
	uint64_t due_bytes = replica->opts.policy.snapshot_bytes;
	uint64_t log_bytes = weft__storage_status(replica->storage)->log_bytes;

	if (weft__storage_status(replica->storage)->wants_snapshot)
		return true;
	if (log_bytes < replica->snapshots.replay_ns / REPLAY_NS_PER_BYTE)
		log_bytes = replica->snapshots.replay_ns / REPLAY_NS_PER_BYTE;
	if (last && last->len_bytes > due_bytes)
		due_bytes = last->len_bytes;
	return replica->opts.data_dir && log_bytes / (replica->status.sending_snapshot ? 8 : 1) >= due_bytes;
}

bool weft__snapshots_are_due(const struct replica *replica)
{
	const struct snapshots *snapshots = &replica->snapshots;
	const struct raft_status *status = &replica->status;

	if (replica->mirroring.is_mirror || replica->state_index != status->applied_index)
		return false;
	return snapshots->stage == SNAPSHOT_NONE && weft_worker_now(replica->worker) >= snapshots->retry_ns &&
	       (snapshots->wanted || is_due(replica)) && status->applied_index > status->snapshot_index;
}

void weft__snapshots_review(struct replica *replica, uint64_t now_ns)
{
	struct snapshots *snapshots = &replica->snapshots;
	int rc;

	if (snapshots->stage == SNAPSHOT_SAVING && now_ns - snapshots->saved_ns > STALLED_NS)
		give_up(replica, -WEFT_ETIMEDOUT); /* while it lasts, the state can forget nothing */
	if (!weft__snapshots_are_due(replica))
		return;
	if (weft__storage_status(replica->storage)->wants_snapshot)
		weft__front_cancel_backup(replica->front, "the disk is nearly full, and a snapshot must come first");
	if (weft__state_is_saving(replica->state))
		return;
	weft__raft_applied(replica->raft, &snapshots->about);
	snapshots->done_bytes = 0;
	snapshots->spared_ns = snapshots->replay_ns;
	snapshots->saved_ns = now_ns;
	rc = weft__state_save_begin(replica->state);
	if (rc == 0) {
		snapshots->stage = SNAPSHOT_SAVING;
		rc = weft__storage_snapshot_begin(replica->storage, &snapshots->about);
	}
	if (rc < 0)
		give_up(replica, rc);
}

static void save_piece(struct replica *replica)
{
	struct snapshots *snapshots = &replica->snapshots;
	size_t len_bytes = weft__state_save_next(replica->state, replica->peers.out, PIECE_BYTES);
	int rc = len_bytes ? weft__storage_snapshot_append(replica->storage, replica->peers.out, len_bytes) : 0;

	snapshots->done_bytes += len_bytes;
	snapshots->saved_ns = weft_worker_now(replica->worker);
	if (rc < 0) {
		give_up(replica, rc);
	} else if (!len_bytes) {
		weft__state_save_end(replica->state);
		weft__storage_snapshot_finish(replica->storage);
		snapshots->about.len_bytes = snapshots->done_bytes;
		snapshots->stage = SNAPSHOT_SAVED;
	}
}

/* The last byte counts only when all is durable. */
static bool tell_stored(struct replica *replica, const struct storage_status *disk)
{
	struct snapshots *snapshots = &replica->snapshots;
	uint64_t stored_bytes = disk->snapshot_durable ? snapshots->about.len_bytes : disk->snapshot_stored_bytes;

	if (stored_bytes <= snapshots->told_bytes ||
	    (stored_bytes >= snapshots->about.len_bytes && !disk->snapshot_durable))
		return false;
	snapshots->told_bytes = stored_bytes;
	weft__replica_step(replica, &(struct raft_event){RAFT_SNAPSHOT_STORED, .number = stored_bytes});
	return true;
}

bool weft__snapshots_poll(struct replica *replica)
{
	const struct storage_status *disk = weft__storage_status(replica->storage);
	struct snapshots *snapshots = &replica->snapshots;

	if (snapshots->stage == SNAPSHOT_NONE)
		return false;
	if (disk->snapshot_error) {
		give_up(replica, disk->snapshot_error);
	} else if (snapshots->stage == SNAPSHOT_RECEIVING) {
		return tell_stored(replica, disk);
	} else if (snapshots->stage == SNAPSHOT_SAVING) {
		if (snapshots->done_bytes + PIECE_BYTES > disk->snapshot_stored_bytes + STORAGE_SNAPSHOT_BACKLOG_BYTES)
			return false;
		save_piece(replica);
	} else {
		if (!disk->snapshot_durable)
			return false;
		succeed(replica, "taken");
		weft__replica_step(replica, &(struct raft_event){RAFT_SNAPSHOT_TAKEN, .snapshot = &snapshots->about});
	}
	return true;
}

static int store_chunk(struct replica *replica, const struct raft_action *action)
{
	struct snapshots *snapshots = &replica->snapshots;
	int rc = 0;

	if (!action->offset_bytes) {
		weft__snapshots_abandon(replica);
		snapshots->stage = SNAPSHOT_RECEIVING;
		snapshots->about = *action->snapshot;
		snapshots->told_bytes = 0;
		rc = weft__storage_snapshot_begin(replica->storage, &snapshots->about);
		if (rc == 0)
			rc = weft__state_open(&(struct state_opts){.shared = true}, &snapshots->incoming);
	}
	if (rc < 0 || snapshots->stage != SNAPSHOT_RECEIVING)
		return rc;
	rc = weft__storage_snapshot_append(replica->storage, action->data, action->len_bytes);
	if (rc == 0)
		rc = weft__state_load(snapshots->incoming, action->data, action->len_bytes);
	if (rc < 0 || action->offset_bytes + action->len_bytes < snapshots->about.len_bytes)
		return rc;
	rc = weft__state_load_end(snapshots->incoming, weft_worker_now(replica->worker));
	if (rc == 0)
		weft__storage_snapshot_finish(replica->storage);
	return rc;
}

void weft__replica_replace_state(struct replica *replica, struct state **incoming, uint64_t index)
{
	struct state *old = replica->state;

	if (index >= replica->state_index) {
		weft__mirror_cancel_save(replica->mirroring.protocol);
		replica->state = *incoming;
		replica->state_index = index;
		*incoming = old;
		weft__front_replaced(replica->front);
		weft__requests_repeat(replica); /* their entries may be in it, and their results are not */
	}
	weft__state_close(incoming);
}

static void install(struct replica *replica)
{
	struct snapshots *snapshots = &replica->snapshots;

	replica->applied_term = snapshots->about.term;
	if (weft__raft_membership_find(&snapshots->about.membership, replica->self.id))
		replica->joining.was_admitted = true;
	snapshots->spared_ns = snapshots->replay_ns;
	succeed(replica, "been sent");
	weft__replica_replace_state(replica, &snapshots->incoming, snapshots->about.index);
}

void weft__snapshots_act(struct replica *replica, const struct raft_action *action)
{
	int rc;

	replica->stirred = true;
	if (action->type == RAFT_TAKE_SNAPSHOT) {
		replica->snapshots.wanted = true;
		weft__review_soon(replica);
	} else if (action->type == RAFT_STORE_CHUNK) {
		rc = store_chunk(replica, action);
		if (rc < 0)
			give_up(replica, rc);
	} else if (action->type == RAFT_INSTALL) {
		install(replica);
	} else if (replica->snapshots.stage == SNAPSHOT_RECEIVING) {
		weft__snapshots_abandon(replica);
	}
}
