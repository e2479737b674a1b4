/* SPDX-License-Identifier: Apache-2.0 */
/* The runner's invariants on admission, leases and mirrors. Raft's own are in raft/invariants.c. */
#include "runner/runner.h"

#include <weft/assert.h>

static void assert_admission(const struct replica *replica)
{
	WEFT_ASSERT(replica->raft_opts.group && replica->raft_opts.id == replica->self.id);
	WEFT_ASSERT(!replica->opts.group || !replica->opts.founders);
	/* A possible clone must neither vote nor serve. */
	WEFT_ASSERT(replica->clone.state == CLONE_NONE || (replica->peers.is_offline && !replica->current));
	WEFT_LIST_FOR_EACH(at, &replica->peers.all)
		WEFT_ASSERT(!PEER_OF(at)->hindrance == (PEER_OF(at)->refusal == REFUSAL_NONE));
}

static void assert_lease(const struct replica *replica)
{
	const struct member_lease *lease = &replica->lease;

	/* A lease counts from the request, since the reply may be delayed for any time. */
	WEFT_ASSERT(lease->end_ns <= lease->sent_ns + weft__member_lease_ns(replica, RAFT_ELECTION_MAX_MS * RUNNER_MS));
	if (!replica->current)
		return;
	WEFT_ASSERT(replica->status_ns < weft__replica_lease_end_ns(replica));
	WEFT_ASSERT(!lease->flush_ns && !replica->doubt_ticket);
}

static void assert_mirror(const struct replica *replica)
{
	WEFT_ASSERT(replica->mirroring.protocol);
	if (!replica->mirroring.is_mirror)
		return;
	WEFT_ASSERT(replica->status.state != RAFT_LEADER);
	WEFT_ASSERT(replica->opts.role == WEFT_MEMBER_AUTO || replica->opts.role == WEFT_MEMBER_MIRROR);
	WEFT_ASSERT(!replica->current || replica->state_index >= replica->status.applied_index);
}

void weft__replica_assert_invariants(const struct replica *replica)
{
	assert_admission(replica);
	assert_lease(replica);
	assert_mirror(replica);
}

void weft__replica_assert_change(const struct replica *replica, const struct roles_change *change)
{
	const struct raft_membership *membership = weft__raft_membership(replica->raft);
	const struct raft_member *previous = weft__roles_named(membership, change->member.name);

	WEFT_ASSERT(weft__replica_leads(replica) && change->refusal == REFUSAL_NONE);
	/* A new member has no log, so it enters without a vote, and under a name that is free or that it takes over. */
	if (!weft__raft_membership_find(membership, change->member.id))
		WEFT_ASSERT(!change->removes && !change->member.voter &&
			    change->replaces == (previous ? previous->id : 0));
}
