/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Preloaded into a recorder: while the file "hold" exists, each read of a log's first segment takes 100 ms.
 */
#include <stdio.h>
#include <string.h>
#include <sys/syscall.h>
#include <unistd.h>

/* NOLINTNEXTLINE(readability-inconsistent-declaration-parameter-name) */
ssize_t pread(int fd, void *buffer, size_t len_bytes, off_t offset)
{
	char link[32], path[4096] = "";

	(void)snprintf(link, sizeof link, "/proc/self/fd/%d", fd);
	if (readlink(link, path, sizeof path - 1) > 0 && strstr(path, "/000000000000.wal") && access("hold", F_OK) == 0)
		usleep(100000);
	return syscall(SYS_pread64, fd, buffer, len_bytes, offset);
}
