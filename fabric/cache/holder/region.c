/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Registers the parts of blobs that are being transferred with RDMA NICs, in the thread pool. A region never spans two blobs,
 * because a peer that is sent a chunk can read the whole region. It is closed soon after its last use, which ends that access and
 * unpins the pages.
 */
#include "holder/holder.h"

#include <sys/param.h>
#include <weft/log.h>

#define REGION_BYTES (CACHE_STEP_EXTENTS * CACHE_HUGE_BYTES) /* what a fetch allocates at a time */
#define IDLE_NS UINT64_C(100000000)

struct cache_region {
	struct pool_job job; /* opens or closes it, with a reference to the file */
	struct weft_list link, file_link;
	struct cache_file *file;
	struct weft_node *node;
	struct weft_region *region; /* NULL if the NIC has refused it */
	uint64_t offset, used_ns;
	unsigned int users;
	bool is_for_receiving, is_busy;
};

#define REGION_OF(pointer, field) WEFT_CONTAINER_OF(pointer, struct cache_region, field)

static void submit(struct cache_region *region, int (*step)(struct pool_job *job),
		   void (*done)(struct pool_job *job, int status))
{
	region->job = (struct pool_job){.step = step, .done = done};
	region->is_busy = true;
	region->file->refs++;
	weft__job_pool_submit(&region->file->holder->background, &region->job);
}

static void resume_transfers(const struct weft_cache_holder *holder)
{
	if (holder->remote)
		holder->remote->resume(holder->remote_user);
}

/* ---- closing ---- */

/* It is busy only with a loan that has outlasted the cluster's close. The node ends it then. */
static int close_step(struct pool_job *job)
{
	(void)weft_region_close(&REGION_OF(job, job)->region);
	return 0;
}

static void on_closed(struct pool_job *job, int status)
{
	struct cache_region *region = REGION_OF(job, job);
	struct cache_file *file = region->file;

	if (status < 0) /* the step has not run */
		close_step(job);
	weft_list_remove(&region->link);
	weft_list_remove(&region->file_link);
	free(region);
	resume_transfers(file->holder);
	if (file->on_unregistered && weft_list_empty(&file->regions))
		file->on_unregistered(file);
	weft__file_unref(file);
}

static void close_if_idle(struct cache_region *region)
{
	struct weft_cache_holder *holder = region->file->holder;
	uint64_t now_ns = weft_worker_now(holder->worker);

	if (region->users || region->is_busy)
		return;
	if (region->file->on_unregistered || now_ns >= region->used_ns + IDLE_NS)
		submit(region, close_step, on_closed);
	else if (!weft_timer_is_set(&holder->region_timer))
		weft_timer_set(holder->worker, &holder->region_timer, now_ns + IDLE_NS);
}

void weft__regions_expire(struct weft_timer *timer, void *holder)
{
	(void)timer;
	WEFT_LIST_FOR_EACH(at, &((struct weft_cache_holder *)holder)->regions)
		close_if_idle(REGION_OF(at, link));
}

void weft__regions_drain(struct cache_file *file, void (*done)(struct cache_file *file))
{
	file->on_unregistered = done;
	if (weft_list_empty(&file->regions))
		done(file);
	else
		WEFT_LIST_FOR_EACH(at, &file->regions)
			close_if_idle(REGION_OF(at, file_link));
}

void weft__regions_detach(struct cache_file *file)
{
	WEFT_LIST_FOR_EACH(at, &file->regions)
		weft_list_remove(&REGION_OF(at, file_link)->link);
}

void weft__regions_free(struct cache_file *file)
{
	WEFT_LIST_FOR_EACH(at, &file->regions) {
		close_step(&REGION_OF(at, file_link)->job);
		free(REGION_OF(at, file_link));
	}
}

/* ---- opening ---- */

static int open_step(struct pool_job *job)
{
	struct cache_region *region = REGION_OF(job, job);
	const struct cache_file *file = region->file;

	return weft_region_open(region->node, (region->is_for_receiving ? file->writable : file->data) + region->offset,
				MIN(file->size_bytes - region->offset, REGION_BYTES),
				region->is_for_receiving ? WEFT_REGION_RECEIVE : WEFT_REGION_SEND_READ_ONLY,
				&region->region);
}

static void on_opened(struct pool_job *job, int status)
{
	struct cache_region *region = REGION_OF(job, job);
	struct cache_file *file = region->file;
	bool *has_warned = &file->holder->has_warned_of_copies[region->is_for_receiving];

	if (status < 0 && status != -WEFT_ECANCELED && !*has_warned) {
		*has_warned = true;
		weft_log(WEFT_LOG_WARN, "cache", "chunks that are %s are copied once: %s",
			 region->is_for_receiving ? "received" : "sent", weft_last_error());
	}
	region->is_busy = false;
	region->used_ns = weft_worker_now(file->holder->worker);
	close_if_idle(region);
	resume_transfers(file->holder);
	weft__file_unref(file);
}

int weft__region_acquire(struct weft_node *node, const struct cache_ref *blob, uint64_t index, bool is_for_receiving,
			 struct cache_region **out)
{
	uint64_t offset = index * WEFT_BLOB_CHUNK_BYTES / REGION_BYTES * REGION_BYTES;
	struct cache_file *file = blob->file;
	struct cache_region *region;

	*out = NULL;
	if (!node || blob->is_on_disk ||
	    cache_chunk_bytes(blob->size_bytes, index) <= CACHE_SMALL_BYTES) /* so never a slab */
		return 0;
	if (file->on_unregistered)
		return -WEFT_EAGAIN;
	WEFT_LIST_FOR_EACH(at, &file->regions) {
		region = REGION_OF(at, file_link);
		if (region->offset != offset || region->is_for_receiving != is_for_receiving)
			continue;
		if (region->is_busy)
			return -WEFT_EAGAIN;
		if (!region->region)
			return 0;
		region->users++;
		*out = region;
		return 0;
	}
	region = malloc(sizeof *region);
	if (!region)
		return 0;
	*region = (struct cache_region){.file = file,
					.node = node,
					.offset = offset,
					.is_for_receiving = is_for_receiving};
	weft_list_push_back(&file->holder->regions, &region->link);
	weft_list_push_back(&file->regions, &region->file_link);
	submit(region, open_step, on_opened);
	return -WEFT_EAGAIN;
}

struct weft_region *weft__region_handle(const struct cache_region *region)
{
	return region ? region->region : NULL;
}

void weft__region_release(struct cache_region **region)
{
	if (!*region)
		return;
	(*region)->users--;
	(*region)->used_ns = weft_worker_now((*region)->file->holder->worker);
	close_if_idle(*region);
	*region = NULL;
}
