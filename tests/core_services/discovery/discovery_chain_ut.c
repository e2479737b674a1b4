/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Proves in which order, and when, the chain has sources asked.
 */
#include "discovery/chain.h"
#include "seed.h"
#include "suite.h"

#include <CUnit/Basic.h>

#define MS UINT64_C(1000000)

static struct weft__chain chain;
static uint64_t now_ns;

static void start(unsigned int count, uint64_t seed)
{
	chain = (struct weft__chain){.patience_ns = 1000 * MS, .backoff_max_ns = 3200 * MS};
	weft_random_seed(&chain.random, nth_seed(seed));
	now_ns = 5 * MS;
	weft__chain_start(&chain, count, now_ns);
}

/* How long it takes until a source is to be asked, which must be this one. */
static uint64_t wait_for(int source)
{
	uint64_t began_ns = now_ns;
	int next;

	while ((next = weft__chain_next(&chain, now_ns)) < 0) {
		CU_ASSERT_FATAL(chain.due_ns > now_ns);
		now_ns = chain.due_ns;
	}
	CU_ASSERT_EQUAL(next, source);
	return now_ns - began_ns;
}

static void the_next_is_asked_at_once_after_a_miss_and_later_after_seeds_that_do_not_help(void)
{
	start(3, 1);
	CU_ASSERT_EQUAL(wait_for(0), 0);
	weft__chain_missed(&chain, now_ns);
	CU_ASSERT_EQUAL(wait_for(1), 0);
	weft__chain_found(&chain, 0, now_ns);
	CU_ASSERT_EQUAL(wait_for(2), 1000 * MS);
}

static void pauses_double_up_to_their_limit_and_differ_between_members(void)
{
	uint64_t ends_ns[2];

	for (unsigned int seed = 0; seed < 2; seed++) {
		start(1, seed);
		for (unsigned int round = 0; round < 100; round++) {
			uint64_t most_ns = 100 * MS << (round < 5 ? round : 5), pause_ns;

			weft__chain_missed(&chain, now_ns);
			pause_ns = wait_for(0);
			CU_ASSERT(pause_ns >= most_ns / 2 && pause_ns <= most_ns);
		}
		ends_ns[seed] = now_ns;
	}
	CU_ASSERT_NOT_EQUAL(ends_ns[0], ends_ns[1]);
}

static void an_answer_is_not_asked_for_again_while_it_lives_but_after_a_minute(void)
{
	uint64_t pause_ns;

	start(1, 1);
	weft__chain_found(&chain, 20000 * MS, now_ns);
	pause_ns = wait_for(0);
	CU_ASSERT(pause_ns >= 20000 * MS && pause_ns <= 23200 * MS);
	weft__chain_found(&chain, UINT64_MAX, now_ns);
	pause_ns = wait_for(0);
	CU_ASSERT(pause_ns >= 60000 * MS && pause_ns <= 63200 * MS);
}

static void it_rests_and_then_begins_as_new(void)
{
	start(2, 1);
	weft__chain_found(&chain, UINT64_MAX, now_ns);
	for (unsigned int round = 0; round < 8; round++) {
		wait_for(1);
		weft__chain_missed(&chain, now_ns);
	}
	wait_for(1);
	weft__chain_start(&chain, 0, now_ns);
	CU_ASSERT_EQUAL(weft__chain_next(&chain, UINT64_MAX - 1), -1);
	weft__chain_start(&chain, 1, now_ns);
	CU_ASSERT_EQUAL(wait_for(0), 0);
	weft__chain_missed(&chain, now_ns);
	CU_ASSERT(wait_for(0) <= 100 * MS);
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(the_next_is_asked_at_once_after_a_miss_and_later_after_seeds_that_do_not_help),
		SUITE_CASE(pauses_double_up_to_their_limit_and_differ_between_members),
		SUITE_CASE(an_answer_is_not_asked_for_again_while_it_lives_but_after_a_minute),
		SUITE_CASE(it_rests_and_then_begins_as_new),
	};

	return suite_main("the chain of discovery", cases, SUITE_COUNT(cases), argc, argv);
}
