/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Requests about an existing blob: get, pin, remove and broadcast.
 */
#include "holder/holder.h"

#define PROGRESS_NS UINT64_C(50000000)

static int ask_remote(struct cache_request *request, void (*ask)(void *user, struct cache_remote_request *request))
{
	request->step++;
	request->progress_ns = weft_worker_now(request->holder->worker) + PROGRESS_NS;
	request->state = CACHE_IN_REMOTE;
	request->remote = (struct cache_remote_request){.id = request->header.id,
							.uid = request->client->user->uid,
							.members = request->payload,
							.pin = request->header.flags & CACHE_F_PIN,
							.is_broadcast = request->header.type != CACHE_GET,
							.is_removal = request->header.type == CACHE_REMOVE,
							.with_parts = request->header.flags & CACHE_F_DIRECTORY};
	ask(request->holder->remote_user, &request->remote);
	return CACHE_PENDING;
}

bool weft__remote_request_wants_progress(const struct cache_remote_request *remote)
{
	const struct cache_request *request = WEFT_CONTAINER_OF(remote, struct cache_request, remote);

	return weft_worker_now(request->holder->worker) >= request->progress_ns && !request->client->output_count;
}

void weft__remote_request_progress(struct cache_remote_request *remote, uint64_t done_bytes, uint64_t total_bytes,
				   const char *waiting)
{
	struct cache_request *request = WEFT_CONTAINER_OF(remote, struct cache_request, remote);
	struct cache_header progress = {.type = CACHE_PROGRESS,
					.tag = request->header.tag,
					.value = done_bytes,
					.size = total_bytes};

	request->progress_ns = weft_worker_now(request->holder->worker) + PROGRESS_NS;
	weft__connection_send(request->client, &progress, waiting, strlen(waiting), -1);
}

void weft__remote_request_done(struct cache_remote_request *remote, int status, uint64_t host_count)
{
	struct cache_request *request = WEFT_CONTAINER_OF(remote, struct cache_request, remote);

	if (status == 0 && request->header.type == CACHE_GET)
		status = weft__holder_acquire(request->holder, &remote->id, remote->uid, &request->fetched);
	request->reply.value = host_count;
	weft__cache_request_resume(request, status);
}

/* Whoever gets a slab can read all of it. */
static bool must_unpack(const struct cache_request *request, const struct cache_file *file)
{
	return file->is_slab &&
	       (request->header.flags & CACHE_F_FILE || (!file->shared && file->user != request->client->user));
}

int weft__handle_get(struct cache_request *request)
{
	struct weft_cache_holder *holder = request->holder;
	struct cache_blob *blob = weft__blob_find_readable(holder, &request->header.id, request->client->user->uid);
	bool shared = blob && weft__blob_grantor(blob, request->client->user->uid)->shared;
	bool may_fetch = !request->step && !(request->header.flags & CACHE_F_LOCAL);
	bool is_missing = !blob || (request->header.flags & CACHE_F_DIRECTORY &&
				    !weft__parts_are_present(blob, request->client->user->uid));
	int rc = 0;

	if (!blob && weft__offer_is_pending(request))
		return -WEFT_EAGAIN;
	if (is_missing && weft__holder_is_loading(holder, NULL, 0))
		return -WEFT_EAGAIN;
	if (is_missing && may_fetch && weft_timer_is_set(&holder->join_timer))
		return -WEFT_EAGAIN;
	holder->stats.misses += is_missing && !request->step;
	if (is_missing && may_fetch && holder->remote)
		return ask_remote(request, holder->remote->fetch);
	if (!blob && may_fetch && holder->expects_cluster)
		return weft_set_error(WEFT_EUNREACHABLE,
				      "cannot ask other hosts: this one is in no cluster; see weft status");
	if (!blob)
		return -WEFT_ENOENT;
	if (must_unpack(request, blob->file))
		rc = weft__slab_unpack(&request->task, blob);
	if (rc == 0)
		rc = weft__hold_open(request->client, request->header.tag, blob);
	if (rc < 0)
		return rc;
	if (!request->step) {
		holder->stats.hits++;
		weft__s3fifo_hit(&blob->entry);
	}
	request->reply = (struct cache_header){.size = blob->size_bytes,
					       .offset = blob->offset,
					       .file_bytes = blob->file->size_bytes,
					       .value = blob->file->serial,
					       .flags = (shared ? CACHE_F_SHARED : 0) |
							(blob->file->is_slab ? 0 : CACHE_F_FILE) |
							(blob->is_directory ? CACHE_F_DIRECTORY : 0)};
	request->reply_fd = blob->file->fd;
	return 0;
}

int weft__handle_broadcast(struct cache_request *request)
{
	if (request->step)
		return 0;
	if (weft_timer_is_set(&request->holder->join_timer) || weft__holder_is_loading(request->holder, NULL, 0))
		return -WEFT_EAGAIN;
	if (!request->holder->remote)
		return weft_set_error(WEFT_ENOTSUP,
				      "this cache is in no cluster; to broadcast, run weftd on each host");
	return ask_remote(request, request->holder->remote->broadcast);
}

int weft__holder_pin(struct weft_cache_holder *holder, const struct weft_blob_id *id, uint32_t uid, bool pinned)
{
	struct cache_blob *blob = weft__blob_find_readable(holder, id, uid);
	struct cache_user *user = weft__holder_user(holder, uid);

	if (!blob)
		return -WEFT_ENOENT;
	if (!user)
		return weft__holder_no_memory();
	if (pinned)
		return weft__blob_own(blob, (struct cache_owner){.user = user, .pinned = true});
	if (weft__blob_owner(blob, uid))
		weft__blob_unpin(blob, weft__blob_owner(blob, uid));
	return 0;
}

bool weft__holder_has_whole(struct weft_cache_holder *holder, const struct weft_blob_id *id, uint32_t uid)
{
	const struct cache_blob *blob = weft__blob_find(holder, id);

	return blob && weft__blob_grantor(blob, uid) && weft__parts_are_present(blob, uid);
}

int weft__holder_keep(struct weft_cache_holder *holder, const struct weft_blob_id *id, uint32_t uid)
{
	struct cache_blob *blob = weft__blob_find_readable(holder, id, uid);
	struct cache_user *user = weft__holder_user(holder, uid);
	int rc;

	if (!blob)
		return -WEFT_ENOENT;
	rc = user ? weft__parts_pin(blob, user) : weft__holder_no_memory();
	if (rc != 0)
		return rc;
	rc = weft__blob_pin_indirectly(blob, user);
	if (rc < 0)
		weft__parts_unpin(blob, uid);
	else
		weft__blob_owner(blob, uid)->cluster_pins++;
	return rc;
}

void weft__holder_unkeep(struct weft_cache_holder *holder, const struct weft_blob_id *id, uint32_t uid)
{
	struct cache_blob *blob = weft__blob_find(holder, id);
	struct cache_owner *owner = blob ? weft__blob_owner(blob, uid) : NULL;

	WEFT_ASSERT(owner && owner->cluster_pins);
	owner->cluster_pins--;
	weft__parts_unpin(blob, uid);
	weft__blob_unpin_indirectly(blob, owner);
}

int weft__handle_pin(struct cache_request *request)
{
	if (weft__holder_is_loading(request->holder, &request->header.id, request->client->user->uid))
		return -WEFT_EAGAIN;
	return weft__holder_pin(request->holder, &request->header.id, request->client->user->uid,
				request->header.flags & CACHE_F_PIN);
}

static int remove_blob(struct weft_cache_holder *holder, const struct weft_blob_id *id, uint32_t uid)
{
	struct cache_blob *blob = weft__blob_find(holder, id);
	struct cache_owner *owner = blob ? weft__blob_owner(blob, uid) : NULL;

	if (weft__holder_is_loading(holder, id, uid))
		return -WEFT_EAGAIN;
	if (!owner && !(blob && weft__holder_is_admin(holder, uid)))
		return weft__blob_find_readable(holder, id, uid)
			       ? weft_set_error(WEFT_EACCES, "only a blob's owner may remove it")
			       : -WEFT_ENOENT;
	for (unsigned int i = 0; i < blob->owner_count; i++)
		if ((!owner || owner == &blob->owners[i]) && blob->owners[i].indirect_pins)
			return weft_set_error(
				WEFT_EBUSY,
				"the blob is part of a pinned directory, or pinned cluster-wide; unpin that first");
	for (unsigned int i = 0; i < blob->owner_count; i++) {
		if (owner && owner != &blob->owners[i])
			continue;
		weft__blob_unpin(blob, &blob->owners[i]);
		weft__parts_disown(blob, blob->owners[i].user->uid);
	}
	weft__slab_unshare(blob->file);
	if (owner)
		weft__blob_disown(blob, owner);
	else
		weft__blob_remove(blob, false);
	return 0;
}

int weft__holder_remove_own(struct weft_cache_holder *holder, const struct weft_blob_id *id, uint32_t uid)
{
	struct cache_blob *blob = weft__blob_find(holder, id);

	if (weft__holder_is_loading(holder, id, uid))
		return -WEFT_EAGAIN;
	return blob && weft__blob_owner(blob, uid) ? remove_blob(holder, id, uid) : 0;
}

int weft__handle_remove(struct cache_request *request)
{
	struct weft_cache_holder *holder = request->holder;
	int rc;

	request->reply.flags = request->header.flags & CACHE_F_ALL;
	if (request->step)
		return 0;
	if (!(request->header.flags & CACHE_F_ALL))
		return remove_blob(holder, &request->header.id, request->client->user->uid);
	if (weft_timer_is_set(&holder->join_timer))
		return -WEFT_EAGAIN;
	rc = weft__holder_remove_own(holder, &request->header.id, request->client->user->uid);
	if (rc < 0)
		return rc;
	return holder->remote ? ask_remote(request, holder->remote->broadcast) : 0;
}
