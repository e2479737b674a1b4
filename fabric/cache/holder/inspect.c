/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Requests for listings and counters. A listing is a snapshot in a memfd, so it needs no cursor.
 */
#include "holder/holder.h"

#include <stdio.h>
#include <sys/mman.h>
#include <unistd.h>
#include <weft/os.h>

static int open_listing(struct cache_request *request)
{
	int fd = memfd_create("weft-cache-list", MFD_CLOEXEC), rc;

	request->listing = fd < 0 ? NULL : fdopen(fd, "w");
	if (request->listing)
		return 0;
	rc = weft__cache_system_error("the holder cannot create a listing");
	if (fd >= 0)
		close(fd);
	return rc;
}

static int append(struct cache_request *request, const void *record, size_t len_bytes)
{
	request->reply.size = len_bytes;
	if (!weft_file_size_allowed(++request->reply.value * len_bytes) ||
	    fwrite(record, len_bytes, 1, request->listing) != 1)
		return weft__cache_system_error("the holder cannot write a listing");
	return 0;
}

static int finish_listing(struct cache_request *request)
{
	request->reply_fd = fileno(request->listing);
	return fflush(request->listing) == 0 ? 0 : weft__cache_system_error("the holder cannot write a listing");
}

static bool is_visible(const struct cache_request *request, const struct cache_blob *blob)
{
	uint32_t uid = request->client->user->uid;

	return weft__holder_is_admin(request->holder, uid) || weft__blob_owner(blob, uid) ||
	       (weft__blob_is_shared(blob) && weft__cache_may_list_all(request));
}

static unsigned int storage_of(const struct cache_blob *blob)
{
	if (blob->integrity == BLOB_DAMAGED)
		return WEFT_BLOB_DAMAGED;
	if (blob->file->is_on_disk)
		return WEFT_BLOB_ON_DISK;
	return WEFT_BLOB_IN_MEMORY | (blob->disk_state == BLOB_WRITTEN ? WEFT_BLOB_ON_DISK : 0) |
	       (blob->resident_pins || (blob->pins && !blob->file->holder->disk) ? WEFT_BLOB_PINNED_IN_MEMORY : 0);
}

static int append_blob(struct cache_request *request, const struct cache_blob *blob)
{
	const struct cache_file *file = blob->file;
	struct cache_blob_record record;
	struct weft_blob_info *info = &record.info;

	memset(&record, 0, sizeof record); /* the padding goes to the client too */
	info->id = blob->id;
	info->size_bytes = blob->size_bytes;
	info->huge_bytes = file->huge_bytes;
	info->misplaced_bytes = file->misplaced_bytes;
	info->numa_node = file->numa_node;
	info->owner = file->user->uid;
	info->shared = weft__blob_is_shared(blob);
	info->pinned = blob->pins > 0;
	info->packed = file->is_slab;
	WEFT_LIST_FOR_EACH(at, &blob->holds)
		info->mappings += WEFT_CONTAINER_OF(at, struct cache_hold, blob_link)->client != NULL;
	record.storage = storage_of(blob);
	record.is_directory = blob->is_directory;
	return append(request, &record, sizeof record);
}

static int append_queue(struct cache_request *request, const struct s3fifo_queue *queue)
{
	WEFT_LIST_FOR_EACH(at, &queue->entries) {
		const struct cache_blob *blob = WEFT_CONTAINER_OF(at, struct cache_blob, entry.link);
		int rc = is_visible(request, blob) ? append_blob(request, blob) : 0;

		if (rc < 0)
			return rc;
	}
	return 0;
}

static int fill_blobs(struct cache_request *request)
{
	struct weft_cache_holder *holder = request->holder;
	struct cache_blob *blob = weft__blob_find(holder, &request->header.id);

	if (request->header.flags & CACHE_F_ALL) {
		int rc = append_queue(request, &holder->fifo.main);

		return rc < 0 ? rc : append_queue(request, &holder->fifo.small);
	}
	if (!blob || !is_visible(request, blob))
		blob = weft__blob_find_readable(holder, &request->header.id, request->client->user->uid);
	return blob ? append_blob(request, blob) : -WEFT_ENOENT;
}

int weft__handle_list(struct cache_request *request)
{
	int rc = open_listing(request);

	if (rc == 0)
		rc = fill_blobs(request);
	return rc < 0 ? rc : finish_listing(request);
}

static int append_name(const char *name, const struct weft_cache_name *value, void *request)
{
	struct cache_name_record record;

	if (weft__name_authorize(request, name) < 0)
		return 0;
	memset(&record, 0, sizeof record);
	record.value.id = value->id;
	record.value.version = value->version;
	record.value.owner = value->owner;
	snprintf(record.name, sizeof record.name, "%s", name);
	return append(request, &record, sizeof record);
}

int weft__handle_name_list(struct cache_request *request)
{
	struct weft_cache_holder *holder = request->holder;
	int rc;

	if (request->listing)
		return finish_listing(request);
	rc = open_listing(request);
	if (rc < 0)
		return rc;
	request->state = CACHE_IN_BACKEND;
	holder->backend.list(holder->backend_user, append_name, request, &request->call);
	return CACHE_PENDING;
}

int weft__handle_stats(struct cache_request *request)
{
	struct weft_cache_holder *holder = request->holder;
	struct cache_stats_record record = {holder->stats,
					    holder->disk_bytes,
					    holder->reused_bytes,
					    holder->transfer_stats,
					    holder->run_copied_bytes,
					    CACHE_TYPE_COUNT,
					    0,
					    0,
					    holder->disk_only_bytes,
					    holder->loaded_bytes};

	if (request->header.flags & CACHE_F_ALL && holder->remote)
		holder->remote->count_older(holder->remote_user, &record.older_host_count, &record.unknown_host_count);
	record.unknown_host_count += weft_timer_is_set(&holder->join_timer);
	if (request->header.flags & CACHE_F_COPIED && request->header.value < CACHE_BLOB_MAX_BYTES)
		holder->run_copied_bytes += request->header.value;
	record.stats.own_bytes = request->client->user->used_bytes;
	record.stats.blobs = holder->blobs.count;
	weft__cache_request_reply(request, &record, sizeof record, -1);
	return CACHE_REPLIED;
}

size_t weft__holder_owners(const struct weft_cache_holder *holder, cache_owner_fn *visit, void *user)
{
	const struct s3fifo_queue *queues[] = {&holder->fifo.main, &holder->fifo.small};
	size_t count = 0;

	for (size_t queue = 0; queue < 2; queue++) {
		WEFT_LIST_FOR_EACH(at, &queues[queue]->entries) {
			const struct cache_blob *blob = WEFT_CONTAINER_OF(at, struct cache_blob, entry.link);

			for (unsigned int i = 0; visit && blob->integrity != BLOB_DAMAGED && i < blob->owner_count; i++)
				visit(&(struct cache_ownership){blob->id, blob->owners[i].user->uid,
								blob->owners[i].pinned, blob->is_directory,
								blob->owners[i].keeps,
								blob->disk_state == BLOB_WRITTEN},
				      user);
			count += blob->owner_count;
		}
	}
	return count;
}
