/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Requests about an existing blob: get, pin, remove, broadcast, and how durable it is.
 */
#include "holder/disk.h"

#include <sys/param.h>

#define SYNC_POLL_NS UINT64_C(2000000)
#define MAJORITY_WAIT_NS UINT64_C(30000000000)
#define PROGRESS_NS UINT64_C(50000000)
#define LIGHT_CLIENT_REQUESTS 16

static int ask_remote(struct cache_request *request, void (*ask)(void *user, struct cache_remote_request *request))
{
	request->step++;
	request->progress_ns = weft_worker_now(request->holder->worker) + PROGRESS_NS;
	request->state = CACHE_IN_REMOTE;
	request->remote = (struct cache_remote_request){.id = request->header.id,
							.uid = request->client->user->uid,
							.members = request->payload,
							.pin = request->header.flags & CACHE_F_PIN,
							.type = request->header.type,
							.copies = request->remote.copies,
							.is_part = request->header.flags & CACHE_F_PART,
							.with_parts = request->header.flags & CACHE_F_DIRECTORY};
	request->remote.is_from_light_client = request->client->request_count <= LIGHT_CLIENT_REQUESTS;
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

void weft__request_report_disk(struct cache_request *request)
{
	struct weft_worker *worker = request->holder->worker;

	if (!weft_timer_is_set(&request->progress_timer))
		weft_timer_set(worker, &request->progress_timer, weft_worker_now(worker) + PROGRESS_NS);
}

void weft__request_on_progress_timer(struct weft_timer *timer, void *user)
{
	struct cache_request *request = user;
	const struct cache_blob *blob = weft__blob_find(request->holder, &request->header.id);
	uint64_t done_bytes, total_bytes;

	(void)timer;
	if (request->file) {
		done_bytes = atomic_load_explicit(&request->file->moved_bytes, memory_order_relaxed);
		total_bytes = request->file->size_bytes;
	} else if (blob && blob->load) {
		done_bytes = weft__blob_loaded_bytes(blob);
		total_bytes = blob->size_bytes;
	} else {
		return;
	}
	if (!request->client->output_count)
		weft__remote_request_progress(&request->remote, MIN(done_bytes, total_bytes), total_bytes,
					      "waiting for the cache's disk");
	weft__request_report_disk(request);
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

/* An election may be about to end, so a get waits for a majority before it fails with rc. */
static int await_majority(struct cache_request *request, int rc)
{
	struct weft_cache_holder *holder = request->holder;
	uint64_t now_ns = weft_worker_now(holder->worker);

	if (!request->majority_deadline_ns) {
		request->majority_deadline_ns = now_ns + MAJORITY_WAIT_NS;
		weft__remote_request_progress(
			&request->remote, 0, 0,
			"waiting for a majority, because the blob may have been removed while this host was away");
	}
	if (now_ns >= request->majority_deadline_ns)
		return rc;
	if (!weft_timer_is_set(&holder->retry_timer))
		weft_timer_set(holder->worker, &holder->retry_timer, now_ns + PROGRESS_NS);
	return -WEFT_EAGAIN;
}

int weft__handle_get(struct cache_request *request)
{
	struct weft_cache_holder *holder = request->holder;
	struct cache_blob *blob = weft__blob_find_intact(holder, &request->header.id, request->client->user->uid);
	bool shared = blob && weft__blob_grantor(blob, request->client->user->uid)->shared;
	bool may_fetch = !request->step && !(request->header.flags & CACHE_F_LOCAL);
	bool is_missing = !blob || (request->header.flags & CACHE_F_DIRECTORY &&
				    !weft__parts_are_present(blob, request->client->user->uid));
	int rc = blob ? weft__holder_check_not_removed(holder, &blob->id) : 0;

	if (rc == -WEFT_EAGAIN)
		return rc;
	if (rc < 0 && !(request->header.flags & CACHE_F_LOCAL))
		return await_majority(request, rc);
	if (!blob && weft__offer_is_pending(request))
		return -WEFT_EAGAIN;
	if (weft__holder_is_loading(holder, NULL, 0) &&
	    (is_missing || weft__removal_is_recorded(holder, &request->header.id, CACHE_ANY_UID)))
		return -WEFT_EAGAIN;
	if (weft__removal_is_pending(holder, &request->header.id))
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
	if (blob->file->is_on_disk && !weft__disk_file_is_ready(blob->file)) {
		weft__request_report_disk(request);
		return weft__blob_load(blob, LOAD_FOR_CLIENT, request->task.started_at);
	}
	rc = must_unpack(request, blob->file) ? weft__slab_unpack(&request->task, blob) : 0;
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

static int pin_blob(struct weft_cache_holder *holder, const struct weft_blob_id *id, uint32_t uid, uint64_t put_ns)
{
	struct cache_blob *blob = weft__blob_find_intact(holder, id, uid);
	struct cache_user *user = weft__holder_user(holder, uid);

	if (!blob)
		return -WEFT_ENOENT;
	if (!user)
		return weft__holder_no_memory();
	return weft__blob_own(blob, (struct cache_owner){.user = user, .pinned = true, .put_ns = put_ns});
}

int weft__holder_take_back_pin(struct weft_cache_holder *holder, const struct weft_blob_id *id, uint32_t uid)
{
	return pin_blob(holder, id, uid, 0);
}

int weft__holder_pin(struct weft_cache_holder *holder, const struct weft_blob_id *id, uint32_t uid, bool pinned)
{
	struct cache_blob *blob;
	bool was_lost;

	if (pinned)
		return pin_blob(holder, id, uid, weft_worker_renew_now(holder->worker));
	was_lost = weft__lost_pins_remove(holder->disk, id, uid);
	blob = weft__blob_find_readable(holder, id, uid);
	if (!blob)
		return was_lost ? 0 : -WEFT_ENOENT;
	weft__keeps_withdraw(holder, id, uid, false);
	(void)weft__disk_drop_unloaded(holder, id, uid);
	if (weft__blob_owner(blob, uid))
		weft__blob_unpin(blob, weft__blob_owner(blob, uid));
	return 0;
}

bool weft__holder_has_whole(struct weft_cache_holder *holder, const struct weft_blob_id *id, uint32_t uid)
{
	const struct cache_blob *blob = weft__blob_find(holder, id);

	return blob && blob->integrity != BLOB_DAMAGED && weft__blob_grantor(blob, uid) &&
	       weft__parts_are_present(blob, uid);
}

int weft__handle_pin(struct cache_request *request)
{
	struct weft_cache_holder *holder = request->holder;
	const struct weft_blob_id *id = &request->header.id;
	bool pins = request->header.flags & CACHE_F_PIN;
	uint32_t uid = request->client->user->uid;
	int rc = 0;

	if (weft__holder_is_loading(holder, id, uid))
		return -WEFT_EAGAIN;
	if (pins && request->header.flags & CACHE_F_MEMORY && holder->disk)
		return weft__handle_pin_in_memory(request);
	if (!request->is_applied)
		rc = weft__holder_pin(holder, id, uid, pins);
	request->is_applied = true;
	return rc < 0 || pins ? rc : weft__disk_await_withdrawals(holder, id);
}

int weft__handle_remove(struct cache_request *request)
{
	struct weft_cache_holder *holder = request->holder;
	const struct weft_blob_id *id = &request->header.id;
	uint32_t uid = request->client->user->uid;
	int rc = 0;

	request->reply.flags = request->header.flags & CACHE_F_ALL;
	if (request->step)
		return 0;
	if (!(request->header.flags & CACHE_F_ALL)) {
		if (!request->is_applied)
			rc = weft__remove_here(holder, id, uid);
		request->is_applied = rc == 0;
		return rc ?: weft__disk_await_withdrawals(holder, id);
	}
	if (weft_timer_is_set(&holder->join_timer))
		return -WEFT_EAGAIN;
	if (!holder->remote && holder->expects_cluster)
		return weft_set_error(WEFT_EUNREACHABLE,
				      "cannot reach other hosts: this one is in no cluster; see weft status");
	rc = weft__holder_remove_own(holder, id, uid);
	if (rc < 0)
		return rc;
	return holder->remote ? ask_remote(request, holder->remote->remove) : 0;
}

/* So that a wait for one blob is no wait for all that the background has yet to verify. */
static int verify_now(struct cache_blob *blob, void *task)
{
	return blob->integrity == BLOB_UNVERIFIED
		       ? weft__blob_load(blob, LOAD_PREFETCH, ((struct cache_task *)task)->started_at)
		       : 0;
}

int weft__handle_sync(struct cache_request *request)
{
	struct weft_cache_holder *holder = request->holder;
	struct cache_blob *blob = weft__blob_find_readable(holder, &request->header.id, request->client->user->uid);
	enum cache_durability durability;

	if (weft__holder_is_loading(holder, NULL, 0))
		return -WEFT_EAGAIN;
	if (!blob)
		return -WEFT_ENOENT;
	if (!blob->pins)
		return weft_set_error(WEFT_EINVAL, "the blob is not pinned on this host, so it is not saved");
	if (weft__blob_visit(blob, verify_now, &request->task) == -WEFT_EAGAIN)
		return -WEFT_EAGAIN;
	durability = weft__holder_check_durability(holder, &blob->id);
	if (durability == DURABLE_FAILED)
		return weft_set_error(
			WEFT_EIO, "the blob is pinned, but cannot be saved on disk; `weft top` or the log says why");
	if (!weft__holder_count_plain_pins(holder, 0)) {
		weft_timer_set(holder->worker, &holder->retry_timer, weft_worker_now(holder->worker) + SYNC_POLL_NS);
		return -WEFT_EAGAIN;
	}
	return durability == DURABLE_SOON ? -WEFT_EAGAIN : 0;
}

int weft__handle_copies(struct cache_request *request)
{
	if (request->step) {
		weft__cache_request_reply(request, request->remote.copies, sizeof *request->remote.copies, -1);
		return CACHE_REPLIED;
	}
	if (weft__name_authorize(request, request->payload) < 0)
		return -WEFT_EACCES;
	if (!request->holder->remote)
		return weft_set_error(WEFT_ENOTSUP, "this cache is in no cluster, so it has no cluster-wide pins");
	request->remote.copies = calloc(1, sizeof *request->remote.copies);
	return request->remote.copies ? ask_remote(request, request->holder->remote->count_copies)
				      : weft__holder_no_memory();
}
