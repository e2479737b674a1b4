/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A living Raft group, with somebody in its network who says anything in anybody's name. Raft does not agree in the face of
 * lies; but no member may crash, hang, take back what it has applied, or give its runner an action that is unsound.
 */
#include "fuzz.h"
#include "group.h"

#include <stdlib.h>
#include <string.h>
#include <sys/param.h>
#include <weft/assert.h>

#define MEMBERS 4
#define MOVES_MAX 100

static const uint8_t *input, *input_end;

static uint8_t byte(void)
{
	return input < input_end ? *input++ : 0;
}

/* Mostly a number that is nearly right, which gets past the first checks. */
static uint64_t near(uint64_t right)
{
	uint8_t choice = byte();

	if (choice < 128)
		return right + (choice + 4) % 8 - 4;
	return choice < 248 ? choice - 128u : RAFT_NUMBER_MAX + choice - 254;
}

/* In memory of exactly its length. */
static void inject(unsigned int id, const void *data, size_t len_bytes)
{
	void *message = memcpy(malloc(MAX(len_bytes, 1)), data, len_bytes);

	STEP(id, RAFT_RECEIVE, .peer = weft__raft_message_sender(message, len_bytes), .data = message,
	     .len_bytes = len_bytes);
	free(message);
}

static size_t forge_membership(void *out)
{
	static struct raft_membership membership;

	membership.count = 0;
	for (unsigned int id = 1; id <= MEMBERS + 1; id++) {
		uint8_t role = byte();

		if (role & 3)
			membership.members[membership.count++] = (struct raft_member){.id = id,
										      .voter = role & 1,
										      .priority = role >> 7};
	}
	return weft__raft_membership_encode(&membership, out);
}

static size_t forge_body(struct raft_head *head, char *body)
{
	size_t len_bytes = 0;

	if (head->type == RAFT_MSG_CHUNK) {
		head->membership_bytes = head->offset_bytes ? 0 : forge_membership(body);
		return head->membership_bytes + byte();
	}
	if (head->type == RAFT_MSG_APPEND || head->type == RAFT_MSG_PROPOSE)
		head->count = byte() % 4;
	for (uint32_t i = 0; i < head->count; i++) {
		struct raft_entry *entry = (void *)(body + len_bytes);

		entry->term = near(head->term);
		entry->type = RAFT_ENTRY_COMMAND + byte() % 3;
		entry->len_bytes = entry->type == RAFT_ENTRY_MEMBERSHIP ? forge_membership(entry + 1) : byte();
		len_bytes += weft__raft_entry_size(entry->len_bytes);
	}
	return len_bytes;
}

static void forge(unsigned int id)
{
	struct raft_status status = group_status(id);
	struct {
		struct raft_head head;
		char body[1024];
	} message = {.head = {.version = RAFT_MESSAGE_VERSION, .group = group.opts.group, .to = id}};
	struct raft_head *head = &message.head;

	head->type = byte() % 16;
	head->flags = byte();
	head->trouble = head->flags >> 7;
	head->from = 1 + byte() % (MEMBERS + 1);
	head->term = near(status.term);
	head->index = near(status.last_index);
	head->log_term = near(status.term);
	head->commit_index = near(head->type == RAFT_MSG_CHUNK ? 0 : status.last_index);
	head->round = near(0);
	inject(id, &message, sizeof(*head) + forge_body(head, message.body));
}

static void operate(unsigned int id)
{
	static const enum raft_event_type types[] = {RAFT_READ,     RAFT_SET_MEMBER,     RAFT_REMOVE_MEMBER,
						     RAFT_TRANSFER, RAFT_PEER_DOWN,      RAFT_PEER_UP,
						     RAFT_TROUBLE,  RAFT_SNAPSHOT_FAILED};
	uint8_t what = byte(), number = byte();
	struct raft_member member = {.id = number % 8, .voter = what & 8, .priority = what >> 7};

	STEP(id, types[what % 8], .peer = member.id, .number = number, .member = &member);
}

static void move(unsigned int kind, unsigned int id)
{
	uint8_t number = kind < 4 ? byte() : 0;
	size_t len_bytes = MIN(number, input_end - input);

	switch (kind) {
	case 0:
		inject(id, input, len_bytes);
		input += len_bytes;
		break;
	case 1:
		group_run(3 * MS * number);
		break;
	case 2:
		group_propose(id, number);
		break;
	case 3:
		group_isolate(id, number & 1);
		group.members[id].disk_stuck = number & 2;
		group.members[id].store_stuck = number & 4;
		break;
	case 4:
		operate(id);
		break;
	default:
		forge(id);
	}
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len_bytes)
{
	uint64_t applied[1 + MEMBERS] = {0};

	group_reset();
	group.opts.batch_bytes = group.opts.chunk_bytes = group.opts.retain_bytes = 32;
	group.opts.flight_bytes = 64;
	group.opts.backlog_bytes = group.opts.recovery_bytes = 512;
	group_start(MEMBERS, MEMBERS - 1);
	input = data;
	input_end = data + len_bytes;
	for (unsigned int moves = 0; moves < MOVES_MAX && input < input_end; moves++) {
		uint8_t choice = byte();
		unsigned int id = 1 + choice / 8 % MEMBERS;
		struct raft_status status;

		move(choice % 8, id);
		if (choice < 128)
			group_run(0);
		status = group_status(id);
		WEFT_ASSERT(applied[id] <= status.applied_index && status.applied_index <= status.commit_index &&
			    MAX(status.commit_index, status.durable_index) <= status.last_index);
		applied[id] = status.applied_index;
	}
	return 0;
}
