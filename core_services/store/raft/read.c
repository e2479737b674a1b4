/* SPDX-License-Identifier: Apache-2.0 */
/*
 * ReadIndex (6.4). A read may use the leader's commit index if a majority was still in the leader's term at some time after the
 * read began. The leader is one witness, and the member that asks is another, so among three voters nobody else is asked. Others
 * bear witness by echoing a round that began after the read.
 */
#include "raft/core.h"

#define WIDEN_NS RAFT_MS
#define LEASE_REST_NS (5000 * RAFT_MS) /* with two election timeouts, longer than any member or mirror serves */

static bool is_witness(const struct raft *raft, const struct raft_peer *peer, uint64_t reader, uint64_t round)
{
	return peer == raft->self || peer->id == reader || peer->round >= round;
}

static unsigned int count_witnesses(const struct raft *raft, uint64_t reader, uint64_t round)
{
	unsigned int count = 0;

	for (unsigned int i = 0; i < raft->voter_count; i++)
		count += is_witness(raft, &raft->peers[i], reader, round);
	return count;
}

static bool is_confirmed(const struct raft *raft, uint64_t reader, uint64_t round)
{
	return weft__raft_is_established(raft) && count_witnesses(raft, reader, round) >= weft__raft_quorum(raft);
}

/* Of the voters that are still to be asked, the one with the latest echo. */
static struct raft_peer *promptest(struct raft *raft, uint64_t reader)
{
	struct raft_peer *best = NULL;

	for (struct raft_peer *peer = raft->peers; peer < raft->peers + raft->voter_count; peer++)
		if (peer != raft->self && peer->id != reader && !peer->ask && (!best || peer->round > best->round))
			best = peer;
	return best;
}

/* Asks just enough for a majority. */
static uint64_t begin_round(struct raft *raft, uint64_t reader)
{
	uint64_t round = ++raft->leading.round;

	for (unsigned int count = count_witnesses(raft, reader, round); count < weft__raft_quorum(raft); count++) {
		struct raft_peer *peer = promptest(raft, reader);

		if (peer)
			peer->ask = true;
		raft->leading.widen_ns = raft->now_ns + WIDEN_NS;
	}
	raft->cursor = 0;
	return round;
}

void weft__raft_widen_round(struct raft *raft)
{
	bool waits = raft->reads.phase == RAFT_READS_ASKED;

	raft->leading.widen_ns = RAFT_NEVER;
	for (unsigned int i = 0; i < raft->peer_count; i++)
		waits |= raft->peers[i].read_round != 0;
	for (unsigned int i = 0; waits && i < raft->voter_count; i++)
		raft->peers[i].ask |= raft->peers[i].round < raft->leading.round;
}

void weft__raft_want_read(struct raft *raft, uint64_t number, bool is_renewal)
{
	struct raft_reads *reads = &raft->reads;

	if (reads->is_quiet && !is_renewal) /* it may have to wait behind a renewal that a dead leader never answers */
		weft__raft_wake(raft);
	reads->is_quiet = is_renewal && reads->phase == RAFT_READS_IDLE && reads->wanted == reads->number;
	reads->wanted = MAX(reads->wanted, number);
}

static uint32_t own_election_ms(const struct raft *raft)
{
	return (uint32_t)(raft->opts.election_ns / RAFT_MS);
}

/* On the leader. For a voter that it has not heard yet, what the last leader said still holds, or else the default. */
static uint32_t shortest_election_ms(const struct raft *raft)
{
	uint32_t shortest_ms = own_election_ms(raft);

	for (const struct raft_peer *peer = raft->peers; peer < raft->peers + raft->voter_count; peer++) {
		uint32_t its_ms = peer->election_ms ?: raft->reads.election_ms ?: RAFT_DEFAULT_ELECTION_MS;

		if (peer != raft->self)
			shortest_ms = MIN(shortest_ms, its_ms);
	}
	return shortest_ms;
}

/* On the leader: the timeout for a lease that it grants now. A longer one is remembered until its leases have ended. */
static uint32_t grant_election_ms(struct raft *raft)
{
	uint32_t shortest_ms = shortest_election_ms(raft);
	struct raft_leading *leading = &raft->leading;

	if (shortest_ms < raft->reads.longest_ms) {
		if (raft->now_ns < leading->longest_used_ns + 2 * RAFT_MS * raft->reads.longest_ms + LEASE_REST_NS)
			return shortest_ms;
		if (raft->reads.longest_ms * RAFT_MS > MAX(raft->opts.election_ns, RAFT_DEFAULT_ELECTION_MS * RAFT_MS))
			leading->forgotten_ns = raft->now_ns; /* their holders may still be in doubt */
	}
	leading->longest_used_ns = raft->now_ns;
	raft->reads.longest_ms = shortest_ms;
	return shortest_ms;
}

uint64_t weft__raft_longest_election_ns(const struct raft *raft)
{
	return MAX(raft->opts.election_ns, MAX(raft->reads.longest_ms, RAFT_DEFAULT_ELECTION_MS) * RAFT_MS);
}

uint64_t weft__raft_forgotten_renewal_ns(const struct raft *raft)
{
	return raft->leading.forgotten_ns;
}

uint64_t weft__raft_shortest_election_ns(const struct raft *raft)
{
	return raft->reads.election_ms ? MIN(raft->reads.election_ms * RAFT_MS, raft->opts.election_ns)
				       : raft->opts.election_ns;
}

void weft__raft_on_read(struct raft *raft, struct raft_peer *peer, const struct raft_head *head)
{
	if (!(head->flags & RAFT_FLAG_QUIET))
		weft__raft_wake(raft);
	if (peer->read_round && peer->read_id == head->read_id)
		return;
	peer->read_id = head->read_id;
	peer->election_ms = head->election_ms;
	peer->read_round = begin_round(raft, peer->id);
}

bool weft__raft_next_read_reply(struct raft *raft, struct raft_peer *peer, struct raft_action *action)
{
	struct raft_head *head;

	if (!peer->read_round || !is_confirmed(raft, peer->id, peer->read_round))
		return false;
	head = weft__raft_send(raft, action, RAFT_MSG_READ_REPLY, peer->id);
	head->read_id = peer->read_id;
	head->election_ms = grant_election_ms(raft);
	head->longest_election_ms = raft->reads.longest_ms > RAFT_DEFAULT_ELECTION_MS ? raft->reads.longest_ms : 0;
	head->commit_index = raft->commit_index;
	/* A lease must not run out behind uncommitted entries on a slow link. */
	action->overtakes = peer->held_index >= raft->commit_index && peer->held_index + 1 < peer->next_index;
	peer->told_index = weft__raft_commit_for(raft, peer);
	peer->read_round = 0;
	peer->read_ns = raft->now_ns;
	return true;
}

static void confirm(struct raft_reads *reads, uint64_t index, uint32_t election_ms)
{
	reads->election_ms = election_ms;
	reads->phase = RAFT_READS_CONFIRMED;
	reads->index = index;
	reads->retry_ns = RAFT_NEVER;
}

void weft__raft_on_read_reply(struct raft *raft, const struct raft_head *head)
{
	struct raft_reads *reads = &raft->reads;

	weft__raft_learn_commit(raft, head->commit_index);
	if ((reads->phase == RAFT_READS_DUE || reads->phase == RAFT_READS_ASKED) && head->read_id == reads->id) {
		confirm(reads, head->commit_index, head->election_ms);
		reads->longest_ms = (uint32_t)MIN(head->longest_election_ms, RAFT_ELECTION_MAX_MS);
	}
}

void weft__raft_retry_reads(struct raft *raft)
{
	if (raft->reads.phase == RAFT_READS_ASKED)
		raft->reads.phase = RAFT_READS_DUE;
	raft->reads.retry_ns = RAFT_NEVER;
}

bool weft__raft_next_read(struct raft *raft, struct raft_action *action)
{
	struct raft_reads *reads = &raft->reads;
	struct raft_head *head;

	if (!raft->leader)
		return false;
	if (reads->phase == RAFT_READS_IDLE && reads->wanted > reads->number) {
		reads->number = reads->wanted;
		reads->id++;
	} else if (reads->phase != RAFT_READS_DUE) {
		return false;
	}
	reads->phase = RAFT_READS_ASKED;
	if (!reads->is_quiet)
		weft__raft_wake(raft);
	if (raft->state == RAFT_LEADER) {
		reads->round = begin_round(raft, raft->opts.id);
		return false;
	}
	/* Nobody waits for a renewal, so its retries need not add to the queue of a slow link. */
	reads->retry_ns = raft->now_ns + (reads->is_quiet ? raft->opts.election_ns : raft->opts.heartbeat_ns);
	head = weft__raft_send(raft, action, RAFT_MSG_READ, raft->leader);
	head->read_id = reads->id;
	head->election_ms = own_election_ms(raft);
	head->flags = reads->is_quiet ? RAFT_FLAG_QUIET : 0;
	return true;
}

bool weft__raft_next_readable(struct raft *raft, struct raft_action *action)
{
	struct raft_reads *reads = &raft->reads;

	if (reads->phase == RAFT_READS_ASKED && raft->state == RAFT_LEADER &&
	    is_confirmed(raft, raft->opts.id, reads->round))
		confirm(reads, raft->commit_index, grant_election_ms(raft));
	if (reads->phase != RAFT_READS_CONFIRMED || raft->applied_index < reads->index)
		return false;
	reads->phase = RAFT_READS_IDLE;
	*action = (struct raft_action){.type = RAFT_READABLE, .number = reads->number};
	return true;
}
