/* SPDX-License-Identifier: Apache-2.0 */
/* What a leader does for the whole group: commit (3.6), heartbeats, check-quorum (6.2), and falling quiet. */
#include "raft/core.h"

#define NOTICE_NS 500000    /* for which news of a commit waits for an append to ride on */
#define PATIENCE_TIMEOUTS 2 /* as long as the most patient follower waits for a leader */

void weft__raft_become_leader(struct raft *raft)
{
	struct raft_entry noop = {.term = raft->term, .type = RAFT_ENTRY_NOOP};
	uint64_t first_index = raft->log.last_index + 1;

	WEFT_DASSERT(raft->state == RAFT_CANDIDATE);
	raft->state = RAFT_LEADER;
	raft->leader = raft->opts.id;
	raft->changed = true;
	raft->election.leaderless_terms = 0;
	raft->leading = (struct raft_leading){
		.first_index = first_index,
		.beat_ns = raft->now_ns + raft->opts.heartbeat_ns,
		.notice_ns = RAFT_NEVER,
		.widen_ns = RAFT_NEVER,
		.goal_index = first_index,
		.next_goal_index = first_index,
		.longest_used_ns = raft->now_ns,
	};
	weft__raft_reset_peers(raft);
	/* Most have what we have, and are spared the round trip of a probe. */
	for (unsigned int i = 0; i < raft->peer_count; i++)
		raft->peers[i].mode = RAFT_MODE_PIPELINE;
	if (weft__raft_append(raft, &noop, NULL))
		weft__raft_become_follower(raft, raft->term);
}

/* The highest index that a majority has on its disks, with or without the leader's (10.2.1). */
static uint64_t majority_index(const struct raft *raft)
{
	uint64_t best = raft->commit_index;

	for (unsigned int i = 0; i < raft->voter_count; i++) {
		uint64_t index = raft->peers[i].match_index;
		unsigned int copies = 0;

		if (index <= best)
			continue;
		for (unsigned int j = 0; j < raft->voter_count; j++)
			copies += raft->peers[j].match_index >= index;
		if (copies >= weft__raft_quorum(raft))
			best = index;
	}
	return best;
}

static bool owes_notice(const struct raft *raft)
{
	for (const struct raft_peer *peer = raft->peers; peer < raft->peers + raft->peer_count; peer++)
		if (peer != raft->self && weft__raft_commit_for(raft, peer) > peer->told_index)
			return true;
	return false;
}

void weft__raft_advance_commit(struct raft *raft)
{
	uint64_t index;

	WEFT_DASSERT(raft->state == RAFT_LEADER);
	if (raft->self)
		raft->self->match_index = raft->disk.durable_index;
	index = majority_index(raft);
	/* An entry of an earlier term can be replaced however many have it (figure 3.7). */
	if (index == raft->commit_index || index < raft->leading.first_index)
		return;
	if (raft->leading.notice_ns == RAFT_NEVER || !owes_notice(raft))
		raft->leading.notice_ns = raft->now_ns + NOTICE_NS;
	WEFT_DASSERT(weft__raft_log_term(&raft->log, index) == raft->term);
	raft->commit_index = index;
	if (!weft__raft_is_voter(raft))
		weft__raft_consider_handover(raft);
}

static void give_notice(struct raft *raft)
{
	raft->leading.notice_ns = RAFT_NEVER;
	for (struct raft_peer *peer = raft->peers; peer < raft->peers + raft->peer_count; peer++)
		peer->awaited_index = MAX(peer->awaited_index, raft->commit_index);
}

static bool is_given_up(const struct raft *raft, const struct raft_peer *peer)
{
	return peer->missed_beats >= PATIENCE_TIMEOUTS * raft->timeout_beats + weft__raft_bulk_beats(raft);
}

static bool has_quorum(const struct raft *raft)
{
	unsigned int present = 0;

	for (unsigned int i = 0; i < raft->voter_count; i++)
		present += !is_given_up(raft, &raft->peers[i]);
	return present >= weft__raft_quorum(raft);
}

static bool is_settled(const struct raft *raft)
{
	if (raft->commit_index < raft->log.last_index || raft->leading.transferee || !raft->self)
		return false;
	for (const struct raft_peer *peer = raft->peers; peer < raft->peers + raft->peer_count; peer++) {
		if (weft__raft_answers(raft, peer) && peer->match_index < raft->log.last_index)
			return false;
		if (weft__raft_is_fit(raft, peer) && (raft->trouble || peer->priority > raft->self->priority))
			return false;
	}
	return true;
}

/* All peers share the leader's NIC, so their bytes add up. */
static bool has_bulk(const struct raft *raft)
{
	uint64_t bytes = 0;

	for (const struct raft_peer *peer = raft->peers; peer < raft->peers + raft->peer_count; peer++) {
		if (peer == raft->self || peer->full || !weft__raft_answers(raft, peer))
			continue;
		if (peer->mode == RAFT_MODE_PIPELINE)
			bytes += weft__raft_log_bytes_after(&raft->log, peer->held_index);
		else if (peer->mode == RAFT_MODE_SNAPSHOT && weft__raft_is_recovering(raft, peer))
			bytes += raft->snapshot.len_bytes;
	}
	return bytes > raft->opts.bulk_bytes;
}

/* No pulse overtakes what a NIC or a switch has already queued, and the first burst goes out before the link's rate is known. */
void weft__raft_announce_bulk(struct raft *raft)
{
	if (raft->leading.bulk || !has_bulk(raft))
		return;
	raft->leading.bulk = true;
	weft__raft_wake(raft);
	for (struct raft_peer *peer = raft->peers; peer < raft->peers + raft->peer_count; peer++)
		peer->owes_pulse = peer != raft->self;
}

/* Heartbeats stay in order with the entries, to find lost ones. On a slow link they may wait there for many timeouts. */
static bool may_be_queued(const struct raft_peer *peer)
{
	return peer->missed_beats || peer->held_index + 1 < peer->next_index;
}

/* Between the heartbeats of a quiet group only those are asked who have not answered the last. */
static void send_heartbeats(struct raft *raft, bool to_all)
{
	struct raft_leading *leading = &raft->leading;
	bool asked = false;

	for (struct raft_peer *peer = raft->peers; peer < raft->peers + raft->peer_count; peer++) {
		peer->fit_beats = weft__raft_is_fit(raft, peer) ? peer->fit_beats + 1 : 0;
		if (peer == raft->self || (!to_all && (!peer->missed_beats || is_given_up(raft, peer))))
			continue;
		peer->owes_pulse = !raft->quiet && may_be_queued(peer);
		peer->missed_beats++;
		peer->ask = peer->sending.ask = asked = true;
		peer->sending.rewound = false;
		peer->sending.waited_beats += peer->sending.sent_bytes > peer->sending.stored_bytes;
	}
	if (to_all)
		leading->quiet_beat_ns = raft->now_ns + raft->opts.quiet_ns;
	leading->beat_ns = raft->quiet && !asked ? leading->quiet_beat_ns : raft->now_ns + raft->opts.heartbeat_ns;
}

static void beat(struct raft *raft)
{
	struct raft_leading *leading = &raft->leading;
	bool was_quiet = raft->quiet;

	leading->bulk = leading->bulk && has_bulk(raft);
	if (!has_quorum(raft)) {
		weft__raft_become_follower(raft, raft->term);
		/* They may still hear us, and have been told to be quiet. */
		weft__raft_ask_voters(raft);
		return;
	}
	if (++leading->beats % (raft->timeout_beats / 2) == 0) {
		leading->goal_index = leading->next_goal_index;
		leading->next_goal_index = raft->log.last_index;
	}
	leading->idle_beats = is_settled(raft) ? leading->idle_beats + 1 : 0;
	raft->quiet = raft->opts.quiet_ns && leading->idle_beats > raft->timeout_beats;
	send_heartbeats(raft, !raft->quiet || !was_quiet || raft->now_ns >= leading->quiet_beat_ns);
	leading->owes_timeout_now = leading->transferee;
	weft__raft_consider_handover(raft);
}

void weft__raft_leader_tick(struct raft *raft)
{
	if (raft->now_ns >= raft->leading.notice_ns)
		give_notice(raft);
	if (raft->now_ns >= raft->leading.widen_ns)
		weft__raft_widen_round(raft);
	if (raft->now_ns >= raft->leading.beat_ns)
		beat(raft);
}
