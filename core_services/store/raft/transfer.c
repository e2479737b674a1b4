/* SPDX-License-Identifier: Apache-2.0 */
/* Handing leadership over (3.10): when told to, in trouble, to a higher priority, and when no voter any more. */
#include "raft/core.h"

#define PROBATION_TIMEOUTS 2 /* for which one of a higher priority must have been fit */
#define RETRY_TIMEOUTS 10    /* after an attempt that failed, since each holds proposals up for one */

static bool is_eligible(const struct raft *raft, const struct raft_peer *peer)
{
	return peer != raft->self && peer->voter && weft__raft_answers(raft, peer);
}

bool weft__raft_is_fit(const struct raft *raft, const struct raft_peer *peer)
{
	return is_eligible(raft, peer) && !peer->trouble && !peer->full &&
	       peer->match_index >= raft->leading.goal_index;
}

static bool is_better(const struct raft *raft, const struct raft_peer *peer, const struct raft_peer *other)
{
	if (weft__raft_is_fit(raft, peer) != weft__raft_is_fit(raft, other))
		return weft__raft_is_fit(raft, peer);
	if (peer->priority != other->priority)
		return peer->priority > other->priority;
	if (peer->match_index != other->match_index)
		return peer->match_index > other->match_index;
	return peer->missed_beats < other->missed_beats;
}

static const struct raft_peer *successor(const struct raft *raft)
{
	const struct raft_peer *best = NULL;

	for (const struct raft_peer *peer = raft->peers; peer < raft->peers + raft->voter_count; peer++)
		if (is_eligible(raft, peer) && (!best || is_better(raft, peer, best)))
			best = peer;
	return best;
}

int weft__raft_transfer(struct raft *raft, uint64_t id)
{
	struct raft_leading *leading = &raft->leading;
	const struct raft_peer *peer;

	if (raft->state != RAFT_LEADER)
		return -WEFT_EPERM;
	if (id == raft->opts.id || (leading->transferee && (!id || id == leading->transferee)))
		return 0;
	peer = id ? weft__raft_peer(raft, id) : successor(raft);
	if (!peer || !is_eligible(raft, peer))
		return -WEFT_ENOENT;
	leading->transferee = peer->id;
	leading->owes_timeout_now = true;
	leading->transfer_end_beat = leading->beats + raft->timeout_beats + 1;
	leading->next_handover_beat = leading->beats + RETRY_TIMEOUTS * raft->timeout_beats;
	weft__raft_wake(raft);
	return 0;
}

static bool should_lead_instead(const struct raft *raft, const struct raft_peer *peer)
{
	if (!peer || !weft__raft_is_fit(raft, peer) || raft->leading.beats < raft->leading.next_handover_beat)
		return false;
	return raft->trouble ||
	       (peer->priority > raft->self->priority && peer->fit_beats >= PROBATION_TIMEOUTS * raft->timeout_beats);
}

void weft__raft_consider_handover(struct raft *raft)
{
	struct raft_leading *leading = &raft->leading;
	bool tried = leading->transferee;

	if (tried && leading->beats < leading->transfer_end_beat)
		return;
	leading->transferee = 0;
	if (weft__raft_is_voter(raft)) {
		if (should_lead_instead(raft, successor(raft)))
			weft__raft_transfer(raft, 0);
	} else if (raft->membership_index <= raft->commit_index && (tried || weft__raft_transfer(raft, 0))) {
		weft__raft_become_follower(raft, raft->term);
	}
}

bool weft__raft_next_timeout_now(struct raft *raft, struct raft_peer *peer, struct raft_action *action)
{
	struct raft_leading *leading = &raft->leading;

	if (peer->id != leading->transferee || !leading->owes_timeout_now || peer->match_index < raft->log.last_index)
		return false;
	leading->owes_timeout_now = false;
	weft__raft_send(raft, action, RAFT_MSG_TIMEOUT_NOW, peer->id)->commit_index = raft->commit_index;
	return true;
}
