/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A stopping member leaves its pinned and named blobs with others. It searches for each, and pushes it to one member after the
 * other until one confirms. A member that has a copy comes first, and confirms without a transfer. A plain pin goes
 * along, and hand_back.c returns it.
 */
#include "transfer/transfer.h"

#include <stdlib.h>

#define WINDOW 32                        /* blobs at a time */
#define RESTARTS_MAX 8u                  /* of a blob's transfer that still count as progress, so that a stop ends */
#define TIMEOUT_NS (30000 * TRANSFER_MS) /* without progress */
#define PUSH_INTERVAL_NS (1000 * TRANSFER_MS)
#define SAVE_POLL_NS (20 * TRANSFER_MS)
#define UNANSWERED_MAX 3
#define UNANSWERED_ALIVE_MAX 15 /* on a slow link, a push queues behind chunks */

struct handed_blob {
	struct weft_blob_id id;
	uint32_t uid;
	bool is_directory, is_saved, is_only_named;
	uint64_t pinning_host; /* whose plain pin goes with it, or 0 */
};

struct blob_push {
	const struct handed_blob *blob; /* NULL: the slot is free */
	uint64_t tag;                   /* of the search, and then of the push */
	uint64_t member;                /* 0 while it searches */
	uint64_t retransmit_ns;
	size_t tried_count;
	bool awaits_features;
	bool should_retry;    /* a member of this round may yet take it */
	uint32_t piece_count; /* up to the last that was requested */
	unsigned int unanswered, restart_count;
};

struct cache_hand_over {
	struct weft__member_list members;
	struct handed_blob *blobs;
	size_t count, started_count, confirmed_count;
	uint64_t deadline_ns;
	struct blob_push pushes[WINDOW];
};

struct blob_selection {
	const struct weft_cache_cluster *cluster;
	struct cache_hand_over *hand_over;
	struct weft_blob_id *named; /* sorted */
	size_t named_count;
};

static int compare_ids(const void *a, const void *b)
{
	return memcmp(a, b, sizeof(struct weft_blob_id));
}

static void select_blob(const struct cache_ownership *owned, void *user)
{
	const struct blob_selection *selection = user;
	struct cache_hand_over *hand_over = selection->hand_over;
	struct handed_blob blob = {owned->id,
				   owned->uid,
				   owned->is_directory,
				   owned->is_saved,
				   !owned->is_pinned && !owned->is_kept,
				   owned->is_pinned ? selection->cluster->self : 0};

	if (owned->is_pinned || owned->is_kept ||
	    bsearch(&owned->id, selection->named, selection->named_count, sizeof owned->id, compare_ids))
		hand_over->blobs[hand_over->count++] = blob;
	if (!owned->is_kept)
		return;
	WEFT_LIST_FOR_EACH(at, weft__holder_keeps(selection->cluster->holder)) {
		if (KEEP_OF(at)->kind != KEEP_FOR_HOST || KEEP_OF(at)->uid != blob.uid ||
		    !cache_id_equal(&KEEP_OF(at)->id, &blob.id))
			continue;
		if (!hand_over->blobs[hand_over->count - 1].pinning_host) /* one push does for both */
			hand_over->count--;
		blob.pinning_host = KEEP_OF(at)->key;
		hand_over->blobs[hand_over->count++] = blob;
	}
}

/* A service manager may kill a long stop, and that loses only the blobs that are not on disk. */
static int compare_unsaved_first(const void *a, const void *b)
{
	return ((const struct handed_blob *)a)->is_saved - ((const struct handed_blob *)b)->is_saved;
}

static int start(struct weft_cache_cluster *cluster, const struct weft_blob_id *named, size_t named_count)
{
	struct cache_hand_over *hand_over = cluster->hand_over = calloc(1, sizeof *hand_over);
	struct blob_selection selection = {cluster, hand_over, calloc(named_count + 1, sizeof *named), named_count};
	size_t room = weft__holder_owners(cluster->holder, NULL, NULL) + 1;

	WEFT_LIST_FOR_EACH(at, weft__holder_keeps(cluster->holder))
		room++;
	if (hand_over && selection.named && weft__transfer_members(cluster, MEMBERS_RUNNING, 0, &hand_over->members))
		hand_over->blobs = calloc(room, sizeof *hand_over->blobs);
	if (!hand_over || !hand_over->blobs) {
		free(selection.named);
		weft__hand_over_close(cluster);
		return weft_set_error(WEFT_ENOMEM, "no memory to hand over blobs");
	}
	if (named_count)
		qsort(memcpy(selection.named, named, named_count * sizeof *named), named_count, sizeof *named,
		      compare_ids);
	weft__holder_owners(cluster->holder, select_blob, &selection);
	qsort(hand_over->blobs, hand_over->count, sizeof *hand_over->blobs, compare_unsaved_first);
	free(selection.named);
	hand_over->deadline_ns = weft_worker_now(cluster->worker) + TIMEOUT_NS;
	return 0;
}

static void push_to(struct weft_cache_cluster *cluster, struct blob_push *push, uint64_t member)
{
	if (!push->member)
		push->tag = weft__transfer_unique(cluster);
	if (push->piece_count && push->restart_count++ < RESTARTS_MAX)
		push->piece_count = 0;
	push->member = member;
	push->retransmit_ns = push->unanswered = 0;
}

/* Each blob begins at another member, to spread them. */
static void try_next_member(struct weft_cache_cluster *cluster, struct blob_push *push)
{
	const struct cache_hand_over *hand_over = cluster->hand_over;
	size_t first = (size_t)(push->blob - hand_over->blobs);

	if (push->tried_count == hand_over->members.count && push->should_retry) {
		push->tried_count = 0;
		push->should_retry = false;
	}
	if (push->tried_count == hand_over->members.count)
		push->blob = NULL;
	else
		push_to(cluster, push,
			hand_over->members.ids[(first + push->tried_count++) % hand_over->members.count]);
}

static void skip_unreachable(struct weft_cache_cluster *cluster, struct blob_push *push)
{
	push->should_retry |= weft__transfer_state(cluster, push->member) != WEFT_OVERLAY_LEFT;
	try_next_member(cluster, push);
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

void weft__hand_over_extend(struct weft_cache_cluster *cluster)
{
	if (cluster->hand_over)
		cluster->hand_over->deadline_ns = weft_worker_now(cluster->worker) + TIMEOUT_NS;
}

static void note_progress(struct weft_cache_cluster *cluster, struct blob_push *push, uint32_t piece_count)
{
	push->unanswered = 0;
	if (piece_count > push->piece_count) {
		push->piece_count = piece_count;
		cluster->hand_over->deadline_ns = weft_worker_now(cluster->worker) + TIMEOUT_NS;
	}
}

void weft__hand_over_on_request(struct weft_cache_cluster *cluster, const struct weft__transfer_message *request)
{
	for (size_t i = 0; cluster->hand_over && i < WINDOW; i++) {
		struct blob_push *push = &cluster->hand_over->pushes[i];

		if (!push->blob || push->member != request->members[0])
			continue;
		if (push->blob->is_directory) /* its reports tell the progress */
			push->unanswered = 0;
		else if (cache_id_equal(&push->blob->id, &request->id))
			note_progress(cluster, push, request->number + 1);
	}
}

/* Eviction has already taken a part of it from all hosts, so this host has no copy to lose. */
static bool is_already_lost(struct weft_cache_cluster *cluster, const struct handed_blob *blob, int status)
{
	return status == -WEFT_ENOENT && blob->is_only_named &&
	       !weft__holder_has_whole(cluster->holder, &blob->id, blob->uid);
}

void weft__hand_over_on_report(struct weft_cache_cluster *cluster, uint64_t from,
			       const struct weft__transfer_message *report)
{
	struct blob_push *push = find(cluster, report->tag, from);

	if (!push)
		return;
	if (report->status == -WEFT_EAGAIN) {
		note_progress(cluster, push, report->number);
	} else if (report->status == -WEFT_EBUSY && report->flags & TRANSFER_ON_DISK) {
		note_progress(cluster, push, UINT32_MAX);
		push->retransmit_ns = weft_worker_now(cluster->worker) + SAVE_POLL_NS;
	} else if (report->status == -WEFT_EUNREACHABLE) {
		skip_unreachable(cluster, push);
	} else if (transfer_report_status(report, push->blob->is_directory) < 0 &&
		   !is_already_lost(cluster, push->blob, report->status)) {
		try_next_member(cluster, push);
	} else {
		struct cache_keep *passed_on =
			weft__holder_find_keep(cluster->holder, &(struct cache_keep){.id = push->blob->id,
										     .uid = push->blob->uid,
										     .kind = KEEP_FOR_HOST,
										     .key = push->blob->pinning_host});

		if (passed_on)
			weft__holder_unkeep(cluster->holder, passed_on);
		cluster->hand_over->confirmed_count++;
		cluster->hand_over->deadline_ns = weft_worker_now(cluster->worker) + TIMEOUT_NS;
		push->blob = NULL;
	}
}

static void start_search(struct weft_cache_cluster *cluster, struct blob_push *push, const struct handed_blob *blob)
{
	struct weft__transfer_message query = {.id = blob->id, .uid = blob->uid};

	*push = (struct blob_push){blob, .tag = weft__search_start(cluster, &query)};
	if (!push->tag)
		try_next_member(cluster, push);
}

static void send_push(struct weft_cache_cluster *cluster, struct blob_push *push)
{
	const struct weft__transfer_message message = {.type = push->blob->pinning_host ? TRANSFER_HAND_OVER
											: TRANSFER_PUSH,
						       .flags = TRANSFER_ON_DISK |
								(push->blob->is_directory ? TRANSFER_DIRECTORY : 0),
						       .uid = push->blob->uid,
						       .tag = push->tag,
						       .id = push->blob->id,
						       .member_count = push->blob->pinning_host != 0,
						       .members = {push->blob->pinning_host}};
	bool is_alive = weft__transfer_state(cluster, push->member) == WEFT_OVERLAY_ALIVE;

	push->retransmit_ns = weft_worker_now(cluster->worker) + PUSH_INTERVAL_NS;
	push->awaits_features = weft__features_of(cluster, push->member) == FEATURES_UNKNOWN;
	if (++push->unanswered > (is_alive ? UNANSWERED_ALIVE_MAX : UNANSWERED_MAX))
		skip_unreachable(cluster, push);
	else if (push->awaits_features)
		weft__features_ask(cluster, push->member);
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
		if (push->awaits_features && weft__features_of(cluster, push->member) != FEATURES_UNKNOWN)
			push->retransmit_ns = 0;
		if (push->blob && push->member && weft_worker_now(cluster->worker) >= push->retransmit_ns)
			send_push(cluster, push);
		is_busy |= push->blob != NULL;
	}
	return is_busy || hand_over->started_count < hand_over->count;
}

struct blob_visitor {
	weft_cache_blob_fn *visit;
	void *user;
};

static void visit_blob(const struct cache_ownership *owned, void *user)
{
	const struct blob_visitor *visitor = user;

	visitor->visit(&owned->id, owned->is_pinned || owned->is_kept, visitor->user);
}

bool weft_cache_cluster_blobs(const struct weft_cache_cluster *cluster, weft_cache_blob_fn *visit, void *user)
{
	if (cluster->holder && visit)
		weft__holder_owners(cluster->holder, visit_blob, &(struct blob_visitor){visit, user});
	return !cluster->holder || !weft__holder_has_unloaded(cluster->holder);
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
