/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The free space that bulk data leaves on a file system. Raft's log may be on the same one, and ending a pin or a recording is
 * itself a change that Raft must write.
 */
#ifndef WEFT_INTERNAL_DISK_RESERVE_H
#define WEFT_INTERNAL_DISK_RESERVE_H

#include <errno.h>
#include <stdbool.h>
#include <stdint.h>
#include <sys/statvfs.h>

#define DISK_RESERVE_MAX_BYTES (UINT64_C(1) << 30) /* on a small file system, a quarter of it */

/* Divisors of the reserve. The cache stops first, so that it leaves room for logs too. */
enum disk_writer { DISK_WRITER_CACHE = 1, DISK_WRITER_LOG = 2 };

/* Whether fd's file system can take len_bytes more and keep the reserve. If not, sets errno to ENOSPC. Thread: any. */
static inline bool disk_reserve_allows(int fd, uint64_t len_bytes, enum disk_writer writer)
{
	struct statvfs system;
	uint64_t reserve_bytes;

	if (fstatvfs(fd, &system) < 0 || !system.f_blocks)
		return true;
	reserve_bytes = (uint64_t)system.f_blocks * system.f_frsize / 4;
	if (reserve_bytes > DISK_RESERVE_MAX_BYTES)
		reserve_bytes = DISK_RESERVE_MAX_BYTES;
	if ((uint64_t)system.f_bavail * system.f_frsize >= reserve_bytes / writer + len_bytes)
		return true;
	errno = ENOSPC;
	return false;
}

#endif
