/* SPDX-License-Identifier: Apache-2.0 */
#include "registry/pick.h"
#include "seed.h"
#include "suite.h"

#include <CUnit/CUnit.h>
#include <stdlib.h>

#define SEATS 4
#define PICKS 6000
#define CHANCE 200 /* five standard deviations */

static struct seat seats[SEATS];
static uint32_t costs[SEATS];
static struct candidates candidates;

static uint32_t cost(unsigned int index, void *user)
{
	(void)user;
	return costs[index];
}

static bool is_last(unsigned int index, void *user)
{
	(void)user;
	return index == SEATS - 1;
}

static void begin(void)
{
	for (unsigned int i = 0; i < SEATS; i++) {
		seats[i] = (struct seat){.machine = i + 1, .weight = 1};
		costs[i] = i + 1;
	}
	candidates = (struct candidates){.roster = {seats, SEATS}, .cost = cost};
}

static bool picks(enum weft_pick policy, int slack, int a, int b, int c, int d)
{
	int missing[SEATS] = {a, b, c, d};
	struct weft_picker picker;
	bool holds = true;

	weft_picker_init(&picker, policy, nth_seed(1));
	for (unsigned int i = 0; i < PICKS; i++) {
		unsigned int index = weft__pick(&picker, &candidates);

		if (index != PICK_NONE)
			missing[index]--;
	}
	for (unsigned int i = 0; i < SEATS; i++)
		holds &= abs(missing[i]) <= slack;
	return holds;
}

static void round_robin_is_even_also_when_one_is_left_out(void)
{
	begin();
	CU_ASSERT(picks(WEFT_PICK_ROUND_ROBIN, 0, 1500, 1500, 1500, 1500));
	seats[0].conditions = WEFT_DRAINING;
	CU_ASSERT(picks(WEFT_PICK_ROUND_ROBIN, 0, 0, 2000, 2000, 2000));
	CU_ASSERT(picks(WEFT_PICK_OLDEST, 0, 0, PICKS, 0, 0));
}

static void weighted_picks_are_in_proportion(void)
{
	begin();
	seats[1].conditions = WEFT_UNHEALTHY;
	seats[2].weight = 2;
	seats[3].weight = 3;
	CU_ASSERT(picks(WEFT_PICK_WEIGHTED, CHANCE, 1000, 0, 2000, 3000));
}

static void each_wins_the_pairs_in_which_it_costs_less_for_its_weight(void)
{
	begin();
	CU_ASSERT(picks(WEFT_PICK_LEAST_LOADED, CHANCE, 3000, 2000, 1000, 0));
	seats[3].weight = 5;
	CU_ASSERT(picks(WEFT_PICK_LEAST_OUTSTANDING, CHANCE, 2000, 1000, 0, 3000));
}

static void the_nearest_are_of_the_machine_then_of_the_zone_then_any(void)
{
	begin();
	candidates.here = (struct locality){3, zone_number("east")};
	seats[0].zone = seats[3].zone = zone_number("east");
	seats[1].zone = zone_number("west");
	CU_ASSERT(picks(WEFT_PICK_NEAREST, 0, 0, 0, PICKS, 0));
	seats[2].conditions = WEFT_OVERLOADED;
	CU_ASSERT(picks(WEFT_PICK_NEAREST, 0, 3000, 0, 0, 3000));
	candidates.here.zone = seats[1].zone = zone_number("");
	CU_ASSERT(picks(WEFT_PICK_NEAREST, 0, 2000, 2000, 0, 2000));
}

static void each_policy_finds_the_only_one_and_none_where_there_is_none(void)
{
	for (enum weft_pick policy = 0; policy <= WEFT_PICK_NEAREST; policy++) {
		begin();
		candidates.accepts = is_last;
		seats[3].conditions = WEFT_DRAINING;
		CU_ASSERT(picks(policy, 0, 0, 0, 0, 0));
		candidates.tolerated = WEFT_DRAINING;
		CU_ASSERT(picks(policy, 0, 0, 0, 0, PICKS));
		candidates.roster.count = 0;
		CU_ASSERT(picks(policy, 0, 0, 0, 0, 0));
	}
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(round_robin_is_even_also_when_one_is_left_out),
		SUITE_CASE(weighted_picks_are_in_proportion),
		SUITE_CASE(each_wins_the_pairs_in_which_it_costs_less_for_its_weight),
		SUITE_CASE(the_nearest_are_of_the_machine_then_of_the_zone_then_any),
		SUITE_CASE(each_policy_finds_the_only_one_and_none_where_there_is_none),
	};

	return suite_main("registry_pick", cases, SUITE_COUNT(cases), argc, argv);
}
