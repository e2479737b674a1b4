/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A snapshot for a member that needs entries that are gone (5.1): in chunks, go-back-N, no faster than its disk stores them.
 * That it has arrived shows when the member accepts an append.
 */
#include "raft/core.h"

#include <weft_internal/backoff.h>

#define RECOVERY_TIMEOUTS 10 /* of silence, after which its entries are kept no longer */
#define BACKOFF_MAX_TIMEOUTS 16

int weft__raft_on_snapshot_taken(struct raft *raft, const struct raft_snapshot *snapshot)
{
	if (snapshot->index > raft->applied_index || !snapshot->len_bytes)
		return -WEFT_EINVAL;
	if (snapshot->index <= raft->snapshot.index)
		return -WEFT_EEXIST;
	weft__raft_set_snapshot(raft, snapshot);
	return 0;
}

bool weft__raft_is_recovering(const struct raft *raft, const struct raft_peer *peer)
{
	if (!peer->recovering || !peer->heard || peer->missed_beats > RECOVERY_TIMEOUTS * raft->timeout_beats)
		return false;
	return peer->mode != RAFT_MODE_SNAPSHOT || (!peer->full && raft->now_ns >= peer->sending.resume_ns);
}

bool weft__raft_snapshot_reaches_log(const struct raft *raft)
{
	return raft->snapshot.index && raft->snapshot.index >= raft->log.base_index;
}

static uint64_t next_goal(const struct raft_sending *sending)
{
	return MAX(sending->goal_bytes, sending->index ? sending->stored_bytes + 1 : 0);
}

static void back_off(struct raft *raft, struct raft_sending *sending)
{
	*sending = (struct raft_sending){.goal_bytes = next_goal(sending), .backoff_ns = sending->backoff_ns};
	sending->resume_ns = raft->now_ns + weft__backoff_next(&sending->backoff_ns, raft->opts.election_ns,
							       BACKOFF_MAX_TIMEOUTS * raft->opts.election_ns,
							       raft->now_ns);
}

int weft__raft_on_chunk_reply(struct raft *raft, struct raft_peer *peer, const struct raft_head *head)
{
	struct raft_sending *sending = &peer->sending;

	if (peer->mode != RAFT_MODE_SNAPSHOT || head->index != sending->index || head->index != raft->snapshot.index)
		return 0;
	if (head->stored_bytes > head->offset_bytes || head->offset_bytes > raft->snapshot.len_bytes)
		return -WEFT_EPROTO;
	if (head->flags & RAFT_FLAG_FAILED) {
		back_off(raft, sending);
	} else if (!(head->flags & RAFT_FLAG_REJECT)) {
		if (head->stored_bytes > sending->stored_bytes)
			sending->waited_beats = 0;
		sending->sent_bytes = MAX(sending->sent_bytes, head->offset_bytes);
		sending->stored_bytes = MAX(sending->stored_bytes, head->stored_bytes);
	} else if (!sending->rewound) {
		/* Once: every chunk behind a lost one is rejected. */
		sending->rewound = true;
		sending->sent_bytes = head->offset_bytes;
		sending->stored_bytes = head->stored_bytes;
	}
	return 0;
}

static bool ask_for_snapshot(struct raft *raft, struct raft_action *action)
{
	if (raft->leading.beats < raft->leading.next_snapshot_beat)
		return false;
	raft->leading.next_snapshot_beat = raft->leading.beats + raft->timeout_beats;
	*action = (struct raft_action){.type = RAFT_TAKE_SNAPSHOT};
	return true;
}

static void send_chunk(struct raft *raft, struct raft_peer *peer, size_t len_bytes, struct raft_action *action)
{
	struct raft_head *head = weft__raft_send(raft, action, RAFT_MSG_CHUNK, peer->id);

	head->index = raft->snapshot.index;
	head->log_term = raft->snapshot.term;
	head->total_bytes = raft->snapshot.len_bytes;
	head->offset_bytes = peer->sending.sent_bytes;
	if (!head->offset_bytes)
		head->membership_bytes = weft__raft_membership_encode(&raft->snapshot.membership, raft->out.membership);
	action->type = RAFT_SEND_CHUNK;
	action->head_bytes += head->membership_bytes;
	action->snapshot = &raft->snapshot;
	action->offset_bytes = head->offset_bytes;
	action->len_bytes = len_bytes;
	peer->sending.sent_bytes += len_bytes;
	peer->sending.ask = false;
}

/* When none may be sent, an empty one goes with each heartbeat, behind the others in their lane, and finds what was lost. */
bool weft__raft_next_chunk(struct raft *raft, struct raft_peer *peer, struct raft_action *action)
{
	struct raft_sending *sending = &peer->sending;
	size_t len_bytes;

	if (peer->mode != RAFT_MODE_SNAPSHOT || !weft__raft_is_recovering(raft, peer))
		return false;
	if (!weft__raft_snapshot_reaches_log(raft))
		return ask_for_snapshot(raft, action);
	if (sending->index != raft->snapshot.index)
		*sending = (struct raft_sending){
			.index = raft->snapshot.index,
			.goal_bytes = next_goal(sending),
			.backoff_ns = sending->backoff_ns,
		};
	len_bytes = MIN(raft->opts.chunk_bytes, raft->snapshot.len_bytes - sending->sent_bytes);
	if (sending->sent_bytes + len_bytes - sending->stored_bytes >
	    MIN(raft->opts.flight_bytes, RAFT_SNAPSHOT_FLIGHT_BYTES))
		len_bytes = 0;
	if (!len_bytes && !sending->ask)
		return false;
	send_chunk(raft, peer, len_bytes, action);
	return true;
}
