/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Names the resource limit behind an error. errno says "Cannot allocate memory" or "File too large" and leaves the user to guess.
 */
#include "limits_private.h"

#include <errno.h>
#include <stdbool.h>
#include <stdio.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/resource.h>

static const struct limit {
	int resource;
	int error; /* errno of a call that hits it */
	const char *unit, *command;
} limits[] = {
	{RLIMIT_NOFILE, EMFILE, "descriptors open", "ulimit -n"},
	{RLIMIT_AS, ENOMEM, "bytes of address space (RLIMIT_AS)", "ulimit -v"},
	{RLIMIT_DATA, ENOMEM, "bytes of private memory (RLIMIT_DATA)", "ulimit -d"},
	{RLIMIT_MEMLOCK, ENOMEM, "bytes of locked memory (RLIMIT_MEMLOCK)", "ulimit -l"},
	{RLIMIT_FSIZE, EFBIG, "bytes in a file or memfd (RLIMIT_FSIZE)", "ulimit -f"},
};

/* Whether mlockall has made new mappings count as locked memory. MADV_DONTNEED is invalid for those. */
static bool locks_memory(void)
{
	void *page = mmap(NULL, 1, PROT_NONE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
	bool locked;

	if (page == MAP_FAILED)
		return errno == EAGAIN;
	locked = madvise(page, 1, MADV_DONTNEED) < 0 && errno == EINVAL;
	munmap(page, 1);
	return locked;
}

static void explain_seccomp(char *text, size_t size)
{
	size_t len = strlen(text);

	if ((strstr(text, strerror(EPERM)) || strstr(text, strerror(ENOSYS))) && !strstr(text, "seccomp") &&
	    prctl(PR_GET_SECCOMP) > 0)
		snprintf(text + len, size - len, "; this process has a seccomp filter: check that it allows the call");
}

void weft__limits_explain(int code, char *text, size_t size)
{
	explain_seccomp(text, size);
	for (size_t i = 0; i < sizeof limits / sizeof *limits; i++) {
		const struct limit *limit = &limits[i];
		size_t len = strlen(text);
		struct rlimit value;

		/* The code may be another than errno, which then shows in the text only. */
		if (code != limit->error && !strstr(text, strerror(limit->error)))
			continue;
		if (strstr(text, limit->command) || getrlimit(limit->resource, &value) < 0 ||
		    value.rlim_cur == RLIM_INFINITY)
			continue;
		/* Nearly every process has this limit, but it counts only after mlockall. */
		if (limit->resource == RLIMIT_MEMLOCK && !locks_memory())
			continue;
		snprintf(text + len, size - len, "; this process may have %llu %s: raise %s",
			 (unsigned long long)value.rlim_cur, limit->unit, limit->command);
	}
}
