/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Membership and failure detection in the simulator. All times are virtual.
 */
#include "membership_cluster.h"
#include "suite.h"

#include <CUnit/CUnit.h>
#include <weft/clock.h>
#include <weft/errors.h>
#include <weft/random.h>

static uint64_t seed;

static bool has_only_died(unsigned int host)
{
	return cluster_events(WEFT_OVERLAY_TIMED_OUT) == cluster.events[host][WEFT_OVERLAY_TIMED_OUT];
}

static void a_mesh_forms_in_a_few_round_trips(void)
{
	for (unsigned int hosts = 5; hosts <= 40; hosts *= 2) {
		for (unsigned int is_chain = 0; is_chain < 2; is_chain++) {
			cluster_open(hosts, "mesh", seed);
			for (unsigned int i = 0; i < hosts; i++)
				cluster_start(i, is_chain && i ? i - 1 : 0);
			CU_ASSERT(cluster_reaches(cluster_is_stable, (is_chain ? 10 : 4) * MS));
			CU_ASSERT_EQUAL(cluster_degree(hosts - 1), hosts - 1);
			CU_ASSERT_EQUAL(cluster_events(WEFT_OVERLAY_JOINED), hosts * (hosts - 1));
			cluster_close();
		}
	}
}

static void a_seed_may_start_late(void)
{
	cluster_open(8, "hyparview", seed);
	for (unsigned int i = 1; i < 8; i++)
		cluster_start(i, 0);
	cluster_run(30 * SECOND);
	cluster_start(0, 0);
	CU_ASSERT(cluster_reaches(cluster_is_stable, 2 * SECOND));
	cluster_close();
}

static void clusters_never_merge(void)
{
	cluster_open(2, "mesh", seed);
	cluster_start(0, 1);
	CU_ASSERT_EQUAL(weft_overlay_sim_start(cluster.sim, 1, 7), 0);
	CU_ASSERT_EQUAL(weft_overlay_sim_join(cluster.sim, 1, 0), 0);
	cluster_run(10 * SECOND);
	CU_ASSERT_EQUAL(cluster_events(WEFT_OVERLAY_JOINED), 0);
	cluster_close();
}

static void a_killed_host_is_known_to_all_within_a_second(void)
{
	static const char *const topologies[] = {"hyparview", "mesh", "client-server:h0,h1"};

	for (unsigned int i = 0; i < 9; i++) {
		cluster_form(32, topologies[i % 3], seed + i);
		cluster_run(SECOND + 11 * MS * i);
		weft_overlay_sim_kill(cluster.sim, i);
		CU_ASSERT(cluster_reaches(cluster_agrees, 950 * MS));
		CU_ASSERT(cluster.events[i][WEFT_OVERLAY_TIMED_OUT] == 31 && has_only_died(i));
		CU_ASSERT(cluster_reaches(cluster_is_stable, SECOND));
		cluster_close();
	}
}

static void the_last_of_a_few_finds_the_others_dead(void)
{
	for (unsigned int hosts = 2; hosts <= 5; hosts++) {
		cluster_form(hosts, "hyparview", seed);
		for (unsigned int i = 1; i < hosts; i++)
			weft_overlay_sim_kill(cluster.sim, i);
		CU_ASSERT(cluster_reaches(cluster_is_stable, hosts == 2 ? SECOND : 5 * SECOND));
		cluster_close();
	}
}

static void members_that_leave_are_not_taken_for_dead(void)
{
	cluster_form(32, "hyparview", seed);
	weft_overlay_sim_leave(cluster.sim, 0);
	cluster_run(20 * MS);
	CU_ASSERT(!weft_overlay_sim_is_running(cluster.sim, 0));
	CU_ASSERT_EQUAL(weft_overlay_sim_state(cluster.sim, 9, 0), WEFT_OVERLAY_LEFT);
	for (unsigned int i = 1; i < 16; i++)
		weft_overlay_sim_leave(cluster.sim, i);
	cluster_run(3 * SECOND);
	CU_ASSERT(cluster_is_stable());
	CU_ASSERT_EQUAL(weft_overlay_sim_count(cluster.sim, 31, WEFT_OVERLAY_LEFT), 16);
	cluster_start(0, 0); /* the others' seed, which has none itself */
	CU_ASSERT(cluster_reaches(cluster_is_stable, 3 * SECOND));
	cluster_close();
}

static void a_restart_replaces_the_old_process_at_once(void)
{
	cluster_form(16, "hyparview", seed);
	for (unsigned int i = 0; i < 12; i++) {
		bool has_seed = i % 3;

		cluster_clear_events();
		weft_overlay_sim_kill(cluster.sim, 5);
		cluster_start(5, has_seed ? i % 4 : 5);
		cluster_run(has_seed ? 300 * MS : SECOND);
		CU_ASSERT_EQUAL(cluster.events[5][WEFT_OVERLAY_RESTARTED], 15);
		CU_ASSERT(cluster_reaches(cluster_is_stable, 2 * SECOND));
		CU_ASSERT_EQUAL(cluster_events(WEFT_OVERLAY_TIMED_OUT), 0);
	}
	cluster_close();
}

/* Counts events from the moment of healing, but only those about the observer's own former side. */
static void heal(unsigned int minority)
{
	for (unsigned int i = 0; i < minority; i++)
		weft_overlay_sim_partition(cluster.sim, i, 0);
	cluster_run(5 * SECOND);
	CU_ASSERT_EQUAL(cluster_events(WEFT_OVERLAY_TIMED_OUT), 0);
	for (unsigned int i = 0; i < minority; i++)
		cluster_set_side(i, 0);
	CU_ASSERT(cluster_is_stable());
}

static void partitions_heal_and_neither_side_loses_its_own(void)
{
	static const unsigned int minorities[] = {1, 3, 12}, durations_ms[] = {300, 800, 1300, 2500, 20000};

	for (unsigned int i = 0; i < 15; i++) {
		cluster_form(24, i % 2 ? "mesh" : "hyparview", seed + i);
		for (unsigned int host = 0; host < minorities[i % 3]; host++)
			cluster_set_side(host, 1);
		cluster_run(durations_ms[i % 5] * MS);
		CU_ASSERT(i % 5 < 4 || cluster_is_stable());
		heal(minorities[i % 3]);
		cluster_close();
	}
}

static void a_partition_heals_after_its_tombstones_and_seeds_are_gone(void)
{
	cluster_form(6, "hyparview", seed);
	cluster_set_side(1, 1);
	cluster_set_side(2, 1);
	weft_overlay_sim_leave(cluster.sim, 0);
	cluster_run(700 * SECOND);
	CU_ASSERT_EQUAL(weft_overlay_sim_state(cluster.sim, 3, 0), -WEFT_ENOENT);
	CU_ASSERT_EQUAL(weft_overlay_sim_state(cluster.sim, 3, 1), -WEFT_ENOENT);
	cluster_clear_events();
	heal(3);
	CU_ASSERT_EQUAL(cluster.events[0][WEFT_OVERLAY_JOINED], 0);
	cluster_close();
}

static void a_stalled_host_does_not_revive_one_that_left(void)
{
	static const uint64_t stalls_ns[] = {5 * SECOND, 700 * SECOND};

	for (unsigned int i = 0; i < 2; i++) {
		cluster_form(4, "hyparview", seed);
		weft_overlay_sim_pause(cluster.sim, 1, stalls_ns[i]);
		weft_overlay_sim_leave(cluster.sim, 2);
		cluster_run(stalls_ns[i] - MS);
		CU_ASSERT_EQUAL(cluster.events[2][WEFT_OVERLAY_EXPIRED], 2 * i);
		CU_ASSERT(cluster_reaches(cluster_is_stable, 5 * SECOND));
		CU_ASSERT_EQUAL(cluster.events[2][WEFT_OVERLAY_JOINED] + cluster.events[2][WEFT_OVERLAY_RECOVERED], 0);
		cluster_close();
	}
}

/* Host 1 sleeps while most hosts leave, and wakes up where it reaches only a host that joined after that. */
static void a_joiner_is_not_told_that_departed_members_are_alive(void)
{
	for (unsigned int i = 0; i < 16; i++) {
		unsigned int hosts = i % 2 ? 4 : 12, joiner = hosts - 1, news = 0;

		cluster_open(hosts, i % 4 < 2 ? "hyparview" : "mesh", seed + i);
		for (unsigned int host = 0; host < joiner; host++)
			cluster_start(host, 0);
		CU_ASSERT(cluster_reaches(cluster_is_stable, 2 * SECOND));
		weft_overlay_sim_partition(cluster.sim, 1, 1);
		weft_overlay_sim_pause(cluster.sim, 1, 60 * SECOND);
		for (unsigned int host = 2; host < joiner; host++)
			weft_overlay_sim_leave(cluster.sim, host);
		cluster_run(58 * SECOND);
		cluster_clear_events();
		cluster.is_muted[0] = cluster.is_muted[1] = true;
		cluster_start(joiner, 0);
		cluster_run(SECOND);
		weft_overlay_sim_kill(cluster.sim, 0);
		weft_overlay_sim_partition(cluster.sim, 1, 0);
		CU_ASSERT_EQUAL(weft_overlay_sim_join(cluster.sim, joiner, 1), 0);
		cluster_run(10 * SECOND);
		CU_ASSERT(cluster_is_stable());
		CU_ASSERT_EQUAL(weft_overlay_sim_count(cluster.sim, joiner, WEFT_OVERLAY_LEFT), 0);
		CU_ASSERT_EQUAL(weft_overlay_sim_state(cluster.sim, joiner, 2), -WEFT_ENOENT);
		CU_ASSERT_EQUAL(weft_overlay_sim_state(cluster.sim, 1, 2), WEFT_OVERLAY_LEFT);
		cluster_run(i < 2 ? 600 * SECOND : 0);
		for (unsigned int host = 2; host < joiner; host++)
			for (unsigned int reason = 0; reason <= WEFT_OVERLAY_EXPIRED; reason++)
				news += cluster.events[host][reason];
		CU_ASSERT_EQUAL(news, 0);
		cluster_start(2, joiner);
		CU_ASSERT(cluster_reaches(cluster_is_stable, 2 * SECOND));
		CU_ASSERT(cluster.events[2][WEFT_OVERLAY_JOINED] == 1 && !cluster.events[2][WEFT_OVERLAY_RESTARTED]);
		cluster_close();
	}
}

static void note_incarnation(const struct weft_overlay_member *member, void *user)
{
	if (member->id == weft_overlay_sim_id(cluster.sim, 0))
		*(uint64_t *)user = member->incarnation;
}

/* A new process on host 0 raises its incarnation only if it meets its predecessor's tombstone. */
static void joiners_pass_a_tombstone_on_until_it_expires(void)
{
	for (unsigned int joiners = 10; joiners <= 20; joiners += 10) {
		uint64_t incarnation = UINT64_MAX;

		cluster_open(joiners + 2, "mesh", seed);
		cluster_start(0, 1);
		cluster_start(1, 1);
		cluster_run(SECOND);
		/* An incarnation above 0 makes the tombstone win whatever the boot ids are. */
		weft_overlay_sim_pause(cluster.sim, 0, 3 * SECOND);
		cluster_run(5 * SECOND);
		weft_overlay_sim_leave(cluster.sim, 0);
		for (unsigned int host = 2; host < joiners + 2; host++) {
			cluster_start(host, host - 1);
			cluster_run(SECOND);
			weft_overlay_sim_leave(cluster.sim, host - 1);
			cluster_run(30 * SECOND);
		}
		cluster_start(0, joiners + 1);
		CU_ASSERT(cluster_reaches(cluster_is_stable, 2 * SECOND));
		weft_overlay_sim_neighbours(cluster.sim, joiners + 1, note_incarnation, &incarnation);
		CU_ASSERT(incarnation != UINT64_MAX && (incarnation > 0) == (joiners == 10));
		cluster_close();
	}
}

static void short_stalls_kill_nobody(void)
{
	struct weft_random random;

	weft_random_seed(&random, seed);
	cluster_form(32, "hyparview", seed);
	for (unsigned int i = 0; i < 60; i++) {
		for (unsigned int host = 0; host < 32; host++)
			if (weft_random_below(&random, 4) == 0)
				weft_overlay_sim_pause(cluster.sim, host, weft_random_below(&random, 450 * MS));
		cluster_run(550 * MS);
	}
	for (unsigned int host = 0; host < 32; host++)
		weft_overlay_sim_pause(cluster.sim, host, 5 * SECOND + 10 * MS * host);
	cluster_run(10 * SECOND);
	CU_ASSERT(cluster_is_stable());
	CU_ASSERT_EQUAL(cluster_events(WEFT_OVERLAY_TIMED_OUT), 0);
	cluster_close();
}

static void a_sick_host_gets_nobody_evicted(void)
{
	cluster_form(16, "hyparview", seed);
	for (unsigned int i = 0; i < 20; i++) {
		weft_overlay_sim_pause(cluster.sim, 3, 1500 * MS);
		cluster_run(1500 * MS + MS * i * i / 4);
	}
	CU_ASSERT(has_only_died(3));
	cluster_close();
}

static void a_half_connected_host_gets_nobody_evicted(void)
{
	for (unsigned int reachable = 1; reachable <= 8; reachable *= 2) {
		cluster_form(16, reachable % 3 == 1 ? "hyparview" : "mesh", seed + reachable);
		cluster.is_muted[15] = true;
		for (unsigned int i = reachable; i < 15; i++)
			CU_ASSERT_EQUAL(weft_overlay_sim_set_latency(cluster.sim, 15, i, WEFT_NEVER), 0);
		cluster_run(30 * SECOND);
		CU_ASSERT(has_only_died(15));
		CU_ASSERT(cluster_largest_component() >= 15);
		cluster_close();
	}
}

static void a_flapping_host_is_damped_but_stays_a_member(void)
{
	cluster_form(8, "hyparview", seed);
	for (unsigned int i = 0; i < 10; i++) {
		weft_overlay_sim_pause(cluster.sim, 3, 2 * SECOND);
		cluster_run(4 * SECOND);
		CU_ASSERT_EQUAL(weft_overlay_sim_state(cluster.sim, 0, 3), WEFT_OVERLAY_ALIVE);
		CU_ASSERT(cluster_degree(3) > 0);
	}
	CU_ASSERT_EQUAL(cluster.events[3][WEFT_OVERLAY_RECOVERED], 2 * 7);
	CU_ASSERT(cluster.events[3][WEFT_OVERLAY_DAMPED] > 0 && has_only_died(3));
	CU_ASSERT(cluster_reaches(cluster_is_stable, 35 * SECOND));
	cluster_close();
}

static void disturb(struct weft_random *random)
{
	unsigned int host = (unsigned int)weft_random_below(random, cluster.hosts);
	unsigned int action = (unsigned int)weft_random_below(random, 6);

	if (!weft_overlay_sim_is_running(cluster.sim, host))
		cluster_start(host, 0);
	else if (action == 0 && host)
		weft_overlay_sim_kill(cluster.sim, host);
	else if (action == 1 && host)
		weft_overlay_sim_leave(cluster.sim, host);
	else if (action == 2)
		weft_overlay_sim_pause(cluster.sim, host, weft_random_below(random, 3 * SECOND));
	else if (action == 3)
		weft_overlay_sim_switch(cluster.sim, host,
					(const char *[]){"mesh", "hyparview", "client-server:h0"}[host % 3]);
	else
		cluster_set_side(host, (unsigned int)weft_random_below(random, 3));
}

static void it_converges_after_any_mix_of_faults(void)
{
	for (unsigned int i = 0; i < 4; i++) {
		struct weft_random random;

		weft_random_seed(&random, seed + i);
		cluster_form(16, "hyparview", seed + i);
		for (unsigned int step = 0; step < 100; step++) {
			disturb(&random);
			cluster_run(weft_random_below(&random, 400 * MS));
		}
		for (unsigned int host = 0; host < cluster.hosts; host++)
			cluster_set_side(host, 0);
		cluster_run(5 * SECOND);
		CU_ASSERT(cluster_reaches(cluster_is_stable, 45 * SECOND));
		cluster_close();
	}
}

static void a_seed_repeats_its_run(void)
{
	uint64_t traces[2];

	for (unsigned int i = 0; i < 2; i++) {
		cluster_form(16, "hyparview", seed);
		weft_overlay_sim_kill(cluster.sim, 1);
		cluster_run(2 * SECOND);
		traces[i] = weft_overlay_sim_trace(cluster.sim);
		cluster_close();
	}
	CU_ASSERT_EQUAL(traces[0], traces[1]);
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(a_mesh_forms_in_a_few_round_trips),
		SUITE_CASE(a_seed_may_start_late),
		SUITE_CASE(clusters_never_merge),
		SUITE_CASE(a_killed_host_is_known_to_all_within_a_second),
		SUITE_CASE(the_last_of_a_few_finds_the_others_dead),
		SUITE_CASE(members_that_leave_are_not_taken_for_dead),
		SUITE_CASE(a_restart_replaces_the_old_process_at_once),
		SUITE_CASE(partitions_heal_and_neither_side_loses_its_own),
		SUITE_CASE(a_partition_heals_after_its_tombstones_and_seeds_are_gone),
		SUITE_CASE(a_stalled_host_does_not_revive_one_that_left),
		SUITE_CASE(a_joiner_is_not_told_that_departed_members_are_alive),
		SUITE_CASE(joiners_pass_a_tombstone_on_until_it_expires),
		SUITE_CASE(short_stalls_kill_nobody),
		SUITE_CASE(a_sick_host_gets_nobody_evicted),
		SUITE_CASE(a_half_connected_host_gets_nobody_evicted),
		SUITE_CASE(a_flapping_host_is_damped_but_stays_a_member),
		SUITE_CASE(it_converges_after_any_mix_of_faults),
		SUITE_CASE(a_seed_repeats_its_run),
	};

	seed = suite_seed();
	return suite_main("membership", cases, SUITE_COUNT(cases), argc, argv);
}
