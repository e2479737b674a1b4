/* SPDX-License-Identifier: Apache-2.0 */
/*
 * For perf/guards.py: prints the fastest and the median round of a guarded call, in nanoseconds. Each call reads the clock once.
 */
#include <stdio.h>
#include <stdlib.h>
#include <weft/guard.h>

#define ROUNDS 21
#define CALLS 500000

static int compare(const void *a, const void *b)
{
	return (*(const double *)a > *(const double *)b) - (*(const double *)a < *(const double *)b);
}

static void measure(const char *name, uint32_t breaker_failures, double rate, uint32_t pool_size)
{
	const struct weft_clock *clock = weft_clock_real();
	struct weft_guard_opts opts;
	struct weft_guard *guard;
	double rounds[ROUNDS];

	weft_guard_opts_init(&opts, sizeof opts);
	opts.breaker_failures = breaker_failures;
	opts.rate = rate;
	opts.burst = 1000;
	opts.pool_size = pool_size;
	if (weft_guard_open(name, &opts, &guard) < 0)
		exit(weft_fail(NULL));
	for (unsigned int round = 0; round < ROUNDS; round++) {
		uint64_t start_ns = weft_clock_now(clock);

		for (unsigned int i = 0; i < CALLS; i++) {
			struct weft_permit permit = {0};
			uint64_t now_ns = weft_clock_now(clock);

			if (weft_guard_acquire(guard, &permit, now_ns) == 0)
				weft_guard_release(guard, &permit, WEFT_OUTCOME_SUCCESS, now_ns);
		}
		rounds[round] = (double)(weft_clock_now(clock) - start_ns) / CALLS;
	}
	qsort(rounds, ROUNDS, sizeof *rounds, compare);
	printf("%s %.2f %.2f %.4f\n", name, rounds[0], rounds[ROUNDS / 2],
	       (double)weft_guard_stats(guard)->admitted / ROUNDS / CALLS);
	weft_guard_close(&guard);
}

int main(void)
{
	struct weft_clock_info clock;

	weft_clock_describe(&clock);
	fprintf(stderr, "Each figure includes a clock reading of %.1f ns (%s).\n", clock.read_ns, clock.source);
	measure("breaker", 5, 0, 0);
	measure("limiter", 0, 1e9, 0);
	measure("refusing", 0, 1, 0);
	measure("all", 5, 1e9, 64);
	return 0;
}
