/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Preloaded into a cache's holder: reads of 1 MiB or more never succeed, so it never finishes loading a large blob from disk.
 */
#include <errno.h>
#include <sys/syscall.h>
#include <unistd.h>

#define LARGE_BYTES (1 << 20)

/* NOLINTNEXTLINE(readability-inconsistent-declaration-parameter-name) */
ssize_t read(int fd, void *buffer, size_t len_bytes)
{
	if (len_bytes < LARGE_BYTES)
		return syscall(SYS_read, fd, buffer, len_bytes);
	usleep(10000);
	errno = EINTR;
	return -1;
}
