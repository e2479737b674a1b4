/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The bytes of a snapshot (docs/internals/state.md): records, little-endian and not aligned. The storage has the checksums.
 */
#ifndef WEFT_STATE_SNAPSHOT_H
#define WEFT_STATE_SNAPSHOT_H

#include "state/store.h"

#define SNAPSHOT_MAGIC UINT64_C(0x7461747374666577) /* "weftstat" */
#define SNAPSHOT_FORMAT 1u
#define SNAPSHOT_FORMAT_GAPS 2u /* the same, but its history may skip revisions */

enum saved_type {
	SAVED_STATE = 1, /* the first */
	SAVED_AUTHOR,    /* before what names its session */
	SAVED_SESSION,   /* these three before all keys and changes */
	SAVED_ANSWER,
	SAVED_LEASE,
	SAVED_KEY,    /* as it was at the compacted revision; before its changes */
	SAVED_CHANGE, /* in their order */
	SAVED_NOTHING,
	SAVED_END,
};

struct saved_head {
	uint32_t type;
	uint32_t len_bytes; /* of what follows */
};

struct saved_state {
	uint64_t magic, format;
	uint64_t revision, compacted, last_id;
	uint64_t quota_bytes, history_bytes;
};

/* A struct author, without its padding. */
#define SAVED_AUTHOR_BYTES (offsetof(struct author, zone) + AUTHOR_NAME_MAX + 1)

/* The member's name follows, if it is not the author's. */
struct saved_session {
	uint64_t id, nonce, member, attachment, unanswered;
};

/* The packed Result follows, if it says more than this. */
struct saved_answer {
	uint64_t session, sequence, revision, changes;
};

/* If its holder is known, a 32-bit user id and the member's name follow. Older readers skip them. */
struct saved_lease {
	uint64_t id, ttl_ns, renewals;
};

/* Key and value follow. SAVED_KEY ends before `session`. */
struct saved_version {
	uint64_t revision, created, owner;
	uint32_t key_bytes, cause;
	uint64_t session, wall_ns;
};

#define SAVED_KEY_BYTES offsetof(struct saved_version, session)
#define SAVED_MAX_BYTES (sizeof(struct saved_version) + KEY_MAX_BYTES + STORE_VALUE_MAX_BYTES)

_Static_assert(__BYTE_ORDER__ == __ORDER_LITTLE_ENDIAN__, "records are written as they lie");
_Static_assert(SAVED_AUTHOR_BYTES == 276, "another author needs another format");

#endif
