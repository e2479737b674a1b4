/* SPDX-License-Identifier: Apache-2.0 */
/*
 * For watch.py: holds 1,000 gauges, and changes them every second until it is killed.
 */
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>
#include <weft/errors.h>
#include <weft/metrics.h>
#include <weft/random.h>

#define SERIES 1000

int main(void)
{
	static struct weft_metric *gauges[SERIES];
	struct weft_random random;

	weft_random_seed(&random, 1);
	for (unsigned int i = 0; i < SERIES; i++) {
		char name[32], shard[16];
		struct weft_label label = {"shard", shard};
		struct weft_metric_opts opts = {sizeof opts,       name, "A series of the benchmark.",
						WEFT_METRIC_GAUGE, 1,    &label};

		snprintf(name, sizeof name, "bench_%u", i % 100);
		snprintf(shard, sizeof shard, "%u", i / 100);
		if (weft_metric_open(&opts, &gauges[i]) < 0)
			return weft_fail(NULL);
	}
	for (;; sleep(1))
		for (unsigned int i = 0; i < SERIES; i++)
			weft_metric_set(gauges[i], (int64_t)weft_random_below(&random, 1000));
}
