/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Slabs: append-only files of small blobs, which save a descriptor and a mapping for each.
 *
 * Whoever maps a slab reads all of it, so it contains only one user's private blobs, or only blobs that one user has shared.
 * Dead space is never overwritten. It is reclaimed by copying the live blobs to a new slab.
 */
#include "holder/holder.h"

#define ALIGNMENT 64

uint64_t weft__slab_footprint(uint64_t size_bytes)
{
	return size_bytes ? (size_bytes + ALIGNMENT - 1) & ~(uint64_t)(ALIGNMENT - 1) : ALIGNMENT;
}

static uint64_t append(struct cache_file *file, const void *data, size_t len_bytes)
{
	uint64_t offset = file->fill_bytes;

	WEFT_ASSERT(offset + len_bytes <= file->size_bytes);
	memcpy(file->writable + offset, data, len_bytes);
	file->fill_bytes += weft__slab_footprint(len_bytes);
	return offset;
}

static bool is_open(const struct cache_file *file)
{
	return file->user->open_slabs[file->shared] == file;
}

void weft__slab_close(struct cache_file *slab)
{
	if (is_open(slab))
		slab->user->open_slabs[slab->shared] = NULL;
}

void weft__slab_unshare(struct cache_file *file)
{
	if (!file->shared)
		return;
	weft__slab_close(file);
	file->shared = false;
}

void weft__slab_review(struct cache_file *file)
{
	if (file->is_slab && file->blob_count && !is_open(file) && weft_list_empty(&file->sparse_link) &&
	    weft__file_cost(file->live_bytes) <= file->charged_bytes / 4 * 3)
		weft_list_push_back(&file->holder->sparse_slabs, &file->sparse_link);
}

uint64_t weft__slab_cost(const struct cache_user *user, bool shared, size_t len_bytes)
{
	const struct cache_file *slab = user->open_slabs[shared];

	return slab && slab->fill_bytes + weft__slab_footprint(len_bytes) <= slab->size_bytes ? 0 : CACHE_SLAB_BYTES;
}

int weft__slab_store(struct weft_cache_holder *holder, struct cache_task *task, struct cache_user *user, bool shared,
		     const void *data, size_t len_bytes, struct cache_file **file, uint64_t *offset)
{
	struct cache_file *slab = user->open_slabs[shared];
	int rc;

	if (slab && weft__slab_cost(user, shared, len_bytes)) {
		weft__slab_close(slab);
		weft__slab_review(slab);
	}
	rc = weft__make_room(holder, task, user, user->open_slabs[shared] ? 0 : CACHE_SLAB_BYTES);
	if (rc == 0 && !user->open_slabs[shared]) /* its last blob may just have been evicted */
		rc = weft__make_room(holder, task, user, CACHE_SLAB_BYTES);
	if (rc < 0)
		return rc;
	slab = user->open_slabs[shared];
	if (slab) {
		slab->refs++;
	} else {
		rc = weft__file_create_small(holder, user, CACHE_SLAB_BYTES, &slab);
		if (rc < 0)
			return rc;
		slab->is_slab = true;
		slab->shared = shared;
		user->open_slabs[shared] = slab;
	}
	*offset = append(slab, data, len_bytes);
	*file = slab;
	return 0;
}

static void repack(struct cache_blob *blob, struct cache_file *file)
{
	file->holder->stats.repack_copied_bytes += blob->size_bytes;
	weft__blob_move(blob, file, append(file, blob->file->data + blob->offset, blob->size_bytes));
}

int weft__slab_unpack(struct cache_task *task, struct cache_blob *blob)
{
	struct weft_cache_holder *holder = blob->file->holder;
	struct cache_user *user = blob->owners[0].user;
	struct cache_file *file;
	int rc;

	blob->resident_pins++; /* not to be the victim */
	rc = weft__make_room(holder, task, user, weft__file_cost(blob->size_bytes));
	blob->resident_pins--;
	if (rc == 0)
		rc = weft__file_create_small(holder, user, blob->size_bytes, &file);
	if (rc != 0)
		return rc;
	weft__slab_unshare(blob->file);
	repack(blob, file);
	weft__cache_unmap(file->writable, file->mapped_bytes);
	file->writable = NULL;
	weft__file_unref(file);
	return 0;
}

/* Exceeds the budget by less than a slab while it copies. Without memory it does nothing, and eviction goes on instead. */
void weft__slab_compact(struct cache_file *slab)
{
	struct cache_file *smaller;

	if (weft__file_create_small(slab->holder, slab->user, slab->live_bytes, &smaller) != 0)
		return;
	smaller->is_slab = true;
	smaller->shared = slab->shared;
	slab->refs++;
	WEFT_LIST_FOR_EACH(at, &slab->blobs)
		repack(WEFT_CONTAINER_OF(at, struct cache_blob, file_link), smaller);
	weft__file_unref(slab);
	weft__file_unref(smaller);
}
