/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Preloaded into a cache's holder: its first read of 1 MiB or more fails.
 */
#include <errno.h>
#include <stdatomic.h>
#include <sys/syscall.h>
#include <unistd.h>

#define LARGE_BYTES (1 << 20)

/* NOLINTNEXTLINE(readability-inconsistent-declaration-parameter-name) */
ssize_t pread(int fd, void *buffer, size_t len_bytes, off_t offset)
{
	static atomic_flag has_failed = ATOMIC_FLAG_INIT; /* orders nothing else */

	if (len_bytes < LARGE_BYTES || atomic_flag_test_and_set(&has_failed))
		return syscall(SYS_pread64, fd, buffer, len_bytes, offset);
	errno = EIO;
	return -1;
}
