/* SPDX-License-Identifier: Apache-2.0 */
/*
 * For instructions.py: preloaded into weftd and its client, it slows the monotonic clock by about as much as callgrind
 * slows weftd. Otherwise weftd's periodic work would add to the count of a put, the more so on a busy machine.
 * Timeouts are stretched too, because a thread that wakes early adds instructions.
 */
#include <dlfcn.h>
#include <pthread.h>
#include <stdbool.h>
#include <stdint.h>
#include <sys/epoll.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

#define SECOND_NS 1000000000u
#define SLOWDOWN 20

static bool is_slowed(clockid_t clock_id)
{
	return clock_id == CLOCK_MONOTONIC || clock_id == CLOCK_MONOTONIC_COARSE;
}

static uint64_t to_ns(const struct timespec *time)
{
	return (uint64_t)time->tv_sec * SECOND_NS + (uint64_t)time->tv_nsec;
}

static struct timespec to_timespec(uint64_t time_ns)
{
	return (struct timespec){.tv_sec = (time_t)(time_ns / SECOND_NS), .tv_nsec = (long)(time_ns % SECOND_NS)};
}

/* The time since boot is divided, so that all processes agree without shared state. */
int clock_gettime(clockid_t clock_id, struct timespec *tp)
{
	int rc = (int)syscall(SYS_clock_gettime, clock_id, tp);

	if (rc == 0 && is_slowed(clock_id))
		*tp = to_timespec(to_ns(tp) / SLOWDOWN);
	return rc;
}

/* Under valgrind, workers sleep here instead of in epoll_pwait2, for at most a minute. */
int epoll_wait(int epfd, struct epoll_event *events, int maxevents, int timeout)
{
	return epoll_pwait(epfd, events, maxevents, timeout > 0 ? timeout * SLOWDOWN : timeout, NULL);
}

int pthread_cond_clockwait(pthread_cond_t *cond, pthread_mutex_t *mutex, clockid_t clock_id,
			   const struct timespec *abstime)
{
	__typeof__(pthread_cond_clockwait) *next = dlsym(RTLD_NEXT, "pthread_cond_clockwait");
	struct timespec deadline = is_slowed(clock_id) ? to_timespec(to_ns(abstime) * SLOWDOWN) : *abstime;

	return next(cond, mutex, clock_id, &deadline);
}
