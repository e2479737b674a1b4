/* SPDX-License-Identifier: Apache-2.0 */
/*
 * For LD_PRELOAD: stops the process once, after its first read of 1 MiB or more.
 */
#include <signal.h>
#include <stdbool.h>
#include <sys/syscall.h>
#include <unistd.h>

/* NOLINTNEXTLINE(readability-inconsistent-declaration-parameter-name): glibc's names are reserved */
ssize_t read(int fd, void *buffer, size_t len_bytes)
{
	static bool has_stopped;
	ssize_t got = syscall(SYS_read, fd, buffer, len_bytes);

	if (got >= 1 << 20 && !has_stopped) {
		has_stopped = true;
		(void)raise(SIGSTOP);
	}
	return got;
}
