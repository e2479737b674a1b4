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

_Atomic uint64_t stepped_clock_ns;
static bool hides_counter;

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

WEFT_API int clock_gettime(clockid_t clock_id, struct timespec *tp)
{
	uint64_t now_ns = stepped_clock_ns;

	if (!now_ns || clock_id != CLOCK_MONOTONIC)
		return (int)syscall(SYS_clock_gettime, clock_id, tp);
	*tp = (struct timespec){.tv_sec = (time_t)(now_ns / SECOND_NS), .tv_nsec = (long)(now_ns % SECOND_NS)};
	return 0;
}

bool stepped_clock_prepare(void)
{
	struct weft_clock_info info;

	hides_counter = true;
	weft_clock_describe(&info);
	return strcmp(info.source, "clock_gettime") == 0;
}
