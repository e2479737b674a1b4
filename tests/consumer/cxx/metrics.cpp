/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Application metrics, samplers and snapshots.
 */
#include "every_function.h"

#include <cstring>
#include <weft/metrics_reader.h>
#include <weft/problem.h>
#include <weft/worker.h>

static bool sample(void *gauge)
{
	weft_metric_set(static_cast<struct weft_metric *>(gauge), 40);
	return false;
}

static void call_sampler(struct weft_metric *gauge)
{
	struct weft_sampler sampler = {sample, gauge, {}};
	struct weft_worker_opts opts;
	struct weft_worker *worker;

	weft_worker_opts_init(&opts, sizeof opts);
	REQUIRE(weft_worker_open(&opts, &worker) == 0);
	weft_worker_add_sampler(worker, &sampler);
	weft_worker_poll(worker);
	REQUIRE(weft_worker_busy_ns(worker) == 0);
	weft_worker_remove_sampler(worker, &sampler);
	weft_worker_close(&worker);
}

static void call_snapshots()
{
	struct weft_metrics *first, *second;
	struct weft_metrics_query query;
	struct weft_metric_info info;
	size_t len_bytes;
	void *bytes;
	char *text;

	weft_metrics_query_init(&query, sizeof query);
	query.match = "cxx_*";
	REQUIRE(weft_metrics_open(&first) == 0 && weft_metrics_open(&second) == 0);
	REQUIRE(weft_metrics_collect(first, WEFT_METRICS_PROCESS, &query) == 0 && weft_metrics_count(first) == 2);
	REQUIRE(weft_metrics_encode(first, &bytes, &len_bytes) == 0);
	REQUIRE(weft_metrics_decode(second, bytes, len_bytes) == 0 && weft_metrics_merge(second, first, nullptr) == 0);
	REQUIRE(weft_metrics_at(second, 0)->value == 84 && *weft_series_label(weft_metrics_at(second, 0), "pid"));
	REQUIRE(weft_series_percentile(weft_metrics_at(second, 1), 50) == 7);
	REQUIRE(weft_metrics_prometheus(second, &text, &len_bytes) == 0 && std::strstr(text, "cxx_size_count"));
	REQUIRE(weft_metrics_describe(0, &info));
	std::free(bytes);
	std::free(text);
	weft_metrics_close(&first);
	weft_metrics_close(&second);
}

static void call_problems()
{
	auto raise = [] { return weft_problem_raise(WEFT_PROBLEM_WARNING, "queue", "jobs", WEFT_NEVER, "is stuck"); };

	REQUIRE(raise());
	weft_problems_expire();
	REQUIRE(!raise());
	weft_problem_clear("queue", "jobs");
	REQUIRE(raise());
	weft_problem_clear("queue", nullptr);
}

void call_metrics()
{
	struct weft_metric *gauge, *histogram;
	struct weft_metric_opts opts;

	weft_metric_opts_init(&opts, sizeof opts);
	opts.help = "Help.";
	opts.name = "cxx_level";
	opts.type = WEFT_METRIC_GAUGE;
	REQUIRE(weft_metric_open(&opts, &gauge) == 0);
	opts.name = "cxx_size";
	opts.type = WEFT_METRIC_HISTOGRAM;
	REQUIRE(weft_metric_open(&opts, &histogram) == 0);
	call_sampler(gauge);
	weft_metric_add(gauge, 2);
	weft_metric_record(histogram, 7);
	call_snapshots();
	weft_metric_close(&gauge);
	weft_metric_close(&histogram);
	call_problems();
}
