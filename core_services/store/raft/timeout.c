/* SPDX-License-Identifier: Apache-2.0 */
/* When a leader is given up: after silence, later in a quiet group, at once when its link breaks. */
#include "raft/core.h"

#define TROUBLE_TIMEOUTS 4 /* for which one with trouble lets the others go first */
#define STRETCH_MAX 16

/* From the third election in a row on they get more time: votes may take the disks longer than a timeout. */
static uint64_t draw_timeout(struct raft *raft)
{
	uint64_t stretch = MIN(MAX(raft->election.leaderless_terms, 2) - 1, STRETCH_MAX);

	return stretch * (raft->opts.election_ns + weft_random_below(&raft->random, raft->opts.election_ns));
}

void weft__raft_restart_timeout(struct raft *raft)
{
	raft->election.campaign_ns = raft->now_ns + draw_timeout(raft);
}

void weft__raft_ask_voters(struct raft *raft)
{
	for (unsigned int i = 0; i < raft->voter_count; i++)
		raft->peers[i].ask = !raft->peers[i].granted;
	raft->election.alarm_ns = raft->state == RAFT_FOLLOWER ? RAFT_NEVER : raft->now_ns + raft->opts.heartbeat_ns;
}

void weft__raft_hear_leader(struct raft *raft, const struct raft_head *head)
{
	struct raft_election *election = &raft->election;
	uint64_t from_ns = raft->now_ns;

	if (!raft->leader) {
		weft__raft_become_follower(raft, raft->term);
		raft->leader = head->from;
		raft->changed = true;
		election->leaderless_terms = 0;
	}
	raft->quiet = head->type == RAFT_MSG_APPEND && (head->flags & RAFT_FLAG_QUIET);
	if (raft->quiet)
		from_ns += head->quiet_ms * RAFT_MS;
	if (head->type == RAFT_MSG_APPEND)
		raft->following.bulk = head->flags & RAFT_FLAG_BULK;
	if (raft->following.bulk)
		from_ns += RAFT_BULK_TIMEOUTS * raft->opts.election_ns;
	election->alarm_ns = from_ns + raft->opts.election_ns / 2;
	election->forget_ns = from_ns + raft->opts.election_ns;
	election->campaign_ns = from_ns + draw_timeout(raft);
}

static void forget_leader(struct raft *raft)
{
	raft->leader = 0;
	raft->quiet = false;
	raft->changed = true;
	raft->election.alarm_ns = raft->election.forget_ns = RAFT_NEVER;
}

/* How many voters go before this one; all count alike. */
static unsigned int rank(const struct raft *raft)
{
	const struct raft_peer *self = raft->self;
	unsigned int before = 0;

	for (const struct raft_peer *peer = raft->peers; peer < raft->peers + raft->voter_count; peer++)
		if (peer->id != raft->leader)
			before += peer->priority == self->priority ? peer->id < self->id
								   : peer->priority > self->priority;
	return before;
}

/*
 * The voters stand one after the other, the first when the others will have noticed too. If only our link broke, they refuse
 * the pre-vote.
 */
void weft__raft_leader_is_down(struct raft *raft)
{
	uint64_t tenths = weft__raft_is_voter(raft) ? 1 + 4 * rank(raft) : 10;

	raft->election.campaign_ns = raft->now_ns + tenths * raft->opts.heartbeat_ns / 10;
	forget_leader(raft);
}

/* There is work. A follower that was quiet has sent the leader something, and expects to hear of it. */
void weft__raft_wake(struct raft *raft)
{
	struct raft_election *election = &raft->election;
	uint64_t beat_ns = raft->now_ns + raft->opts.heartbeat_ns;

	if (raft->state == RAFT_LEADER) {
		raft->leading.idle_beats = 0;
		raft->leading.beat_ns = MIN(raft->leading.beat_ns, beat_ns);
	} else if (raft->quiet) {
		uint64_t campaign_ns = raft->now_ns + draw_timeout(raft);

		election->alarm_ns = MIN(election->alarm_ns, beat_ns);
		election->forget_ns = MIN(election->forget_ns, raft->now_ns + raft->opts.election_ns);
		election->campaign_ns = MIN(election->campaign_ns, campaign_ns);
	}
	raft->quiet = false;
}

/* A member has reason to doubt the leader. Those who were removed have it for ever, and are not heeded. */
void weft__raft_on_wake(struct raft *raft, uint64_t from)
{
	struct raft_peer *peer = weft__raft_peer(raft, from);

	if (!peer)
		return;
	if (raft->state == RAFT_LEADER)
		peer->ask = true;
	else if (raft->quiet)
		weft__raft_post(raft, RAFT_MSG_WAKE, raft->leader);
	weft__raft_wake(raft);
}

static uint64_t campaign_time(const struct raft *raft)
{
	bool holds_back = raft->trouble && raft->state == RAFT_FOLLOWER;

	return raft->election.campaign_ns + (holds_back ? TROUBLE_TIMEOUTS * raft->opts.election_ns : 0);
}

uint64_t weft__raft_election_deadline(const struct raft *raft)
{
	return MIN(MIN(raft->election.alarm_ns, raft->election.forget_ns), campaign_time(raft));
}

static void sound_alarm(struct raft *raft)
{
	struct raft_election *election = &raft->election;

	if (raft->leader) {
		/* For so long we did not run, and could not have heard it. */
		uint64_t late_ns = raft->now_ns - election->alarm_ns;

		election->forget_ns += late_ns;
		election->campaign_ns += late_ns;
		raft->quiet = false;
	}
	weft__raft_ask_voters(raft);
	election->yields = false;
	weft__raft_count_votes(raft);
}

static void time_out(struct raft *raft)
{
	if (weft__raft_may_campaign(raft) && weft__raft_vote_is_durable(raft)) {
		weft__raft_pre_campaign(raft);
	} else {
		weft__raft_restart_timeout(raft);
		weft__raft_ask_voters(raft);
	}
}

void weft__raft_election_tick(struct raft *raft)
{
	if (raft->now_ns >= raft->election.alarm_ns)
		sound_alarm(raft);
	if (raft->now_ns >= raft->election.forget_ns)
		forget_leader(raft);
	if (raft->state != RAFT_LEADER && raft->now_ns >= campaign_time(raft))
		time_out(raft);
}
