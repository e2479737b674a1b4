/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A program that knows nothing of rollouts. It watches the setting demo/batch, and reports a made-up cost that is lowest at 20:
 *
 *   weft config tune -n demo batch 1 64 --minimize canary_cost --hold 2s
 */
#include <inttypes.h>
#include <stdio.h>
#include <weft/config.h>
#include <weft/errors.h>
#include <weft/metrics.h>

static void use(struct weft_metric *cost, int64_t batch)
{
	weft_metric_set(cost, 100 + (batch - 20) * (batch - 20));
	printf("batch %" PRId64 "\n", batch);
	fflush(stdout);
}

static void on_change(int status, const struct weft_config_change *change, void *cost)
{
	if (status == 0 && change->entry.value.type == WEFT_VALUE_INTEGER)
		use(cost, change->entry.value.integer);
}

int main(void)
{
	struct weft_metric_opts opts;
	struct weft_config_entry batch;
	struct weft_config_watch *watch;
	struct weft_control *control;
	struct weft_metric *cost;

	weft_metric_opts_init(&opts, sizeof opts);
	opts.name = "canary_cost";
	opts.help = "The cost of the current batch size.";
	opts.type = WEFT_METRIC_GAUGE;
	if (weft_control_open(NULL, WEFT_NEVER, &control) < 0 || weft_control_sync(control, WEFT_NEVER) < 0 ||
	    weft_config_get(control, "demo", "batch", WEFT_CONFIG_STALE, NULL, 0, &batch) < 0 ||
	    weft_metric_open(&opts, &cost) < 0 ||
	    weft_config_watch(control, "demo", "batch", batch.as_of + 1, on_change, cost, &watch) < 0)
		return weft_fail("canary");
	use(cost, batch.value.integer);
	for (;;)
		weft_worker_turn(weft_control_worker(control), WEFT_NEVER);
}
