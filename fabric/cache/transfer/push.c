/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The receiver of a broadcast or hand-over. The origin repeats its push until it has the result, so any report may be lost.
 */
#include "transfer/pins.h"

#include <stdlib.h>

#define PUSHES_MAX 4096

struct accepted_push {
	struct weft_list link;
	struct cache_retrieval retrieval;
	struct weft__transfer_message message;
	uint64_t pinning_host; /* whose plain pin comes with it, or 0 */
};

static void report(struct weft_cache_cluster *cluster, uint64_t origin, const struct weft__transfer_message *push,
		   int status, uint64_t done_bytes)
{
	const struct weft__transfer_message message = {.type = TRANSFER_REPORT,
						       .flags = push->flags & (TRANSFER_DIRECTORY | TRANSFER_ON_DISK),
						       .status = status,
						       .number = (uint32_t)cache_chunk_count(done_bytes),
						       .tag = push->tag};

	weft__transfer_send(cluster, origin, &message);
}

static int pin(struct weft_cache_cluster *cluster, const struct accepted_push *push)
{
	const struct cache_keep keep = {.id = push->message.id,
					.uid = push->message.uid,
					.kind = KEEP_FOR_HOST,
					.key = push->pinning_host};

	if (push->pinning_host == cluster->self && push->message.type == TRANSFER_HAND_OVER)
		return weft__holder_take_back_pin(cluster->holder, &keep.id, keep.uid);
	if (push->pinning_host == cluster->self)
		return weft__holder_pin(cluster->holder, &keep.id, keep.uid, true);
	weft__hand_back_wake(cluster);
	return weft__holder_keep(cluster->holder, &keep);
}

/* The origin may delete its disk next, so a cluster-wide pin cannot wait for its next round to take this copy. */
static int make_durable(struct weft_cache_cluster *cluster, const struct accepted_push *push)
{
	bool is_pinned = push->pinning_host;
	enum cache_durability durability;

	WEFT_LIST_FOR_EACH(at, &cluster->pins) {
		const struct cache_keep keep = pin_keep(PIN_OF(at));

		if (keep.uid != push->message.uid || !cache_id_equal(&keep.id, &push->message.id))
			continue;
		if (weft__holder_keep(cluster->holder, &keep) < 0)
			return -WEFT_ENOSPC;
		/* Rounds in progress, here and elsewhere, still count the origin's copy. */
		PIN_OF(at)->lease_end_ns = weft_worker_renew_now(cluster->worker) + PIN_LEASE_NS;
		is_pinned = true;
	}
	if (push->pinning_host && !weft__holder_count_plain_pins(cluster->holder, 0))
		return -WEFT_EBUSY;
	durability = is_pinned ? weft__holder_check_durability(cluster->holder, &push->message.id) : DURABLE_IN_MEMORY;
	return durability == DURABLE_SOON ? -WEFT_EBUSY : durability == DURABLE_FAILED ? -WEFT_EIO : 0;
}

static void update(struct cache_retrieval *retrieval, int status)
{
	struct accepted_push *push = WEFT_CONTAINER_OF(retrieval, struct accepted_push, retrieval);
	struct weft_cache_cluster *cluster = retrieval->cluster;

	if (status == -WEFT_EAGAIN)
		return;
	if (cluster->is_draining)
		status = -WEFT_ENOTSUP;
	else if (status == 0 && push->pinning_host)
		status = pin(cluster, push);
	if (status == 0 && push->message.flags & TRANSFER_ON_DISK)
		status = make_durable(cluster, push);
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

/* A stopping member needs no write grant for a blob that this host has already, or that a cluster-wide pin asks for. */
static bool needs_no_grant(struct weft_cache_cluster *cluster, uint64_t origin,
			   const struct weft__transfer_message *push)
{
	if (!(push->flags & TRANSFER_ON_DISK) || (push->type == TRANSFER_HAND_OVER && push->members[0] != origin))
		return false;
	WEFT_LIST_FOR_EACH(at, &cluster->pins)
		if (PIN_OF(at)->uid == push->uid && cache_id_equal(&PIN_OF(at)->id, &push->id))
			return true;
	return weft__holder_has_whole(cluster->holder, &push->id, push->uid);
}

static int accept_push(struct weft_cache_cluster *cluster, uint64_t origin,
		       const struct weft__transfer_message *message, uint64_t *done_bytes)
{
	bool is_hand_over = message->type == TRANSFER_HAND_OVER, may_pin;
	struct accepted_push *push;
	size_t count = 0;

	if (!cluster->holder || cluster->is_draining) /* a broadcast to all skips it */
		return -WEFT_ENOTSUP;
	if (weft__records_ban(cluster, origin, &message->id))
		return -WEFT_ENOENT;
	if (is_hand_over && message->members[0] == cluster->self) {
		if (weft__holder_is_loading(cluster->holder, NULL, 0))
			return -WEFT_EAGAIN;
		if (weft__holder_has_restored(cluster->holder, &message->id,
					      message->uid)) /* it may be unpinned since */
			return 0;
	}
	may_pin = may_write(cluster, origin);
	if (!may_pin && !needs_no_grant(cluster, origin, message))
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
				       .message = *message,
				       .pinning_host = !may_pin                        ? 0
						       : is_hand_over                  ? message->members[0]
						       : message->flags & TRANSFER_PIN ? cluster->self
										       : 0};
	if (is_hand_over) /* the origin is the only source */
		push->message.member_count = push->message.number = 0;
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
