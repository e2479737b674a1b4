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

struct cluster_roster {
	const struct raft_membership *membership;
	struct raft_progress progress[RAFT_MEMBERS_MAX]; /* in its order */
	uint64_t leader, now_ns;
	unsigned int voters_wanted;
	uint64_t replace_ns;
};

struct roles_change {
	struct raft_member member;
	bool removes;
	const char *why; /* for the log, behind the member's name */
};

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
/* The next promotion or demotion; false: all is as it should be, or can be. */
bool weft__roles_balance(const struct cluster_roster *roster, struct roles_change *out);

#endif
