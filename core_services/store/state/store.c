/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Multi-version concurrency control with one writer. A transaction links its versions in as it goes, under the next revision, which
 * readers pass over until the commit says that it is the current one.
 */
#include "state/store_private.h"

#include <inttypes.h>
#include <stdlib.h>
#include <weft/errors.h>

int weft__store_open(struct store *store, bool shared)
{
	int rc = weft__heap_open(&store->heap, shared);

	if (rc)
		return rc;
	store->trie = (struct trie){&store->heap, &store->heap.region.head->root};
	store->history.pinned = UINT64_MAX;
	store->usage.quota_bytes = STORE_QUOTA_BYTES;
	store->usage.history_bytes = STORE_HISTORY_BYTES;
	return 0;
}

void weft__store_close(struct store *store)
{
	for (size_t i = 0; i < store->history.page_count; i++)
		free(store->history.pages[i]);
	free(store->history.pages);
	free(store->owners.rows);
	weft__region_close(&store->heap.region);
}

uint64_t weft__store_revision(const struct store *store)
{
	return store->revision;
}

uint64_t weft__store_compacted(const struct store *store)
{
	return store->compacted;
}

struct store_usage weft__store_usage(const struct store *store)
{
	return store->usage;
}

static const struct version *as_of(const struct store *store, const struct version *version, uint64_t revision,
				   long *looks)
{
	for (--*looks; version && version->revision > revision; --*looks)
		version = store_older(store, version);
	return version_is_live(version) ? version : NULL;
}

const struct version *weft__store_get(const struct store *store, struct key key, uint64_t revision)
{
	return as_of(store, weft__trie_find(store->trie, key), revision, &(long){0});
}

const struct version *weft__store_next(const struct store *store, struct key prefix, struct key after)
{
	return weft__trie_next(store->trie, prefix, after, false);
}

const struct version *weft__store_scan(const struct store *store, struct store_cursor *cursor)
{
	bool past = cursor->revision < store->revision + (weft__store_written(store) != 0);
	const struct version *latest, *version = NULL;

	while (!version && cursor->looks > 0 &&
	       (latest = weft__trie_next(store->trie, cursor->prefix, cursor->after, past))) {
		cursor->after = version_key(latest);
		version = as_of(store, latest, cursor->revision, &cursor->looks);
	}
	return version;
}

/* A key's latest version has become another. Either may be NULL. */
static void account(struct store *store, const struct version *from, const struct version *to)
{
	struct owner *loser = store_owner(store, from), *winner = store_owner(store, to);

	store->usage.keys += (uint64_t)version_is_live(to) - version_is_live(from);
	store->usage.used_bytes += (uint64_t)store_cost(to) - store_cost(from);
	if (loser)
		loser->count--;
	if (winner)
		winner->count++;
	weft__index_fit(&store->index, &store->heap, store->usage.keys);
	weft__index_follow(&store->index, &store->heap, from, to);
}

/* NULL: -WEFT_ENOMEM. */
static struct version *make(struct store *store, const struct version *head, const char *key, const void *value)
{
	size_t value_offset = version_value_offset(head->key_bytes);
	char *bytes = weft__heap_take(&store->heap, value_offset + head->value_bytes);

	if (!bytes)
		return NULL;
	memcpy(bytes, head, sizeof *head);
	memcpy(bytes + sizeof *head, key, head->key_bytes);
	bytes[sizeof *head + head->key_bytes] = '\0';
	if (head->value_bytes)
		memcpy(bytes + value_offset, value, head->value_bytes);
	if (head->value_bytes > store->longest_bytes)
		store->longest_bytes = head->value_bytes;
	return (struct version *)bytes;
}

/* In the place of latest, and in front of older. */
static int link_in(struct store *store, struct version *version, struct trie_leaf latest, const struct version *older)
{
	atomic_store_explicit(&version->older, older ? heap_offset(&store->heap, older) : 0, memory_order_relaxed);
	if (latest.version)
		weft__trie_replace_at(store->trie, latest.slot, version);
	else if (weft__trie_insert(store->trie, version))
		return -WEFT_ENOMEM;
	account(store, latest.version, version);
	return 0;
}

/* head has lengths and owner, and `created` as if the key were new. */
static int write_key(struct store *store, struct trie_leaf leaf, struct version *head, const char *key,
		     const void *value)
{
	struct history *history = &store->history;
	struct version *latest = leaf.version;
	bool again = latest && latest->revision > store->revision;
	const struct version *older = again ? store_older(store, latest) : latest;
	size_t slot = again ? latest->slot : weft__store_written(store);
	struct version *version;

	if (slot == STORE_CHANGES_MAX)
		return weft_set_error(WEFT_EMSGSIZE, "a transaction changes at most %u keys: split it",
				      STORE_CHANGES_MAX);
	head->revision = store->revision + 1;
	head->slot = (uint16_t)slot;
	if (head->created && version_is_live(older))
		head->created = older->created;
	version = make(store, head, key, value);
	if (!version || weft__history_reserve(history) || link_in(store, version, leaf, older))
		return -WEFT_ENOMEM;
	history_event(history, history->committed + slot)->version = version;
	if (again)
		weft__heap_give(&store->heap, latest);
	else
		history->end++;
	return 0;
}

static int check_owner(const struct store *store, uint64_t id, const struct version *latest)
{
	const struct owner *owner = weft__table_find(&store->owners, id);

	if (!owner)
		return weft_set_error(WEFT_EEXPIRED, "lease or session %" PRIu64 " has ended", id);
	if (owner->count >= STORE_OWNED_MAX && !(latest && latest->owner == id))
		return weft_set_error(WEFT_EQUOTA, "a lease or session has at most %u keys: use another one",
				      STORE_OWNED_MAX);
	return 0;
}

int weft__store_put(struct store *store, struct key key, const void *value, size_t len_bytes, uint64_t owner)
{
	struct trie_leaf latest = weft__trie_locate(store->trie, key);
	struct version head = {
		.created = store->revision + 1,
		.owner = owner,
		.value_bytes = (uint32_t)len_bytes,
		.key_bytes = (uint16_t)key.len_bytes,
	};
	int rc;

	if (!latest.version && !key_is_valid(key))
		return weft_set_error(WEFT_EINVAL, "a key has 1 to %u bytes, and no NUL", KEY_MAX_BYTES);
	if (len_bytes > STORE_VALUE_MAX_BYTES)
		return weft_set_error(WEFT_EMSGSIZE,
				      "a value has at most %u bytes, not %zu: spread it over several keys",
				      STORE_VALUE_MAX_BYTES, len_bytes);
	rc = owner ? check_owner(store, owner, latest.version) : 0;
	return rc ? rc : write_key(store, latest, &head, key.data, value);
}

int weft__store_delete(struct store *store, struct key key)
{
	struct trie_leaf latest = weft__trie_locate(store->trie, key);
	struct version head = {.key_bytes = (uint16_t)key.len_bytes};

	return version_is_live(latest.version) ? write_key(store, latest, &head, key.data, "") : 0;
}

size_t weft__store_written(const struct store *store)
{
	return store->history.end - store->history.committed;
}

bool weft__store_pending(const struct store *store, size_t index, struct change *out)
{
	const struct version *version = history_event(&store->history, store->history.committed + index)->version;

	*out = (struct change){.version = version, .before = store_before(store, version)};
	return version->created || out->before;
}

int weft__store_check_quota(const struct store *store)
{
	if (store->usage.used_bytes <= store->usage.quota_bytes || store->usage.used_bytes <= store->committed_bytes)
		return 0;
	return weft_set_error(WEFT_EQUOTA,
			      "the store would hold %" PRIu64 " bytes, and its quota is %" PRIu64
			      ": delete keys, or raise it",
			      store->usage.used_bytes, store->usage.quota_bytes);
}

void weft__store_note_refusal(struct store *store)
{
	uint64_t used_bytes = store->usage.used_bytes, half_bytes = store->usage.quota_bytes / 2;

	if (used_bytes <= store->usage.quota_bytes || used_bytes <= store->committed_bytes)
		return;
	/* One that is too large for a half-empty store does not make it full. */
	store->wanted_bytes = used_bytes - store->committed_bytes;
	if (store->wanted_bytes > half_bytes)
		store->wanted_bytes = half_bytes;
}

bool weft__store_is_full(const struct store *store)
{
	return store->committed_bytes + (store->wanted_bytes ?: 1) > store->usage.quota_bytes;
}

bool weft__store_is_fragmented(const struct store *store, size_t len_bytes)
{
	return weft__heap_unusable_bytes(&store->heap, STORE_OVERHEAD_BYTES + len_bytes) >
	       store->usage.quota_bytes + store->usage.history_bytes + HEAP_QUARANTINE_BYTES;
}

static void undo(struct store *store, struct version *version)
{
	const struct version *older = store_older(store, version);

	pulse_step(&store->pulse);
	if (older)
		weft__trie_replace(store->trie, older);
	else
		weft__trie_remove(store->trie, version_key(version));
	account(store, version, older);
	weft__heap_give(&store->heap, version);
}

void weft__store_abort(struct store *store)
{
	while (weft__store_written(store))
		undo(store, history_event(&store->history, --store->history.end)->version);
}

void weft__store_publish(struct store *store)
{
	struct view_head *head = store->heap.region.head;

	/* Pairs with weft__view_revision. In this order, or readers would try in vain while the writer stands between the two. */
	atomic_store_explicit(&head->revision, store->revision, memory_order_release);
	atomic_store_explicit(&head->compacted, store->compacted, memory_order_release);
}

int weft__store_commit(struct store *store, const struct audit_stamp *stamp)
{
	struct history *history = &store->history;
	uint64_t begin = history->committed;

	for (uint64_t number = begin; number < history->end; number++) {
		struct version *version = history_event(history, number)->version;

		pulse_step(&store->pulse);
		if (!version->created && !store_before(store, version))
			undo(store, version); /* it came and went */
		else if (weft__owner_follow(store, version))
			return -WEFT_ENOMEM;
		else
			weft__history_commit(store, version, stamp);
	}
	history->end = history->committed;
	store->committed_bytes = store->usage.used_bytes;
	if (!weft__store_is_full(store))
		store->wanted_bytes = 0;
	store->revision += history->end != begin;
	weft__history_compact(store, 0);
	weft__store_publish(store);
	return 0;
}

int weft__store_restore(struct store *store, const struct version *head, const char *key, const void *value,
			const struct audit_stamp *stamp)
{
	struct trie_leaf latest = weft__trie_locate(store->trie, (struct key){key, head->key_bytes});
	struct version *version = make(store, head, key, value);

	if (!version || weft__history_reserve(&store->history) || link_in(store, version, latest, latest.version))
		return -WEFT_ENOMEM;
	if (stamp) {
		weft__history_commit(store, version, stamp);
		store->history.end++;
		store->revision = version->revision;
	}
	store->committed_bytes = store->usage.used_bytes;
	return weft__owner_follow(store, version);
}
