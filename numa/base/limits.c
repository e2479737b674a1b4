/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Names the resource limit behind an error. errno says "Cannot allocate memory" or "File too large" and leaves the user to guess.
 */
#include "limits_private.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <sys/resource.h>

static const struct limit {
	int resource;
	int error; /* errno of a call that hits it */
	const char *unit, *command;
} limits[] = {
	{RLIMIT_NOFILE, EMFILE, "descriptors open", "ulimit -n"},
	{RLIMIT_AS, ENOMEM, "bytes of address space (RLIMIT_AS)", "ulimit -v"},
	{RLIMIT_DATA, ENOMEM, "bytes of private memory (RLIMIT_DATA)", "ulimit -d"},
	{RLIMIT_FSIZE, EFBIG, "bytes in a file or memfd (RLIMIT_FSIZE)", "ulimit -f"},
};

void weft__limits_explain(int code, char *text, size_t size)
{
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
		snprintf(text + len, size - len, "; this process may have %llu %s: raise %s",
			 (unsigned long long)value.rlim_cur, limit->unit, limit->command);
	}
}
