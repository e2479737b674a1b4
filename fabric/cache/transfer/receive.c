/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Takes in the pieces of a fetch. The network writes each chunk to its place in the blob, and the holder's pool verifies it there.
 *
 * A piece may arrive on any worker. Its tag leads to an entry in a table, which that worker claims with one atomic operation.
 * The mesh's worker withdraws a request the same way, so a chunk never has two writers.
 */
#include "transfer/fetch.h"

#include <sched.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <sys/param.h>
#include <weft/assert.h>
#include <weft/log.h>
#include <weft/problem.h>

#define ARRIVALS ((size_t)TRANSFER_FETCHES_MAX * SCHEDULER_WINDOW)

struct piece_arrival {
	_Atomic uint64_t unclaimed_tag; /* else 0 */
	/* Set with the request */
	struct arrival_table *table;
	struct cache_fetch *fetch;
	uint64_t tag;
	uint8_t *chunk; /* NULL for a manifest */
	size_t len_bytes;
	struct cache_region *region;
	/* Set by who has claimed it */
	struct weft_work_item item;
	int worker; /* the index of the data worker, or -1 */
	uint8_t *manifest;
	int numa_node; /* of the worker that has received the manifest */
	uint64_t stripe_count;
	int status;
	bool has_wrong_size;
	size_t relayed_bytes; /* so far. The mesh's worker writes these itself, so it can still withdraw the request */
};

struct arrival_table {
	struct weft_worker *mesh_worker, *data_workers[WEFT_CACHE_DATA_WORKERS_MAX];
	atomic_uint
		refs; /* the cluster's, and one for each piece being placed, whose callback may come after the close */
	atomic_bool is_stopped;
	struct piece_arrival entries[ARRIVALS]; /* one for each slot of each fetch */
};

static void reject(struct cache_fetch *fetch, struct weft__slot *slot)
{
	char id[WEFT_BLOB_ID_TEXT_BYTES], name[WEFT_NAME_MAX + 1];

	if (slot->source->failures < SCHEDULER_ATTEMPTS) {
		weft_log(WEFT_LOG_WARN, "cache", "corrupt data from member %s blob %s",
			 weft__transfer_name(fetch->cluster, slot->source->member, name),
			 weft_blob_id_format(&fetch->id, id));
		weft_problem_raise(WEFT_PROBLEM_WARNING, "cache", "transfers", WEFT_PROBLEM_RECENT_NS,
				   "have delivered corrupt data: weftd's log names the member");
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

	fetch->progress_ns = weft_worker_now(fetch->cluster->worker);
	if (valid)
		weft__scheduler_verified(&fetch->scheduler, slot, true);
	else
		reject(fetch, slot);
	weft__transfer_wake(fetch->cluster);
}

/* ---- pieces that have arrived ---- */

static void take_manifest(struct cache_fetch *fetch, struct weft__slot *slot, const struct piece_arrival *arrival)
{
	static const struct cache_partial_ops ops = {on_ready, on_verified, on_complete};
	struct cache_ref blob;
	int rc = -WEFT_EPROTO;

	if (weft__manifest_decode(arrival->manifest, arrival->len_bytes, &blob)) {
		blob.access.is_part = fetch->is_part;
		rc = weft__partial_open(fetch->cluster->holder, &fetch->id, blob.size_bytes, blob.digests, blob.access,
					&ops, fetch, &fetch->partial);
	}
	if (rc == 0) {
		weft__partial_prefer_node(fetch->partial, arrival->numa_node); /* the chunks arrive there too */
		weft__partial_set_directory_size(fetch->partial, fetch->directory_bytes);
		weft__scheduler_verified(&fetch->scheduler, slot, true);
	} else if (rc == -WEFT_EPROTO) {
		reject(fetch, slot);
	} else {
		weft__fetch_end(fetch, rc);
	}
}

static void check_rdma(const struct weft_overlay_member *member, void *is_rdma)
{
	*(bool *)is_rdma = transfer_is_rdma(member->addresses);
}

static void count_chunk(const struct weft_cache_cluster *cluster, const struct piece_arrival *arrival, uint64_t source)
{
	struct cache_transfer_stats *stats = weft__holder_transfer_stats(cluster->holder);
	bool is_rdma = false;

	if (arrival->region && !arrival->relayed_bytes)
		weft_mesh_find(cluster->mesh, source, check_rdma, &is_rdma);
	weft__holder_stats(cluster->holder)->transfer_copied_bytes += is_rdma ? 0 : arrival->len_bytes;
	stats->relayed_bytes += arrival->relayed_bytes;
	if (arrival->worker >= 0)
		stats->data_workers[arrival->worker].received_bytes += arrival->len_bytes;
}

static struct weft__slot *slot_of(const struct piece_arrival *arrival)
{
	return &arrival->fetch->scheduler.slots[(size_t)(arrival - arrival->table->entries) % SCHEDULER_WINDOW];
}

static void take_piece(const struct piece_arrival *arrival, struct weft__slot *slot)
{
	struct cache_fetch *fetch = arrival->fetch;

	weft__scheduler_received(&fetch->scheduler, slot, arrival->status == 0 || arrival->has_wrong_size,
				 weft_worker_now(fetch->cluster->worker));
	slot->source->window = weft__source_window(arrival->stripe_count);
	if (arrival->has_wrong_size) {
		reject(fetch, slot);
	} else if (arrival->status < 0) {
		weft__fetch_blame(fetch, slot->source->member, arrival->status);
	} else if (slot->piece == 0) {
		take_manifest(fetch, slot, arrival);
	} else {
		count_chunk(fetch->cluster, arrival, slot->source->member);
		if (fetch->has_trees || fetch->is_chain || fetch->is_redirected)
			weft__partial_expect_forwarding(fetch->partial);
		weft__partial_verify(fetch->partial, slot->piece - 1);
	}
}

static void release(struct piece_arrival *arrival)
{
	free(arrival->manifest);
	arrival->manifest = NULL;
	weft__region_release(&arrival->region);
	arrival->tag = 0;
	arrival->fetch->users--;
}

static void on_arrived(struct weft_work_item *item, unsigned int events)
{
	struct piece_arrival *arrival = WEFT_CONTAINER_OF(item, struct piece_arrival, item);
	struct weft__slot *slot = slot_of(arrival);

	(void)events;
	if (slot->state == SLOT_REQUESTED)
		weft__scheduler_receiving(slot);
	if (!arrival->fetch->has_ended)
		take_piece(arrival, slot);
	release(arrival);
	weft__transfer_wake(arrival->fetch->cluster);
}

/* ---- on any worker ---- */

static bool claim(struct piece_arrival *arrival, uint64_t tag)
{
	/* acquire: pairs with the store in weft__receive_expect. */
	return tag && atomic_compare_exchange_strong_explicit(&arrival->unclaimed_tag, &tag, 0, memory_order_acquire,
							      memory_order_relaxed);
}

static void unref(struct arrival_table *table)
{
	/* acq_rel: the last one must see what the others did; pairs with the same line on other threads. */
	if (atomic_fetch_sub_explicit(&table->refs, 1, memory_order_acq_rel) == 1)
		free(table);
}

static void on_placed(struct weft_op *op, int status, const struct weft_received *received, void *user)
{
	struct piece_arrival *arrival = user;
	struct arrival_table *table = arrival->table;

	(void)op, (void)received;
	arrival->status = status;
	if (atomic_load_explicit(&table->is_stopped, memory_order_relaxed))
		free(arrival->manifest);
	else
		weft_work_post(table->mesh_worker, &arrival->item, 1);
	unref(table);
}

/* Finds room for a claimed piece. */
static int prepare(struct piece_arrival *arrival, size_t len_bytes)
{
	unsigned int cpu, numa_node;

	arrival->has_wrong_size = arrival->chunk ? len_bytes != arrival->len_bytes : len_bytes > MANIFEST_MAX_BYTES;
	if (arrival->has_wrong_size)
		return -WEFT_EPROTO;
	arrival->len_bytes = len_bytes;
	if (arrival->chunk)
		return 0;
	arrival->numa_node = getcpu(&cpu, &numa_node) == 0 ? (int)numa_node : -1;
	arrival->manifest = malloc(len_bytes ?: 1);
	return arrival->manifest ? 0 : -WEFT_ENOMEM;
}

int weft__receive_place(const struct weft_rx *rx, size_t total_len_bytes, struct weft_placement *out, void *user)
{
	struct arrival_table *table = user;
	struct piece_arrival *arrival = &table->entries[rx->tag % ARRIVALS];
	int worker = WEFT_CACHE_DATA_WORKERS_MAX - 1, rc;

	while (worker >= 0 && table->data_workers[worker] != rx->worker)
		worker--;
	if (worker < 0 && rx->worker != table->mesh_worker) /* where a source of version 0.1 sends to */
		return -WEFT_EINVAL;
	if (!claim(arrival, rx->tag))
		return -WEFT_ECANCELED; /* it has been requested elsewhere since */
	atomic_fetch_add_explicit(&table->refs, 1, memory_order_relaxed);
	arrival->worker = worker;
	arrival->stripe_count = rx->immediate;
	/* An untrusted sender's manifest could name any owner. */
	rc = weft__transfer_trusts(rx) ? prepare(arrival, total_len_bytes) : -WEFT_EACCES;
	if (rc < 0)
		on_placed(NULL, rc, NULL, arrival);
	else
		*out = (struct weft_placement){.buffer = arrival->chunk ?: arrival->manifest,
					       .done = on_placed,
					       .user = arrival};
	return rc;
}

/* ---- requests ---- */

static struct piece_arrival *arrival_of(const struct cache_fetch *fetch, const struct weft__slot *slot)
{
	return &fetch->cluster->arrivals
			->entries[(size_t)fetch->index * SCHEDULER_WINDOW + (size_t)(slot - fetch->scheduler.slots)];
}

void weft__receive_add_fetch(struct cache_fetch *fetch)
{
	bool is_taken[TRANSFER_FETCHES_MAX] = {false};

	WEFT_LIST_FOR_EACH(at, &fetch->cluster->fetches)
		is_taken[WEFT_CONTAINER_OF(at, struct cache_fetch, link)->index] = true;
	while (is_taken[fetch->index])
		fetch->index++;
}

uint64_t weft__receive_expect(struct cache_fetch *fetch, const struct weft__slot *slot)
{
	struct arrival_table *table = fetch->cluster->arrivals;
	struct piece_arrival *arrival = arrival_of(fetch, slot);

	WEFT_ASSERT(!arrival->tag);
	if (slot->piece && weft__region_acquire(fetch->cluster->rdma_node, weft__partial_ref(fetch->partial),
						slot->piece - 1, true, &arrival->region) < 0)
		return 0;
	arrival->table = table;
	arrival->fetch = fetch;
	arrival->tag = weft__transfer_unique(fetch->cluster) * ARRIVALS + (uint64_t)(arrival - table->entries);
	arrival->chunk = slot->piece ? weft__partial_chunk(fetch->partial, slot->piece - 1) : NULL;
	WEFT_ASSERT(arrival->chunk || !slot->piece);
	if (slot->piece)
		arrival->len_bytes = cache_chunk_bytes(weft__partial_ref(fetch->partial)->size_bytes, slot->piece - 1);
	arrival->item = (struct weft_work_item){.run = on_arrived, .group = table};
	arrival->has_wrong_size = false;
	arrival->relayed_bytes = 0;
	fetch->users++;
	/* release: pairs with claim. */
	atomic_store_explicit(&arrival->unclaimed_tag, arrival->tag, memory_order_release);
	return arrival->tag;
}

bool weft__receive_withdraw(struct cache_fetch *fetch, const struct weft__slot *slot)
{
	struct piece_arrival *arrival = arrival_of(fetch, slot);

	if (!arrival->relayed_bytes && !claim(arrival, arrival->tag))
		return false;
	release(arrival);
	return true;
}

/* Notes that the source is alive. NULL if the request is no longer outstanding. */
static struct piece_arrival *find_request(struct weft_cache_cluster *cluster, uint64_t tag)
{
	struct piece_arrival *arrival = &cluster->arrivals->entries[tag % ARRIVALS];

	return tag && arrival->tag == tag && !arrival->fetch->has_ended &&
			       weft__scheduler_heard(&arrival->fetch->scheduler, slot_of(arrival)->sequence,
						     weft_worker_now(cluster->worker))
		       ? arrival
		       : NULL;
}

static void fail_source(const struct piece_arrival *arrival, int why)
{
	uint64_t member = slot_of(arrival)->source->member;

	weft__fetch_blame(arrival->fetch, member, why);
	weft__scheduler_fail(&arrival->fetch->scheduler, member);
}

void weft__receive_on_reply(struct weft_cache_cluster *cluster, const struct weft__transfer_message *reply)
{
	const struct piece_arrival *arrival = find_request(cluster, reply->tag);

	if (!arrival)
		return;
	if (reply->flags & TRANSFER_SHARING && arrival->fetch->is_sharing && !arrival->fetch->is_redirected) {
		arrival->fetch->is_redirected = true;
		weft__scheduler_redirect(&arrival->fetch->scheduler, reply->members, reply->member_count);
	} else if (reply->status == -WEFT_EBUSY && !(reply->flags & TRANSFER_SHARING)) {
		weft__scheduler_defer(&arrival->fetch->scheduler, slot_of(arrival), weft_worker_now(cluster->worker));
	} else if (reply->status != -WEFT_EAGAIN) {
		fail_source(arrival, reply->status);
	}
}

void weft__receive_on_fragment(struct weft_cache_cluster *cluster, uint64_t from,
			       const struct weft__piece_fragment *fragment)
{
	struct piece_arrival *arrival = find_request(cluster, fragment->tag);

	if (!arrival || slot_of(arrival)->source->member != from)
		return;
	if (!arrival->relayed_bytes) {
		if (!claim(arrival, fragment->tag))
			return;
		arrival->worker = -1;
		arrival->stripe_count = 1;
		arrival->status = prepare(arrival, fragment->total_bytes);
	}
	if (arrival->status == 0 &&
	    (fragment->offset != arrival->relayed_bytes || fragment->total_bytes != arrival->len_bytes))
		arrival->status = -WEFT_EUNREACHABLE; /* the overlay has given some up */
	if (arrival->status == 0) {
		memcpy((arrival->chunk ?: arrival->manifest) + fragment->offset, fragment->data, fragment->len_bytes);
		arrival->relayed_bytes += fragment->len_bytes;
	}
	if (arrival->status < 0 || arrival->relayed_bytes == arrival->len_bytes)
		on_arrived(&arrival->item, 1);
}

/* ---- life cycle ---- */

int weft__receive_open(struct weft_cache_cluster *cluster)
{
	cluster->arrivals = calloc(1, sizeof *cluster->arrivals);
	if (!cluster->arrivals)
		return weft_set_error(WEFT_ENOMEM, "no memory for the cache's transfers");
	cluster->arrivals->mesh_worker = cluster->worker;
	memcpy(cluster->arrivals->data_workers, cluster->data_workers, sizeof cluster->data_workers);
	atomic_init(&cluster->arrivals->refs, 1);
	return 0;
}

void weft__receive_stop(struct weft_cache_cluster *cluster)
{
	atomic_store_explicit(&cluster->arrivals->is_stopped, true, memory_order_relaxed);
}

void weft__receive_close(struct weft_cache_cluster *cluster)
{
	struct weft_work_item *item;
	unsigned int events;

	if (!cluster->arrivals)
		return;
	while ((item = weft_work_take(cluster->worker, cluster->arrivals, &events)))
		release(WEFT_CONTAINER_OF(item, struct piece_arrival, item));
	unref(cluster->arrivals);
}
