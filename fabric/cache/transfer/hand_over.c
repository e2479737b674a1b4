/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A stopping member leaves its pinned and named blobs with others. It searches for each, and pushes it to one member after the
 * other until one confirms. A member that has a copy comes first, and confirms without a transfer.
 */
#include "transfer/transfer.h"

#include <stdlib.h>

#define WINDOW 32 /* blobs at a time */
#define TIMEOUT_NS (30000 * TRANSFER_MS)
#define PUSH_INTERVAL_NS (1000 * TRANSFER_MS)
#define UNANSWERED_MAX 3

struct outgoing_blob {
	struct weft_blob_id id;
	uint32_t uid;
	bool is_pinned;
};

struct blob_push {
	const struct outgoing_blob *blob; /* NULL: the slot is free */
	uint64_t tag;                     /* of the search, and then of the push */
	uint64_t member;                  /* 0 while it searches */
	uint64_t retransmit_ns;
	size_t tried_count;
	unsigned int unanswered;
};

struct cache_hand_over {
	struct weft__member_list members;
	struct outgoing_blob *blobs;
	size_t count, started_count, confirmed_count;
	uint64_t deadline_ns;
	struct blob_push pushes[WINDOW];
};

struct blob_selection {
	struct cache_hand_over *hand_over;
	struct weft_blob_id *named; /* sorted */
	size_t named_count;
};

static int compare_ids(const void *a, const void *b)
{
	return memcmp(a, b, sizeof(struct weft_blob_id));
}

static void select_blob(const struct weft_blob_id *id, uint32_t uid, bool is_pinned, void *user)
{
	const struct blob_selection *selection = user;
	struct cache_hand_over *hand_over = selection->hand_over;

	if (is_pinned || bsearch(id, selection->named, selection->named_count, sizeof *id, compare_ids))
		hand_over->blobs[hand_over->count++] = (struct outgoing_blob){*id, uid, is_pinned};
}

static int start(struct weft_cache_cluster *cluster, const struct weft_blob_id *named, size_t named_count)
{
	struct cache_hand_over *hand_over = cluster->hand_over = calloc(1, sizeof *hand_over);
	struct blob_selection selection = {hand_over, calloc(named_count + 1, sizeof *named), named_count};

	if (hand_over && selection.named && weft__transfer_members(cluster, false, 0, &hand_over->members))
		hand_over->blobs = calloc(weft__holder_owners(cluster->holder, NULL, NULL) + 1,
					  sizeof *hand_over->blobs);
	if (!hand_over || !hand_over->blobs) {
		free(selection.named);
		weft__hand_over_close(cluster);
		return weft_set_error(WEFT_ENOMEM, "no memory to hand over blobs");
	}
	if (named_count)
		qsort(memcpy(selection.named, named, named_count * sizeof *named), named_count, sizeof *named,
		      compare_ids);
	weft__holder_owners(cluster->holder, select_blob, &selection);
	free(selection.named);
	hand_over->deadline_ns = weft_worker_now(cluster->worker) + TIMEOUT_NS;
	return 0;
}

static void push_to(struct weft_cache_cluster *cluster, struct blob_push *push, uint64_t member)
{
	*push = (struct blob_push){push->blob, weft__transfer_unique(cluster), member,
				   .tried_count = push->tried_count};
}

/* Each blob begins at another member, to spread them. */
static void try_next_member(struct weft_cache_cluster *cluster, struct blob_push *push)
{
	const struct cache_hand_over *hand_over = cluster->hand_over;
	size_t first = (size_t)(push->blob - hand_over->blobs);

	if (push->tried_count == hand_over->members.count)
		push->blob = NULL;
	else
		push_to(cluster, push,
			hand_over->members.ids[(first + push->tried_count++) % hand_over->members.count]);
}

static struct blob_push *find(const struct weft_cache_cluster *cluster, uint64_t tag, uint64_t member)
{
	for (size_t i = 0; cluster->hand_over && i < WINDOW; i++) {
		struct blob_push *push = &cluster->hand_over->pushes[i];

		if (push->blob && push->tag == tag && push->member == member)
			return push;
	}
	return NULL;
}

void weft__hand_over_searched(struct weft_cache_cluster *cluster, uint64_t tag, uint64_t holder)
{
	struct blob_push *push = find(cluster, tag, 0);

	if (push && holder)
		push_to(cluster, push, holder);
	else if (push)
		try_next_member(cluster, push);
}

void weft__hand_over_on_report(struct weft_cache_cluster *cluster, uint64_t from,
			       const struct weft__transfer_message *report)
{
	struct blob_push *push = find(cluster, report->tag, from);

	if (!push)
		return;
	if (report->status == -WEFT_EAGAIN) {
		push->unanswered = 0;
	} else if (report->status < 0) {
		try_next_member(cluster, push);
	} else {
		cluster->hand_over->confirmed_count++;
		push->blob = NULL;
	}
}

static void start_search(struct weft_cache_cluster *cluster, struct blob_push *push, const struct outgoing_blob *blob)
{
	struct weft__transfer_message query = {.id = blob->id, .uid = blob->uid};

	*push = (struct blob_push){blob, .tag = weft__search_start(cluster, &query)};
	if (!push->tag)
		try_next_member(cluster, push);
}

static void send_push(struct weft_cache_cluster *cluster, struct blob_push *push)
{
	const struct weft__transfer_message message = {.type = TRANSFER_PUSH,
						       .flags = push->blob->is_pinned ? TRANSFER_PIN : 0,
						       .uid = push->blob->uid,
						       .tag = push->tag,
						       .id = push->blob->id};

	push->retransmit_ns = weft_worker_now(cluster->worker) + PUSH_INTERVAL_NS;
	if (++push->unanswered > UNANSWERED_MAX)
		try_next_member(cluster, push);
	else
		weft__transfer_send(cluster, push->member, &message);
}

/* Returns whether any blob is left. */
static bool step(struct weft_cache_cluster *cluster)
{
	struct cache_hand_over *hand_over = cluster->hand_over;
	bool is_busy = false;

	for (struct blob_push *push = hand_over->pushes; push < hand_over->pushes + WINDOW; push++) {
		if (!push->blob && hand_over->started_count < hand_over->count)
			start_search(cluster, push, &hand_over->blobs[hand_over->started_count++]);
		if (push->blob && push->member && weft_worker_now(cluster->worker) >= push->retransmit_ns)
			send_push(cluster, push);
		is_busy |= push->blob != NULL;
	}
	return is_busy || hand_over->started_count < hand_over->count;
}

bool weft_cache_cluster_drain(struct weft_cache_cluster *cluster)
{
	cluster->is_draining = true;
	return cluster->holder && weft__holder_owners(cluster->holder, NULL, NULL);
}

int weft_cache_cluster_hand_over(struct weft_cache_cluster *cluster, const struct weft_blob_id *named,
				 size_t named_count)
{
	const struct cache_hand_over *hand_over;

	if (!cluster->hand_over) {
		int rc = weft_cache_cluster_drain(cluster) ? start(cluster, named, named_count) : 0;

		if (!cluster->hand_over)
			return rc;
	}
	hand_over = cluster->hand_over;
	if (hand_over->members.count && weft_worker_now(cluster->worker) < hand_over->deadline_ns && step(cluster))
		return -WEFT_EAGAIN;
	if (hand_over->confirmed_count == hand_over->count)
		return 0;
	return weft_set_error(WEFT_EUNREACHABLE, "no other host took %zu of %zu pinned or named blobs",
			      hand_over->count - hand_over->confirmed_count, hand_over->count);
}

void weft__hand_over_close(struct weft_cache_cluster *cluster)
{
	if (cluster->hand_over) {
		free(cluster->hand_over->members.ids);
		free(cluster->hand_over->blobs);
	}
	free(cluster->hand_over);
	cluster->hand_over = NULL;
}
