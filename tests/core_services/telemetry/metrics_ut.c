/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Application metrics from the writer to the outputs, within one process.
 */
#include "suite.h"

#include <CUnit/Basic.h>
#include <math.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>
#include <weft/errors.h>
#include <weft/metrics_reader.h>
#include <weft/random.h>

#define SAMPLES 4000

static int try_open(const char *name, enum weft_metric_type type, struct weft_label label, struct weft_metric **out)
{
	const struct weft_metric_opts opts = {sizeof opts, name, "Help.", type, 1, &label};

	return weft_metric_open(&opts, out);
}

static struct weft_metric *open_metric(const char *name, enum weft_metric_type type, const char *kind)
{
	struct weft_metric *metric = NULL;

	CU_ASSERT_EQUAL_FATAL(try_open(name, type, (struct weft_label){"kind", kind}, &metric), 0);
	return metric;
}

static struct weft_metrics *collect(const char *match, const char *by)
{
	const struct weft_metrics_query query = {.size = sizeof query, .match = match, .by = by};
	struct weft_metrics *metrics = NULL;

	CU_ASSERT_EQUAL_FATAL(weft_metrics_open(&metrics), 0);
	CU_ASSERT_EQUAL(weft_metrics_collect(metrics, WEFT_METRICS_PROCESS, &query), 0);
	return metrics;
}

/* The sum of a metric's series; -1: it has none. */
static double total(const char *name)
{
	struct weft_metrics *metrics = collect(name, "");
	double value = weft_metrics_count(metrics) ? weft_metrics_at(metrics, 0)->value : -1;

	weft_metrics_close(&metrics);
	return value;
}

static void handles_of_one_series_add_up_until_they_are_closed(void)
{
	struct weft_metric *first = open_metric("jobs_total", WEFT_METRIC_COUNTER, "a");
	struct weft_metric *second = open_metric("jobs_total", WEFT_METRIC_COUNTER, "a");
	struct weft_metrics *metrics;
	const struct weft_series *series;

	weft_metric_add(first, 3);
	weft_metric_add(second, 4);
	metrics = collect("jobs_*", NULL);
	CU_ASSERT_EQUAL_FATAL(weft_metrics_count(metrics), 1);
	series = weft_metrics_at(metrics, 0);
	CU_ASSERT(series->value == 7 && series->min == 3 && series->max == 4 && series->count == 2);
	CU_ASSERT_STRING_EQUAL(weft_series_label(series, "program"), "metrics_ut");
	weft_metrics_close(&metrics);
	weft_metric_close(&first);
	first = open_metric("jobs_total", WEFT_METRIC_COUNTER, "a"); /* in the same record */
	CU_ASSERT_EQUAL(total("jobs_total"), 4);
	weft_metric_close(&first);
	weft_metric_close(&second);
	CU_ASSERT_EQUAL(total("jobs_total"), -1);
}

static void bad_names_are_refused(void)
{
	static const char *const names[] = {"", "Up", "1a", "a b", "a\n", "a_total", "a_count", "weft_mine", "__a"};
	static const char *const labels[] = {"", "le", "host", "pid", "a=\"", NULL};
	struct weft_metric *metric;

	for (size_t i = 0; i < SUITE_COUNT(names); i++)
		CU_ASSERT_EQUAL(try_open(names[i], WEFT_METRIC_GAUGE, (struct weft_label){"a", "b"}, &metric),
				-WEFT_EINVAL);
	for (size_t i = 0; i < SUITE_COUNT(labels); i++)
		CU_ASSERT_EQUAL(try_open("a", WEFT_METRIC_GAUGE, (struct weft_label){labels[i], "b"}, &metric),
				-WEFT_EINVAL);
}

static void the_limit_is_an_error_until_a_series_is_closed(void)
{
	static struct weft_metric *all[10001];
	const struct weft_label label = {"a", "b"};
	size_t count = 0;

	while (count < SUITE_COUNT(all) && try_open("level", WEFT_METRIC_GAUGE, label, &all[count]) == 0)
		weft_metric_set(all[count++], 1);
	CU_ASSERT_EQUAL_FATAL(count, 10000);
	CU_ASSERT_EQUAL(try_open("level", WEFT_METRIC_GAUGE, label, &all[count]), -WEFT_EQUOTA);
	CU_ASSERT_PTR_NOT_NULL(strstr(weft_last_error(), "WEFT_METRICS_MAX"));
	CU_ASSERT_EQUAL(total("level"), 10000);
	weft_metric_close(&all[0]);
	CU_ASSERT_EQUAL(try_open("level", WEFT_METRIC_GAUGE, label, &all[0]), 0);
	while (count > 0)
		weft_metric_close(&all[--count]);
}

static void a_second_type_of_a_name_is_skipped(void)
{
	struct weft_metric *gauge = open_metric("size", WEFT_METRIC_GAUGE, "a");
	struct weft_metric *histogram = open_metric("size", WEFT_METRIC_HISTOGRAM, "b");
	struct weft_metrics *metrics = collect("size,weft_metrics_skipped_records", "");

	CU_ASSERT_EQUAL_FATAL(weft_metrics_count(metrics), 2);
	CU_ASSERT_EQUAL(weft_metrics_at(metrics, 1)->value, 1);
	weft_metrics_close(&metrics);
	weft_metric_close(&gauge);
	weft_metric_close(&histogram);
}

static int compare_samples(const void *a, const void *b)
{
	return (*(const uint64_t *)a > *(const uint64_t *)b) - (*(const uint64_t *)a < *(const uint64_t *)b);
}

/* As another host would: records the samples, and sends its snapshot. */
static void add_encoded(struct weft_metrics *sum, const uint64_t *samples, size_t count)
{
	struct weft_metric *metric = open_metric("size", WEFT_METRIC_HISTOGRAM, "a");
	struct weft_metrics *part;
	size_t len_bytes = 0;
	void *bytes = NULL;

	for (size_t i = 0; i < count; i++)
		weft_metric_record(metric, samples[i]);
	part = collect("size", "");
	CU_ASSERT_EQUAL_FATAL(weft_metrics_encode(part, &bytes, &len_bytes), 0);
	CU_ASSERT_EQUAL(weft_metrics_decode(sum, bytes, len_bytes), 0);
	CU_ASSERT_EQUAL(weft_metrics_decode(part, bytes, len_bytes - 1), -WEFT_EPROTO);
	free(bytes);
	weft_metrics_close(&part);
	weft_metric_close(&metric);
}

static void merged_percentiles_are_those_of_all_samples(void)
{
	static uint64_t samples[SAMPLES] = {0, UINT64_MAX};
	const struct weft_series *series;
	struct weft_metrics *sum = NULL;
	struct weft_random random;

	weft_random_seed(&random, suite_seed());
	for (size_t i = 2; i < SAMPLES; i++)
		samples[i] = weft_random_below(&random, UINT64_MAX) >> weft_random_below(&random, 64);
	qsort(samples, SAMPLES, sizeof *samples, compare_samples);
	CU_ASSERT_EQUAL_FATAL(weft_metrics_open(&sum), 0);
	add_encoded(sum, samples, 100);
	add_encoded(sum, samples, 0);
	add_encoded(sum, samples + 100, SAMPLES - 100);
	series = weft_metrics_at(sum, 0);
	CU_ASSERT(series->count == SAMPLES && series->min == 0 && series->max == (double)UINT64_MAX);
	for (size_t percent = 1; percent <= 100; percent++) {
		size_t rank = SAMPLES / 100 * percent;
		double exact = (double)samples[rank - 1];

		CU_ASSERT(fabs(weft_series_percentile(series, (double)percent) - exact) <= 0.032 * exact);
	}
	weft_metrics_close(&sum);
}

static void prometheus_buckets_include_their_bound(void)
{
	struct weft_metric *metric = open_metric("wait_seconds", WEFT_METRIC_HISTOGRAM, "a");
	struct weft_metrics *metrics;
	size_t len_bytes;
	char *text = NULL;

	weft_metric_record(metric, 1024);
	weft_metric_record(metric, 1025);
	metrics = collect("wait_seconds", "kind");
	CU_ASSERT_EQUAL_FATAL(weft_metrics_prometheus(metrics, &text, &len_bytes), 0);
	CU_ASSERT_PTR_NOT_NULL(strstr(text, "wait_seconds_bucket{kind=\"a\",le=\"5.12e-07\"} 0\n"
					    "wait_seconds_bucket{kind=\"a\",le=\"1.024e-06\"} 1\n"
					    "wait_seconds_bucket{kind=\"a\",le=\"2.048e-06\"} 2\n"));
	CU_ASSERT_PTR_NOT_NULL(strstr(text, "le=\"+Inf\"} 2\nwait_seconds_sum{kind=\"a\"} 2.049e-06\n"));
	free(text);
	weft_metrics_close(&metrics);
	weft_metric_close(&metric);
}

/* Members of other versions send this. */
static void version_1_of_the_encoding_is_read_and_grouped(void)
{
	static const char encoded[] = "weft-metrics 1 2 1 a2 A.2 1 1 k1 xf03f 1 f03f f03f 0 1 1 k1 y40 1 40 40 ";
	const struct weft_metrics_query query = {.size = sizeof query, .host = "h", .without = "k"};
	struct weft_metrics *decoded = NULL, *grouped = NULL;
	const struct weft_series *series;

	CU_ASSERT_EQUAL_FATAL(weft_metrics_open(&decoded) ?: weft_metrics_open(&grouped), 0);
	CU_ASSERT_EQUAL(weft_metrics_decode(decoded, encoded, strlen(encoded)), 0);
	CU_ASSERT_EQUAL(weft_metrics_merge(grouped, decoded, &query), 0);
	CU_ASSERT_EQUAL_FATAL(weft_metrics_count(grouped), 1);
	series = weft_metrics_at(grouped, 0);
	CU_ASSERT(series->value == 3 && series->min == 1 && series->max == 2 && series->label_count == 1);
	CU_ASSERT_STRING_EQUAL(weft_series_label(series, "host"), "h");
	CU_ASSERT_EQUAL(weft_metrics_decode(decoded, "weft-metrics 2 ", 15), -WEFT_EVERSION);
	weft_metrics_close(&decoded);
	weft_metrics_close(&grouped);
}

static void a_forked_child_has_counters_of_its_own(void)
{
	struct weft_metric *metric = open_metric("forks_total", WEFT_METRIC_COUNTER, "parent");
	int status = -1;
	pid_t child;

	weft_metric_add(metric, 1);
	child = fork();
	if (child == 0) {
		weft_metric_add(metric, 10);
		weft_metric_close(&metric);
		weft_metric_add(open_metric("forks_total", WEFT_METRIC_COUNTER, "child"), 100);
		_exit(total("forks_total") != 100);
	}
	CU_ASSERT(waitpid(child, &status, 0) == child && status == 0);
	CU_ASSERT_EQUAL(total("forks_total"), 1);
	weft_metric_close(&metric);
}

/* Reuses one record for two series, each with its own value. */
static void *churn(void *is_over)
{
	struct weft_metric *metric;

	for (int i = 0; !atomic_load_explicit((_Atomic bool *)is_over, memory_order_relaxed); i ^= 1) {
		if (try_open("churn", WEFT_METRIC_GAUGE, (struct weft_label){"kind", i ? "2222" : "1111"}, &metric) < 0)
			abort();
		weft_metric_set(metric, i ? 2222 : 1111);
		weft_metric_close(&metric);
	}
	return NULL;
}

static void a_reader_never_mixes_two_uses_of_a_record(void)
{
	_Atomic bool is_over = false;
	pthread_t thread;

	CU_ASSERT_EQUAL_FATAL(pthread_create(&thread, NULL, churn, &is_over), 0);
	for (int i = 0; i < 1000; i++) {
		struct weft_metrics *metrics = collect("churn", NULL);
		const struct weft_series *series = weft_metrics_at(metrics, 0);

		CU_ASSERT(!series || series->max == 0 ||
			  series->max == strtod(weft_series_label(series, "kind"), NULL));
		weft_metrics_close(&metrics);
	}
	atomic_store_explicit(&is_over, true, memory_order_relaxed);
	pthread_join(thread, NULL);
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(handles_of_one_series_add_up_until_they_are_closed),
		SUITE_CASE(bad_names_are_refused),
		SUITE_CASE(a_second_type_of_a_name_is_skipped),
		SUITE_CASE(merged_percentiles_are_those_of_all_samples),
		SUITE_CASE(prometheus_buckets_include_their_bound),
		SUITE_CASE(version_1_of_the_encoding_is_read_and_grouped),
		SUITE_CASE(a_forked_child_has_counters_of_its_own),
		SUITE_CASE(a_reader_never_mixes_two_uses_of_a_record),
		SUITE_CASE(the_limit_is_an_error_until_a_series_is_closed),
	};

	return suite_main("metrics", cases, SUITE_COUNT(cases), argc, argv);
}
