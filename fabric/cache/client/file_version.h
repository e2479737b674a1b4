/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Detects that a file changes while it is stored. Any thread may call these.
 */
#ifndef CACHE_CLIENT_FILE_VERSION_H
#define CACHE_CLIENT_FILE_VERSION_H

#include <stdbool.h>
#include <stdint.h>
#include <sys/stat.h>

struct file_version {
	uint64_t device, inode, size_bytes;
	int64_t modified_ns, changed_ns; /* st_mtim and st_ctim */
};

struct file_version weft__file_version(const struct stat *info);
bool weft__file_has_version(const struct stat *info, const struct file_version *version);
/* Timestamps advance in ticks. Waits for the tick of changed_ns to end, so that any further write changes the version. */
void weft__file_await_tick(int64_t changed_ns);
/* Sets the error, and returns -WEFT_EIO. */
int weft__file_changed(void);
/*
 * Reads a range again and compares it with data, if the file may be changing without new timestamps: through a mapping, or by a
 * write that began earlier. -WEFT_EIO.
 */
int weft__file_compare(int fd, const struct file_version *version, uint64_t offset, const uint8_t *data,
		       uint64_t len_bytes);

#endif
