/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Requests that add a blob. The holder computes every id itself, from memory that nobody can change any more.
 */
#include "holder/disk.h"

#include <inttypes.h>
#include <sys/param.h>
#include <sys/sendfile.h>

#define SOCKET_COPIES 2  /* into the kernel and out of it */
#define STAGING_COPIES 2 /* out of the staging file, and into the disk file */

static bool is_recovery(const struct cache_request *request)
{
	return request->header.type == CACHE_OFFER || request->header.flags & CACHE_F_HOLD;
}

static int check_not_removed(const struct cache_request *request, const struct weft_blob_id *id)
{
	if (is_recovery(request) && weft__removal_is_recorded(request->holder, id, request->client->user->uid))
		return weft_set_error(WEFT_ENOENT, "the blob has been removed from all hosts");
	return 0;
}

static struct cache_owner owner_of(const struct cache_request *request)
{
	uint32_t flags = request->header.flags;

	return (struct cache_owner){.user = request->client->user,
				    .shared = flags & CACHE_F_SHARED,
				    .pinned = flags & CACHE_F_PIN,
				    .is_part = flags & CACHE_F_PART,
				    .put_ns = is_recovery(request) ? 0
								   : weft_worker_renew_now(request->holder->worker)};
}

/* Sets the reply, and the counters of a put. */
static int finish_put(struct cache_request *request, struct cache_blob *blob, bool duplicate, unsigned int copies)
{
	struct weft_cache_stats *stats = &request->holder->stats;

	request->reply.id = blob->id;
	blob->is_recovered = is_recovery(request) && (!duplicate || blob->is_recovered);
	if (is_recovery(request)) {
		stats->recovered += !duplicate;
		return weft__hold_open(request->client, request->header.tag, blob);
	}
	stats->puts++;
	stats->duplicates += duplicate;
	stats->put_bytes += blob->size_bytes;
	copies += !!(request->header.flags & CACHE_F_COPIED);
	stats->put_copied_bytes += copies * blob->size_bytes;
	return request->header.flags & CACHE_F_RETAIN ? weft__hold_open(request->client, request->header.tag, blob) : 0;
}

static void on_job_done(struct pool_job *job, int status)
{
	weft__cache_request_resume(WEFT_CONTAINER_OF(job, struct cache_file, job)->job_user, status);
}

static int run_job(struct cache_request *request, int (*step)(struct pool_job *job))
{
	request->state = CACHE_IN_JOB;
	weft__file_submit(request->file, step, on_job_done, request);
	return CACHE_PENDING;
}

/* A put must not discard its content in favour of a file that may be damaged. */
static int verify_duplicate(const struct cache_request *request, const struct weft_blob_id *id)
{
	struct cache_blob *blob = weft__blob_find(request->holder, id);

	if (!blob || !blob->file->is_on_disk || blob->integrity == BLOB_DAMAGED ||
	    (blob->loaded_at > request->task.started_at && !blob->load_status))
		return 0;
	return weft__blob_load(blob, LOAD_VERIFY, request->task.started_at);
}

static int add_hashed_file(struct cache_request *request)
{
	struct cache_file *file = request->file;
	struct cache_blob *blob = weft__blob_find(request->holder, &file->id);
	bool is_duplicate = blob;
	int rc = verify_duplicate(request, &file->id);

	if (rc < 0)
		return rc;
	rc = weft__blob_add(file, 0, file->size_bytes, &file->id, owner_of(request), &blob);
	request->holder->stats.hashed_bytes += file->size_bytes;
	return rc < 0 ? rc : finish_put(request, blob, is_duplicate, file->is_on_disk ? STAGING_COPIES : 0);
}

static int write_payload_step(struct pool_job *job)
{
	struct cache_file *file = WEFT_CONTAINER_OF(job, struct cache_file, job);
	const struct cache_request *request = file->job_user;
	int rc = 0;

	if (file->write_fd < 0)
		rc = weft__disk_file_allocate(file)
			     ?: weft__disk_pwrite(file->write_fd, request->payload, request->len_bytes, 0);
	return rc ?: weft__disk_file_hash(file);
}

int weft__handle_put(struct cache_request *request)
{
	struct cache_owner owner = owner_of(request);
	struct cache_digest digest;
	struct weft_blob_id id;
	struct cache_blob *blob;
	uint64_t offset = 0;
	int rc = weft__cache_digest(request->payload, request->len_bytes, &digest);

	if (rc == 0)
		rc = weft__cache_id_of_digests(request->len_bytes, &digest, &id) ?: check_not_removed(request, &id);
	if (rc < 0)
		return rc;
	if (request->file)
		return add_hashed_file(request);
	rc = verify_duplicate(request, &id);
	if (rc < 0)
		return rc;
	request->holder->stats.hashed_bytes += request->len_bytes;
	blob = weft__blob_find(request->holder, &id);
	if (blob && blob->integrity != BLOB_DAMAGED) {
		rc = weft__blob_own(blob, owner);
		return rc < 0 ? rc : finish_put(request, blob, true, SOCKET_COPIES);
	}
	if (request->holder->disk)
		rc = weft__make_room_anywhere(request->holder, &request->task, owner.user,
					      weft__slab_cost(owner.user, owner.shared, request->len_bytes),
					      request->len_bytes, false);
	if (rc == CACHE_ON_DISK)
		return weft__disk_file_create(request->holder, owner.user, request->len_bytes, false, &request->file)
			       ?: run_job(request, write_payload_step);
	if (rc == 0)
		rc = weft__slab_store(request->holder, &request->task, owner.user, owner.shared, request->payload,
				      request->len_bytes, &request->file, &offset);
	blob = NULL;
	if (rc == 0)
		rc = weft__blob_add(request->file, offset, request->len_bytes, &id, owner, &blob);
	if (blob) /* it may have been repaired even if the pin has failed */
		blob->digest = digest;
	if (rc != 0)
		return rc;
	return finish_put(request, blob, false, SOCKET_COPIES + 1);
}

/* The request stays, and is the reservation from now on. */
static int reserved(struct cache_request *request)
{
	if (request->outgrown)
		weft__file_unref(request->outgrown);
	request->outgrown = NULL;
	request->state = CACHE_RESERVED;
	request->reply_fd = request->file->write_fd;
	return 0;
}

/* For a reservation of the request's size that has charged_bytes already. The disk cannot honour a placement. */
static int make_room(struct cache_request *request, int numa_node, uint64_t charged_bytes)
{
	uint64_t more_bytes = weft__file_cost(request->header.size) - charged_bytes;

	if (numa_node != WEFT_CACHE_NUMA_ANY)
		return weft__make_room(request->holder, &request->task, request->client->user, more_bytes);
	return weft__make_room_anywhere(request->holder, &request->task, request->client->user, more_bytes,
					request->header.size, request->header.flags & CACHE_F_OVERFLOW);
}

int weft__handle_reserve(struct cache_request *request)
{
	struct cache_user *user = request->client->user;
	int rc;

	if (request->file)
		return reserved(request);
	rc = make_room(request, request->header.numa_node, 0);
	if (rc == CACHE_ON_DISK)
		rc = weft__disk_file_create(request->holder, user, request->header.size, false, &request->file);
	else if (rc == 0)
		rc = weft__file_create(request->holder, user, request->header.size, &request->file);
	if (rc < 0)
		return rc;
	request->file->numa_node = request->header.numa_node;
	return run_job(request, weft__file_allocate_step);
}

static struct cache_request *find_reservation(const struct cache_request *request)
{
	struct cache_request *reservation = weft__cache_request_find(request->client, request->header.value);

	return reservation && reservation->state == CACHE_RESERVED ? reservation : NULL;
}

static void take_over(struct cache_request *request, struct cache_request *reservation)
{
	request->file = reservation->file;
	reservation->file = NULL;
	weft__cache_request_cancel(reservation);
	weft__file_charge(request->file, request->client->user, request->header.size);
}

static int copy_outgrown_step(struct pool_job *job)
{
	struct cache_file *file = WEFT_CONTAINER_OF(job, struct cache_file, job);
	struct cache_request *request = file->job_user;
	uint64_t rest_bytes = request->outgrown->size_bytes - (uint64_t)request->copied_bytes;
	ssize_t copied;

	if (file->write_fd < 0)
		return weft__disk_file_allocate(file) ?: CACHE_PENDING;
	copied = sendfile(file->write_fd, request->outgrown->fd, &request->copied_bytes,
			  MIN(rest_bytes, CACHE_HUGE_BYTES));
	return copied < 0 ? weft__cache_system_error("cannot move a blob to the cache's directory")
	       : copied   ? CACHE_PENDING
			  : 0;
}

static int move_to_disk(struct cache_request *request, struct cache_request *reservation)
{
	int rc = weft__disk_file_create(request->holder, request->client->user, request->header.size, false,
					&request->file);

	if (rc < 0)
		return rc;
	request->outgrown = reservation->file;
	request->holder->stats.put_copied_bytes += reservation->file->size_bytes;
	reservation->file = NULL;
	weft__cache_request_cancel(reservation);
	return run_job(request, copy_outgrown_step);
}

int weft__handle_grow(struct cache_request *request)
{
	struct cache_request *reservation = find_reservation(request);
	int rc;

	if (request->file)
		return reserved(request);
	if (!reservation || request->header.size < reservation->file->size_bytes)
		return weft_set_error(WEFT_EINVAL, "there is no such reservation, or it is larger already");
	if (reservation->file->is_on_disk)
		rc = weft__disk_make_room(request->holder->disk, &request->task, request->client->user,
					  request->header.size - reservation->file->size_bytes);
	else
		rc = make_room(request, reservation->file->numa_node, reservation->file->charged_bytes);
	if (rc == CACHE_ON_DISK)
		return move_to_disk(request, reservation);
	if (rc < 0)
		return rc;
	take_over(request, reservation);
	return run_job(request, weft__file_allocate_step);
}

int weft__handle_seal(struct cache_request *request)
{
	struct cache_request *reservation = find_reservation(request);

	if (request->file)
		return add_hashed_file(request);
	if (!reservation || request->header.size > reservation->file->size_bytes)
		return weft_set_error(WEFT_EINVAL, "cannot seal %" PRIu64 " bytes: that is more than was reserved",
				      request->header.size);
	take_over(request, reservation);
	if (request->file->is_on_disk)
		weft__request_report_disk(request);
	return run_job(request, weft__file_hash_step);
}

bool weft__offer_is_pending(const struct cache_request *request)
{
	WEFT_LIST_FOR_EACH(at, &request->holder->offers) {
		const struct cache_request *offer = WEFT_CONTAINER_OF(at, struct cache_request, kind_link);

		if (offer == request)
			break;
		if (cache_id_equal(&offer->header.id, &request->header.id))
			return true;
	}
	return false;
}

/* The offered id is only a hint: it lets gets, and other offers of the same file, wait for this one. */
int weft__handle_offer(struct cache_request *request)
{
	struct cache_blob *blob = weft__blob_find(request->holder, &request->header.id);
	uint64_t size_bytes, inode;
	int rc;

	if (check_not_removed(request, &request->header.id) < 0)
		return -WEFT_ENOENT;
	if (request->file && !cache_id_equal(&request->file->id, &request->header.id))
		return weft_set_error(WEFT_EINVAL, "the offered file does not have the id that was given");
	if (request->file)
		return add_hashed_file(request);
	rc = weft__file_check(request->fd, &size_bytes, &inode);
	if (rc < 0)
		return rc;
	if (blob && !blob->file->is_slab && !blob->file->is_on_disk && blob->file->inode == inode) {
		rc = weft__blob_own(blob, owner_of(request));
		return rc < 0 ? rc : finish_put(request, blob, true, 0);
	}
	if (weft_list_empty(&request->kind_link))
		weft_list_push_back(&request->holder->offers, &request->kind_link);
	if (weft__offer_is_pending(request))
		return -WEFT_EAGAIN;
	rc = weft__make_room(request->holder, &request->task, request->client->user, weft__file_cost(size_bytes));
	if (rc == 0)
		rc = weft__file_adopt(request->holder, request->client->user, request->fd, size_bytes, &request->file);
	return rc < 0 ? rc : run_job(request, weft__file_hash_step);
}
