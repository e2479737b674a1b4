/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Predictive scaling under a virtual clock, beside a threshold autoscaler.
 */
#include "suite.h"

#include <CUnit/CUnit.h>
#include <math.h>
#include <stdio.h>
#include <string.h>
#include <sys/param.h>
#include <weft/random.h>
#include <weft_internal/adaptive/scale.h>

#define ROUND_S 30
#define ROUND_NS (ROUND_S * UINT64_C(1000000000))
#define DAY 2880       /* rounds */
#define WINDOW 10      /* rounds of stabilization */
#define CAPACITY 100.0 /* of an instance */
#define DAYS 7

struct outcome {
	double overloaded_min, instance_hours;
};

static struct scaler scaler;
static struct scale_rule rule;
static struct policy_context context;
static struct policy_decision last;
static unsigned int count, decisions;
static struct weft_random rng;
static uint64_t seed;

static void start(unsigned int instances)
{
	memset(&scaler, 0, sizeof scaler);
	rule = (struct scale_rule){"shop/web", "requests", 80, 2, 100, 20 * ROUND_NS, WINDOW * ROUND_NS};
	context = (struct policy_context){.mode = POLICY_ACT, .has_quorum = true};
	count = instances;
	decisions = 0;
	weft_random_seed(&rng, seed);
}

static void run(int rounds, double load, bool is_complete)
{
	for (int i = 0; i < rounds; i++) {
		struct policy_decision decision;

		context.now_ns += ROUND_NS;
		if (!weft__scale_step(&scaler, &rule, &context,
				      &(struct scale_sample){load, is_complete, count, ROUND_NS}, &decision))
			continue;
		last = decision;
		decisions++;
		if (decision.outcome == POLICY_APPLIED)
			count = scaler.desired;
	}
}

static double gaussian(void)
{
	double radius = sqrt(-2 * log(1 - weft_random_unit(&rng)));

	return radius * cos(2 * M_PI * weft_random_unit(&rng));
}

/* A quiet night, a morning ramp, a peak at noon and one in the evening. */
static double daily_load(double hour)
{
	return 400 + 1400 / (1 + exp((8 - hour) * 3)) / (1 + exp(hour - 22)) * fmin(1, 24 - hour) +
	       800 * exp(-pow((hour - 12.5) / 0.8, 2)) + 1200 * exp(-pow((hour - 19.5) / 1.2, 2));
}

/* The algorithm of Kubernetes' Horizontal Pod Autoscaler, whose default tolerance is 0.1. */
static void run_threshold(double load, double tolerance, unsigned int *recent, int round)
{
	unsigned int highest = 0;
	unsigned int needed = fabs(load / (count * rule.target) - 1) <= tolerance
				      ? count
				      : (unsigned int)ceil(load / rule.target);

	recent[round % WINDOW] = MAX(needed, rule.min);
	for (int i = 0; i < WINDOW; i++)
		highest = MAX(highest, recent[i]);
	count = needed > count ? needed : MIN(count, highest);
}

/* An instance costs from its start, and serves `delay` rounds later. The first day, without history, counts too. */
static struct outcome simulate(bool is_predictive, double target, double tolerance, int delay)
{
	unsigned int recent[WINDOW] = {0};
	int ready_at[256] = {0};
	struct outcome outcome = {0};
	double drift = 0;

	start(6);
	rule.target = target;
	rule.lead_ns = (uint64_t)delay * ROUND_NS;
	for (int round = 0; round < DAYS * DAY; round++) {
		unsigned int ready = 0, before = count;
		double load;

		drift = 0.998 * drift + 0.0032 * gaussian(); /* 5 %, over hours */
		load = daily_load(24.0 * (round % DAY) / DAY) * (1 + drift + 0.03 * gaussian());
		for (unsigned int i = 0; i < count; i++)
			ready += ready_at[i] <= round;
		outcome.overloaded_min += load > ready * CAPACITY ? ROUND_S / 60.0 : 0;
		outcome.instance_hours += count * ROUND_S / 3600.0;
		if (is_predictive)
			run(1, load, true);
		else
			run_threshold(load, tolerance, recent, round);
		for (unsigned int i = before; i < count; i++)
			ready_at[i] = round + 1 + delay;
	}
	return outcome;
}

static struct outcome report(const char *policy, int delay, struct outcome outcome)
{
	printf("\n    start-up %d min, %s: %.1f min overloaded, %.0f instance-hours ", delay * ROUND_S / 60, policy,
	       outcome.overloaded_min, outcome.instance_hours);
	return outcome;
}

static void a_daily_curve_is_overloaded_half_as_long(void)
{
	for (int delay = 10; delay <= 20; delay += 10) {
		struct outcome ours = report("predictive", delay, simulate(true, 85, 0, delay));
		struct outcome plain = report("threshold", delay, simulate(false, 85, 0.1, delay));
		struct outcome tuned = {INFINITY, 0};

		/* The best that a threshold can do for at most 1 % more than our cost, tuned with hindsight. */
		for (int target = 78; target <= 95; target++) {
			for (int percent = 0; percent <= 10; percent += 5) {
				struct outcome other = simulate(false, target, percent / 100.0, delay);

				if (other.instance_hours <= 1.01 * ours.instance_hours &&
				    other.overloaded_min < tuned.overloaded_min)
					tuned = other;
			}
		}
		report("tuned threshold", delay, tuned);
		CU_ASSERT(plain.overloaded_min > 0 && ours.overloaded_min <= plain.overloaded_min / 2);
		CU_ASSERT(ours.instance_hours <= 1.1 * plain.instance_hours);
	}
}

static void a_noisy_day_causes_no_decision(void)
{
	start(10);
	for (int round = 0; round < DAY; round++)
		run(1, 760 * (1 + 0.02 * gaussian()), true);
	CU_ASSERT_EQUAL(decisions, 0);
}

static void without_history_it_follows_the_load_within_limits(void)
{
	start(2);
	run(1, 790, true);
	CU_ASSERT_EQUAL(count, 10);
	run(1, 1e300, true);
	CU_ASSERT_EQUAL(count, rule.max);
	run(WINDOW - 1, 0, true);
	CU_ASSERT_EQUAL(count, rule.max);
	run(DAY / 4, 0, true);
	CU_ASSERT_EQUAL(count, rule.min);
}

static void missing_metrics_never_scale_down(void)
{
	start(10);
	rule.max = 5;
	run(100, NAN, false);
	run(100, 1, false);
	CU_ASSERT_EQUAL(decisions, 0);
	rule.max = 50;
	run(1, 1600, false);
	CU_ASSERT_EQUAL(count, 20);
	context.mode = POLICY_ADVISE;
	run(100, 1, true);
	context.mode = POLICY_ACT;
	run(100, NAN, false);
	CU_ASSERT_EQUAL(count, 20);
}

static void advice_and_minorities_change_nothing(void)
{
	start(2);
	context.mode = POLICY_ADVISE;
	run(50, 790, true);
	CU_ASSERT(decisions == 1 && last.outcome == POLICY_ADVISED);
	context = (struct policy_context){context.now_ns, POLICY_ACT, false};
	run(50, 790, true);
	CU_ASSERT(decisions == 2 && last.outcome == POLICY_WITHHELD && count == 2);
	count = 10;
	run(50, 790, true);
	CU_ASSERT(decisions == 3 && last.outcome == POLICY_RESOLVED);
	context.has_quorum = true;
	count = 0;
	run(50, 790, true);
	CU_ASSERT_EQUAL(count, 0);
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(a_daily_curve_is_overloaded_half_as_long),
		SUITE_CASE(a_noisy_day_causes_no_decision),
		SUITE_CASE(without_history_it_follows_the_load_within_limits),
		SUITE_CASE(missing_metrics_never_scale_down),
		SUITE_CASE(advice_and_minorities_change_nothing),
	};

	seed = suite_seed();
	return suite_main("scale", cases, SUITE_COUNT(cases), argc, argv);
}
