/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The dot store that all types share (Almeida, Shoker and Baquero, "Delta State Replicated Data Types"): the live entries, and a
 * causal context of all dots seen. A dot that is in the context but has no entry has been removed, so a removal needs no
 * lasting record. Any set of records is a delta, and joining records is idempotent and commutative.
 *
 * Access rules need a removal's object and author, which the context lacks. So the author keeps a tombstone until another host has
 * accepted the removal, and sends that in its place.
 */
#ifndef WEFT_CRDT_STORE_H
#define WEFT_CRDT_STORE_H

#include "crdt/record.h"

#define CRDT_REMOVED_SHARES_MIN 65536 /* a store remembers at least so many of the latest */

/* A sorted array of pointers. */
struct crdt_index {
	void **at;
	size_t count, capacity;
};

struct crdt_range {
	uint64_t first, last;
};

/* One replica's part of the store. */
struct crdt_origin {
	uint64_t replica;
	uint64_t changed_ns;          /* the latest write or removal of one of its dots */
	uint64_t written_ns;          /* the latest write, as far as this process has seen its entry */
	uint64_t entries_hash;        /* a sum, so the order of joins does not matter */
	uint64_t late_until_ns;       /* monotonic: see weft__crdt_check_late_entry */
	struct crdt_index seen;       /* of struct crdt_range, with gaps between them */
	struct crdt_index entries;    /* by seq */
	struct crdt_index tombstones; /* by seq; this host's removals of these dots */
};

/* All zero is an empty store. */
struct crdt_store {
	struct crdt_index origins;        /* by replica */
	struct crdt_index entries;        /* by name, type, key and dot */
	struct crdt_index spares;         /* memory for the tombstones of the write in progress */
	struct crdt_index removed_shares; /* by epoch; they are in no digest */
	size_t bytes;                     /* of the entries */
	size_t tombstones;                /* of all origins */
	uint64_t changes;
	uint64_t oldest_removed_ns; /* of removed_shares; it may be too early until some are forgotten */
};

/* record has a valid dot. It has no effect after -WEFT_ENOMEM. */
int weft__crdt_join(struct crdt_store *store, const struct crdt_record *record);
/* The same for a tombstone, of which it keeps a copy. */
int weft__crdt_join_tombstone(struct crdt_store *store, const struct crdt_record *tombstone);
/* Allocates what joining one more tombstone needs, for an entry of that replica. All must have the same size. -WEFT_ENOMEM. */
int weft__crdt_reserve_tombstone(struct crdt_store *store, uint64_t replica, size_t size);
/* Frees what is reserved and unused. Call it before joining a tombstone of another size. */
void weft__crdt_free_spares(struct crdt_store *store);
/* Drops the tombstones that the removal covers. Returns whether there were any. */
bool weft__crdt_confirm(struct crdt_store *store, const struct crdt_record *removal);
/* Whether the store has the effect of that entry or tombstone already, and not through a tombstone of its own. */
bool weft__crdt_has_accepted(const struct crdt_store *store, const struct crdt_record *record);
/* Copies a record with CRDT_REMOVED_SHARE, unless it has one of a later version of that share. -WEFT_ENOMEM. */
int weft__crdt_add_removed_share(struct crdt_store *store, const struct crdt_record *removed);
/* NULL: it remembers no removal of that share. */
const struct crdt_record *weft__crdt_removed_share(const struct crdt_store *store, uint64_t epoch);
/* The index of the first removed share from that epoch on. */
size_t weft__crdt_seek_removed_share(const struct crdt_store *store, uint64_t epoch);
void weft__crdt_store_fini(struct crdt_store *store);

/* NULL: the store has nothing of that replica. */
struct crdt_origin *weft__crdt_origin(const struct crdt_store *store, uint64_t replica);
/* Equal in stores that have the same of that replica. */
uint64_t weft__crdt_origin_hash(const struct crdt_origin *origin);
/* The index of the origin's first entry from seq on. */
size_t weft__crdt_seek_seq(const struct crdt_origin *origin, uint64_t seq);
/* The index of the first entry that does not sort before these. */
size_t weft__crdt_seek(const struct crdt_store *store, const char *name, uint64_t type, const char *key);
/* The origin's first removal from seq on: a tombstone, or a run of other removed dots, written to *run. NULL: there is none. */
const struct crdt_record *weft__crdt_next_removal(const struct crdt_origin *origin, uint64_t seq,
						  struct crdt_record *run);

#endif
