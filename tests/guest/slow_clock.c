/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Preloaded into QEMU, this makes the guest's time pass $SLOWDOWN times slower. libfaketime can do that too, but it makes
 * system calls on each reading of the clock.
 */
#include <dlfcn.h>
#include <poll.h>
#include <stdint.h>
#include <stdlib.h>
#include <time.h>

#define SECOND_NS INT64_C(1000000000)
#define AHEAD_NS \
	(1000000000 * SECOND_NS) /* so that the deadline of a condition variable is never in the kernel's past */

static __typeof__(&clock_gettime) real_clock_gettime;
static __typeof__(&ppoll) real_ppoll;
static int64_t slowdown;

/* The first call comes before QEMU starts a thread. */
static void init(void)
{
	if (slowdown)
		return;
	real_clock_gettime = (__typeof__(&clock_gettime))dlsym(RTLD_NEXT, "clock_gettime");
	real_ppoll = (__typeof__(&ppoll))dlsym(RTLD_NEXT, "ppoll");
	slowdown = strtol(getenv("SLOWDOWN") ?: "", NULL, 10) ?: 1;
}

static int64_t to_ns(const struct timespec *time)
{
	return time->tv_sec * SECOND_NS + time->tv_nsec;
}

static struct timespec from_ns(int64_t ns)
{
	return (struct timespec){ns / SECOND_NS, ns % SECOND_NS};
}

int clock_gettime(clockid_t clock_id, struct timespec *tp)
{
	int rc;

	init();
	rc = real_clock_gettime(clock_id, tp);
	if (rc == 0 && clock_id == CLOCK_MONOTONIC)
		*tp = from_ns(AHEAD_NS + to_ns(tp) / slowdown);
	return rc;
}

int ppoll(struct pollfd *fds, nfds_t nfds, const struct timespec *timeout, const sigset_t *ss)
{
	struct timespec longer;

	init();
	if (!timeout || to_ns(timeout) > INT64_MAX / slowdown)
		return real_ppoll(fds, nfds, NULL, ss);
	longer = from_ns(to_ns(timeout) * slowdown);
	return real_ppoll(fds, nfds, &longer, ss);
}
