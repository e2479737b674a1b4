/* SPDX-License-Identifier: Apache-2.0 */
/* Taking a leader's entries (3.5), and telling it what is held in memory and what is durable. */
#include "raft/core.h"

/* Whether the log has that entry of the leader's, and so all before it. What is committed every later leader has. */
bool weft__raft_agree(struct raft *raft, uint64_t index, uint64_t term)
{
	struct raft_following *following = &raft->following;

	following->agreed_index = MAX(following->agreed_index, raft->commit_index);
	if (index <= following->agreed_index)
		return true;
	if (index > raft->log.last_index || weft__raft_log_term(&raft->log, index) != term)
		return false;
	following->agreed_index = index;
	return true;
}

static bool is_at_odds(const struct raft *raft, uint64_t index, uint64_t term)
{
	if (index < raft->log.base_index)
		return term > raft->log.base_term;
	return index <= raft->commit_index && term != weft__raft_log_term(&raft->log, index);
}

bool weft__raft_contradicts(const struct raft *raft, const struct raft_message *message)
{
	const struct raft_entry *entry = message->entries.data;
	uint64_t index = message->head.index;

	if (is_at_odds(raft, index, message->head.log_term))
		return true;
	for (uint32_t i = 0; i < message->entries.count && index < raft->commit_index;
	     i++, entry = weft__raft_entry_next(entry))
		if (is_at_odds(raft, ++index, entry->term))
			return true;
	return false;
}

void weft__raft_learn_commit(struct raft *raft, uint64_t commit_index)
{
	raft->leader_commit_index = MAX(raft->leader_commit_index, commit_index);
	raft->commit_index = MAX(raft->commit_index, MIN(commit_index, raft->following.agreed_index));
	if (raft->receiving.snapshot.index <= raft->commit_index)
		weft__raft_discard_snapshot(raft);
}

static int take_entries(struct raft *raft, const struct raft_entries *entries)
{
	uint64_t index = entries->first_index, end = index + entries->count;
	const struct raft_entry *entry = entries->data;

	/* A message that is late or repeated must not cut off what came after it. */
	for (; index < end && weft__raft_agree(raft, index, entry->term); index++)
		entry = weft__raft_entry_next(entry);
	if (index == end)
		return 0;
	if (entry->term < weft__raft_log_term(&raft->log, index - 1))
		return -WEFT_EPROTO;
	if (weft__raft_disk_is_behind(raft)) {
		raft->following.owes_reply = true;
		return 0;
	}
	if (index <= raft->log.last_index)
		weft__raft_truncate(raft, index - 1);
	for (; index < end; index++, entry = weft__raft_entry_next(entry)) {
		if (weft__raft_append(raft, entry, entry + 1))
			return -WEFT_ENOMEM;
		raft->following.agreed_index = index;
	}
	return 0;
}

int weft__raft_on_append(struct raft *raft, const struct raft_message *message)
{
	struct raft_following *following = &raft->following;
	const struct raft_head *head = &message->head;
	int rc = 0;

	following->round = MAX(following->round, head->round);
	if (weft__raft_agree(raft, head->index, head->log_term)) {
		following->owes_reply |= head->flags & RAFT_FLAG_ASK;
		rc = take_entries(raft, &message->entries);
	} else {
		following->rejected_index = head->index;
		following->rejected_term = head->log_term;
	}
	weft__raft_learn_commit(raft, head->commit_index);
	return rc;
}

/* Nothing, while a crash could take us back to a term whose leader may still replace these entries. */
static uint64_t promised_index(const struct raft *raft)
{
	return weft__raft_vote_is_durable(raft) ? MIN(raft->following.agreed_index, raft->disk.durable_index) : 0;
}

/* The hint lets the leader skip a whole term of entries with each probe. */
static void reject(struct raft *raft, struct raft_head *head)
{
	struct raft_following *following = &raft->following;

	head->flags |= RAFT_FLAG_REJECT;
	head->index = following->rejected_index;
	head->held_index = weft__raft_log_find(&raft->log, head->index - 1, following->rejected_term);
	head->log_term = weft__raft_log_term(&raft->log, head->held_index);
	following->rejected_index = 0;
}

/* It never waits for the disk: an echo says only that we have voted in no later term, and no crash undoes that. */
bool weft__raft_next_reply(struct raft *raft, struct raft_action *action)
{
	struct raft_following *following = &raft->following;
	bool accepts = following->owes_reply || promised_index(raft) > following->acked_index;
	struct raft_head *head;

	if (raft->state != RAFT_FOLLOWER || !raft->leader || (!accepts && !following->rejected_index))
		return false;
	head = weft__raft_send(raft, action, RAFT_MSG_APPEND_REPLY, raft->leader);
	head->flags = weft__raft_disk_is_behind(raft) ? RAFT_FLAG_FULL : 0;
	head->round = following->round;
	if (accepts) {
		head->index = following->acked_index = promised_index(raft);
		head->held_index = following->agreed_index;
		following->owes_reply = false;
	} else {
		reject(raft, head);
	}
	return true;
}
