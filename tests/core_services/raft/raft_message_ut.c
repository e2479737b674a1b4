/* SPDX-License-Identifier: Apache-2.0 */
/*
 * golden/ has one message of each type of version 1, in hexadecimal words of 8 bytes. They were written from docs/internals/raft.md, and
 * never change: a later version must still read them.
 */
#include "group.h"
#include "suite.h"

#include <CUnit/CUnit.h>
#include <stdio.h>
#include <string.h>
#include <weft/errors.h>

struct golden {
	union {
		struct raft_head head;
		unsigned char bytes[256];
	};
	size_t len_bytes;
	bool sent;
};

static const char *const names[] = {NULL,     "pre-vote",     "pre-vote-grant", "vote",        "vote-grant",
				    "append", "append-reply", "chunk",          "chunk-reply", "propose",
				    "read",   "read-reply",   "timeout-now",    "newer-term",  "wake"};
static struct golden awaited[SUITE_COUNT(names)];

static struct golden load(unsigned int type)
{
	struct golden golden = {0};
	char path[sizeof(GOLDEN_DIR) + 32];
	FILE *file;

	snprintf(path, sizeof(path), GOLDEN_DIR "/%s.hex", names[type]);
	file = fopen(path, "r");
	CU_ASSERT_FATAL(file != NULL);
	while (fscanf(file, "%2hhx", &golden.bytes[golden.len_bytes]) == 1)
		golden.len_bytes++;
	fclose(file);
	return golden;
}

static void compare(const void *message, size_t len_bytes)
{
	const struct raft_head *head = message;
	struct golden *golden = &awaited[head->type];

	if (head->type == RAFT_MSG_READ || head->type == RAFT_MSG_READ_REPLY) {
		golden->head.read_id = head->read_id;                               /* it is random */
		golden->head.election_ms = (uint32_t)(group.opts.election_ns / MS); /* older members send 0 */
	}
	golden->sent |= len_bytes == golden->len_bytes && !memcmp(message, golden->bytes, len_bytes);
}

static int receive(unsigned int id, const struct golden *golden)
{
	return STEP(id, RAFT_RECEIVE, .data = golden->bytes, .len_bytes = golden->len_bytes);
}

static void a_group_sends_the_golden_messages(void)
{
	struct raft_member third = {.id = 3, .voter = true, .flags = 0x0102, .name = "c", .address = "udp:c"};

	for (unsigned int type = 1; type < SUITE_COUNT(names); type++)
		awaited[type] = load(type);
	group_reset();
	group.tap = compare;
	group.opts.batch_bytes = group.opts.retain_bytes = 1;
	group.opts.chunk_bytes = 4;
	group_start(3, 3);
	group_isolate(3, true);
	STEP(2, RAFT_READ, .number = 1);
	group_run(0);
	STEP(2, RAFT_PROPOSE, .data = "hello", .len_bytes = 5);
	group_run(0);
	STEP(1, RAFT_SET_MEMBER, .member = &third);
	group_run(200 * MS);
	group_isolate(3, false);
	group_run(50 * MS);
	STEP(1, RAFT_TRANSFER, .peer = 2);
	group_run(0);
	receive(2, &awaited[RAFT_MSG_APPEND]);
	group_run(0);
	for (unsigned int type = 1; type < SUITE_COUNT(names); type++)
		CU_assertImplementation(awaited[type].sent, __LINE__, names[type], __FILE__, "", CU_FALSE);
}

static void golden_messages_are_read_and_no_part_of_one(void)
{
	for (unsigned int type = 1; type < SUITE_COUNT(names); type++) {
		struct golden golden = load(type);
		struct raft_message message = {0};

		CU_ASSERT(!weft__raft_message_decode(golden.bytes, golden.len_bytes, &message) &&
			  message.head.type == type);
		CU_ASSERT_EQUAL(weft__raft_message_sender(golden.bytes, golden.len_bytes), message.head.from);
		for (size_t len_bytes = 0; len_bytes < golden.len_bytes - message.chunk_bytes; len_bytes++)
			CU_ASSERT_EQUAL(weft__raft_message_decode(golden.bytes, len_bytes, &message), -WEFT_EPROTO);
	}
}

static void an_append_with_a_wrong_byte_changes_nothing(void)
{
	static const struct {
		unsigned int offset, value;
		int rc;
	} spoilt[] = {
		{0, 2, -WEFT_EVERSION},
		{1, 15, -WEFT_EPROTO},   /* type */
		{4, 2, -WEFT_EPROTO},    /* count */
		{8, 8, -WEFT_EPROTO},    /* group */
		{16, 3, -WEFT_EPROTO},   /* a second leader */
		{24, 9, 0},              /* for another member */
		{39, 255, -WEFT_EPROTO}, /* term */
		{47, 255, -WEFT_EPROTO}, /* index */
		{72, 1, -WEFT_EPROTO},   /* the entry's term falls */
		{72, 3, -WEFT_EPROTO},   /* or has not begun */
		{83, 255, -WEFT_EPROTO}, /* its length */
		{84, RAFT_ENTRY_MEMBERSHIP, -WEFT_EPROTO},
	};
	struct golden sound = load(RAFT_MSG_APPEND);

	group_reset();
	group_start(3, 3);
	for (unsigned int i = 0; i < SUITE_COUNT(spoilt); i++) {
		struct golden golden = sound;

		golden.bytes[spoilt[i].offset] = spoilt[i].value;
		CU_ASSERT_EQUAL(receive(2, &golden), spoilt[i].rc);
	}
	CU_ASSERT_EQUAL(STEP(2, RAFT_RECEIVE, .peer = 3, .data = sound.bytes, .len_bytes = sound.len_bytes),
			-WEFT_EPROTO);
	CU_ASSERT(group_status(2).last_index == 2 && !group_run(0));
	CU_ASSERT(!receive(2, &sound) && group_status(2).last_index == 3);
}

static void the_largest_membership_comes_back_as_it_was(void)
{
	static struct raft_membership all = {.count = RAFT_MEMBERS_MAX}, back;
	static char bytes[RAFT_MEMBERSHIP_MAX_BYTES];

	for (unsigned int i = 0; i < all.count; i++) {
		all.members[i].id = all.members[i].flags = all.members[i].priority = i + 1;
		all.members[i].voter = i % 2;
		memset(all.members[i].name, 'n', RAFT_NAME_MAX);
		memset(all.members[i].address, 'a', RAFT_ADDRESS_MAX);
	}
	CU_ASSERT_EQUAL(weft__raft_membership_encode(&all, bytes), sizeof(bytes));
	CU_ASSERT(!weft__raft_membership_decode(bytes, sizeof(bytes), &back) && !memcmp(&all, &back, sizeof(all)));
	all.members[5].id = 1;
	CU_ASSERT_EQUAL(weft__raft_membership_decode(bytes, weft__raft_membership_encode(&all, bytes), NULL),
			-WEFT_EPROTO);
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(a_group_sends_the_golden_messages),
		SUITE_CASE(golden_messages_are_read_and_no_part_of_one),
		SUITE_CASE(an_append_with_a_wrong_byte_changes_nothing),
		SUITE_CASE(the_largest_membership_comes_back_as_it_was),
	};

	return suite_main("raft_message", cases, SUITE_COUNT(cases), argc, argv);
}
