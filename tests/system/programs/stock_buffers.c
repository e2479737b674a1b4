/* SPDX-License-Identifier: Apache-2.0 */
/* For LD_PRELOAD: limits socket buffers as the default rmem_max and wmem_max do, which a network namespace cannot change. */
#include <errno.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <unistd.h>

int setsockopt(int fd, int level, int optname, const void *optval, socklen_t optlen)
{
	static const int max_bytes = 212992;

	if (level == SOL_SOCKET && (optname == SO_RCVBUFFORCE || optname == SO_SNDBUFFORCE)) {
		errno = EPERM;
		return -1;
	}
	if (level == SOL_SOCKET && (optname == SO_RCVBUF || optname == SO_SNDBUF) && *(const int *)optval > max_bytes)
		optval = &max_bytes;
	return (int)syscall(SYS_setsockopt, fd, level, optname, optval, optlen);
}
