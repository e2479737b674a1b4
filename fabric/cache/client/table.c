/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The blobs that a process has mapped.
 *
 * A repeated get walks a hash chain without the lock. Entries are reused but not freed until the connection closes, so it may
 * meet any entry; it takes a reference first and compares the id afterwards. If it misses by mistake, it looks again with the lock.
 */
#include "client/client.h"

#include <stdlib.h>
#include <sys/mman.h>
#include <unistd.h>
#include <weft/opts.h>

#define CLOSED (UINT64_C(1) << 63) /* in refs: no more may be taken */
#define OFFERS_MAX 64              /* outstanding */

struct mapping {
	struct weft_list link; /* in slabs, if it is one */
	uint64_t generation, serial, size_bytes;
	uint8_t *data;
	int fd; /* -1 for a slab */
	size_t entries;
};

struct cache_entry {
	_Atomic uint64_t refs, key;
	_Atomic(struct cache_entry *) next;
	atomic_bool used; /* a hint for eviction */
	bool shared, is_offered;
	struct weft_blob blob;
	struct weft_cache *cache;
	struct mapping *mapping;
	uint64_t tag; /* of its hold; 0 if it has none */
	struct weft_list link;
};

static uint64_t key_of(const struct weft_blob_id *id)
{
	uint64_t key;

	memcpy(&key, id->bytes, sizeof key);
	return key;
}

static _Atomic(struct cache_entry *) *bucket_of(struct weft_cache *cache, const struct weft_blob_id *id)
{
	return &cache->buckets[key_of(id) % CACHE_BUCKETS];
}

static struct cache_entry *follow(_Atomic(struct cache_entry *) *link)
{
	return atomic_load_explicit(link, memory_order_acquire); /* pairs with the release in set_link */
}

static void set_link(_Atomic(struct cache_entry *) *link, struct cache_entry *entry)
{
	atomic_store_explicit(link, entry, memory_order_release); /* pairs with the acquire in follow */
}

static bool try_ref(struct cache_entry *entry)
{
	uint64_t refs = atomic_load_explicit(&entry->refs, memory_order_relaxed);

	/* pairs with the release in publish */
	while (!(refs & CLOSED) && !atomic_compare_exchange_weak_explicit(&entry->refs, &refs, refs + 1,
									  memory_order_acquire, memory_order_relaxed))
		continue;
	return !(refs & CLOSED);
}

/* ---- with the lock ---- */

static struct cache_entry *find(struct weft_cache *cache, const struct weft_blob_id *id)
{
	struct cache_entry *entry = follow(bucket_of(cache, id));

	while (entry && !cache_id_equal(&entry->blob.id, id))
		entry = follow(&entry->next);
	return entry;
}

static void unmap(struct weft_cache *cache, struct mapping *mapping)
{
	if (--mapping->entries > 0)
		return;
	weft__cache_unmap(mapping->data, mapping->size_bytes);
	if (mapping->fd >= 0)
		close(mapping->fd);
	weft_list_remove(&mapping->link);
	cache->mapping_count--;
	free(mapping);
}

static void move_to(struct cache_entry *entry, struct weft_list *list)
{
	struct weft_cache *cache = entry->cache;
	bool was_waiting = !weft_list_empty(&cache->unoffered);

	cache->offer_count -= entry->is_offered;
	entry->is_offered = list == &cache->offered;
	cache->offer_count += entry->is_offered;
	weft_list_remove(&entry->link);
	weft_list_push_back(list, &entry->link);
	if (was_waiting && weft_list_empty(&cache->unoffered))
		weft__client_wake_calls(cache);
}

static uint32_t take_used(struct cache_entry *entry)
{
	return atomic_exchange_explicit(&entry->used, false, memory_order_relaxed) ? CACHE_F_USED : 0;
}

static void destroy(struct cache_entry *entry)
{
	unmap(entry->cache, entry->mapping); /* first: the holder takes the memory for free once it is released */
	if (entry->tag)
		weft__client_notify(entry->cache, CACHE_RELEASE, entry->tag, take_used(entry));
	move_to(entry, &entry->cache->spare);
}

/* Serves no more gets from it. It is destroyed now, or else by its last release. */
static void retire(struct cache_entry *entry)
{
	_Atomic(struct cache_entry *) *link = bucket_of(entry->cache, &entry->blob.id);

	while (follow(link) != entry)
		link = &follow(link)->next;
	set_link(link, follow(&entry->next));
	move_to(entry, &entry->cache->retired);
	/* pairs with weft_blob_release, so that all reads precede the unmapping */
	if (atomic_fetch_or_explicit(&entry->refs, CLOSED, memory_order_acq_rel) == 0)
		destroy(entry);
}

static bool is_idle(const struct cache_entry *entry)
{
	return atomic_load_explicit(&entry->refs, memory_order_relaxed) == 0;
}

void weft__table_recall(struct weft_cache *cache, const struct cache_header *recall)
{
	struct cache_entry *entry = find(cache, &recall->id);
	struct cache_call *call = weft__client_find_call(cache, recall->tag);
	uint32_t flags = CACHE_F_BUSY;

	if (call && recall->flags & CACHE_F_STALE)
		call->stale = true;
	if (entry && entry->tag == recall->tag) {
		flags = (is_idle(entry) ? 0 : CACHE_F_BUSY) | take_used(entry);
		if (!flags || recall->flags & CACHE_F_STALE) {
			retire(entry);
			flags |= CACHE_F_BUSY;
		}
	}
	weft__client_notify(cache, CACHE_KEEP, recall->tag, flags); /* ignored if a release went before it */
}

void weft__table_orphan(struct weft_cache *cache)
{
	struct weft_list *lists[] = {&cache->held, &cache->offered, &cache->retired};

	for (size_t i = 0; i < sizeof lists / sizeof(struct weft_list *); i++)
		WEFT_LIST_FOR_EACH(at, lists[i]) {
			struct cache_entry *entry = WEFT_CONTAINER_OF(at, struct cache_entry, link);

			entry->tag = 0;
			if (lists[i] != &cache->retired)
				move_to(entry, &cache->unoffered);
		}
}

/* A small blob is put again, because its slab also contains blobs that we know nothing of. */
void weft__table_offer(struct weft_cache *cache)
{
	while (!weft_list_empty(&cache->unoffered) && cache->offer_count < OFFERS_MAX) {
		struct cache_entry *entry = WEFT_CONTAINER_OF(cache->unoffered.next, struct cache_entry, link);
		bool small = entry->blob.size_bytes <= CACHE_SMALL_BYTES;
		struct cache_header offer = {.type = small ? CACHE_PUT : CACHE_OFFER,
					     .tag = ++cache->last_tag,
					     .id = entry->blob.id,
					     .flags = CACHE_F_HOLD | (entry->shared ? CACHE_F_SHARED : 0)};

		if (!weft__client_send(cache, &offer, entry->blob.data, small ? entry->blob.size_bytes : 0,
				       small ? -1 : entry->mapping->fd))
			return;
		entry->tag = offer.tag;
		move_to(entry, &cache->offered);
	}
}

void weft__table_offer_answered(struct weft_cache *cache, const struct cache_header *reply)
{
	WEFT_LIST_FOR_EACH(at, &cache->offered) {
		struct cache_entry *entry = WEFT_CONTAINER_OF(at, struct cache_entry, link);

		if (entry->tag == reply->tag && reply->status < 0)
			retire(entry);
		else if (entry->tag == reply->tag)
			move_to(entry, &cache->held);
	}
}

void weft__table_fini(struct weft_cache *cache)
{
	struct weft_list *lists[] = {&cache->unoffered, &cache->retired, &cache->spare};

	for (size_t i = 0; i < sizeof lists / sizeof(struct weft_list *); i++)
		WEFT_LIST_FOR_EACH(at, lists[i]) {
			struct cache_entry *entry = WEFT_CONTAINER_OF(at, struct cache_entry, link);

			if (lists[i] != &cache->spare)
				unmap(cache, entry->mapping);
			free(entry);
		}
}

/* Unmaps the oldest idle blobs, so that they do not use up the application's descriptors. */
static void trim(struct weft_cache *cache)
{
	if (cache->mapping_count < cache->mapping_limit || cache->mapping_count < cache->next_trim)
		return;
	WEFT_LIST_FOR_EACH(at, &cache->held) {
		if (cache->mapping_count <= cache->mapping_limit / 8 * 7)
			break;
		if (is_idle(WEFT_CONTAINER_OF(at, struct cache_entry, link)))
			retire(WEFT_CONTAINER_OF(at, struct cache_entry, link));
	}
	cache->next_trim = cache->mapping_count + cache->mapping_limit / 8;
}

/* Takes call->fd, and sets it to -1, if it keeps it. */
static int map(struct weft_cache *cache, struct cache_call *call, struct mapping **out)
{
	const struct cache_header *reply = &call->reply;
	struct mapping *mapping;
	int rc;

	if (!(reply->flags & CACHE_F_FILE))
		WEFT_LIST_FOR_EACH(at, &cache->slabs) {
			*out = WEFT_CONTAINER_OF(at, struct mapping, link);
			if ((*out)->serial == reply->value && (*out)->generation == call->generation)
				return 0;
		}
	trim(cache);
	mapping = malloc(sizeof *mapping);
	if (!mapping)
		return weft__client_no_memory();
	*mapping = (struct mapping){.generation = call->generation,
				    .serial = reply->value,
				    .size_bytes = reply->file_bytes,
				    .fd = -1};
	rc = weft__cache_map(call->fd, mapping->size_bytes, PROT_READ, &mapping->data);
	if (rc < 0) {
		free(mapping);
		return rc;
	}
	weft_list_init(&mapping->link);
	if (reply->flags & CACHE_F_FILE) {
		mapping->fd = call->fd;
		call->fd = -1;
	} else {
		weft_list_push_front(&cache->slabs, &mapping->link);
	}
	cache->mapping_count++;
	*out = mapping;
	return 0;
}

static struct cache_entry *spare_entry(struct weft_cache *cache)
{
	struct cache_entry *entry;

	if (!weft_list_empty(&cache->spare))
		return WEFT_CONTAINER_OF(cache->spare.next, struct cache_entry, link);
	entry = calloc(1, sizeof *entry);
	if (entry) {
		atomic_init(&entry->refs, CLOSED);
		entry->cache = cache;
		weft_list_push_back(&cache->spare, &entry->link);
	}
	return entry;
}

/* Gives a reference if the blob is mapped in the form that a get with these flags needs. */
static bool try_mapped(struct weft_cache *cache, const struct cache_header *get, struct cache_entry **out)
{
	*out = find(cache, &get->id);
	return *out && (!(get->flags & CACHE_F_FILE) || (*out)->mapping->fd >= 0) && try_ref(*out);
}

/* Gives a reference to the entry for the reply to a get. Concurrent gets share one, because each may cost a descriptor. */
static int publish(struct weft_cache *cache, struct cache_call *call, struct cache_entry **out)
{
	const struct weft_blob_id *id = &call->request.id;
	bool has_hold = call->generation == cache->generation && cache->fd >= 0;
	struct cache_entry *entry = NULL, *previous;
	int rc = 0;

	if (!try_mapped(cache, &call->request, out)) {
		entry = spare_entry(cache);
		rc = entry ? map(cache, call, &entry->mapping) : weft__client_no_memory();
	}
	if (rc != 0 || !entry) {
		if (has_hold)
			weft__client_notify(cache, CACHE_RELEASE, call->request.tag, 0);
		return rc;
	}
	entry->mapping->entries++;
	entry->blob = (struct weft_blob){entry->mapping->data + call->reply.offset, call->reply.size, *id};
	entry->shared = call->reply.flags & CACHE_F_SHARED;
	entry->tag = has_hold ? call->request.tag : 0;
	move_to(entry, has_hold ? &cache->held : &cache->unoffered);
	previous = find(cache, id); /* in a slab */
	if (previous)
		retire(previous);
	take_used(entry);
	atomic_store_explicit(&entry->key, key_of(id), memory_order_relaxed);
	atomic_store_explicit(&entry->refs, 1, memory_order_release); /* pairs with the acquire in try_ref */
	set_link(&entry->next, follow(bucket_of(cache, id)));
	set_link(bucket_of(cache, id), entry);
	if (call->stale)
		retire(entry);
	if (!has_hold)
		weft__client_wake_thread(cache);
	*out = entry;
	return 0;
}

/* ---- the public calls ---- */

__attribute__((noinline)) int weft__client_get(struct weft_cache *cache, const struct weft_blob_id *id,
					       const struct weft_cache_get_opts *given, uint32_t flags,
					       uint64_t deadline_ns, const struct weft_blob **out)
{
	struct cache_call call = {.request = {.type = CACHE_GET, .id = *id}, .repeatable = true, .fd = -1};
	struct weft_cache_get_opts opts;
	struct cache_entry *entry;
	int rc = WEFT_OPTS_TAKE(weft_cache_get_opts, &opts, given);

	if (rc == 0)
		rc = weft__client_check_fork(cache);
	if (rc < 0)
		return rc;
	call.request.flags = flags | (opts.local_only ? CACHE_F_LOCAL : 0) | (opts.as_file ? CACHE_F_FILE : 0);
	call.on_progress = opts.on_progress;
	call.user = opts.user;
	pthread_mutex_lock(&cache->lock);
	if (!try_mapped(cache, &call.request, &entry)) {
		rc = weft__client_call_locked(cache, &call, deadline_ns);
		if (rc == 0)
			rc = publish(cache, &call, &entry);
	}
	if (call.fd >= 0) /* before the next reply can bring another */
		close(call.fd);
	pthread_mutex_unlock(&cache->lock);
	if (rc == 0)
		*out = &entry->blob;
	return rc;
}

int weft_cache_get(struct weft_cache *cache, const struct weft_blob_id *id, const struct weft_cache_get_opts *opts,
		   uint64_t deadline_ns, const struct weft_blob **out)
{
	for (struct cache_entry *entry = follow(bucket_of(cache, id)); entry; entry = follow(&entry->next)) {
		if (atomic_load_explicit(&entry->key, memory_order_relaxed) != key_of(id) || !try_ref(entry))
			continue;
		if (!cache_id_equal(&entry->blob.id, id) || (opts && opts->as_file && entry->mapping->fd < 0)) {
			weft_blob_release(&entry->blob);
			break;
		}
		atomic_store_explicit(&entry->used, true, memory_order_relaxed);
		*out = &entry->blob;
		return 0;
	}
	return weft__client_get(cache, id, opts, 0, deadline_ns, out);
}

void weft_blob_release(const struct weft_blob *blob)
{
	struct cache_entry *entry = WEFT_CONTAINER_OF(blob, struct cache_entry, blob);
	struct weft_cache *cache = entry->cache;

	/* pairs with retire and with other releases, so that all reads precede the unmapping */
	if (atomic_fetch_sub_explicit(&entry->refs, 1, memory_order_acq_rel) != (CLOSED | 1) || cache->pid != getpid())
		return;
	pthread_mutex_lock(&cache->lock);
	destroy(entry);
	pthread_mutex_unlock(&cache->lock);
}

int weft_blob_fd(const struct weft_blob *blob)
{
	return WEFT_CONTAINER_OF(blob, struct cache_entry, blob)->mapping->fd;
}

void weft_cache_get_opts_init(struct weft_cache_get_opts *opts, size_t size)
{
	static const struct weft_cache_get_opts defaults;

	weft_opts_fill(opts, size, &defaults, sizeof defaults);
}
