/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What holds between any two events, checked in debug builds. No message and no stored log can make any of it false.
 */
#include "raft/core.h"

static void check_log(const struct raft *raft)
{
	const struct raft_log *log = &raft->log;

	WEFT_DASSERT(raft->applied_index <= raft->commit_index);
	WEFT_DASSERT(raft->commit_index <= log->last_index);
	WEFT_DASSERT(raft->following.agreed_index <= log->last_index);
	/* Only committed entries are compacted. */
	WEFT_DASSERT(log->base_index <= raft->commit_index);
	WEFT_DASSERT(raft->snapshot.index <= raft->commit_index);
	WEFT_DASSERT(log->last_term <= raft->term);
	WEFT_DASSERT(raft->disk.durable_index <= raft->disk.issued_index);
	WEFT_DASSERT(raft->disk.issued_index <= log->last_index);
	WEFT_DASSERT(raft->disk.written <= raft->disk.issued);
}

static void check_leader(const struct raft *raft)
{
	WEFT_DASSERT(raft->leader == raft->opts.id);
	WEFT_DASSERT(weft__raft_vote_is_durable(raft));
	WEFT_DASSERT(raft->log.last_term == raft->term);
	WEFT_DASSERT(raft->leading.first_index <= raft->log.last_index);
	for (const struct raft_peer *peer = raft->peers; peer < raft->peers + raft->peer_count; peer++) {
		WEFT_DASSERT(peer->match_index <= raft->log.last_index);
		WEFT_DASSERT(peer->next_index >= 1 && peer->next_index <= raft->log.last_index + 1);
		/* An acknowledgement of compacted entries does not move next_index. */
		WEFT_DASSERT(peer == raft->self || peer->match_index < peer->next_index ||
			     peer->match_index < raft->log.base_index);
	}
}

void weft__raft_check_invariants(const struct raft *raft)
{
	check_log(raft);
	if (raft->state == RAFT_CANDIDATE || raft->state == RAFT_LEADER)
		WEFT_DASSERT(raft->voted_for == raft->opts.id);
	if (raft->state == RAFT_LEADER)
		check_leader(raft);
}
