/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Takes in the pieces of a fetch. The network writes each chunk to its place in the blob, and the holder's thread verifies it there.
 */
#include "transfer/fetch.h"

#include <stdlib.h>
#include <weft/log.h>
#include <weft/problem.h>

struct piece_arrival {
	struct weft_list link;
	struct cache_fetch *fetch; /* NULL after close */
	struct weft__slot *slot;
	uint8_t manifest[];
};

static void reject(struct cache_fetch *fetch, struct weft__slot *slot)
{
	char id[WEFT_BLOB_ID_TEXT_BYTES], name[WEFT_NAME_MAX + 1];

	if (slot->source->failures < SCHEDULER_ATTEMPTS) {
		weft_log(WEFT_LOG_WARN, "cache", "corrupt data from member %s blob %s",
			 weft__transfer_name(fetch->cluster, slot->source->member, name),
			 weft_blob_id_format(&fetch->id, id));
		weft_problem_raise(WEFT_PROBLEM_WARNING, "cache", "transfers", WEFT_PROBLEM_RECENT_NS,
				   "have brought corrupt data: weftd's log names the member");
	}
	fetch->failed_member = slot->source->member;
	fetch->failure = -WEFT_EPROTO;
	weft__scheduler_verified(&fetch->scheduler, slot, false);
}

/* ---- the holder's callbacks ---- */

static void on_complete(void *user, int status)
{
	struct cache_fetch *fetch = user;

	if (!fetch->has_ended)
		weft__fetch_end(fetch, status);
}

static void on_ready(void *user, int status, uint64_t chunk_count)
{
	struct cache_fetch *fetch = user;

	if (status == 0 && fetch->scheduler.piece_count == 1)
		weft__partial_find_base(fetch->partial, fetch->uid);
	if (status < 0)
		on_complete(fetch, status);
	else
		fetch->scheduler.piece_count = 1 + (uint32_t)chunk_count;
	weft__transfer_wake(fetch->cluster);
}

static void on_verified(void *user, uint64_t index, bool valid)
{
	struct cache_fetch *fetch = user;
	struct weft__slot *slot = weft__scheduler_verifying(&fetch->scheduler, (uint32_t)index + 1);

	if (valid)
		weft__scheduler_verified(&fetch->scheduler, slot, true);
	else
		reject(fetch, slot);
	weft__transfer_wake(fetch->cluster);
}

/* ---- the network's callbacks ---- */

static void take_manifest(struct cache_fetch *fetch, struct weft__slot *slot, const void *data, size_t len_bytes)
{
	static const struct cache_partial_ops ops = {on_ready, on_verified, on_complete};
	struct cache_ref blob;
	int rc = -WEFT_EPROTO;

	if (weft__manifest_decode(data, len_bytes, &blob)) {
		blob.access.is_part = fetch->is_part;
		rc = weft__partial_open(fetch->cluster->holder, &fetch->id, blob.size_bytes, blob.digests, blob.access,
					&ops, fetch, &fetch->partial);
	}
	if (rc == 0)
		weft__scheduler_verified(&fetch->scheduler, slot, true);
	else if (rc == -WEFT_EPROTO)
		reject(fetch, slot);
	else
		weft__fetch_end(fetch, rc);
}

static void take_piece(struct piece_arrival *arrival, int status, const struct weft_received *received)
{
	struct cache_fetch *fetch = arrival->fetch;
	struct weft__slot *slot = arrival->slot;

	weft__scheduler_received(&fetch->scheduler, slot, status == 0, weft_worker_now(fetch->cluster->worker));
	if (status < 0) {
		weft__fetch_blame(fetch, slot->source->member, status);
	} else if (slot->piece == 0) {
		take_manifest(fetch, slot, arrival->manifest, received->len_bytes);
	} else {
		weft__holder_stats(fetch->cluster->holder)->transfer_copied_bytes += received->len_bytes;
		weft__partial_verify(fetch->partial, slot->piece - 1);
	}
}

static void on_placed(struct weft_op *op, int status, const struct weft_received *received, void *user)
{
	struct piece_arrival *arrival = user;
	struct cache_fetch *fetch = arrival->fetch;

	(void)op;
	if (fetch) {
		if (!fetch->has_ended)
			take_piece(arrival, status, received);
		fetch->users--;
		weft__transfer_wake(fetch->cluster);
	}
	weft_list_remove(&arrival->link);
	free(arrival);
}

static struct weft__slot *find_request(struct weft_cache_cluster *cluster, uint64_t tag, struct cache_fetch **out)
{
	WEFT_LIST_FOR_EACH(at, &cluster->fetches) {
		*out = WEFT_CONTAINER_OF(at, struct cache_fetch, link);
		if ((*out)->serial == tag >> 32 && !(*out)->has_ended)
			return weft__scheduler_heard(&(*out)->scheduler, (uint32_t)tag,
						     weft_worker_now(cluster->worker));
	}
	return NULL;
}

int weft__receive_place(const struct weft_rx *rx, size_t total_len_bytes, struct weft_placement *out, void *user)
{
	struct weft_cache_cluster *cluster = user;
	struct piece_arrival *arrival;
	struct cache_fetch *fetch;
	struct weft__slot *slot = find_request(cluster, rx->tag, &fetch);

	if (!slot)
		return -WEFT_ECANCELED;   /* it has been requested elsewhere since */
	if (!weft__transfer_trusts(rx)) { /* its manifest could name any owner */
		weft__fetch_blame(fetch, slot->source->member, -WEFT_EACCES);
		weft__scheduler_fail(&fetch->scheduler, slot->source->member);
		weft__transfer_wake(cluster);
		return -WEFT_EACCES;
	}
	if (slot->piece &&
	    total_len_bytes != cache_chunk_bytes(weft__partial_ref(fetch->partial)->size_bytes, slot->piece - 1)) {
		weft__scheduler_receiving(slot);
		weft__scheduler_received(&fetch->scheduler, slot, true, weft_worker_now(cluster->worker));
		reject(fetch, slot);
		return -WEFT_EPROTO;
	}
	arrival = malloc(sizeof *arrival + (slot->piece ? 0 : total_len_bytes));
	if (!arrival) {
		weft__fetch_end(fetch, weft_set_error(WEFT_ENOMEM, "no memory to receive a chunk"));
		return -WEFT_ENOMEM;
	}
	*arrival = (struct piece_arrival){.fetch = fetch, .slot = slot};
	weft_list_push_back(&cluster->arrivals, &arrival->link);
	weft__scheduler_receiving(slot);
	fetch->users++;
	*out = (struct weft_placement){.buffer = slot->piece ? weft__partial_chunk(fetch->partial, slot->piece - 1)
							     : arrival->manifest,
				       .done = on_placed,
				       .user = arrival};
	return 0;
}

void weft__receive_on_reply(struct weft_cache_cluster *cluster, const struct weft__transfer_message *reply)
{
	struct cache_fetch *fetch;
	struct weft__slot *slot = find_request(cluster, reply->tag, &fetch);

	if (!slot || reply->status == -WEFT_EAGAIN)
		return;
	weft__fetch_blame(fetch, slot->source->member, reply->status);
	weft__scheduler_fail(&fetch->scheduler, slot->source->member);
}

/* Each is freed by its callback, which may come in a later turn. */
void weft__receive_close(struct weft_cache_cluster *cluster)
{
	struct weft_list *at;

	while ((at = weft_list_pop_front(&cluster->arrivals)))
		WEFT_CONTAINER_OF(at, struct piece_arrival, link)->fetch = NULL;
}
