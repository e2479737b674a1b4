/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The receiver of a broadcast, hand-over or removal. The origin repeats its push until it has the result, so any report may be lost.
 */
#include "transfer/retrieval.h"

#include <stdlib.h>

#define PUSHES_MAX 4096

struct accepted_push {
	struct weft_list link;
	struct cache_retrieval retrieval;
	struct weft__transfer_message message;
};

static void report(struct weft_cache_cluster *cluster, uint64_t origin, const struct weft__transfer_message *push,
		   int status, uint64_t done_bytes)
{
	const struct weft__transfer_message message = {.type = TRANSFER_REPORT,
						       .flags = push->flags & TRANSFER_DIRECTORY,
						       .status = status,
						       .number = (uint32_t)cache_chunk_count(done_bytes),
						       .tag = push->tag};

	weft__transfer_send(cluster, origin, &message);
}

static void update(struct cache_retrieval *retrieval, int status)
{
	struct accepted_push *push = WEFT_CONTAINER_OF(retrieval, struct accepted_push, retrieval);
	struct weft_cache_cluster *cluster = retrieval->cluster;

	if (status == -WEFT_EAGAIN)
		return;
	if (cluster->is_draining)
		status = -WEFT_ENOTSUP;
	else if (status == 0 && push->message.flags & TRANSFER_PIN)
		status = weft__holder_pin(cluster->holder, &retrieval->id, retrieval->uid, true);
	report(cluster, retrieval->origin, &push->message, status, 0);
	weft__retrieval_close(retrieval);
	weft_list_remove(&push->link);
	free(push);
}

static bool may_write(const struct weft_cache_cluster *cluster, uint64_t origin)
{
	char name[WEFT_NAME_MAX + 1];

	return weft__holder_authorize_member(cluster->holder, weft__transfer_name(cluster, origin, name), true) == 0;
}

static int accept_push(struct weft_cache_cluster *cluster, uint64_t origin,
		       const struct weft__transfer_message *message, uint64_t *done_bytes)
{
	struct accepted_push *push;
	size_t count = 0;

	if (!cluster->holder || cluster->is_draining) /* a broadcast to all skips it */
		return -WEFT_ENOTSUP;
	if (!may_write(cluster, origin))
		return -WEFT_EACCES;
	WEFT_LIST_FOR_EACH(at, &cluster->pushes) {
		push = WEFT_CONTAINER_OF(at, struct accepted_push, link);
		count++;
		if (push->retrieval.origin == origin && push->message.tag == message->tag) {
			*done_bytes = weft__retrieval_done_bytes(&push->retrieval);
			return -WEFT_EAGAIN;
		}
	}
	if (count == PUSHES_MAX)
		return -WEFT_EBUSY;
	push = malloc(sizeof *push);
	if (!push)
		return -WEFT_ENOMEM;
	/* An origin of version 0.1 does not know that a blob is a directory, so its push never says so. */
	*push = (struct accepted_push){.retrieval = {.id = message->id,
						     .uid = message->uid,
						     .with_parts = true,
						     .origin = origin,
						     .push = &push->message,
						     .update = update},
				       .message = *message};
	weft_list_push_back(&cluster->pushes, &push->link);
	weft__retrieval_open(cluster, &push->retrieval);
	return -WEFT_EAGAIN;
}

void weft__push_receive(struct weft_cache_cluster *cluster, uint64_t origin, const struct weft__transfer_message *push)
{
	uint64_t done_bytes = 0;
	int status = accept_push(cluster, origin, push, &done_bytes);

	report(cluster, origin, push, status, done_bytes);
}

static int remove_copy(struct weft_cache_cluster *cluster, uint64_t origin, const struct weft__transfer_message *query)
{
	char name[WEFT_NAME_MAX + 1];

	if (!weft__holder_member_may_remove(cluster->holder, weft__transfer_name(cluster, origin, name)))
		return -WEFT_EACCES;
	WEFT_LIST_FOR_EACH(at, &cluster->pushes) /* it would bring the blob back */
		if (cache_id_equal(&WEFT_CONTAINER_OF(at, struct accepted_push, link)->message.id, &query->id))
			return -WEFT_EAGAIN;
	return weft__holder_remove_own(cluster->holder, &query->id, query->uid);
}

void weft__push_remove(struct weft_cache_cluster *cluster, uint64_t origin, const struct weft__transfer_message *query)
{
	report(cluster, origin, query, cluster->holder ? remove_copy(cluster, origin, query) : 0, 0);
}
