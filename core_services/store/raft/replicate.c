/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Bringing one member's log up to the leader's (3.5, 10.2.2). Heartbeats, probes and notices of a commit are all appends without
 * entries. Each names the last entry that was sent, so a loss shows as a rejection and needs no timer.
 */
#include "raft/core.h"

#define ASKS_IN_FLIGHT 4 /* so that the flight moves on when no write at the other end does */

/* What is in flight may be lost. */
void weft__raft_probe(struct raft_peer *peer)
{
	if (peer->mode == RAFT_MODE_PIPELINE)
		peer->mode = RAFT_MODE_PROBE;
}

static uint64_t previous_index(const struct raft *raft, const struct raft_peer *peer)
{
	return MAX(peer->next_index - 1, raft->log.base_index);
}

/* How much of what is committed it can use. */
uint64_t weft__raft_commit_for(const struct raft *raft, const struct raft_peer *peer)
{
	return peer->mode == RAFT_MODE_PIPELINE ? MIN(raft->commit_index, peer->next_index - 1) : 0;
}

/*
 * Every append that was under way is rejected, and the answer to a pulse can end the probe between two of those rejections.
 * Believing the second would send the whole flight twice. If the flight is really lost, later heartbeats are rejected too.
 */
static bool is_duplicate_rejection(const struct raft *raft, const struct raft_peer *peer, uint64_t guess)
{
	return peer->mode == RAFT_MODE_PIPELINE && guess + 1 == peer->rewound_index && guess == peer->held_index &&
	       raft->leading.beats < peer->rewound_beat + raft->timeout_beats / 2;
}

/* An old rejection is believed too. That costs a probe, and mends a member whose disk has lost what it had promised. */
static void on_rejected(struct raft *raft, struct raft_peer *peer, const struct raft_head *head)
{
	uint64_t guess = weft__raft_log_find(&raft->log, head->held_index, head->log_term);

	if (peer->mode == RAFT_MODE_SNAPSHOT)
		return;
	if (peer->next_index <= raft->log.base_index && head->index <= raft->log.base_index) {
		peer->mode = RAFT_MODE_SNAPSHOT;
		peer->recovering = true;
		peer->sending = (struct raft_sending){0};
	} else if (guess + 1 < peer->next_index && !is_duplicate_rejection(raft, peer, guess)) {
		peer->mode = RAFT_MODE_PROBE;
		peer->next_index = peer->rewound_index = guess + 1;
		peer->rewound_beat = raft->leading.beats;
		peer->held_index = guess;
		peer->match_index = MIN(peer->match_index, guess);
		peer->ask = true;
	}
}

static void on_accepted(struct raft *raft, struct raft_peer *peer, const struct raft_head *head)
{
	if (head->held_index >= previous_index(raft, peer)) {
		if (peer->mode != RAFT_MODE_PIPELINE) {
			peer->told_index = 0;
			peer->awaited_index = MAX(peer->awaited_index, raft->commit_index);
		}
		peer->mode = RAFT_MODE_PIPELINE;
		peer->next_index = head->held_index + 1;
		peer->unasked_bytes = 0;
	}
	peer->held_index = MAX(peer->held_index, head->held_index);
	if (peer->recovering && peer->mode == RAFT_MODE_PIPELINE)
		peer->recovering = weft__raft_log_bytes_after(&raft->log, peer->held_index) >
				   raft->opts.retain_bytes / 2;
	if (head->index > peer->match_index) {
		peer->match_index = head->index;
		weft__raft_advance_commit(raft);
	}
}

int weft__raft_on_append_reply(struct raft *raft, struct raft_peer *peer, const struct raft_head *head)
{
	bool rejects = head->flags & RAFT_FLAG_REJECT;

	if (MAX(head->index, head->held_index) > raft->log.last_index || head->round > raft->leading.round ||
	    rejects != (head->index > head->held_index))
		return -WEFT_EPROTO;
	if (rejects || !weft__raft_answers(raft, peer) ||
	    (peer->is_starting ? RAFT_STARTING : peer->trouble) != head->trouble)
		weft__raft_wake(raft);
	peer->heard = true;
	peer->heard_ns = raft->now_ns;
	peer->missed_beats = 0;
	peer->is_starting = head->trouble == RAFT_STARTING;
	peer->trouble = peer->is_starting ? 0 : head->trouble;
	peer->full = head->flags & RAFT_FLAG_FULL;
	peer->round = MAX(peer->round, head->round);
	if (rejects)
		on_rejected(raft, peer, head);
	else
		on_accepted(raft, peer, head);
	return 0;
}

static bool takes_entries(const struct raft *raft, const struct raft_peer *peer)
{
	const struct raft_log *log = &raft->log;

	if (peer->mode != RAFT_MODE_PIPELINE || peer->full || peer->next_index > log->last_index ||
	    MIN(peer->held_index, peer->next_index - 1) < log->base_index)
		return false;
	return weft__raft_log_bytes_after(log, peer->held_index) <
	       weft__raft_log_bytes_after(log, peer->next_index - 1) + raft->opts.flight_bytes;
}

static uint32_t add_entries(struct raft *raft, struct raft_peer *peer, struct raft_action *action)
{
	struct raft_entries run = weft__raft_log_run(&raft->log, peer->next_index, raft->log.last_index,
						     raft->opts.batch_bytes);

	action->data = run.data;
	action->len_bytes = run.len_bytes;
	peer->next_index += run.count;
	peer->unasked_bytes += run.len_bytes;
	peer->ask |= peer->unasked_bytes >= raft->opts.flight_bytes / ASKS_IN_FLIGHT;
	return run.count;
}

bool weft__raft_next_append(struct raft *raft, struct raft_peer *peer, struct raft_action *action)
{
	bool awaits_commit = MIN(peer->awaited_index, weft__raft_commit_for(raft, peer)) > peer->told_index;
	bool with_entries = takes_entries(raft, peer);
	struct raft_head *head;

	if (!with_entries && !peer->ask && !awaits_commit)
		return false;
	head = weft__raft_send(raft, action, RAFT_MSG_APPEND, peer->id);
	head->index = previous_index(raft, peer);
	head->log_term = weft__raft_log_term(&raft->log, head->index);
	head->commit_index = raft->commit_index;
	head->round = raft->leading.round;
	if (with_entries) {
		head->count = add_entries(raft, peer, action);
	} else if (raft->quiet) {
		head->flags = RAFT_FLAG_QUIET;
		head->quiet_ms = howmany(raft->opts.quiet_ns, RAFT_MS);
	}
	if (raft->leading.bulk)
		head->flags |= RAFT_FLAG_BULK;
	if (peer->ask) {
		head->flags |= RAFT_FLAG_ASK;
		peer->ask = false;
		peer->unasked_bytes = 0;
	}
	peer->told_index = weft__raft_commit_for(raft, peer);
	return true;
}
