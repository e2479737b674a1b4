/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Proves that `weft perf` names a link or host for its latency only above twice the typical round trip plus the margin.
 */
#include "perf/job.h"
#include "suite.h"

#include <CUnit/Basic.h>

#define HOSTS 5
#define TYPICAL_NS 50e3
#define MARGIN_NS 100e3
#define LIMIT_NS (2 * TYPICAL_NS + MARGIN_NS)

static void expect_verdict(const struct perf_job_report *report, const struct perf_figures *figures, bool is_slow)
{
	const char *symptom = perf_job_symptom(report, figures, &report->between_hosts) ?: "";

	CU_ASSERT_EQUAL(figures->is_slow, is_slow);
	if (is_slow)
		CU_ASSERT_STRING_EQUAL(symptom, "latency");
}

static unsigned int noisy_host = HOSTS;

/* The links from host 0 to the hosts up to last_peer have round_trip_ns. */
static void expect(unsigned int last_peer, double round_trip_ns, bool names_link, bool names_host)
{
	struct perf_figures pairs[HOSTS * HOSTS];
	struct perf_job_report report = {.pairs = pairs,
					 .host_count = HOSTS,
					 .margin_ns = MARGIN_NS,
					 .noisy_margin_ns = 2 * MARGIN_NS};

	for (unsigned int a = 0; a < HOSTS; a++)
		for (unsigned int b = a + 1; b < HOSTS; b++)
			pairs[report.pair_count++] = (struct perf_figures){
				a, b, a == 0 && b <= last_peer ? round_trip_ns : TYPICAL_NS, .bytes_per_second = 1e9,
				.noise_percent = a == noisy_host || b == noisy_host ? 50 : 0};
	CU_ASSERT_EQUAL_FATAL(perf_job_analyze(&report), 0);
	CU_ASSERT_EQUAL(report.link_count, HOSTS * (HOSTS - 1) / 2);
	for (size_t i = 0; i < report.link_count; i++)
		expect_verdict(&report, &report.links[i], names_link && i == 0);
	for (size_t i = 0; i < HOSTS; i++)
		expect_verdict(&report, &report.hosts[i], names_host && i == 0);
	perf_job_report_free(&report);
}

static void a_link_is_named_above_the_limit(void)
{
	expect(1, LIMIT_NS, false, false);
	expect(1, LIMIT_NS + 1, true, false);
}

static void a_host_is_named_in_place_of_its_links(void)
{
	expect(HOSTS - 1, LIMIT_NS, false, false);
	expect(HOSTS - 1, LIMIT_NS + 1, false, true);
}

static void a_noisy_host_widens_only_the_margin_of_its_own_links(void)
{
	noisy_host = 1;
	expect(1, LIMIT_NS + 1, false, false);
	noisy_host = 2;
	expect(1, LIMIT_NS + 1, true, false);
	noisy_host = HOSTS;
}

static void slow_hosts_are_named_against_the_best_link_even_if_most_are_slow(void)
{
	enum { SIZE = 9, FAST = 2 };
	struct perf_figures pairs[SIZE * SIZE];
	struct perf_job_report report = {.pairs = pairs, .host_count = SIZE, .is_against_best = true};

	for (unsigned int a = 0; a < SIZE; a++)
		for (unsigned int b = a + 1; b < SIZE; b++)
			pairs[report.pair_count++] = (struct perf_figures){a, b, TYPICAL_NS,
									   .bytes_per_second = b < FAST ? 1e9 : 4e8};
	CU_ASSERT_EQUAL_FATAL(perf_job_analyze(&report), 0);
	for (size_t i = 0; i < SIZE; i++)
		CU_ASSERT_EQUAL(report.hosts[i].is_slow, i >= FAST);
	perf_job_report_free(&report);
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(a_link_is_named_above_the_limit),
		SUITE_CASE(slow_hosts_are_named_against_the_best_link_even_if_most_are_slow),
		SUITE_CASE(a_host_is_named_in_place_of_its_links),
		SUITE_CASE(a_noisy_host_widens_only_the_margin_of_its_own_links),
	};

	return suite_main("perf_verdict", cases, SUITE_COUNT(cases), argc, argv);
}
