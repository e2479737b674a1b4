/* SPDX-License-Identifier: Apache-2.0 */
/*
 * For perf/metrics.py: prints the fastest and the median round of an increment, a histogram sample and a scrape, in nanoseconds.
 */
#include <stdio.h>
#include <stdlib.h>
#include <weft/clock.h>
#include <weft/errors.h>
#include <weft/metrics_reader.h>
#include <weft/random.h>

#define ROUNDS 21
#define UPDATES 1000000
#define SERIES 10000
#define SAMPLES 4096

static struct weft_metric *counter, *histogram;
static uint64_t samples[SAMPLES];

static void check(int rc)
{
	if (rc < 0)
		exit(weft_fail(NULL));
}

static struct weft_metric *open_metric(const char *name, enum weft_metric_type type, unsigned int shard)
{
	char value[16];
	struct weft_label labels[] = {{"shard", value}, {"method", "get"}};
	struct weft_metric_opts opts = {sizeof opts, name, "A series of the benchmark.", type, 2, labels};
	struct weft_metric *metric;

	snprintf(value, sizeof value, "%u", shard);
	check(weft_metric_open(&opts, &metric));
	return metric;
}

static void increment(void)
{
	for (unsigned int i = 0; i < UPDATES; i++)
		weft_metric_add(counter, 1);
}

static void sample(void)
{
	for (unsigned int i = 0; i < UPDATES; i++)
		weft_metric_record(histogram, samples[i % SAMPLES]);
}

static void scrape(void)
{
	struct weft_metrics *metrics;
	size_t len_bytes;
	char *text;

	check(weft_metrics_open(&metrics));
	check(weft_metrics_collect(metrics, WEFT_METRICS_HOST, NULL));
	check(weft_metrics_prometheus(metrics, &text, &len_bytes));
	if (weft_metrics_count(metrics) < SERIES)
		check(weft_set_error(WEFT_ENOENT, "the scrape has only %zu series", weft_metrics_count(metrics)));
	free(text);
	weft_metrics_close(&metrics);
}

static int compare(const void *a, const void *b)
{
	return (*(const double *)a > *(const double *)b) - (*(const double *)a < *(const double *)b);
}

static void measure(const char *name, void (*round)(void), unsigned int operations)
{
	double times_ns[ROUNDS];

	for (unsigned int i = 0; i < ROUNDS; i++) {
		uint64_t start_ns = weft_clock_now(weft_clock_real());

		round();
		times_ns[i] = (double)(weft_clock_now(weft_clock_real()) - start_ns) / operations;
	}
	qsort(times_ns, ROUNDS, sizeof *times_ns, compare);
	printf("%s %f %f\n", name, times_ns[0], times_ns[ROUNDS / 2]);
}

int main(void)
{
	struct weft_random random;
	char name[32];

	weft_random_seed(&random, 1);
	for (unsigned int i = 0; i < SAMPLES; i++)
		samples[i] = weft_random_below(&random, UINT64_C(1) << (10 + i % 20));
	counter = open_metric("bench_total", WEFT_METRIC_COUNTER, 0);
	histogram = open_metric("bench_seconds", WEFT_METRIC_HISTOGRAM, 0);
	for (unsigned int i = 2; i < SERIES; i++) {
		snprintf(name, sizeof name, "bench_%u_total", i % 100);
		weft_metric_add(open_metric(name, WEFT_METRIC_COUNTER, i / 100), (int64_t)i * 1000);
	}
	measure("increment", increment, UPDATES);
	measure("sample", sample, UPDATES);
	measure("scrape", scrape, 1);
	return 0;
}
