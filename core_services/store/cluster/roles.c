/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Who is a member and who votes.
 */
#include "cluster/roles.h"

#include <string.h>

/* For so long a member is silent before a namesake gets its place. One without a disk is its own namesake at each start. */
#define VACANT_NS UINT64_C(2000000000)
#define VACANT_DISKLESS_NS UINT64_C(300000000)

#define FOR_EACH_MEMBER(member, of) \
	for (const struct raft_member *member = (of)->members; member < (of)->members + (of)->count; member++)

enum role weft__role_of(const struct raft_member *member)
{
	unsigned int given = (member->flags & ROLE_GIVEN_MASK) >> ROLE_GIVEN_SHIFT;

	return (enum role)(given ? given : member->flags & ROLE_ASKED_MASK);
}

const struct raft_member *weft__roles_named(const struct raft_membership *membership, const char *name)
{
	FOR_EACH_MEMBER(member, membership)
	if (strcmp(member->name, name) == 0)
		return member;
	return NULL;
}

unsigned int weft__roles_level(const struct raft_membership *membership)
{
	unsigned int level = membership->count ? FEATURE_LEVEL : 0;

	FOR_EACH_MEMBER(member, membership)
	if (member->voter && weft__level_of(member) < level)
		level = weft__level_of(member);
	return level;
}

bool weft__roles_is_mirror(const struct raft_membership *membership, const char *name, unsigned int threshold)
{
	return threshold && membership->count >= threshold && !weft__roles_named(membership, name) &&
	       weft__roles_level(membership) >= FEATURE_LEVEL_MIRRORS;
}

bool weft__roles_match(const struct raft_member *record, const struct raft_member *said)
{
	return record->priority == said->priority && !((record->flags ^ said->flags) & ~ROLE_GIVEN_MASK) &&
	       strcmp(record->address, said->address) == 0;
}

static const struct raft_progress *progress_of(const struct cluster_roster *roster, const struct raft_member *member)
{
	return &roster->progress[member - roster->membership->members];
}

static bool is_long_dead(const struct cluster_roster *roster, const struct raft_member *member)
{
	const struct raft_progress *progress = progress_of(roster, member);

	return !progress->answers && roster->now_ns - progress->heard_ns >= roster->replace_ns;
}

/* That it does not answer says too little: at first nobody has answered a new leader. */
static bool has_vacated(const struct cluster_roster *roster, const struct raft_member *member)
{
	uint64_t silence_ns = member->flags & ROLE_DISKLESS ? VACANT_DISKLESS_NS : VACANT_NS;

	return roster->now_ns >= progress_of(roster, member)->heard_ns + silence_ns;
}

/* One that answers and does not keep up, as with a full disk, commits nothing. */
static bool is_working(const struct cluster_roster *roster, const struct raft_member *member)
{
	return progress_of(roster, member)->answers && progress_of(roster, member)->caught_up;
}

bool weft__roles_can_spare(const struct cluster_roster *roster, const struct raft_member *member)
{
	unsigned int voters = 0, working = 0;

	FOR_EACH_MEMBER(other, roster->membership)
	{
		if (!other->voter || other == member)
			continue;
		voters++;
		working += is_working(roster, other);
	}
	return 2 * working > voters;
}

static bool set(const struct raft_member *member, bool voter, const char *why, struct roles_change *out)
{
	*out = (struct roles_change){.member = *member, .why = why};
	out->member.voter = voter;
	return true;
}

static bool drop(const struct raft_member *member, const char *why, struct roles_change *out)
{
	*out = (struct roles_change){.member = *member, .removes = true, .why = why};
	return true;
}

static bool refuse(enum refusal refusal, const char *why, struct roles_change *out)
{
	out->refusal = refusal;
	out->why = why;
	return false;
}

bool weft__roles_admit(const struct cluster_roster *roster, const struct raft_member *said, struct roles_change *out)
{
	const struct raft_member *record = weft__raft_membership_find(roster->membership, said->id);
	const struct raft_member *namesake = weft__roles_named(roster->membership, said->name);

	if (record && record != namesake)
		return refuse(REFUSAL_ID_TAKEN,
			      "has the identity of another member: its directory is a copy; see `weft repair`", out);
	if (record && weft__roles_match(record, said))
		return refuse(REFUSAL_NONE, NULL, out);
	if (record) {
		set(said, record->voter, "has another address, priority or role", out);
		out->member.flags |= record->flags & ROLE_GIVEN_MASK;
		return true;
	}
	if (namesake && progress_of(roster, namesake)->answers)
		return refuse(REFUSAL_NAME_TAKEN, "has the name of a member that still answers: give it another", out);
	if (namesake && (!has_vacated(roster, namesake) || !weft__roles_can_spare(roster, namesake)))
		return refuse(REFUSAL_NONE, NULL, out);
	if (namesake)
		return drop(namesake, "has come back without its memory: its old identity is removed", out);
	if (roster->membership->count < RAFT_MEMBERS_MAX)
		return set(said, false, "joins", out);
	FOR_EACH_MEMBER(member, roster->membership)
	if (!member->voter && is_long_dead(roster, member))
		return drop(member, "is long dead, and removed to make room", out);
	return refuse(REFUSAL_FULL, "finds the cluster full: remove a member", out);
}

void weft__roles_inherit(const struct cluster_roster *roster, const struct raft_member *said,
			 struct roles_change *change)
{
	unsigned int given = change->member.flags & ROLE_GIVEN_MASK;
	uint64_t old_id = change->member.id;

	if (!given && roster->guards_votes && change->member.voter && weft__roles_may_vote(roster, said))
		given = ROLE_VOTER << ROLE_GIVEN_SHIFT;
	if (!given ||
	    weft__level_of(said) < FEATURE_LEVEL_GAPS) /* an older version may have to wait for a compaction */
		return;
	set(said, false, "has come back without its memory, and keeps its role", change);
	change->member.flags |= given;
	change->replaces = old_id;
}

static bool has_reserved_vote(const struct cluster_roster *roster, const struct raft_member *member)
{
	return roster->guards_votes && !member->voter && member->flags & ROLE_GIVEN_MASK &&
	       weft__roles_may_vote(roster, member);
}

struct census {
	unsigned int voters, dead, eligible, reserved;
	const struct raft_member *best;  /* of those who could vote */
	const struct raft_member *worst; /* of those who vote and need not */
};

static bool is_outdated(const struct cluster_roster *roster, const struct raft_member *member)
{
	return weft__level_of(member) < roster->level_needed;
}

/* An operator may give it a vote all the same. */
static bool is_limited(const struct cluster_roster *roster, const struct raft_member *member)
{
	const struct raft_member *record = weft__raft_membership_find(roster->membership, member->id);

	return record && roster->is_limited[record - roster->membership->members] && !(record->flags & ROLE_GIVEN_MASK);
}

bool weft__roles_may_vote(const struct cluster_roster *roster, const struct raft_member *member)
{
	const struct raft_member *leader = weft__raft_membership_find(roster->membership, roster->leader);

	/* A vote without a disk would take durability from a cluster that has it. */
	if (member->flags & ROLE_DISKLESS && !(leader && leader->flags & ROLE_DISKLESS))
		return false;
	return weft__role_of(member) <= ROLE_VOTER && !is_outdated(roster, member) && !is_limited(roster, member);
}

bool weft__roles_lack_voters(const struct cluster_roster *roster)
{
	unsigned int count = 0;

	FOR_EACH_MEMBER(member, roster->membership)
	count += weft__roles_may_vote(roster, member) &&
		 (!is_long_dead(roster, member) || (roster->guards_votes && member->voter) ||
		  has_reserved_vote(roster, member));
	return count < roster->voters_wanted;
}

static bool is_eligible(const struct cluster_roster *roster, const struct raft_member *member)
{
	if (roster->level_may_rise && weft__level_of(member) < FEATURE_LEVEL_MIRRORS)
		return false;
	return is_working(roster, member) && !progress_of(roster, member)->trouble &&
	       weft__roles_may_vote(roster, member);
}

/* Whether it can only fill a vacancy, in the order of joining. */
static bool is_guarded(const struct cluster_roster *roster, const struct raft_member *member)
{
	return roster->guards_votes && !member->voter && !(member->flags & ROLE_GIVEN_MASK);
}

/* The higher, the better its claim to a vote. */
static unsigned int rank(const struct cluster_roster *roster, const struct raft_member *member)
{
	if (weft__role_of(member) > ROLE_VOTER)
		return 0;
	if (is_long_dead(roster, member) || is_outdated(roster, member) || is_limited(roster, member))
		return 1;
	if (is_guarded(roster, member))
		return 2;
	return 2 + ((weft__role_of(member) == ROLE_VOTER) << 10 | is_working(roster, member) << 9 |
		    member->priority << 1 | (member->id == roster->leader));
}

static struct census take_census(const struct cluster_roster *roster)
{
	struct census census = {0};

	FOR_EACH_MEMBER(member, roster->membership)
	{
		census.reserved += has_reserved_vote(roster, member);
		if (member->voter) {
			census.voters++;
			census.dead += is_long_dead(roster, member);
			if (!census.worst || rank(roster, member) < rank(roster, census.worst))
				census.worst = member;
		} else if (is_eligible(roster, member)) {
			census.eligible++;
			if (!census.best || rank(roster, member) > rank(roster, census.best))
				census.best = member;
		}
	}
	return census;
}

/* An even number of voters bears no more failures than one less, so it is only passed through. */
static bool wants_promotion(const struct cluster_roster *roster, const struct census *census)
{
	unsigned int living = census->voters - census->dead;
	unsigned int taken = census->voters + (is_guarded(roster, census->best) ? census->reserved : 0);

	if (weft__role_of(census->worst) > ROLE_VOTER || is_outdated(roster, census->worst) ||
	    is_limited(roster, census->worst))
		return taken <= roster->voters_wanted;
	if (is_guarded(roster, census->best))
		return taken < roster->voters_wanted && (taken % 2 == 0 || census->eligible >= 2);
	if (weft__role_of(census->best) == ROLE_VOTER)
		return living < ROLES_VOTERS_MAX + (weft__role_of(census->worst) == ROLE_AUTO ? 1u : 0u);
	return living < roster->voters_wanted && (census->dead || census->voters % 2 == 0 || census->eligible >= 2);
}

static const char *why_demote(const struct cluster_roster *roster, const struct census *census)
{
	bool too_many = census->voters > roster->voters_wanted;

	if (weft__role_of(census->worst) > ROLE_VOTER)
		return "gives up its vote, as its role says";
	if (census->dead && (too_many || (census->voters % 2 == 0 && !census->reserved)))
		return "is long dead, and loses its vote";
	if (too_many && is_outdated(roster, census->worst))
		return "runs a version without mirrors, and loses its vote";
	if (too_many && is_limited(roster, census->worst))
		return "is limited by the access rules, and loses its vote";
	return too_many && weft__role_of(census->worst) == ROLE_AUTO ? "becomes a learner: there are enough voters"
								     : NULL;
}

bool weft__roles_balance(const struct cluster_roster *roster, struct roles_change *out)
{
	struct census census = take_census(roster);
	const char *why;

	if (!census.worst)
		return false;
	if (census.best && wants_promotion(roster, &census))
		return set(census.best, true, "has caught up, and becomes a voter", out);
	why = why_demote(roster, &census);
	if (why && weft__roles_can_spare(roster, census.worst))
		return set(census.worst, false, why, out);
	FOR_EACH_MEMBER(member, roster->membership)
	if (!member->voter && (member->flags & (ROLE_MIRROR | ROLE_GIVEN_MASK)) == ROLE_MIRROR &&
	    member->id != roster->leader && weft__roles_level(roster->membership) >= FEATURE_LEVEL_MIRRORS)
		return drop(member, "leaves Raft to become a mirror", out);
	return false;
}
