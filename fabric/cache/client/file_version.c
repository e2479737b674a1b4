/* SPDX-License-Identifier: Apache-2.0 */
#include "client/file_version.h"

#include "client/client.h"

#include <linux/magic.h>
#include <stdlib.h>
#include <sys/param.h>
#include <sys/vfs.h>
#include <time.h>
#include <unistd.h>

#define SECOND_NS INT64_C(1000000000)
#define TICK_MAX_MS 20
#define WRITEBACK_NS (60 * SECOND_NS) /* after writeback, a store through a mapping updates the timestamps again */
#define COMPARE_BYTES ((size_t)128 << 10)

static int64_t nanoseconds(struct timespec time)
{
	return (int64_t)((uint64_t)time.tv_sec * SECOND_NS + (uint64_t)time.tv_nsec);
}

static int64_t file_system_now_ns(void)
{
	struct timespec now;

	clock_gettime(CLOCK_REALTIME_COARSE, &now);
	return nanoseconds(now);
}

struct file_version weft__file_version(const struct stat *info)
{
	return (struct file_version){info->st_dev, info->st_ino, (uint64_t)info->st_size, nanoseconds(info->st_mtim),
				     nanoseconds(info->st_ctim)};
}

bool weft__file_has_version(const struct stat *info, const struct file_version *version)
{
	struct file_version current = weft__file_version(info);

	return memcmp(&current, version, sizeof current) == 0;
}

void weft__file_await_tick(int64_t changed_ns)
{
	for (int i = 0; i < TICK_MAX_MS && file_system_now_ns() <= changed_ns; i++)
		nanosleep(&(struct timespec){.tv_nsec = 1000000}, NULL);
}

int weft__file_changed(void)
{
	return weft_set_error_static(WEFT_EIO, "it changed while it was being read; try again when it is complete");
}

/* tmpfs has no writeback. */
static bool may_change_silently(int fd, const struct file_version *version)
{
	struct statfs system;

	return version->changed_ns > file_system_now_ns() - WRITEBACK_NS ||
	       (fstatfs(fd, &system) == 0 && system.f_type == TMPFS_MAGIC);
}

int weft__file_compare(int fd, const struct file_version *version, uint64_t offset, const uint8_t *data,
		       uint64_t len_bytes)
{
	uint8_t *again;
	int rc = 0;

	if (offset + len_bytes > version->size_bytes || !may_change_silently(fd, version)) /* the first: in /proc */
		return 0;
	again = malloc(COMPARE_BYTES);
	if (!again)
		return weft__client_no_memory();
	for (uint64_t done = 0; rc == 0 && done < len_bytes;) {
		ssize_t got = pread(fd, again, MIN(len_bytes - done, COMPARE_BYTES), (off_t)(offset + done));

		if (got < 0) /* as with O_DIRECT; the timestamps are still checked */
			break;
		if (got == 0 || memcmp(again, data + done, (size_t)got) != 0)
			rc = weft__file_changed();
		done += (uint64_t)got;
	}
	free(again);
	return rc;
}
