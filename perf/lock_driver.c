/* SPDX-License-Identifier: Apache-2.0 */
/*
 * For locks.py. `lock-driver MILLISECONDS` prints "ready" and waits for a line. It then takes and releases a lock for that long,
 * and prints how often. With 0 it takes the lock once, prints the time of the grant, and keeps it.
 */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <time.h>
#include <weft/lock.h>
#include <weft/weft.h>

static uint64_t now_ns(void)
{
	struct timespec now;

	clock_gettime(CLOCK_MONOTONIC, &now);
	return (uint64_t)now.tv_sec * 1000000000 + (uint64_t)now.tv_nsec;
}

int main(int argc, char **argv)
{
	uint64_t duration_ns = argc == 2 ? strtoull(argv[1], NULL, 10) * 1000000 : 0, count = 0;
	struct weft_control *control;
	struct weft_lock *lock;

	setvbuf(stdout, NULL, _IOLBF, 0);
	if (weft_control_open(NULL, WEFT_NEVER, &control) < 0)
		return weft_fail("lock-driver");
	puts("ready");
	if (getchar() == EOF)
		return 1;
	for (uint64_t end_ns = now_ns() + duration_ns; now_ns() < end_ns; count++)
		if (weft_lock_acquire(control, "bench", NULL, WEFT_NEVER, &lock) < 0 ||
		    weft_lock_release(&lock, WEFT_NEVER) < 0)
			return weft_fail("lock-driver");
	if (!duration_ns) {
		if (weft_lock_acquire(control, "bench", NULL, WEFT_NEVER, &lock) < 0)
			return weft_fail("lock-driver");
		printf("granted %" PRIu64 "\n", now_ns());
		while (weft_lock_token(lock))
			weft_worker_turn(weft_control_worker(control), WEFT_NEVER);
		weft_lock_close(&lock);
	}
	printf("count %" PRIu64 "\n", count);
	weft_control_close(&control);
	return 0;
}
