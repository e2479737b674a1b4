/* SPDX-License-Identifier: Apache-2.0 */
#include "transfer/fetch.h"

#include "transfer/retrieval.h"

#include <stdio.h>
#include <stdlib.h>
#include <sys/param.h>
#include <weft/assert.h>
#include <weft/log.h>

#define SEARCH_INTERVAL_NS (250 * TRANSFER_MS)
#define SEARCH_RETRY_NS (3000 * TRANSFER_MS) /* for how long a search that misses members is repeated */

#define FETCH_OF(at) WEFT_CONTAINER_OF(at, struct cache_fetch, link)

static bool is_fetching(const struct cache_fetch *fetch, const struct weft_blob_id *id)
{
	return !fetch->has_ended && cache_id_equal(&fetch->id, id);
}

struct cache_fetch *weft__fetch_find(const struct weft_cache_cluster *cluster, const struct weft_blob_id *id,
				     uint32_t uid)
{
	WEFT_LIST_FOR_EACH(at, &cluster->fetches)
		if (is_fetching(FETCH_OF(at), id) && FETCH_OF(at)->uid == uid)
			return FETCH_OF(at);
	return NULL;
}

static struct cache_fetch *find_with_sources(const struct weft_cache_cluster *cluster, const struct weft_blob_id *id)
{
	WEFT_LIST_FOR_EACH(at, &cluster->fetches)
		if (is_fetching(FETCH_OF(at), id) && !weft__scheduler_needs_sources(&FETCH_OF(at)->scheduler))
			return FETCH_OF(at);
	return NULL;
}

static struct cache_fetch *find_searching(const struct weft_cache_cluster *cluster, const struct weft_blob_id *id,
					  uint64_t tag)
{
	WEFT_LIST_FOR_EACH(at, &cluster->fetches)
		if (is_fetching(FETCH_OF(at), id) && FETCH_OF(at)->search.tag == tag)
			return FETCH_OF(at);
	return NULL;
}

static bool withdraw(struct weft__scheduler *scheduler, struct weft__slot *slot)
{
	return weft__receive_withdraw(WEFT_CONTAINER_OF(scheduler, struct cache_fetch, scheduler), slot);
}

int weft__fetch_open(struct weft_cache_cluster *cluster, const struct weft_blob_id *id, uint32_t uid, bool may_start,
		     struct cache_fetch **out)
{
	struct cache_fetch *fetch = *out = find_with_sources(cluster, id) ?: weft__fetch_find(cluster, id, uid);

	if (fetch)
		return 0;
	if (!may_start)
		return -WEFT_EAGAIN;
	WEFT_ASSERT(cluster->fetch_count < TRANSFER_FETCHES_MAX);
	fetch = *out = calloc(1, sizeof *fetch);
	if (!fetch)
		return weft_set_error(WEFT_ENOMEM, "no memory for a fetch");
	fetch->cluster = cluster;
	fetch->id = *id;
	fetch->uid = uid;
	fetch->progress_ns = weft_worker_now(cluster->worker);
	weft__receive_add_fetch(fetch);
	weft__scheduler_init(&fetch->scheduler);
	fetch->scheduler.withdraw = withdraw;
	weft_list_init(&fetch->waiters);
	weft_list_push_back(&cluster->fetches, &fetch->link);
	cluster->fetch_count++;
	weft__transfer_wake(cluster);
	return 0;
}

void weft__fetch_end(struct cache_fetch *fetch, int status)
{
	struct weft_list *at;

	fetch->has_ended = true;
	while ((at = weft_list_pop_front(&fetch->waiters)))
		weft__retrieval_fetched(WEFT_CONTAINER_OF(at, struct fetch_waiter, link), status);
	weft__transfer_wake(fetch->cluster);
}

/* ---- sources ---- */

/* Waiters other than those of uid choose a fetch again. */
static void release_other_users(struct cache_fetch *fetch, uint32_t uid)
{
	WEFT_LIST_FOR_EACH(at, &fetch->waiters) {
		struct fetch_waiter *waiter = WEFT_CONTAINER_OF(at, struct fetch_waiter, link);

		if (waiter->retrieval->uid != uid) {
			weft_list_remove(at);
			waiter->fetch = NULL;
			weft__transfer_wake(fetch->cluster);
		}
	}
}

static void start_search(struct cache_fetch *fetch, uint64_t now_ns)
{
	struct weft__transfer_message query = {.id = fetch->id, .uid = fetch->uid};

	release_other_users(fetch, fetch->uid); /* they may have sources that this search cannot find */
	for (unsigned int i = 0; i < fetch->scheduler.source_count; i++)
		if (fetch->scheduler.sources[i].failures >= SCHEDULER_ATTEMPTS)
			query.members[query.member_count++] = fetch->scheduler.sources[i].member;
	weft__records_exclude(fetch->cluster, &query);
	if (fetch->search.has_found || !fetch->search.give_up_ns)
		fetch->search.give_up_ns = now_ns + SEARCH_RETRY_NS;
	fetch->search.has_found = false;
	fetch->search.next_ns = now_ns + SEARCH_INTERVAL_NS;
	fetch->search.tag = weft__search_start(fetch->cluster, &query);
}

_Static_assert(SCHEDULER_SOURCES_MAX <= TRANSFER_MEMBERS_MAX, "a query can exclude all sources");

void weft__fetch_found(struct weft_cache_cluster *cluster, const struct weft_blob_id *id, uint64_t tag,
		       const uint64_t *members, unsigned int count)
{
	struct cache_fetch *fetch = find_searching(cluster, id, tag);

	for (unsigned int i = 0; fetch && i < count; i++)
		if (!weft__records_ban(cluster, members[i], id))
			fetch->search.has_found |= weft__scheduler_add(&fetch->scheduler, members[i],
								       SCHEDULER_ALL_STRIPES,
								       fetch->is_redirected ? SCHEDULER_LAST_RANK : 0);
	if (!fetch || !fetch->search.has_found)
		return;
	/* Users who have found nothing yet join this fetch, so that the blob is transferred once. */
	WEFT_LIST_FOR_EACH(at, &cluster->fetches) {
		if (is_fetching(FETCH_OF(at), id) && !FETCH_OF(at)->scheduler.source_count) {
			release_other_users(FETCH_OF(at), fetch->uid);
			FETCH_OF(at)->has_ended = weft_list_empty(&FETCH_OF(at)->waiters);
		}
	}
}

static int explain(const struct cache_fetch *fetch, uint32_t reached, size_t member_count)
{
	char id[WEFT_BLOB_ID_TEXT_BYTES], name[WEFT_NAME_MAX + 1];
	int failure = fetch->failure ?: -WEFT_ETIMEDOUT;
	struct weft__name_list gone = {0};

	weft_blob_id_format(&fetch->id, id);
	weft__absence_list(fetch->cluster, WEFT_MESH_GONE, &gone);
	if (gone.count && (!fetch->scheduler.source_count || failure != -WEFT_EPROTO))
		return weft_set_error(
			WEFT_EUNREACHABLE,
			"cannot find blob %s: %s did not answer and may have it; bring each back, or remove it", id,
			gone.text);
	if (reached < member_count && (!fetch->scheduler.source_count || failure == -WEFT_ENOENT))
		return weft_set_error(WEFT_EUNREACHABLE,
				      "cannot find blob %s: only %u of %zu hosts answered; try again", id, reached,
				      member_count);
	if (!fetch->scheduler.source_count)
		return weft_set_error(WEFT_ENOENT,
				      "no host has a blob %s that this user may read (%u of %zu members answered)", id,
				      reached, MAX(member_count, reached));
	weft__transfer_name(fetch->cluster, fetch->failure ? fetch->failed_member : fetch->scheduler.sources[0].member,
			    name);
	if (failure == -WEFT_EPROTO)
		return weft_set_error(WEFT_EIO,
				      "member %s sent corrupt data for blob %s, and no other host has it: put it again",
				      name, id);
	if (failure == -WEFT_ENOENT)
		return weft_set_error(WEFT_ENOENT, "member %s no longer has blob %s, and no other host has it", name,
				      id);
	return weft_set_error(WEFT_EUNREACHABLE, "cannot fetch blob %s from member %s (%s), and no other host has it",
			      id, name,
			      failure == -WEFT_EPEERRESET ? "it has exited or does not respond"
							  : weft_error_text(failure));
}

/* Any host may have the blob, and is awaited for the grace time. One that was a source is awaited for longer. */
static void list_awaited(const struct cache_fetch *fetch, struct weft__name_list *list)
{
	for (unsigned int i = 0; i < fetch->scheduler.source_count; i++) {
		uint64_t member = fetch->scheduler.sources[i].member;
		enum weft__absence absence = weft__absence_of(fetch->cluster, member);

		if (absence)
			weft__name_list_add(list, fetch->cluster, member, NULL);
	}
	if (!list->count)
		weft__absence_list(fetch->cluster, WEFT_MESH_UNREACHABLE, list);
}

void weft__fetch_describe(const struct cache_fetch *fetch, char text[REMOTE_WAIT_BYTES])
{
	struct weft__name_list list = {0};

	for (unsigned int i = 0; i < fetch->scheduler.source_count; i++)
		if (!fetch->scheduler.sources[i].has_failed)
			weft__name_list_add(&list, fetch->cluster, fetch->scheduler.sources[i].member, NULL);
	if (!list.count)
		list_awaited(fetch, &list);
	snprintf(text, REMOTE_WAIT_BYTES, "waiting for the blob%s%s", list.count ? " from " : "", list.text);
}

uint64_t weft__fetch_done_bytes(const struct cache_fetch *fetch)
{
	return fetch->partial ? MIN((fetch->scheduler.verified_count - 1) * WEFT_BLOB_CHUNK_BYTES,
				    weft__partial_ref(fetch->partial)->size_bytes)
			      : 0;
}

void weft__fetch_searched(struct weft_cache_cluster *cluster, const struct weft_blob_id *id, uint64_t tag,
			  uint32_t reached)
{
	struct cache_fetch *fetch = find_searching(cluster, id, tag);
	struct weft__name_list awaited = {0};
	struct weft__member_list members;

	if (!fetch)
		return;
	fetch->search.tag = 0;
	if (fetch->search.has_found || !weft__scheduler_needs_sources(&fetch->scheduler) ||
	    !weft__transfer_members(cluster, MEMBERS_ROSTER, 0, &members))
		return;
	free(members.ids);
	list_awaited(fetch, &awaited);
	if (awaited.count)
		fetch->search.give_up_ns = weft_worker_now(cluster->worker) + SEARCH_RETRY_NS;
	else if (reached >= members.running_count || weft_worker_now(cluster->worker) > fetch->search.give_up_ns)
		weft__fetch_end(fetch, explain(fetch, reached, members.running_count));
}

void weft__fetch_blame(struct cache_fetch *fetch, uint64_t member, int why)
{
	char name[WEFT_NAME_MAX + 1];

	fetch->failed_member = member;
	fetch->failure = why;
	weft_log(WEFT_LOG_INFO, "cache", "source %s failed: %s", weft__transfer_name(fetch->cluster, member, name),
		 weft_error_text(why));
}

void weft__fetch_source_lost(struct weft_cache_cluster *cluster, uint64_t member, int why)
{
	WEFT_LIST_FOR_EACH(at, &cluster->fetches)
		if (!FETCH_OF(at)->has_ended && weft__scheduler_fail(&FETCH_OF(at)->scheduler, member))
			weft__fetch_blame(FETCH_OF(at), member, why);
}

/* ---- steps ---- */

static bool is_in_base(const struct cache_fetch *fetch, const struct weft__slot *slot)
{
	return slot->piece && weft__partial_is_in_base(fetch->partial, slot->piece - 1);
}

/* To the scheduler, a chunk of the base is one that arrives at once. */
static void reuse_chunks(struct cache_fetch *fetch, uint64_t now_ns)
{
	for (struct weft__slot *slot = fetch->scheduler.slots; slot < fetch->scheduler.slots + SCHEDULER_WINDOW;
	     slot++) {
		if (slot->state != SLOT_REQUESTED || !is_in_base(fetch, slot))
			continue;
		weft__scheduler_receiving(slot);
		weft__scheduler_received(&fetch->scheduler, slot, true, now_ns);
		weft__partial_verify(fetch->partial, slot->piece - 1);
	}
}

static unsigned int request_flags(const struct cache_fetch *fetch, const struct weft__slot *slot)
{
	if (fetch->is_chain) /* PARTIAL times out, which breaks a cycle with the trees of another broadcast */
		return slot->source->rank ? TRANSFER_EXPECTED | TRANSFER_PARTIAL : 0;
	if (fetch->has_trees)
		return slot->source->rank ? TRANSFER_EXPECTED : 0;
	if (fetch->is_redirected)
		return slot->source->rank == SCHEDULER_LAST_RANK ? 0 : TRANSFER_PARTIAL;
	return fetch->is_sharing ? 0 : TRANSFER_SHARING;
}

static bool request_piece(const struct weft__slot *slot, void *user)
{
	struct cache_fetch *fetch = user;
	struct weft__transfer_message request = {.type = TRANSFER_REQUEST,
						 .flags = transfer_named_workers(fetch->cluster)
							  << TRANSFER_WORKERS_SHIFT,
						 .number = slot->piece,
						 .uid = fetch->uid,
						 .id = fetch->id,
						 .member_count = 1,
						 .members = {fetch->cluster->self}};

	if (is_in_base(fetch, slot))
		return true;
	request.flags |= request_flags(fetch, slot);
	request.tag = weft__receive_expect(fetch, slot);
	if (!request.tag ||
	    (!weft__peers_send(fetch->cluster, slot->source->member, &request) && weft__receive_withdraw(fetch, slot)))
		return false;
	fetch->is_sharing = !fetch->has_trees;
	return true;
}

static void drop(struct cache_fetch *fetch)
{
	if (fetch->partial)
		weft__partial_close(fetch->partial);
	fetch->cluster->fetch_count--;
	weft_list_remove(&fetch->link);
	free(fetch);
}

void weft__fetch_step(struct weft_cache_cluster *cluster)
{
	uint64_t now_ns = weft_worker_now(cluster->worker);

	WEFT_LIST_FOR_EACH(at, &cluster->fetches) {
		struct cache_fetch *fetch = FETCH_OF(at);

		if (!fetch->has_ended && weft_list_empty(&fetch->waiters))
			weft__fetch_end(fetch, -WEFT_ECANCELED);
		if (fetch->has_ended) {
			weft__scheduler_withdraw(&fetch->scheduler, NULL);
			if (fetch->users)
				continue;
			if (cluster->fetch_count >= TRANSFER_BULK_FETCHES_MAX) /* retrievals may be waiting */
				weft__transfer_wake(cluster);
			drop(fetch);
			continue;
		}
		weft__scheduler_run(&fetch->scheduler, now_ns, request_piece, fetch);
		reuse_chunks(fetch, now_ns);
		if (!fetch->search.tag && now_ns >= fetch->search.next_ns &&
		    weft__scheduler_needs_sources(&fetch->scheduler))
			start_search(fetch, now_ns);
	}
}

void weft__fetch_close(struct weft_cache_cluster *cluster)
{
	WEFT_LIST_FOR_EACH(at, &cluster->fetches)
		drop(FETCH_OF(at));
}
