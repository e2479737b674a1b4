/* SPDX-License-Identifier: Apache-2.0 */
/* Pre-votes (9.6) and votes (3.4, 3.6). A refusal is silence: the candidate asks again, and could do nothing else with it. */
#include "raft/core.h"

static void enter_term(struct raft *raft, uint64_t term, uint64_t voted_for)
{
	weft__raft_set_vote(raft, term, voted_for);
	raft->following = (struct raft_following){0};
	raft->election.leaderless_terms++;
	raft->changed = true;
	/* The next leader's has other bytes. */
	weft__raft_discard_snapshot(raft);
}

static void enter_state(struct raft *raft, enum raft_state state)
{
	raft->changed |= raft->state != state || raft->leader;
	raft->state = state;
	raft->leader = 0;
	raft->quiet = false;
	raft->election.alarm_ns = raft->election.forget_ns = RAFT_NEVER;
	raft->election.yields = raft->election.has_yielded = false;
	weft__raft_restart_timeout(raft);
	weft__raft_reset_peers(raft);
	weft__raft_retry_reads(raft);
}

void weft__raft_become_follower(struct raft *raft, uint64_t term)
{
	if (term > raft->term)
		enter_term(raft, term, 0);
	enter_state(raft, RAFT_FOLLOWER);
}

/* One whose removal is not committed may have the only log that can win (4.2.2). */
bool weft__raft_may_campaign(const struct raft *raft)
{
	return weft__raft_is_voter(raft) || (raft->was_voter && raft->membership_index > raft->commit_index);
}

void weft__raft_pre_campaign(struct raft *raft)
{
	enter_state(raft, RAFT_PRE_CANDIDATE);
	weft__raft_ask_voters(raft);
	weft__raft_count_votes(raft);
}

void weft__raft_campaign(struct raft *raft)
{
	enter_term(raft, raft->term + 1, raft->opts.id);
	enter_state(raft, RAFT_CANDIDATE);
	weft__raft_ask_voters(raft);
}

void weft__raft_count_votes(struct raft *raft)
{
	unsigned int votes = weft__raft_is_voter(raft);

	for (unsigned int i = 0; i < raft->voter_count; i++)
		votes += raft->peers[i].granted;
	if (votes < weft__raft_quorum(raft))
		return;
	if (raft->state == RAFT_PRE_CANDIDATE && !raft->election.yields)
		weft__raft_campaign(raft);
	else if (raft->state == RAFT_CANDIDATE && weft__raft_vote_is_durable(raft))
		weft__raft_become_leader(raft);
}

void weft__raft_on_grant(struct raft *raft, const struct raft_head *head)
{
	struct raft_peer *peer = weft__raft_peer(raft, head->from);

	if (!peer)
		return;
	peer->granted = true;
	weft__raft_count_votes(raft);
}

static bool is_up_to_date(const struct raft *raft, const struct raft_head *head)
{
	if (head->log_term != raft->log.last_term)
		return head->log_term > raft->log.last_term;
	return head->index >= raft->log.last_index;
}

/* Two that grant each other a pre-vote would split the vote, so one waits a heartbeat. Once: the other may be deaf. */
static void yield_to(struct raft *raft, const struct raft_head *rival)
{
	bool same_log = rival->log_term == raft->log.last_term && rival->index == raft->log.last_index;

	if (raft->election.has_yielded || (same_log && rival->from > raft->opts.id))
		return;
	raft->election.yields = raft->election.has_yielded = true;
	raft->election.alarm_ns = raft->now_ns + raft->opts.heartbeat_ns;
}

void weft__raft_on_pre_vote(struct raft *raft, const struct raft_head *head)
{
	weft__raft_on_wake(raft, head->from);
	if (head->term <= raft->term) {
		weft__raft_post(raft, RAFT_MSG_NEWER_TERM, head->from);
	} else if (!raft->leader && is_up_to_date(raft, head)) {
		weft__raft_post(raft, RAFT_MSG_PRE_VOTE_GRANT, head->from)->term = head->term;
		if (raft->state == RAFT_PRE_CANDIDATE)
			yield_to(raft, head);
	}
}

/* Whether either of us is a voter is for the candidate to know, whose membership may be newer (4.1). */
void weft__raft_on_vote(struct raft *raft, const struct raft_head *head)
{
	if (!raft->voted_for && !raft->leader && is_up_to_date(raft, head)) {
		weft__raft_set_vote(raft, raft->term, head->from);
		enter_state(raft, RAFT_FOLLOWER);
	}
	if (raft->voted_for == head->from)
		raft->following.owes_vote = true;
}

bool weft__raft_next_vote(struct raft *raft, struct raft_action *action)
{
	if (!raft->following.owes_vote || !weft__raft_vote_is_durable(raft))
		return false;
	raft->following.owes_vote = false;
	weft__raft_send(raft, action, RAFT_MSG_VOTE_GRANT, raft->voted_for);
	return true;
}

/*
 * A candidate waits for its disk. Else it could crash, stand for the same term again with less of a log, and win with the votes
 * that were meant for the longer one.
 */
bool weft__raft_next_request(struct raft *raft, struct raft_peer *peer, struct raft_action *action)
{
	bool pre = raft->state == RAFT_PRE_CANDIDATE;
	struct raft_head *head;

	if (!peer->ask || (raft->state == RAFT_CANDIDATE && !weft__raft_vote_is_durable(raft)))
		return false;
	peer->ask = false;
	if (raft->state == RAFT_FOLLOWER) {
		weft__raft_send(raft, action, RAFT_MSG_WAKE, peer->id);
		return true;
	}
	head = weft__raft_send(raft, action, pre ? RAFT_MSG_PRE_VOTE : RAFT_MSG_VOTE, peer->id);
	head->term += pre;
	head->index = raft->log.last_index;
	head->log_term = raft->log.last_term;
	return true;
}
