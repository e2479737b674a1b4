/* SPDX-License-Identifier: Apache-2.0 */
/*
 * For LD_PRELOAD: adds the seconds in the file $STEPPED_CLOCK, a binary number that may change, to the wall clock.
 */
#include <dlfcn.h>
#include <fcntl.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <time.h>
#include <unistd.h>

static int (*real_gettime)(clockid_t clock, struct timespec *out);
static const volatile int64_t *step_s;

static __attribute__((constructor)) void start(void)
{
	const char *path = getenv("STEPPED_CLOCK");
	int fd = path ? open(path, O_RDONLY | O_CLOEXEC) : -1;

	*(void **)&real_gettime = dlsym(RTLD_NEXT, "clock_gettime");
	step_s = mmap(NULL, sizeof *step_s, PROT_READ, MAP_SHARED, fd, 0);
	if (fd < 0 || step_s == MAP_FAILED)
		abort();
	close(fd);
}

int clock_gettime(clockid_t clock_id, struct timespec *tp)
{
	int rc;

	if (!real_gettime) /* another library's constructor has come first */
		start();
	rc = real_gettime(clock_id, tp);
	if (rc == 0 && (clock_id == CLOCK_REALTIME || clock_id == CLOCK_REALTIME_COARSE))
		tp->tv_sec += *step_s;
	return rc;
}
