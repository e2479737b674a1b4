/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Blobs whose files are damaged. Such a blob keeps its owners and pins but cannot be read, until a fetch or put repairs it.
 */
#include "common/directory.h"
#include "holder/disk.h"

#include <weft/log.h>
#include <weft/problem.h>

void weft__blob_set_integrity(struct cache_blob *blob, enum cache_integrity integrity)
{
	struct cache_disk *disk = blob->file->holder->disk;
	bool was_damaged = blob->integrity == BLOB_DAMAGED;

	blob->integrity = integrity;
	weft_list_remove(&blob->integrity_link);
	if (integrity == BLOB_UNVERIFIED || integrity == BLOB_DAMAGED)
		weft_list_push_back(integrity == BLOB_DAMAGED ? &disk->damaged : &disk->unverified,
				    &blob->integrity_link);
	if (integrity == BLOB_DAMAGED)
		weft_problem_raise(WEFT_PROBLEM_WARNING, DISK_PROBLEM, "blobs", WEFT_NEVER,
				   "are damaged: see `weft cache ls`, and put or remove them");
	else if (was_damaged && weft_list_empty(&disk->damaged))
		weft_problem_clear(DISK_PROBLEM, "blobs");
}

static void save_again(struct cache_blob *blob)
{
	weft__blob_set_integrity(blob, BLOB_REPAIRED);
	weft__disk_set_state(blob, BLOB_QUEUED);
	weft__disk_changed(blob, false);
}

/* Outside a cluster nothing can be fetched, so only a directory or a failure that may pass is a reason to keep the blob. */
static bool awaits_repair(const struct cache_blob *blob, int status)
{
	for (unsigned int i = 0; i < blob->owner_count; i++)
		if (blob->owners[i].indirect_pins)
			return true;
	return blob->pins && (blob->file->holder->disk->is_member || status != -WEFT_EPROTO);
}

static void drop_plain_pins(struct cache_blob *blob)
{
	for (struct cache_owner *owner = blob->owners; owner < blob->owners + blob->owner_count; owner++) {
		struct disk_entry entry = weft__disk_entry_of(blob, owner);

		entry.is_pinned = true;
		entry.is_part = false;
		if (owner->pinned)
			weft__lost_pins_add(blob->file->holder->disk, &entry);
		entry.is_part = true; /* see disk_entry_is_resident */
		if (owner->is_resident)
			weft__lost_pins_add(blob->file->holder->disk, &entry);
		weft__blob_unpin(blob, owner);
	}
}

void weft__blob_report_damage(struct cache_blob *blob, int status)
{
	char name[DISK_NAME_BYTES];

	weft_log(WEFT_LOG_WARN, "cache", "cannot load %s/%s: %s", blob->file->holder->disk->path,
		 disk_blob_name(&blob->id, name), weft_last_error());
	weft_problem_raise(WEFT_PROBLEM_WARNING, DISK_PROBLEM, "files", WEFT_PROBLEM_RECENT_NS,
			   "were damaged or missing: the log names the blobs");
	if (!blob->file->is_on_disk) {
		save_again(blob);
	} else if (awaits_repair(blob, status)) {
		weft__blob_set_integrity(blob, BLOB_DAMAGED);
		/* Only a synced file is read again, because the page cache can hide a failed write. */
		blob->load_status = status == -WEFT_EIO && blob->file->is_named ? status : 0;
		blob->loaded_at = ++blob->file->holder->clock;
		weft__disk_retry_later(blob->file->holder->disk);
		weft__blob_recall(blob, true);
		weft__disk_changed(blob, true);
	} else {
		drop_plain_pins(blob);
		weft__blob_remove(blob, false);
	}
}

/* The size was taken from the damaged file. */
static void correct_size(struct cache_blob *blob, uint64_t size_bytes)
{
	struct weft_cache_holder *holder = blob->file->holder;
	uint64_t change = size_bytes - blob->size_bytes;

	for (const struct cache_owner *owner = blob->owners; owner < blob->owners + blob->owner_count; owner++)
		owner->user->pinned_bytes += owner->pinned || owner->indirect_pins ? change : 0;
	WEFT_LIST_FOR_EACH(at, &blob->holds) /* no client's, since the file was never verified */
		WEFT_CONTAINER_OF(at, struct cache_hold, blob_link)->size_bytes = size_bytes;
	holder->stats.mapped_bytes += weft_list_empty(&blob->holds) ? 0 : change;
	holder->stats.pinned_bytes += blob->pins ? change : 0;
	blob->size_bytes = size_bytes;
}

/* The damage hid that it is a manifest, so its pins do not cover the parts. They are dropped, and taken again with the parts. */
static void become_directory(struct cache_blob *blob)
{
	struct weft_cache_holder *holder = blob->file->holder;

	WEFT_LIST_FOR_EACH(at, &holder->keeps)
		if (cache_id_equal(&KEEP_OF(at)->id, &blob->id))
			weft__holder_unkeep(holder, KEEP_OF(at));
	drop_plain_pins(blob);
	blob->is_directory = true;
	weft_list_push_back(&holder->directories, &blob->directory_link);
}

void weft__blob_repair(struct cache_blob *blob, struct cache_file *file, uint64_t offset, uint64_t size_bytes)
{
	struct directory_manifest manifest;

	WEFT_ASSERT(blob->integrity == BLOB_DAMAGED);
	blob->load = NULL; /* abandons a retry of the old file */
	blob->load_status = 0;
	correct_size(blob, size_bytes);
	weft__blob_move(blob, file, offset);
	if (!blob->is_directory && file->data && weft__directory_parse(file->data + offset, size_bytes, &manifest) == 0)
		become_directory(blob);
	save_again(blob);
}

bool weft__holder_is_damaged(struct weft_cache_holder *holder, const struct weft_blob_id *id)
{
	const struct cache_blob *blob = weft__blob_find(holder, id);

	return blob && blob->integrity == BLOB_DAMAGED;
}

bool weft__holder_next_damaged(struct weft_cache_holder *holder, struct weft_blob_id *id, uint32_t *uid)
{
	struct cache_blob *blob;

	if (!holder->disk || weft_list_empty(&holder->disk->damaged))
		return false;
	blob = WEFT_CONTAINER_OF(weft_list_pop_front(&holder->disk->damaged), struct cache_blob, integrity_link);
	weft_list_push_back(&holder->disk->damaged, &blob->integrity_link);
	*id = blob->id;
	*uid = blob->file->user->uid;
	return true;
}
