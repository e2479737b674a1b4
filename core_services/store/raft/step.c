/* SPDX-License-Identifier: Apache-2.0 */
/* Where each event goes, and the rules of terms that all messages pass first. */
#include "raft/core.h"

static int from_leader(struct raft *raft, const struct raft_message *message)
{
	const struct raft_head *head = &message->head;

	if (raft->state == RAFT_LEADER || (raft->leader && raft->leader != head->from))
		return -WEFT_EPROTO;
	if (head->type == RAFT_MSG_APPEND && weft__raft_contradicts(raft, message))
		return -WEFT_ECONFLICT;
	if (!(head->type == RAFT_MSG_READ_REPLY && raft->quiet && raft->reads.is_quiet))
		weft__raft_hear_leader(raft, head);
	switch (head->type) {
	case RAFT_MSG_APPEND:
		return weft__raft_on_append(raft, message);
	case RAFT_MSG_CHUNK:
		return weft__raft_on_chunk(raft, message);
	case RAFT_MSG_READ_REPLY:
		weft__raft_on_read_reply(raft, head);
		return 0;
	default: /* RAFT_MSG_TIMEOUT_NOW */
		weft__raft_learn_commit(raft, head->commit_index);
		if (weft__raft_may_campaign(raft))
			weft__raft_campaign(raft);
		return 0;
	}
}

static int to_leader(struct raft *raft, const struct raft_message *message)
{
	const struct raft_head *head = &message->head;
	struct raft_peer *peer = weft__raft_peer(raft, head->from);

	if (raft->state != RAFT_LEADER || !peer)
		return 0;
	switch (head->type) {
	case RAFT_MSG_APPEND_REPLY:
		return weft__raft_on_append_reply(raft, peer, head);
	case RAFT_MSG_CHUNK_REPLY:
		return weft__raft_on_chunk_reply(raft, peer, head);
	case RAFT_MSG_PROPOSE:
		return weft__raft_on_propose(raft, peer, &message->entries);
	default: /* RAFT_MSG_READ */
		weft__raft_on_read(raft, peer, head);
		return 0;
	}
}

static int in_term(struct raft *raft, const struct raft_message *message)
{
	const struct raft_head *head = &message->head;

	if (head->term < raft->term) {
		if (head->type == RAFT_MSG_APPEND || head->type == RAFT_MSG_VOTE)
			weft__raft_post(raft, RAFT_MSG_NEWER_TERM, head->from);
		return 0;
	}
	if (head->term > raft->term)
		weft__raft_become_follower(raft, head->term);
	switch (head->type) {
	case RAFT_MSG_NEWER_TERM:
		return 0;
	case RAFT_MSG_VOTE:
		weft__raft_on_vote(raft, head);
		return 0;
	case RAFT_MSG_VOTE_GRANT:
		if (raft->state == RAFT_CANDIDATE)
			weft__raft_on_grant(raft, head);
		return 0;
	case RAFT_MSG_APPEND:
	case RAFT_MSG_CHUNK:
	case RAFT_MSG_READ_REPLY:
	case RAFT_MSG_TIMEOUT_NOW:
		return from_leader(raft, message);
	default:
		return to_leader(raft, message);
	}
}

static int receive(struct raft *raft, const struct raft_event *event)
{
	struct raft_message message;
	const struct raft_head *head = &message.head;
	int rc = weft__raft_message_decode(event->data, event->len_bytes, &message);

	if (rc)
		return rc;
	if (head->group != raft->opts.group || (event->peer && event->peer != head->from))
		return -WEFT_EPROTO;
	/* No fault of the sender: it is for who had this address before a disk was lost. */
	if (head->to != raft->opts.id)
		return 0;
	/* These three change nobody's term. */
	if (head->type == RAFT_MSG_WAKE)
		weft__raft_on_wake(raft, head->from);
	else if (head->type == RAFT_MSG_PRE_VOTE)
		weft__raft_on_pre_vote(raft, head);
	else if (head->type != RAFT_MSG_PRE_VOTE_GRANT)
		return in_term(raft, &message);
	else if (raft->state == RAFT_PRE_CANDIDATE && head->term == raft->term + 1)
		weft__raft_on_grant(raft, head);
	return 0;
}

static void tick(struct raft *raft)
{
	if (raft->now_ns >= raft->reads.retry_ns)
		weft__raft_retry_reads(raft);
	if (raft->state == RAFT_LEADER)
		weft__raft_leader_tick(raft);
	else
		weft__raft_election_tick(raft);
}

uint64_t weft__raft_deadline(const struct raft *raft)
{
	if (raft->state == RAFT_LEADER)
		return MIN(raft->leading.beat_ns, MIN(raft->leading.notice_ns, raft->leading.widen_ns));
	return MIN(raft->reads.retry_ns, weft__raft_election_deadline(raft));
}

static void peer_down(struct raft *raft, uint64_t id)
{
	struct raft_peer *peer = weft__raft_peer(raft, id);

	if (!id || id == raft->opts.id)
		return;
	if (id == raft->leader) {
		weft__raft_leader_is_down(raft);
	} else if (raft->state != RAFT_LEADER) {
		weft__raft_on_wake(raft, id);
	} else if (peer && peer->heard) {
		peer->heard = false;
		weft__raft_probe(peer);
		weft__raft_wake(raft);
	}
}

static void peer_up(struct raft *raft, uint64_t id)
{
	struct raft_peer *peer = weft__raft_peer(raft, id);

	if (!id || id == raft->opts.id)
		return;
	if (id == raft->leader) {
		raft->following.owes_reply = true;
		weft__raft_retry_reads(raft);
	} else if (peer && (raft->state == RAFT_LEADER || (!raft->leader && peer->voter))) {
		peer->ask = true;
	}
}

static void set_trouble(struct raft *raft, uint8_t trouble)
{
	if (trouble == (raft->is_starting ? RAFT_STARTING : raft->trouble))
		return;
	raft->is_starting = trouble == RAFT_STARTING;
	raft->trouble = raft->is_starting ? 0 : trouble;
	if (raft->state == RAFT_LEADER)
		weft__raft_consider_handover(raft);
	else
		raft->following.owes_reply = true;
}

static int handle(struct raft *raft, const struct raft_event *event)
{
	switch (event->type) {
	case RAFT_TICK:
		tick(raft);
		return 0;
	case RAFT_RECEIVE:
		return receive(raft, event);
	case RAFT_PROPOSE:
		return weft__raft_propose(raft, event->data, event->len_bytes);
	case RAFT_READ:
	case RAFT_RENEW:
		weft__raft_want_read(raft, event->number, event->type == RAFT_RENEW);
		return 0;
	case RAFT_WRITTEN:
		return weft__raft_on_written(raft, event->number);
	case RAFT_SET_MEMBER:
		if (event->number && event->member->voter) /* that would be two changes of the quorum at once */
			return -WEFT_EINVAL;
		return weft__raft_change(raft, event->number ?: event->member->id, event->member);
	case RAFT_ADD_LEARNERS:
		return weft__raft_add_learners(raft, event->member, event->number);
	case RAFT_REMOVE_MEMBER:
		return weft__raft_change(raft, event->peer, NULL);
	case RAFT_TRANSFER:
		return weft__raft_transfer(raft, event->peer);
	case RAFT_PEER_DOWN:
		peer_down(raft, event->peer);
		return 0;
	case RAFT_PEER_UP:
		peer_up(raft, event->peer);
		return 0;
	case RAFT_TROUBLE:
		set_trouble(raft, event->number);
		return 0;
	case RAFT_SNAPSHOT_TAKEN:
		return weft__raft_on_snapshot_taken(raft, event->snapshot);
	case RAFT_SNAPSHOT_STORED:
		weft__raft_on_snapshot_stored(raft, event->number);
		return 0;
	case RAFT_SNAPSHOT_FAILED:
		weft__raft_on_snapshot_failed(raft);
		return 0;
	}
	return -WEFT_EINVAL;
}

int weft__raft_step(struct raft *raft, const struct raft_event *event, uint64_t now_ns)
{
	uint64_t commit_index = raft->commit_index;
	int rc;

	raft->now_ns = MAX(raft->now_ns, now_ns);
	raft->cursor = 0;
	rc = handle(raft, event);
	WEFT_DASSERT(raft->commit_index >= commit_index);
#ifndef NDEBUG
	weft__raft_check_invariants(raft);
#endif
	return rc;
}
