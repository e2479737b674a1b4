/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Fetches the pinned blobs whose files are damaged from other hosts, one at a time.
 */
#include "transfer/retrieval.h"

#include <stdlib.h>

#define RETRY_NS (4000 * TRANSFER_MS)

struct cache_repair {
	struct cache_retrieval retrieval;
	struct weft_timer timer; /* set from the end of the retrieval until the next may start */
};

static void on_timer(struct weft_timer *timer, void *user)
{
	struct weft_cache_cluster *cluster = user;

	(void)timer;
	if (!weft__holder_is_damaged(cluster->holder, &cluster->repair->retrieval.id))
		weft__pins_wake(cluster);
	free(cluster->repair);
	cluster->repair = NULL;
	weft__transfer_wake(cluster);
}

static void update(struct cache_retrieval *retrieval, int status)
{
	struct weft_cache_cluster *cluster = retrieval->cluster;
	bool is_damaged = weft__holder_is_damaged(cluster->holder, &retrieval->id);

	if (status == -WEFT_EAGAIN && is_damaged)
		return;
	weft__retrieval_close(retrieval);
	weft_timer_set(cluster->worker, &cluster->repair->timer,
		       weft_worker_now(cluster->worker) + (is_damaged ? RETRY_NS : 0));
}

void weft__repair_step(struct weft_cache_cluster *cluster)
{
	struct weft_blob_id id;
	uint32_t uid;

	if (cluster->repair || !cluster->holder || cluster->is_draining ||
	    !weft__holder_next_damaged(cluster->holder, &id, &uid))
		return;
	cluster->repair = malloc(sizeof *cluster->repair);
	if (!cluster->repair)
		return;
	cluster->repair->retrieval = (struct cache_retrieval){.id = id, .uid = uid, .update = update};
	weft_timer_init(&cluster->repair->timer, on_timer, cluster);
	weft__retrieval_open(cluster, &cluster->repair->retrieval);
}

void weft__repair_close(struct weft_cache_cluster *cluster)
{
	if (!cluster->repair)
		return;
	if (!weft_timer_is_set(&cluster->repair->timer))
		weft__retrieval_close(&cluster->repair->retrieval);
	weft_timer_cancel(cluster->worker, &cluster->repair->timer);
	free(cluster->repair);
	cluster->repair = NULL;
}
