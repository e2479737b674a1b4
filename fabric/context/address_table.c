/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Workers read the table without a lock, so it is never resized and a slot is never unlinked, only emptied and reused. All that a
 * worker needs to know of a peer is one atomic word. The addresses themselves are read under the lock.
 */
#include "context/address_table.h"

#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>
#include <weft/errors.h>
#include <weft_internal/hash_table.h>

#define BUCKETS 1024u
/* A summary is the hash of the name, except for its lowest bits: the number of addresses, and which need a connection. */
#define COUNT_BITS 3u
#define COUNT_MASK ((1u << COUNT_BITS) - 1)
#define HASH_SHIFT (COUNT_BITS + WEFT__ADDRESSES_MAX)

/* As weft__peer_addresses, without the unused places. */
struct stored_addresses {
	char peer[WEFT_NAME_MAX + 1];
	unsigned int count;
	struct weft__address addresses[];
};

struct address_slot {
	struct weft_hash_node node; /* its hash is only the bucket's number, so any name in the bucket can reuse it */
	_Atomic uint64_t summary;   /* 0: empty */
	_Atomic bool is_probed;     /* relaxed: at worst an address is probed once more, or once less */
	struct stored_addresses *entry; /* NULL: empty */
};

struct weft__address_index {
	struct weft_hash_table slots;
	struct weft_hash_bucket buckets[BUCKETS];
};

static uint64_t hash_of(const struct weft__address_table *table, const char *peer)
{
	return weft_siphash(table->key, peer, strlen(peer));
}

static struct address_slot *slot_of(struct weft_hash_node *node)
{
	return node ? WEFT_CONTAINER_OF(node, struct address_slot, node) : NULL;
}

static struct address_slot *first_slot(const struct weft__address_table *table, uint64_t hash)
{
	/* pairs with the release in empty_slot */
	const struct weft__address_index *index = atomic_load_explicit(&table->index, memory_order_acquire);

	return index ? slot_of(weft_hash_table_first(&index->slots, hash % BUCKETS)) : NULL;
}

static struct address_slot *next_slot(const struct address_slot *slot)
{
	return slot_of(weft_hash_table_next(&slot->node));
}

/* ---- with the lock ---- */

static struct address_slot *find_by_name(const struct weft__address_table *table, const char *peer)
{
	struct address_slot *slot = first_slot(table, hash_of(table, peer));

	while (slot && !(slot->entry && strcmp(slot->entry->peer, peer) == 0))
		slot = next_slot(slot);
	return slot;
}

/* NULL without memory. */
static struct address_slot *empty_slot(struct weft__address_table *table, uint64_t hash)
{
	struct weft__address_index *index = atomic_load_explicit(&table->index, memory_order_relaxed);
	struct address_slot *slot;

	if (!index) {
		index = calloc(1, sizeof *index);
		if (!index)
			return NULL;
		weft_hash_table_init_fixed(&index->slots, index->buckets, BUCKETS);
		/* pairs with the acquire in first_slot */
		atomic_store_explicit(&table->index, index, memory_order_release);
	}
	for (slot = first_slot(table, hash); slot; slot = next_slot(slot))
		if (!slot->entry)
			return slot;
	slot = calloc(1, sizeof *slot);
	if (slot)
		weft_hash_table_insert(&index->slots, &slot->node, hash % BUCKETS);
	return slot;
}

static uint64_t summary_of(const struct weft__peer_addresses *entry, uint64_t hash)
{
	uint64_t summary = hash >> HASH_SHIFT << HASH_SHIFT | entry->count;

	for (unsigned int i = 0; i < entry->count; i++)
		summary |= (uint64_t)entry->addresses[i].is_connection << (COUNT_BITS + i);
	return entry->count ? summary : 0;
}

static bool have_same_addresses(const struct stored_addresses *a, const struct weft__peer_addresses *b)
{
	bool same = a->count == b->count;

	for (unsigned int i = 0; same && i < a->count; i++)
		same = a->addresses[i].rail == b->addresses[i].rail &&
		       strcmp(a->addresses[i].text, b->addresses[i].text) == 0;
	return same;
}

static bool store(struct weft__address_table *table, const struct weft__peer_addresses *entry)
{
	struct address_slot *slot = find_by_name(table, entry->peer);
	uint64_t hash = hash_of(table, entry->peer);
	size_t len_bytes = entry->count * sizeof *entry->addresses;
	struct stored_addresses *stored = NULL;

	if (!slot && !entry->count)
		return true;
	if (!slot && !(slot = empty_slot(table, hash)))
		return false;
	if (entry->count) {
		stored = malloc(sizeof *stored + len_bytes);
		if (!stored)
			return false;
		memcpy(stored->peer, entry->peer, sizeof stored->peer);
		stored->count = entry->count;
		memcpy(stored->addresses, entry->addresses, len_bytes);
	}
	if (!slot->entry || !have_same_addresses(slot->entry, entry))
		atomic_store_explicit(&slot->is_probed, false, memory_order_relaxed);
	free(slot->entry);
	slot->entry = stored;
	atomic_store_explicit(&slot->summary, summary_of(entry, hash), memory_order_relaxed);
	return true;
}

int weft__address_table_set(struct weft__address_table *table, const struct weft__peer_addresses *entry)
{
	bool is_stored;

	pthread_mutex_lock(&table->lock);
	is_stored = store(table, entry);
	pthread_mutex_unlock(&table->lock);
	return is_stored ? 0 : weft_set_error(WEFT_ENOMEM, "no memory for the addresses of peers");
}

bool weft__address_table_get(struct weft__address_table *table, const char *peer, unsigned int index,
			     struct weft__address *out)
{
	const struct address_slot *slot;
	bool found;

	pthread_mutex_lock(&table->lock);
	slot = find_by_name(table, peer);
	found = slot && index < slot->entry->count;
	if (found)
		*out = slot->entry->addresses[index];
	pthread_mutex_unlock(&table->lock);
	return found;
}

/* ---- without the lock ---- */

/* The slot, and its summary at the moment it was found. */
static struct address_slot *find_by_hash(const struct weft__address_table *table, const char *peer, uint64_t *summary)
{
	uint64_t hash = hash_of(table, peer);

	for (struct address_slot *slot = first_slot(table, hash); slot; slot = next_slot(slot)) {
		*summary = atomic_load_explicit(&slot->summary, memory_order_relaxed);
		if (*summary >> HASH_SHIFT == hash >> HASH_SHIFT)
			return slot;
	}
	return NULL;
}

struct weft__candidates weft__address_table_candidates(const struct weft__address_table *table, const char *peer)
{
	uint64_t summary;
	unsigned int low = find_by_hash(table, peer, &summary) ? summary & ((1u << HASH_SHIFT) - 1) : 0;

	return (struct weft__candidates){.count = 1 + (low & COUNT_MASK), .connections = low >> COUNT_BITS << 1};
}

bool weft__address_table_set_probed(struct weft__address_table *table, const char *peer, bool is_probed)
{
	uint64_t summary;
	struct address_slot *slot = find_by_hash(table, peer, &summary);

	return !slot || atomic_exchange_explicit(&slot->is_probed, is_probed, memory_order_relaxed);
}

/* ---- init and fini ---- */

void weft__address_table_init(struct weft__address_table *table)
{
	*table = (struct weft__address_table){.lock = PTHREAD_MUTEX_INITIALIZER};
}

static void free_slot(struct weft_hash_node *node)
{
	free(slot_of(node)->entry);
	free(slot_of(node));
}

void weft__address_table_fini(struct weft__address_table *table)
{
	struct weft__address_index *index = atomic_load_explicit(&table->index, memory_order_relaxed);

	if (index)
		weft_hash_table_fini(&index->slots, free_slot);
	free(index);
	pthread_mutex_destroy(&table->lock);
}
