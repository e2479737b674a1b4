/* SPDX-License-Identifier: Apache-2.0 */
/* A member's beginning: from nothing, or from what it wrote in an earlier life. */
#include "raft/core.h"

#include <stdlib.h>

#define BATCHES_IN_BLOCK 4

void weft__raft_opts_init(struct raft_opts *opts)
{
	*opts = (struct raft_opts){
		.heartbeat_ns = 50 * RAFT_MS,
		.election_ns = RAFT_DEFAULT_ELECTION_MS * RAFT_MS,
		.quiet_ns = 1000 * RAFT_MS,
		.batch_bytes = 64u << 10,
		.flight_bytes = 4u << 20,
		.bulk_bytes = 64u << 10,
		.chunk_bytes = 256u << 10,
		.backlog_bytes = 64u << 20,
		.retain_bytes = 32u << 20,
		.recovery_bytes = 512u << 20,
	};
}

static int check_opts(const struct raft_opts *opts)
{
	if (!opts->id)
		return weft_set_error(WEFT_EINVAL, "raft: a member's id must not be 0");
	if (!opts->heartbeat_ns || opts->election_ns / 3 < opts->heartbeat_ns)
		return weft_set_error(WEFT_EINVAL, "raft: the election timeout must be three heartbeats or more");
	if (opts->quiet_ns && (opts->quiet_ns < opts->heartbeat_ns || opts->quiet_ns > RAFT_QUIET_MAX_MS * RAFT_MS))
		return weft_set_error(WEFT_EINVAL, "raft: quiet_ns must be 0, or from a heartbeat to a minute");
	if (!opts->batch_bytes || !opts->chunk_bytes ||
	    MAX(opts->batch_bytes, opts->chunk_bytes) > RAFT_ENTRY_MAX_BYTES)
		return weft_set_error(WEFT_EINVAL, "raft: batches and chunks must have from 1 byte to 2 MiB");
	if (opts->flight_bytes < opts->chunk_bytes || !opts->backlog_bytes)
		return weft_set_error(WEFT_EINVAL,
				      "raft: the in-flight limit must hold a chunk, and the backlog must not be 0");
	return 0;
}

static void begin_at(struct raft *raft, const struct raft_snapshot *snapshot)
{
	raft->snapshot = *snapshot;
	raft->term = raft->applied_term = snapshot->term;
	raft->commit_index = raft->applied_index = snapshot->index;
	weft__raft_log_reset(&raft->log, snapshot->index, snapshot->term);
	raft->disk.issued_index = raft->disk.durable_index = snapshot->index;
	weft__raft_membership_copy(&raft->applied_membership, &snapshot->membership);
	weft__raft_recall_membership(raft);
}

int weft__raft_open(const struct raft_opts *opts, const struct raft_snapshot *snapshot, struct raft **out)
{
	struct raft *raft;
	int rc = check_opts(opts);

	if (rc)
		return rc;
	raft = calloc(1, sizeof(*raft));
	if (!raft)
		return weft_set_error(WEFT_ENOMEM, "raft: no memory for a member");
	raft->opts = *opts;
	raft->timeout_beats = opts->election_ns / opts->heartbeat_ns;
	raft->reads.longest_ms = (uint32_t)(opts->past_election_ns / RAFT_MS);
	weft_random_seed(&raft->random, opts->seed);
	raft->log.block_bytes = raft->proposals.block_bytes = BATCHES_IN_BLOCK * opts->batch_bytes;
	raft->receiving.chunks.block_bytes = BATCHES_IN_BLOCK * opts->chunk_bytes;
	raft->election.alarm_ns = raft->election.forget_ns = raft->election.campaign_ns = RAFT_NEVER;
	raft->reads.retry_ns = RAFT_NEVER;
	/* The answer to a read of an earlier life may still be on its way. */
	raft->reads.id = weft_random_next(&raft->random);
	if (snapshot)
		begin_at(raft, snapshot);
	*out = raft;
	return 0;
}

void weft__raft_close(struct raft **raft)
{
	if (!*raft)
		return;
	weft__raft_log_close(&(*raft)->log);
	weft__raft_log_close(&(*raft)->proposals);
	weft__raft_log_close(&(*raft)->receiving.chunks);
	free(*raft);
	*raft = NULL;
}

static int misfit(uint64_t index, const char *why)
{
	return weft_set_error(WEFT_EPROTO, "raft: entry %llu of the log %s; see `weft raft inspect`",
			      (unsigned long long)index, why);
}

static int restore_entries(struct raft *raft, const struct raft_entries *entries)
{
	uint64_t index = entries->first_index, kept = MAX(index - 1, raft->snapshot.index);
	const struct raft_entry *entry = entries->data;

	if (kept > raft->log.last_index)
		return misfit(raft->log.last_index + 1, "is missing");
	if (kept < raft->commit_index)
		return misfit(index, "replaces one that was committed");
	weft__raft_truncate(raft, kept);
	for (uint32_t i = 0; i < entries->count; i++, index++, entry = weft__raft_entry_next(entry)) {
		if (index <= kept)
			continue;
		if (entry->type == RAFT_ENTRY_MEMBERSHIP &&
		    weft__raft_membership_decode(entry + 1, entry->len_bytes, NULL))
			return misfit(index, "is not a membership that this version knows");
		if (weft__raft_append(raft, entry, entry + 1))
			return weft_set_error(WEFT_ENOMEM, "raft: no memory for the log");
	}
	return 0;
}

int weft__raft_restore(struct raft *raft, const struct raft_write *write)
{
	int rc = write->entries.count ? restore_entries(raft, &write->entries) : 0;

	if (rc)
		return rc;
	if (write->commit_index > raft->log.last_index)
		return misfit(write->commit_index, "was committed, and is missing");
	if (write->term >= raft->term) {
		raft->term = write->term;
		raft->voted_for = write->voted_for;
	}
	if (MAX(raft->term, raft->log.last_index) > 2 * RAFT_NUMBER_MAX)
		return misfit(raft->log.last_index, "has a term or index that could overflow");
	if (raft->log.last_term > raft->term)
		return misfit(raft->log.last_index, "is of a term that had not begun");
	raft->commit_index = MAX(raft->commit_index, write->commit_index);
	raft->disk.issued_index = raft->disk.durable_index = raft->log.last_index;
	return 0;
}

/* Term 1 has no leader and this one entry. Whoever campaigns has it, since nothing else makes it a voter. */
static int found(struct raft *raft, const struct raft_membership *founders)
{
	const struct raft_member *self = weft__raft_membership_find(founders, raft->opts.id);
	int rc;

	if (raft->log.last_index || raft->term > 1 || !self || !self->voter)
		return weft_set_error(WEFT_EINVAL, "raft: only a voter without stored state can found a group");
	weft__raft_set_vote(raft, 1, 0);
	rc = weft__raft_append_membership(raft, founders);
	return rc ? weft_set_error(-rc, "raft: cannot make the founders an entry: %s", weft_error_text(rc)) : 0;
}

int weft__raft_start(struct raft *raft, const struct raft_membership *founders, uint64_t now_ns)
{
	int rc = founders ? found(raft, founders) : 0;

	if (rc)
		return rc;
	raft->now_ns = now_ns;
	raft->started = raft->changed = true;
	weft__raft_restart_timeout(raft);
	if (founders || (raft->voter_count == 1 && weft__raft_is_voter(raft)))
		weft__raft_pre_campaign(raft);
	else
		weft__raft_ask_voters(raft);
	return 0;
}
