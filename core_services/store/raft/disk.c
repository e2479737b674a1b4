/* SPDX-License-Identifier: Apache-2.0 */
/* What must be remembered: changed in memory at once, written in order, and relied on only when it is durable. */
#include "raft/core.h"

static struct raft_mark *mark_at(struct raft_disk *disk, unsigned int nth)
{
	return &disk->marks[(disk->first_mark + nth) % RAFT_MARKS];
}

void weft__raft_set_vote(struct raft *raft, uint64_t term, uint64_t voted_for)
{
	WEFT_DASSERT(term >= raft->term);
	/* One vote per term. Term 1 has no election: founding resets whatever was stored for it. */
	WEFT_DASSERT(term > raft->term || !raft->voted_for || term == 1);
	raft->term = term;
	raft->voted_for = voted_for;
	raft->disk.vote_write = raft->disk.issued + 1;
}

int weft__raft_append(struct raft *raft, const struct raft_entry *head, const void *payload)
{
	int rc;

	/* Before the start, entries come from the disk. */
	WEFT_DASSERT(!raft->started || (head->term >= raft->log.last_term && head->term <= raft->term));
	WEFT_DASSERT(raft->state != RAFT_LEADER || head->term == raft->term);
	rc = weft__raft_log_append(&raft->log, head, payload);
	if (!rc && head->type == RAFT_ENTRY_MEMBERSHIP)
		weft__raft_adopt_membership(raft, raft->log.last_index);
	return rc;
}

/* What was written behind that index, or is being written, says nothing of the entries that will have those indexes. */
static void disown_after(struct raft_disk *disk, uint64_t index)
{
	disk->issued_index = MIN(disk->issued_index, index);
	disk->durable_index = MIN(disk->durable_index, index);
	for (unsigned int i = 0; i < disk->mark_count; i++)
		mark_at(disk, i)->index = MIN(mark_at(disk, i)->index, index);
}

void weft__raft_truncate(struct raft *raft, uint64_t last_index)
{
	WEFT_DASSERT(raft->state != RAFT_LEADER); /* a leader only appends */
	WEFT_DASSERT(last_index >= raft->commit_index);
	weft__raft_log_truncate(&raft->log, last_index);
	disown_after(&raft->disk, last_index);
	if (raft->membership_index > last_index)
		weft__raft_recall_membership(raft);
}

void weft__raft_set_snapshot(struct raft *raft, const struct raft_snapshot *snapshot)
{
	WEFT_DASSERT(snapshot->index > raft->snapshot.index);
	raft->snapshot.index = snapshot->index;
	raft->snapshot.term = snapshot->term;
	raft->snapshot.len_bytes = snapshot->len_bytes;
	weft__raft_membership_copy(&raft->snapshot.membership, &snapshot->membership);
	raft->disk.owes_snapshot = true;
	raft->disk.snapshot_write = raft->disk.issued + 1;
}

/* The snapshot that was just set takes the place of the whole log. */
void weft__raft_drop_log(struct raft *raft)
{
	WEFT_DASSERT(raft->state != RAFT_LEADER);
	WEFT_DASSERT(raft->snapshot.index > raft->commit_index);
	disown_after(&raft->disk, raft->commit_index);
	weft__raft_log_reset(&raft->log, raft->snapshot.index, raft->snapshot.term);
	raft->commit_index = raft->disk.issued_index = raft->snapshot.index;
	raft->disk.drops_log = true;
	weft__raft_recall_membership(raft);
}

bool weft__raft_disk_is_behind(const struct raft *raft)
{
	return weft__raft_log_bytes_after(&raft->log, raft->disk.durable_index) >= raft->opts.backlog_bytes;
}

bool weft__raft_next_write(struct raft *raft, struct raft_action *action)
{
	struct raft_disk *disk = &raft->disk;
	struct raft_write *write = &action->write;
	bool has_entries = disk->issued_index < raft->log.last_index;

	if (!has_entries && !disk->owes_snapshot && disk->vote_write <= disk->issued)
		return false;
	*action = (struct raft_action){.type = RAFT_WRITE};
	if (disk->owes_snapshot) {
		write->snapshot_index = raft->snapshot.index;
		write->drops_log = disk->drops_log;
		disk->owes_snapshot = disk->drops_log = false;
	} else if (has_entries) {
		write->entries = weft__raft_log_run(&raft->log, disk->issued_index + 1, raft->log.last_index,
						    RAFT_ENTRY_MAX_BYTES);
		disk->issued_index += write->entries.count;
	}
	write->number = ++disk->issued;
	write->term = raft->term;
	write->voted_for = raft->voted_for;
	write->commit_index = MIN(raft->commit_index, disk->issued_index);
	/* With no mark left the last one moves: its entries are then known to be durable a little late. */
	disk->mark_count = MIN(disk->mark_count + 1, RAFT_MARKS);
	*mark_at(disk, disk->mark_count - 1) = (struct raft_mark){write->number, disk->issued_index};
	return true;
}

int weft__raft_on_written(struct raft *raft, uint64_t number)
{
	struct raft_disk *disk = &raft->disk;
	bool vote_was_durable = weft__raft_vote_is_durable(raft);

	if (number > disk->issued)
		return -WEFT_EINVAL;
	disk->written = MAX(disk->written, number);
	for (; disk->mark_count && mark_at(disk, 0)->number <= number; disk->first_mark++, disk->mark_count--)
		disk->durable_index = mark_at(disk, 0)->index;
	if (raft->state == RAFT_LEADER) {
		weft__raft_advance_commit(raft);
	} else if (!vote_was_durable && weft__raft_vote_is_durable(raft) && raft->voted_for && !raft->leader) {
		/* For the others the election begins only now. */
		weft__raft_restart_timeout(raft);
		weft__raft_count_votes(raft);
	}
	return 0;
}
