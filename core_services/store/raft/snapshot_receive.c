/* SPDX-License-Identifier: Apache-2.0 */
/* A leader's snapshot: stored aside chunk by chunk, and put in the place of the log only when all of it is durable. */
#include "raft/core.h"

static void end(struct raft_receiving *receiving)
{
	weft__raft_log_close(&receiving->chunks);
	receiving->taken_index = receiving->snapshot.index = 0;
	receiving->received_bytes = receiving->issued_bytes = receiving->stored_bytes = 0;
}

void weft__raft_discard_snapshot(struct raft *raft)
{
	if (!raft->receiving.snapshot.index)
		return;
	raft->receiving.owes_discard |= raft->receiving.issued_bytes > 0;
	end(&raft->receiving);
}

static void reply(struct raft *raft, uint64_t index, uint8_t flags)
{
	struct raft_head *head;

	if (!raft->leader)
		return;
	head = weft__raft_post(raft, RAFT_MSG_CHUNK_REPLY, raft->leader);
	head->flags = flags;
	head->index = index;
	if (index == raft->receiving.snapshot.index) {
		head->offset_bytes = raft->receiving.received_bytes;
		head->stored_bytes = raft->receiving.stored_bytes;
	}
}

/* A log that has the snapshot's last entry stays: entries behind it may have been promised. */
static bool can_do_without(struct raft *raft, uint64_t index, uint64_t term)
{
	if (!weft__raft_agree(raft, index, term))
		return false;
	weft__raft_learn_commit(raft, index);
	raft->following.owes_reply = true;
	return true;
}

static void begin(struct raft *raft, const struct raft_message *message)
{
	struct raft_snapshot *snapshot = &raft->receiving.snapshot;

	weft__raft_discard_snapshot(raft);
	snapshot->index = message->head.index;
	snapshot->term = message->head.log_term;
	snapshot->len_bytes = message->head.total_bytes;
	weft__raft_membership_decode(message->membership, message->head.membership_bytes, &snapshot->membership);
}

int weft__raft_on_chunk(struct raft *raft, const struct raft_message *message)
{
	struct raft_receiving *receiving = &raft->receiving;
	const struct raft_head *head = &message->head;
	struct raft_entry chunk = {.len_bytes = message->chunk_bytes};

	if (can_do_without(raft, head->index, head->log_term))
		return 0;
	if (head->index > receiving->snapshot.index && !head->offset_bytes)
		begin(raft, message);
	if (head->index != receiving->snapshot.index || head->offset_bytes > receiving->received_bytes) {
		reply(raft, head->index, RAFT_FLAG_REJECT);
		return 0;
	}
	if (head->total_bytes != receiving->snapshot.len_bytes)
		return -WEFT_EPROTO;
	if (!chunk.len_bytes || head->offset_bytes < receiving->received_bytes ||
	    head->offset_bytes + chunk.len_bytes > receiving->stored_bytes + RAFT_SNAPSHOT_FLIGHT_BYTES) {
		reply(raft, head->index, 0);
		return 0;
	}
	if (weft__raft_log_append(&receiving->chunks, &chunk, message->chunk))
		return -WEFT_ENOMEM;
	receiving->received_bytes += chunk.len_bytes;
	return 0;
}

bool weft__raft_next_store(struct raft *raft, struct raft_action *action)
{
	struct raft_receiving *receiving = &raft->receiving;
	const struct raft_entry *chunk;
	struct raft_entries run;

	if (receiving->owes_discard) {
		receiving->owes_discard = false;
		*action = (struct raft_action){.type = RAFT_DISCARD};
		return true;
	}
	if (!receiving->snapshot.index || !weft__raft_log_take(&receiving->chunks, &receiving->taken_index, 0, &run))
		return false;
	chunk = run.data;
	*action = (struct raft_action){
		.type = RAFT_STORE_CHUNK,
		.snapshot = &receiving->snapshot,
		.offset_bytes = receiving->issued_bytes,
		.data = chunk + 1,
		.len_bytes = chunk->len_bytes,
	};
	receiving->issued_bytes += chunk->len_bytes;
	return true;
}

void weft__raft_on_snapshot_stored(struct raft *raft, uint64_t stored_bytes)
{
	struct raft_receiving *receiving = &raft->receiving;
	const struct raft_snapshot *snapshot = &receiving->snapshot;

	/* More than was given out is news of an earlier one, whose RAFT_DISCARD has not been taken yet. */
	if (stored_bytes <= receiving->stored_bytes || stored_bytes > receiving->issued_bytes)
		return;
	receiving->stored_bytes = stored_bytes;
	if (stored_bytes < snapshot->len_bytes) {
		reply(raft, snapshot->index, 0);
	} else if (!can_do_without(raft, snapshot->index, snapshot->term)) {
		weft__raft_set_snapshot(raft, snapshot);
		weft__raft_drop_log(raft);
		raft->following.agreed_index = snapshot->index;
		raft->following.rejected_index = 0;
		raft->following.owes_reply = true;
		end(receiving);
	}
}

void weft__raft_on_snapshot_failed(struct raft *raft)
{
	if (!raft->receiving.issued_bytes)
		return;
	reply(raft, raft->receiving.snapshot.index, RAFT_FLAG_FAILED);
	end(&raft->receiving);
}
