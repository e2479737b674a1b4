/* SPDX-License-Identifier: Apache-2.0 */
/* Who leads, and how soon. That it is safe is the matter of tests/sim. Times are virtual. */
#include "group.h"
#include "suite.h"

#include <CUnit/CUnit.h>
#include <weft/errors.h>

#define HEARTBEAT (50 * MS)
#define TIMEOUT (300 * MS)
#define FIRST_TERM 2

static void start(unsigned int count, unsigned int voters)
{
	group_reset();
	group_start(count, voters);
}

static void fall_quiet(void)
{
	group_run(TIMEOUT + 2 * HEARTBEAT);
	CU_ASSERT(group_status(1).quiet && group_status(2).quiet);
}

static bool is_undisturbed(void)
{
	for (unsigned int id = 1; id <= group.count; id++)
		if (group_status(id).term != FIRST_TERM)
			return false;
	return group_status(1).state == RAFT_LEADER;
}

static void one_that_was_cut_off_comes_back_without_an_election(void)
{
	start(3, 3);
	group_isolate(3, true);
	group_run(20 * TIMEOUT);
	CU_ASSERT_EQUAL(group_status(3).state, RAFT_PRE_CANDIDATE);
	group_isolate(3, false);
	group_run(HEARTBEAT);
	CU_ASSERT(is_undisturbed() && group_status(3).leader == 1);
}

static void a_leader_that_hears_no_majority_steps_down(void)
{
	start(4, 3);
	group.cut[2][1] = group.cut[3][1] = true;
	group_run(2 * TIMEOUT + HEARTBEAT);
	CU_ASSERT_EQUAL(group_propose(1, 1), -WEFT_EUNREACHABLE);
	group_run(2 * TIMEOUT + HEARTBEAT);
	CU_ASSERT(group_status(2).leader > 1);
}

static void a_dead_leader_is_replaced_within_a_heartbeat(void)
{
	start(5, 5);
	/* The first to stand cannot win. */
	group.cut[1][2] = true;
	group_propose(1, 1);
	group_run(0);
	group.members[1].stopped = true;
	for (unsigned int id = 2; id <= 5; id++)
		STEP(id, RAFT_PEER_DOWN, .peer = 1);
	group_run(HEARTBEAT);
	CU_ASSERT(group_status(2).leader == 3 && group_status(2).term == FIRST_TERM + 1);
}

static void a_broken_link_deposes_no_leader_whom_a_majority_hears(void)
{
	start(3, 3);
	fall_quiet();
	group_run(2 * TIMEOUT);
	group.cut[1][2] = group.cut[2][1] = true;
	STEP(2, RAFT_PEER_DOWN, .peer = 1);
	group_run(20 * TIMEOUT);
	CU_ASSERT(is_undisturbed());
}

static void two_that_stand_at_once_do_not_split_the_vote(void)
{
	start(3, 3);
	group.members[1].stopped = true;
	STEP(2, RAFT_PEER_DOWN, .peer = 1);
	STEP(3, RAFT_PEER_DOWN, .peer = 1);
	group.now_ns += HEARTBEAT;
	STEP(2, RAFT_TICK);
	STEP(3, RAFT_TICK);
	group_run(0);
	CU_ASSERT_EQUAL(group_status(3).leader, 2);
}

static void an_idle_group_has_one_heartbeat_a_second(void)
{
	start(3, 3);
	fall_quiet();
	CU_ASSERT_EQUAL(group_run(10000 * MS), 10 * 4);
	group.members[3].stopped = true;
	group_run(3000 * MS);
	CU_ASSERT_EQUAL(group_run(10000 * MS), 10 * 3);
	CU_ASSERT(is_undisturbed());
}

static void a_request_anywhere_replaces_a_quiet_leader_that_has_stopped(void)
{
	for (unsigned int i = 0; i < 4; i++) {
		unsigned int id = 3 + i % 2;

		group_reset();
		group.opts.quiet_ns = 60000 * MS;
		group_start(4, 3);
		fall_quiet();
		group.members[1].stopped = true;
		CU_ASSERT_EQUAL(i < 2 ? group_propose(id, 1) : STEP(id, RAFT_READ, .number = 1), 0);
		group_run(2 * TIMEOUT + HEARTBEAT);
		CU_ASSERT(group_status(id).leader > 1);
		CU_ASSERT_EQUAL(group.members[id].readable, i >= 2);
	}
}

static void renewals_leave_a_group_quiet_and_need_both_directions(void)
{
	struct raft_progress progress;

	group_reset();
	group.opts.quiet_ns = 1000 * MS;
	group_start(5, 3);
	fall_quiet();
	for (unsigned int id = 1; id <= 5; id++) {
		STEP(id, RAFT_RENEW, .number = 1);
		group_run(0);
		CU_ASSERT(group.members[id].readable == 1 && group_status(id).quiet && group_status(1).quiet);
	}
	CU_ASSERT(weft__raft_progress(group.members[1].raft, 2, &progress) && progress.read_ns == group.now_ns);
	group.cut[2][1] = true;
	STEP(2, RAFT_RENEW, .number = 2);
	group_run(10 * TIMEOUT);
	CU_ASSERT(group_status(2).leader == 1 && group.members[2].readable == 1);
}

static void time_in_which_nobody_ran_elects_nobody(void)
{
	start(3, 3);
	group.now_ns += 1000 * TIMEOUT;
	group.members[1].stopped = true;
	group_run(HEARTBEAT);
	CU_ASSERT_EQUAL(group_status(2).leader, 1);
	group.members[1].stopped = false;
	group_run(10 * TIMEOUT);
	CU_ASSERT(is_undisturbed() && !group.sent_of[RAFT_MSG_PRE_VOTE]);
}

static void disks_slower_than_the_timeout_still_elect(void)
{
	start(3, 3);
	group.members[1].stopped = group.members[2].disk_stuck = group.members[3].disk_stuck = true;
	for (unsigned int i = 0; i < 40 && group_status(2).leader <= 1; i++) {
		uint64_t two = group.members[2].issued, three = group.members[3].issued;

		group_run(3 * TIMEOUT);
		STEP(2, RAFT_WRITTEN, .number = two);
		STEP(3, RAFT_WRITTEN, .number = three);
		group_run(0);
	}
	CU_ASSERT(group_status(2).leader > 1);
}

static void a_transfer_takes_no_time_and_loses_no_command(void)
{
	start(4, 3);
	CU_ASSERT_EQUAL(STEP(2, RAFT_TRANSFER, .peer = 3), -WEFT_EPERM);
	CU_ASSERT_EQUAL(STEP(1, RAFT_TRANSFER, .peer = 4), -WEFT_ENOENT);
	group_propose(1, 1);
	CU_ASSERT_EQUAL(STEP(1, RAFT_TRANSFER, .peer = 3), 0);
	CU_ASSERT_EQUAL(group_propose(1, 1), -WEFT_EAGAIN);
	group_run(0);
	CU_ASSERT(group_status(1).leader == 3 && group.members[3].commands == 1);
}

static void a_transfer_that_fails_is_given_up(void)
{
	start(3, 3);
	group.members[3].stopped = true;
	CU_ASSERT_EQUAL(STEP(1, RAFT_TRANSFER, .peer = 3), 0);
	group_run(TIMEOUT + HEARTBEAT);
	CU_ASSERT(is_undisturbed() && !group_propose(1, 1));
	CU_ASSERT_EQUAL(STEP(1, RAFT_TRANSFER, .peer = 3), -WEFT_ENOENT);
}

static void a_leader_in_trouble_hands_over_when_one_is_fit(void)
{
	start(3, 3);
	for (unsigned int id = 3; id; id--) {
		STEP(id, RAFT_TROUBLE, .number = 1);
		group_run(5 * TIMEOUT);
	}
	CU_ASSERT(is_undisturbed());
	STEP(3, RAFT_TROUBLE, .number = 0);
	group_run(HEARTBEAT);
	CU_ASSERT_EQUAL(group_status(1).leader, 3);
}

static void those_in_trouble_stand_only_when_nobody_else_does(void)
{
	start(3, 3);
	group.members[1].stopped = true;
	STEP(2, RAFT_TROUBLE, .number = 1);
	STEP(3, RAFT_TROUBLE, .number = 1);
	group_run(4 * TIMEOUT);
	CU_ASSERT_EQUAL(group.sent_of[RAFT_MSG_PRE_VOTE], 0);
	group_run(2 * TIMEOUT);
	CU_ASSERT(group_status(2).leader > 1);
}

static void the_highest_priority_leads_after_it_has_kept_up(void)
{
	start(3, 3);
	STEP(1, RAFT_SET_MEMBER, .member = &(struct raft_member){.id = 3, .voter = true, .priority = 1});
	group_run(TIMEOUT);
	CU_ASSERT(is_undisturbed());
	group_run(2 * TIMEOUT);
	CU_ASSERT_EQUAL(group_status(1).leader, 3);
}

static void a_leader_that_removes_itself_hands_over(void)
{
	start(3, 3);
	CU_ASSERT_EQUAL(STEP(1, RAFT_REMOVE_MEMBER, .peer = 1), 0);
	CU_ASSERT_EQUAL(STEP(1, RAFT_REMOVE_MEMBER, .peer = 2), -WEFT_EBUSY);
	group_run(0);
	CU_ASSERT_EQUAL(group_status(3).leader, 2);
	group_run(3 * TIMEOUT);
	CU_ASSERT_EQUAL(group_status(1).state, RAFT_FOLLOWER);
}

static void one_that_was_removed_keeps_nobody_awake(void)
{
	start(3, 3);
	STEP(1, RAFT_REMOVE_MEMBER, .peer = 3);
	group_run(20 * TIMEOUT);
	CU_ASSERT(group.sent_of[RAFT_MSG_PRE_VOTE] && is_undisturbed() && group_status(1).quiet);
}

static void changes_that_cannot_be_are_refused(void)
{
	struct raft_member member = {0};

	start(2, 1);
	CU_ASSERT_EQUAL(STEP(2, RAFT_REMOVE_MEMBER, .peer = 2), -WEFT_EPERM);
	CU_ASSERT_EQUAL(STEP(1, RAFT_REMOVE_MEMBER, .peer = 9), -WEFT_ENOENT);
	CU_ASSERT_EQUAL(STEP(1, RAFT_REMOVE_MEMBER, .peer = 1), -WEFT_EINVAL);
	CU_ASSERT_EQUAL(STEP(1, RAFT_SET_MEMBER, .member = &member), -WEFT_EINVAL);
	for (member.id = 3; member.id <= RAFT_MEMBERS_MAX; member.id++) {
		CU_ASSERT_EQUAL(STEP(1, RAFT_SET_MEMBER, .member = &member), 0);
		group_run(0);
	}
	CU_ASSERT_EQUAL(STEP(1, RAFT_SET_MEMBER, .member = &member), -WEFT_ENOSPC);
	CU_ASSERT_EQUAL(weft__raft_membership(group.members[2].raft)->count, RAFT_MEMBERS_MAX);
}

static void several_learners_are_added_in_one_entry(void)
{
	struct raft_member members[] = {{.id = 7}, {.id = 8}, {.id = 9, .voter = true}, {.id = 2}};
	uint64_t last_index;

	start(2, 1);
	last_index = group_status(1).last_index;
	CU_ASSERT_EQUAL(STEP(1, RAFT_ADD_LEARNERS, .member = members, .number = 3), -WEFT_EINVAL);
	CU_ASSERT_EQUAL(STEP(1, RAFT_ADD_LEARNERS, .member = members + 3, .number = 1), -WEFT_EINVAL);
	CU_ASSERT_EQUAL(STEP(1, RAFT_ADD_LEARNERS, .member = members, .number = RAFT_MEMBERS_MAX), -WEFT_ENOSPC);
	CU_ASSERT_EQUAL(STEP(1, RAFT_ADD_LEARNERS, .member = members, .number = 2), 0);
	group_run(0);
	CU_ASSERT_EQUAL(group_status(2).last_index, last_index + 1);
	CU_ASSERT_EQUAL(weft__raft_membership(group.members[2].raft)->count, 4);
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(one_that_was_cut_off_comes_back_without_an_election),
		SUITE_CASE(a_leader_that_hears_no_majority_steps_down),
		SUITE_CASE(a_dead_leader_is_replaced_within_a_heartbeat),
		SUITE_CASE(a_broken_link_deposes_no_leader_whom_a_majority_hears),
		SUITE_CASE(two_that_stand_at_once_do_not_split_the_vote),
		SUITE_CASE(an_idle_group_has_one_heartbeat_a_second),
		SUITE_CASE(a_request_anywhere_replaces_a_quiet_leader_that_has_stopped),
		SUITE_CASE(renewals_leave_a_group_quiet_and_need_both_directions),
		SUITE_CASE(time_in_which_nobody_ran_elects_nobody),
		SUITE_CASE(disks_slower_than_the_timeout_still_elect),
		SUITE_CASE(a_transfer_takes_no_time_and_loses_no_command),
		SUITE_CASE(a_transfer_that_fails_is_given_up),
		SUITE_CASE(a_leader_in_trouble_hands_over_when_one_is_fit),
		SUITE_CASE(those_in_trouble_stand_only_when_nobody_else_does),
		SUITE_CASE(the_highest_priority_leads_after_it_has_kept_up),
		SUITE_CASE(a_leader_that_removes_itself_hands_over),
		SUITE_CASE(one_that_was_removed_keeps_nobody_awake),
		SUITE_CASE(changes_that_cannot_be_are_refused),
		SUITE_CASE(several_learners_are_added_in_one_entry),
	};

	return suite_main("raft_election", cases, SUITE_COUNT(cases), argc, argv);
}
