/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The topic protocol's timers of about a minute, with their real values, in virtual time. A step is a millisecond.
 */
#include "suite.h"
#include "tree_world.h"

#include <CUnit/CUnit.h>

#define SECOND_NS UINT64_C(1000000000)
#define TREE_HOSTS 5u

/* A restarted bridge cannot find its stopped subscriber, which resumes so long after the grace time. */
static void resume_subscriber_after(unsigned int steps, enum topic_recovery expected)
{
	open_world(2, 0);
	publish(100);
	step(100);
	net.is_stopped[NET_APP(1)] = true;
	net_kill(NET_BRIDGE(1));
	net_start(NET_BRIDGE(1));
	publish(100);
	step(GRACE_STEPS + steps);
	CU_ASSERT_EQUAL(net.links[0][1].peer.state.recovery, expected);
	net.is_stopped[NET_APP(1)] = false;
	step(2000);
	publish(100);
	close_world();
}

static void the_history_repairs_a_slow_restart_for_a_minute(void)
{
	resume_subscriber_after(55000, TOPIC_OVERDUE);
	CU_ASSERT(all_got_everything());
	resume_subscriber_after(65000, TOPIC_RECOVERED);
	CU_ASSERT(sinks[1].received == published || sinks[1].missed || sinks[1].losses);
}

static struct topic_reader *reader_of(unsigned int host)
{
	return weft__topic_reader_find(stream_at(0), &net.links[0][host].peer);
}

static void exclude(unsigned int host)
{
	weft__topic_member_exclude(net.cores[NET_BRIDGE(0)], reader_of(host), 2 * SECOND_NS);
}

static bool is_member_after(unsigned int host, unsigned int steps)
{
	step(steps);
	for (unsigned int i = 0; !trees() || trees()->state != TOPIC_TREES_RUNNING; i++) {
		CU_ASSERT_FATAL(i < 2000);
		publish(100);
	}
	return reader_of(host)->tree.role == TOPIC_IN_TREES;
}

static void an_exclusion_from_trees_stops_doubling_at_64_seconds_and_is_then_forgotten(void)
{
	begin(TREE_HOSTS, ALL_HOSTS, 0);
	await_members(TREE_HOSTS - 1);
	for (unsigned int i = 0; i < 10; i++)
		exclude(1);
	CU_ASSERT(!is_member_after(1, 60000));
	CU_ASSERT(is_member_after(1, 5000));
	CU_ASSERT(is_member_after(1, 64000));
	exclude(1);
	CU_ASSERT(is_member_after(1, 5000));
	close_world();
	CU_ASSERT(all_got_everything());
}

static bool is_leaf_after(unsigned int host, unsigned int steps)
{
	CU_ASSERT_FATAL(is_member_after(host, steps));
	return trees()->places[reader_of(host)->tree.index].is_leaf;
}

/* Opens a world in which one host has just become a leaf, and returns that host. */
static unsigned int begin_with_leaf(void)
{
	unsigned int slow;

	begin(TREE_HOSTS, ALL_HOSTS, 0);
	large_every = 2;
	await_members(TREE_HOSTS - 1);
	slow = root_host() == 1 ? 2 : 1;
	for (unsigned int i = 0; !reader_of(slow)->tree.leaf_until_ns; i++) {
		CU_ASSERT_FATAL(i < 5000);
		set_distance(slow, i / 50); /* a sudden delay would exclude the host instead */
		publish_steadily(2, 1);
	}
	return slow;
}

static void a_slow_blocking_host_is_a_leaf_for_a_minute(void)
{
	unsigned int slow = begin_with_leaf();

	set_distance(slow, 0);
	CU_ASSERT(is_leaf_after(slow, 55000));
	CU_ASSERT(!is_leaf_after(slow, 10000));
	close_world();
	CU_ASSERT(all_got_everything());
}

static void a_leaf_stays_if_the_stream_is_no_slower(void)
{
	unsigned int slow = begin_with_leaf();

	publish_steadily(2, 80);
	step(500); /* a pause is no loss of speed */
	CU_ASSERT_EQUAL(stream_at(0)->fan_out.leaf_trial.state, TOPIC_TRIAL_RUNNING);
	publish_steadily(2, 1000);
	CU_ASSERT_EQUAL(stream_at(0)->fan_out.leaf_trial.state, TOPIC_NO_TRIAL);
	CU_ASSERT(is_leaf_after(slow, 0));
	close_world();
	CU_ASSERT(all_got_everything());
}

static void a_leaf_relays_again_if_the_stream_is_slower(void)
{
	unsigned int slow = begin_with_leaf();

	for (unsigned int i = 0; reader_of(slow)->tree.leaf_until_ns; i++) {
		CU_ASSERT_FATAL(i < 1000);
		publish_steadily(1, 1);
	}
	publish_steadily(2, 1000);
	CU_ASSERT(!is_leaf_after(slow, 0));
	close_world();
	CU_ASSERT(all_got_everything());
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(the_history_repairs_a_slow_restart_for_a_minute),
		SUITE_CASE(an_exclusion_from_trees_stops_doubling_at_64_seconds_and_is_then_forgotten),
		SUITE_CASE(a_slow_blocking_host_is_a_leaf_for_a_minute),
		SUITE_CASE(a_leaf_stays_if_the_stream_is_no_slower),
		SUITE_CASE(a_leaf_relays_again_if_the_stream_is_slower),
	};

	seed = suite_seed();
	return suite_main("topic timers", cases, SUITE_COUNT(cases), argc, argv);
}
