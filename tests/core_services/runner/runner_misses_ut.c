/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Whose sessions a leader lets run out while it sends a snapshot. Times are virtual.
 */
#include "group.h"
#include "raft/core.h"
#include "runner/runner.h"
#include "suite.h"

#include <CUnit/CUnit.h>

#define KIB ((size_t)1024)
#define FORMER_ID 9

static struct replica leader;
static struct group_member *const receiver = &group.members[3];

static void send_snapshot(bool fails)
{
	struct raft_member named = {.id = 3, .name = "third"};

	group_reset();
	group.opts.batch_bytes = group.opts.chunk_bytes = group.opts.retain_bytes = KIB;
	group.snapshot_bytes = 100 * KIB;
	group_start(3, 2);
	leader.raft = group.members[1].raft;
	CU_ASSERT(!STEP(1, RAFT_SET_MEMBER, .member = &named));
	group_isolate(3, true);
	for (unsigned int i = 0; i < 20; i++, group_run(0))
		group_propose(1, KIB);
	group_isolate(3, false);
	receiver->store_stuck = true;
	receiver->store_fails = fails;
	group_run(100 * MS);
	CU_ASSERT_EQUAL(receiver->snapshots_begun, 1);
}

static bool is_missed(uint64_t id)
{
	return weft__replica_misses(&leader, id, "third");
}

static void a_member_is_not_missed_for_as_long_as_its_snapshot_gets_on(void)
{
	send_snapshot(false);
	for (unsigned int kib = 1; kib < 100; kib++) {
		STEP(3, RAFT_SNAPSHOT_STORED, .number = kib * KIB);
		group_run(200 * MS);
		CU_ASSERT(!is_missed(3));
	}
	group_run(200 * MS);
	CU_ASSERT(is_missed(3));
}

static void a_member_that_cannot_store_it_is_missed_through_all_tries(void)
{
	send_snapshot(true);
	for (; receiver->snapshots_begun < 4; group_run(50 * MS))
		CU_ASSERT(is_missed(3));
}

static void store_up_to(unsigned int kib)
{
	STEP(3, RAFT_SNAPSHOT_STORED, .number = kib * KIB);
	group_run(100 * MS);
}

static void a_member_whose_snapshot_begins_anew_is_missed_until_it_gets_further(void)
{
	struct raft_snapshot newer;

	send_snapshot(false);
	store_up_to(10);
	group_propose(1, KIB);
	group_run(0);
	newer = leader.raft->snapshot;
	newer.index++;
	CU_ASSERT(!STEP(1, RAFT_SNAPSHOT_TAKEN, .snapshot = &newer));
	group_run(100 * MS);
	store_up_to(10);
	CU_ASSERT(receiver->snapshots_begun == 2 && is_missed(3));
	store_up_to(11);
	CU_ASSERT(!is_missed(3));
}

static void a_try_that_gets_further_makes_up_for_one_that_failed(void)
{
	send_snapshot(true);
	receiver->store_fails = false;
	while (receiver->snapshots_begun < 2)
		group_run(50 * MS);
	store_up_to(1);
	CU_ASSERT(!is_missed(3));
}

static void a_former_id_is_missed_only_when_its_heir_can_take_the_sessions(void)
{
	send_snapshot(false);
	CU_ASSERT(!is_missed(FORMER_ID) && weft__replica_misses(&leader, FORMER_ID, "another"));
	receiver->store_stuck = false;
	group_run(100 * MS);
	CU_ASSERT(is_missed(FORMER_ID) && !is_missed(3));
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(a_member_is_not_missed_for_as_long_as_its_snapshot_gets_on),
		SUITE_CASE(a_member_that_cannot_store_it_is_missed_through_all_tries),
		SUITE_CASE(a_member_whose_snapshot_begins_anew_is_missed_until_it_gets_further),
		SUITE_CASE(a_try_that_gets_further_makes_up_for_one_that_failed),
		SUITE_CASE(a_former_id_is_missed_only_when_its_heir_can_take_the_sessions),
	};

	return suite_main("missed members", cases, SUITE_COUNT(cases), argc, argv);
}
