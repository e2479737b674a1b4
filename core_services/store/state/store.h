/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Ordered keys with their values, at each revision that has not been compacted. Versions are borrowed until the next
 * command; one that the open transaction has made, until its key is written again.
 */
#ifndef WEFT_STATE_STORE_H
#define WEFT_STATE_STORE_H

#include "view/version.h"

#define STORE_CHANGES_MAX 65536u /* of keys in one revision */
#define STORE_OWNED_MAX 16384u   /* keys of a lease or a session */
#define STORE_NOW UINT64_MAX     /* as a revision: the latest, with what the open transaction has done */

struct store;

uint64_t weft__store_revision(const struct store *store);
/* The earliest revision that can be read; the history has all changes after it. */
uint64_t weft__store_compacted(const struct store *store);

/* revision is no earlier than that. NULL: there is none. */
const struct version *weft__store_get(const struct store *store, struct key key, uint64_t revision);
/* The first key that there is now which begins with prefix and is greater than `after`, which may be KEY_EMPTY. */
const struct version *weft__store_next(const struct store *store, struct key prefix, struct key after);

/* The same among the keys of a lease or session. */
const struct version *weft__store_next_owned(const struct store *store, uint64_t id, struct key after);

struct store_cursor {
	struct key prefix, after;
	uint64_t revision;
	long looks; /* at versions, that it may still take */
};

/* The same at a revision, where any number of other keys can lie between. Moves on. NULL: the end, unless no looks are left. */
const struct version *weft__store_scan(const struct store *store, struct store_cursor *cursor);

/*
 * Within a command, which is one transaction: when it fails, all is undone. A key that is written twice makes one change. Copies.
 * -WEFT_EMSGSIZE, -WEFT_EEXPIRED (no such owner), -WEFT_EQUOTA (it has too many), -WEFT_EINVAL, -WEFT_ENOMEM.
 */
int weft__store_put(struct store *store, struct key key, const void *value, size_t len_bytes, uint64_t owner);
/* No error if there is none. */
int weft__store_delete(struct store *store, struct key key);

#define AUTHOR_NAME_MAX 64

/* Whose a session is. */
struct author {
	uint64_t session;
	uint32_t pid, uid;
	char node[AUTHOR_NAME_MAX + 1], program[AUTHOR_NAME_MAX + 1];
	char member[AUTHOR_NAME_MAX + 1], zone[AUTHOR_NAME_MAX + 1]; /* where it was opened */
};

enum change_cause { CHANGE_ASKED, CHANGE_FORCED, CHANGE_LEASE_ENDED, CHANGE_SESSION_ENDED };

struct change {
	const struct version *version; /* key and revision; not live if the key was deleted */
	const struct version *before;  /* NULL: the key is new */
	const struct author *author;   /* NULL: a member, on its own */
	uint64_t wall_ns;
	enum change_cause cause;
};

/*
 * The changes are numbered without gaps. The numbers are this store's own, but the order within a revision is the same on all
 * members: so the n-th change of revision r is weft__history_seek(store, r) + n everywhere.
 *
 * The number of the first change that is kept of that revision or a later one; if there is none, that of the next to come.
 */
uint64_t weft__history_seek(const struct store *store, uint64_t revision);
/* -WEFT_ENOENT: not yet; -WEFT_ECOMPACTED: no more. Sets no sentence. */
int weft__history_at(const struct store *store, uint64_t number, struct change *out);

/* The keys that the open transaction has written, without who and when. false: that one came and went, and is no change. */
size_t weft__store_written(const struct store *store);
bool weft__store_pending(const struct store *store, size_t index, struct change *out);
/* -WEFT_EQUOTA if it has made the store grow beyond its quota. */
int weft__store_check_quota(const struct store *store);
/* It is about to be undone, and was meant to be kept. */
void weft__store_note_refusal(struct store *store);
/* Undoes it. */
void weft__store_abort(struct store *store);

struct store_usage {
	uint64_t keys;
	uint64_t used_bytes, quota_bytes;
	uint64_t history_used_bytes, history_bytes;
};

struct store_usage weft__store_usage(const struct store *store);
/*
 * Whether new data of len_bytes would make the memory grow, although more of it is free than the quota and the history may use.
 * Members differ in this, so no command may depend on it.
 */
bool weft__store_is_fragmented(const struct store *store, size_t len_bytes);
/* Whether the quota is used up, or has refused a change that would still not fit. For operators: it is in no snapshot. */
bool weft__store_is_full(const struct store *store);

#endif
