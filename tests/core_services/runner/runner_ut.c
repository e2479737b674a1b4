/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What members do by themselves, and what operators make them do: real processes, killed and stopped.
 */
#include "cluster.h"
#include "patience.h"
#include "suite.h"

#include <CUnit/Basic.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>
#include <weft/config.h>
#include <weft/raft.h>

#define SOON(condition) CU_ASSERT_FATAL(PATIENCE_UNTIL(usleep(10000), condition))

static struct cluster cluster;
static struct weft_control *control; /* to the first member */

static void begin(struct cluster wanted)
{
	cluster = wanted;
	cluster.grace_ms = 600000;
	cluster_open(&cluster);
	control = cluster_connect(&cluster, 0);
}

static void end(void)
{
	weft_control_close(&control);
	cluster_close(&cluster);
}

/* With id 0 if it is not listed. */
static struct weft_raft_member listed(unsigned int index)
{
	struct weft_raft_member found = {.health = WEFT_RAFT_UNKNOWN};
	struct weft_raft_status *status;

	CU_ASSERT_EQUAL_FATAL(weft_raft_status(control, patience_end_ns(), &status), 0);
	for (unsigned int i = 0; i < status->member_count; i++)
		if (strcmp(status->members[i].name, cluster.members[index].name) == 0)
			found = status->members[i];
	weft_raft_status_free(&status);
	return found;
}

/* Without its members. */
static struct weft_raft_status status_of(int index)
{
	struct weft_control *asking = cluster_connect(&cluster, index);
	struct weft_raft_status *status, copy;

	CU_ASSERT_EQUAL_FATAL(weft_raft_status(asking, patience_end_ns(), &status), 0);
	copy = *status;
	weft_raft_status_free(&status);
	weft_control_close(&asking);
	return copy;
}

static void put(const char *path, int64_t number)
{
	CU_ASSERT_EQUAL_FATAL(weft_config_set(control, "t", path, weft_value_integer(number), patience_end_ns(), NULL),
			      0);
}

static bool has(int index, const char *path, int64_t number)
{
	struct weft_control *asking = cluster_connect(&cluster, index);
	struct weft_config_entry *entry = NULL;
	bool is_so = weft_config_fetch(asking, "t", path, WEFT_CONFIG_LINEARIZABLE, patience_end_ns(), &entry) == 0 &&
		     entry->value.integer == number;

	free(entry);
	weft_control_close(&asking);
	return is_so;
}

static void all_is_there_after_all_were_killed_and_for_one_that_has_lost_its_disk(void)
{
	struct weft_raft_member now;
	uint64_t old_id;

	begin((struct cluster){.durable = true, .snapshot_bytes = 1});
	old_id = listed(2).id;
	put("before", 1);
	CU_ASSERT_EQUAL(weft_raft_snapshot(control, patience_end_ns()), 0);
	SOON(status_of(1).snapshot_index);
	put("after", 2);
	SOON(status_of(1).durable_index == status_of(0).last_index);
	for (unsigned int i = 0; i < 3; i++)
		cluster_signal(&cluster, i, SIGKILL);
	cluster_wipe(&cluster, 2);

	/* With the vote that it had before, these two would be a majority. */
	cluster_start(&cluster, 1);
	cluster_start(&cluster, 2);
	SOON(strstr(status_of(2).hindrance, "has no leader"));
	CU_ASSERT_EQUAL(status_of(2).phase, WEFT_MEMBER_JOINING);

	cluster_start(&cluster, 0);
	SOON((now = listed(2)).id != old_id && now.role == WEFT_MEMBER_VOTER);
	for (int i = 0; i < 3; i++)
		CU_ASSERT(has(i, "before", 1) && has(i, "after", 2));
	CU_ASSERT_EQUAL(status_of(2).member_count, 3);
	end();
}

static void a_snapshot_that_has_rotted_is_taken_anew_for_a_newcomer(void)
{
	char command[256];

	begin((struct cluster){.count = 1, .durable = true, .runner_reads_nothing = true});
	put("x", 1);
	CU_ASSERT_EQUAL(weft_raft_snapshot(control, patience_end_ns()), 0);
	put("x", 2);
	cluster_signal(&cluster, 0, SIGKILL); /* and with it the log in its memory */
	cluster_start(&cluster, 0);
	put("x", 3);
	CU_ASSERT_EQUAL(weft_raft_snapshot(control, patience_end_ns()), 0);
	snprintf(command, sizeof command, "truncate -c -s 8 %s/*/*snap*", cluster.dir);
	CU_ASSERT_EQUAL(system(command), 0);
	cluster_start(&cluster, 1);
	cluster_await(&cluster, 1);
	CU_ASSERT(has(1, "x", 3));
	end();
}

static void a_voter_that_is_long_dead_gives_its_vote_to_a_learner_and_never_to_a_client(void)
{
	begin((struct cluster){.replace_ms = 1});
	cluster.role = WEFT_MEMBER_CLIENT;
	cluster_start(&cluster, 3);
	cluster_await(&cluster, 3);
	cluster_signal(&cluster, 2, SIGKILL);
	SOON(listed(2).health == WEFT_RAFT_SILENT);
	cluster.role = WEFT_MEMBER_AUTO;
	cluster_start(&cluster, 4);
	SOON(listed(4).role == WEFT_MEMBER_VOTER && listed(2).role == WEFT_MEMBER_LEARNER);
	CU_ASSERT_EQUAL(listed(3).role, WEFT_MEMBER_CLIENT);
	put("x", 1); /* so the change is committed */
	cluster_signal(&cluster, 1, SIGKILL);
	put("x", 2);
	CU_ASSERT(has(3, "x", 2));
	end();
}

static void a_leader_that_stands_still_or_is_told_to_end_is_followed_by_another(void)
{
	begin((struct cluster){0});
	CU_ASSERT_EQUAL(weft_raft_transfer(control, "nobody", patience_end_ns()), -WEFT_ENOENT);
	CU_ASSERT_EQUAL(weft_raft_transfer(control, cluster.members[1].name, patience_end_ns()), 0);
	cluster_signal(&cluster, 1, SIGSTOP);
	put("x", 1);
	cluster_signal(&cluster, 1, SIGCONT);
	CU_ASSERT(has(1, "x", 1));
	CU_ASSERT_EQUAL(weft_raft_transfer(control, cluster.members[2].name, patience_end_ns()), 0);
	cluster_signal(&cluster, 2, SIGTERM);
	put("x", 2);
	cluster.priority = 9;
	cluster_start(&cluster, 2);
	SOON(cluster_leader(&cluster, 0) == 2);
	for (unsigned int i = 0; i < 3; i++) /* and no sanitizer has anything to say */
		cluster_signal(&cluster, i, SIGTERM);
	end();
}

static void a_member_that_has_stood_still_vouches_for_nothing_until_a_majority_answers(void)
{
	uint64_t revision;

	begin((struct cluster){0});
	put("x", 1);
	for (unsigned int i = 0; i < 3; i++)
		cluster_signal(&cluster, i, SIGSTOP);
	usleep(1100000);
	cluster_signal(&cluster, 0, SIGCONT);
	CU_ASSERT_EQUAL(status_of(0).phase, WEFT_MEMBER_SEEKING);
	CU_ASSERT_EQUAL(weft_config_revision(control, WEFT_CONFIG_LOCAL, &revision), -WEFT_ESTALE);
	cluster_signal(&cluster, 1, SIGCONT);
	SOON(weft_config_revision(control, WEFT_CONFIG_LOCAL, &revision) == 0);
	end();
}

static void who_was_removed_stays_out_until_it_is_added(void)
{
	const char *name = cluster.members[2].name;

	begin((struct cluster){0});
	CU_ASSERT_EQUAL(weft_raft_transfer(control, name, patience_end_ns()), 0);
	CU_ASSERT_EQUAL(weft_raft_remove(control, name, patience_end_ns()), 0);
	put("x", 1);
	SOON(strstr(status_of(2).hindrance, "was removed"));
	CU_ASSERT_EQUAL(listed(2).id, 0);
	CU_ASSERT_EQUAL(weft_raft_add(control, name, WEFT_MEMBER_LEARNER, patience_end_ns()), 0);
	CU_ASSERT(has(2, "x", 1));
	CU_ASSERT_EQUAL(weft_raft_transfer(control, name, patience_end_ns()), -WEFT_EINVAL);
	CU_ASSERT_EQUAL(weft_raft_add(control, name, WEFT_MEMBER_VOTER, patience_end_ns()), 0);

	cluster_signal(&cluster, 1, SIGKILL);
	SOON(listed(1).health == WEFT_RAFT_SILENT);
	SOON(weft_raft_remove(control, name, weft_clock_now(weft_clock_real()) + 100000000) == -WEFT_ETIMEDOUT &&
	     strstr(weft_last_error(), "would be no majority"));
	put("x", 2);
	end();
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(all_is_there_after_all_were_killed_and_for_one_that_has_lost_its_disk),
		SUITE_CASE(a_snapshot_that_has_rotted_is_taken_anew_for_a_newcomer),
		SUITE_CASE(a_voter_that_is_long_dead_gives_its_vote_to_a_learner_and_never_to_a_client),
		SUITE_CASE(a_leader_that_stands_still_or_is_told_to_end_is_followed_by_another),
		SUITE_CASE(a_member_that_has_stood_still_vouches_for_nothing_until_a_majority_answers),
		SUITE_CASE(who_was_removed_stays_out_until_it_is_added),
	};

	return suite_main("members", cases, SUITE_COUNT(cases), argc, argv);
}
