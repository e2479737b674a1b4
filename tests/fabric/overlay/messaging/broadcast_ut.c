/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Broadcast in the simulator. All times are virtual.
 */
#include "scenario.h"
#include "suite.h"

#include <weft/errors.h>

#define LARGE WEFT_OVERLAY_MESSAGE_MAX
#define HISTORY_MESSAGES 68 /* of that size */

static void all_origins_reach_all_members_in_every_topology(void)
{
	const char *topologies[] = {"mesh", "hyparview", "client-server:h0,h1", scenario_line(16, true)};

	for (unsigned int t = 0; t < SUITE_COUNT(topologies); t++) {
		scenario_open(16, 16, topologies[t]);
		for (unsigned int i = 0; i < 16 * 20; i++) {
			CU_ASSERT_EQUAL(scenario_send(i % 16, ALL, 8 + i), 0);
			scenario_run(MS / 10);
		}
		scenario_run(100 * MS);
		for (unsigned int i = 0; i < 16; i++)
			CU_ASSERT_EQUAL(scenario_complete(i), 15);
		CU_ASSERT_EQUAL(SCENARIO_TOTAL(broadcasts_duplicate), 0);
		CU_ASSERT_EQUAL(scenario_send(0, ALL, LARGE + 1), -WEFT_EMSGSIZE);
		scenario_close();
	}
}

static void a_mesh_carries_one_payload_for_each_member(void)
{
	uint64_t before;

	scenario_open(64, 64, "mesh");
	before = SCENARIO_TOTAL(sent_bytes);
	scenario_stream(5, ALL, 20000, 100);
	scenario_run(300 * MS);
	CU_ASSERT_EQUAL(scenario_complete(5), 63);
	CU_ASSERT(SCENARIO_TOTAL(sent_bytes) - before < UINT64_C(65) * 100 * 20000);
	scenario_close();
}

static void an_idle_stream_causes_no_traffic(void)
{
	uint64_t idle, before;

	scenario_open(8, 8, "mesh");
	scenario_run(2000 * MS);
	before = SCENARIO_TOTAL(sent_messages);
	scenario_run(10000 * MS);
	idle = SCENARIO_TOTAL(sent_messages) - before;
	for (unsigned int i = 0; i < 8; i++)
		CU_ASSERT(scenario_send(i, ALL, 8) == 0 && scenario_send(i, (i + 1) % 8, 8) == 0);
	scenario_run(1000 * MS);
	before = SCENARIO_TOTAL(sent_messages);
	scenario_run(10000 * MS);
	CU_ASSERT(SCENARIO_TOTAL(sent_messages) - before <= idle + idle / 20);
	scenario_close();
}

static void a_lost_last_message_is_repaired(void)
{
	scenario_open(8, 8, "mesh");
	scenario_stream(0, ALL, 100, 3);
	scenario_run(500 * MS);
	scenario_cut(0, 3);
	scenario_stream(0, ALL, 100, 1);
	scenario_run(500 * MS);
	CU_ASSERT_EQUAL(scenario_complete(0), 7);
	CU_ASSERT_EQUAL(SCENARIO_TOTAL(broadcasts_repaired), 1);
	scenario_close();
}

static void a_slow_member_slows_the_origin_and_misses_nothing(void)
{
	scenario_open(4, 4, scenario_line(4, false));
	CU_ASSERT_EQUAL(weft_overlay_sim_set_latency(scenario.sim, 2, 3, 20 * MS), 0);
	CU_ASSERT(scenario_stream(0, ALL, LARGE, 4 * HISTORY_MESSAGES) > 400 * MS);
	weft_overlay_sim_pause(scenario.sim, 3, 200 * MS);
	scenario_stream(0, ALL, LARGE, 2 * HISTORY_MESSAGES);
	scenario_run(500 * MS);
	CU_ASSERT_EQUAL(scenario_complete(0), 3);
	scenario_close();
}

static void a_long_pause_holds_the_origin_briefly_and_is_counted_exactly(void)
{
	const struct flow *flow;

	scenario_open(12, 12, "hyparview");
	flow = &scenario.hosts[7].broadcasts[0];
	scenario_stream(0, ALL, LARGE, 30);
	weft_overlay_sim_pause(scenario.sim, 7, 8000 * MS);
	CU_ASSERT(scenario_stream(0, ALL, LARGE, 3 * HISTORY_MESSAGES) < 3500 * MS);
	scenario_run(16000 * MS);
	CU_ASSERT_EQUAL(scenario_complete(0), 10);
	CU_ASSERT(flow->missed > 0 && flow->delivered >= HISTORY_MESSAGES);
	CU_ASSERT_EQUAL(flow->missed + flow->delivered, scenario.hosts[0].broadcast_count);
	scenario_close();
}

static void a_member_that_is_cut_off_holds_the_origin_only_once(void)
{
	scenario_open(4, 4, "static:h0+h1,h1+h2,h2+h3");
	scenario_cut(2, 3);
	CU_ASSERT(scenario_stream(0, ALL, LARGE, 3 * HISTORY_MESSAGES) < 3500 * MS);
	scenario_run(100 * MS);
	CU_ASSERT_EQUAL(scenario_complete(0), 2);
	scenario_close();
}

/* With slow probes the membership does not notice the pause, and the origin has to give up by itself. */
static void a_silent_member_that_counts_as_alive_holds_the_origin_for_three_seconds(void)
{
	uint64_t elapsed_ns;

	scenario_probe_interval_ns = 10000 * MS;
	scenario_open(4, 4, scenario_line(4, false));
	scenario_probe_interval_ns = 0;
	scenario_stream(0, ALL, LARGE, 30);
	weft_overlay_sim_pause(scenario.sim, 3, 5000 * MS);
	elapsed_ns = scenario_stream(0, ALL, LARGE, 3 * HISTORY_MESSAGES);
	CU_ASSERT(elapsed_ns > 2900 * MS && elapsed_ns < 3500 * MS);
	CU_ASSERT(weft_overlay_sim_state(scenario.sim, 0, 3) <= WEFT_OVERLAY_SUSPECT);
	scenario_run(4000 * MS);
	CU_ASSERT_EQUAL(scenario_complete(0), 2);
	CU_ASSERT_EQUAL(scenario.hosts[3].broadcasts[0].next, scenario.hosts[0].broadcast_count);
	scenario_close();
}

static void the_death_of_a_forwarder_loses_nothing(void)
{
	scenario_open(8, 8, scenario_line(8, true));
	scenario_stream(0, ALL, LARGE, 30);
	weft_overlay_sim_kill(scenario.sim, 1);
	CU_ASSERT(scenario_stream(0, ALL, LARGE, 3 * HISTORY_MESSAGES) < 3500 * MS);
	scenario_run(500 * MS);
	CU_ASSERT_EQUAL(scenario_complete(0), 6);
	scenario_close();
}

static void a_joiner_starts_at_the_present_even_under_load(void)
{
	const struct flow *flow;
	uint64_t before_start, before_seen;

	scenario_open(9, 8, "hyparview");
	flow = &scenario.hosts[8].broadcasts[0];
	scenario_stream(0, ALL, LARGE, 2 * HISTORY_MESSAGES);
	scenario_stream(1, ALL, 100, 5);
	scenario_run(20 * MS);
	before_start = scenario.hosts[0].broadcast_count;
	scenario_start(8, 4);
	for (int i = 0; i < 10000 && weft_overlay_sim_state(scenario.sim, 0, 8) != WEFT_OVERLAY_ALIVE; i++) {
		scenario_run(MS / 10);
		scenario_burst(0, ALL, LARGE, 1);
	}
	before_seen = scenario.hosts[0].broadcast_count - 1;
	scenario_stream(0, ALL, LARGE, 2 * HISTORY_MESSAGES);
	scenario_stream(1, ALL, 100, 1);
	scenario_run(500 * MS);
	CU_ASSERT(flow->first >= before_start && flow->first <= before_seen + 1);
	CU_ASSERT(flow->missed == 0 && flow->next == scenario.hosts[0].broadcast_count);
	flow = &scenario.hosts[8].broadcasts[1];
	CU_ASSERT(flow->first == 5 && flow->delivered == 1 && flow->missed == 0);
	scenario_close();
}

static void partition(unsigned int first_host, unsigned int side)
{
	for (unsigned int i = first_host; i < scenario.host_count; i++)
		weft_overlay_sim_partition(scenario.sim, i, side);
}

static void a_short_partition_is_repaired_and_a_long_one_reported(void)
{
	scenario_open(10, 10, "hyparview");
	scenario_stream(0, ALL, 100, 5);
	partition(6, 1);
	scenario_run(5000 * MS);
	scenario_stream(0, ALL, 100, 5);
	scenario_stream(9, ALL, 100, 5);
	scenario_run(5000 * MS);
	partition(6, 0);
	scenario_run(10000 * MS);
	CU_ASSERT(scenario_complete(0) == 9 && scenario_complete(9) == 9);

	partition(6, 1);
	scenario_stream(0, ALL, 100, 7);
	scenario_stream(1, ALL, 100, 4); /* its first */
	scenario_run(50000 * MS);
	partition(6, 0);
	scenario_run(20000 * MS);
	for (unsigned int i = 6; i < 10; i++) {
		const struct flow *flows = scenario.hosts[i].broadcasts;

		CU_ASSERT(flows[0].delivered == 11 && flows[0].missed == 6);
		CU_ASSERT(flows[1].delivered == 1 && flows[1].missed == 3);
	}
	scenario_close();
}

static void survivors_agree_on_a_dead_origin_and_follow_its_successor(void)
{
	scenario_open(8, 8, "mesh");
	scenario_stream(0, ALL, 100, 5);
	scenario_run(200 * MS);
	for (unsigned int i = 2; i < 8; i++) {
		scenario_cut(0, i);
		scenario_stream(0, ALL, 100, 1);
		scenario_run(MS);
	}
	weft_overlay_sim_kill(scenario.sim, 0);
	scenario_run(2000 * MS);
	CU_ASSERT_EQUAL(scenario_complete(0), 7);
	scenario_start(0, 1);
	scenario_stream(0, ALL, 100, 3);
	scenario_run(5000 * MS);
	CU_ASSERT_EQUAL(scenario_complete(0), 7);
	CU_ASSERT_EQUAL(scenario.hosts[0].broadcasts[0].delivered, 0);
	scenario_close();
}

static void an_origin_that_leaves_at_once_is_heard_by_all(void)
{
	scenario_open(16, 16, "hyparview");
	CU_ASSERT_EQUAL(scenario_burst(3, ALL, LARGE, 10), 10);
	weft_overlay_sim_leave(scenario.sim, 3);
	scenario_run(500 * MS);
	CU_ASSERT(!weft_overlay_sim_is_running(scenario.sim, 3));
	CU_ASSERT_EQUAL(scenario_complete(3), 15);
	scenario_close();
}

/* Among more than 32 members, so many first broadcasts make each member delay its announcements. */
static void pacing_loses_nothing_and_spares_a_long_stream(void)
{
	const unsigned int hosts = 48, long_origin = 0, short_origin = 1, leaver = 2, victim = 3;

	scenario_open(hosts, hosts, "hyparview");
	for (unsigned int i = victim + 1; i < hosts; i++)
		CU_ASSERT_EQUAL(scenario_send(i, ALL, 100), 0);
	scenario_run(1000 * MS);
	CU_ASSERT(scenario_send(long_origin, ALL, 20000) == 0);
	scenario_run(50 * MS);
	CU_ASSERT_EQUAL(scenario_complete(long_origin), hosts - 1);
	scenario_run(500 * MS);
	CU_ASSERT(scenario_send(short_origin, ALL, 100) == 0 && scenario_send(leaver, ALL, 100) == 0);
	scenario_run(50 * MS);
	CU_ASSERT(scenario_complete(short_origin) < hosts - 1);

	weft_overlay_sim_leave(scenario.sim, leaver);
	weft_overlay_sim_kill(scenario.sim, victim);
	scenario_stream(short_origin, ALL, LARGE, HISTORY_MESSAGES + 1); /* it outgrows the pacing, and its history */
	scenario_run(5000 * MS);
	for (unsigned int i = 0; i < hosts; i++)
		CU_ASSERT(i == victim || scenario_complete(i) == hosts - 2 - (i != leaver));
	scenario_close();
}

static void switching_topologies_loses_nothing(void)
{
	const char *topologies[] = {"hyparview", "client-server:h2", scenario_line(10, false), "mesh"};

	scenario_open(10, 10, "mesh");
	for (unsigned int t = 0; t < SUITE_COUNT(topologies); t++) {
		CU_ASSERT_EQUAL(weft_overlay_sim_switch(scenario.sim, t, topologies[t]), 0);
		for (unsigned int i = 0; i < 400; i++) {
			CU_ASSERT(scenario_send(i % 10, ALL, 200) == 0 &&
				  scenario_send(i % 10, (i + 3) % 10, 200) == 0);
			scenario_run(5 * MS);
		}
	}
	scenario_run(1000 * MS);
	for (unsigned int i = 0; i < 10; i++) {
		CU_ASSERT_EQUAL(scenario_complete(i), 9);
		CU_ASSERT_EQUAL(scenario.hosts[(i + 3) % 10].messages[i].delivered, 160);
	}
	scenario_close();
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(all_origins_reach_all_members_in_every_topology),
		SUITE_CASE(a_mesh_carries_one_payload_for_each_member),
		SUITE_CASE(an_idle_stream_causes_no_traffic),
		SUITE_CASE(a_lost_last_message_is_repaired),
		SUITE_CASE(a_slow_member_slows_the_origin_and_misses_nothing),
		SUITE_CASE(a_long_pause_holds_the_origin_briefly_and_is_counted_exactly),
		SUITE_CASE(a_member_that_is_cut_off_holds_the_origin_only_once),
		SUITE_CASE(a_silent_member_that_counts_as_alive_holds_the_origin_for_three_seconds),
		SUITE_CASE(the_death_of_a_forwarder_loses_nothing),
		SUITE_CASE(a_joiner_starts_at_the_present_even_under_load),
		SUITE_CASE(a_short_partition_is_repaired_and_a_long_one_reported),
		SUITE_CASE(survivors_agree_on_a_dead_origin_and_follow_its_successor),
		SUITE_CASE(an_origin_that_leaves_at_once_is_heard_by_all),
		SUITE_CASE(pacing_loses_nothing_and_spares_a_long_stream),
		SUITE_CASE(switching_topologies_loses_nothing),
	};

	return suite_main("overlay broadcast", cases, SUITE_COUNT(cases), argc, argv);
}
