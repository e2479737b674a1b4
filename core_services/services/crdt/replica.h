/* SPDX-License-Identifier: Apache-2.0 */
/*
 * One replica, as a pure state machine: its owner passes in the time and the messages, which may be lost, repeated or reordered.
 */
#ifndef WEFT_CRDT_REPLICA_H
#define WEFT_CRDT_REPLICA_H

#include "crdt/store.h"

#define CRDT_MESSAGE_MAX 61440
#define CRDT_ENTRIES_MAX 65536 /* these two stop local writes; a merge may exceed them */
#define CRDT_BYTES_MAX (8u << 20)
#define CRDT_RETENTION_NS (CRDT_MS * 1000 * 3600 * 24 * 7) /* the age at which origins expire */
#define CRDT_TOMBSTONES_HOLD 8192                          /* from here on, changes are not broadcast: see shared_ns */
#define CRDT_TOMBSTONES_MAX 131072                         /* stops local removals and overwrites */

/* Destinations, beside the id of a peer. */
#define CRDT_EVERYONE 0
#define CRDT_NEIGHBOURS UINT64_MAX

enum crdt_kind {
	CRDT_DELTA,        /* records of recent writes */
	CRDT_DIGEST,       /* a hash of the store; a peer that differs pulls, and replies */
	CRDT_DIGEST_REPLY, /* a peer that differs pulls */
	CRDT_PULL,         /* a struct crdt_summary for each origin */
	CRDT_PAGE,         /* records that the puller may lack */
};

/* Entries come before removals, so that a key does not vanish between the two halves of an overwrite. */
enum crdt_phase { CRDT_ENTRIES, CRDT_REMOVALS, CRDT_DONE };

struct crdt_cursor {
	uint64_t phase;
	struct crdt_dot dot;
};

struct crdt_summary {
	uint64_t replica;
	uint64_t prefix; /* it has seen all dots up to this */
	uint64_t hash;
};

struct crdt_header {
	uint32_t version, kind;
	uint64_t tag; /* the digest, or the number of a pull and its page */
	struct crdt_cursor
		cursor; /* where a pull begins, or the page after this one; a digest has flags in its phase */
};

struct crdt_message {
	struct crdt_header header;
	char body[CRDT_MESSAGE_MAX - sizeof(struct crdt_header)];
};

struct crdt_time {
	uint64_t now_ns;  /* monotonic */
	uint64_t wall_ns; /* since 1970 */
};

enum crdt_direction { CRDT_CATCH_UP, CRDT_HAND_OVER };

/* A complete transfer from or to one peer. It uses the messages of anti-entropy, so the peer needs no state for it. */
struct crdt_sync {
	uint64_t peer; /* 0: none */
	enum crdt_direction direction;
	bool is_done;
	bool is_partial;                  /* the source was starting, or the destination will not keep all the data */
	struct crdt_cursor acked, served; /* the start and end of the last page that was handed over */
	uint64_t progress_ns, retry_ns, timeout_ns;
};

/*
 * Whether a peer's record may be joined or, with from 0, this host's own be sent in a page. -WEFT_EAGAIN: it cannot tell yet, so the
 * rest of the message counts as lost. Any other error skips the record.
 */
typedef int crdt_check_fn(uint64_t from, const struct crdt_record *record, void *user);

/* Zero it and set the first group. */
struct crdt_replica {
	uint64_t id; /* random, never used again */
	const char *host;
	void (*send)(uint64_t to, const void *data, size_t len_bytes, void *user); /* must not call back */
	void (*on_conflict)(const struct weft_state_item *item, void *user);       /* with a write of this replica */
	void (*on_change)(const struct crdt_record *record, void *user);           /* after it is joined; may be NULL */
	crdt_check_fn *check;                                                      /* may be NULL */
	bool (*is_saving)(uint64_t changes, void *user); /* whether the disk is still short of them; may be NULL */
	void *user;

	struct crdt_time time; /* the owner sets it before each call */
	bool is_starting;      /* the owner sets these too: it may lack data that the cluster has */
	bool is_discarding;    /* it is stopping, and has no disk */

	struct crdt_store store;
	uint64_t clock_ns; /* the hybrid logical clock */
	/*
	 * The clock when a change last left this host. Its later entries exist nowhere else, so removing them needs no tombstone.
	 * That bounds the tombstones of a host that is alone.
	 */
	uint64_t shared_ns;
	bool has_peer;                         /* a message has arrived since the start: see CRDT_ALL_SHARED */
	uint64_t peer_changes;                 /* the store's `changes` that must be on disk before it answers a pull */
	uint64_t round_ns, interval_ns;        /* of digests */
	uint64_t scanned_changes;              /* when conflicts were counted */
	uint64_t conflicts, repairs, rejected; /* for metrics */
	uint64_t denials;                      /* of its records, by peers or by its own check */
	uint64_t doubtful_shares;              /* see weft__crdt_check_late_entry */
	uint64_t compensate_ns;                /* from when it compensates for other hosts; 0: nothing is due */
	size_t overflows;                      /* counters whose sum is out of range */
	struct {
		uint64_t tag, deadline_ns;
		struct crdt_cursor cursor;
	} pull;
	struct crdt_sync sync;
	bool has_caught_up; /* with a peer, so it has that peer's expired origins */
	size_t delta_bytes;
	struct crdt_message delta, in, out;
};

/* ---- replica.c ---- */

/* Sends what is due, and returns when to call it again. Call it after any of the others too. */
uint64_t weft__crdt_tick(struct crdt_replica *replica);
void weft__crdt_receive(struct crdt_replica *replica, uint64_t from, const void *data, size_t len_bytes);
/* Compares digests soon, because a peer has appeared or a delta was not sent. */
void weft__crdt_expedite(struct crdt_replica *replica);
/* Joins a local change and queues it for the peers. Sets its time and an entry's dot, whose seq it adds to `last`. -WEFT_ENOMEM. */
int weft__crdt_commit(struct crdt_replica *replica, struct crdt_record *record);
/* Whether the sender of the message in replica->in sends its own removals without tombstones, as version 0.2.0 does. */
bool weft__crdt_lacks_tombstones(const struct crdt_replica *replica);
/* Joins untrusted, aligned records. -WEFT_EPROTO (without a last error), -WEFT_ENOMEM. */
int weft__crdt_merge(struct crdt_replica *replica, const char *records, size_t len_bytes);
/* Replaces the sync; peer 0 ends it. Once sync.is_done, the receiving side has all that the other has now. */
void weft__crdt_sync(struct crdt_replica *replica, uint64_t peer, enum crdt_direction direction);

/* ---- types.c ---- */

typedef void crdt_item_fn(const struct weft_state_item *item, void *user);

/* Sets, adds or increments, by the item's type. -WEFT_EINVAL, -WEFT_EMSGSIZE, -WEFT_EQUOTA, -WEFT_ERANGE, -WEFT_ENOMEM.
 * It has no effect after an error. */
int weft__crdt_write(struct crdt_replica *replica, const struct weft_state_item *item);
/* key "" removes the object. -WEFT_ENOENT, -WEFT_EQUOTA, -WEFT_ENOMEM. */
int weft__crdt_remove(struct crdt_replica *replica, const char *name, const char *key);
void weft__crdt_read(const struct crdt_store *store, const char *pattern, enum weft_state_rule rule,
		     crdt_item_fn *visit, void *user);
/* Changes with the objects that match; never 0. */
uint64_t weft__crdt_version(const struct crdt_store *store, const char *pattern);
/* Updates replica->conflicts, and calls on_conflict for new ones. */
void weft__crdt_scan_conflicts(struct crdt_replica *replica);
size_t weft__crdt_count_overflows(const struct crdt_store *store);

#endif
