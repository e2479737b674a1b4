/* SPDX-License-Identifier: Apache-2.0 */
/* The order in which actions come out. */
#include "raft/core.h"

static struct raft_head head_for(const struct raft *raft, uint8_t type, uint64_t to)
{
	return (struct raft_head){
		.version = RAFT_MESSAGE_VERSION,
		.type = type,
		.trouble = raft->is_starting ? RAFT_STARTING : raft->trouble,
		.group = raft->opts.group,
		.from = raft->opts.id,
		.to = to,
		.term = raft->term,
	};
}

/* An append names the entry before it, and a read reply commits entries that were sent before it. */
static bool is_ordered(uint8_t type)
{
	return type == RAFT_MSG_APPEND || type == RAFT_MSG_CHUNK || type == RAFT_MSG_PROPOSE ||
	       type == RAFT_MSG_READ_REPLY;
}

struct raft_head *weft__raft_send(struct raft *raft, struct raft_action *action, uint8_t type, uint64_t to)
{
	struct raft_head *head = &raft->out.head;

	*head = head_for(raft, type, to);
	*action = (struct raft_action){
		.type = RAFT_SEND, .peer = to, .head = head, .head_bytes = sizeof(*head), .data = ""};
	action->overtakes = !is_ordered(type);
	return head;
}

struct raft_head *weft__raft_post(struct raft *raft, uint8_t type, uint64_t to)
{
	struct raft_head *head = &raft->outbox[(raft->first_posted + raft->posted_count) % RAFT_OUTBOX];

	if (raft->posted_count < RAFT_OUTBOX)
		raft->posted_count++;
	else
		raft->first_posted++;
	*head = head_for(raft, type, to);
	return head;
}

static bool next_posted(struct raft *raft, struct raft_action *action)
{
	const struct raft_head *head = &raft->outbox[raft->first_posted % RAFT_OUTBOX];

	if (!raft->posted_count)
		return false;
	raft->first_posted++;
	raft->posted_count--;
	*weft__raft_send(raft, action, head->type, head->to) = *head;
	return true;
}

/*
 * A pulse is an append of nothing at index 0, which fits every log: it is not rejected for having overtaken entries, and commits
 * only those that the follower knows to be the leader's.
 */
static bool send_pulse(struct raft *raft, struct raft_peer *peer, struct raft_action *action)
{
	struct raft_head *head = weft__raft_send(raft, action, RAFT_MSG_APPEND, peer->id);

	head->flags = RAFT_FLAG_ASK | (raft->leading.bulk ? RAFT_FLAG_BULK : 0);
	head->commit_index = raft->commit_index;
	head->round = raft->leading.round;
	action->overtakes = true;
	peer->owes_pulse = false;
	return true;
}

/* To all, before entries go to any. */
static bool next_owed_pulse(struct raft *raft, struct raft_action *action)
{
	if (raft->state != RAFT_LEADER || raft->cursor)
		return false;
	weft__raft_announce_bulk(raft);
	for (struct raft_peer *peer = raft->peers; peer < raft->peers + raft->peer_count; peer++)
		if (peer->owes_pulse)
			return send_pulse(raft, peer, action);
	return false;
}

static bool next_for(struct raft *raft, struct raft_peer *peer, struct raft_action *action)
{
	if (raft->state != RAFT_LEADER)
		return weft__raft_next_request(raft, peer, action);
	return weft__raft_next_append(raft, peer, action) || weft__raft_next_read_reply(raft, peer, action) ||
	       weft__raft_next_timeout_now(raft, peer, action) || weft__raft_next_chunk(raft, peer, action);
}

static bool next_for_peers(struct raft *raft, struct raft_action *action)
{
	unsigned int count = raft->state == RAFT_LEADER ? raft->peer_count : raft->voter_count;

	for (; raft->cursor < count; raft->cursor++) {
		struct raft_peer *peer = &raft->peers[raft->cursor];

		if (peer != raft->self && next_for(raft, peer, action))
			return true;
	}
	return false;
}

/* They count as no beat, since no answer can be heard. */
bool weft__raft_next_pulse(struct raft *raft, unsigned int *cursor, struct raft_action *action)
{
	while (raft->state == RAFT_LEADER && *cursor < raft->peer_count) {
		struct raft_peer *peer = &raft->peers[(*cursor)++];

		if (peer != raft->self)
			return send_pulse(raft, peer, action);
	}
	if ((*cursor)++ || !raft->leader)
		return false;
	raft->following.owes_reply = true;
	return weft__raft_next_reply(raft, action);
}

bool weft__raft_next(struct raft *raft, struct raft_action *action)
{
	if (!raft->started)
		return weft__raft_next_apply(raft, action);
	/* Only this write makes a snapshot the one that is installed, read from, and safe from the next that begins. */
	if (raft->disk.owes_snapshot)
		return weft__raft_next_write(raft, action);
	if (weft__raft_next_install(raft, action))
		return true;
	if (raft->changed) {
		raft->changed = false;
		*action = (struct raft_action){.type = RAFT_CHANGED};
		return true;
	}
	/* Appends go before the write, so that all disks work at once; replies behind it, in case it is done at once. */
	return next_posted(raft, action) || weft__raft_next_forward(raft, action) ||
	       weft__raft_next_read(raft, action) || next_owed_pulse(raft, action) || next_for_peers(raft, action) ||
	       weft__raft_next_write(raft, action) || weft__raft_next_vote(raft, action) ||
	       weft__raft_next_reply(raft, action) || weft__raft_next_store(raft, action) ||
	       weft__raft_next_readable(raft, action) || weft__raft_next_apply(raft, action);
}
