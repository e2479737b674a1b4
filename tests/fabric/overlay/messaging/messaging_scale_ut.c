/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Broadcast and routing in simulations that take long: full load, many hosts, many faults. All times are virtual.
 */
#include "scenario.h"
#include "suite.h"

#include <stdio.h>
#include <weft/clock.h>
#include <weft/random.h>

#define LARGE WEFT_OVERLAY_MESSAGE_MAX

static void a_switch_under_full_load_loses_nothing(void)
{
	const char *topologies[] = {"hyparview", "mesh"};

	scenario_open(32, 32, "mesh");
	for (unsigned int t = 0; t < SUITE_COUNT(topologies); t++) {
		unsigned int stalled_ms = 0, longest_ms = 0, settled = 0, settled_ms = 0;

		CU_ASSERT_EQUAL(weft_overlay_sim_switch(scenario.sim, 9, topologies[t]), 0);
		for (unsigned int ms = 0; ms < 5000 && settled_ms < 300; ms++) {
			stalled_ms = scenario_burst(0, ALL, LARGE, 100) ? 0 : stalled_ms + 1;
			longest_ms = stalled_ms > longest_ms ? stalled_ms : longest_ms;
			scenario_burst(1 + ms % 3, ALL, 1000, 5);
			scenario_burst(4, 5, LARGE, 2);
			scenario_run(MS);
			settled = 0;
			for (unsigned int i = 0; i < 32; i++) {
				bool is_settled;

				settled += *weft_overlay_sim_topology(scenario.sim, i, &is_settled) == *topologies[t] &&
					   is_settled;
			}
			settled_ms += settled == 32;
		}
		printf("%s: the origin waited at most %u ms\n", topologies[t], longest_ms);
		CU_ASSERT(settled == 32 && longest_ms < 500);
	}
	scenario_run(1000 * MS);
	for (unsigned int origin = 0; origin < 4; origin++)
		CU_ASSERT_EQUAL(scenario_complete(origin), 31);
	CU_ASSERT_EQUAL(scenario.hosts[5].messages[4].delivered, scenario.hosts[4].sent_to[5]);
	scenario_close();
}

static void survivors_of_a_mass_failure_get_broadcasts_again(void)
{
	struct weft_random random;
	unsigned int survivors = 10000;

	weft_random_seed(&random, suite_seed());
	scenario_open(10000, 10000, "hyparview");
	CU_ASSERT_EQUAL(scenario_send(1, ALL, 100), 0);
	scenario_run(1000 * MS);
	CU_ASSERT_EQUAL(scenario_complete(1), 9999);
	while (survivors > 2000) {
		unsigned int host = (unsigned int)weft_random_below(&random, 10000);

		if (host != 1 && weft_overlay_sim_is_running(scenario.sim, host)) {
			weft_overlay_sim_kill(scenario.sim, host);
			survivors--;
		}
	}
	for (int second = 1; second <= 10 && (second == 1 || scenario_complete(1) < 1980); second++) {
		CU_ASSERT_EQUAL(scenario_send(1, ALL, 100), 0);
		scenario_run(1000 * MS);
		printf("after %d s, %u of 1999 have all broadcasts\n", second, scenario_complete(1));
	}
	CU_ASSERT(scenario_complete(1) >= 1980);
	scenario_close();
}

static void the_majority_keeps_talking_through_ten_partitions(void)
{
	struct weft_random random;
	uint64_t offered = 0, delivered = 0;

	weft_random_seed(&random, suite_seed());
	scenario_open(64, 64, "hyparview");
	for (unsigned int step = 0; step < 60000; step++) {
		unsigned int from = (unsigned int)weft_random_below(&random, 40);
		unsigned int to = (from + 1 + (unsigned int)weft_random_below(&random, 39)) % 40;

		for (unsigned int i = 40; step % 3000 == 0 && i < 64; i++)
			weft_overlay_sim_partition(scenario.sim, i, step % 6000 == 0 && weft_random_below(&random, 4));
		(void)scenario_send(from, to, 100);
		offered++;
		if (step % 100 == 0)
			CU_ASSERT_EQUAL(scenario_send(0, ALL, 100), 0);
		scenario_run(10 * MS);
	}
	scenario_run(5000 * MS);
	for (unsigned int i = 0; i < 40 * 40; i++)
		delivered += scenario.hosts[i / 40].messages[i % 40].delivered;
	printf("%llu of %llu delivered\n", (unsigned long long)delivered, (unsigned long long)offered);
	CU_ASSERT(delivered * 1000 >= offered * 999 && scenario_complete(0) >= 39);
	scenario_close();
}

static void inject_fault(struct weft_random *random)
{
	const char *topologies[] = {"mesh", "hyparview", "client-server:h0,h1", scenario_line(16, true)};
	unsigned int a = (unsigned int)weft_random_below(random, 16), b = (unsigned int)weft_random_below(random, 16);

	switch (weft_random_below(random, 5)) {
	case 0:
		weft_overlay_sim_pause(scenario.sim, a, weft_random_below(random, 4000 * MS));
		break;
	case 1:
		(void)weft_overlay_sim_switch(scenario.sim, a, topologies[b % 4]); /* refused if it names the dead */
		break;
	case 2:
		weft_overlay_sim_partition(scenario.sim, a, b % 4 == 0);
		break;
	default:
		CU_ASSERT_EQUAL(weft_overlay_sim_set_latency(scenario.sim, a, b, b % 2 ? WEFT_NEVER : b * MS), 0);
	}
}

static void after_random_faults_every_message_is_accounted_for(void)
{
	struct weft_random random;

	weft_random_seed(&random, suite_seed());
	scenario_open(16, 16, "hyparview");
	for (unsigned int step = 0; step < 6000; step++) {
		unsigned int from = (unsigned int)weft_random_below(&random, 16);

		if (step % 50 == 0)
			inject_fault(&random);
		scenario_burst(from % 4, ALL, 8 + weft_random_below(&random, LARGE - 8), 2);
		scenario_burst(from, (from + 5) % 16, 8 + weft_random_below(&random, LARGE - 8), 3);
		scenario_run(10 * MS);
	}
	for (unsigned int i = 0; i < 16 * 16; i++) {
		weft_overlay_sim_partition(scenario.sim, i / 16, 0);
		CU_ASSERT_EQUAL(weft_overlay_sim_set_latency(scenario.sim, i / 16, i % 16, 0), 0);
	}
	scenario_run(300000 * MS); /* members that have flapped are damped */
	for (unsigned int i = 0; i < 16; i++)
		CU_ASSERT(scenario_send(i, ALL, 8) == 0 && scenario_send(i, (i + 5) % 16, 8) == 0);
	scenario_run(1000 * MS);
	for (unsigned int from = 0; from < 16; from++) {
		const struct host *sender = &scenario.hosts[from];
		const struct flow *flow = &scenario.hosts[(from + 5) % 16].messages[from];

		CU_ASSERT(flow->delivered + flow->missed == sender->sent_to[(from + 5) % 16]);
		CU_ASSERT(flow->missed <= sender->undelivered);
		for (unsigned int to = 0; to < 16; to++) {
			flow = &scenario.hosts[to].broadcasts[from];
			CU_ASSERT(to == from || flow->delivered + flow->missed == sender->broadcast_count);
		}
	}
	scenario_close();
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(a_switch_under_full_load_loses_nothing),
		SUITE_CASE(survivors_of_a_mass_failure_get_broadcasts_again),
		SUITE_CASE(the_majority_keeps_talking_through_ten_partitions),
		SUITE_CASE(after_random_faults_every_message_is_accounted_for),
	};

	return suite_main("overlay messaging at scale", cases, SUITE_COUNT(cases), argc, argv);
}
