/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Topologies and switches in the simulator. All times are virtual.
 */
#include "membership_cluster.h"
#include "suite.h"

#include <CUnit/CUnit.h>
#include <stdlib.h>
#include <string.h>
#include <weft/clock.h>
#include <weft/errors.h>

#define LINE "static:h0+h1,h1+h2,h2+h3,h3+h4,h4+h5"

static uint64_t seed;
static const char *expected;

static bool has_switched(void)
{
	bool is_settled;

	CU_ASSERT_EQUAL(cluster_largest_component(), cluster.hosts);
	for (unsigned int i = 0; i < cluster.hosts; i++)
		if (strcmp(weft_overlay_sim_topology(cluster.sim, i, &is_settled), expected) != 0)
			return false;
	return cluster_is_stable();
}

static void switch_to(unsigned int host, const char *topology)
{
	expected = topology;
	CU_ASSERT_EQUAL(weft_overlay_sim_switch(cluster.sim, host, topology), 0);
	CU_ASSERT(cluster_reaches(has_switched, 2 * SECOND));
}

static void cut(unsigned int a, unsigned int b)
{
	CU_ASSERT_EQUAL(weft_overlay_sim_set_latency(cluster.sim, a, b, WEFT_NEVER), 0);
}

static void the_text_is_checked(void)
{
	static const char *const good[] = {"mesh", "hyparview", "client-server:a", "client-server:a,b.c",
					   "static:a+b,b+a"};
	static const char *const bad[] = {
		"",           "meshes",     "mesh:",         "client-server",    "client-server:",
		"static:a",   "static:a+a", "static:a+b,",   "static:a+b+c",     "static:a+b, b+c",
		"static:a,b", "static:+",   "static:a+\xff", "client-server:a+b"};
	static char huge[WEFT_OVERLAY_TOPOLOGY_MAX + 2] = "client-server:";

	for (size_t i = 0; i < SUITE_COUNT(good); i++)
		CU_ASSERT_EQUAL(weft_overlay_topology_check(good[i]), 0);
	for (size_t i = 0; i < SUITE_COUNT(bad); i++)
		CU_ASSERT_EQUAL(weft_overlay_topology_check(bad[i]), -WEFT_EINVAL);
	for (size_t i = strlen(huge); i < WEFT_OVERLAY_TOPOLOGY_MAX; i++)
		huge[i] = i % 2 && i + 1 < WEFT_OVERLAY_TOPOLOGY_MAX ? ',' : 'a';
	CU_ASSERT_EQUAL(weft_overlay_topology_check(huge), 0);
	huge[WEFT_OVERLAY_TOPOLOGY_MAX] = 'a';
	CU_ASSERT_EQUAL(weft_overlay_topology_check(huge), -WEFT_EINVAL);
}

static void a_switch_never_disconnects_anybody(void)
{
	cluster_form(32, "mesh", seed);
	switch_to(3, "hyparview");
	for (unsigned int i = 0; i < 32; i++)
		CU_ASSERT(cluster_degree(i) >= 3 && cluster_degree(i) <= 8);
	switch_to(4, "client-server:h7,h8");
	for (unsigned int i = 0; i < 32; i++)
		CU_ASSERT_EQUAL(cluster_degree(i), i == 7 || i == 8 ? 31 : 2);
	switch_to(5, "hyparview");
	switch_to(6, "mesh");
	for (unsigned int i = 0; i < 32; i++)
		CU_ASSERT_EQUAL(cluster_degree(i), 31);
	CU_ASSERT_EQUAL(cluster_events(WEFT_OVERLAY_UNRESPONSIVE), 0);
	cluster_close();
}

static void concurrent_switches_and_late_joiners_agree(void)
{
	bool is_settled;

	cluster_form(8, "hyparview", seed);
	weft_overlay_sim_kill(cluster.sim, 7);
	CU_ASSERT_EQUAL(weft_overlay_sim_switch(cluster.sim, 1, "mesh"), 0);
	CU_ASSERT_EQUAL(weft_overlay_sim_switch(cluster.sim, 2, "client-server:h3"), 0);
	cluster_run(2 * SECOND);
	cluster_start(7, 1);
	cluster_run(2 * SECOND);
	expected = weft_overlay_sim_topology(cluster.sim, 0, &is_settled);
	CU_ASSERT(strcmp(expected, "hyparview") != 0 && has_switched());
	cluster_close();
}

static void a_static_line_needs_only_its_links(void)
{
	cluster_open(6, LINE, seed);
	for (unsigned int i = 0; i < 6; i++) {
		for (unsigned int j = i + 2; j < 6; j++)
			cut(i, j);
		cluster_start(i, i ? i - 1 : 0);
	}
	CU_ASSERT(cluster_reaches(cluster_is_stable, SECOND));
	cluster_run(20 * SECOND);
	CU_ASSERT_EQUAL(cluster_events(WEFT_OVERLAY_TIMED_OUT), 0);
	weft_overlay_sim_kill(cluster.sim, 2);
	cluster_set_side(0, 1); /* what the loss of h2 amounts to */
	cluster_set_side(1, 1);
	CU_ASSERT(cluster_reaches(cluster_is_stable, 5 * SECOND));
	cluster_set_side(0, 0);
	cluster_set_side(1, 0);
	cluster_start(2, 1);
	CU_ASSERT(cluster_reaches(cluster_is_stable, 5 * SECOND));
	cluster_close();
}

static void clients_need_only_links_to_their_servers(void)
{
	cluster_open(12, "client-server:h0,h1", seed);
	for (unsigned int i = 0; i < 12; i++) {
		for (unsigned int j = 2; j < i; j++)
			cut(i, j);
		cluster_start(i, 0);
	}
	CU_ASSERT(cluster_reaches(cluster_is_stable, SECOND));
	weft_overlay_sim_kill(cluster.sim, 0);
	CU_ASSERT(cluster_reaches(cluster_is_stable, 2 * SECOND));
	CU_ASSERT_EQUAL(cluster_events(WEFT_OVERLAY_TIMED_OUT), 11);
	weft_overlay_sim_kill(cluster.sim, 1);
	cluster_run(10 * SECOND);
	CU_ASSERT_EQUAL(weft_overlay_sim_count(cluster.sim, 5, WEFT_OVERLAY_ALIVE), 1);
	cluster_start(1, 1);
	CU_ASSERT(cluster_reaches(cluster_is_stable, 5 * SECOND));
	cluster_close();
}

static void clients_find_a_server_that_starts_last(void)
{
	cluster_open(8, "client-server:h7", seed);
	for (unsigned int i = 0; i < 7; i++)
		cluster_start(i, 0);
	cluster_run(20 * SECOND);
	cluster_start(7, 0);
	CU_ASSERT(cluster_reaches(cluster_is_stable, 20 * SECOND));
	cluster_close();
}

static void members_that_static_omits_link_to_the_first_live_one(void)
{
	cluster_form(8, "static:h2+h1,h1+h0", seed);
	CU_ASSERT(cluster_degree(7) == 1 && cluster_are_neighbours(7, 2));
	weft_overlay_sim_kill(cluster.sim, 2);
	CU_ASSERT(cluster_reaches(cluster_is_stable, 5 * SECOND));
	CU_ASSERT(cluster_degree(7) == 1 && cluster_are_neighbours(7, 1));
	CU_ASSERT_EQUAL(cluster_events(WEFT_OVERLAY_TIMED_OUT), 7);
	cluster_close();
}

static void a_switch_that_would_split_the_cluster_is_refused(void)
{
	cluster_form(6, "hyparview", seed);
	CU_ASSERT_EQUAL(weft_overlay_sim_switch(cluster.sim, 0, "client-server:typo"), -WEFT_EINVAL);
	CU_ASSERT_EQUAL(weft_overlay_sim_switch(cluster.sim, 0, "static:h0+h1,h1+typo,h2+h3"), -WEFT_EINVAL);
	switch_to(0, "client-server:later,h1");
	cluster_close();
}

static void a_switch_repairs_a_split_by_a_topology(void)
{
	for (unsigned int i = 0; i < 2; i++) {
		cluster_open(8, "client-server:typo", seed);
		for (unsigned int host = 0; host < 8; host++)
			cluster_start(host, 0);
		cluster_run((i ? 700 : 20) * SECOND);
		CU_ASSERT_EQUAL(weft_overlay_sim_count(cluster.sim, 3, WEFT_OVERLAY_ALIVE), 1);
		CU_ASSERT_EQUAL(weft_overlay_sim_switch(cluster.sim, 3, "mesh"), 0);
		CU_ASSERT(cluster_reaches(cluster_is_stable, 10 * SECOND));
		cluster_close();
	}
}

#define ZONES 3

static void form_zones(unsigned int hosts)
{
	cluster_open(hosts, "hyparview", seed);
	for (unsigned int i = 0; i < hosts; i++)
		for (unsigned int j = 0; j < i; j++)
			if (i % ZONES != j % ZONES)
				CU_ASSERT_EQUAL(weft_overlay_sim_set_latency(cluster.sim, i, j, 4 * MS), 0);
	for (unsigned int i = 0; i < hosts; i++)
		cluster_start(i, 0);
	CU_ASSERT(cluster_reaches(cluster_is_stable, 20 * SECOND));
}

static unsigned int count_links_between_zones(void)
{
	unsigned int count = 0;

	for (unsigned int i = 0; i < cluster.hosts; i++)
		for (unsigned int j = 0; j < i; j++)
			count += i % ZONES != j % ZONES && cluster_are_neighbours(i, j);
	return count;
}

static void near_neighbours_are_preferred_and_survive_the_loss_of_a_zone(void)
{
	form_zones(48);
	cluster_clear_events();
	for (unsigned int i = 0; i < 300; i++) {
		cluster_run(100 * MS);
		CU_ASSERT_EQUAL(cluster_largest_component(), cluster.hosts);
	}
	CU_ASSERT_EQUAL(cluster_events(WEFT_OVERLAY_UNRESPONSIVE), 0);
	/* Two thirds of the ring's links cross zones; with random neighbours there would be about 96. */
	CU_ASSERT(count_links_between_zones() >= ZONES && count_links_between_zones() <= 60);
	for (unsigned int i = 0; i < cluster.hosts; i += ZONES)
		weft_overlay_sim_kill(cluster.sim, i);
	CU_ASSERT(cluster_reaches(cluster_is_stable, 30 * SECOND));
	CU_ASSERT_EQUAL(cluster_largest_component(), 32);
	cluster_close();
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(the_text_is_checked),
		SUITE_CASE(a_switch_never_disconnects_anybody),
		SUITE_CASE(concurrent_switches_and_late_joiners_agree),
		SUITE_CASE(a_static_line_needs_only_its_links),
		SUITE_CASE(clients_need_only_links_to_their_servers),
		SUITE_CASE(clients_find_a_server_that_starts_last),
		SUITE_CASE(members_that_static_omits_link_to_the_first_live_one),
		SUITE_CASE(a_switch_that_would_split_the_cluster_is_refused),
		SUITE_CASE(a_switch_repairs_a_split_by_a_topology),
		SUITE_CASE(near_neighbours_are_preferred_and_survive_the_loss_of_a_zone),
	};

	seed = suite_seed();
	return suite_main("membership topologies", cases, SUITE_COUNT(cases), argc, argv);
}
