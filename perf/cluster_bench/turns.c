/* SPDX-License-Identifier: Apache-2.0 */
#include "turns.h"

#include <fcntl.h>
#include <sched.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

#define WINDOW_TICKS 2000000u /* about a millisecond */
#define RUNNING_PERCENT 97u   /* a window in which the thread had its core for less is dropped */

static enum role current;
static uint64_t began, spent[WORK_ROLES];
static bool is_running;

static uint64_t clock_ns(clockid_t clock)
{
	struct timespec now;

	clock_gettime(clock, &now);
	return (uint64_t)now.tv_sec * 1000000000 + (uint64_t)now.tv_nsec;
}

static uint64_t ticks(void)
{
#ifdef __x86_64__
	return __builtin_ia32_rdtsc();
#else
	return clock_ns(CLOCK_MONOTONIC);
#endif
}

void turns_enter(unsigned int host)
{
	const char *path = getenv(host ? "NETNS1" : "NETNS0");
	int fd = path ? open(path, O_RDONLY | O_CLOEXEC) : -1;

	require(fd >= 0 && setns(fd, CLONE_NEWNET) == 0, "cannot enter the namespace in $NETNS0 or $NETNS1");
	close(fd);
}

/* Replaces the C library's: workers open some sockets late, and changing the namespace at each turn would cost too much. */
int socket(int domain, int type, int protocol)
{
	if (gettid() == getpid() && is_running)
		turns_enter(current % 2);
	return (int)syscall(SYS_socket, domain, type, protocol);
}

void turns_begin(enum role role)
{
	uint64_t now = ticks();

	spent[current] += now - began;
	began = now;
	current = role;
}

static void run_window(void (*round)(void))
{
	uint64_t done = atomic_load_explicit(&work.progress->done, memory_order_relaxed);
	uint64_t cpu_ns = clock_ns(CLOCK_THREAD_CPUTIME_ID), wall_ns = clock_ns(CLOCK_MONOTONIC), first = ticks();

	memset(spent, 0, sizeof spent);
	for (began = first; began - first < WINDOW_TICKS;)
		round();
	turns_begin(current);
	wall_ns = clock_ns(CLOCK_MONOTONIC) - wall_ns;
	if ((clock_ns(CLOCK_THREAD_CPUTIME_ID) - cpu_ns) * 100 < wall_ns * RUNNING_PERCENT)
		return;
	for (unsigned int role = 0; role < WORK_ROLES; role++)
		atomic_fetch_add_explicit(&work.progress->role_ns[role],
					  (uint64_t)((double)wall_ns * (double)spent[role] / (double)(began - first)),
					  memory_order_relaxed);
	done = atomic_load_explicit(&work.progress->done, memory_order_relaxed) - done;
	atomic_fetch_add_explicit(&work.progress->timed, done, memory_order_relaxed);
}

void turns_run(void (*round)(void))
{
	for (is_running = true;;)
		run_window(round);
}
