/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Preloaded into weftd: populating a segment of 128 MiB or more takes five seconds, as it can on a busy host without huge pages.
 */
#include <stdio.h>
#include <sys/syscall.h>
#include <sys/types.h>
#include <unistd.h>

#define LARGE_BYTES (128 << 20)

int fallocate(int fd, int mode, off_t offset, off_t len_bytes);

int fallocate(int fd, int mode, off_t offset, off_t len_bytes)
{
	if (len_bytes >= LARGE_BYTES) {
		(void)dprintf(STDERR_FILENO, "slow allocation\n");
		(void)sleep(5);
	}
	return (int)syscall(SYS_fallocate, fd, mode, offset, len_bytes);
}
