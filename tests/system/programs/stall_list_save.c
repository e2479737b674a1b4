/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Preloaded into weftd: the creation of a file for its list of recordings blocks while the file $STALL_FILE exists.
 */
#ifndef _GNU_SOURCE
#define _GNU_SOURCE /* NOLINT(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp) */
#endif
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

/* NOLINTNEXTLINE(readability-inconsistent-declaration-parameter-name) */
int mkostemp(char *path, int flags)
{
	const char *stall_file = secure_getenv("STALL_FILE");

	if (stall_file && strstr(path, "weft-recordings-") && access(stall_file, F_OK) == 0) {
		dprintf(STDERR_FILENO, "the save stalls\n");
		while (access(stall_file, F_OK) == 0)
			usleep(10000);
	}
	return mkostemps(path, 0, flags);
}
