/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The budget of the directory on disk. Pinned blobs stay, and the files of unpinned ones are evicted, oldest first.
 */
#include "holder/disk.h"

#include <inttypes.h>
#include <sys/param.h>
#include <weft_internal/disk_reserve.h>

void weft__disk_charge(struct cache_file *file, uint64_t size_bytes)
{
	struct cache_disk *disk = file->holder->disk;

	disk->unsaved_bytes += size_bytes - file->unsaved_bytes;
	file->user->unsaved_bytes += size_bytes - file->unsaved_bytes;
	file->unsaved_bytes = size_bytes;
	if (!size_bytes)
		weft_list_remove(&file->unsaved_link);
	else if (weft_list_empty(&file->unsaved_link))
		weft_list_push_back(&disk->unsaved, &file->unsaved_link);
}

/* A user gets the same fraction of the disk as of the memory. */
uint64_t weft__pin_quota(const struct weft_cache_holder *holder)
{
	const struct weft_cache_stats *stats = &holder->stats;
	double fraction = (double)stats->share_bytes / (double)stats->budget_bytes;

	if (!holder->disk)
		return stats->share_bytes;
	if (stats->share_bytes == stats->budget_bytes)
		return UINT64_MAX;
	return MAX(stats->share_bytes, (uint64_t)(fraction * (double)holder->disk->capacity_bytes));
}

/* Whether size_bytes would fit once freed_bytes of unsaved files have gone. */
static int check_space(const struct cache_disk *disk, const struct cache_user *user, uint64_t size_bytes,
		       uint64_t freed_bytes)
{
	const struct cache_ref *saving = disk->write.blob;
	uint64_t used_bytes = disk->file_bytes + disk->unsaved_bytes +
			      (saving && !saving->is_on_disk ? saving->size_bytes : 0);
	uint64_t quota_bytes = weft__pin_quota(disk->holder);

	if (user &&
	    user->pinned_bytes + user->unsaved_bytes - MIN(freed_bytes, user->unsaved_bytes) + size_bytes > quota_bytes)
		return weft_set_error(WEFT_EQUOTA, "user %u would exceed its share of %" PRIu64 " MiB of the directory",
				      user->uid, quota_bytes >> 20);
	if (disk->budget_bytes && used_bytes - freed_bytes + size_bytes > disk->budget_bytes)
		return weft_set_error(WEFT_ENOSPC, "the blobs exceed the directory's budget of %" PRIu64 " MiB",
				      disk->budget_bytes >> 20);
	if (size_bytes > freed_bytes && !disk_reserve_allows(disk->fd, size_bytes - freed_bytes, DISK_WRITER_CACHE))
		return weft_set_error(WEFT_ENOSPC, "%m for %" PRIu64 " bytes beside the reserve for Raft", size_bytes);
	return 0;
}

/* Of that user, or with NULL of any. */
static struct cache_blob *find_victim(const struct cache_disk *disk, const struct cache_task *task,
				      const struct cache_user *user)
{
	WEFT_LIST_FOR_EACH(at, &disk->unsaved) {
		const struct cache_file *file = WEFT_CONTAINER_OF(at, struct cache_file, unsaved_link);
		struct cache_blob *blob;

		if (!file->blob_count || (user && file->user != user))
			continue;
		blob = WEFT_CONTAINER_OF(file->blobs.next, struct cache_blob, file_link);
		if (!blob->pins && !weft__blob_is_busy(blob, task->started_at))
			return blob;
	}
	return NULL;
}

int weft__disk_make_room(struct cache_disk *disk, const struct cache_task *task, const struct cache_user *user,
			 uint64_t size_bytes)
{
	if (size_bytes > CACHE_BLOB_MAX_BYTES)
		return weft_set_error(WEFT_ENOSPC, "no blob can be that large");
	if (disk->load && !disk->is_closing)
		return -WEFT_EAGAIN;
	for (;;) {
		int rc = check_space(disk, user, size_bytes, 0);
		struct cache_blob *victim;

		/* Without a budget, idle unpinned blobs take at most half of the free space, because others need the disk too. */
		if (rc == 0 && (disk->budget_bytes || !disk->unsaved_bytes ||
				disk_reserve_allows(disk->fd, size_bytes + disk->unsaved_bytes, DISK_WRITER_CACHE)))
			return 0;
		if (!disk->is_closing &&
		    (disk->closing_count || MAX(disk->freed_at, disk->withdrawn_at) > disk->attempted_at ||
		     !weft_list_empty(&disk->holder->recalls)))
			return -WEFT_EAGAIN;
		if (rc < 0 && check_space(disk, user, size_bytes, disk->unsaved_bytes) < 0)
			return rc;
		victim = find_victim(disk, task, rc == -WEFT_EQUOTA ? user : NULL);
		if (!victim || (rc == 0 && !weft_list_empty(&victim->holds)))
			return rc;
		if (weft_list_empty(&victim->holds))
			weft__blob_remove(victim, true);
		else
			weft__blob_recall(victim, false);
	}
}
