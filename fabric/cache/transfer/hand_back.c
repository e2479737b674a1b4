/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Gives the plain pins that a stopping member has left here back to it when it runs again.
 */
#include "transfer/transfer.h"

#include <weft/hash.h>

#define WINDOW 64 /* pins at a time */
#define INTERVAL_NS (1000 * TRANSFER_MS)
#define NEXT_NS (20 * TRANSFER_MS)

static uint64_t tag_of(const struct weft_cache_cluster *cluster, const struct cache_keep *keep)
{
	const uint64_t key[2] = {keep->key ^ cluster->self, keep->uid};

	return weft_siphash(key, &keep->id, sizeof keep->id);
}

void weft__hand_back_on_timer(struct weft_timer *timer, void *user)
{
	struct weft_cache_cluster *cluster = user;
	unsigned int count = 0;

	if (!cluster->holder || cluster->is_draining)
		return;
	WEFT_LIST_FOR_EACH(at, weft__holder_keeps(cluster->holder)) {
		const struct cache_keep *keep = KEEP_OF(at);

		if (keep->kind != KEEP_FOR_HOST || weft__transfer_state(cluster, keep->key) != WEFT_OVERLAY_ALIVE)
			continue;
		if (weft__features_of(cluster, keep->key) == FEATURES_UNKNOWN)
			weft__features_ask(cluster, keep->key);
		else
			weft__transfer_send(cluster, keep->key,
					    &(struct weft__transfer_message){.type = TRANSFER_HAND_OVER,
									     .uid = keep->uid,
									     .tag = tag_of(cluster, keep),
									     .id = keep->id,
									     .member_count = 1,
									     .members = {keep->key}});
		if (++count == WINDOW)
			break;
	}
	if (count)
		weft_timer_set(cluster->worker, timer, weft_worker_now(cluster->worker) + INTERVAL_NS);
}

void weft__hand_back_wake(struct weft_cache_cluster *cluster)
{
	weft_timer_set(cluster->worker, &cluster->hand_back_timer, weft_worker_now(cluster->worker) + NEXT_NS);
}

void weft__hand_back_on_report(struct weft_cache_cluster *cluster, uint64_t from,
			       const struct weft__transfer_message *report)
{
	if (!cluster->holder || report->status)
		return;
	WEFT_LIST_FOR_EACH(at, weft__holder_keeps(cluster->holder)) {
		struct cache_keep *keep = KEEP_OF(at);

		if (keep->kind == KEEP_FOR_HOST && keep->key == from && tag_of(cluster, keep) == report->tag) {
			weft__holder_unkeep(cluster->holder, keep);
			weft__hand_back_wake(cluster);
		}
	}
}
