/* SPDX-License-Identifier: Apache-2.0 */
/*
 * How a member of a consumer group retries and skips failing messages. consumer_sim explores its faults.
 */
#include "replay/consumer/assignment.h"
#include "suite.h"

#include <CUnit/Basic.h>
#include <string.h>

#define SECOND_NS UINT64_C(1000000000)

static struct consumer_assignment member;

static struct consumer_position at(uint64_t block)
{
	return (struct consumer_position){1, block, 0};
}

/* Returns the block from which it reads. */
static uint64_t resume(uint64_t now_ns)
{
	struct consumer_position start;

	weft__assignment_update(&member, now_ns);
	start = weft__assignment_seek(&member);
	weft__assignment_enter_log(&member, 1);
	return start.block;
}

static void own_partitions(unsigned int count)
{
	memset(&member, 0, sizeof member);
	member.token = member.group.members[0] = member.group.member_count = 1;
	member.group.partition_count = count;
	for (unsigned int i = 0; i < count; i++)
		member.group.partitions[i] = (struct consumer_partition){.owner = 1, .position = at(0)};
	resume(0);
}

static void fail(unsigned int partition, uint64_t block, uint64_t taken_ns, uint64_t now_ns)
{
	CU_ASSERT(weft__assignment_take(&member, partition, at(block)));
	weft__assignment_reject(&member, partition, &(struct consumer_failure){.end = at(block)}, taken_ns, now_ns);
}

static void a_rejection_does_not_go_back_before_a_skipped_message(void)
{
	own_partitions(1);
	member.group.partitions[0].skipped = at(1);
	CU_ASSERT(!weft__assignment_take(&member, 0, at(1)));
	fail(0, 2, 0, 0);
	CU_ASSERT(resume(SECOND_NS) == 1);
}

static void a_batch_ends_before_a_skipped_message(void)
{
	own_partitions(1);
	member.group.partitions[0].skipped = at(2);
	CU_ASSERT(weft__assignment_take(&member, 0, at(1)));
	CU_ASSERT(!weft__assignment_take(&member, 0, at(2)) && !weft__assignment_take(&member, 0, at(3)));
	resume(SECOND_NS);
	CU_ASSERT(!member.reading);
	weft__assignment_ack(&member);
	CU_ASSERT(resume(SECOND_NS) == 1 && !weft__assignment_take(&member, 0, at(2)));
	fail(0, 3, SECOND_NS, SECOND_NS);
	CU_ASSERT(resume(2 * SECOND_NS) == 2);
}

static void slow_failures_leave_the_other_partitions_as_much_time(void)
{
	own_partitions(3);
	fail(0, 1, 0, 10 * SECOND_NS);
	resume(10 * SECOND_NS);
	fail(1, 2, 10 * SECOND_NS, 20 * SECOND_NS);
	resume(39 * SECOND_NS);
	CU_ASSERT(member.reading == 4);
	resume(40 * SECOND_NS);
	CU_ASSERT(member.reading == 7);
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(a_rejection_does_not_go_back_before_a_skipped_message),
		SUITE_CASE(a_batch_ends_before_a_skipped_message),
		SUITE_CASE(slow_failures_leave_the_other_partitions_as_much_time),
	};

	return suite_main("assignment", cases, SUITE_COUNT(cases), argc, argv);
}
