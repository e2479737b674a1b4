/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Finds holders with the echo algorithm (Chang 1982). A query spreads from neighbour to neighbour and stops at holders.
 * Answers return along the same tree, and each member passes on only a few, so no member hears from more than its neighbours.
 * The last answer counts the members reached, which tells "nobody has it" from "not everybody answered".
 */
#include "transfer/fetch.h"

#include <stdlib.h>
#include <sys/param.h>

#define SEARCHES_MAX 4096
#define HOLDERS_MAX 4
#define TIMEOUT_MS 8000u
#define HOP_MS 50u /* a member gives up this much earlier than the one that asked it */

struct transfer_search {
	struct weft_list link;
	uint64_t tag;
	struct weft_blob_id id;
	uint64_t parent; /* who asked; 0: this member */
	uint64_t deadline_ns;
	uint32_t reached;
	unsigned int holder_count;
	size_t pending_count;
	uint64_t pending[]; /* the neighbours that have yet to answer */
};

static struct transfer_search *find(const struct weft_cache_cluster *cluster, uint64_t tag)
{
	WEFT_LIST_FOR_EACH(at, &cluster->searches)
		if (WEFT_CONTAINER_OF(at, struct transfer_search, link)->tag == tag)
			return WEFT_CONTAINER_OF(at, struct transfer_search, link);
	return NULL;
}

static bool forward(struct weft_cache_cluster *cluster, uint64_t parent, const struct weft__transfer_message *query)
{
	struct weft__transfer_message next = *query;
	struct weft__member_list neighbours;
	struct transfer_search *search;

	if (cluster->search_count == SEARCHES_MAX ||
	    !weft__transfer_members(cluster, MEMBERS_NEIGHBOURS, parent, &neighbours))
		return false;
	search = malloc(sizeof *search + neighbours.count * sizeof *search->pending);
	if (search) {
		next.number = MIN(query->number, TIMEOUT_MS);
		*search = (struct transfer_search){.tag = query->tag,
						   .id = query->id,
						   .parent = parent,
						   .deadline_ns = weft_worker_now(cluster->worker) +
								  next.number * TRANSFER_MS,
						   .reached = 1};
		next.number -= MIN(next.number, HOP_MS);
		/* In a full mesh the origin has asked everybody itself. */
		if (!parent && neighbours.count + 1 == neighbours.running_count)
			next.number = 0;
		for (size_t i = 0; query->number && i < neighbours.count; i++)
			if (weft__transfer_send(cluster, neighbours.ids[i], &next))
				search->pending[search->pending_count++] = neighbours.ids[i];
		weft_list_push_back(&cluster->searches, &search->link);
		cluster->search_count++;
	}
	free(neighbours.ids);
	return search != NULL;
}

uint64_t weft__search_start(struct weft_cache_cluster *cluster, struct weft__transfer_message *query)
{
	query->type = TRANSFER_QUERY;
	query->tag = weft__transfer_unique(cluster);
	query->number = TIMEOUT_MS;
	weft__transfer_wake(cluster);
	return forward(cluster, 0, query) ? query->tag : 0;
}

/* Finished searches are remembered too: neighbours need not be mutual while the overlay changes. */
static bool is_repeated(struct weft_cache_cluster *cluster, uint64_t tag)
{
	for (unsigned int i = 0; i < TRANSFER_RECENT_QUERIES; i++)
		if (cluster->recent_queries[i] == tag)
			return true;
	cluster->recent_queries[cluster->query_count++ % TRANSFER_RECENT_QUERIES] = tag;
	return find(cluster, tag) != NULL;
}

static bool is_excluded(const struct weft__transfer_message *query, uint64_t member)
{
	for (unsigned int i = 0; i < query->member_count; i++)
		if (query->members[i] == member)
			return true;
	return false;
}

static bool has_blob(struct weft_cache_cluster *cluster, const struct weft__transfer_message *query)
{
	struct cache_ref *ref = NULL;
	int rc;

	if (cluster->holder && weft__holder_is_loading(cluster->holder, &query->id, query->uid))
		return true;
	if (cluster->holder && query->flags & TRANSFER_DIRECTORY)
		return weft__holder_has_whole(cluster->holder, &query->id, query->uid);
	rc = cluster->holder ? weft__holder_acquire(cluster->holder, &query->id, query->uid, &ref) : -WEFT_ENOENT;
	if (rc == 0)
		weft__holder_release(ref);
	return rc == 0 || rc == -WEFT_EAGAIN;
}

void weft__search_on_query(struct weft_cache_cluster *cluster, uint64_t from,
			   const struct weft__transfer_message *query)
{
	struct weft__transfer_message answer = {.type = TRANSFER_SEARCHED, .tag = query->tag};

	if (!is_repeated(cluster, query->tag)) {
		answer.number = 1;
		if (!is_excluded(query, cluster->self) && has_blob(cluster, query))
			answer.members[answer.member_count++] = cluster->self;
		else if (forward(cluster, from, query))
			return;
	}
	weft__transfer_send(cluster, from, &answer);
}

static bool remove_pending(struct transfer_search *search, uint64_t member)
{
	for (size_t i = 0; i < search->pending_count; i++) {
		if (search->pending[i] == member) {
			search->pending[i] = search->pending[--search->pending_count];
			return true;
		}
	}
	return false;
}

void weft__search_on_answer(struct weft_cache_cluster *cluster, uint64_t from,
			    const struct weft__transfer_message *answer)
{
	struct weft__transfer_message holders = {.type = TRANSFER_HOLDERS, .tag = answer->tag};
	struct transfer_search *search = find(cluster, answer->tag);

	if (!search)
		return;
	if (answer->type == TRANSFER_SEARCHED && remove_pending(search, from))
		search->reached += MIN(answer->number, WEFT_OVERLAY_MEMBERS_MAX);
	for (unsigned int i = 0; i < answer->member_count && search->holder_count < HOLDERS_MAX; i++) {
		holders.members[holders.member_count++] = answer->members[i];
		search->holder_count++;
	}
	if (holders.member_count && search->parent)
		weft__transfer_send(cluster, search->parent, &holders);
	if (holders.member_count && !search->parent) {
		weft__fetch_found(cluster, &search->id, search->tag, holders.members, holders.member_count);
		weft__hand_over_searched(cluster, search->tag, holders.members[0]);
	}
}

void weft__search_member_lost(struct weft_cache_cluster *cluster, uint64_t member)
{
	WEFT_LIST_FOR_EACH(at, &cluster->searches)
		remove_pending(WEFT_CONTAINER_OF(at, struct transfer_search, link), member);
}

static void drop(struct weft_cache_cluster *cluster, struct transfer_search *search)
{
	cluster->search_count--;
	weft_list_remove(&search->link);
	free(search);
}

void weft__search_step(struct weft_cache_cluster *cluster)
{
	WEFT_LIST_FOR_EACH(at, &cluster->searches) {
		struct transfer_search *search = WEFT_CONTAINER_OF(at, struct transfer_search, link);

		if (search->pending_count && weft_worker_now(cluster->worker) < search->deadline_ns)
			continue;
		if (search->parent)
			weft__transfer_send(cluster, search->parent,
					    &(struct weft__transfer_message){.type = TRANSFER_SEARCHED,
									     .tag = search->tag,
									     .number = search->reached});
		else
			weft__fetch_searched(cluster, &search->id, search->tag, search->reached);
		if (!search->parent) {
			weft__hand_over_searched(cluster, search->tag, 0);
			weft__audit_searched(cluster, search->tag, search->holder_count, search->reached);
		}
		drop(cluster, search);
	}
}

void weft__search_close(struct weft_cache_cluster *cluster)
{
	WEFT_LIST_FOR_EACH(at, &cluster->searches)
		drop(cluster, WEFT_CONTAINER_OF(at, struct transfer_search, link));
}
