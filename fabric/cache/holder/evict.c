/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Makes room within the budget and a user's share, or explains who holds the memory.
 */
#include "holder/holder.h"

#include <inttypes.h>
#include <stdio.h>
#include <weft/problem.h>

#define CLIENTS_NAMED 3

struct demand {
	struct weft_cache_holder *holder;
	const struct cache_task *task;
	struct cache_user *user;
	uint64_t size_bytes;
	bool over_share; /* only this user's blobs help */
};

static double mebibytes(uint64_t bytes)
{
	return (double)bytes / (1 << 20);
}

static void describe_clients(const struct demand *demand, FILE *text)
{
	const struct cache_client *top[CLIENTS_NAMED] = {0};

	WEFT_LIST_FOR_EACH(at, &demand->holder->clients) {
		const struct cache_client *client = WEFT_CONTAINER_OF(at, struct cache_client, link);

		for (unsigned int i = 0; i < CLIENTS_NAMED && client && client->hold_count; i++) {
			const struct cache_client *displaced = top[i];

			if (!displaced || displaced->held_bytes < client->held_bytes) {
				top[i] = client;
				client = displaced;
			}
		}
	}
	for (unsigned int i = 0; i < CLIENTS_NAMED && top[i]; i++)
		fprintf(text, "; process %d of user %u maps %.1f MiB%s", top[i]->pid, top[i]->user->uid,
			mebibytes(top[i]->held_bytes), top[i]->unresponsive ? " and does not respond" : "");
}

static int full(const struct demand *demand)
{
	const struct weft_cache_holder *holder = demand->holder;
	const struct weft_cache_stats *stats = &holder->stats;
	char holders[WEFT_ERROR_BYTES] = "";
	FILE *text = fmemopen(holders, sizeof holders - 1, "w");

	if (text) {
		if (stats->files >= holder->files_max)
			fprintf(text, "; it has %" PRIu64 " files, the most that RLIMIT_NOFILE allows", stats->files);
		if (holder->blobs.count >= holder->blobs_max)
			fprintf(text, "; it has %zu blobs, the most that its budget allows", holder->blobs.count);
		if (stats->reserved_bytes)
			fprintf(text, "; %.1f MiB are being written", mebibytes(stats->reserved_bytes));
		describe_clients(demand, text);
		WEFT_LIST_FOR_EACH(at, &holder->users) {
			const struct cache_user *user = WEFT_CONTAINER_OF(at, struct cache_user, link);

			if (user->used_bytes && (!demand->over_share || user == demand->user))
				fprintf(text, "; user %u has %.1f MiB, %.1f MiB pinned", user->uid,
					mebibytes(user->used_bytes), mebibytes(user->pinned_bytes));
		}
		(void)fclose(text);
	}
	if (!demand->over_share)
		weft_problem_raise(WEFT_PROBLEM_WARNING, "cache", "memory", WEFT_PROBLEM_RECENT_NS,
				   "had no room for a blob: release or unpin some");
	return weft_set_error(demand->over_share ? WEFT_EQUOTA : WEFT_ENOSPC,
			      "no room for %.1f MiB in %s of %.1f MiB%s; release or unpin blobs, or raise the limit",
			      mebibytes(demand->size_bytes),
			      demand->over_share ? "this user's share of the cache" : "the cache's budget",
			      mebibytes(demand->over_share ? stats->share_bytes : stats->budget_bytes), holders);
}

static bool is_busy(const struct demand *demand, const struct cache_blob *blob)
{
	WEFT_LIST_FOR_EACH(at, &blob->holds) {
		const struct cache_hold *hold = WEFT_CONTAINER_OF(at, struct cache_hold, blob_link);

		if (!hold->client || hold->client->unresponsive || hold->busy_at > demand->task->started_at)
			return true;
	}
	return false;
}

static bool is_eligible(struct s3fifo_entry *entry, void *user)
{
	const struct cache_blob *blob = WEFT_CONTAINER_OF(entry, struct cache_blob, entry);
	const struct demand *demand = user;

	return !blob->pins && (!demand->over_share || blob->file->user == demand->user) && !is_busy(demand, blob);
}

static void recall(struct cache_blob *blob, bool stale)
{
	WEFT_LIST_FOR_EACH(at, &blob->holds) {
		struct cache_hold *hold = WEFT_CONTAINER_OF(at, struct cache_hold, blob_link);

		if (hold->client)
			weft__hold_recall(hold, stale);
	}
}

/* Compacts a sparse slab, or recalls its holds, whose end lists it again. */
static void reclaim_slab(const struct demand *demand, struct cache_file *slab)
{
	if (slab->refs == slab->blob_count) {
		weft__slab_compact(slab);
	} else if (slab->recalled_at < demand->task->started_at) {
		slab->recalled_at = ++demand->holder->clock;
		WEFT_LIST_FOR_EACH(at, &slab->blobs)
			recall(WEFT_CONTAINER_OF(at, struct cache_blob, file_link), true);
	}
}

/* Whether pins and reservations alone leave too little, so that evicting would be in vain. */
static bool is_hopeless(struct demand *demand)
{
	const struct weft_cache_stats *stats = &demand->holder->stats;

	demand->over_share = stats->share_bytes < stats->budget_bytes &&
			     demand->user->pinned_bytes + demand->size_bytes > stats->share_bytes;
	return demand->over_share ||
	       stats->pinned_bytes + stats->reserved_bytes + demand->size_bytes > stats->budget_bytes;
}

int weft__make_room(struct weft_cache_holder *holder, const struct cache_task *task, struct cache_user *user,
		    uint64_t size_bytes)
{
	struct demand demand = {holder, task, user, size_bytes, false};
	const struct weft_cache_stats *stats = &holder->stats;
	struct s3fifo_scan scans[2] = {{0}}; /* by over_share, which can only turn false */

	if (size_bytes > stats->budget_bytes)
		return weft_set_error(stats->share_bytes < stats->budget_bytes ? WEFT_EQUOTA : WEFT_ENOSPC,
				      "the blob is larger than the cache's whole budget of %.1f MiB; raise the budget",
				      mebibytes(stats->budget_bytes));
	if (is_hopeless(&demand))
		return full(&demand);
	for (;;) {
		bool over_budget = stats->used_bytes + size_bytes > stats->budget_bytes;
		struct s3fifo_entry *victim;
		struct cache_blob *blob;

		demand.over_share = stats->share_bytes < stats->budget_bytes &&
				    user->used_bytes + size_bytes > stats->share_bytes;
		if (!over_budget && !demand.over_share && (!size_bytes || stats->files < holder->files_max) &&
		    holder->blobs.count < holder->blobs_max)
			return 0;
		if (!weft_list_empty(&holder->recalls))
			return -WEFT_EAGAIN;
		if (!weft_list_empty(&holder->sparse_slabs)) {
			reclaim_slab(&demand, WEFT_CONTAINER_OF(weft_list_pop_front(&holder->sparse_slabs),
								struct cache_file, sparse_link));
			continue;
		}
		victim = weft__s3fifo_victim(&holder->fifo, &scans[demand.over_share], is_eligible, &demand);
		if (!victim)
			return full(&demand);
		blob = WEFT_CONTAINER_OF(victim, struct cache_blob, entry);
		if (weft_list_empty(&blob->holds))
			weft__blob_remove(blob, true);
		else
			recall(blob, false);
	}
}
