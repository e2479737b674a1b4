/* SPDX-License-Identifier: Apache-2.0 */
/* A run in words: the time in ms, the member, and what happens. An entry is INDEX@TERM. */
#include "world.h"

#include <stdarg.h>
#include <stdio.h>

static void begin_line(const struct machine *machine)
{
	printf("%5lu.%03lu ", world.now_ns / MS, world.now_ns % MS / US);
	if (machine)
		printf("m%-2lu ", machine->id);
	else
		printf("    ");
}

void trace(const struct machine *machine, const char *format, ...)
{
	va_list arguments;

	begin_line(machine);
	va_start(arguments, format);
	vprintf(format, arguments);
	va_end(arguments);
	putchar('\n');
}

static void print_fields(const struct raft_head *head)
{
	switch (head->type) {
	case RAFT_MSG_PRE_VOTE:
	case RAFT_MSG_VOTE:
		printf(", last %lu@%lu", head->index, head->log_term);
		break;
	case RAFT_MSG_APPEND:
		printf(", %u after %lu@%lu, commit %lu, round %lu", head->flags & RAFT_FLAG_QUIET ? 0 : head->count,
		       head->index, head->log_term, head->commit_index, head->round);
		break;
	case RAFT_MSG_APPEND_REPLY:
		printf(", index %lu, holds %lu, round %lu", head->index, head->held_index, head->round);
		break;
	case RAFT_MSG_CHUNK:
		printf(", of %lu@%lu, at %lu of %lu", head->index, head->log_term, head->offset_bytes,
		       head->total_bytes);
		break;
	case RAFT_MSG_CHUNK_REPLY:
		printf(", of %lu, has %lu, stored %lu", head->index, head->offset_bytes, head->stored_bytes);
		break;
	case RAFT_MSG_READ:
	case RAFT_MSG_READ_REPLY:
		printf(", id ..%04x, commit %lu", (uint16_t)head->read_id, head->commit_index);
		break;
	default:
		break;
	}
}

void trace_message(const struct machine *machine, const char *verb, const struct raft_head *head)
{
	static const char *const types[] = {"pre-vote",     "pre-vote grant", "vote",        "vote grant", "append",
					    "append reply", "chunk",          "chunk reply", "propose",    "read",
					    "read reply",   "timeout now",    "newer term",  "wake"};
	static const char *const flags[] = {"ask", "quiet", "reject", "full", "failed"};

	if (!world.tracing)
		return;
	begin_line(machine);
	printf("%s m%lu>m%lu %s: term %lu", verb, head->from, head->to, types[head->type - 1], head->term);
	print_fields(head);
	for (unsigned int i = 0; i < sizeof(flags) / sizeof(*flags); i++)
		if (head->flags >> i & 1)
			printf(", %s", flags[i]);
	putchar('\n');
}

void trace_write(const struct machine *machine, const struct raft_write *write)
{
	if (!world.tracing)
		return;
	begin_line(machine);
	printf("writes #%lu: term %lu, vote %lu, commit %lu", write->number, write->term, write->voted_for,
	       write->commit_index);
	if (write->entries.count)
		printf(", %u from %lu", write->entries.count, write->entries.first_index);
	if (write->snapshot_index)
		printf(", snapshot %lu%s", write->snapshot_index, write->drops_log ? " in place of the log" : "");
	putchar('\n');
}

void trace_status(const struct machine *machine)
{
	static const char *const states[] = {"follower", "pre-candidate", "candidate", "LEADER"};
	const struct raft_membership *membership = weft__raft_membership(machine->raft);
	struct raft_status status = machine_status(machine);

	if (!world.tracing)
		return;
	begin_line(machine);
	printf("is %s: term %lu, leader %lu, last %lu, commit %lu; members", states[status.state], status.term,
	       status.leader, status.last_index, status.commit_index);
	for (unsigned int i = 0; i < membership->count; i++)
		printf(membership->members[i].voter ? " %lu" : " (%lu)", membership->members[i].id);
	putchar('\n');
}
