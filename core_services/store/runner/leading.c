/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What a leader does by itself: lets in who asks, and keeps the wanted number of voters (cluster/roles.h).
 */
#include "runner/ca_guard.h"
#include "runner/runner.h"

#include <inttypes.h>
#include <string.h>

/* If the rules limit the leader too, they may limit every host, and some must vote. */
static bool is_limited(const struct replica *replica, const char *name)
{
	return weft__front_limits_member(replica->front, name) &&
	       !weft__front_limits_member(replica->front, replica->self.name);
}

bool weft__replica_is_voter(const struct replica *replica, const char *name)
{
	const struct raft_membership *membership = weft__replica_membership(replica);
	const struct raft_member *member = membership ? weft__roles_named(membership, name ?: replica->self.name)
						      : NULL;

	return member && member->voter;
}

void weft__leading_roster(const struct replica *replica, struct cluster_roster *out)
{
	out->membership = weft__raft_membership(replica->raft);
	out->leader = replica->self.id;
	out->now_ns = weft_worker_now(replica->worker);
	out->voters_wanted = replica->opts.policy.voters;
	out->level_needed = weft__mirror_count(replica->mirroring.protocol) ? FEATURE_LEVEL_MIRRORS : 0;
	out->level_may_rise = !weft__mirror_knows_all(replica->mirroring.protocol, out->now_ns);
	out->replace_ns = replica->opts.policy.replace_ns;
	for (unsigned int i = 0; i < RAFT_MEMBERS_MAX; i++)
		out->is_limited[i] = i < out->membership->count &&
				     is_limited(replica, out->membership->members[i].name);
	for (unsigned int i = 0; i < out->membership->count; i++)
		if (!weft__raft_progress(replica->raft, out->membership->members[i].id, &out->progress[i]))
			out->progress[i] = (struct raft_progress){.heard_ns = out->now_ns};
	out->guards_votes = weft__ca_guard_is_on(replica);
}

void weft__leading_change(struct replica *replica, const struct roles_change *change)
{
	const struct raft_member *member = &change->member;
	struct raft_event event = {change->removes ? RAFT_REMOVE_MEMBER : RAFT_SET_MEMBER, member->id, .member = member,
				   .number = change->replaces};

	weft__replica_assert_change(replica, change);
	if (weft__replica_step(replica, &event) < 0)
		return; /* it is asked for again */
	replica->status.may_change = false;
	weft_log(WEFT_LOG_INFO, "member", "%s (%016" PRIx64 ") %s", member->name, member->id, change->why);
}

static bool admit(struct replica *replica, const struct cluster_roster *roster, const struct raft_member *said,
		  struct roles_change *change)
{
	if (!weft__roles_admit(roster, said, change))
		return false;
	if (!change->removes && !weft__raft_membership_find(roster->membership, said->id))
		weft__roster_restore_role(replica, &change->member);
	return true;
}

static bool consider(struct replica *replica, struct peer *peer, const struct cluster_roster *roster,
		     struct roles_change *change)
{
	if (weft__roles_is_mirror(roster->membership, peer->name, peer->mirror_threshold)) {
		peer->applies = false; /* the answer to its next greeting says so */
		return false;
	}
	if (peer->was_admitted && !weft__raft_membership_find(roster->membership, peer->said.id)) {
		change->why = RUNNER_REMOVED;
		change->refusal = REFUSAL_REMOVED;
	} else if (admit(replica, roster, &peer->said, change)) {
		peer->hindrance = NULL;
		peer->refusal = REFUSAL_NONE;
		return true;
	}
	if (change->why && change->why != peer->hindrance)
		weft_log(WEFT_LOG_WARN, "member", "%s %s", peer->name, change->why);
	peer->hindrance = change->why;
	peer->refusal = change->refusal;
	/* Or else its last greeting would let it in again when it is removed. */
	if (!change->why && weft__raft_membership_find(roster->membership, peer->said.id))
		peer->applies = false;
	return false;
}

/* Once the name is free or has the new id, the heir's next greeting is like anybody's. */
static bool make_way(struct peer *peer, const struct cluster_roster *roster, struct roles_change *change)
{
	const struct namesake *heir = weft__namesakes_heir(peer, roster->now_ns);
	const struct raft_member *old = heir ? weft__roles_named(roster->membership, peer->name) : NULL;
	struct raft_member said;

	if (!old)
		return false;
	said = *old;
	said.id = heir->id;
	said.flags = heir->flags;
	if (!weft__roles_admit(roster, &said, change) || !change->removes)
		return false;
	weft__roles_inherit(roster, &said, change);
	if (change->replaces && (!(old->flags & ROLE_GIVEN_MASK) || peer->returning_voter == old->id))
		peer->returning_voter = said.id;
	return true;
}

/* A returning voter loses the given role with its promotion. If the leader changes before, it keeps that role. */
static void end_reservation(const struct replica *replica, struct raft_member *member)
{
	struct peer *peer = weft__peers_named(&replica->peers, member->name);

	if (peer && peer->returning_voter == member->id && member->voter) {
		member->flags &= (uint16_t)~ROLE_GIVEN_MASK;
		peer->returning_voter = 0;
	}
}

/* Moves the most suitable mirror into Raft's list, where it is promoted like any learner. */
static bool recruit_mirror(struct replica *replica, const struct cluster_roster *roster, struct roles_change *change)
{
	const struct mirror_record *record, *best = NULL;

	if (!roster->level_needed || !weft__roles_lack_voters(roster))
		return false;
	for (unsigned int i = 0; (record = weft__mirror_record(replica->mirroring.protocol, i)); i++)
		if (record->state == MIRROR_CURRENT && !mirror_record_is_silent(record, roster->now_ns) &&
		    weft__roles_may_vote(roster, &record->member) && !is_limited(replica, record->member.name) &&
		    !weft__roles_named(roster->membership, record->member.name) &&
		    (!best || (!roster->guards_votes && record->member.priority > best->member.priority)))
			best = record;
	return best && admit(replica, roster, &best->member, change);
}

static bool next_change(struct replica *replica, const struct cluster_roster *roster, struct roles_change *change)
{
	if (weft__raft_membership_find(roster->membership, replica->self.id) &&
	    weft__roles_admit(roster, &replica->self, change))
		return true;
	WEFT_LIST_FOR_EACH(at, &replica->peers.all)
		if (make_way(PEER_OF(at), roster, change) ||
		    (PEER_OF(at)->applies && consider(replica, PEER_OF(at), roster, change)))
			return true;
	return weft__roles_balance(roster, change) || recruit_mirror(replica, roster, change);
}

/* Adds all that wait in one change: each change takes a commit, and a crowd would wait for them one after the other. */
static void admit_newcomers(struct replica *replica, struct cluster_roster *roster)
{
	unsigned int before = roster->membership->count;
	struct raft_event event = {.type = RAFT_ADD_LEARNERS};
	struct raft_membership *next;
	struct roles_change change;

	weft__scratch_reset(&replica->scratch);
	next = weft__scratch_take(&replica->scratch, sizeof *next);
	weft__raft_membership_copy(next, roster->membership);
	roster->membership = next;
	WEFT_LIST_FOR_EACH(at, &replica->peers.all) {
		if (!PEER_OF(at)->applies || !consider(replica, PEER_OF(at), roster, &change) ||
		    weft__raft_membership_find(next, change.member.id))
			continue;
		weft__replica_assert_change(replica, &change);
		roster->progress[next->count] = (struct raft_progress){.heard_ns = roster->now_ns};
		next->members[next->count++] = change.member;
	}
	event.member = next->members + before;
	event.number = next->count - before;
	if (!event.number || weft__replica_step(replica, &event) < 0)
		return; /* they ask again */
	replica->status.may_change = false;
	for (unsigned int i = before; i < next->count; i++)
		weft_log(WEFT_LOG_INFO, "member", "%s (%016" PRIx64 ") joins", next->members[i].name,
			 next->members[i].id);
}

void weft__leading_review(struct replica *replica, uint64_t now_ns)
{
	struct roles_change change;
	struct cluster_roster roster;

	WEFT_LIST_FOR_EACH(at, &replica->peers.all)
		if (!weft__replica_leads(replica) || now_ns > PEER_OF(at)->greeted_ns + RUNNER_APPLIES_NS)
			PEER_OF(at)->applies = false;
	if (!replica->status.may_change || replica->peers.is_offline)
		return;
	weft__leading_roster(replica, &roster);
	if (!next_change(replica, &roster, &change))
		return;
	end_reservation(replica, &change.member);
	if (!change.replaces && !weft__raft_membership_find(roster.membership, change.member.id))
		admit_newcomers(replica, &roster);
	if (replica->status.may_change)
		weft__leading_change(replica, &change);
}
