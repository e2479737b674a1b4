/* SPDX-License-Identifier: Apache-2.0 */
/*
 * libweft finds these functions before libc's.
 */
#include "stepped_clock.h"

#include <errno.h>
#include <linux/fcntl.h>
#include <stdarg.h>
#include <string.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>
#include <weft/clock.h>

#define SECOND_NS 1000000000u
#define SLOWDOWN 20u

_Atomic uint64_t stepped_clock_ns;
static bool hides_counter;
static uint64_t slowed_at_ns; /* 0: time runs at its real rate */

/* <fcntl.h> may define it inline. */
WEFT_API int open(const char *path, int flags, ...);

int open(const char *path, int flags, ...)
{
	unsigned int mode = 0;
	va_list more;

	va_start(more, flags);
	if (flags & (O_CREAT | __O_TMPFILE))
		mode = va_arg(more, unsigned int);
	va_end(more);
	if (!hides_counter || !strstr(path, "/current_clocksource"))
		return (int)syscall(SYS_openat, AT_FDCWD, path, flags, mode);
	errno = ENOENT;
	return -1;
}

static uint64_t real_ns(void)
{
	struct timespec now;

	syscall(SYS_clock_gettime, CLOCK_MONOTONIC, &now);
	return (uint64_t)now.tv_sec * SECOND_NS + (uint64_t)now.tv_nsec;
}

static struct timespec to_timespec(uint64_t time_ns)
{
	return (struct timespec){.tv_sec = (time_t)(time_ns / SECOND_NS), .tv_nsec = (long)(time_ns % SECOND_NS)};
}

/* Not inlined, because the instructions of clock_gettime are counted. */
static __attribute__((noinline)) int read_running_clock(clockid_t clock_id, struct timespec *tp)
{
	if (!slowed_at_ns || clock_id != CLOCK_MONOTONIC)
		return (int)syscall(SYS_clock_gettime, clock_id, tp);
	*tp = to_timespec(slowed_at_ns + (real_ns() - slowed_at_ns) / SLOWDOWN);
	return 0;
}

WEFT_API int clock_gettime(clockid_t clock_id, struct timespec *tp)
{
	uint64_t now_ns = stepped_clock_ns;

	if (!now_ns || clock_id != CLOCK_MONOTONIC)
		return read_running_clock(clock_id, tp);
	*tp = to_timespec(now_ns);
	return 0;
}

bool stepped_clock_prepare(void)
{
	struct weft_clock_info info;

	hides_counter = true;
	weft_clock_describe(&info);
	return strcmp(info.source, "clock_gettime") == 0;
}

void stepped_clock_slow_down(void)
{
	slowed_at_ns = real_ns();
}
