/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Makes room within the budget and a user's share, or explains who holds the memory.
 */
#include "holder/disk.h"

#include <inttypes.h>
#include <stdio.h>
#include <sys/param.h>
#include <weft/problem.h>

#define CLIENTS_NAMED 3
#define FULL_NS UINT64_C(5000000000)

struct demand {
	struct weft_cache_holder *holder;
	const struct cache_task *task;
	struct cache_user *user;
	uint64_t size_bytes;
	uint64_t reserve_bytes; /* to leave of the budget */
	bool over_share;        /* only this user's blobs help */
	uint64_t busy_since;    /* holds that were busy after this time of the logical clock are not recalled */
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
	return weft_set_error(demand->over_share ? WEFT_EQUOTA : WEFT_ENOSPC,
			      "no room for %.1f MiB in %s of %.1f MiB%s; release or unpin blobs, or raise the limit",
			      mebibytes(demand->size_bytes),
			      demand->over_share ? "this user's share of the cache" : "the cache's budget",
			      mebibytes(demand->over_share ? stats->share_bytes : stats->budget_bytes), holders);
}

bool weft__blob_is_busy(const struct cache_blob *blob, uint64_t since)
{
	WEFT_LIST_FOR_EACH(at, &blob->holds) {
		const struct cache_hold *hold = WEFT_CONTAINER_OF(at, struct cache_hold, blob_link);

		if (!hold->client || hold->client->unresponsive || hold->busy_at > since)
			return true;
	}
	return false;
}

/* A disk file takes no memory, and a saved blob that leaves memory still counts as a blob. */
static bool would_help(const struct weft_cache_holder *holder, const struct cache_blob *blob)
{
	if (holder->blobs.count >= holder->blobs_max)
		return !blob->pins;
	if (blob->file->is_on_disk)
		return !blob->pins && blob->file->fd >= 0 && holder->stats.files >= holder->files_max;
	return !blob->pins || weft__blob_can_unload(blob);
}

static bool is_eligible(struct s3fifo_entry *entry, void *user)
{
	const struct cache_blob *blob = WEFT_CONTAINER_OF(entry, struct cache_blob, entry);
	const struct demand *demand = user;

	return !blob->resident_pins && would_help(demand->holder, blob) &&
	       (!demand->over_share || blob->file->user == demand->user) &&
	       !weft__blob_is_busy(blob, demand->busy_since);
}

void weft__blob_recall(struct cache_blob *blob, bool stale)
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
			weft__blob_recall(WEFT_CONTAINER_OF(at, struct cache_blob, file_link), true);
	}
}

uint64_t weft__pinned_memory(const struct weft_cache_holder *holder)
{
	uint64_t size_bytes = holder->resident_bytes;

	if (!holder->disk)
		return holder->stats.pinned_bytes;
	WEFT_LIST_FOR_EACH(at, &holder->disk->failed) {
		const struct cache_blob *blob = WEFT_CONTAINER_OF(at, struct cache_blob, disk_link);

		if (blob->pins && !blob->resident_pins && !blob->file->is_on_disk)
			size_bytes += blob->size_bytes;
	}
	return size_bytes;
}

/* Whether pins and reservations alone leave too little, so that evicting would be in vain. */
static bool is_hopeless(struct demand *demand)
{
	const struct weft_cache_stats *stats = &demand->holder->stats;
	uint64_t own_bytes = demand->holder->disk ? 0 : demand->user->pinned_bytes;

	demand->over_share = stats->share_bytes < stats->budget_bytes &&
			     own_bytes + demand->size_bytes > stats->share_bytes;
	return demand->over_share || weft__pinned_memory(demand->holder) + stats->reserved_bytes + demand->size_bytes +
						     demand->reserve_bytes >
					     stats->budget_bytes;
}

static int evict(struct weft_cache_holder *holder, const struct cache_task *task, struct cache_user *user,
		 uint64_t size_bytes, uint64_t reserve_bytes, uint64_t busy_since)
{
	struct demand demand = {holder, task, user, size_bytes, reserve_bytes, false, busy_since};
	const struct weft_cache_stats *stats = &holder->stats;
	struct s3fifo_scan scans[2] = {{0}}; /* by over_share, which can only turn false */

	if (holder->disk && stats->files >= holder->files_max)
		weft__disk_files_close_idle(holder->disk, 0);
	if (size_bytes > stats->budget_bytes)
		return weft_set_error(stats->share_bytes < stats->budget_bytes ? WEFT_EQUOTA : WEFT_ENOSPC,
				      "the blob is larger than the cache's whole budget of %.1f MiB; raise the budget",
				      mebibytes(stats->budget_bytes));
	if (is_hopeless(&demand))
		return full(&demand);
	for (;;) {
		bool over_budget = stats->used_bytes + size_bytes + reserve_bytes > stats->budget_bytes;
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
		weft__blob_check_unwatched(blob);
		if (!weft_list_empty(&blob->holds))
			weft__blob_recall(blob, false);
		else if (!blob->pins)
			weft__blob_remove(blob, true);
		else if (weft__blob_can_unload(blob) && weft__blob_unload(blob) < 0)
			return -WEFT_ENOMEM;
	}
}

static int report(const struct weft_cache_holder *holder, uint64_t size_bytes, int rc)
{
	if (rc == -WEFT_ENOSPC && size_bytes <= holder->stats.budget_bytes)
		weft_problem_raise(WEFT_PROBLEM_WARNING, "cache", "memory", WEFT_PROBLEM_RECENT_NS,
				   "had no room for a blob: release or unpin some");
	return rc;
}

int weft__make_room(struct weft_cache_holder *holder, const struct cache_task *task, struct cache_user *user,
		    uint64_t size_bytes)
{
	return report(holder, size_bytes, evict(holder, task, user, size_bytes, 0, task->started_at));
}

/* Each part of a large directory would otherwise recall all the parts before it. */
static int try_evict(struct weft_cache_holder *holder, const struct cache_task *task, struct cache_user *user,
		     uint64_t size_bytes, uint64_t reserve_bytes)
{
	uint64_t now_ns = weft_worker_now(holder->worker);
	bool was_full = now_ns < holder->full_until_ns && holder->full_at < task->started_at;
	int rc = evict(holder, task, user, size_bytes, reserve_bytes, was_full ? holder->full_at : task->started_at);

	if (!was_full && (rc == -WEFT_ENOSPC || rc == -WEFT_EQUOTA)) {
		holder->full_at = task->started_at;
		holder->full_until_ns = now_ns + FULL_NS;
	}
	return rc;
}

/* Buffers are needed only if some blob will be left on disk. Blobs that all fit in memory may take the whole budget. */
static uint64_t reserve_for_loads(const struct weft_cache_holder *holder)
{
	const struct weft_cache_stats *stats = &holder->stats;
	uint64_t disk_bytes = MAX(holder->disk_only_bytes, holder->disk->unsaved_bytes);

	return (disk_bytes || stats->pinned_bytes) && stats->used_bytes + disk_bytes > stats->budget_bytes
		       ? weft__disk_buffer_reserve(holder)
		       : 0;
}

int weft__try_make_room(struct weft_cache_holder *holder, const struct cache_task *task, struct cache_user *user,
			uint64_t size_bytes)
{
	return try_evict(holder, task, user, size_bytes, reserve_for_loads(holder));
}

bool weft__has_room(const struct weft_cache_holder *holder, const struct cache_user *user, uint64_t size_bytes)
{
	return holder->stats.used_bytes + size_bytes + reserve_for_loads(holder) <= holder->stats.budget_bytes &&
	       user->used_bytes + size_bytes <= holder->stats.share_bytes;
}

/* The blob goes to disk even if blobs in use leave no room for its buffers. */
static int make_room_on_disk(struct weft_cache_holder *holder, const struct cache_task *task, struct cache_user *user,
			     uint64_t size_bytes)
{
	int rc = weft__disk_make_room(holder->disk, task, user, size_bytes);

	if (rc == 0 && try_evict(holder, task, user, 0, weft__disk_buffer_reserve(holder)) == -WEFT_EAGAIN)
		return -WEFT_EAGAIN;
	return rc;
}

/*
 * A new blob that fits in memory goes there even if it leaves no room for buffers, because the disk may refuse it. Only the parts of a
 * directory that exceeds the budget must leave that room, because they cannot be evicted while the rest arrives.
 */
int weft__make_room_anywhere(struct weft_cache_holder *holder, const struct cache_task *task, struct cache_user *user,
			     uint64_t size_bytes, uint64_t disk_bytes, bool overflows)
{
	char reason[WEFT_ERROR_BYTES];
	bool can_use_disk = holder->disk && holder->disk->has_tmpfile;
	uint64_t reserve_bytes = can_use_disk && overflows ? weft__disk_buffer_reserve(holder) : 0;
	int rc = can_use_disk ? try_evict(holder, task, user, size_bytes, reserve_bytes) : -WEFT_ENOSPC;

	if (rc != -WEFT_ENOSPC && rc != -WEFT_EQUOTA)
		return rc;
	if (!can_use_disk || holder->stats.files >= holder->files_max || holder->blobs.count >= holder->blobs_max)
		return weft__make_room(holder, task, user, size_bytes);
	rc = make_room_on_disk(holder, task, user, disk_bytes);
	if (rc == 0 || rc == -WEFT_EAGAIN)
		return rc ?: CACHE_ON_DISK;
	snprintf(reason, sizeof reason, "%s", weft_last_error());
	rc = weft__make_room(holder, task, user, size_bytes);
	return rc == 0 || rc == -WEFT_EAGAIN ? rc : weft_set_error(-rc, "%s; on disk: %s", weft_last_error(), reason);
}
