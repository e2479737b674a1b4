/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Real holders, directories on disk and transfers on simulated nodes. The test stands in for the replicated configuration.
 * Virtual time stands still while a holder's threads work, so the machine's load cannot cause a timeout.
 */
#ifndef TESTS_CACHE_WORLD_H
#define TESTS_CACHE_WORLD_H

#include "suite.h"

#include "holder/disk.h"
#include "mesh/world.h"
#include "transfer/transfer.h"

#include <dirent.h>
#include <fcntl.h>
#include <ftw.h>
#include <limits.h>
#include <sched.h>
#include <sys/stat.h>
#include <unistd.h>
#include <weft/random.h>

#define CACHES 3
#define RECORDS_MAX 32
#define STEP_NS (20 * MS)
#define UNTIL(duration_ns, condition)                                          \
	do {                                                                   \
		uint64_t end_ns = weft_clock_now(world.clock) + (duration_ns); \
                                                                               \
		while (!(condition) && weft_clock_now(world.clock) < end_ns)   \
			pass(STEP_NS);                                         \
		CU_ASSERT_TRUE_FATAL(condition);                               \
	} while (0)

struct cache {
	struct weft_cache_holder *holder;
	struct weft_cache_cluster *cluster;
	char directory[PATH_MAX];
	bool is_cut_off;
	uint64_t token;     /* of a check that found no record and is not answered yet, or 0 */
	uint64_t update_ns; /* when it next reads the store, or WEFT_NEVER */
};

static struct {
	struct weft_random random;
	char root[256];
	unsigned int directory_count;
	struct cache of[CACHES];
	struct weft_cache_cluster_pin pin; /* unless it has no copies */
	struct weft_cache_removal records[RECORDS_MAX];
	size_t record_count;
	void (*check)(void); /* after each step; may be NULL */
} caches;

static uint64_t cache_budget_bytes = 16 << 20;

/* NOLINTBEGIN(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp) */
__typeof__(weft__listeners_open) __wrap_weft__listeners_open;
__typeof__(weft__listeners_close) __wrap_weft__listeners_close;

/* A simulated worker cannot watch sockets, so the holders have no clients. */
int __wrap_weft__listeners_open(struct weft_cache_holder *holder)
{
	(void)holder;
	return 0;
}

void __wrap_weft__listeners_close(struct weft_cache_holder *holder)
{
	(void)holder;
}
/* NOLINTEND(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp) */

static inline uint64_t draw(uint64_t bound)
{
	return weft_random_below(&caches.random, bound);
}

/* ---- the store ---- */

static inline void store_changed(void)
{
	for (struct cache *cache = caches.of; cache < caches.of + CACHES; cache++)
		if (cache->update_ns == WEFT_NEVER)
			cache->update_ns = weft_clock_now(world.clock) + draw(200 * MS);
}

static inline void write_record(const struct weft_cache_removal *removal, bool is_added, void *user)
{
	size_t at = 0;

	while (at < caches.record_count &&
	       (caches.records[at].serial != removal->serial || caches.records[at].host != removal->host))
		at++;
	if (((struct cache *)user)->is_cut_off || is_added == (at < caches.record_count))
		return;
	CU_ASSERT_TRUE_FATAL(at < RECORDS_MAX);
	caches.records[at] = is_added ? *removal : caches.records[caches.record_count - 1];
	caches.record_count = is_added ? caches.record_count + 1 : caches.record_count - 1;
	store_changed();
}

static inline void read_store(struct cache *cache)
{
	cache->update_ns = WEFT_NEVER;
	OK(weft_cache_cluster_set_pins(cache->cluster, &caches.pin, caches.pin.copies != 0));
	OK(weft_cache_cluster_set_removals(cache->cluster, caches.records, caches.record_count));
}

static inline void check_records(uint64_t host, uint64_t token, void *user)
{
	struct cache *cache = user;

	for (size_t i = 0; i < caches.record_count; i++)
		if (caches.records[i].host == host)
			return;
	if (!cache->is_cut_off)
		cache->token = token;
}

static inline void answer_check(struct cache *cache)
{
	if (cache->cluster && cache->token && draw(2)) {
		weft_cache_cluster_confirm_no_removals(cache->cluster, cache->token);
		cache->token = 0;
	}
}

/* ---- time ---- */

static inline bool is_idle(struct job_pool *pool)
{
	bool result;

	pthread_mutex_lock(&pool->lock);
	result = weft_list_empty(&pool->pending) && pool->idle_count == pool->thread_count;
	pthread_mutex_unlock(&pool->lock);
	return result;
}

static inline bool await_threads(void *user)
{
	(void)user;
	for (struct cache *cache = caches.of; cache < caches.of + CACHES; cache++)
		while (cache->holder && !(is_idle(&cache->holder->background) &&
					  is_idle(&cache->holder->disk->thread) && is_idle(&cache->holder->disk->pool)))
			sched_yield();
	return false;
}

static inline void pass(uint64_t duration_ns)
{
	for (uint64_t end_ns = weft_clock_now(world.clock) + duration_ns; weft_clock_now(world.clock) < end_ns;) {
		for (struct cache *cache = caches.of; cache < caches.of + CACHES; cache++)
			if (cache->cluster && !cache->is_cut_off && weft_clock_now(world.clock) >= cache->update_ns)
				read_store(cache);
		for (struct cache *cache = caches.of; cache < caches.of + CACHES; cache++)
			answer_check(cache);
		weft_simulation_run(world.simulation, weft_clock_now(world.clock) + STEP_NS, await_threads, NULL);
		await_threads(NULL);
		if (caches.check)
			caches.check();
	}
}

/* ---- hosts ---- */

static inline void make_directory(struct cache *cache)
{
	(void)snprintf(cache->directory, sizeof cache->directory, "%s/%u", caches.root, caches.directory_count++);
	OK(mkdir(cache->directory, S_IRWXU));
}

static inline void start(unsigned int index)
{
	static const char *const names[CACHES] = {"h0", "h1", "h2"};
	struct cache *cache = &caches.of[index];
	struct host *host = open_node(index);
	const struct weft_cache_cluster_opts opts = {.size = sizeof opts,
						     .write_removal = write_record,
						     .check_removals = check_records,
						     .user = cache};
	const struct weft_cache_holder_opts holder_opts = {.size = sizeof holder_opts,
							   .budget_bytes = cache_budget_bytes,
							   .join_timeout_ns = 5 * SECOND,
							   .disk_dir = cache->directory};

	open_mesh(host, names[(index + 1) % CACHES]);
	OK(weft_mesh_join(host->mesh, names[(index + 2) % CACHES]));
	OK(weft_mesh_set_roster(host->mesh, names, CACHES, 60 * SECOND));
	OK(weft_cache_holder_open(host->worker, &holder_opts, &cache->holder));
	OK(weft_cache_cluster_open_with(host->node, host->worker, "mesh", host->mesh, cache->holder, &opts,
					&cache->cluster));
	cache->token = 0;
	cache->update_ns = weft_clock_now(world.clock) + draw(SECOND);
}

/* The next start gets the files as they are now, without what closing the holder still saves. */
static inline void crash(unsigned int index)
{
	struct cache *cache = &caches.of[index];
	struct dirent **files = NULL;
	int count = scandir(cache->directory, &files, NULL, NULL), to;

	make_directory(cache);
	to = open(cache->directory, O_PATH | O_CLOEXEC);
	for (int i = 0; i < count; i++) {
		if (files[i]->d_name[0] != '.')
			CU_ASSERT_EQUAL(linkat(cache->holder->disk->fd, files[i]->d_name, to, files[i]->d_name, 0), 0);
		free(files[i]);
	}
	free(files);
	close(to);
	weft_cache_cluster_close(&cache->cluster);
	weft_cache_holder_close(&cache->holder);
	close_host(&world.hosts[index]);
}

static inline void cut_off(unsigned int index, bool is_cut)
{
	struct weft_sim *network = weft_simulation_network(world.simulation);
	struct cache *cache = &caches.of[index];

	for (unsigned int i = 0; i < CACHES; i++) {
		if (i == index)
			continue;
		OK(weft_sim_cut(network, world.hosts[i].name, world.hosts[index].name, is_cut));
		OK(weft_sim_cut(network, world.hosts[index].name, world.hosts[i].name, is_cut));
	}
	cache->is_cut_off = is_cut;
	cache->update_ns = weft_clock_now(world.clock) + draw(2 * SECOND);
}

static inline bool all_have_loaded(void)
{
	for (const struct cache *cache = caches.of; cache < caches.of + CACHES; cache++)
		if (cache->holder && weft__holder_is_loading(cache->holder, NULL, 0))
			return false;
	return true;
}

static inline void open_caches(void)
{
	memset(&caches, 0, sizeof caches);
	weft_random_seed(&caches.random, suite_seed());
	(void)snprintf(caches.root, sizeof caches.root, "/dev/shm/weft-cache-XXXXXX");
	CU_ASSERT_PTR_NOT_NULL_FATAL(mkdtemp(caches.root));
	open_world(0, NULL);
	for (unsigned int i = 0; i < CACHES; i++) {
		make_directory(&caches.of[i]);
		start(i);
	}
	UNTIL(30 * SECOND, all_see(CACHES));
	pass(2 * SECOND);
}

static inline int remove_file(const char *path, const struct stat *info, int type, struct FTW *place)
{
	(void)info, (void)type, (void)place;
	return remove(path);
}

static inline void close_caches(void)
{
	for (struct cache *cache = caches.of; cache < caches.of + CACHES; cache++) {
		weft_cache_cluster_close(&cache->cluster);
		weft_cache_holder_close(&cache->holder);
	}
	close_world();
	OK(nftw(caches.root, remove_file, 4, FTW_DEPTH | FTW_PHYS)); /* NOLINT(concurrency-mt-unsafe): no chdir */
}

/* ---- blobs, which all belong to the user 0 ---- */

static inline struct weft_blob_id put(unsigned int index, uint64_t content, bool is_pinned)
{
	struct weft_cache_holder *holder = caches.of[index].holder;
	struct cache_owner owner = {.user = weft__holder_user(holder, 0)};
	struct cache_task task = {0};
	struct cache_digest digest;
	struct weft_blob_id id;
	struct cache_file *file;
	struct cache_blob *blob;
	uint64_t offset;

	OK(weft__cache_digest(&content, sizeof content, &digest));
	OK(weft__cache_id_of_digests(sizeof content, &digest, &id));
	OK(weft__slab_store(holder, &task, owner.user, false, &content, sizeof content, &file, &offset));
	OK(weft__blob_add(file, offset, sizeof content, &id, owner, &blob));
	blob->digest = digest;
	weft__file_unref(file);
	if (is_pinned)
		OK(weft__holder_pin(holder, &id, 0, true));
	return id;
}

static inline bool has_blob(unsigned int index, const struct weft_blob_id *id)
{
	return caches.of[index].holder && weft__holder_has_whole(caches.of[index].holder, id, 0);
}

/* Whether a restart would bring it back. */
static inline bool is_on_disk(unsigned int index, const struct weft_blob_id *id)
{
	char path[PATH_MAX + DISK_NAME_BYTES], name[DISK_NAME_BYTES];
	struct disk_entry *entries = NULL;
	bool is_listed = false;
	size_t count = 0;
	FILE *file;

	(void)snprintf(path, sizeof path, "%s/%s", caches.of[index].directory, disk_blob_name(id, name));
	if (access(path, R_OK) < 0)
		return false;
	(void)snprintf(path, sizeof path, "%s/" DISK_INDEX, caches.of[index].directory);
	file = fopen(path, "re");
	if (!file)
		return false;
	CU_ASSERT_EQUAL(weft__disk_index_read(file, &entries, &count), 0);
	(void)fclose(file);
	for (size_t i = 0; i < count; i++)
		is_listed |= cache_id_equal(&entries[i].id, id) && (entries[i].is_pinned || entries[i].is_kept);
	free(entries);
	return is_listed;
}

static inline unsigned int disks_with(const struct weft_blob_id *id)
{
	unsigned int count = 0;

	for (unsigned int i = 0; i < CACHES; i++)
		count += is_on_disk(i, id);
	return count;
}

#endif
