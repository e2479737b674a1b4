/* SPDX-License-Identifier: Apache-2.0 */
/*
 * How much memory this process may lock; not installed.
 */
#ifndef WEFT_INTERNAL_MEMLOCK_H
#define WEFT_INTERNAL_MEMLOCK_H

#include <sys/mman.h>
#include <sys/resource.h>

/* RLIM_INFINITY also with CAP_IPC_LOCK. This tries a lock, since that capability has no effect in a user namespace. Thread: any. */
static inline rlim_t weft__memlock_limit_bytes(void)
{
	struct rlimit limit;
	void *beyond;

	if (getrlimit(RLIMIT_MEMLOCK, &limit) < 0 || limit.rlim_cur == RLIM_INFINITY)
		return RLIM_INFINITY;
	beyond = mmap(NULL, limit.rlim_cur + 1, PROT_NONE, MAP_PRIVATE | MAP_ANONYMOUS | MAP_LOCKED, -1, 0);
	if (beyond == MAP_FAILED)
		return limit.rlim_cur;
	munmap(beyond, limit.rlim_cur + 1);
	return RLIM_INFINITY;
}

#endif
