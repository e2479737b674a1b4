/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Members before 0.2.0 can read neither the revision jump of a restore (state/jump.h) nor a history that spans it. So when one wants
 * to join, the cluster compacts that history and drops those entries. The member then gets a snapshot of format 1.
 */
#include "runner/runner.h"
#include "state/jump.h"
#include "wire/command.pb-c.h"

#define SETTLE_NS (1000 * RUNNER_MS) /* for the others to do the same: any of them may become a mirror's parent */

void weft__gap_track(struct replica *replica)
{
	bool is_open = weft__jump_gap_end(replica->state) != 0;

	if (replica->gap.is_open && !is_open)
		replica->gap.closed_index = replica->state_index;
	replica->gap.is_open = is_open;
}

void weft__gap_review(struct replica *replica, uint64_t now_ns)
{
	struct revision_gap *gap = &replica->gap;

	weft__gap_track(replica);
	if (!gap->closed_index)
		return;
	weft__mirror_drop_entries(replica->mirroring.protocol, gap->closed_index);
	if (replica->mirroring.is_mirror || weft__raft_drop_entries(replica->raft, gap->closed_index))
		*gap = (struct revision_gap){.is_open = gap->is_open, .admit_ns = now_ns + SETTLE_NS};
}

static void on_compacted(int status, const void *data, size_t len_bytes, void *user)
{
	(void)status, (void)data, (void)len_bytes;
	((struct revision_gap *)user)->is_compacting = false;
}

static void compact(struct replica *replica, const char *name)
{
	Pb__Command command = PB__COMMAND__INIT;
	uint8_t packed[16];

	command.what_case = PB__COMMAND__WHAT_COMPACT;
	command.compact = weft__jump_gap_end(replica->state);
	if (weft__replica_propose(replica, packed, pb__command__pack(&command, packed), on_compacted, &replica->gap) <
	    0)
		return; /* the member asks again */
	replica->gap.is_compacting = true;
	weft_log(WEFT_LOG_WARN, "member",
		 "compacting the history from before the restore or recovery, because %s is too old to read it", name);
}

bool weft__gap_delays(struct replica *replica, const char *name, uint16_t flags)
{
	const struct revision_gap *gap = &replica->gap;

	if (!replica->raft || weft__level_of(&(struct raft_member){.flags = flags}) >= FEATURE_LEVEL_GAPS)
		return false;
	weft__gap_track(replica);
	if (gap->is_open && !gap->is_compacting && replica->current)
		compact(replica, name);
	return gap->is_open || gap->closed_index || weft_worker_now(replica->worker) < gap->admit_ns;
}
