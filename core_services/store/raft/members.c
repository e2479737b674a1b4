/* SPDX-License-Identifier: Apache-2.0 */
/* Who is in the group: the latest membership in the log counts, committed or not, and changes by one voter (4.1). */
#include "raft/core.h"

#include <string.h>

static struct raft_peer *find(const struct raft_peer *peers, unsigned int count, uint64_t id)
{
	for (unsigned int i = 0; i < count; i++)
		if (peers[i].id == id)
			return (struct raft_peer *)&peers[i];
	return NULL;
}

struct raft_peer *weft__raft_peer(const struct raft *raft, uint64_t id)
{
	return find(raft->peers, raft->peer_count, id);
}

static void add_peers(struct raft *raft, bool voters, const struct raft_peer *known, unsigned int known_count)
{
	struct raft_peer fresh = {
		.ask = raft->state == RAFT_LEADER,
		.next_index = raft->log.last_index + 1,
		.held_index = raft->log.last_index,
		.heard_ns = raft->now_ns,
	};

	for (unsigned int i = 0; i < raft->membership.count; i++) {
		const struct raft_member *member = &raft->membership.members[i];
		const struct raft_peer *old = find(known, known_count, member->id);
		struct raft_peer *peer;

		if (member->voter != voters)
			continue;
		peer = &raft->peers[raft->peer_count++];
		*peer = old ? *old : fresh;
		peer->id = member->id;
		peer->voter = member->voter;
		peer->priority = member->priority;
	}
}

static void make_peers(struct raft *raft)
{
	struct raft_peer known[RAFT_MEMBERS_MAX] = {0};
	unsigned int known_count = raft->peer_count;

	memcpy(known, raft->peers, known_count * sizeof(*known));
	raft->peer_count = 0;
	add_peers(raft, true, known, known_count);
	raft->voter_count = raft->peer_count;
	add_peers(raft, false, known, known_count);
	raft->self = weft__raft_peer(raft, raft->opts.id);
	for (unsigned int i = 0; i < known_count; i++) /* a lease outlasts its member's removal */
		if (known[i].read_ns > raft->leading.forgotten_ns && !weft__raft_peer(raft, known[i].id))
			raft->leading.forgotten_ns = known[i].read_ns;
}

void weft__raft_reset_peers(struct raft *raft)
{
	raft->peer_count = 0;
	make_peers(raft);
}

/* The entry was checked before it was appended. */
void weft__raft_adopt_membership(struct raft *raft, uint64_t index)
{
	const struct raft_entry *entry = weft__raft_log_entry(&raft->log, index);

	weft__raft_membership_decode(entry + 1, entry->len_bytes, &raft->membership);
	raft->membership_index = index;
	raft->was_voter = weft__raft_is_voter(raft);
	raft->changed = true;
	make_peers(raft);
}

/* The latest has left the log. The one before it is committed, or there would have been no later one. */
void weft__raft_recall_membership(struct raft *raft)
{
	bool installing = raft->applied_index < raft->snapshot.index;
	uint64_t floor = MAX(raft->applied_index, raft->snapshot.index), index = raft->log.last_index;

	while (index > floor && weft__raft_log_entry(&raft->log, index)->type != RAFT_ENTRY_MEMBERSHIP)
		index--;
	if (index > floor) {
		weft__raft_adopt_membership(raft, index);
	} else {
		weft__raft_membership_copy(&raft->membership,
					   installing ? &raft->snapshot.membership : &raft->applied_membership);
		raft->membership_index = floor;
		raft->changed = true;
		make_peers(raft);
	}
	raft->was_voter = false;
}

int weft__raft_append_membership(struct raft *raft, const struct raft_membership *membership)
{
	struct raft_entry head = {.term = raft->term, .type = RAFT_ENTRY_MEMBERSHIP};
	unsigned int voters = 0;

	for (unsigned int i = 0; i < membership->count; i++)
		voters += membership->members[i].voter;
	head.len_bytes = weft__raft_membership_encode(membership, raft->out.membership);
	if (!voters || weft__raft_membership_decode(raft->out.membership, head.len_bytes, NULL))
		return -WEFT_EINVAL;
	return weft__raft_append(raft, &head, raft->out.membership);
}

/*
 * An earlier leader may have begun another change, whose majorities need not meet this one's. A committed entry of this term
 * shuts it out (Ongaro, "bug in single-server membership changes", raft-dev, 2015).
 */
bool weft__raft_may_change(const struct raft *raft)
{
	if (raft->state != RAFT_LEADER || raft->leading.transferee)
		return false;
	return weft__raft_is_established(raft) && raft->membership_index <= raft->commit_index;
}

static int edit(struct raft_membership *membership, uint64_t id, const struct raft_member *member)
{
	const struct raft_member *old = weft__raft_membership_find(membership, id);
	struct raft_member *members = membership->members;
	size_t at = old ? (size_t)(old - members) : membership->count;

	if (!member && !old)
		return -WEFT_ENOENT;
	if (at == RAFT_MEMBERS_MAX)
		return -WEFT_ENOSPC;
	if (member) {
		members[at] = *member;
		membership->count += !old;
	} else {
		memmove(&members[at], &members[at + 1], (--membership->count - at) * sizeof(*members));
	}
	return 0;
}

/* Without a member it is a removal. */
int weft__raft_change(struct raft *raft, uint64_t id, const struct raft_member *member)
{
	struct raft_membership next;
	int rc;

	if (!weft__raft_may_change(raft))
		return raft->state == RAFT_LEADER ? -WEFT_EBUSY : -WEFT_EPERM;
	weft__raft_membership_copy(&next, &raft->membership);
	rc = edit(&next, id, member);
	if (rc)
		return rc;
	weft__raft_wake(raft);
	return weft__raft_append_membership(raft, &next);
}

/* Learners are in no quorum, so any number of them can be added at once. */
int weft__raft_add_learners(struct raft *raft, const struct raft_member *members, uint64_t count)
{
	struct raft_membership next;

	if (!weft__raft_may_change(raft))
		return raft->state == RAFT_LEADER ? -WEFT_EBUSY : -WEFT_EPERM;
	if (count > RAFT_MEMBERS_MAX - raft->membership.count)
		return -WEFT_ENOSPC;
	weft__raft_membership_copy(&next, &raft->membership);
	for (const struct raft_member *member = members; member < members + count; member++) {
		if (member->voter || weft__raft_membership_find(&next, member->id))
			return -WEFT_EINVAL;
		next.members[next.count++] = *member;
	}
	weft__raft_wake(raft);
	return weft__raft_append_membership(raft, &next);
}
