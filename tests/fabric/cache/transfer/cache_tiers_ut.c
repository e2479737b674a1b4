/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Pins that exceed the hosts' memory, under crashes and damage that the seed chooses.
 */
#include "cache_world.h"

#include "transfer/retrieval.h"

#define BLOBS 5
#define ROUNDS 16
#define CHUNKS_MAX 5

static const uint64_t sizes[BLOBS] = {100, 70000, 2 << 20, (3 << 20) + 1, (4 << 20) + 1};
static uint8_t content[CHUNKS_MAX * WEFT_BLOB_CHUNK_BYTES]; /* blob N starts at byte N, and belongs to user N % 2 */
static struct weft_blob_id ids[BLOBS];
static int result;

static void on_ready(void *user, int status, uint64_t chunk_count)
{
	(void)user, (void)chunk_count;
	CU_ASSERT_EQUAL(status, 0);
}

static void on_verified(void *user, uint64_t index, bool valid)
{
	(void)user, (void)index;
	CU_ASSERT(valid);
}

static void on_complete(void *user, int status)
{
	(void)user;
	result = status;
}

static void on_retrieval(struct cache_retrieval *retrieval, int status)
{
	(void)retrieval;
	result = status;
}

static void put_large(unsigned int host, unsigned int blob)
{
	static const struct cache_partial_ops ops = {on_ready, on_verified, on_complete};
	struct cache_digest digests[CHUNKS_MAX];
	struct cache_partial *partial;

	OK(weft__cache_digest_chunks(content + blob, sizes[blob], digests));
	OK(weft__cache_id_of_digests(sizes[blob], digests, &ids[blob]));
	OK(weft__partial_open(caches.of[host].holder, &ids[blob], sizes[blob], digests,
			      (struct cache_access){.owner = blob % 2}, &ops, NULL, &partial));
	result = -WEFT_EAGAIN;
	for (uint64_t i = 0; i < cache_chunk_count(sizes[blob]); i++) {
		UNTIL(10 * SECOND, weft__partial_chunk(partial, i) != NULL);
		memcpy(weft__partial_chunk(partial, i), content + blob + i * WEFT_BLOB_CHUNK_BYTES,
		       cache_chunk_bytes(sizes[blob], i));
		weft__partial_verify(partial, i);
	}
	UNTIL(10 * SECOND, result == 0);
	OK(weft__holder_pin(caches.of[host].holder, &ids[blob], blob % 2, true));
	weft__partial_close(partial);
}

static void compare_chunk(const struct cache_ref *ref, uint64_t index, const uint8_t *expected)
{
	const struct cache_ref *buffer = NULL;
	struct chunk_read *chunk;

	OK(weft__chunk_read_start(ref, index, &chunk));
	UNTIL(SECOND, weft__chunk_read_result(chunk, &buffer) == 0);
	CU_ASSERT(buffer && memcmp(buffer->data, expected, cache_chunk_bytes(ref->size_bytes, index)) == 0);
	weft__chunk_read_close(chunk);
}

static void get(unsigned int host, unsigned int blob)
{
	static struct cache_retrieval retrieval;

	retrieval = (struct cache_retrieval){.id = ids[blob], .uid = blob % 2, .update = on_retrieval};
	result = -WEFT_EAGAIN;
	weft__retrieval_open(caches.of[host].cluster, &retrieval);
	UNTIL(60 * SECOND, result == 0);
	CU_ASSERT_EQUAL_FATAL(retrieval.blob->size_bytes, sizes[blob]);
	CU_ASSERT(retrieval.blob->is_on_disk || memcmp(retrieval.blob->data, content + blob, sizes[blob]) == 0);
	for (uint64_t i = 0; retrieval.blob->is_on_disk && i < cache_chunk_count(sizes[blob]); i++)
		compare_chunk(retrieval.blob, i, content + blob + i * WEFT_BLOB_CHUNK_BYTES);
	weft__retrieval_close(&retrieval);
}

static void damage(unsigned int host, unsigned int blob)
{
	char path[PATH_MAX + DISK_NAME_BYTES], name[DISK_NAME_BYTES];
	off_t offset = (off_t)draw(sizes[blob]);
	uint8_t wrong = content[blob + offset] ^ 1;
	int fd;

	(void)snprintf(path, sizeof path, "%s/%s", caches.of[host].directory, disk_blob_name(&ids[blob], name));
	OK(chmod(path, S_IRWXU));
	fd = open(path, O_WRONLY | O_CLOEXEC);
	CU_ASSERT(draw(2) ? ftruncate(fd, offset) == 0 : pwrite(fd, &wrong, 1, offset) == 1);
	close(fd);
}

/* The first two hosts pin all blobs. */
static bool all_are_saved(void)
{
	for (unsigned int i = 0; i < 2 * BLOBS; i++)
		if (!all_have_loaded() ||
		    weft__holder_durability(caches.of[i % 2].holder, &ids[i / 2]) != DURABLE_ON_DISK)
			return false;
	return true;
}

static void pins_stay_listed_within_the_budget(void)
{
	for (unsigned int i = 0; i < 2 * BLOBS; i++)
		CU_ASSERT_TRUE_FATAL(is_on_disk(i % 2, &ids[i / 2]));
	for (const struct cache *cache = caches.of; cache < caches.of + CACHES; cache++)
		CU_ASSERT_TRUE_FATAL(!cache->holder || cache->holder->stats.used_bytes <= cache_budget_bytes);
}

static void pins_beyond_memory_outlast_crashes_and_damage(void)
{
	cache_budget_bytes = 4 << 20;
	open_caches();
	for (size_t i = 0; i < sizeof content; i += 61)
		content[i] = (uint8_t)draw(256);
	for (unsigned int i = 0; i < 2 * BLOBS; i++)
		put_large(i % 2, i / 2);
	UNTIL(10 * SECOND, all_are_saved());
	caches.check = pins_stay_listed_within_the_budget;
	for (unsigned int round = 0; round < ROUNDS; round++) {
		unsigned int host = (unsigned int)draw(2), blob = (unsigned int)draw(BLOBS);

		crash(host);
		damage(host, blob);
		start(host);
		pass(draw(2 * SECOND));
		if (!draw(3)) { /* perhaps during the repair */
			crash(host);
			start(host);
		}
		if (draw(2))
			get((unsigned int)draw(CACHES), blob);
		UNTIL(120 * SECOND, all_see(CACHES) && all_are_saved());
		get(host, blob);
	}
	close_caches();
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {SUITE_CASE(pins_beyond_memory_outlast_crashes_and_damage)};

	return suite_main("cache_tiers", cases, SUITE_COUNT(cases), argc, argv);
}
