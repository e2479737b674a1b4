/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Large simulated clusters. All times are virtual. $WEFT_TEST_HOSTS sets the size; 10,000 hosts need about 2 GiB.
 */
#include "membership_cluster.h"
#include "suite.h"

#include <CUnit/CUnit.h>
#include <stdio.h>
#include <stdlib.h>

static uint64_t seed;
static unsigned int hosts = 1000;

static uint64_t sent_bytes(void)
{
	struct weft_overlay_stats stats;
	uint64_t total_bytes = 0;

	for (unsigned int i = 0; i < cluster.hosts; i++) {
		weft_overlay_sim_stats(cluster.sim, i, &stats, sizeof stats);
		total_bytes += stats.sent_bytes;
	}
	return total_bytes;
}

/* Per host and second. */
static uint64_t idle_bytes(void)
{
	uint64_t before_bytes;

	cluster_run(3 * SECOND);
	before_bytes = sent_bytes();
	cluster_run(10 * SECOND);
	return (sent_bytes() - before_bytes) / 10 / cluster.hosts;
}

static void await(const char *what, bool (*condition)(void), uint64_t limit_ns)
{
	uint64_t start_ns = weft_overlay_sim_now(cluster.sim);

	CU_ASSERT(cluster_reaches(condition, limit_ns));
	printf("\n    %s: %u ms ", what, (unsigned int)((weft_overlay_sim_now(cluster.sim) - start_ns) / MS));
}

static bool survivors_are_connected(void)
{
	return cluster_largest_component() >= hosts / 5 * 99 / 100;
}

static void a_large_cluster_idles_cheaply_and_survives_losing_four_fifths(void)
{
	uint64_t small_bytes, large_bytes;

	cluster_form(hosts / 10, "hyparview", seed);
	small_bytes = idle_bytes();
	cluster_close();
	cluster_form(hosts, "hyparview", seed);
	printf("\n    formed: %u ms, %u bytes per host", (unsigned int)(weft_overlay_sim_now(cluster.sim) / MS),
	       (unsigned int)(sent_bytes() / hosts));
	large_bytes = idle_bytes();
	printf("\n    idle bytes per second: %u, and %u at a tenth of the size", (unsigned int)large_bytes,
	       (unsigned int)small_bytes);
	CU_ASSERT(2 * large_bytes <= 3 * small_bytes);
	for (unsigned int i = 0; i < hosts; i++)
		CU_ASSERT(cluster_degree(i) >= 3 && cluster_degree(i) <= 8);
	for (unsigned int i = 0; i < hosts - hosts / 5; i++)
		weft_overlay_sim_kill(cluster.sim, i);
	await("connected", survivors_are_connected, 10 * SECOND);
	await("all deaths known", cluster_is_stable, 60 * SECOND);
	for (unsigned int i = hosts - hosts / 5; i < hosts; i++)
		CU_ASSERT_EQUAL(cluster.events[i][WEFT_OVERLAY_TIMED_OUT], 0);
	cluster_close();
}

static void partitions_of_a_large_cluster_heal(void)
{
	const unsigned int size = hosts / 2, minorities[] = {1, size / 10, size / 2};

	cluster_form(size, "hyparview", seed);
	for (unsigned int i = 0; i < SUITE_COUNT(minorities); i++) {
		for (unsigned int host = 0; host < minorities[i]; host++)
			cluster_set_side(host, 1);
		cluster_run(30 * SECOND);
		for (unsigned int host = 0; host < minorities[i]; host++)
			weft_overlay_sim_partition(cluster.sim, host, 0);
		cluster_run(2 * SECOND);
		CU_ASSERT_EQUAL(cluster_events(WEFT_OVERLAY_TIMED_OUT), 0);
		for (unsigned int host = 0; host < minorities[i]; host++)
			cluster_set_side(host, 0);
		await("healed, after the first 2 s", cluster_is_stable, 3 * SECOND);
		CU_ASSERT_EQUAL(cluster_events(WEFT_OVERLAY_TIMED_OUT), 0);
		cluster_run(20 * SECOND);
	}
	cluster_close();
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(a_large_cluster_idles_cheaply_and_survives_losing_four_fifths),
		SUITE_CASE(partitions_of_a_large_cluster_heal),
	};
	const char *text = getenv("WEFT_TEST_HOSTS");

	if (text)
		hosts = (unsigned int)strtoul(text, NULL, 10);
	setvbuf(stdout, NULL, _IONBF, 0);
	seed = suite_seed();
	return suite_main("membership at scale", cases, SUITE_COUNT(cases), argc, argv);
}
