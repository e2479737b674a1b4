/* SPDX-License-Identifier: Apache-2.0 */
#include "transfer/retrieval.h"

#include "transfer/fetch.h"
#include <weft_internal/job_pool.h>

#include <stdlib.h>
#include <sys/param.h>

#define RETRIEVAL_OF(at) WEFT_CONTAINER_OF(at, struct cache_retrieval, link)

void weft__retrieval_open(struct weft_cache_cluster *cluster, struct cache_retrieval *retrieval)
{
	retrieval->cluster = cluster;
	retrieval->waiters[0] = (struct fetch_waiter){.retrieval = retrieval,
						      .id = retrieval->id,
						      .result = &retrieval->blob};
	weft_list_push_back(&cluster->retrievals, &retrieval->link);
	weft__transfer_wake(cluster);
}

void weft__retrieval_close(struct cache_retrieval *retrieval)
{
	for (size_t i = 0; i < RETRIEVAL_WINDOW; i++)
		if (retrieval->waiters[i].fetch)
			weft_list_remove(&retrieval->waiters[i].link);
	for (uint32_t i = 0; i < retrieval->next_part; i++)
		if (retrieval->parts[i])
			weft__holder_release(retrieval->parts[i]);
	if (retrieval->blob)
		weft__holder_release(retrieval->blob);
	free(retrieval->parts);
	free(retrieval->error);
	weft_list_remove(&retrieval->link);
	weft__transfer_wake(retrieval->cluster);
}

void weft__retrieval_fetched(struct fetch_waiter *waiter, int status)
{
	struct cache_retrieval *retrieval = waiter->retrieval;

	waiter->has_fetched = waiter->fetch->uid == retrieval->uid; /* another user may have other sources */
	waiter->fetch = NULL;
	if (waiter->has_fetched && status < 0 && !retrieval->status)
		retrieval->status = weft__error_save(status, &retrieval->error);
}

static bool may_add_fetch(const struct cache_retrieval *retrieval)
{
	return retrieval->cluster->fetch_count <
	       (retrieval->is_for_light_client ? TRANSFER_FETCHES_MAX : TRANSFER_BULK_FETCHES_MAX);
}

static int start_fetch(struct cache_retrieval *retrieval, struct fetch_waiter *waiter)
{
	const struct weft__transfer_message *push = retrieval->push;
	struct cache_fetch *fetch;
	int rc = weft__fetch_open(retrieval->cluster, &waiter->id, retrieval->uid, may_add_fetch(retrieval), &fetch);

	waiter->is_queued = rc == -WEFT_EAGAIN;
	if (rc < 0)
		return rc;
	fetch->is_part = (retrieval->parts || retrieval->is_part) &&
			 (fetch->is_part || weft_list_empty(&fetch->waiters));
	fetch->directory_bytes = MAX(fetch->directory_bytes, retrieval->total_bytes);
	waiter->fetch = fetch;
	weft_list_push_back(&fetch->waiters, &waiter->link);
	if (push && !fetch->has_trees && !fetch->is_sharing && fetch->uid == retrieval->uid) {
		fetch->has_trees = true;
		fetch->is_chain = push->flags & TRANSFER_CHAIN;
		weft__scheduler_add_trees(&fetch->scheduler, retrieval->origin, push->members, push->number,
					  push->member_count);
		if (fetch->is_chain)
			weft__scheduler_redirect(&fetch->scheduler, push->members, push->member_count);
	}
	return -WEFT_EAGAIN;
}

/* 0 once the waiter has its blob and is free. */
static int advance_waiter(struct cache_retrieval *retrieval, struct fetch_waiter *waiter)
{
	int rc;

	if (!waiter->result)
		return 0;
	if (waiter->fetch || (waiter->is_queued && !may_add_fetch(retrieval)))
		return -WEFT_EAGAIN;
	rc = weft__holder_acquire(retrieval->cluster->holder, &waiter->id, retrieval->uid, waiter->result);
	if (rc == -WEFT_ENOENT && weft__holder_is_loading(retrieval->cluster->holder, &waiter->id, retrieval->uid))
		return -WEFT_EAGAIN;
	if (rc == -WEFT_ENOENT && !waiter->has_fetched)
		return start_fetch(retrieval, waiter);
	if (rc == 0) {
		retrieval->done_bytes += (*waiter->result)->size_bytes;
		waiter->result = NULL;
	}
	return rc;
}

static int read_manifest(struct cache_retrieval *retrieval)
{
	const struct cache_ref *blob = retrieval->blob;

	retrieval->total_bytes = blob->size_bytes;
	if (!retrieval->with_parts || !blob->data ||
	    weft__directory_parse(blob->data, blob->size_bytes, &retrieval->manifest) < 0)
		return 0;
	for (uint32_t i = 0; i < retrieval->manifest.part_count; i++)
		retrieval->total_bytes += weft__directory_part(&retrieval->manifest, i).size_bytes;
	retrieval->parts = calloc(retrieval->manifest.part_count + 1, sizeof(struct cache_ref *));
	return retrieval->parts ? 0 : weft_set_error(WEFT_ENOMEM, "no memory to fetch a directory");
}

static int advance(struct cache_retrieval *retrieval)
{
	int rc = weft__error_restore(retrieval->status, &retrieval->error), status = 0;
	unsigned int window;

	if (rc == 0 && !retrieval->blob)
		rc = advance_waiter(retrieval, &retrieval->waiters[0]) ?: read_manifest(retrieval);
	if (rc < 0 || !retrieval->parts)
		return rc;
	window = MIN(weft__holder_parallel_parts(retrieval->cluster->holder, retrieval->total_bytes), RETRIEVAL_WINDOW);
	for (struct fetch_waiter *waiter = retrieval->waiters; waiter < retrieval->waiters + window; waiter++) {
		while ((rc = advance_waiter(retrieval, waiter)) == 0 &&
		       retrieval->next_part < retrieval->manifest.part_count) {
			*waiter = (struct fetch_waiter){
				.retrieval = retrieval,
				.id = weft__directory_part(&retrieval->manifest, retrieval->next_part).id,
				.result = &retrieval->parts[retrieval->next_part]};
			retrieval->next_part++;
		}
		if (rc < 0 && rc != -WEFT_EAGAIN)
			return rc;
		status = status ?: rc;
	}
	return status;
}

static void update(struct cache_retrieval *retrieval, int status)
{
	if (status != -WEFT_EAGAIN)
		weft_list_remove(&retrieval->link);
	if (status < 0 && status != -WEFT_EAGAIN && retrieval->parts)
		weft_set_error(-status, "cannot fetch a part of the directory: %s", weft_last_error());
	retrieval->update(retrieval, status);
}

void weft__retrieval_step(struct weft_cache_cluster *cluster)
{
	WEFT_LIST_FOR_EACH(at, &cluster->retrievals)
		update(RETRIEVAL_OF(at), advance(RETRIEVAL_OF(at)));
}

void weft__retrieval_abort_all(struct weft_cache_cluster *cluster)
{
	WEFT_LIST_FOR_EACH(at, &cluster->retrievals)
		update(RETRIEVAL_OF(at), weft_set_error(WEFT_ECLOSED, "the cache is shutting down"));
}

uint64_t weft__retrieval_done_bytes(const struct cache_retrieval *retrieval)
{
	uint64_t done_bytes = retrieval->done_bytes;

	for (size_t i = 0; i < RETRIEVAL_WINDOW; i++)
		if (retrieval->waiters[i].fetch)
			done_bytes += weft__fetch_done_bytes(retrieval->waiters[i].fetch);
	return done_bytes;
}

void weft__retrieval_report(const struct cache_retrieval *retrieval, struct cache_remote_request *request)
{
	const struct cache_fetch *fetch = NULL;
	char text[REMOTE_WAIT_BYTES];

	for (size_t i = 0; !fetch && i < RETRIEVAL_WINDOW; i++)
		fetch = retrieval->waiters[i].fetch;
	if (!fetch || !weft__remote_request_wants_progress(request))
		return;
	weft__fetch_describe(fetch, text);
	weft__remote_request_progress(request, weft__retrieval_done_bytes(retrieval),
				      retrieval->blob || !fetch->partial
					      ? retrieval->total_bytes
					      : weft__partial_ref(fetch->partial)->size_bytes,
				      text);
}

/* ---- for a client's get ---- */

struct client_get {
	struct cache_retrieval retrieval;
	struct cache_remote_request *request;
};

static void update_get(struct cache_retrieval *retrieval, int status)
{
	struct client_get *get = WEFT_CONTAINER_OF(retrieval, struct client_get, retrieval);

	if (status == -WEFT_EAGAIN) {
		weft__retrieval_report(retrieval, get->request);
		return;
	}
	weft__remote_request_done(get->request, status, 0);
	weft__retrieval_close(retrieval);
	free(get);
}

void weft__cache_get_start(void *cluster, struct cache_remote_request *request)
{
	struct client_get *get = request->user = malloc(sizeof *get);

	if (!get) {
		weft__remote_request_done(request, weft_set_error(WEFT_ENOMEM, "no memory for a fetch"), 0);
		return;
	}
	*get = (struct client_get){{.id = request->id,
				    .uid = request->uid,
				    .with_parts = request->with_parts,
				    .is_part = request->is_part,
				    .is_for_light_client = request->is_from_light_client,
				    .update = update_get},
				   request};
	weft__retrieval_open(cluster, &get->retrieval);
}

void weft__cache_get_cancel(struct cache_remote_request *request)
{
	struct client_get *get = request->user;

	weft__retrieval_close(&get->retrieval);
	free(get);
}
