/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Threads and files within the process's resource limits, and what the process runs under.
 */
#include <weft/errors.h>
#include <weft/os.h>

#include "base/thread_private.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/resource.h>

static bool can_map(size_t len_bytes)
{
	void *base = mmap(NULL, len_bytes, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);

	return base != MAP_FAILED && munmap(base, len_bytes) == 0;
}

/* pthread_create says EAGAIN for every limit, though trying again does not help. */
static int explain(int error, size_t stack_bytes)
{
	struct rlimit tasks = {RLIM_INFINITY, RLIM_INFINITY};

	if (error != EAGAIN && error != ENOMEM)
		return weft_set_error(weft_error_from_errno(error), "no thread could be started: clone3 or clone: %s",
				      strerror(error));
	if (error == ENOMEM || !can_map(stack_bytes + ((size_t)64 << 10))) /* with its guard page */
		return weft_set_error(WEFT_ENOMEM,
				      "no thread could be started: no memory for a stack of %zu bytes, whose size "
				      "follows ulimit -s (RLIMIT_STACK)",
				      stack_bytes);
	if (getrlimit(RLIMIT_NPROC, &tasks) < 0 || tasks.rlim_cur == RLIM_INFINITY)
		return weft_set_error(WEFT_ENOMEM,
				      "no thread could be started: raise the limit pids.max of the cgroup, "
				      "or kernel.threads-max");
	return weft_set_error(WEFT_ENOMEM,
			      "no thread could be started: this user may have %llu processes and threads "
			      "(RLIMIT_NPROC): raise ulimit -u, or the limit pids.max of the cgroup",
			      (unsigned long long)tasks.rlim_cur);
}

int weft_thread_start(void *(*run)(void *), void *argument, size_t stack_bytes, pthread_t *out)
{
	size_t total_bytes = weft__thread_stack_bytes(stack_bytes);
	pthread_t detached;
	int error = weft__thread_create(run, argument, total_bytes, out ? out : &detached);

	if (error)
		return explain(error, total_bytes);
	if (!out)
		pthread_detach(detached);
	return 0;
}

bool weft_file_size_allowed(uint64_t len_bytes)
{
	struct rlimit limit;

	if (getrlimit(RLIMIT_FSIZE, &limit) < 0 || len_bytes <= limit.rlim_cur)
		return true;
	errno = EFBIG;
	return false;
}

bool weft_under_valgrind(void)
{
	const char *preload = secure_getenv("LD_PRELOAD");

	return preload && strstr(preload, "/vgpreload_core-");
}
