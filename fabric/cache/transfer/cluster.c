/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Connects the parts of the transfer code to the holder, the overlay and the channels.
 */
#include "transfer/fetch.h"
#include "transfer/pins.h"
#include "transfer/stream.h"

#include <stdio.h>
#include <stdlib.h>
#include <weft/hash.h>
#include <weft/opts.h>

#define TICK_NS (100 * TRANSFER_MS)

/* ---- steps ---- */

void weft__transfer_wake(struct weft_cache_cluster *cluster)
{
	weft_work_post(cluster->worker, &cluster->step, 1);
}

void weft__transfer_call(const struct weft_cache_cluster *cluster, struct weft_worker *worker, int (*fn)(void *),
			 void *argument)
{
	(void)(worker == cluster->worker ? fn(argument) : weft_work_call(worker, fn, argument));
}

static void step(struct weft_work_item *item, unsigned int events)
{
	struct weft_cache_cluster *cluster = WEFT_CONTAINER_OF(item, struct weft_cache_cluster, step);

	(void)events;
	if (cluster->is_loading && !weft__holder_is_loading(cluster->holder, NULL, 0)) {
		cluster->is_loading = false;
		weft__release_review(cluster);
		weft__pins_wake(cluster);
		weft__hand_back_wake(cluster);
	}
	weft__backlog_flush(cluster);
	weft__peers_step(cluster);
	weft__search_step(cluster);
	weft__repair_step(cluster);
	weft__retrieval_step(cluster); /* first: an ended fetch protects its blob until it is dropped */
	weft__fetch_step(cluster);
	weft__cache_broadcast_step(cluster);
	weft__census_step(cluster);
	weft__serve_step(cluster); /* after all who send: relayed fragments fill the overlay's window */
	weft__sharing_step(cluster);
	if (!weft_timer_is_set(&cluster->tick) &&
	    (cluster->search_count || cluster->fetch_count || cluster->queued_count || cluster->backlog_count ||
	     !weft_list_empty(&cluster->peers) || !weft_list_empty(&cluster->retrievals) ||
	     !weft_list_empty(&cluster->broadcasts) || !weft_list_empty(&cluster->groups) ||
	     !weft_list_empty(&cluster->censuses)))
		weft_timer_set(cluster->worker, &cluster->tick, weft_worker_now(cluster->worker) + TICK_NS);
}

static void on_tick(struct weft_timer *timer, void *user)
{
	(void)timer;
	weft__transfer_wake(user);
}

/* ---- the overlay ---- */

uint64_t weft__transfer_unique(struct weft_cache_cluster *cluster)
{
	return weft_hash_u64(++cluster->unique) | 1;
}

struct member_filter {
	struct weft__member_list *list;
	const struct weft_cache_cluster *cluster;
	uint64_t except;
	enum weft__member_kind kind;
};

static void clear_if_found(const struct weft_mesh_host *host, void *id)
{
	if (host->id == *(uint64_t *)id)
		*(uint64_t *)id = 0;
}

/* A member that has been removed from the roster will not return. */
static bool may_return(const struct weft_cache_cluster *cluster, uint64_t member)
{
	if (!weft__absence_of(cluster, member))
		return false;
	weft_mesh_roster(cluster->mesh, clear_if_found, &member);
	return !member;
}

static void list_member(const struct weft_overlay_member *member, void *user)
{
	const struct member_filter *filter = user;
	struct weft__member_list *list = filter->list;

	if (weft__transfer_is_running(member))
		list->running_count++;
	else if (filter->kind != MEMBERS_NOT_GONE || !may_return(filter->cluster, member->id))
		return;
	if (member->id == filter->cluster->self || member->id == filter->except ||
	    (filter->kind == MEMBERS_NEIGHBOURS && !member->is_neighbour))
		return;
	if (list->ids)
		list->ids[list->count] = member->id;
	list->count++;
}

static void list_host(const struct weft_mesh_host *host, void *user)
{
	const struct member_filter *filter = user;
	struct weft__member_list *list = filter->list;

	list->running_count += host->state == WEFT_MESH_REACHABLE;
	if (host->id == filter->cluster->self || host->id == filter->except)
		return;
	if (list->ids)
		list->ids[list->count] = host->id;
	list->count++;
}

static void list_members(struct member_filter *filter)
{
	if (filter->kind == MEMBERS_ROSTER)
		weft_mesh_roster(filter->cluster->mesh, list_host, filter);
	else
		weft_mesh_members(filter->cluster->mesh, list_member, filter);
}

bool weft__transfer_members(const struct weft_cache_cluster *cluster, enum weft__member_kind kind, uint64_t except,
			    struct weft__member_list *out)
{
	struct member_filter filter = {out, cluster, except, kind};

	*out = (struct weft__member_list){0};
	list_members(&filter);
	*out = (struct weft__member_list){.ids = calloc(out->count + 1, sizeof *out->ids)};
	if (out->ids)
		list_members(&filter);
	return out->ids != NULL;
}

static void count_host(const struct weft_mesh_host *host, void *count)
{
	(void)host;
	++*(size_t *)count;
}

size_t weft__transfer_host_count(const struct weft_cache_cluster *cluster)
{
	size_t count = 0;

	weft_mesh_roster(cluster->mesh, count_host, &count);
	return count;
}

static void copy_name(const struct weft_overlay_member *member, void *name)
{
	snprintf(name, WEFT_NAME_MAX + 1, "%s", member->name);
}

struct host_name {
	uint64_t id;
	char *name;
};

static void copy_host_name(const struct weft_mesh_host *host, void *user)
{
	const struct host_name *wanted = user;

	if (host->id == wanted->id)
		snprintf(wanted->name, WEFT_NAME_MAX + 1, "%s", host->name);
}

char *weft__transfer_name(const struct weft_cache_cluster *cluster, uint64_t member, char name[WEFT_NAME_MAX + 1])
{
	memcpy(name, "?", 2);
	if (!weft_mesh_find(cluster->mesh, member, copy_name, name))
		weft_mesh_roster(cluster->mesh, copy_host_name, &(struct host_name){member, name});
	return name;
}

static void copy_state(const struct weft_overlay_member *member, void *state)
{
	*(enum weft_overlay_state *)state = member->state;
}

enum weft_overlay_state weft__transfer_state(const struct weft_cache_cluster *cluster, uint64_t member)
{
	enum weft_overlay_state state = WEFT_OVERLAY_LEFT;

	weft_mesh_find(cluster->mesh, member, copy_state, &state);
	return state;
}

static void note_member(const struct weft_overlay_member *member, void *user)
{
	struct weft_cache_cluster *cluster = user;

	weft__absence_update(cluster, member);
	weft__hand_back_wake(cluster);
	weft__records_wake(cluster);
	if (cluster->holder && member->id != cluster->self && weft__transfer_is_running(member))
		weft__holder_joined(cluster->holder);
}

static void on_member(const struct weft_overlay_member *member, void *user)
{
	struct weft_cache_cluster *cluster = user;

	note_member(member, cluster);
	if (weft__transfer_is_running(member) && member->reason != WEFT_OVERLAY_RESTARTED)
		return;
	if (member->state != WEFT_OVERLAY_LEFT) /* one that leaves closes its links itself */
		weft__peers_abort(cluster, member->id);
	weft__peers_lost(cluster, member->id, -WEFT_EPEERRESET);
	weft__search_member_lost(cluster, member->id);
	weft__features_forget(cluster, member->id);
	if (member->reason == WEFT_OVERLAY_RESTARTED)
		weft__cache_broadcast_member_restarted(cluster, member->id);
	weft__transfer_wake(cluster);
}

static void resume(void *cluster)
{
	weft__transfer_wake(cluster);
}

static void on_writable(void *user)
{
	struct weft_cache_cluster *cluster = user;

	if (cluster->queued_count || cluster->backlog_count)
		weft__transfer_wake(cluster);
}

static void on_undelivered(uint64_t member, uint64_t count, void *user)
{
	(void)count;
	weft__search_member_lost(user, member);
	weft__transfer_wake(user);
}

static void cancel(void *cluster, struct cache_remote_request *request)
{
	if (request->type == CACHE_BROADCAST)
		weft__cache_broadcast_cancel(request);
	else if (request->type == CACHE_REMOVE)
		weft__removal_cancel(request);
	else if (request->type == CACHE_COPIES)
		weft__census_cancel(request->user);
	else
		weft__cache_get_cancel(request);
	weft__transfer_wake(cluster);
}

/* ---- life cycle ---- */

static int open_channels(struct weft_cache_cluster *cluster, struct weft_node *node)
{
	int rc = weft__stream_open_channels(cluster, node);

	if (rc < 0)
		return rc;
	weft_channel_handle(cluster->channels[TRANSFER_CONTROL], weft__dispatch_control, cluster);
	weft_channel_place(cluster->channels[TRANSFER_DATA], weft__receive_place, cluster->arrivals);
	return 0;
}

static int do_nothing(void *argument)
{
	(void)argument;
	return 0;
}

static void close_channels(struct weft_cache_cluster *cluster)
{
	for (unsigned int i = 0; i < TRANSFER_CHANNELS; i++)
		weft_channel_close(&cluster->channels[i]);
	for (unsigned int i = 0; i < cluster->data_worker_count; i++) /* each closes its part on its own thread */
		weft__transfer_call(cluster, cluster->data_workers[i], do_nothing, NULL);
}

static bool listens_on_rdma(const struct weft_node *node)
{
	char address[256];

	for (unsigned int i = 0; weft_node_address(node, i, address, sizeof address) == 0; i++)
		if (transfer_is_rdma(address))
			return true;
	return false;
}

static int take_opts(struct weft_cache_cluster *cluster, struct weft_node *node,
		     const struct weft_cache_cluster_opts *given)
{
	struct weft_cache_cluster_opts opts;
	int rc = WEFT_OPTS_TAKE(weft_cache_cluster_opts, &opts, given);

	if (rc < 0)
		return rc;
	if (opts.data_worker_count > WEFT_CACHE_DATA_WORKERS_MAX)
		return weft_set_error(WEFT_EINVAL, "the cache takes %d data workers at most, not %u",
				      WEFT_CACHE_DATA_WORKERS_MAX, opts.data_worker_count);
	for (unsigned int i = 0; i < opts.data_worker_count; i++) {
		if (!opts.data_workers || !opts.data_workers[i] || opts.data_workers[i] == cluster->worker)
			return weft_set_error(WEFT_EINVAL, "data worker %u is missing, or is the mesh's worker", i);
		cluster->data_workers[i] = opts.data_workers[i];
	}
	if (!opts.data_worker_count)
		cluster->data_workers[0] = cluster->worker;
	cluster->data_worker_count = opts.data_worker_count ?: 1;
	cluster->write_removal = opts.write_removal;
	cluster->check_removals = opts.check_removals;
	cluster->has_unreachable_blobs = !cluster->holder && opts.has_saved_blobs;
	cluster->removals_user = opts.user;
	cluster->send_node = opts.registers_chunks ? node : cluster->rdma_node;
	return 0;
}

static void init_parts(struct weft_cache_cluster *cluster)
{
	struct weft_list *lists[] = {&cluster->peers,    &cluster->searches,   &cluster->fetches, &cluster->broadcasts,
				     &cluster->absences, &cluster->retrievals, &cluster->pushes,  &cluster->pins,
				     &cluster->groups,   &cluster->queued,     &cluster->sending, &cluster->backlog,
				     &cluster->features, &cluster->censuses,   &cluster->removals};

	for (size_t i = 0; i < sizeof lists / sizeof(struct weft_list *); i++)
		weft_list_init(lists[i]);
	weft_timer_init(&cluster->tick, on_tick, cluster);
	weft_timer_init(&cluster->records_timer, weft__records_on_timer, cluster);
	weft_timer_init(&cluster->check_timer, weft__records_on_check_timer, cluster);
	weft_timer_init(&cluster->hand_back_timer, weft__hand_back_on_timer, cluster);
}

void weft_cache_cluster_opts_init(struct weft_cache_cluster_opts *opts, size_t size)
{
	static const struct weft_cache_cluster_opts defaults;

	weft_opts_fill(opts, size, &defaults, sizeof defaults);
}

int weft_cache_cluster_open(struct weft_node *node, struct weft_worker *worker, const char *worker_name,
			    struct weft_mesh *mesh, struct weft_cache_holder *holder, struct weft_cache_cluster **out)
{
	return weft_cache_cluster_open_with(node, worker, worker_name, mesh, holder, NULL, out);
}

int weft_cache_cluster_open_with(struct weft_node *node, struct weft_worker *worker, const char *worker_name,
				 struct weft_mesh *mesh, struct weft_cache_holder *holder,
				 const struct weft_cache_cluster_opts *opts, struct weft_cache_cluster **out)
{
	static const struct cache_remote_ops ops = {.fetch = weft__cache_get_start,
						    .broadcast = weft__cache_broadcast_start,
						    .remove = weft__removal_start,
						    .count_copies = weft__census_request,
						    .count_older = weft__features_count_older,
						    .check_removals = weft__records_schedule_check,
						    .cancel = cancel,
						    .resume = resume};
	struct weft_mesh_service service = {.size = sizeof service,
					    .on_message = weft__dispatch_overlay,
					    .on_member = on_member,
					    .on_writable = on_writable,
					    .on_undelivered = on_undelivered};
	struct weft_cache_cluster *cluster;
	int rc;

	if ((holder && weft__holder_worker(holder) != worker) || (worker_name && strlen(worker_name) > WEFT_NAME_MAX))
		return weft_set_error(WEFT_EINVAL,
				      "the holder must run on the mesh's worker, whose name has %d bytes at most",
				      WEFT_NAME_MAX);
	cluster = service.user = malloc(sizeof *cluster);
	if (!cluster)
		return weft_set_error(WEFT_ENOMEM, "no memory for the cache's transfers");
	*cluster = (struct weft_cache_cluster){.worker = worker,
					       .rdma_node = listens_on_rdma(node) ? node : NULL,
					       .mesh = mesh,
					       .holder = holder,
					       .is_loading = holder && weft__holder_is_loading(holder, NULL, 0),
					       .self = weft_overlay_id(weft_node_name(node)),
					       .unique = weft_node_incarnation(node) + weft_worker_now(worker),
					       .step.run = step};
	snprintf(cluster->worker_name, sizeof cluster->worker_name, "%s", worker_name ?: "");
	init_parts(cluster);
	rc = take_opts(cluster, node, opts) ?: weft__receive_open(cluster) ?: open_channels(cluster, node)
		?: weft_mesh_serve(mesh, WEFT_CACHE_MESH_SERVICE, &service);
	if (rc < 0) {
		close_channels(cluster);
		weft__receive_close(cluster);
		free(cluster);
		return rc;
	}
	if (holder) {
		if (cluster->check_removals)
			weft__holder_require_removals(holder);
		weft__holder_set_remote(holder, &ops, cluster);
		weft__holder_transfer_stats(holder)->data_worker_count = cluster->data_worker_count;
	}
	weft_mesh_members(mesh, note_member, cluster);
	*out = cluster;
	return 0;
}

void weft_cache_cluster_close(struct weft_cache_cluster **handle)
{
	struct weft_cache_cluster *cluster = *handle;

	if (!cluster)
		return;
	weft__peers_close(cluster);
	weft__receive_stop(cluster);
	close_channels(cluster);
	weft__serve_close(cluster);
	weft__sharing_close(cluster);
	weft__receive_close(cluster);
	weft__cache_broadcast_close(cluster);
	weft__removal_close(cluster);
	weft__pins_close(cluster);
	weft__census_close(cluster);
	weft__audit_close(cluster);
	weft__repair_close(cluster);
	weft__retrieval_abort_all(cluster);
	weft__fetch_close(cluster);
	weft__search_close(cluster);
	weft__hand_over_close(cluster);
	weft__absence_close(cluster);
	weft__features_close(cluster);
	weft__backlog_close(cluster);
	weft_mesh_serve(cluster->mesh, WEFT_CACHE_MESH_SERVICE, NULL);
	if (cluster->holder)
		weft__holder_set_remote(cluster->holder, NULL, NULL);
	weft_timer_cancel(cluster->worker, &cluster->tick);
	weft_timer_cancel(cluster->worker, &cluster->records_timer);
	weft_timer_cancel(cluster->worker, &cluster->check_timer);
	weft_timer_cancel(cluster->worker, &cluster->hand_back_timer);
	weft_work_cancel(cluster->worker, &cluster->step);
	free(cluster->records);
	free(cluster);
	*handle = NULL;
}
