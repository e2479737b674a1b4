/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Holds: who has a blob mapped. Clients keep idle mappings for their next get, so the holder recalls a hold before it evicts.
 */
#include "holder/disk.h"

#define RECALL_TIMEOUT_NS UINT64_C(3000000000)
#define HOLDS_MAX 1048576 /* of one client */

struct ref_hold {
	struct cache_hold hold; /* first: freeing it frees all */
	struct cache_ref ref;
	struct cache_digest digest;
};

static uint64_t hash_of(const struct cache_client *client, uint64_t tag)
{
	const uint64_t key[] = {(uintptr_t)client, tag};

	return weft_hash_table_hash(&client->holder->holds, key, sizeof key);
}

static void attach(struct cache_hold *hold, struct cache_blob *blob)
{
	hold->blob = blob;
	hold->file = blob->file;
	hold->file->refs++;
	hold->size_bytes = blob->size_bytes;
	if (weft_list_empty(&blob->holds))
		hold->file->holder->stats.mapped_bytes += blob->size_bytes;
	weft_list_push_back(&blob->holds, &hold->blob_link);
	weft_list_init(&hold->recall_link);
}

struct cache_hold *weft__hold_find(struct cache_client *client, uint64_t tag)
{
	WEFT_HASH_FOR_EACH(node, &client->holder->holds, hash_of(client, tag)) {
		struct cache_hold *hold = WEFT_CONTAINER_OF(node, struct cache_hold, node);

		if (hold->client == client && hold->tag == tag)
			return hold;
	}
	return NULL;
}

int weft__hold_open(struct cache_client *client, uint64_t tag, struct cache_blob *blob)
{
	struct weft_hash_table *holds = &client->holder->holds;
	struct cache_hold *hold;

	if (weft__hold_find(client, tag))
		return weft_set_error(WEFT_EPROTO, "the request's tag is in use");
	if (client->hold_count == HOLDS_MAX)
		return weft_set_error(WEFT_EQUOTA, "a connection may map %d blobs; release some", HOLDS_MAX);
	hold = weft_hash_table_reserve(holds, holds->count + 1) ? calloc(1, sizeof *hold) : NULL;
	if (!hold)
		return weft__holder_no_memory();
	attach(hold, blob);
	hold->client = client;
	hold->tag = tag;
	weft_hash_table_insert(holds, &hold->node, hash_of(client, tag));
	weft_list_push_back(&client->holds, &hold->client_link);
	client->hold_count++;
	client->held_bytes += hold->size_bytes;
	return 0;
}

static void end_recall(struct cache_hold *hold)
{
	struct weft_cache_holder *holder = hold->file->holder;

	if (weft_list_empty(&hold->recall_link))
		return;
	weft_list_remove(&hold->recall_link);
	if (weft_list_empty(&holder->recalls)) {
		weft_timer_cancel(holder->worker, &holder->recall_timer);
		weft__holder_wake(holder);
	}
}

void weft__hold_close(struct cache_hold *hold)
{
	struct weft_cache_holder *holder = hold->file->holder;

	end_recall(hold);
	weft_list_remove(&hold->blob_link);
	if (hold->blob && weft_list_empty(&hold->blob->holds))
		holder->stats.mapped_bytes -= hold->size_bytes;
	if (hold->client) {
		weft_hash_table_remove(&holder->holds, &hold->node);
		weft_list_remove(&hold->client_link);
		hold->client->hold_count--;
		hold->client->held_bytes -= hold->size_bytes;
	}
	weft__slab_review(hold->file);
	weft__file_unref(hold->file);
	free(hold);
}

void weft__hold_recall(struct cache_hold *hold, bool stale)
{
	struct weft_cache_holder *holder = hold->file->holder;
	struct cache_header recall = {.type = CACHE_RECALL,
				      .tag = hold->tag,
				      .id = hold->blob->id,
				      .flags = stale ? CACHE_F_STALE : 0};

	weft__connection_send(hold->client, &recall, NULL, 0, -1);
	if (hold->client->unresponsive || !weft_list_empty(&hold->recall_link))
		return;
	if (weft_list_empty(&holder->recalls))
		weft_timer_set(holder->worker, &holder->recall_timer,
			       weft_worker_now(holder->worker) + RECALL_TIMEOUT_NS);
	weft_list_push_back(&holder->recalls, &hold->recall_link);
}

void weft__hold_answered(struct cache_hold *hold, const struct cache_header *answer)
{
	uint64_t now = ++hold->file->holder->clock;

	if (answer->flags & CACHE_F_USED && hold->blob)
		weft__s3fifo_hit(&hold->blob->entry);
	if (answer->type == CACHE_RELEASE) {
		weft__hold_close(hold);
		return;
	}
	/* A hold that is kept twice during one request counts as busy for it, so that the request ends. */
	hold->busy_at = answer->flags & CACHE_F_BUSY ? now : hold->kept_at;
	hold->kept_at = now;
	end_recall(hold);
}

/* A stopped process cannot unmap anything. Its holds count as busy until it sends again. */
void weft__recalls_expire(struct weft_timer *timer, void *user)
{
	struct weft_cache_holder *holder = user;

	(void)timer;
	WEFT_LIST_FOR_EACH(at, &holder->recalls) {
		struct cache_hold *hold = WEFT_CONTAINER_OF(at, struct cache_hold, recall_link);

		hold->client->unresponsive = true;
		end_recall(hold);
	}
}

int weft__ref_open(struct cache_blob *blob, struct cache_ref **out)
{
	struct ref_hold *held = calloc(1, sizeof *held);
	const struct cache_file *file = blob->file;

	if (!held)
		return weft__holder_no_memory();
	attach(&held->hold, blob);
	held->digest = blob->digest;
	held->ref = (struct cache_ref){.id = blob->id,
				       .size_bytes = blob->size_bytes,
				       .file = blob->file,
				       .is_on_disk = file->is_on_disk,
				       .data = file->data ? file->data + blob->offset : NULL,
				       .digests = file->digests ? file->digests : &held->digest,
				       .access = {.owner = blob->owners[0].user->uid,
						  .shared = blob->owners[0].shared}};
	*out = &held->ref;
	return 0;
}

int weft__holder_acquire(struct weft_cache_holder *holder, const struct weft_blob_id *id, uint32_t uid,
			 struct cache_ref **out)
{
	struct cache_blob *blob = weft__blob_find_intact(holder, id, uid);
	int rc;

	if (!blob)
		return -WEFT_ENOENT;
	if (blob->file->is_on_disk && blob->integrity == BLOB_UNVERIFIED)
		return weft__blob_load(blob, LOAD_PREFETCH, holder->disk->retried_at);
	rc = weft__ref_open(blob, out);
	if (rc == 0) {
		const struct cache_owner *grantor = weft__blob_grantor(blob, uid);

		(*out)->access = (struct cache_access){.owner = grantor->user->uid, .shared = grantor->shared};
	}
	return rc;
}

void weft__holder_release(struct cache_ref *ref)
{
	weft__hold_close(&WEFT_CONTAINER_OF(ref, struct ref_hold, ref)->hold);
}
