/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A holder whose directory is on a file system without O_TMPFILE, such as NFS.
 */
#include "suite.h"

#include <CUnit/CUnit.h>
#include <errno.h>
#include <fcntl.h>
#include <ftw.h>
#include <pthread.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/syscall.h>
#include <unistd.h>
#include <weft/cache.h>
#include <weft/cache_holder.h>

#define BUDGET_BYTES ((size_t)8 << 20)
#define BLOB_BYTES ((size_t)6 << 20)

/* NOLINTBEGIN(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp,clang-analyzer-valist.Uninitialized) */
int __wrap_openat(int directory_fd, const char *path, int flags, ...);
int __wrap_openat64(int directory_fd, const char *path, int flags, ...) __attribute__((alias("__wrap_openat")));

int __wrap_openat(int directory_fd, const char *path, int flags, ...)
{
	va_list arguments;
	mode_t mode;

	if ((flags & O_TMPFILE) == O_TMPFILE) {
		errno = EOPNOTSUPP;
		return -1;
	}
	va_start(arguments, flags);
	mode = flags & O_CREAT ? va_arg(arguments, mode_t) : 0;
	va_end(arguments);
	return (int)syscall(SYS_openat, directory_fd, path, flags, mode);
}
/* NOLINTEND(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp,clang-analyzer-valist.Uninitialized) */

static void *run_worker(void *worker)
{
	weft_worker_run(worker);
	return NULL;
}

static int remove_file(const char *path, const struct stat *info, int type, struct FTW *place)
{
	(void)info, (void)type, (void)place;
	return remove(path);
}

static void put_after_release(const char *cluster)
{
	static uint8_t content[BLOB_BYTES];
	const struct weft_cache_opts opts = {.size = sizeof opts, .cluster = cluster};
	const struct weft_blob *blob = NULL;
	struct weft_cache *cache = NULL;
	struct weft_blob_id first, second;

	CU_ASSERT_EQUAL_FATAL(weft_cache_open(&opts, WEFT_NEVER, &cache), 0);
	CU_ASSERT_EQUAL_FATAL(weft_cache_put(cache, content, sizeof content, NULL, WEFT_NEVER, &first), 0);
	CU_ASSERT_EQUAL_FATAL(weft_cache_get(cache, &first, NULL, WEFT_NEVER, &blob), 0);
	content[0]++;
	CU_ASSERT_EQUAL(weft_cache_put(cache, content, sizeof content, NULL, WEFT_NEVER, &second), -WEFT_ENOSPC);
	weft_blob_release(blob);
	CU_ASSERT_EQUAL(weft_cache_put(cache, content, sizeof content, NULL, WEFT_NEVER, &second), 0);
	weft_cache_close(&cache);
}

static void a_put_succeeds_as_soon_as_memory_is_released(void)
{
	char directory[] = "/dev/shm/weft-cache-XXXXXX";
	struct weft_cache_holder *holder = NULL;
	struct weft_cache_holder_opts opts;
	struct weft_worker_opts worker_opts;
	struct weft_worker *worker = NULL;
	pthread_t thread;

	weft_worker_opts_init(&worker_opts, sizeof worker_opts);
	worker_opts.idle = WEFT_IDLE_BLOCK;
	weft_cache_holder_opts_init(&opts, sizeof opts);
	opts.budget_bytes = BUDGET_BYTES;
	opts.disk_dir = mkdtemp(directory);
	opts.cluster = strrchr(directory, '/') + 1;
	CU_ASSERT_PTR_NOT_NULL_FATAL(opts.disk_dir);
	CU_ASSERT_EQUAL_FATAL(weft_worker_open(&worker_opts, &worker), 0);
	CU_ASSERT_EQUAL_FATAL(weft_cache_holder_open(worker, &opts, &holder), 0);
	CU_ASSERT_EQUAL_FATAL(pthread_create(&thread, NULL, run_worker, worker), 0);
	put_after_release(opts.cluster);
	weft_worker_stop(worker);
	pthread_join(thread, NULL);
	weft_worker_take(worker);
	weft_cache_holder_close(&holder);
	weft_worker_close(&worker);
	/* NOLINTNEXTLINE(concurrency-mt-unsafe): no chdir */
	CU_ASSERT_EQUAL(nftw(directory, remove_file, 4, FTW_DEPTH | FTW_PHYS), 0);
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {SUITE_CASE(a_put_succeeds_as_soon_as_memory_is_released)};

	return suite_main("cache_no_tmpfile", cases, SUITE_COUNT(cases), argc, argv);
}
