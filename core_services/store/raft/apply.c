/* SPDX-License-Identifier: Apache-2.0 */
/* Committed entries go to the state machine, and some time later out of memory. */
#include "raft/core.h"

#define DROPS_AT_ONCE 8 /* blocks: giving back hundreds of MiB in one call would cost heartbeats */

bool weft__raft_next_install(struct raft *raft, struct raft_action *action)
{
	if (raft->applied_index >= raft->snapshot.index)
		return false;
	raft->applied_index = raft->snapshot.index;
	raft->applied_term = raft->snapshot.term;
	weft__raft_membership_copy(&raft->applied_membership, &raft->snapshot.membership);
	*action = (struct raft_action){.type = RAFT_INSTALL, .snapshot = &raft->snapshot};
	return true;
}

/* Without the entries that come while a snapshot is taken, sent and loaded, its receiver would need the next at once. */
static bool is_needed_for_recovery(const struct raft *raft, uint64_t index)
{
	if (raft->state != RAFT_LEADER)
		return false;
	for (const struct raft_peer *peer = raft->peers; peer < raft->peers + raft->peer_count; peer++)
		if (weft__raft_is_recovering(raft, peer) &&
		    index > (peer->mode == RAFT_MODE_SNAPSHOT ? raft->snapshot.index : peer->held_index))
			return true;
	return false;
}

static bool may_drop_oldest(const struct raft *raft)
{
	const struct raft_log *log = &raft->log;
	uint64_t index = weft__raft_log_oldest_end(log), left_bytes;

	if (index > MIN(raft->applied_index, raft->disk.durable_index))
		return false;
	left_bytes = weft__raft_log_bytes_after(log, index) - weft__raft_log_bytes_after(log, raft->applied_index);
	if (left_bytes < raft->opts.retain_bytes)
		return false;
	return left_bytes >= raft->opts.recovery_bytes || !is_needed_for_recovery(raft, index);
}

bool weft__raft_drop_entries(struct raft *raft, uint64_t index)
{
	if (index > MIN(raft->applied_index, raft->disk.durable_index))
		return false;
	weft__raft_log_drop_through(&raft->log, index);
	return true;
}

/* A membership is only ever the first of a run, which is never put back. */
static void note_membership(struct raft *raft, struct raft_entries *run)
{
	const struct raft_entry *entry = run->data;
	uint32_t count = 0;

	if (entry->type == RAFT_ENTRY_MEMBERSHIP)
		weft__raft_membership_decode(entry + 1, entry->len_bytes, &raft->applied_membership);
	do
		entry = weft__raft_entry_next(entry);
	while (++count < run->count && entry->type != RAFT_ENTRY_MEMBERSHIP);
	run->count = count;
	run->len_bytes = (size_t)((const char *)entry - (const char *)run->data);
}

void weft__raft_put_back(struct raft *raft, uint32_t count)
{
	WEFT_DASSERT(count <= raft->applied_index - raft->log.base_index);
	raft->applied_index -= count;
	raft->applied_term = weft__raft_log_term(&raft->log, raft->applied_index);
}

bool weft__raft_next_apply(struct raft *raft, struct raft_action *action)
{
	struct raft_entries run;

	for (unsigned int i = 0; i < DROPS_AT_ONCE && may_drop_oldest(raft); i++)
		weft__raft_log_drop_oldest(&raft->log);
	if (raft->applied_index >= raft->commit_index)
		return false;
	run = weft__raft_log_run(&raft->log, raft->applied_index + 1, raft->commit_index, raft->opts.batch_bytes);
	if (raft->membership_index > raft->applied_index)
		note_membership(raft, &run);
	raft->applied_index += run.count;
	WEFT_DASSERT(raft->applied_index <= raft->commit_index);
	raft->applied_term = weft__raft_log_term(&raft->log, raft->applied_index);
	*action = (struct raft_action){.type = RAFT_APPLY, .entries = run};
	return true;
}
