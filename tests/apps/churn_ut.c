/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The merging of short-lived processes' series.
 */
#include "churn.h"
#include "suite.h"

#include <CUnit/Basic.h>
#include <stdbool.h>
#include <stdio.h>
#include <string.h>

#define COUNTER "# TYPE weft_a_total counter\n"
#define PEER(name, value) "weft_a_total{peer=\"" name "\"} " #value "\n"
#define RTT(port, value) "weft_rtt_seconds{address=\"10.0.0.7:" port "\"} " #value "\n"
#define GAUGE "# TYPE weft_rtt_seconds gauge\n"
#define HISTOGRAM "# TYPE job histogram\n"
#define JOB(pid, count) "job_bucket{node=\"n1\",pid=\"" pid "\",le=\"8\"} " #count "\n"

/* expected NULL: the same text. */
static bool gives(json_t *state, double now_s, const char *text, const char *expected)
{
	char *merged = churn_merge(state, strdup(text), now_s);
	bool is_same = strcmp(merged, expected ?: text) == 0;

	free(merged);
	return is_same;
}

static void merged_counters_never_decrease_and_lasting_peers_get_their_own(void)
{
	json_t *state = json_object();

	CU_ASSERT(gives(state, 1, COUNTER PEER("job-1-00ff00ff/w", 3) PEER("h1/mesh", 1), NULL));
	CU_ASSERT(gives(state, 2, COUNTER, NULL));
	CU_ASSERT(gives(state, 3, COUNTER PEER("job-22-abcdefab/w", 3) PEER("h2", 1),
			COUNTER PEER("h2", 1) PEER("job-*-*/w", 3)));
	CU_ASSERT(gives(state, 4, COUNTER PEER("job-22-abcdefab/w", 4) PEER("job-3-3/w", 2),
			COUNTER PEER("job-*-*/w", 6)));
	CU_ASSERT(gives(state, 5, COUNTER PEER("job-3-3/w", 3), COUNTER PEER("job-*-*/w", 7)));
	CU_ASSERT(gives(state, 605, COUNTER PEER("job-3-3/w", 9), COUNTER PEER("job-3-3/w", 9) PEER("job-*-*/w", 7)));
	CU_ASSERT(gives(state, 8000, COUNTER, NULL));
	CU_ASSERT(gives(state, 8001, COUNTER PEER("job-4-4/w", 1), NULL));
	json_decref(state);
}

static void ports_and_pids_are_merged_and_times_are_not_summed(void)
{
	json_t *state = json_object();

	CU_ASSERT(gives(state, 1, HISTOGRAM JOB("1", 1) GAUGE RTT("40001", 1), NULL));
	CU_ASSERT(gives(state, 2, "", NULL));
	CU_ASSERT(gives(state, 3, HISTOGRAM JOB("2", 1) JOB("3", 2) GAUGE RTT("40002", 0.5) RTT("40003", 0.25),
			HISTOGRAM JOB("*", 3) GAUGE RTT("*", 0.5)));
	CU_ASSERT(gives(state, 4, HISTOGRAM JOB("3", 3) GAUGE, HISTOGRAM JOB("*", 4) GAUGE));
	json_decref(state);
}

static void a_programs_gauges_are_not_merged(void)
{
	json_t *state = json_object();

	CU_ASSERT(gives(state, 1, HISTOGRAM JOB("1", 1), NULL));
	CU_ASSERT(gives(state, 2, "", NULL));
	CU_ASSERT(
		gives(state, 3, "# TYPE hit_ratio gauge\nhit_ratio{pid=\"2\"} 0.8\nhit_ratio{pid=\"3\"} 0.8\n", NULL));
	json_decref(state);
}

static void names_without_numbers_are_bounded_too(void)
{
	json_t *state = json_object();
	int own_series = 0;
	char text[128];

	for (int i = 0; i < 200; i++) {
		(void)snprintf(text, sizeof text, COUNTER PEER("job-%c%c/w", 1), 'g' + i / 20, 'g' + i % 20);
		own_series += gives(state, i + 1, text, NULL);
	}
	CU_ASSERT_EQUAL(own_series, 33);
	CU_ASSERT(gives(state, 201, COUNTER PEER("h9/mesh", 1), COUNTER PEER("h9/mesh", 1) PEER("*/w", 167)));
	json_decref(state);
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(merged_counters_never_decrease_and_lasting_peers_get_their_own),
		SUITE_CASE(ports_and_pids_are_merged_and_times_are_not_summed),
		SUITE_CASE(a_programs_gauges_are_not_merged),
		SUITE_CASE(names_without_numbers_are_bounded_too),
	};

	return suite_main("churn", cases, SUITE_COUNT(cases), argc, argv);
}
