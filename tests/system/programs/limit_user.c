/* SPDX-License-Identifier: Apache-2.0 */
/*
 * `limit_user NAME RATE busy|idle` shares a rate limit. If busy, it takes each token, and prints its share whenever that changes.
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <weft/guard_cluster.h>

int main(int argc, char **argv)
{
	struct weft_shared_limit_opts opts;
	struct weft_shared_limit *limit, *again;
	struct weft_control *control;
	struct weft_guard *guard;
	long share = 0, printed = -1;

	if (argc != 4)
		return 2;
	weft_shared_limit_opts_init(&opts, sizeof opts);
	opts.rate = strtod(argv[2], NULL);
	opts.interval_ns = 100000000;
	if (weft_control_open(NULL, WEFT_NEVER, &control) < 0 || weft_guard_open(argv[1], NULL, &guard) < 0 ||
	    weft_shared_limit_open(control, guard, argv[1], &opts, WEFT_NEVER, &limit) < 0)
		return weft_fail(NULL);
	if (weft_shared_limit_open(control, guard, argv[1], &opts, WEFT_NEVER, &again) != -WEFT_EEXIST) {
		fputs("one connection joined a limit twice\n", stderr);
		return 1;
	}
	for (;;) {
		uint64_t now_ns = weft_worker_renew_now(weft_control_worker(control));
		struct weft_permit permit = {0};

		while (strcmp(argv[3], "busy") == 0 && weft_guard_acquire(guard, &permit, now_ns) == 0) {
			weft_guard_release(guard, &permit, WEFT_OUTCOME_SUCCESS, now_ns);
			/* With a burst of 1, the wait for the next token gives the rate. */
			share = (long)(1e9 / (double)(weft_guard_ready_ns(guard) - now_ns) + 0.5);
		}
		if (weft_guard_ready_ns(guard) == WEFT_NEVER)
			share = 0;
		if (share != printed)
			printf("%ld\n", printed = share);
		fflush(stdout);
		weft_worker_turn(weft_control_worker(control), now_ns + 10000000);
	}
}
