/* SPDX-License-Identifier: Apache-2.0 */
/*
 * libipsec-mb's checked call refuses 64 KiB or more, but its SHA-256 manager counts bytes in 64 bits and blocks in 32
 * (sha_mb_mgr.h of versions 1.3 and 2.0). The library does not promise that, so it is compared with OpenSSL before its first
 * use. It is large, and only a holder needs it, so it is loaded then too.
 *
 * In version 1.3, only the SSE manager uses SHA-NI. It interleaves two chunks, which hides the latency of those instructions.
 */
#include "common/multi_hash.h"

#if defined(__x86_64__) && __has_include(<intel-ipsec-mb.h>)
#define LINUX /* without it, the header does not align its structs as the library needs */
#define NO_COMPAT_IMB_API_053
#include <intel-ipsec-mb.h>
#endif

#if defined(IMB_VERSION_NUM) && IMB_VERSION_NUM >= 0x10300

#include <dlfcn.h>
#include <openssl/evp.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/param.h>
#include <time.h>
#include <weft/assert.h>
#include <weft/hash.h>
#include <weft/log.h>

#define SPARES 16u
#define NEVER_FASTER (CACHE_HASH_LANES + 1)

enum manager_kind { MANAGER_WIDEST, MANAGER_SSE, MANAGER_KINDS };

static __typeof__(alloc_mb_mgr) *allocate;
static __typeof__(init_mb_mgr_auto) *initialise;
static __typeof__(init_mb_mgr_sse) *initialise_sse;
static __typeof__(free_mb_mgr) *release;
static __typeof__(imb_get_feature_flags) *features;
static IMB_MGR *_Atomic spares[MANAGER_KINDS][SPARES]; /* a manager serves one thread at a time */
static pthread_once_t calibration = PTHREAD_ONCE_INIT;
static bool is_usable;               /* set by the calibration */
static atomic_uint least_chunks = 3; /* from which a batch is faster; a guess until it is calibrated */
static atomic_bool uses_pairs;       /* for fewer chunks than that */

static bool load(void)
{
	char name[32];
	void *library;

	snprintf(name, sizeof name, "libIPSec_MB.so.%d", IMB_VERSION_NUM >> 16);
	library = dlopen(name, RTLD_NOW);
	if (!library)
		return false;
	allocate = dlsym(library, "alloc_mb_mgr");
	initialise = dlsym(library, "init_mb_mgr_auto");
	initialise_sse = dlsym(library, "init_mb_mgr_sse");
	release = dlsym(library, "free_mb_mgr");
	features = dlsym(library, "imb_get_feature_flags");
	return allocate && initialise && initialise_sse && release && features &&
	       (features() & IMB_CPUFLAGS_SSE) == IMB_CPUFLAGS_SSE;
}

static IMB_MGR *manager_get(enum manager_kind kind)
{
	IMB_MGR *manager = NULL;

	for (unsigned int i = 0; i < SPARES && !manager; i++) /* acquire: pairs with manager_put */
		manager = atomic_exchange_explicit(&spares[kind][i], NULL, memory_order_acquire);
	if (manager || !(manager = allocate(0)))
		return manager;
	if (kind == MANAGER_SSE)
		initialise_sse(manager);
	else
		initialise(manager, NULL);
	return manager;
}

static void manager_put(enum manager_kind kind, IMB_MGR *manager)
{
	for (unsigned int i = 0; i < SPARES && manager; i++) /* acq_rel: pairs with manager_get and itself */
		manager = atomic_exchange_explicit(&spares[kind][i], manager, memory_order_acq_rel);
	if (manager)
		release(manager);
}

static bool hash(enum manager_kind kind, const uint8_t *const *chunks, unsigned int count, struct cache_digest *out)
{
	IMB_MGR *manager = manager_get(kind);
	unsigned int done = 0;
	IMB_JOB *job;

	if (!manager)
		return false;
	for (unsigned int i = 0; i < count; i++) {
		*IMB_GET_NEXT_JOB(manager) = (IMB_JOB){.cipher_mode = IMB_CIPHER_NULL,
						       .cipher_direction = IMB_DIR_ENCRYPT,
						       .chain_order = IMB_ORDER_HASH_CIPHER,
						       .hash_alg = IMB_AUTH_SHA_256,
						       .src = chunks[i],
						       .msg_len_to_hash_in_bytes = WEFT_BLOB_CHUNK_BYTES,
						       .auth_tag_output = out[i].bytes,
						       .auth_tag_output_len_in_bytes = sizeof out[i].bytes};
		job = IMB_SUBMIT_JOB_NOCHECK(manager);
		done += job && job->status == IMB_STATUS_COMPLETED;
	}
	while ((job = IMB_FLUSH_JOB(manager)))
		done += job->status == IMB_STATUS_COMPLETED;
	manager_put(kind, manager);
	return done == count;
}

static uint64_t cpu_ns(void)
{
	struct timespec now = {0};

	clock_gettime(CLOCK_THREAD_CPUTIME_ID, &now);
	return (uint64_t)now.tv_sec * 1000000000u + (uint64_t)now.tv_nsec;
}

/* Times a manager on chunks that alternate between data and data + 1. False: its digests are not the expected ones. */
static bool time_manager(enum manager_kind kind, unsigned int count, const uint8_t *data,
			 const struct cache_digest expected[2], uint64_t *out_ns)
{
	struct cache_digest digests[CACHE_HASH_LANES];
	const uint8_t *chunks[CACHE_HASH_LANES];
	uint64_t began_ns;
	bool agrees;

	for (unsigned int i = 0; i < count; i++)
		chunks[i] = data + i % 2;
	manager_put(kind, manager_get(kind));
	began_ns = cpu_ns();
	agrees = hash(kind, chunks, count, digests);
	*out_ns = cpu_ns() - began_ns;
	for (unsigned int i = 0; agrees && i < count; i++)
		agrees = memcmp(&digests[i], &expected[i % 2], sizeof *digests) == 0;
	return agrees;
}

/* A short measurement is made twice, so that page faults do not count. */
static bool compare(const uint8_t *data, struct cache_hash_times *times)
{
	struct cache_digest expected[2];
	bool agrees = true;

	for (unsigned int i = 0; i < 2; i++) {
		uint64_t began_ns = cpu_ns();

		agrees &= weft__cache_digest(data + i, WEFT_BLOB_CHUNK_BYTES, &expected[i]) == 0;
		times->one_ns = cpu_ns() - began_ns;
	}
	for (unsigned int i = 0; agrees && i < 2 && features() & IMB_FEATURE_SHANI; i++)
		agrees = time_manager(MANAGER_SSE, 2, data, expected, &times->pair_ns);
	/* One lane stays empty, so that the library's code for partial batches runs too. */
	if (agrees && time_manager(MANAGER_WIDEST, CACHE_HASH_LANES - 1, data, expected, &times->batch_ns))
		return true;
	weft_log(WEFT_LOG_WARN, "cache", "libipsec-mb has failed its SHA-256 test action OpenSSL hashes all chunks");
	return false;
}

static void choose(const struct cache_hash_times *times)
{
	uint64_t chunk_ns = MIN(times->one_ns, times->pair_ns / 2);
	uint64_t least = is_usable ? MIN(times->batch_ns / (chunk_ns + 1) + 1, NEVER_FASTER) : NEVER_FASTER;

	atomic_store_explicit(&uses_pairs, is_usable && chunk_ns < times->one_ns, memory_order_relaxed);
	atomic_store_explicit(&least_chunks, (unsigned int)least, memory_order_relaxed);
}

static void calibrate(void)
{
	const size_t words = WEFT_BLOB_CHUNK_BYTES / sizeof(uint64_t) + 1;
	/* libipsec-mb would bypass the FIPS module. */
	uint64_t *data = !EVP_default_properties_is_fips_enabled(NULL) && load() ? malloc(words * sizeof *data) : NULL;
	struct cache_hash_times times = {.pair_ns = UINT64_MAX};

	for (size_t i = 0; data && i < words; i++)
		data[i] = weft_hash_u64(i);
	is_usable = data && compare((const uint8_t *)data, &times);
	choose(&times);
	free(data);
}

bool weft__multi_hash_assume(const struct cache_hash_times *times)
{
	pthread_once(&calibration, calibrate);
	choose(times);
	return is_usable;
}

static bool is_batch_faster(unsigned int count)
{
	return count >= atomic_load_explicit(&least_chunks, memory_order_relaxed);
}

static bool are_pairs_faster(unsigned int count)
{
	return count >= 2 && atomic_load_explicit(&uses_pairs, memory_order_relaxed);
}

bool weft__multi_hash(const uint8_t *const *chunks, unsigned int count, struct cache_digest *out)
{
	unsigned int paired = count & ~1u;

	WEFT_ASSERT(count <= CACHE_HASH_LANES);
	if (!is_batch_faster(count) && !are_pairs_faster(count))
		return false;
	pthread_once(&calibration, calibrate);
	if (is_batch_faster(count))
		return hash(MANAGER_WIDEST, chunks, count, out);
	return are_pairs_faster(count) && hash(MANAGER_SSE, chunks, paired, out) &&
	       (paired == count || weft__cache_digest(chunks[paired], WEFT_BLOB_CHUNK_BYTES, &out[paired]) == 0);
}

unsigned int weft__multi_hash_lanes(void)
{
	if (is_batch_faster(CACHE_HASH_LANES))
		return CACHE_HASH_LANES;
	return are_pairs_faster(2) ? 2 : 1;
}

#else

bool weft__multi_hash_assume(const struct cache_hash_times *times)
{
	(void)times;
	return false;
}

bool weft__multi_hash(const uint8_t *const *chunks, unsigned int count, struct cache_digest *out)
{
	(void)chunks, (void)count, (void)out;
	return false;
}

unsigned int weft__multi_hash_lanes(void)
{
	return 1;
}

#endif
