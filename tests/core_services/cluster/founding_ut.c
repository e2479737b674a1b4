/* SPDX-License-Identifier: Apache-2.0 */
/*
 * New members greet each other over links that keep the order and stall for any time.
 */
#include "cluster/founding.h"
#include "seed.h"
#include "suite.h"

#include <CUnit/Basic.h>
#include <stdio.h>
#include <string.h>
#include <weft/random.h>

#define MEMBERS 5
#define WANTED 3
#define QUEUE 16
#define STEP_NS UINT64_C(200000000)

struct greeting {
	uint64_t backs, sent_ns;
	bool is_answer;
};

static struct {
	struct weft_random random;
	uint64_t now_ns;
	bool miscounted;
	struct founding members[MEMBERS];
	struct way {
		struct greeting queue[QUEUE];
		unsigned int head, tail;
		uint64_t stalls_ns;
	} ways[MEMBERS][MEMBERS];
} world;

static void greet(unsigned int from, unsigned int to, uint64_t sent_ns, bool is_answer)
{
	struct way *way = &world.ways[from][to];

	if (way->tail - way->head < QUEUE)
		way->queue[way->tail++ % QUEUE] = (struct greeting){world.members[from].backs, sent_ns, is_answer};
}

/* Whether it may begin the cluster. Here none does, so that the search goes on. */
static bool has_enough(unsigned int member)
{
	struct founding *founding = &world.members[member];

	if (!weft__founding_tick(founding, world.now_ns))
		return false;
	for (unsigned int i = 0; i < founding->backer_count; i++)
		if (world.members[founding->backers[i].id - 1].backs != founding->id)
			world.miscounted = true;
	return true;
}

static void carry(unsigned int from, unsigned int to, bool stalling)
{
	struct way *way = &world.ways[from][to];

	greet(from, to, world.now_ns, false);
	if (world.now_ns < way->stalls_ns)
		return;
	if (stalling && !weft_random_below(&world.random, 6))
		way->stalls_ns = world.now_ns + weft_random_below(&world.random, 3 * FOUNDING_BINDS_NS);
	while (way->head != way->tail && (!stalling || weft_random_below(&world.random, 8))) {
		struct greeting got = way->queue[way->head++ % QUEUE];

		weft__founding_hear(&world.members[to], from + 1, got.backs, got.is_answer ? got.sent_ns : 0,
				    world.now_ns);
		if (!got.is_answer)
			greet(to, from, got.sent_ns, true);
	}
}

/* How many may begin the cluster after the steps; -1: one counted on a member that backs another. */
static int run(unsigned int steps, bool stalling)
{
	int founders = 0;

	while (steps--) {
		world.now_ns += STEP_NS;
		for (unsigned int i = 0; i < MEMBERS * MEMBERS; i++)
			if (i / MEMBERS != i % MEMBERS)
				carry(i / MEMBERS, i % MEMBERS, stalling);
		founders = 0;
		for (unsigned int i = 0; i < MEMBERS; i++)
			founders += has_enough(i);
		if (world.miscounted || founders > 1)
			return -1;
	}
	return founders;
}

static void never_two_may_begin_a_cluster_and_in_the_end_one(void)
{
	for (unsigned int seed = 0; seed < 200; seed++) {
		memset(&world, 0, sizeof world);
		weft_random_seed(&world.random, nth_seed(seed));
		for (unsigned int i = 0; i < MEMBERS; i++)
			weft__founding_init(&world.members[i], i + 1, WANTED, 0);
		if (run(500, true) < 0 || run(150, false) != 1) {
			printf("seed %u\n", seed);
			CU_FAIL_FATAL("not exactly one");
		}
	}
}

static void one_begins_alone_only_if_it_is_told_to(void)
{
	struct founding founding;

	for (unsigned int wanted = 0; wanted < 3; wanted++) {
		weft__founding_init(&founding, 7, wanted, 0);
		weft__founding_hear(&founding, 7, 7, 1, 1); /* its own greeting, come back */
		CU_ASSERT_EQUAL(weft__founding_tick(&founding, 1), wanted == 1);
	}
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(never_two_may_begin_a_cluster_and_in_the_end_one),
		SUITE_CASE(one_begins_alone_only_if_it_is_told_to),
	};

	return suite_main("founding", cases, SUITE_COUNT(cases), argc, argv);
}
