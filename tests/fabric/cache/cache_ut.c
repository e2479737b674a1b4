/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Clients and a real holder, which runs on another thread of this process.
 */
#include "client/client.h"
#include "common/multi_hash.h"
#include "holder/remote.h"
#include "seed.h"
#include "suite.h"

#include <CUnit/CUnit.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <unistd.h>
#include <weft/assert.h>
#include <weft/cache_holder.h>
#include <weft/random.h>

#define MIB ((size_t)1 << 20)
#define BUDGET (8 * MIB)
#define THREADS 3

static struct weft_worker *worker;
static pthread_t holder_thread;
static struct weft_cache_holder *holder;
static struct weft_cache *cache;
static uint8_t pattern[BUDGET]; /* a blob's content starts at an offset that is its number */

static void ids_match_those_computed_by_pythons_hashlib(void)
{
	static const struct {
		size_t size_bytes;
		const char *id;
	} known[] = {
		{0, "af5570f5a1810b7af78caf4bc70a660f0df51e42baf91d4de5b2328de0e83dfc"},
		{1, "7d163dadb0177c3de0d38ebda29e0da9b66ec127b21b5a445e65ed0be6f60bfa"},
		{1048576, "6e80775fb0a1b659718b1eae2cc8a88c542c2542a321bfe8d0dd0c2fbc359b2c"},
		{2097153, "47952c54a7e05c9cb8fe0eae3a42321698d4f775457e84e8fbe2617f5dbc134f"},
	};
	static uint8_t data[2 * MIB + 1];
	char text[WEFT_BLOB_ID_TEXT_BYTES];
	struct weft_blob_id id, parsed;

	for (size_t i = 0; i < sizeof data; i++)
		data[i] = i % 251;
	for (size_t i = 0; i < SUITE_COUNT(known); i++) {
		CU_ASSERT_EQUAL(weft_blob_id_compute(data, known[i].size_bytes, &id), 0);
		CU_ASSERT_STRING_EQUAL(weft_blob_id_format(&id, text), known[i].id);
		CU_ASSERT(weft_blob_id_parse(text, &parsed) == 0 && cache_id_equal(&id, &parsed));
		CU_ASSERT_EQUAL(weft_blob_id_parse(text + 1, &parsed), -WEFT_EINVAL);
	}
}

static void *run_worker(void *unused)
{
	weft_worker_run(worker);
	return unused;
}

static void start_holder_with(const struct cache_remote_ops *remote)
{
	struct weft_cache_holder_opts opts;
	struct weft_worker_opts worker_opts;

	weft_worker_opts_init(&worker_opts, sizeof worker_opts);
	worker_opts.idle = WEFT_IDLE_BLOCK;
	weft_cache_holder_opts_init(&opts, sizeof opts);
	opts.budget_bytes = BUDGET;
	CU_ASSERT_FATAL(weft_worker_open(&worker_opts, &worker) == 0 &&
			weft_cache_holder_open(worker, &opts, &holder) == 0);
	weft__holder_set_remote(holder, remote, NULL);
	CU_ASSERT_FATAL(pthread_create(&holder_thread, NULL, run_worker, NULL) == 0);
}

static void start_holder(void)
{
	start_holder_with(NULL);
}

static void stop_holder(void)
{
	weft_worker_stop(worker);
	pthread_join(holder_thread, NULL);
	weft_worker_take(worker);
	weft_cache_holder_close(&holder);
	weft_worker_close(&worker);
}

static void set_up(void)
{
	start_holder();
	CU_ASSERT_FATAL(weft_cache_open(NULL, WEFT_NEVER, &cache) == 0);
}

static void tear_down(void)
{
	weft_cache_close(&cache);
	stop_holder();
}

static struct weft_cache_stats stats(void)
{
	struct weft_cache_stats result = {0};

	CU_ASSERT_EQUAL(weft_cache_describe(cache, WEFT_NEVER, &result, sizeof result), 0);
	return result;
}

static struct weft_blob_id put(size_t number, size_t size_bytes)
{
	struct weft_blob_id id = {{0}};

	CU_ASSERT_EQUAL(weft_cache_put(cache, pattern + number, size_bytes, NULL, WEFT_NEVER, &id), 0);
	return id;
}

static const struct weft_blob *get(struct weft_blob_id id)
{
	const struct weft_blob *blob = NULL;

	weft_cache_get(cache, &id, NULL, WEFT_NEVER, &blob);
	return blob;
}

static bool has(struct weft_blob_id id, size_t number)
{
	const struct weft_blob *blob = get(id);
	bool same = blob && memcmp(blob->data, pattern + number, blob->size_bytes) == 0;

	if (blob)
		weft_blob_release(blob);
	return same;
}

static void a_writer_fills_in_place_and_may_seal_less_than_it_reserved(void)
{
	struct weft_blob_writer *writer;
	struct weft_blob_id id, expected;

	set_up();
	weft_blob_id_compute(pattern, 3 * MIB + 5, &expected);
	CU_ASSERT_FATAL(weft_cache_reserve(cache, 4 * MIB, NULL, WEFT_NEVER, &writer) == 0);
	memcpy(weft_blob_writer_data(writer), pattern, 4 * MIB);
	CU_ASSERT_PTR_NULL(get(expected));
	CU_ASSERT_EQUAL(weft_blob_writer_seal(&writer, 3 * MIB + 5, WEFT_NEVER, &id), 0);
	CU_ASSERT(cache_id_equal(&id, &expected) && has(id, 0));
	CU_ASSERT_EQUAL(stats().put_copied_bytes, 0);
	CU_ASSERT_FATAL(weft_cache_reserve(cache, 1, NULL, WEFT_NEVER, &writer) == 0);
	CU_ASSERT_EQUAL(weft_blob_writer_seal(&writer, 2, WEFT_NEVER, &id), -WEFT_EINVAL);
	CU_ASSERT_EQUAL(stats().reserved_bytes, 0);
	CU_ASSERT_EQUAL(weft_cache_reserve(cache, UINT64_MAX, NULL, WEFT_NEVER, &writer), -WEFT_ENOSPC);
	tear_down();
}

static void memory_that_is_still_writable_is_not_sealed(void)
{
	struct weft_blob_writer *writer;
	struct weft_blob_id id;
	void *second;

	set_up();
	CU_ASSERT_FATAL(weft_cache_reserve(cache, MIB, NULL, WEFT_NEVER, &writer) == 0);
	second = mremap(weft_blob_writer_data(writer), 0, MIB, MREMAP_MAYMOVE);
	CU_ASSERT_FATAL(second != MAP_FAILED);
	CU_ASSERT_EQUAL(weft_blob_writer_seal(&writer, MIB, WEFT_NEVER, &id), -WEFT_EBUSY);
	CU_ASSERT_EQUAL(stats().blobs, 0);
	munmap(second, MIB);
	tear_down();
}

/* Offers a file as a client does after a restart, and returns the holder's answer. */
static int offer(size_t written_bytes, int seals, size_t claimed_number)
{
	struct cache_call call = {.request = {.type = CACHE_OFFER, .tag = UINT64_MAX - claimed_number}, .fd = -1};
	int fd = memfd_create("offer", MFD_ALLOW_SEALING);

	weft_blob_id_compute(pattern + claimed_number, MIB, &call.request.id);
	CU_ASSERT(write(fd, pattern, written_bytes) == (ssize_t)written_bytes && ftruncate(fd, MIB) == 0);
	CU_ASSERT_EQUAL(fcntl(fd, F_ADD_SEALS, seals), 0);
	pthread_cond_init(&call.wake, NULL);
	pthread_mutex_lock(&cache->lock);
	weft_list_push_back(&cache->calls, &call.link);
	CU_ASSERT(weft__client_send(cache, &call.request, NULL, 0, fd));
	while (!call.replied)
		pthread_cond_wait(&call.wake, &cache->lock);
	weft_list_remove(&call.link);
	pthread_mutex_unlock(&cache->lock);
	pthread_cond_destroy(&call.wake);
	close(fd);
	return call.reply.status;
}

static void an_offered_file_must_be_sealed_complete_and_what_it_claims(void)
{
	const int seals = F_SEAL_WRITE | F_SEAL_GROW | F_SEAL_SHRINK;

	set_up();
	CU_ASSERT_EQUAL(offer(MIB, seals & ~F_SEAL_WRITE, 0), -WEFT_EINVAL);
	CU_ASSERT_EQUAL(offer(MIB, seals & ~F_SEAL_SHRINK, 0), -WEFT_EINVAL);
	CU_ASSERT_EQUAL(offer(MIB / 2, seals, 0), -WEFT_EINVAL);
	CU_ASSERT_EQUAL(offer(MIB, seals, 1), -WEFT_EINVAL);
	CU_ASSERT_EQUAL(stats().used_bytes, 0);
	CU_ASSERT_EQUAL(offer(MIB, seals, 0), 0);
	CU_ASSERT_EQUAL(stats().recovered, 1);
	tear_down();
}

static void idle_mappings_are_evicted_but_pinned_and_referenced_blobs_are_not(void)
{
	struct weft_blob_id pinned, mapped, id;
	const struct weft_blob *blob;

	set_up();
	pinned = put(0, 2 * MIB);
	mapped = put(1, 2 * MIB);
	CU_ASSERT_EQUAL(weft_cache_pin(cache, &pinned, true, WEFT_NEVER), 0);
	blob = get(mapped);
	for (size_t i = 2; i < 8; i++) {
		id = put(i, 2 * MIB);
		CU_ASSERT(has(id, i) && has(id, i));
	}
	CU_ASSERT_EQUAL(stats().evictions, 4);
	CU_ASSERT_EQUAL(weft_cache_put(cache, pattern, 5 * MIB, NULL, WEFT_NEVER, &id), -WEFT_ENOSPC);
	CU_ASSERT_PTR_NOT_NULL(strstr(weft_last_error(), "maps 2.0 MiB"));
	CU_ASSERT_PTR_NOT_NULL(strstr(weft_last_error(), "2.0 MiB pinned"));
	weft_blob_release(blob);
	put(0, 5 * MIB);
	CU_ASSERT_PTR_NULL(get(mapped));
	CU_ASSERT(has(pinned, 0));
	tear_down();
}

static void a_removed_blob_stays_readable_and_charged_until_it_is_released(void)
{
	const struct weft_blob *blob;
	struct weft_blob_id id;

	set_up();
	id = put(0, MIB);
	blob = get(id);
	CU_ASSERT_EQUAL(weft_cache_remove(cache, &id, WEFT_NEVER), 0);
	CU_ASSERT_PTR_NULL(get(id));
	CU_ASSERT_EQUAL(stats().used_bytes, MIB);
	CU_ASSERT_EQUAL(memcmp(blob->data, pattern, MIB), 0);
	CU_ASSERT(write(weft_blob_fd(blob), "x", 1) < 0);
	CU_ASSERT(mprotect((void *)blob->data, MIB, PROT_READ | PROT_WRITE) < 0);
	weft_blob_release(blob);
	CU_ASSERT_EQUAL(stats().used_bytes, 0);
	tear_down();
}

static void a_few_hot_blobs_in_each_slab_survive_a_scan_by_compaction(void)
{
	struct weft_blob_id hot[12];

	set_up();
	for (size_t i = 0; i < 1000; i++) {
		struct weft_blob_id id = put(i, 32 << 10);

		if (i % 20 == 0 && i / 20 < SUITE_COUNT(hot)) {
			hot[i / 20] = id;
			CU_ASSERT(has(id, i));
		}
	}
	for (size_t i = 0; i < SUITE_COUNT(hot); i++)
		CU_ASSERT(has(hot[i], i * 20));
	CU_ASSERT(stats().repack_copied_bytes > 0 && stats().used_bytes <= BUDGET);
	CU_ASSERT(stats().blobs * (32 << 10) > BUDGET / 2);
	tear_down();
}

static void names_change_by_compare_and_set(void)
{
	struct weft_cache_name first, second, seen;
	struct weft_blob_id a, b;

	set_up();
	a = put(0, 1);
	b = put(0, 2);
	CU_ASSERT_EQUAL(weft_cache_name_get(cache, "n", WEFT_NEVER, &seen), -WEFT_ENOENT);
	CU_ASSERT_EQUAL(weft_cache_name_set(cache, "a b", &a, 0, WEFT_NEVER, NULL), -WEFT_EINVAL);
	CU_ASSERT_EQUAL(weft_cache_name_set(cache, "n", &a, 0, WEFT_NEVER, &first), 0);
	CU_ASSERT_EQUAL(weft_cache_name_set(cache, "n", &b, 0, WEFT_NEVER, NULL), -WEFT_ECONFLICT);
	CU_ASSERT_EQUAL(weft_cache_name_watch(cache, "n", first.version, weft_clock_now(weft_clock_real()) + 1000000,
					      &seen),
			-WEFT_ETIMEDOUT);
	CU_ASSERT_EQUAL(weft_cache_name_set(cache, "n", &b, first.version, WEFT_NEVER, &second), 0);
	CU_ASSERT_EQUAL(weft_cache_name_watch(cache, "n", first.version, WEFT_NEVER, &seen), 0);
	CU_ASSERT(cache_id_equal(&seen.id, &b) && seen.version == second.version && second.version > first.version);
	CU_ASSERT_EQUAL(weft_cache_name_set(cache, "n", NULL, first.version, WEFT_NEVER, NULL), -WEFT_ECONFLICT);
	CU_ASSERT_EQUAL(weft_cache_name_set(cache, "n", NULL, WEFT_CACHE_ANY_VERSION, WEFT_NEVER, NULL), 0);
	CU_ASSERT(weft_cache_name_watch(cache, "n", second.version, WEFT_NEVER, &seen) == 0 && seen.version == 0);
	tear_down();
}

static void a_restarted_holder_recovers_mapped_blobs_and_fails_writers(void)
{
	struct weft_blob_writer *writer;
	struct weft_blob_id id;

	set_up();
	for (size_t i = 0; i < 200; i++)
		CU_ASSERT(has(put(i, i < 3 ? MIB : i), i));
	put(7, MIB);
	CU_ASSERT_FATAL(weft_cache_reserve(cache, MIB, NULL, WEFT_NEVER, &writer) == 0);
	stop_holder();
	start_holder();
	CU_ASSERT_EQUAL(weft_blob_writer_seal(&writer, MIB, WEFT_NEVER, &id), -WEFT_EPEERRESET);
	while (stats().reserved_bytes)
		usleep(1000);
	CU_ASSERT_EQUAL(stats().recovered, 200);
	tear_down();
}

/* Returns non-NULL if it read something wrong or had an unexpected error. */
static void *churn(void *seed)
{
	struct weft_random random;

	weft_random_seed(&random, *(uint64_t *)seed);
	for (unsigned int i = 0; i < 150; i++) {
		size_t number = weft_random_below(&random, 60), size_bytes = number % 2 ? 60000 : MIB / 2;
		const struct weft_blob *blob;
		struct weft_blob_id id;

		if (weft_cache_put(cache, pattern + number, size_bytes, NULL, WEFT_NEVER, &id) < 0)
			return seed;
		for (unsigned int again = 0; again < 20 && (blob = get(id)); again++) {
			bool same = blob->size_bytes == size_bytes && memcmp(blob->data, pattern + number, 4096) == 0;

			weft_blob_release(blob);
			if (!same)
				return seed;
		}
		if (i % 8 == 0)
			weft_cache_remove(cache, &id, WEFT_NEVER);
	}
	return NULL;
}

static void threads_share_a_connection_while_blobs_are_evicted_and_removed(void)
{
	pthread_t threads[THREADS];
	uint64_t seeds[THREADS];
	void *result;

	set_up();
	for (unsigned int i = 0; i < THREADS; i++) {
		seeds[i] = suite_seed() + i;
		CU_ASSERT_FATAL(pthread_create(&threads[i], NULL, churn, &seeds[i]) == 0);
	}
	for (unsigned int i = 0; i < THREADS; i++)
		CU_ASSERT(pthread_join(threads[i], &result) == 0 && !result);
	CU_ASSERT(stats().evictions > 0 && stats().used_bytes <= BUDGET);
	tear_down();
}

/* A fetch of zeros that fill the budget, and a rival for that memory, which the holder serves ahead of the get. */
static struct {
	struct cache_digest digests[BUDGET / MIB];
	struct cache_remote_request *request;
	struct cache_partial *partial;
	int rival_status;
} fetch;

static void on_rival_ready(void *user, int status, uint64_t chunk_count)
{
	(void)user, (void)chunk_count;
	fetch.rival_status = status;
	weft__partial_close(fetch.partial);
}

static void on_fetch_ready(void *user, int status, uint64_t chunk_count)
{
	(void)user, (void)status;
	for (uint64_t i = 0; i < chunk_count; i++)
		if (weft__partial_chunk(fetch.partial, i))
			weft__partial_verify(fetch.partial, i);
}

static void on_fetch_verified(void *user, uint64_t index, bool valid)
{
	(void)user, (void)index;
	WEFT_ASSERT(valid);
}

static void open_partial(const struct cache_partial_ops *ops)
{
	int rc = weft__partial_open(holder, &fetch.request->id, BUDGET, fetch.digests,
				    (struct cache_access){.owner = fetch.request->uid}, ops, NULL, &fetch.partial);

	WEFT_ASSERT(rc == 0);
}

static void on_fetch_complete(void *user, int status)
{
	static const struct cache_partial_ops rival = {.ready = on_rival_ready};
	struct cache_partial *complete = fetch.partial;

	(void)user;
	open_partial(&rival);
	weft__remote_request_done(fetch.request, status, 0);
	weft__partial_close(complete);
}

static void start_fetch(void *user, struct cache_remote_request *request)
{
	static const struct cache_partial_ops ops = {on_fetch_ready, on_fetch_verified, on_fetch_complete};

	(void)user;
	fetch.request = request;
	open_partial(&ops);
}

static void a_fetched_blob_is_not_evicted_before_its_get_maps_it(void)
{
	static const struct cache_remote_ops remote = {.fetch = start_fetch};
	static uint8_t zeros[MIB];
	struct weft_blob_id id;

	for (size_t i = 0; i < SUITE_COUNT(fetch.digests); i++)
		CU_ASSERT_EQUAL(weft__cache_digest(zeros, MIB, &fetch.digests[i]), 0);
	CU_ASSERT_EQUAL(weft__cache_id_of_digests(BUDGET, fetch.digests, &id), 0);
	start_holder_with(&remote);
	CU_ASSERT_FATAL(weft_cache_open(NULL, WEFT_NEVER, &cache) == 0);
	CU_ASSERT_PTR_NOT_NULL(get(id));
	tear_down();
	CU_ASSERT_EQUAL(fetch.rival_status, -WEFT_ENOSPC);
}

static void a_holder_that_hashes_pairs_computes_the_same_ids(void)
{
	static const struct cache_hash_times pairs_are_fastest = {.one_ns = 700, .pair_ns = 700, .batch_ns = 9000};
	static const size_t sizes[] = {MIB - 1, MIB, MIB + 1, 2 * MIB, 3 * MIB - 1, 3 * MIB, 4 * MIB + 1, 5 * MIB};
	bool is_usable = weft__multi_hash_assume(&pairs_are_fastest);

	CU_ASSERT_EQUAL(weft__multi_hash_lanes(), is_usable ? 2 : 1);
	set_up();
	for (size_t i = 0; i < SUITE_COUNT(sizes); i++) {
		struct weft_blob_id id = put(i, sizes[i]), expected;
		struct cache_digest digests[BUDGET / MIB];

		for (uint64_t chunk = 0; chunk < cache_chunk_count(sizes[i]); chunk++)
			weft__cache_digest(pattern + i + chunk * MIB, cache_chunk_bytes(sizes[i], chunk),
					   &digests[chunk]);
		CU_ASSERT(weft__cache_id_of_digests(sizes[i], digests, &expected) == 0 &&
			  cache_id_equal(&id, &expected));
	}
	tear_down();
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(ids_match_those_computed_by_pythons_hashlib),
		SUITE_CASE(a_writer_fills_in_place_and_may_seal_less_than_it_reserved),
		SUITE_CASE(memory_that_is_still_writable_is_not_sealed),
		SUITE_CASE(an_offered_file_must_be_sealed_complete_and_what_it_claims),
		SUITE_CASE(idle_mappings_are_evicted_but_pinned_and_referenced_blobs_are_not),
		SUITE_CASE(a_removed_blob_stays_readable_and_charged_until_it_is_released),
		SUITE_CASE(a_few_hot_blobs_in_each_slab_survive_a_scan_by_compaction),
		SUITE_CASE(a_fetched_blob_is_not_evicted_before_its_get_maps_it),
		SUITE_CASE(names_change_by_compare_and_set),
		SUITE_CASE(a_restarted_holder_recovers_mapped_blobs_and_fails_writers),
		SUITE_CASE(threads_share_a_connection_while_blobs_are_evicted_and_removed),
		SUITE_CASE(a_holder_that_hashes_pairs_computes_the_same_ids),
	};
	struct weft_random random;
	char cluster[48];
	uint64_t unique = 0;

	weft_random_seed(&random, nth_seed(1));
	for (size_t i = 0; i < sizeof pattern; i += sizeof(uint64_t))
		memcpy(pattern + i, &(uint64_t){weft_random_next(&random)}, sizeof(uint64_t));
	weft_random_system(&unique);
	snprintf(cluster, sizeof cluster, "cache-ut-%llx", (unsigned long long)unique);
	setenv("WEFT_CLUSTER", cluster, 1);
	return suite_main("cache", cases, SUITE_COUNT(cases), argc, argv);
}
