/* SPDX-License-Identifier: Apache-2.0 */
/*
 * libweft-cache: a holder with a name backend and a cluster of one, and a client on another thread.
 */
#include "every_function.h"

#include <atomic>
#include <cstdlib>
#include <cstring>
#include <fstream>
#include <string>
#include <thread>
#include <unistd.h>
#include <weft/cache_cluster.h>
#include <weft/cache_directory.h>

static_assert(WEFT_CACHE_MESH_SERVICE < WEFT_OVERLAY_SERVICES);

static struct weft_cache_holder *holder;
static struct weft_cache_name only_name;

static void get_name(void *, const char *, struct weft_cache_name_call *call)
{
	weft_cache_name_call_done(call, 0, &only_name);
}

static void set_name(void *, const char *name, const struct weft_cache_name *value, uint64_t if_version,
		     struct weft_cache_name_call *call)
{
	only_name = *value;
	only_name.version = if_version + 1;
	weft_cache_holder_name_changed(holder, name);
	weft_cache_name_call_done(call, 0, &only_name);
}

static void list_names(void *, weft_cache_name_fn *visit, void *user, struct weft_cache_name_call *call)
{
	weft_cache_name_call_done(call, visit("name", &only_name, user), nullptr);
}

static void call_puts(struct weft_cache *cache, struct weft_blob_id *id)
{
	char text[WEFT_BLOB_ID_TEXT_BYTES];
	struct weft_cache_put_opts opts;
	struct weft_blob_writer *writer;
	struct weft_blob_id same;
	int ends[2];

	weft_cache_put_opts_init(&opts, sizeof opts);
	REQUIRE(opts.numa_node == WEFT_CACHE_NUMA_ANY);
	static_assert(WEFT_CACHE_NUMA_ANY != WEFT_CACHE_NUMA_INTERLEAVE);
	REQUIRE(weft_cache_put(cache, "hi", 2, &opts, WEFT_NEVER, id) == 0);
	REQUIRE(weft_blob_id_compute("hi", 2, &same) == 0 && std::memcmp(id, &same, sizeof same) == 0);
	REQUIRE(weft_blob_id_parse(weft_blob_id_format(id, text), &same) == 0);
	REQUIRE(pipe(ends) == 0 && write(ends[1], "hi", 2) == 2 && close(ends[1]) == 0);
	REQUIRE(weft_cache_put_fd(cache, ends[0], &opts, WEFT_NEVER, &same) == 0 && close(ends[0]) == 0);
	REQUIRE(weft_cache_reserve(cache, WEFT_BLOB_CHUNK_BYTES, &opts, WEFT_NEVER, &writer) == 0);
	std::memcpy(weft_blob_writer_data(writer), "hi", 2);
	REQUIRE(weft_blob_writer_seal(&writer, 2, WEFT_NEVER, &same) == 0 && std::memcmp(id, &same, sizeof same) == 0);
	weft_blob_writer_abort(&writer);
}

static void call_names(struct weft_cache *cache, const struct weft_blob_id *id)
{
	auto visit = [](const char *name, const struct weft_cache_name *, void *) {
		return std::strlen(name) <= WEFT_CACHE_NAME_MAX ? 7 : 0;
	};
	struct weft_cache_name value;

	REQUIRE(weft_cache_name_set(cache, "name", id, WEFT_CACHE_ANY_VERSION, WEFT_NEVER, nullptr) == 0);
	REQUIRE(weft_cache_name_get(cache, "name", WEFT_NEVER, &value) == 0 && value.version == 1);
	REQUIRE(weft_cache_name_watch(cache, "name", 0, WEFT_NEVER, &value) == 0 && value.version == 1);
	REQUIRE(weft_cache_list_names(cache, visit, nullptr, WEFT_NEVER) == 7);
}

static void call_directories(struct weft_cache *cache)
{
	char root[] = "/tmp/weft-cxx-XXXXXX";
	struct weft_cache_directory *directory;
	struct weft_cache_entry entry;
	const struct weft_blob *blob;
	struct weft_blob_id id;

	REQUIRE(mkdtemp(root) != nullptr);
	std::string file = std::string(root) + "/file";
	std::ofstream(file) << "content";
	REQUIRE(weft_cache_put_directory(cache, root, nullptr, WEFT_NEVER, &id) == 0);
	REQUIRE(unlink(file.c_str()) == 0 && rmdir(root) == 0);
	REQUIRE(weft_cache_get(cache, &id, nullptr, WEFT_NEVER, &blob) == 0 && weft_blob_is_directory(blob));
	weft_blob_release(blob);
	REQUIRE(weft_cache_directory_open(cache, &id, nullptr, WEFT_NEVER, &directory) == 0);
	REQUIRE(weft_cache_directory_count(directory) == 1);
	REQUIRE(weft_cache_directory_entry(directory, 1, &entry, sizeof entry) == -WEFT_ERANGE);
	REQUIRE(weft_cache_directory_find(directory, "./file", &entry, sizeof entry) == 0);
	REQUIRE(entry.size_bytes == 7 && std::memcmp(entry.data, "content", 7) == 0);
	weft_cache_directory_close(&directory);
	REQUIRE(weft_cache_directory_open_lazy(cache, &id, nullptr, WEFT_NEVER, &directory) == 0);
	REQUIRE(weft_cache_directory_fetch(directory, "file", nullptr, WEFT_NEVER) == 0);
	weft_cache_directory_close(&directory);
}

static void call_client(const char *cluster)
{
	auto visit = [](const struct weft_blob_info *info, void *) {
		REQUIRE(weft_blob_info_storage(info) & WEFT_BLOB_IN_MEMORY);
		return info->pinned && !weft_blob_info_is_directory(info) ? 7 : 0;
	};
	struct weft_cache_storage_stats storage = {sizeof storage, 1, 1, 1, 1, {}, 1, 1, 1};
	struct weft_cache_copies copies = {};
	struct weft_cache_broadcast_opts broadcast_opts;
	struct weft_cache_get_opts get_opts;
	struct weft_cache_stats stats;
	struct weft_cache_opts opts;
	const struct weft_blob *blob;
	struct weft_cache *cache;
	struct weft_blob_id id;

	weft_cache_opts_init(&opts, sizeof opts);
	weft_cache_get_opts_init(&get_opts, sizeof get_opts);
	weft_cache_broadcast_opts_init(&broadcast_opts, sizeof broadcast_opts);
	opts.cluster = cluster;
	get_opts.as_file = true;
	REQUIRE(weft_cache_open(&opts, WEFT_NEVER, &cache) == 0);
	call_puts(cache, &id);
	call_names(cache, &id);
	call_directories(cache);
	REQUIRE(weft_cache_get(cache, &id, &get_opts, WEFT_NEVER, &blob) == 0 && weft_blob_fd(blob) >= 0);
	weft_blob_release(blob);
	REQUIRE(weft_cache_pin(cache, &id, true, WEFT_NEVER) == 0);
	REQUIRE(weft_cache_pin_in_memory(cache, &id, WEFT_NEVER) == 0);
	REQUIRE(weft_cache_sync(cache, &id, WEFT_NEVER) == 0);
	copies.size = sizeof copies;
	REQUIRE(weft_cache_describe_copies(cache, "unpinned", WEFT_NEVER, &copies) == -WEFT_ENOENT);
	REQUIRE(weft_cache_count_copy(cache, 5, WEFT_NEVER) == 0);
	REQUIRE(weft_cache_list(cache, &id, visit, nullptr, WEFT_NEVER) == 7);
	REQUIRE(weft_cache_broadcast(cache, &id, &broadcast_opts, WEFT_NEVER, nullptr) == 0);
	REQUIRE(weft_cache_remove(cache, &id, WEFT_NEVER) == 0);
	REQUIRE(weft_cache_remove_everywhere(cache, &id, WEFT_NEVER) == 0);
	REQUIRE(weft_cache_describe(cache, WEFT_NEVER, &stats, sizeof stats) == 0 && stats.duplicates == 2);
	REQUIRE(weft_cache_describe_storage(cache, WEFT_NEVER, &storage) == 0);
	REQUIRE(storage.disk_bytes == 0 && storage.reused_bytes == 0 && storage.run_copied_bytes == 5);
	weft_cache_close(&cache);
}

void call_cache()
{
	const struct weft_cache_name_backend names = {sizeof names, get_name, set_name, list_names};
	std::string name = "cxx-" + std::to_string(getpid());
	struct weft_cache_holder_opts opts;
	struct weft_cache_cluster *cluster;
	struct weft_node_opts node_opts;
	std::atomic<bool> is_done{false};
	struct weft_worker *worker;
	struct weft_node *node;
	struct weft_mesh *mesh;

	weft_node_opts_init(&node_opts, sizeof node_opts);
	weft_cache_holder_opts_init(&opts, sizeof opts);
	node_opts.worker_count = 0;
	opts.cluster = name.c_str();
	opts.names = &names;
	REQUIRE(weft_node_open(&node_opts, &node) == 0);
	worker = weft_node_worker(node, 0);
	REQUIRE(weft_mesh_open(node, worker, nullptr, &mesh) == 0);
	REQUIRE(weft_cache_holder_open(worker, &opts, &holder) == 0);
	REQUIRE(weft_cache_cluster_open(node, worker, nullptr, mesh, holder, &cluster) == 0);
	std::thread client([&] {
		call_client(opts.cluster);
		is_done = true;
	});
	while (!is_done)
		weft_worker_turn(worker, weft_worker_renew_now(worker) + 10000000);
	client.join();
	REQUIRE(weft_cache_cluster_set_pins(cluster, nullptr, 0) == 0);
	REQUIRE(weft_cache_cluster_set_removals(cluster, nullptr, 0) == 0);
	weft_cache_cluster_confirm_no_removals(cluster, 0);
	REQUIRE(weft_cache_cluster_blobs(cluster, nullptr, nullptr));
	weft_cache_cluster_drain(cluster);
	REQUIRE(weft_cache_cluster_hand_over(cluster, nullptr, 0) != -WEFT_EAGAIN); // it is alone
	weft_cache_cluster_close(&cluster);
	struct weft_cache_cluster_opts cluster_opts;
	weft_cache_cluster_opts_init(&cluster_opts, sizeof cluster_opts);
	REQUIRE(weft_cache_cluster_open_with(node, worker, nullptr, mesh, holder, &cluster_opts, &cluster) == 0);
	weft_cache_cluster_close(&cluster);
	weft_cache_holder_close(&holder);
	weft_mesh_close(&mesh);
	weft_node_close(&node);
}
