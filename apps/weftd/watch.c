/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Polls by path, which follows renames and swapped symbolic links. It has a thread so that a slow disk cannot stall Raft.
 */
#include "watch.h"

#include <stdatomic.h>
#include <sys/stat.h>
#include <unistd.h>
#include <weft/hash.h>
#include <weft/log.h>
#include <weft/os.h>

#define POLL_SECONDS 5

static _Atomic uint64_t stamp_read; /* relaxed: it guards no other data */

/* 0: there is no such regular file. */
static uint64_t stamp_of(const char *file)
{
	struct stat info;

	if (stat(file, &info) < 0 || !S_ISREG(info.st_mode))
		return 0;
	return weft_hash_bytes(&info.st_mtim, sizeof info.st_mtim) + weft_hash_u64(info.st_ino) +
	       (uint64_t)info.st_size;
}

void watch_note_read(const char *file)
{
	atomic_store_explicit(&stamp_read, file ? stamp_of(file) : 0, memory_order_relaxed);
}

static void *run(void *file)
{
	pthread_setname_np(pthread_self(), "weft-settings");
	for (uint64_t told = atomic_load_explicit(&stamp_read, memory_order_relaxed);;) {
		uint64_t stamp;

		sleep(POLL_SECONDS);
		stamp = stamp_of(file);
		if (stamp != told && stamp != atomic_load_explicit(&stamp_read, memory_order_relaxed))
			weft_log(WEFT_LOG_INFO, "weftd", "settings file %s %s", (const char *)file,
				 stamp ? "has changed: send SIGHUP to apply it"
				       : "is gone: the settings stay as they are");
		told = stamp;
	}
	return NULL;
}

int watch_start(const char *file)
{
	if (!atomic_load_explicit(&stamp_read, memory_order_relaxed))
		return 0;
	return weft_thread_start(run, (void *)(uintptr_t)file, 0, NULL);
}
