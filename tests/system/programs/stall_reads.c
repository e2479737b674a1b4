/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Preloaded into a cache's holder: reads of 1 MiB or more take a second, so it is slow to load a large blob from disk.
 */
#include <sys/syscall.h>
#include <unistd.h>

#define LARGE_BYTES (1 << 20)

/* NOLINTNEXTLINE(readability-inconsistent-declaration-parameter-name) */
ssize_t pread(int fd, void *buffer, size_t len_bytes, off_t offset)
{
	if (len_bytes >= LARGE_BYTES)
		usleep(999999);
	return syscall(SYS_pread64, fd, buffer, len_bytes, offset);
}
