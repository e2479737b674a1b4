/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A FUSE file system that gives descriptors a path. The kernel passes reads and mappings through to them, so nothing is copied.
 * It needs Linux 6.9 and CAP_SYS_ADMIN.
 */
#ifndef CACHE_PASSTHROUGH_H
#define CACHE_PASSTHROUGH_H

#include <stdbool.h>
#include <stdint.h>

struct passthrough;

/* A quick test without effects. The mount can still fail. */
bool passthrough_is_likely(void);
/* Mounts it with room for that many files, and serves it on a thread. NULL with errno. */
struct passthrough *passthrough_mount(const char *path, uint32_t file_count);
/* Returns the new file's name, which is a number, or -1 with errno. Borrows fd. */
int passthrough_add(struct passthrough *system, int fd, uint64_t size_bytes, uint32_t mode);
/* Ends the thread, so that a forked process can take over. Returns the descriptor that it must keep. */
int passthrough_stop(struct passthrough *system);
/* After that, serves on the calling thread until stop_fd is readable. Takes stop_fd. */
void passthrough_serve(struct passthrough *system, int stop_fd);
/* Files that are open stay readable. Takes system, which may be NULL. */
void passthrough_close(struct passthrough *system);

#endif
