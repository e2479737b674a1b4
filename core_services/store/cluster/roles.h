/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Who is a member and who votes: the leader's next change of membership, as a pure function of what it knows. One change at a
 * time, and none after which those who answer would be no majority.
 */
#ifndef WEFT_CLUSTER_ROLES_H
#define WEFT_CLUSTER_ROLES_H

#include "raft/raft.h"

#define ROLES_VOTERS_MAX 7

/* The numbers are those of weft_member_role. */
enum role { ROLE_AUTO, ROLE_VOTER, ROLE_LEARNER, ROLE_CLIENT };

/* raft_member.flags: the role that it asks for, the one that an operator has given it, and whether it has no disk. */
#define ROLE_ASKED_MASK 0x3u
#define ROLE_GIVEN_SHIFT 2
#define ROLE_GIVEN_MASK 0xcu
#define ROLE_DISKLESS 0x10u
/*
 * Members of feature level 0 do not announce these, and as leaders do not record them: the member's feature level, whether it asks
 * to be a mirror, and a hash of its zone. A downgraded member finds its record wrong and has it corrected, like a changed address.
 */
#define ROLE_LEVEL_SHIFT 5
#define ROLE_LEVEL_MASK 0x60u
#define ROLE_MIRROR 0x80u
#define ROLE_ZONE_MASK 0xff00u
#define ROLE_LEVEL_1_MASK (ROLE_LEVEL_MASK | ROLE_MIRROR | ROLE_ZONE_MASK)

#define FEATURE_LEVEL_MIRRORS 1u /* and the overlay */
#define FEATURE_LEVEL_RESERVE 2u /* commands that may exceed the quota */
#define FEATURE_LEVEL_GAPS 2u    /* a history that skips revisions */
#define FEATURE_LEVEL FEATURE_LEVEL_RESERVE

struct cluster_roster {
	const struct raft_membership *membership;
	struct raft_progress progress[RAFT_MEMBERS_MAX]; /* in its order */
	bool is_limited[RAFT_MEMBERS_MAX];               /* by access rules, which nobody would apply to it if it led */
	uint64_t leader, now_ns;
	unsigned int voters_wanted;
	unsigned int level_needed; /* by a voter, for the features that are in use */
	bool level_may_rise;       /* a new leader has yet to hear which those are */
	uint64_t replace_ns;
	/* A vote brings the CA's key. So a dead voter keeps its place, and a member's own role and priority get it no vote. */
	bool guards_votes;
};

/* Why a member is not admitted. These numbers are on the wire. */
enum refusal { REFUSAL_NONE, REFUSAL_REMOVED, REFUSAL_CLONE, REFUSAL_ID_TAKEN, REFUSAL_NAME_TAKEN, REFUSAL_FULL };

struct roles_change {
	struct raft_member member;
	bool removes;
	const char *why; /* for the log, behind the member's name */
	enum refusal refusal;
	uint64_t replaces; /* the id that the member had with its previous disk, or 0 */
};

static inline unsigned int weft__level_of(const struct raft_member *member)
{
	return (member->flags & ROLE_LEVEL_MASK) >> ROLE_LEVEL_SHIFT;
}

/* The cluster's feature level: the lowest among its voters, since any of them may lead. */
unsigned int weft__roles_level(const struct raft_membership *membership);
/* Whether a newcomer of that name, with that weft_member_opts.mirror_threshold, is to be a mirror. */
bool weft__roles_is_mirror(const struct raft_membership *membership, const char *name, unsigned int threshold);
/* The role that counts. */
enum role weft__role_of(const struct raft_member *member);
/* NULL: there is none of that name. */
const struct raft_member *weft__roles_named(const struct raft_membership *membership, const char *name);
/* Whether the record has all that a member says of itself. */
bool weft__roles_match(const struct raft_member *record, const struct raft_member *said);
/* Whether a majority would answer if that member had no vote. */
bool weft__roles_can_spare(const struct cluster_roster *roster, const struct raft_member *member);

/* The next step for one who wants to be a member as `said`. false: none is needed, or, with out->why, none is possible. */
bool weft__roles_admit(const struct cluster_roster *roster, const struct raft_member *said, struct roles_change *out);
/*
 * `change` removes a member that is back as `said` with a new disk. If the host has a role to keep, this makes it a replacement
 * instead. A guarded voter is given the role voter, which reserves its vote while it catches up.
 */
void weft__roles_inherit(const struct cluster_roster *roster, const struct raft_member *said,
			 struct roles_change *change);
/* Whether its role, disk, version and, if it is in the membership, its grants allow a vote. */
bool weft__roles_may_vote(const struct cluster_roster *roster, const struct raft_member *member);
/* Whether too few members that may vote are left, so that a mirror should join them. */
bool weft__roles_lack_voters(const struct cluster_roster *roster);
/* The next promotion or demotion, or removal of one that asks to be a mirror; false: all is as it should be, or can be. */
bool weft__roles_balance(const struct cluster_roster *roster, struct roles_change *out);

#endif
