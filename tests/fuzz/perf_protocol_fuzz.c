/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A plan that `weft perf serve` accepts is within its limits, and means the same when it is encoded again.
 */
#include "fuzz.h"
#include "perf/protocol.h"

#include <stdlib.h>

static void check_plan(const char *test, const struct perf_opts *opts)
{
	json_t *encoded = perf_plan_encode(test, opts, opts->rank);
	struct perf_opts again = {0};

	if (opts->window > PERF_WINDOW_MAX || opts->workers > PERF_WORKERS_MAX || opts->streams > PERF_STREAMS_MAX ||
	    opts->processes > PERF_PROCESSES_MAX || (opts->traffic && opts->rank >= opts->processes))
		abort();
	if (perf_plan_decode(encoded, &test, &again) < 0 || again.len_bytes != opts->len_bytes ||
	    again.rate != opts->rate || again.pattern != opts->pattern || again.id != opts->id)
		abort();
	json_decref(encoded);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len_bytes)
{
	static const struct perf_test limits = {.name = "any", .max_len_bytes = 1 << 20, .max_count = 100};
	json_t *message = json_loadb((const char *)data, len_bytes, 0, NULL);
	struct weft_histogram *histogram;
	struct perf_opts opts = {0};
	const char *test;

	if (perf_plan_decode(message, &test, &opts) == 0 && perf_plan_check(&limits, &opts) == 0)
		check_plan(test, &opts);
	if (weft_histogram_open(&histogram) == 0) {
		if (perf_histogram_decode(json_object_get(message, "latency"), histogram) == 0 &&
		    weft_histogram_percentile(histogram, 99) > weft_histogram_max(histogram))
			abort();
		weft_histogram_close(&histogram);
	}
	json_decref(message);
	return 0;
}
