/* SPDX-License-Identifier: Apache-2.0 */
#include "group.h"

#include "seed.h"

#include <stdlib.h>
#include <string.h>
#include <sys/param.h>
#include <weft/assert.h>

/* Of one run; more are lost. Members that were lied to can argue for ever, and here no time would pass. */
#define MESSAGES_MAX 2000

struct group group;

struct queued {
	struct weft_list link;
	uint64_t to;
	size_t len_bytes;
	char *message;
};

void group_reset(void)
{
	for (unsigned int id = 1; id <= group.count; id++)
		weft__raft_close(&group.members[id].raft);
	group = (struct group){.snapshot_bytes = 100};
	weft__raft_opts_init(&group.opts);
	group.opts.group = 7;
}

void group_start(unsigned int count, unsigned int voters)
{
	static struct raft_membership founders;

	group.count = founders.count = count;
	for (unsigned int id = 1; id <= count; id++)
		founders.members[id - 1] = (struct raft_member){.id = id, .voter = id <= voters};
	for (unsigned int id = 1; id <= count; id++) {
		weft_list_init(&group.members[id].queued);
		group.opts.id = id;
		group.opts.seed = nth_seed(id);
		WEFT_ASSERT(!weft__raft_open(&group.opts, NULL, &group.members[id].raft));
		WEFT_ASSERT(!weft__raft_start(group.members[id].raft, id == 1 ? &founders : NULL, 0));
	}
	group_run(MS);
	WEFT_ASSERT(group_status(1).state == RAFT_LEADER);
	memset(group.sent_of, 0, sizeof(group.sent_of));
}

int group_step(unsigned int id, struct raft_event event)
{
	return weft__raft_step(group.members[id].raft, &event, group.now_ns);
}

int group_propose(unsigned int id, size_t len_bytes)
{
	static char zeros[RAFT_ENTRY_MAX_BYTES];

	return STEP(id, RAFT_PROPOSE, .data = zeros, .len_bytes = len_bytes);
}

struct raft_status group_status(unsigned int id)
{
	struct raft_status status;

	weft__raft_status(group.members[id].raft, &status);
	return status;
}

void group_isolate(unsigned int id, bool isolated)
{
	for (unsigned int other = 1; other <= group.count; other++)
		group.cut[id][other] = group.cut[other][id] = isolated;
}

static void arrive(unsigned int from, uint64_t to, char *message, size_t len_bytes)
{
	if (to <= group.count && !group.cut[from][to] && !group.members[to].stopped)
		STEP(to, RAFT_RECEIVE, .peer = from, .data = message, .len_bytes = len_bytes);
	free(message);
}

static void deliver(unsigned int from, const struct raft_action *action)
{
	size_t len_bytes = action->head_bytes + action->len_bytes;
	char *message = calloc(1, len_bytes);

	group.sent++;
	group.sent_of[((const struct raft_head *)action->head)->type]++;
	if (!message || group.sent > MESSAGES_MAX) {
		free(message);
		return;
	}
	memcpy(message, action->head, action->head_bytes);
	if (action->type == RAFT_SEND)
		memcpy(message + action->head_bytes, action->data, action->len_bytes);
	else
		WEFT_ASSERT(action->offset_bytes + action->len_bytes <= action->snapshot->len_bytes);
	if (group.tap)
		group.tap(message, len_bytes);
	WEFT_ASSERT(action->peer && action->peer != from && len_bytes <= RAFT_MESSAGE_MAX_BYTES);
	if (group.members[from].link_slow && !action->overtakes) {
		struct queued *queued = malloc(sizeof *queued);

		WEFT_ASSERT(queued);
		*queued = (struct queued){.to = action->peer, .len_bytes = len_bytes, .message = message};
		weft_list_push_back(&group.members[from].queued, &queued->link);
	} else {
		arrive(from, action->peer, message, len_bytes);
	}
}

void group_pulse(unsigned int id)
{
	struct raft_action action;

	for (unsigned int cursor = 0; weft__raft_next_pulse(group.members[id].raft, &cursor, &action);)
		deliver(id, &action);
}

static void take_snapshot(unsigned int id)
{
	static struct raft_snapshot snapshot;

	weft__raft_applied(group.members[id].raft, &snapshot);
	snapshot.len_bytes = group.snapshot_bytes;
	STEP(id, RAFT_SNAPSHOT_TAKEN, .snapshot = &snapshot);
}

static void store(unsigned int id, const struct raft_action *action)
{
	struct group_member *member = &group.members[id];

	if (!action->offset_bytes) {
		member->snapshots_begun++;
		member->chunk_bytes = member->stored_bytes = 0;
	}
	WEFT_ASSERT(action->offset_bytes == member->chunk_bytes);
	member->chunk_bytes += action->len_bytes;
	if (member->store_fails)
		STEP(id, RAFT_SNAPSHOT_FAILED);
}

static void carry_out(unsigned int id, const struct raft_action *action)
{
	struct group_member *member = &group.members[id];
	const struct raft_entry *entry = action->entries.data;

	WEFT_ASSERT(weft__raft_entries_valid(&action->entries) && weft__raft_entries_valid(&action->write.entries));
	for (uint32_t i = 0; i < action->entries.count; i++, entry = weft__raft_entry_next(entry))
		member->commands += entry->type == RAFT_ENTRY_COMMAND;
	if (action->type == RAFT_SEND || action->type == RAFT_SEND_CHUNK)
		deliver(id, action);
	else if (action->type == RAFT_WRITE)
		member->issued = action->write.number;
	else if (action->type == RAFT_READABLE)
		member->readable = action->number;
	else if (action->type == RAFT_TAKE_SNAPSHOT)
		take_snapshot(id);
	else if (action->type == RAFT_STORE_CHUNK)
		store(id, action);
	else if (action->type == RAFT_INSTALL)
		member->installs++;
}

static bool do_one_thing(unsigned int id)
{
	struct group_member *member = &group.members[id];
	struct raft_action action;

	if (!member->link_slow && !weft_list_empty(&member->queued)) {
		struct queued *queued = WEFT_CONTAINER_OF(weft_list_pop_front(&member->queued), struct queued, link);

		arrive(id, queued->to, queued->message, queued->len_bytes);
		free(queued);
	} else if (member->written < member->issued && !member->disk_stuck) {
		member->written = member->issued;
		STEP(id, RAFT_WRITTEN, .number = member->written);
	} else if (member->stored_bytes < member->chunk_bytes && !member->store_stuck) {
		member->stored_bytes = member->chunk_bytes;
		STEP(id, RAFT_SNAPSHOT_STORED, .number = member->stored_bytes);
	} else if (weft__raft_next(member->raft, &action)) {
		carry_out(id, &action);
	} else if (weft__raft_deadline(member->raft) <= group.now_ns) {
		STEP(id, RAFT_TICK);
	} else {
		return false;
	}
	return true;
}

unsigned int group_run(uint64_t span_ns)
{
	uint64_t end_ns = group.now_ns + span_ns, next_ns = group.now_ns;

	group.sent = 0;
	while (next_ns <= end_ns) {
		group.now_ns = next_ns;
		next_ns = UINT64_MAX;
		for (unsigned int id = 1; id <= group.count; id++) {
			if (group.members[id].stopped)
				continue;
			while (do_one_thing(id))
				next_ns = group.now_ns;
			next_ns = MIN(next_ns, weft__raft_deadline(group.members[id].raft));
		}
	}
	group.now_ns = end_ns;
	return group.sent;
}
