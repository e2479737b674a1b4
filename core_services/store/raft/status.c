/* SPDX-License-Identifier: Apache-2.0 */
/* What can be asked of a member without changing it. */
#include "raft/core.h"

static bool sends_snapshot(const struct raft *raft)
{
	for (const struct raft_peer *peer = raft->peers; peer < raft->peers + raft->peer_count; peer++)
		if (peer->mode == RAFT_MODE_SNAPSHOT && weft__raft_is_recovering(raft, peer))
			return weft__raft_snapshot_reaches_log(raft);
	return false;
}

void weft__raft_status(const struct raft *raft, struct raft_status *out)
{
	bool leads = raft->state == RAFT_LEADER;

	*out = (struct raft_status){
		.state = raft->state,
		.term = raft->term,
		.leader = raft->leader,
		.leader_commit_index = MAX(raft->leader_commit_index, raft->commit_index),
		.last_index = raft->log.last_index,
		.durable_index = raft->disk.durable_index,
		.commit_index = raft->commit_index,
		.applied_index = raft->applied_index,
		.snapshot_index = raft->snapshot.index,
		.quiet = raft->quiet,
		.transferring = leads && raft->leading.transferee,
		.sending_snapshot = leads && sends_snapshot(raft),
		.snapshot_is_logged = raft->disk.written >= raft->disk.snapshot_write,
		.may_change = weft__raft_may_change(raft),
	};
}

static bool is_stalled(const struct raft *raft, const struct raft_peer *peer)
{
	if (peer->full)
		return true;
	return peer->mode == RAFT_MODE_SNAPSHOT && (peer->sending.stored_bytes < peer->sending.goal_bytes ||
						    peer->sending.waited_beats > raft->timeout_beats);
}

bool weft__raft_progress(const struct raft *raft, uint64_t id, struct raft_progress *out)
{
	const struct raft_peer *peer = weft__raft_peer(raft, id);

	if (raft->state != RAFT_LEADER || !peer)
		return false;
	*out = (struct raft_progress){
		.match_index = peer->match_index,
		.heard_ns = peer->heard_ns,
		.read_ns = peer->read_ns,
		.snapshot_sent_bytes = peer->mode == RAFT_MODE_SNAPSHOT ? peer->sending.sent_bytes : 0,
		.answers = weft__raft_answers(raft, peer),
		.caught_up = peer->match_index >= raft->leading.goal_index && peer->mode != RAFT_MODE_SNAPSHOT,
		.stalled = is_stalled(raft, peer),
		.in_snapshot = peer->mode == RAFT_MODE_SNAPSHOT,
		.trouble = peer->trouble,
		.is_starting = peer->is_starting,
	};
	if (peer == raft->self) {
		out->match_index = raft->disk.durable_index;
		out->heard_ns = raft->now_ns;
		out->trouble = raft->trouble;
		out->is_starting = raft->is_starting;
	}
	return true;
}

const struct raft_membership *weft__raft_membership(const struct raft *raft)
{
	return &raft->membership;
}

const struct raft_log *weft__raft_entries(const struct raft *raft)
{
	return &raft->log;
}

void weft__raft_applied(const struct raft *raft, struct raft_snapshot *out)
{
	out->index = raft->applied_index;
	out->term = raft->applied_term;
	out->len_bytes = 0;
	weft__raft_membership_copy(&out->membership, &raft->applied_membership);
}
