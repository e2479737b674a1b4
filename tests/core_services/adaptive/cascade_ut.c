/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Learning which failures follow which, in virtual rounds.
 */
#include "suite.h"

#include <CUnit/CUnit.h>
#include <stdio.h>
#include <string.h>
#include <weft/random.h>
#include <weft_internal/adaptive/cascade.h>

static struct cascade cascade;
static struct policy_decision warning;
static unsigned int warnings, resolved;
static struct weft_random rng;

static void on_decision(const struct policy_decision *decision, void *user)
{
	(void)user;
	if (decision->outcome == POLICY_RESOLVED) {
		resolved++;
	} else {
		warning = *decision;
		warnings++;
	}
}

static void fail(const char *service, int failures)
{
	for (int i = 0; i < failures; i++)
		weft__cascade_add_failure(&cascade, service);
}

/* All along, 2 % of 100 requests fail in db, and with it in web. */
static void run(int rounds)
{
	for (int round = 0; round < rounds; round++) {
		for (int request = 0; request < 100; request++) {
			int failures = weft_random_below(&rng, 50) == 0;

			fail("db", failures);
			fail("web", failures);
		}
		weft__cascade_end_round(&cascade, on_decision, NULL);
	}
}

static void start(void)
{
	memset(&cascade, 0, sizeof cascade);
	warnings = resolved = 0;
	weft_random_seed(&rng, suite_seed());
	run(20);
}

static void outages(int count, const char *first, int lag, const char *second)
{
	for (int i = 0; i < count; i++) {
		fail(first, 100);
		run(lag);
		fail(second, 100);
		run(20);
	}
}

static void a_service_is_warned_before_it_fails(void)
{
	start();
	weft__cascade_add_dependency(&cascade, "db", "web");
	outages(3, "db", 3, "web");
	outages(1, "db", 0, NULL);
	CU_ASSERT(warnings == 1 && resolved == 1);
	fail("db", 100);
	run(1);
	CU_ASSERT(warnings == 2 && resolved == 1);
	CU_ASSERT_STRING_EQUAL(warning.subject, "web");
	CU_ASSERT_STRING_EQUAL(warning.evidence[0].metric, "db");
	CU_ASSERT(warning.evidence[1].value == 3 && warning.evidence[1].baseline == 4);
	weft__cascade_withdraw(&cascade, on_decision, NULL);
	CU_ASSERT_EQUAL(resolved, 2);
}

static void a_noisy_day_causes_no_warning(void)
{
	start();
	weft__cascade_add_dependency(&cascade, "db", "web");
	outages(3, "db", 0, "web");
	run(8640);
	CU_ASSERT_EQUAL(warnings, 0);
}

static void unrelated_late_and_earlier_failures_cause_no_warning(void)
{
	start();
	weft__cascade_add_dependency(&cascade, "db", "web");
	outages(8, "web", 2, "db");
	outages(8, "db", 1, "mail");
	outages(16, "db", CASCADE_WINDOW + 1, "web");
	CU_ASSERT_EQUAL(warnings, 0);
}

static void warnings_stop_when_failures_no_longer_spread(void)
{
	start();
	weft__cascade_add_dependency(&cascade, "db", "web");
	outages(16, "db", 1, "web");
	warnings = 0;
	outages(20, "db", 1, NULL);
	CU_ASSERT_EQUAL(warnings, 9);
}

static void spans_show_dependencies_in_any_order(void)
{
	start();
	weft__cascade_add_span(&cascade, "db", 2, 1, false);
	weft__cascade_add_span(&cascade, "web", 1, 0, false);
	weft__cascade_add_span(&cascade, "mail", 3, 1, true);
	outages(4, "db", 1, "web");
	CU_ASSERT(warnings == 1 && strcmp(warning.subject, "web") == 0);
	outages(5, "web", 1, "mail");
	CU_ASSERT(warnings == 2 && strcmp(warning.subject, "mail") == 0);
}

static void idle_services_make_room_and_active_ones_stay(void)
{
	start();
	weft__cascade_add_dependency(&cascade, "db", "web");
	for (int i = 0; i < 2 * CASCADE_SERVICES; i++) {
		char name[32];

		snprintf(name, sizeof name, "job%d", i);
		weft__cascade_add_dependency(&cascade, "db", name);
	}
	run(400);
	outages(4, "db", 1, "mail"); /* inherits no dependency with its place */
	CU_ASSERT_EQUAL(warnings, 0);
	weft__cascade_add_dependency(&cascade, "db", "mail");
	outages(1, "db", 1, "mail");
	CU_ASSERT_EQUAL(warnings, 1);
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(a_service_is_warned_before_it_fails),
		SUITE_CASE(a_noisy_day_causes_no_warning),
		SUITE_CASE(unrelated_late_and_earlier_failures_cause_no_warning),
		SUITE_CASE(warnings_stop_when_failures_no_longer_spread),
		SUITE_CASE(spans_show_dependencies_in_any_order),
		SUITE_CASE(idle_services_make_room_and_active_ones_stay),
	};

	return suite_main("cascade", cases, SUITE_COUNT(cases), argc, argv);
}
