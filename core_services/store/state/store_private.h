/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The store from within: transactions (store.c), their history (history.c), and who owns keys (owner.c).
 */
#ifndef WEFT_STATE_STORE_PRIVATE_H
#define WEFT_STATE_STORE_PRIVATE_H

#include "state/store.h"
#include "state/table.h"
#include "value/work.h"
#include "view/index.h"
#include "view/trie.h"

/* All members must count alike: other numbers here need another COMMAND_VERSION. */
#define STORE_QUOTA_BYTES (UINT64_C(2) << 30)
#define STORE_QUOTA_MAX_BYTES (UINT64_C(4) << 30)
#define STORE_HISTORY_BYTES (UINT64_C(64) << 20)
#define STORE_HISTORY_MAX_BYTES (UINT64_C(256) << 20)
#define STORE_OVERHEAD_BYTES 128u /* counted for each key, and for each change */

#define HISTORY_PAGE_EVENTS 256u

/* An author, kept for as long as its session or one of its changes. */
struct signature {
	struct author author;
	uint64_t references;
	uint64_t saved; /* the last snapshot that has it */
};

struct audit_stamp {
	struct signature *signature; /* or NULL */
	uint64_t wall_ns;
	enum change_cause cause;
};

struct event {
	struct version *version;
	uint64_t revision;
	struct signature *signature;
	uint64_t wall_ns;
	uint32_t cause, cost_bytes;
};

/* Events by number: compacted from swept on, kept from first on, of the open transaction from committed to end. */
struct history {
	struct event **pages; /* from the one with `swept` on */
	size_t page_count, page_capacity;
	uint64_t swept, first, committed, end;
	uint64_t pinned;      /* a snapshot still needs those from here on; else UINT64_MAX */
	uint64_t added_bytes; /* since the last sweep */
};

struct owner {
	_Atomic uint64_t root; /* of a trie of its keys, as of the last commit */
	uint32_t count;        /* with the open transaction */
};

struct store {
	uint64_t revision, compacted;
	uint64_t gap_end; /* revisions up to this one may have been skipped */
	struct trie trie;
	struct index index;
	struct history history;
	struct store_usage usage;
	uint64_t committed_bytes; /* used before the open transaction */
	uint64_t wanted_bytes;    /* of room, by the last change that the quota refused, until there is so much */
	size_t longest_bytes;     /* of the values there have been */
	struct pulse pulse;
	struct table owners;
	struct heap heap;
};

static inline struct event *history_event(const struct history *history, uint64_t number)
{
	return &history->pages[number / HISTORY_PAGE_EVENTS - history->swept / HISTORY_PAGE_EVENTS]
			      [number % HISTORY_PAGE_EVENTS];
}

static inline struct version *store_older(const struct store *store, const struct version *version)
{
	uint64_t offset = atomic_load_explicit(&version->older, memory_order_relaxed);

	return offset ? heap_at(&store->heap, offset) : NULL;
}

/* What a change has replaced, if that was live. */
static inline const struct version *store_before(const struct store *store, const struct version *version)
{
	const struct version *older = store_older(store, version);

	return version_is_live(older) ? older : NULL;
}

/* version may be NULL. */
static inline uint32_t store_cost(const struct version *version)
{
	return version_is_live(version) ? STORE_OVERHEAD_BYTES + version->key_bytes + version->value_bytes : 0;
}

/* Of zeroed memory, which must not move. Errors of weft__heap_open. */
int weft__store_open(struct store *store, bool shared);
void weft__store_close(struct store *store);
/* Ends the open transaction; one without a change makes no revision. -WEFT_ENOMEM. */
int weft__store_commit(struct store *store, const struct audit_stamp *stamp);
/* Shows revision and compacted to the readers of the view. */
void weft__store_publish(struct store *store);
/* Of a snapshot: makes a copy of head, with key and value, the key's latest version. With a stamp it is a change. -WEFT_ENOMEM. */
int weft__store_restore(struct store *store, const struct version *head, const char *key, const void *value,
			const struct audit_stamp *stamp);

/* Room for the event at `end`. -WEFT_ENOMEM. */
int weft__history_reserve(struct history *history);
/* Makes a change the event at `committed`. */
void weft__history_commit(struct store *store, struct version *version, const struct audit_stamp *stamp);
/* Up to a revision that there is, and further while the history is over its limit. Frees nothing. */
void weft__history_compact(struct store *store, uint64_t revision);
/* Frees some of what has been compacted: more than has come since the last time. */
void weft__history_sweep(struct store *store);
/* With one reference. NULL: -WEFT_ENOMEM. */
struct signature *weft__signature_make(struct store *store, const struct author *author);
void weft__signature_drop(struct store *store, struct signature *signature);

/* NULL: it has none, or is NULL. */
static inline struct owner *store_owner(const struct store *store, const struct version *version)
{
	return version && version->owner ? weft__table_find(&store->owners, version->owner) : NULL;
}

/* Moves the key of a change that is being committed from its last owner to its new one. -WEFT_ENOMEM. */
int weft__owner_follow(struct store *store, const struct version *version);
struct state_command;
/* Deletes the keys of a lease or session, commits that, and forgets the owner. */
int weft__owner_end(struct state_command *command, uint64_t id, enum change_cause cause);

#endif
