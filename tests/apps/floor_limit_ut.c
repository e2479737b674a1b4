/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Proves that a baseline whose time is up ends early with a valid result, and that one without a limit runs to its count.
 */
#include "bare.h"
#include "suite.h"

#include <CUnit/Basic.h>
#include <sched.h>
#include <stdio.h>

#define MANY 1000000u
#define FEW 20u

static struct floor_opts opts;

/* Runs each kind, which checks its own payload. */
static void expect_counts(uint64_t least, uint64_t most)
{
	struct floor_latency latency = {0};
	struct floor_rate rates[4] = {{0}};

	CU_ASSERT_EQUAL(floor_ring_pingpong(&opts, 64, NULL, &latency), 0);
	CU_ASSERT_TRUE(latency.count >= least && latency.count <= most);
	CU_ASSERT_EQUAL(floor_rate(&opts, 0, &rates[0]), 0);
	CU_ASSERT_EQUAL(floor_rate(&opts, 7, &rates[1]), 0);
	CU_ASSERT_EQUAL(floor_handover(&opts, 4096, 1, &rates[2]), 0);
	CU_ASSERT_EQUAL(floor_handover(&opts, 128, 64, &rates[3]), 0);
	for (unsigned int i = 0; i < SUITE_COUNT(rates); i++)
		CU_ASSERT_TRUE(rates[i].messages >= least && rates[i].messages <= most);
}

static void a_run_ends_when_its_time_is_up(void)
{
	opts.iterations = MANY;
	opts.duration_ns = 100;
	expect_counts(1, MANY / 10);
}

static void a_run_without_a_limit_counts_every_iteration(void)
{
	opts.iterations = FEW;
	opts.duration_ns = 0;
	expect_counts(FEW, FEW);
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(a_run_ends_when_its_time_is_up),
		SUITE_CASE(a_run_without_a_limit_counts_every_iteration),
	};
	cpu_set_t allowed;

	if (sched_getaffinity(0, sizeof allowed, &allowed) < 0 || CPU_COUNT(&allowed) < 2) {
		puts("skipped: the baselines need two cores");
		return 77;
	}
	floor_opts_init(&opts, sizeof opts);
	while (!CPU_ISSET(opts.receiver_core, &allowed))
		opts.receiver_core++;
	opts.sender_core = opts.receiver_core + 1;
	while (!CPU_ISSET(opts.sender_core, &allowed))
		opts.sender_core++;
	return suite_main("floor_limit", cases, SUITE_COUNT(cases), argc, argv);
}
