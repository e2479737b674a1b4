/* SPDX-License-Identifier: Apache-2.0 */
/* Commands on their way into the leader's log. Who proposes sees them applied, or proposes them again. */
#include "raft/core.h"

#include <stdlib.h>

static bool has_room(const struct raft *raft)
{
	uint64_t done_index = MIN(raft->commit_index, raft->disk.durable_index);

	if (raft->state != RAFT_LEADER)
		return weft__raft_log_bytes_after(&raft->proposals, raft->forwarded_index) < raft->opts.flight_bytes;
	return !raft->leading.transferee &&
	       weft__raft_log_bytes_after(&raft->log, done_index) < raft->opts.backlog_bytes;
}

static int append_command(struct raft *raft, struct raft_entry *head, const void *data)
{
	size_t len_bytes = head->len_bytes;
	void *amended = raft->opts.amend ? raft->opts.amend(data, &len_bytes, raft->opts.user) : NULL;
	int rc;

	head->len_bytes = len_bytes;
	rc = weft__raft_append(raft, head, amended ?: data);
	free(amended);
	return rc;
}

int weft__raft_propose(struct raft *raft, const void *data, size_t len_bytes)
{
	struct raft_entry head = {.term = raft->term, .len_bytes = len_bytes, .type = RAFT_ENTRY_COMMAND};

	if (len_bytes > RAFT_ENTRY_MAX_BYTES)
		return -WEFT_EMSGSIZE;
	if (!raft->leader)
		return -WEFT_EUNREACHABLE;
	if (!has_room(raft))
		return -WEFT_EAGAIN;
	weft__raft_wake(raft);
	if (raft->state == RAFT_LEADER)
		return append_command(raft, &head, data);
	return weft__raft_log_append(&raft->proposals, &head, data);
}

int weft__raft_on_propose(struct raft *raft, struct raft_peer *peer, const struct raft_entries *entries)
{
	const struct raft_entry *entry = entries->data;
	int rc = 0, refusal = 0;

	for (uint32_t i = 0; i < entries->count && !rc; i++, entry = weft__raft_entry_next(entry)) {
		int error = raft->opts.check ? raft->opts.check(entry + 1, entry->len_bytes, raft->opts.user) : 0;

		if (error)
			refusal = error;
		else
			rc = weft__raft_propose(raft, entry + 1, entry->len_bytes);
	}
	peer->awaited_index = raft->log.last_index;
	return rc && rc != -WEFT_EAGAIN ? rc : refusal;
}

bool weft__raft_next_forward(struct raft *raft, struct raft_action *action)
{
	struct raft_entries run;

	if (raft->state != RAFT_FOLLOWER || !raft->leader)
		raft->forwarded_index = raft->proposals.last_index;
	if (!weft__raft_log_take(&raft->proposals, &raft->forwarded_index, raft->opts.batch_bytes, &run))
		return false;
	weft__raft_send(raft, action, RAFT_MSG_PROPOSE, raft->leader)->count = run.count;
	action->data = run.data;
	action->len_bytes = run.len_bytes;
	return true;
}
