/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Makes many calls at once on one connection to the cache, for test_cache_concurrency.py. A writer is open meanwhile.
 *
 *   put      stores the numbers below CALLS, each as a blob
 *   get      gets those blobs
 *   ID       gets that blob in each thread, and checks that all share one mapping
 */
#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>
#include <weft/cache.h>

#define CALLS 2100
#define STACK_BYTES ((size_t)256 << 10)

static struct weft_cache *cache;
static const char *mode;

static int call(uint64_t number)
{
	static _Atomic(const void *) first;
	const struct weft_blob *blob = NULL;
	const void *expected = NULL;
	struct weft_blob_id id;
	int rc;

	if (strcmp(mode, "put") == 0)
		return weft_cache_put(cache, &number, sizeof number, NULL, WEFT_NEVER, &id);
	rc = strcmp(mode, "get") == 0 ? weft_blob_id_compute(&number, sizeof number, &id)
				      : weft_blob_id_parse(mode, &id);
	if (rc == 0)
		rc = weft_cache_get(cache, &id, NULL, WEFT_NEVER, &blob);
	if (rc == 0 && strcmp(mode, "get") != 0 && atomic_compare_exchange_strong(&first, &expected, blob->data))
		return 0;
	return rc == 0 && expected && expected != blob->data ? weft_set_error(WEFT_EEXIST, "it is mapped twice") : rc;
}

static void *run(void *number)
{
	if (call(*(uint64_t *)number) < 0)
		_exit(weft_fail(NULL));
	return NULL;
}

int main(int argc, char **argv)
{
	static pthread_t threads[CALLS];
	static uint64_t numbers[CALLS];
	struct weft_blob_writer *writer = NULL;
	pthread_attr_t attributes;
	struct weft_blob_id id;

	if (argc != 2 || weft_cache_open(NULL, WEFT_NEVER, &cache) < 0 ||
	    weft_cache_reserve(cache, 1, NULL, WEFT_NEVER, &writer) < 0)
		return weft_fail(NULL);
	mode = argv[1];
	pthread_attr_init(&attributes);
	pthread_attr_setstacksize(&attributes, STACK_BYTES);
	for (size_t i = 0; i < CALLS; i++) {
		numbers[i] = i;
		if (pthread_create(&threads[i], &attributes, run, &numbers[i]) != 0)
			return 1;
	}
	puts("started");
	(void)fflush(stdout);
	for (size_t i = 0; i < CALLS; i++)
		pthread_join(threads[i], NULL);
	return weft_blob_writer_seal(&writer, 1, WEFT_NEVER, &id) < 0 ? weft_fail(NULL) : 0;
}
