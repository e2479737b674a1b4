/* SPDX-License-Identifier: Apache-2.0 */
/* What commands, reads and snapshots cost in messages and memory, and what a bad disk holds up. Times are virtual. */
#include "fault.h"
#include "group.h"
#include "suite.h"

#include <CUnit/CUnit.h>
#include <weft/errors.h>

#define HEARTBEAT (50 * MS)
#define TIMEOUT (300 * MS)
#define KIB ((size_t)1024)
#define PAYLOAD_OF_A_KIB (KIB - sizeof(struct raft_entry))

static void start(unsigned int count)
{
	group_reset();
	group_start(count, count);
}

static void start_small(void)
{
	group_reset();
	group.opts.batch_bytes = group.opts.chunk_bytes = KIB;
	group.opts.flight_bytes = 8 * KIB;
	group.opts.retain_bytes = 16 * KIB;
	group.opts.backlog_bytes = 64 * KIB;
	group.opts.recovery_bytes = 256 * KIB;
	group.snapshot_bytes = 100 * KIB;
	group_start(3, 3);
}

/* Returns how many were taken. */
static unsigned int put_kib(unsigned int count)
{
	unsigned int taken = 0;

	for (; count; count--, group_run(0))
		taken += !group_propose(1, PAYLOAD_OF_A_KIB);
	return taken;
}

static struct raft_progress progress_of(unsigned int id)
{
	struct raft_progress progress = {0};

	CU_ASSERT(weft__raft_progress(group.members[1].raft, id, &progress));
	return progress;
}

static bool has_all(unsigned int id)
{
	return group_status(id).applied_index == group_status(1).last_index;
}

static void a_command_is_two_messages_a_follower_and_the_last_a_notice(void)
{
	start(3);
	for (unsigned int i = 1; i <= 20; i++) {
		group_propose(1, 64);
		CU_ASSERT_EQUAL(group_run(MS / 10), 4);
		CU_ASSERT(group.members[1].commands == i && group.members[2].commands == i - 1);
	}
	CU_ASSERT_EQUAL(group_run(MS / 2), 2);
	CU_ASSERT(has_all(2) && has_all(3));
}

static void forwarded_commands_share_messages_and_their_commit_is_told_at_once(void)
{
	start(3);
	for (unsigned int i = 0; i < 100; i++)
		group_propose(2, 64);
	CU_ASSERT_EQUAL(group_run(0), 1 + 4 + 1);
	CU_ASSERT(group.members[2].commands == 100 && group.members[3].commands == 0);
}

static void commands_may_be_empty_or_longer_than_a_batch(void)
{
	start(3);
	CU_ASSERT_EQUAL(group_propose(2, RAFT_ENTRY_MAX_BYTES + 1), -WEFT_EMSGSIZE);
	CU_ASSERT(!group_propose(2, 0) && !group_propose(2, RAFT_ENTRY_MAX_BYTES) &&
		  !group_propose(2, RAFT_ENTRY_MAX_BYTES));
	CU_ASSERT_EQUAL(group_propose(2, 1), -WEFT_EAGAIN);
	group_run(MS);
	CU_ASSERT_EQUAL(group.members[3].commands, 3);
}

static void a_read_asks_no_more_than_a_majority_and_no_disk(void)
{
	for (unsigned int count = 1; count <= 5; count += 2) {
		start(count);
		for (unsigned int id = 1; id <= count; id++)
			group.members[id].disk_stuck = true;
		group_propose(1, 1);
		group_run(0);
		for (unsigned int id = 1; id <= count; id++) {
			STEP(id, RAFT_READ, .number = 1);
			STEP(id, RAFT_READ, .number = 2);
			CU_ASSERT_EQUAL(group_run(2 * MS), count - 1);
			CU_ASSERT_EQUAL(group.members[id].readable, 2);
		}
	}
}

static void a_silent_voter_delays_one_read_by_a_millisecond(void)
{
	start(3);
	group.members[2].stopped = true;
	STEP(1, RAFT_READ, .number = 1);
	group_run(MS);
	STEP(1, RAFT_READ, .number = 2);
	CU_ASSERT_EQUAL(group_run(0), 2);
	CU_ASSERT_EQUAL(group.members[1].readable, 2);
}

static void a_leader_commits_without_its_disk_up_to_the_backlog(void)
{
	start_small();
	group.members[1].disk_stuck = true;
	CU_ASSERT_EQUAL(put_kib(100), 64);
	CU_ASSERT_EQUAL(group.members[1].commands, 64);
}

static void a_follower_applies_without_its_disk_up_to_the_backlog(void)
{
	start_small();
	group.members[3].disk_stuck = true;
	CU_ASSERT_EQUAL(put_kib(200), 200);
	group_run(3 * TIMEOUT);
	CU_ASSERT(group.members[3].commands == 64 && !group.members[3].snapshots_begun);
	CU_ASSERT(progress_of(3).answers && !progress_of(3).caught_up);
	group.members[3].disk_stuck = false;
	group_run(HEARTBEAT);
	CU_ASSERT(has_all(3) && progress_of(3).caught_up);
}

static void of_very_many_writes_under_way_none_is_durable_too_early(void)
{
	uint64_t index, number;

	start(1);
	index = group_status(1).last_index;
	number = group.members[1].issued;
	group.members[1].disk_stuck = true;
	put_kib(1000);
	for (unsigned int i = 1; i <= 1000; i++) {
		STEP(1, RAFT_WRITTEN, .number = number + i);
		CU_ASSERT(group_status(1).durable_index <= index + i);
	}
	CU_ASSERT_EQUAL(group_status(1).commit_index, index + 1000);
}

static void who_does_not_answer_gets_one_flight_and_no_more(void)
{
	start_small();
	group.cut[3][1] = true;
	put_kib(100);
	group_run(TIMEOUT + HEARTBEAT);
	CU_ASSERT(group.members[3].commands == 8 && !progress_of(3).answers);
}

static void leave_behind(unsigned int id, unsigned int kib)
{
	group_isolate(id, true);
	put_kib(kib);
	group_isolate(id, false);
	STEP(1, RAFT_PEER_UP, .peer = id);
	group_run(0);
}

static void who_lags_a_little_gets_entries_and_else_a_snapshot(void)
{
	start_small();
	leave_behind(3, 16);
	CU_ASSERT(has_all(3) && group.members[3].installs == 0);
	leave_behind(3, 24);
	CU_ASSERT(has_all(3) && group.members[3].installs == 1);
	CU_ASSERT_EQUAL(group.sent_of[RAFT_MSG_CHUNK], 100);
}

static unsigned int snapshots_begun_under_load(unsigned int kib)
{
	start_small();
	group.members[3].store_stuck = true;
	leave_behind(3, 50);
	CU_ASSERT(group_status(1).sending_snapshot && progress_of(3).snapshot_sent_bytes == 8 * KIB);
	put_kib(kib);
	group.members[3].store_stuck = false;
	group_run(2 * TIMEOUT);
	CU_ASSERT(has_all(3) && !group_status(1).sending_snapshot);
	return group.members[3].snapshots_begun;
}

static void the_log_behind_a_snapshot_under_way_is_kept_up_to_a_bound(void)
{
	CU_ASSERT_EQUAL(snapshots_begun_under_load(240), 1);
	CU_ASSERT_EQUAL(snapshots_begun_under_load(280), 2);
}

static void snapshots_that_fail_are_tried_ever_more_seldom(void)
{
	start_small();
	group.members[3].store_fails = true;
	leave_behind(3, 50);
	group_run((1 + 2 + 4 + 8 + 16) * TIMEOUT * 3 / 4 - TIMEOUT); /* each pause has a jitter of a quarter */
	CU_ASSERT_EQUAL(group.members[3].snapshots_begun, 5);
	group_run((1 + 2 + 4 + 8 + 16) * TIMEOUT / 2 + 2 * TIMEOUT);
	CU_ASSERT(group.members[3].snapshots_begun == 6 || group.members[3].snapshots_begun == 7);
	group.members[3].store_fails = false;
	group_run(21 * TIMEOUT);
	CU_ASSERT(has_all(3));
}

static void a_follower_whose_disk_has_lost_entries_gets_them_again(void)
{
	start(3);
	put_kib(5);
	weft__raft_close(&group.members[3].raft);
	group.members[3] = (struct group_member){0};
	weft_list_init(&group.members[3].queued);
	CU_ASSERT_FATAL(!weft__raft_open(&group.opts, NULL, &group.members[3].raft));
	weft__raft_start(group.members[3].raft, NULL, group.now_ns);
	group_run(HEARTBEAT);
	CU_ASSERT_EQUAL(group.members[3].commands, 5);
}

static struct raft_head rejection;

static void keep_rejection_and_lose_entries(const void *message, size_t len_bytes)
{
	const struct raft_head *head = message;

	if (len_bytes == sizeof *head && head->type == RAFT_MSG_APPEND_REPLY && head->flags & RAFT_FLAG_REJECT)
		rejection = *head;
	if (head->type == RAFT_MSG_APPEND && head->count)
		group.members[3].stopped = true;
}

static void a_duplicate_rejection_is_ignored_for_half_a_timeout(void)
{
	start(3);
	group_isolate(3, true);
	put_kib(5);
	group_isolate(3, false);
	group.tap = keep_rejection_and_lose_entries;
	group_run(HEARTBEAT);
	CU_ASSERT(group.members[3].stopped && !has_all(3));
	group.tap = NULL;
	group.members[3].stopped = false;
	CU_ASSERT_EQUAL(STEP(1, RAFT_RECEIVE, .data = &rejection, .len_bytes = sizeof rejection), 0);
	CU_ASSERT_EQUAL(group_run(0), 0);
	group_run(TIMEOUT / 2);
	CU_ASSERT(has_all(3));
}

static void a_lack_of_memory_is_as_a_lost_message(void)
{
	for (unsigned int skip = 0, failed = 1; failed; skip++) {
		start_small();
		group.snapshot_bytes = 5 * KIB;
		fault_arm(skip);
		group_propose(2, 5 * KIB);
		leave_behind(3, 24);
		failed = fault_disarm();
		group_run(2 * TIMEOUT);
		CU_ASSERT(has_all(2) && has_all(3) && group.members[1].commands >= 24);
	}
}

static void a_beginning_without_memory_fails_cleanly(void)
{
	static const struct raft_membership founders = {1, {{.id = 1, .voter = true}}};

	group_reset();
	group.opts.id = 1;
	for (unsigned int skip = 0, failed = 1; failed; skip++) {
		struct raft *raft = NULL;
		int rc;

		fault_arm(skip);
		rc = weft__raft_open(&group.opts, NULL, &raft) ?: weft__raft_start(raft, &founders, 0);
		failed = fault_disarm();
		CU_ASSERT_EQUAL(rc, failed ? -WEFT_ENOMEM : 0);
		weft__raft_close(&raft);
	}
}

/* Behind one entry that is committed. */
static int restore(uint64_t index, uint64_t term, uint32_t type, uint64_t commit_index)
{
	struct raft_entry entry = {.term = 2, .type = RAFT_ENTRY_NOOP};
	struct raft_write write = {.term = 2, .commit_index = 1, .entries = {1, 1, &entry, sizeof(entry)}};
	struct raft *raft = NULL;
	int rc;

	group_reset();
	group.opts.id = 1;
	CU_ASSERT_FATAL(!weft__raft_open(&group.opts, NULL, &raft) && !weft__raft_restore(raft, &write));
	entry = (struct raft_entry){.term = term, .type = type};
	write.entries.first_index = index;
	write.commit_index = commit_index;
	rc = weft__raft_restore(raft, &write);
	weft__raft_close(&raft);
	return rc;
}

static void writes_that_do_not_fit_together_are_not_restored(void)
{
	CU_ASSERT_EQUAL(restore(2, 2, RAFT_ENTRY_NOOP, 2), 0);
	CU_ASSERT_EQUAL(restore(3, 2, RAFT_ENTRY_NOOP, 1), -WEFT_EPROTO);
	CU_ASSERT_EQUAL(restore(1, 2, RAFT_ENTRY_NOOP, 1), -WEFT_EPROTO);
	CU_ASSERT_EQUAL(restore(2, 3, RAFT_ENTRY_NOOP, 1), -WEFT_EPROTO);
	CU_ASSERT_EQUAL(restore(2, 2, RAFT_ENTRY_NOOP, 3), -WEFT_EPROTO);
	CU_ASSERT_EQUAL(restore(2, 2, RAFT_ENTRY_MEMBERSHIP, 1), -WEFT_EPROTO);
}

static void be_busy(unsigned int first, unsigned int last)
{
	for (unsigned int beat = 0; beat < 60; beat++, group_run(HEARTBEAT))
		for (unsigned int id = first; id <= last; id++) {
			group.members[id].stopped = true;
			group_pulse(id);
		}
	for (unsigned int id = first; id <= last; id++)
		group.members[id].stopped = false;
	group_run(TIMEOUT);
}

static void a_leader_or_a_majority_that_only_pulses_costs_no_election(void)
{
	start(3);
	be_busy(1, 1);
	be_busy(2, 3);
	CU_ASSERT(group_status(1).state == RAFT_LEADER && !group.sent_of[RAFT_MSG_PRE_VOTE]);
}

static unsigned int large_messages;

static void count_large(const void *message, size_t len_bytes)
{
	(void)message;
	large_messages += len_bytes > 1000 * KIB;
}

static void expect_one_commit_and_no_election(unsigned int copies)
{
	group_run(TIMEOUT);
	CU_ASSERT(group_status(1).state == RAFT_LEADER && !group.sent_of[RAFT_MSG_PRE_VOTE]);
	for (unsigned int id = 1; id <= group.count; id++)
		CU_ASSERT_EQUAL(group.members[id].commands, 1);
	CU_ASSERT_EQUAL(large_messages, copies);
}

static void propose_large(unsigned int id)
{
	group.tap = count_large;
	large_messages = 0;
	CU_ASSERT(!group_propose(id, 1024 * KIB));
}

static void a_large_command_on_a_slow_link_costs_no_election(void)
{
	start(3);
	group.members[1].link_slow = true;
	propose_large(1);
	group_run(20 * TIMEOUT);
	CU_ASSERT(progress_of(2).answers && group_status(2).leader == 1 && !group.members[1].commands);
	group.members[1].link_slow = false;
	expect_one_commit_and_no_election(2);
}

static void replies_overtake_a_large_command_that_is_forwarded(void)
{
	start(2);
	group_run(10 * TIMEOUT);
	CU_ASSERT(group_status(2).quiet);
	group.members[2].link_slow = true;
	propose_large(2);
	group_run(20 * TIMEOUT);
	CU_ASSERT(progress_of(2).answers && group_status(2).leader == 1);
	group.members[2].link_slow = false;
	expect_one_commit_and_no_election(2);
}

/* The first burst of a large command fills the NIC's queue, and nothing overtakes there. */
static void start_with_burst(void)
{
	start(3);
	group.members[1].link_slow = true;
	propose_large(1);
	group_run(0);
	group_isolate(1, true);
	group_run(4 * TIMEOUT);
}

static void silence_after_a_burst_costs_no_election_and_timeouts_return_to_normal(void)
{
	start_with_burst();
	group_isolate(1, false);
	group.members[1].link_slow = false;
	expect_one_commit_and_no_election(2);
	CU_ASSERT(!group_propose(1, 1));
	group_run(0);
	group.members[1].stopped = true;
	group_run(2 * TIMEOUT);
	CU_ASSERT(group_status(2).state == RAFT_LEADER || group_status(3).state == RAFT_LEADER);
}

static void a_leader_that_fails_in_a_burst_is_replaced_within_six_timeouts(void)
{
	start_with_burst();
	group_run(2 * TIMEOUT + 2 * HEARTBEAT);
	CU_ASSERT(group_status(1).state != RAFT_LEADER);
	CU_ASSERT(group_status(2).state == RAFT_LEADER || group_status(3).state == RAFT_LEADER);
	group.members[1].link_slow = false;
	group_run(0);
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(a_command_is_two_messages_a_follower_and_the_last_a_notice),
		SUITE_CASE(forwarded_commands_share_messages_and_their_commit_is_told_at_once),
		SUITE_CASE(commands_may_be_empty_or_longer_than_a_batch),
		SUITE_CASE(a_read_asks_no_more_than_a_majority_and_no_disk),
		SUITE_CASE(a_silent_voter_delays_one_read_by_a_millisecond),
		SUITE_CASE(a_leader_commits_without_its_disk_up_to_the_backlog),
		SUITE_CASE(a_follower_applies_without_its_disk_up_to_the_backlog),
		SUITE_CASE(of_very_many_writes_under_way_none_is_durable_too_early),
		SUITE_CASE(who_does_not_answer_gets_one_flight_and_no_more),
		SUITE_CASE(who_lags_a_little_gets_entries_and_else_a_snapshot),
		SUITE_CASE(the_log_behind_a_snapshot_under_way_is_kept_up_to_a_bound),
		SUITE_CASE(snapshots_that_fail_are_tried_ever_more_seldom),
		SUITE_CASE(a_follower_whose_disk_has_lost_entries_gets_them_again),
		SUITE_CASE(a_duplicate_rejection_is_ignored_for_half_a_timeout),
		SUITE_CASE(a_lack_of_memory_is_as_a_lost_message),
		SUITE_CASE(a_beginning_without_memory_fails_cleanly),
		SUITE_CASE(writes_that_do_not_fit_together_are_not_restored),
		SUITE_CASE(a_leader_or_a_majority_that_only_pulses_costs_no_election),
		SUITE_CASE(a_large_command_on_a_slow_link_costs_no_election),
		SUITE_CASE(replies_overtake_a_large_command_that_is_forwarded),
		SUITE_CASE(silence_after_a_burst_costs_no_election_and_timeouts_return_to_normal),
		SUITE_CASE(a_leader_that_fails_in_a_burst_is_replaced_within_six_timeouts),
	};

	return suite_main("raft_replication", cases, SUITE_COUNT(cases), argc, argv);
}
