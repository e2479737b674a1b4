/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The holder of this host's cache, and its transfers between hosts.
 */
#include "access/access.h"
#include "cache_pins.h"
#include "runtime/service.h"

#include <stdlib.h>
#include <string.h>
#include <weft/cache_cluster.h>
#include <weft/log.h>
#include <weft/members.h>
#include <weft_internal/cache_names.h>
#include <weft_internal/mesh_services.h>

_Static_assert(WEFT_CACHE_MESH_SERVICE == WEFT__MESH_CACHE, "the public number is the listed one");
_Static_assert(DATA_WORKERS_MAX <= WEFT_CACHE_DATA_WORKERS_MAX, "the cache uses all data workers");

#define JOIN_TIMEOUT_NS UINT64_C(5000000000)
#define HAND_OVER_POLL_NS UINT64_C(5000000)

struct daemon_cache {
	struct weft_node *node;
	struct weft_worker *worker;
	struct cache_names *names;
	struct weft_cache_holder *holder; /* NULL: the cache is off */
	struct weft_cache_cluster *cluster;
	struct cache_pins pins;
};

static struct cache_pins *pins_of(const struct weftd_service *service)
{
	return &((struct daemon_cache *)service->state)->pins;
}

static int cache_init(struct weftd_service *service)
{
	cache_pins_init(pins_of(service));
	return 0;
}

static void cache_fini(struct weftd_service *service)
{
	cache_pins_fini(pins_of(service));
}

static int cache_open(struct weftd_service *service)
{
	const struct setup *setup = service->context->setup;
	struct weft_worker *worker = service->context->worker;
	struct daemon_cache *cache = service->state;
	const struct setting *of = setup->settings->of;
	struct weft_cache_holder_opts opts;
	int rc;

	cache->node = service->context->node;
	cache->worker = worker;
	if (!of[SETTING_CACHE].number)
		return 0;
	rc = cache_names_open(setup->connection, worker, &cache->holder, &cache->cluster, &cache->names);
	if (rc < 0)
		return rc;
	weft_cache_holder_opts_init(&opts, sizeof opts);
	opts.cluster = setup->member.cluster;
	opts.member = setup->node.name;
	opts.runtime_dir = setup->node.runtime_dir;
	opts.allowed_uids = setup->node.allowed_uids;
	opts.allowed_uid_count = setup->node.allowed_uid_count;
	if (of[SETTING_CACHE_BUDGET].text)
		opts.budget_bytes = of[SETTING_CACHE_BUDGET].number;
	if (of[SETTING_CACHE_SHARE].text)
		opts.share_bytes = of[SETTING_CACHE_SHARE].number;
	if (setup->has_overlay && (of[SETTING_DISCOVERY].text || of[SETTING_LISTEN].text || of[SETTING_SHARE].text))
		opts.join_timeout_ns = JOIN_TIMEOUT_NS;
	opts.authorize = access_authorize;
	opts.authorize_user = setup->member.authorize_user;
	opts.disk_dir = of[SETTING_CACHE_DIR].text;
	if (of[SETTING_CACHE_DIR_BUDGET].text)
		opts.disk_budget_bytes = of[SETTING_CACHE_DIR_BUDGET].number;
	opts.pool_cpus = service->context->pool_cpus;
	opts.names = &cache_names_backend;
	opts.names_user = cache->names;
	rc = weft_cache_holder_open(worker, &opts, &cache->holder);
	if (rc < 0) {
		cache_names_close(&cache->names);
		return settings_blame(setup->settings,
				      rc == -WEFT_EINVAL                 ? SETTING_CACHE_BUDGET
				      : rc == -WEFT_EIO && opts.disk_dir ? SETTING_CACHE_DIR
									 : SETTING_CACHE,
				      rc);
	}
	return 0;
}

/* With keys, the NIC reads encryption's output and not the blob. */
static bool sends_plain_over_dpdk(const struct setup *setup)
{
	bool has_dpdk = false;

	for (unsigned int i = 0; i < setup->share_count; i++)
		has_dpdk |= strcmp(setup->shares[i].net->name, "dpdk") == 0;
	for (unsigned int i = 0; i < setup->listened_count; i++)
		has_dpdk |= strcmp(setup->listened[i]->name, "dpdk") == 0;
	return has_dpdk && strcmp(setup->security, "none") == 0;
}

static int cache_attach(struct weftd_service *service)
{
	struct daemon_cache *cache = service->state;
	const struct weft_cache_cluster_opts opts = {.size = sizeof opts,
						     .data_workers = service->context->data_workers,
						     .data_worker_count = service->context->data_worker_count,
						     .registers_chunks = sends_plain_over_dpdk(service->context->setup),
						     .write_removal = cache->names ? cache_names_write_removal : NULL,
						     .check_removals = cache->names ? cache_names_check_removals : NULL,
						     .user = cache->names};
	int rc = weft_cache_cluster_open_with(cache->node, cache->worker, WEFT_MEMBERS_WORKER, service->context->mesh,
					      cache->holder, &opts, &cache->cluster);

	cache_pins_attach(&cache->pins, cache->worker, cache->cluster);
	return rc;
}

static void cache_update(struct weftd_service *service)
{
	cache_pins_follow(pins_of(service), service->context->member,
			  access_limits_users(service->context->setup->member.authorize_user));
}

static bool cache_hand_over(struct weftd_service *service)
{
	struct daemon_cache *cache = service->state;
	struct weft_blob_id *named;
	size_t count;
	int rc = 0;

	if (!cache->cluster || !weft_cache_cluster_drain(cache->cluster))
		return true;
	if (cache_names_list_ids(cache->names, &named, &count) < 0)
		weft_log(WEFT_LOG_WARN, "cache", "named blobs may be lost: %s", weft_last_error());
	while (cache->cluster && (rc = weft_cache_cluster_hand_over(cache->cluster, named, count)) == -WEFT_EAGAIN)
		weft_worker_turn(cache->worker, weft_worker_renew_now(cache->worker) + HAND_OVER_POLL_NS);
	if (rc < 0)
		weft_log(WEFT_LOG_WARN, "cache", "blobs that only this host has, and not on disk, are lost: %s",
			 weft_last_error());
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
