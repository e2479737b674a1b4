/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Polls demo/batch by local reads, and reports a metric of each type. Any value but 10 causes errors.
 */
#include <inttypes.h>
#include <stdio.h>
#include <weft/config.h>
#include <weft/errors.h>
#include <weft/metrics.h>
#include <weft/os.h>

#define POLL_NS 10000000

static int open_metric(const char *name, enum weft_metric_type type, struct weft_metric **out)
{
	struct weft_metric_opts opts;

	weft_metric_opts_init(&opts, sizeof opts);
	opts.name = name;
	opts.help = "For tests of rollouts.";
	opts.type = type;
	return weft_metric_open(&opts, out);
}

int main(void)
{
	struct weft_metric *cost, *sizes, *errors;
	struct weft_control *control;
	int64_t batch = 0;

	if (weft_control_open(NULL, WEFT_NEVER, &control) < 0 || weft_control_sync(control, WEFT_NEVER) < 0 ||
	    open_metric("canary_cost", WEFT_METRIC_GAUGE, &cost) < 0 ||
	    open_metric("canary_batch", WEFT_METRIC_HISTOGRAM, &sizes) < 0 ||
	    open_metric("canary_errors_total", WEFT_METRIC_COUNTER, &errors) < 0)
		return weft_fail("rollout_worker");
	for (;;) {
		uint64_t until_ns = weft_clock_now(weft_clock_real()) + POLL_NS;
		struct weft_config_entry entry;

		if (weft_config_get(control, "demo", "batch", WEFT_CONFIG_STALE, NULL, 0, &entry) == 0 &&
		    entry.value.integer != batch) {
			batch = entry.value.integer;
			printf("batch %" PRId64 "\n", batch);
			fflush(stdout);
		}
		weft_metric_record(sizes, (uint64_t)batch);
		weft_metric_add(errors, batch != 10);
		while (weft_clock_now(weft_clock_real()) < until_ns)
			weft_worker_turn(weft_control_worker(control), until_ns);
	}
}
