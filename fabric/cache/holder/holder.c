/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Opens and closes a holder, sets its limits, and runs its tasks.
 */
#include "holder/holder.h"

#include <inttypes.h>
#include <stdio.h>
#include <sys/resource.h>
#include <unistd.h>
#include <weft/opts.h>
#include <weft/plan.h>
#include <weft/random.h>

#define FILES_MAX 30000      /* each has up to two mappings, and vm.max_map_count defaults to 65530 */
#define BUDGET_PER_BLOB 1024 /* bounds the heap that tiny blobs take */
#define BLOBS_MAX 1000000

static uint64_t smaller(uint64_t a, uint64_t b)
{
	return a < b ? a : b;
}

int weft__holder_no_memory(void)
{
	return weft_set_error_static(WEFT_ENOMEM, "the cache's holder is out of memory");
}

struct cache_user *weft__holder_user(struct weft_cache_holder *holder, uint32_t uid)
{
	struct cache_user *user;

	WEFT_LIST_FOR_EACH(at, &holder->users) {
		user = WEFT_CONTAINER_OF(at, struct cache_user, link);
		if (user->uid == uid)
			return user;
	}
	user = calloc(1, sizeof *user);
	if (user) {
		user->uid = uid;
		weft_list_push_back(&holder->users, &user->link);
	}
	return user;
}

bool weft__holder_is_admin(const struct weft_cache_holder *holder, uint32_t uid)
{
	return uid == 0 || uid == holder->rendezvous.uids[0];
}

void weft__holder_wait(struct weft_cache_holder *holder, struct cache_task *task)
{
	weft_list_remove(&task->link);
	weft_list_push_back(&holder->tasks, &task->link);
}

void weft__holder_wake(struct weft_cache_holder *holder)
{
	if (!weft_list_empty(&holder->tasks))
		weft_work_post(holder->worker, &holder->wake, 1);
}

static void run_tasks(struct weft_work_item *item, unsigned int events)
{
	struct weft_cache_holder *holder = WEFT_CONTAINER_OF(item, struct weft_cache_holder, wake);
	struct weft_list due, *link;

	(void)events;
	weft_list_init(&due);
	while ((link = weft_list_pop_front(&holder->tasks)))
		weft_list_push_back(&due, link);
	while ((link = weft_list_pop_front(&due))) {
		struct cache_task *task = WEFT_CONTAINER_OF(link, struct cache_task, link);

		task->run(task);
	}
}

void weft__holder_set_remote(struct weft_cache_holder *holder, const struct cache_remote_ops *ops, void *user)
{
	holder->remote = ops;
	holder->remote_user = user;
}

void weft__holder_joined(struct weft_cache_holder *holder)
{
	if (!weft_timer_is_set(&holder->join_timer))
		return;
	weft_timer_cancel(holder->worker, &holder->join_timer);
	weft__holder_wake(holder);
}

static void wake_on_timer(struct weft_timer *timer, void *holder)
{
	(void)timer;
	weft__holder_wake(holder);
}

struct weft_worker *weft__holder_worker(const struct weft_cache_holder *holder)
{
	return holder->worker;
}

struct weft_cache_stats *weft__holder_stats(struct weft_cache_holder *holder)
{
	return &holder->stats;
}

struct cache_transfer_stats *weft__holder_transfer_stats(struct weft_cache_holder *holder)
{
	return &holder->transfer_stats;
}

void weft_cache_holder_opts_init(struct weft_cache_holder_opts *opts, size_t size)
{
	static const struct weft_cache_holder_opts defaults;

	weft_opts_fill(opts, size, &defaults, sizeof defaults);
}

static int set_limits(struct weft_cache_holder *holder, const struct weft_cache_holder_opts *opts)
{
	uint64_t memory_bytes = (uint64_t)sysconf(_SC_PHYS_PAGES) * (uint64_t)getpagesize(), budget;
	struct rlimit descriptors = {1024, 1024};
	struct weft_cgroup cgroup;

	weft_cgroup_read(NULL, &cgroup);
	memory_bytes = smaller(memory_bytes, cgroup.memory_bytes);
	budget = opts->budget_bytes ? opts->budget_bytes : memory_bytes / 2;
	if (budget < CACHE_BUDGET_MIN_BYTES || budget > memory_bytes)
		return weft_set_error(WEFT_EINVAL,
				      "the cache's budget must be from 4 MiB to the %" PRIu64
				      " MiB that the host and the cgroup allow, not %" PRIu64 " bytes",
				      memory_bytes >> 20, budget);
	if (opts->share_bytes && opts->share_bytes < CACHE_BUDGET_MIN_BYTES)
		return weft_set_error(WEFT_EINVAL, "a user's share of the cache must be at least 4 MiB");
	holder->stats.budget_bytes = budget;
	holder->stats.share_bytes = opts->share_bytes ? smaller(opts->share_bytes, budget) : budget;
	(void)getrlimit(RLIMIT_NOFILE, &descriptors);
	holder->files_max = smaller(descriptors.rlim_cur / 2, FILES_MAX);
	holder->clients_max = descriptors.rlim_cur / 4;
	holder->blobs_max = smaller(budget / BUDGET_PER_BLOB, BLOBS_MAX);
	return 0;
}

static int init_tables(struct weft_cache_holder *holder, const struct weft_cache_holder_opts *opts)
{
	struct weft_list *lists[] = {&holder->users,       &holder->clients, &holder->tasks,    &holder->orphans,
				     &holder->offers,      &holder->watches, &holder->recalls,  &holder->sparse_slabs,
				     &holder->directories, &holder->keeps,   &holder->removals, &holder->bases,
				     &holder->regions};
	int rc = weft_random_system(&holder->blobs.key[0]);

	if (rc == 0)
		rc = weft_random_system(&holder->blobs.key[1]);
	memcpy(holder->holds.key, holder->blobs.key, sizeof holder->holds.key);
	memcpy(holder->names.key, holder->blobs.key, sizeof holder->names.key);
	for (size_t i = 0; i < sizeof lists / sizeof(struct weft_list *); i++)
		weft_list_init(lists[i]);
	weft__s3fifo_init(&holder->fifo);
	holder->wake.run = run_tasks;
	weft_timer_init(&holder->recall_timer, weft__recalls_expire, holder);
	weft_timer_init(&holder->region_timer, weft__regions_expire, holder);
	holder->backend.size = sizeof holder->backend;
	holder->backend_user = opts->names ? opts->names_user : holder;
	if (rc == 0)
		rc = weft_opts_take(&holder->backend, sizeof holder->backend,
				    opts->names ? opts->names : &weft__name_table, "weft_cache_name_backend");
	if (rc == 0 && (!holder->backend.get || !holder->backend.set || !holder->backend.list))
		rc = weft_set_error(WEFT_EINVAL, "a weft_cache_name_backend needs get, set and list");
	return rc;
}

int weft_cache_holder_open(struct weft_worker *worker, const struct weft_cache_holder_opts *given,
			   struct weft_cache_holder **out)
{
	struct weft_cache_holder_opts opts;
	struct weft_cache_holder *holder;
	int rc = WEFT_OPTS_TAKE(weft_cache_holder_opts, &opts, given);

	if (rc < 0)
		return rc;
	holder = calloc(1, sizeof *holder);
	if (!holder)
		return weft__holder_no_memory();
	holder->worker = worker;
	holder->authorize = opts.authorize;
	holder->authorize_user = opts.authorize_user;
	holder->on_newer_format = opts.on_newer_format;
	holder->newer_format_user = opts.newer_format_user;
	holder->on_plain_pins = opts.on_plain_pins;
	holder->plain_pins_user = opts.plain_pins_user;
	rc = set_limits(holder, &opts);
	if (rc == 0)
		rc = init_tables(holder, &opts);
	if (rc == 0)
		rc = weft__rendezvous_init(&holder->rendezvous, opts.cluster, opts.member, opts.runtime_dir,
					   opts.allowed_uids, opts.allowed_uid_count);
	if (rc == 0)
		rc = weft__listeners_open(holder);
	if (rc < 0) {
		weft__rendezvous_fini(&holder->rendezvous);
		free(holder);
		return rc;
	}
	weft__job_pool_init(&holder->background, "weft-cache", worker, opts.pool_cpus, JOB_POOL_THREADS_MAX);
	weft_timer_init(&holder->join_timer, wake_on_timer, holder);
	weft_timer_init(&holder->retry_timer, wake_on_timer, holder);
	holder->needs_removals = opts.needs_removals;
	holder->expects_cluster = opts.join_timeout_ns;
	weft__removals_init(holder);
	if (opts.join_timeout_ns) {
		uint64_t now_ns = weft_worker_renew_now(worker);

		weft_timer_set(worker, &holder->join_timer,
			       now_ns + smaller(opts.join_timeout_ns, WEFT_NEVER - 1 - now_ns));
	}
	snprintf(holder->member, sizeof holder->member, "%s", opts.member ?: "");
	holder->sampler = (struct weft_sampler){.sample = weft__holder_sample, .user = holder};
	weft_worker_add_sampler(worker, &holder->sampler);
	rc = opts.disk_dir ? weft__disk_open(holder, &opts) : 0;
	if (rc < 0) {
		weft_cache_holder_close(&holder);
		return rc;
	}
	weft__holder_count_plain_pins(holder, 0);
	*out = holder;
	return 0;
}

static void remove_blobs(struct s3fifo_queue *queue)
{
	WEFT_LIST_FOR_EACH(at, &queue->entries)
		weft__blob_remove(WEFT_CONTAINER_OF(at, struct cache_blob, entry.link), false);
}

void weft_cache_holder_close(struct weft_cache_holder **holder_pointer)
{
	struct weft_cache_holder *holder = *holder_pointer;

	if (!holder)
		return;
	*holder_pointer = NULL;
	holder->on_plain_pins = NULL; /* the pins stay on disk */
	weft_worker_remove_sampler(holder->worker, &holder->sampler);
	weft__metric_group_close(holder->metrics, sizeof(struct weft__cache_metrics));
	weft__listeners_close(holder);
	WEFT_LIST_FOR_EACH(at, &holder->clients)
		weft__connection_close(WEFT_CONTAINER_OF(at, struct cache_client, link));
	weft__disk_stop(holder);
	WEFT_LIST_FOR_EACH(at, &holder->keeps)
		weft__holder_unkeep(holder, KEEP_OF(at));
	weft__removals_close(holder);
	remove_blobs(&holder->fifo.small);
	remove_blobs(&holder->fifo.main);
	weft__job_pool_fini(&holder->background);
	weft__disk_close(holder);
	WEFT_LIST_FOR_EACH(at, &holder->orphans) /* only the name backend has any left */
		weft__cache_request_resume(WEFT_CONTAINER_OF(at, struct cache_request, client_link), 0);
	WEFT_ASSERT(holder->stats.files == 0 && holder->stats.used_bytes == 0 && holder->stats.pinned_bytes == 0);
	WEFT_ASSERT(holder->plain_pin_count == 0);
	weft_work_cancel(holder->worker, &holder->wake);
	weft_timer_cancel(holder->worker, &holder->recall_timer);
	weft_timer_cancel(holder->worker, &holder->region_timer);
	weft_timer_cancel(holder->worker, &holder->retry_timer);
	weft_timer_cancel(holder->worker, &holder->join_timer);
	weft__name_table_fini(holder);
	WEFT_LIST_FOR_EACH(at, &holder->users)
		free(WEFT_CONTAINER_OF(at, struct cache_user, link));
	weft_hash_table_fini(&holder->blobs, NULL);
	weft_hash_table_fini(&holder->holds, NULL);
	weft__s3fifo_fini(&holder->fifo);
	weft__rendezvous_fini(&holder->rendezvous);
	free(holder);
}
