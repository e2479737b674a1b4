/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The holder of this host's cache, and its transfers between hosts.
 */
#include "access/access.h"
#include "cache_pins.h"
#include "queries/host.h"
#include "runtime/service.h"

#include <dirent.h>
#include <stdlib.h>
#include <string.h>
#include <weft/cache_cluster.h>
#include <weft/log.h>
#include <weft/members.h>
#include <weft_internal/cache_names.h>
#include <weft_internal/mesh_services.h>

_Static_assert(WEFT_CACHE_MESH_SERVICE == WEFT__MESH_CACHE, "the public number is the listed one");
_Static_assert(DATA_WORKERS_MAX <= WEFT_CACHE_DATA_WORKERS_MAX, "the cache uses all data workers");

#define HAND_OVER_POLL_NS UINT64_C(5000000)

struct daemon_cache {
	struct weft_node *node;
	struct weft_worker *worker;
	struct cache_names *names;
	struct weft_cache_holder *holder; /* NULL: the cache is off */
	struct weft_cache_cluster *cluster;
	struct cache_pins pins;
	size_t plain_pin_count;
	bool is_stopping;
};

static struct cache_pins *pins_of(const struct weftd_service *service)
{
	return &((struct daemon_cache *)service->state)->pins;
}

static int cache_init(struct weftd_service *service)
{
	cache_pins_init(pins_of(service));
	cache_copies_query_add(service->context->queries, pins_of(service), service->context->config->node->name);
	return 0;
}

static void cache_fini(struct weftd_service *service)
{
	cache_pins_fini(pins_of(service));
}

static bool has_saved_blobs(const char *disk_dir)
{
	DIR *directory = disk_dir ? opendir(disk_dir) : NULL;
	bool has_any = false;

	for (const struct dirent *entry; directory && !has_any && (entry = readdir(directory));)
		has_any = strlen(entry->d_name) >= WEFT_BLOB_ID_TEXT_BYTES - 1;
	if (directory)
		closedir(directory);
	return has_any;
}

static bool on_plain_pins(size_t count, void *user)
{
	const struct weftd_service *service = user;
	struct service_context *context = service->context;
	struct daemon_cache *cache = service->state;

	/* The hand-over covers only the pins that exist when it begins. */
	context->has_last_copy |= cache->is_stopping && count > cache->plain_pin_count;
	cache->plain_pin_count = count;
	return !context->on_plain_pins || context->on_plain_pins(count, context->plain_pins_user);
}

static int cache_open(struct weftd_service *service)
{
	const struct service_config *config = service->context->config;
	struct weft_worker *worker = service->context->worker;
	struct daemon_cache *cache = service->state;
	struct weft_cache_holder_opts opts = config->cache;
	int rc;

	cache->node = service->context->node;
	cache->worker = worker;
	if (!config->has_cache) {
		cache->pins.cannot_list = has_saved_blobs(opts.disk_dir);
		on_plain_pins(cache->pins.cannot_list, service);
		return 0;
	}
	rc = cache_names_open(config->connection, worker, &cache->holder, &cache->cluster, &cache->names);
	if (rc < 0)
		return rc;
	opts.cluster = config->member->cluster;
	opts.member = config->node->name;
	opts.runtime_dir = config->node->runtime_dir;
	opts.allowed_uids = config->node->allowed_uids;
	opts.allowed_uid_count = config->node->allowed_uid_count;
	opts.authorize = access_authorize;
	opts.authorize_user = config->access;
	opts.pool_cpus = service->context->pool_cpus;
	opts.on_newer_format = host_note_sparse_file;
	opts.newer_format_user = service->context->host_query;
	opts.on_plain_pins = on_plain_pins;
	opts.plain_pins_user = service;
	opts.needs_removals = config->enrollment_address;
	opts.names = &cache_names_backend;
	opts.names_user = cache->names;
	rc = weft_cache_holder_open(worker, &opts, &cache->holder);
	if (rc < 0) {
		cache_names_close(&cache->names);
		return config->blame(config->settings,
				     rc == -WEFT_EINVAL                 ? "cache_budget"
				     : rc == -WEFT_EIO && opts.disk_dir ? "cache_dir"
									: "cache",
				     rc);
	}
	return 0;
}

static int cache_attach(struct weftd_service *service)
{
	struct daemon_cache *cache = service->state;
	const struct weft_cache_cluster_opts opts = {.size = sizeof opts,
						     .data_workers = service->context->data_workers,
						     .data_worker_count = service->context->data_worker_count,
						     .registers_chunks =
							     service->context->config->sends_plain_over_dpdk,
						     .write_removal = cache->names ? cache_names_write_removal : NULL,
						     .check_removals = cache->names ? cache_names_check_removals : NULL,
						     .user = cache->names,
						     .has_saved_blobs = cache->pins.cannot_list};
	int rc = weft_cache_cluster_open_with(cache->node, cache->worker, WEFT_MEMBERS_WORKER, service->context->mesh,
					      cache->holder, &opts, &cache->cluster);

	cache_pins_attach(&cache->pins, cache->worker, cache->cluster);
	return rc;
}

static void cache_update(struct weftd_service *service)
{
	cache_pins_follow(pins_of(service), service->context->member,
			  access_limits_users(service->context->config->access));
}

static bool cache_hand_over(struct weftd_service *service)
{
	struct daemon_cache *cache = service->state;
	struct weft_blob_id *named;
	size_t count;
	int rc = 0;

	cache->is_stopping = cache->pins.cannot_list = true;
	if (!cache->holder || !cache->cluster || !weft_cache_cluster_blobs(cache->cluster, NULL, NULL))
		service->context->has_last_copy |= has_saved_blobs(service->context->config->cache.disk_dir);
	if (!cache->cluster || !weft_cache_cluster_drain(cache->cluster))
		return true;
	if (cache_names_list_ids(cache->names, &named, &count) < 0) {
		service->context->has_last_copy = true;
		weft_log(WEFT_LOG_WARN, "cache", "named blobs may be lost: %s", weft_last_error());
	}
	while (cache->cluster && (rc = weft_cache_cluster_hand_over(cache->cluster, named, count)) == -WEFT_EAGAIN)
		weft_worker_turn(cache->worker, weft_worker_renew_now(cache->worker) + HAND_OVER_POLL_NS);
	if (rc < 0)
		weft_log(WEFT_LOG_WARN, "cache", "blobs that only this host has, and not on disk, are lost: %s",
			 weft_last_error());
	service->context->has_last_copy |= rc < 0;
	free(named);
	return true;
}

static void cache_detach(struct weftd_service *service)
{
	struct daemon_cache *cache = service->state;

	cache_pins_attach(&cache->pins, cache->worker, NULL);
	weft_cache_cluster_close(&cache->cluster);
}

static void cache_close(struct weftd_service *service)
{
	struct daemon_cache *cache = service->state;

	cache_names_close(&cache->names);
	weft_cache_holder_close(&cache->holder);
}

const struct service_ops cache_service = {
	.state_bytes = sizeof(struct daemon_cache),
	.init = cache_init,
	.open = cache_open,
	.attach = cache_attach,
	.attach_failure = {"cache", "no transfers between hosts", "cache transfers"},
	.update = cache_update,
	.hand_over = cache_hand_over,
	.detach = cache_detach,
	.close = cache_close,
	.fini = cache_fini,
};
