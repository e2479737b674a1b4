/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Pins that keep a blob, with its parts, in memory although it is saved on disk.
 */
#include "holder/disk.h"

#include <inttypes.h>

static int add_pin(struct cache_blob *blob, void *total_bytes)
{
	*(uint64_t *)total_bytes += blob->size_bytes;
	blob->file->holder->resident_bytes += blob->resident_pins++ || blob->file->is_on_disk ? 0 : blob->size_bytes;
	return 0;
}

static int remove_pin(struct cache_blob *blob, void *user)
{
	(void)user;
	WEFT_ASSERT(blob->resident_pins);
	blob->file->holder->resident_bytes -= --blob->resident_pins || blob->file->is_on_disk ? 0 : blob->size_bytes;
	return 0;
}

int weft__resident_set(struct cache_blob *blob, struct cache_owner *owner, bool is_resident)
{
	uint64_t share_bytes = blob->file->holder->stats.share_bytes, size_bytes = 0;

	if (owner->is_resident == is_resident)
		return 0;
	weft__blob_visit(blob, is_resident ? add_pin : remove_pin, &size_bytes);
	if (is_resident && owner->user->resident_bytes + size_bytes > share_bytes) {
		weft__blob_visit(blob, remove_pin, NULL);
		return weft_set_error(WEFT_EQUOTA,
				      "no room to keep %" PRIu64 " MiB in memory: user %u has pinned %" PRIu64
				      " MiB of its share of %" PRIu64 " MiB there",
				      size_bytes >> 20, owner->user->uid, owner->user->resident_bytes >> 20,
				      share_bytes >> 20);
	}
	owner->user->resident_bytes += size_bytes - owner->resident_bytes;
	owner->resident_bytes = size_bytes;
	owner->is_resident = is_resident;
	weft__disk_changed(blob, false);
	return 0;
}

static int load(struct cache_blob *blob, void *user)
{
	const struct cache_task *task = user;

	if (!blob->file->is_on_disk)
		return 0;
	if (blob->integrity == BLOB_DAMAGED)
		return weft_set_error(WEFT_EIO, "the blob is damaged on this host; get it first");
	if (blob->no_memory_at > task->started_at && !blob->load_status)
		return weft_set_error(WEFT_ENOSPC, "no room to keep the blob in memory; release or unpin others");
	return weft__blob_load(blob, LOAD_INTO_MEMORY, task->started_at);
}

int weft__handle_pin_in_memory(struct cache_request *request)
{
	uint32_t uid = request->client->user->uid;
	struct cache_blob *blob = weft__blob_find_readable(request->holder, &request->header.id, uid);
	struct cache_owner *owner = blob ? weft__blob_owner(blob, uid) : NULL;
	int rc;

	if (!blob)
		return -WEFT_ENOENT;
	if (!request->is_applied) {
		request->is_applied = true;
		request->was_pinned = owner && owner->pinned;
		request->was_resident = owner && owner->is_resident;
		rc = weft__holder_pin(request->holder, &blob->id, uid, true);
		if (rc < 0)
			return rc;
		owner = weft__blob_owner(blob, uid);
	}
	if (!owner || !owner->pinned)
		return weft_set_error(WEFT_ENOENT, "the blob was unpinned while it was being loaded");
	rc = weft__resident_set(blob, owner, true) ?: weft__blob_visit(blob, load, &request->task);
	if (rc == 0 || rc == -WEFT_EAGAIN)
		return rc;
	if (!request->was_resident)
		(void)weft__resident_set(blob, owner, false);
	if (!request->was_pinned)
		weft__blob_unpin(blob, owner);
	return rc;
}
