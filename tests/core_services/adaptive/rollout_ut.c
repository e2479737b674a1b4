/* SPDX-License-Identifier: Apache-2.0 */
/* Rollouts, tuning and recommendations, on simulated hosts that differ from each other, under noise and a changing load. */
#include "suite.h"

#include <CUnit/CUnit.h>
#include <math.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <weft/errors.h>
#include <weft_internal/adaptive/recommend.h>
#include <weft_internal/adaptive/rollout.h>

#define HOSTS 16
#define SEEDS 200

static struct rollout rollout;
static struct rollout_stage stage;
static struct rollout_sample sample;
static unsigned int most_canaries, round_count;

/* The factor by which the value under test changes a canary's latency. */
typedef double effect_fn(void);

static double value_on_trial(void)
{
	double value;

	if (rollout.phase == ROLLOUT_TUNING && weft__tune_next(&rollout.search, &value))
		return value;
	return weft__tune_best(&rollout.search)->value;
}

static double harmless(void)
{
	return 1;
}

static double harmful(void)
{
	return 1.4;
}

static double silent(void)
{
	return NAN;
}

static double crash_loop(void)
{
	return round_count % 2 ? NAN : 1;
}

static double best_at_20(void)
{
	return 0.5 + pow((value_on_trial() - 20) / 20, 2);
}

/* Goes through the stored form at each stage, as a new leader would. */
static void reload(void)
{
	struct weft_value *value;

	CU_ASSERT_EQUAL_FATAL(weft__rollout_encode(&rollout, &value), 0);
	CU_ASSERT_EQUAL(weft__rollout_decode(value, &rollout), 0);
	weft_value_free(&value);
}

static enum rollout_phase simulate(unsigned int seed, effect_fn *effect, unsigned int trials, unsigned int hosts)
{
	unsigned short random[3] = {(unsigned short)seed, (unsigned short)suite_seed(), (unsigned short)(seed * 7919)};

	rollout = (struct rollout){
		.id = seed,
		.hold_ms = 1000,
		.tolerance = 0.1,
		.step_count = 3,
		.percents = {5, 20, 50},
		.metric_count = 1,
		.metrics = {{.name = "latency_seconds"}},
		.search = {.low = 1, .high = 64, .current = 4, .is_integer = true, .trials_max = trials}};
	sample.leader = "h0";
	sample.host_count = hosts;
	most_canaries = 0;
	for (round_count = 0; rollout.phase <= ROLLOUT_CANARY && round_count < 1000; round_count++) {
		unsigned int canaries = weft__rollout_canaries(&rollout);
		struct policy_decision decision = {0};

		most_canaries = canaries > most_canaries ? canaries : most_canaries;
		CU_ASSERT_EQUAL(weft__rollout_find_host(rollout.hosts, canaries, "h0"), canaries);
		for (unsigned int i = 0; i < hosts; i++) {
			struct rollout_host *host = &sample.hosts[i];

			snprintf(host->name, sizeof host->name, "h%u", i);
			host->values[0] = (1 + 0.05 * i + 0.3 * sin(round_count / 9.0)) *
					  (0.92 + 0.16 * erand48(random));
			if (weft__rollout_find_host(rollout.hosts, canaries, host->name) < canaries)
				host->values[0] *= effect();
		}
		if (weft__rollout_observe(&rollout, &stage, &sample, &decision))
			reload();
	}
	return rollout.phase;
}

static void a_harmless_change_is_promoted(void)
{
	for (unsigned int seed = 0; seed < SEEDS; seed++) {
		CU_ASSERT_EQUAL(simulate(seed, harmless, 0, HOSTS), ROLLOUT_PROMOTING);
		CU_ASSERT_EQUAL(most_canaries, HOSTS / 2);
	}
}

static void a_harmful_change_is_reverted_on_the_first_host(void)
{
	for (unsigned int seed = 0; seed < SEEDS; seed++) {
		CU_ASSERT_EQUAL(simulate(seed, harmful, 0, HOSTS), ROLLOUT_REVERTING);
		CU_ASSERT_EQUAL(most_canaries, 1);
	}
}

static void missing_metrics_are_never_healthy(void)
{
	CU_ASSERT_EQUAL(simulate(1, silent, 0, HOSTS), ROLLOUT_REVERTING);
	CU_ASSERT_PTR_NOT_NULL(strstr(rollout.reason, "does not report latency_seconds"));
	CU_ASSERT_EQUAL(simulate(1, crash_loop, 0, HOSTS), ROLLOUT_REVERTING);
	CU_ASSERT_EQUAL(simulate(1, silent, 8, HOSTS), ROLLOUT_REVERTING);
	CU_ASSERT_EQUAL(simulate(1, harmless, 0, 1), ROLLOUT_REVERTING);
	CU_ASSERT_EQUAL(most_canaries, 0);
}

static void tuning_finds_a_good_value_or_keeps_the_old_one(void)
{
	for (unsigned int seed = 0; seed < SEEDS / 10; seed++) {
		CU_ASSERT_EQUAL_FATAL(simulate(seed, best_at_20, 8, HOSTS), ROLLOUT_PROMOTING);
		CU_ASSERT(fabs(weft__tune_best(&rollout.search)->value - 20) <= 6);
		CU_ASSERT_EQUAL(simulate(seed, harmful, 8, HOSTS), ROLLOUT_REVERTING);
	}
}

static void the_search_finds_every_integer_minimum(void)
{
	for (int high = 1; high <= 40; high++)
		for (int best = 0; best <= high; best++) {
			struct tune tune = {.high = high, .is_integer = true, .trials_max = TUNE_TRIALS_MAX};
			double value;

			while (weft__tune_next(&tune, &value))
				tune.trials[tune.trial_count++] = (struct tune_trial){value, fabs(value - best), true};
			CU_ASSERT_EQUAL(weft__tune_best(&tune)->value, best);
		}
}

static void version_1_is_read_and_written_unchanged(void)
{
	struct weft_value *golden, *again, junk = weft_value_integer(1);

	CU_ASSERT_EQUAL_FATAL(weft_value_from_file(GOLDEN_DIR "/rollout-1.yaml", NULL, &golden), 0);
	CU_ASSERT_EQUAL_FATAL(weft__rollout_decode(golden, &rollout), 0);
	CU_ASSERT_STRING_EQUAL(rollout.hosts[0].name, "b");
	CU_ASSERT_EQUAL_FATAL(weft__rollout_encode(&rollout, &again), 0);
	CU_ASSERT(weft_value_equal(golden, again));
	CU_ASSERT_EQUAL(weft__rollout_decode(&junk, &rollout), -WEFT_EINVAL);
	weft_value_free(&golden);
	weft_value_free(&again);
}

static void count_outcome(const struct policy_decision *decision, void *counts)
{
	((unsigned int *)counts)[decision->outcome]++;
}

static void only_a_link_that_its_window_limits_gets_advice(void)
{
	static const struct {
		const char *subject;
		double inputs[RECOMMEND_INPUTS_MAX];
	} links[] = {
		{"limited", {50, 0.04, 20000, 20e6, 0, 15000}},    {"lossy", {50, 0.04, 20000, 20e6, 900, 15000}},
		{"slow receiver", {50, 0.04, 900, 1e6, 0, 700}},   {"local", {50, NAN, 20000, 20e6, NAN, NAN}},
		{"not waiting", {0, 0.04, 20000, 20e6, 0, 15000}},
	};
	static struct recommender recommender;
	unsigned int counts[POLICY_RESOLVED + 1] = {0};

	for (unsigned int round = 0; round < 10 + RECOMMEND_RESOLVE_ROUNDS; round++) {
		for (size_t i = 0; round < 10 && i < sizeof links / sizeof *links; i++)
			weft__recommend_observe(&recommender, &weft__recommend_rules[0], links[i].subject,
						links[i].inputs, count_outcome, counts);
		CU_ASSERT_EQUAL(counts[POLICY_ADVISED], round + 1 >= RECOMMEND_CONFIRM_ROUNDS);
		CU_ASSERT_EQUAL(counts[POLICY_RESOLVED], 0);
		weft__recommend_end_round(&recommender, count_outcome, counts);
	}
	CU_ASSERT_EQUAL(counts[POLICY_RESOLVED], 1);
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(a_harmless_change_is_promoted),
		SUITE_CASE(a_harmful_change_is_reverted_on_the_first_host),
		SUITE_CASE(missing_metrics_are_never_healthy),
		SUITE_CASE(tuning_finds_a_good_value_or_keeps_the_old_one),
		SUITE_CASE(the_search_finds_every_integer_minimum),
		SUITE_CASE(version_1_is_read_and_written_unchanged),
		SUITE_CASE(only_a_link_that_its_window_limits_gets_advice),
	};

	return suite_main("rollout", cases, SUITE_COUNT(cases), argc, argv);
}
