/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Chunks that are hashed together get the digests that OpenSSL gives them one by one.
 */
#include "common/multi_hash.h"
#include "suite.h"

#include <CUnit/Basic.h>
#include <weft/hash.h>

#define CHUNKS (2 * CACHE_HASH_LANES + 2)
#define SIZE_BYTES ((uint64_t)CHUNKS * WEFT_BLOB_CHUNK_BYTES - 4321)

static uint64_t data[(size_t)CHUNKS * WEFT_BLOB_CHUNK_BYTES / sizeof(uint64_t)];
static const uint8_t *const bytes = (const uint8_t *)data;
static struct cache_digest expected[CHUNKS];

static void fill_chunks(void)
{
	const uint64_t seed = suite_seed();

	for (size_t i = 0; i < sizeof data / sizeof *data; i++)
		data[i] = weft_hash_u64(seed + i);
	for (uint64_t i = 0; i < CHUNKS; i++)
		CU_ASSERT_EQUAL(weft__cache_digest(bytes + i * WEFT_BLOB_CHUNK_BYTES, cache_chunk_bytes(SIZE_BYTES, i),
						   &expected[i]),
				0);
}

static void every_count_and_a_short_last_chunk_give_the_same_digests(void)
{
	fill_chunks();
	for (uint64_t first = 0; first < CHUNKS; first++) {
		struct cache_digest digests[CHUNKS] = {0};
		uint64_t offset = first * WEFT_BLOB_CHUNK_BYTES;

		CU_ASSERT_EQUAL(weft__cache_digest_chunks(bytes + offset, SIZE_BYTES - offset, digests), 0);
		CU_ASSERT_EQUAL(memcmp(digests, &expected[first], (CHUNKS - first) * sizeof *digests), 0);
	}
}

static void the_fastest_method_is_chosen_and_gives_the_same_digests(void)
{
	static const struct {
		struct cache_hash_times times;
		unsigned int lanes, least_chunks;
	} cpus[] = {
		{{700, 700, 9000}, 2, 2},                        /* pairs beat batches, which beat single chunks */
		{{700, 1000, 4000}, CACHE_HASH_LANES, 2},        /* pairs serve until a batch is faster */
		{{700, 1500, 20000}, 1, CACHE_HASH_LANES + 1},   /* neither gains */
		{{2800, UINT64_MAX, 7000}, CACHE_HASH_LANES, 3}, /* no SHA-NI */
	};
	static const unsigned int counts[] = {0, 1, 2, 3, 5, CACHE_HASH_LANES};
	const uint8_t *chunks[CACHE_HASH_LANES];

	fill_chunks();
	for (size_t i = 0; i < CACHE_HASH_LANES; i++)
		chunks[i] = bytes + i * WEFT_BLOB_CHUNK_BYTES;
	for (size_t cpu = 0; cpu < SUITE_COUNT(cpus); cpu++) {
		bool is_usable = weft__multi_hash_assume(&cpus[cpu].times);

		CU_ASSERT_EQUAL(weft__multi_hash_lanes(), is_usable ? cpus[cpu].lanes : 1);
		for (size_t i = 0; i < SUITE_COUNT(counts); i++) {
			struct cache_digest digests[CACHE_HASH_LANES] = {0};
			bool is_hashed = weft__multi_hash(chunks, counts[i], digests);

			CU_ASSERT_EQUAL(is_hashed, is_usable && counts[i] >= cpus[cpu].least_chunks);
			CU_ASSERT_TRUE(!is_hashed || memcmp(digests, expected, counts[i] * sizeof *digests) == 0);
		}
	}
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(every_count_and_a_short_last_chunk_give_the_same_digests),
		SUITE_CASE(the_fastest_method_is_chosen_and_gives_the_same_digests),
	};

	return suite_main("multi hash", cases, SUITE_COUNT(cases), argc, argv);
}
