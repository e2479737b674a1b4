/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Fetches the pinned blobs whose files are damaged or missing from other hosts, one at a time.
 */
#include "transfer/retrieval.h"

#include <stdlib.h>

#define RETRY_NS (4000 * TRANSFER_MS)

struct cache_repair {
	struct cache_retrieval retrieval;
	struct weft_timer timer; /* set from the end of the retrieval until the next may start */
};

/* Only a lost pin needs its parts: each part of a directory that is still pinned is repaired on its own. */
static bool is_needed(const struct cache_retrieval *retrieval)
{
	struct weft_cache_holder *holder = retrieval->cluster->holder;

	return retrieval->with_parts ? weft__holder_has_lost_pin(holder, &retrieval->id, retrieval->uid)
				     : weft__holder_is_damaged(holder, &retrieval->id);
}

static void on_timer(struct weft_timer *timer, void *user)
{
	struct weft_cache_cluster *cluster = user;

	(void)timer;
	if (!is_needed(&cluster->repair->retrieval))
		weft__pins_wake(cluster);
	free(cluster->repair);
	cluster->repair = NULL;
	weft__transfer_wake(cluster);
}

static void update(struct cache_retrieval *retrieval, int status)
{
	struct weft_cache_cluster *cluster = retrieval->cluster;
	bool pauses;

	if (status == -WEFT_EAGAIN && is_needed(retrieval))
		return;
	if (status == 0 && retrieval->with_parts && is_needed(retrieval))
		(void)weft__holder_restore_lost_pin(cluster->holder, &retrieval->id, retrieval->uid);
	pauses = is_needed(retrieval) && !weft__holder_has_untried_lost_pin(cluster->holder);
	weft__retrieval_close(retrieval);
	weft_timer_set(cluster->worker, &cluster->repair->timer,
		       weft_worker_now(cluster->worker) + (pauses ? RETRY_NS : 0));
}

/* Damaged blobs and lost pins take turns, because some of either may be on no host. */
static bool choose(struct weft_cache_cluster *cluster, struct weft_blob_id *id, uint32_t *uid)
{
	for (int attempt = 0; attempt < 2; attempt++) {
		cluster->repairs_lost_pin = !cluster->repairs_lost_pin;
		if ((cluster->repairs_lost_pin ? weft__holder_next_lost_pin
					       : weft__holder_next_damaged)(cluster->holder, id, uid))
			return true;
	}
	return false;
}

void weft__repair_step(struct weft_cache_cluster *cluster)
{
	struct weft_blob_id id;
	uint32_t uid;

	if (cluster->repair || !cluster->holder || cluster->is_draining || !choose(cluster, &id, &uid))
		return;
	cluster->repair = malloc(sizeof *cluster->repair);
	if (!cluster->repair)
		return;
	cluster->repair->retrieval = (struct cache_retrieval){.id = id,
							      .uid = uid,
							      .with_parts = cluster->repairs_lost_pin,
							      .update = update};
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
