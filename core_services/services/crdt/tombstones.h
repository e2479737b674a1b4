/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Makes a replica's tombstones, and keeps them right across a restart.
 */
#ifndef WEFT_CRDT_TOMBSTONES_H
#define WEFT_CRDT_TOMBSTONES_H

#include "crdt/replica.h"

/*
 * What a replica that has a peer saves in place of shared_ns, because saving that would take a write for each pull. After a restart,
 * all the entries that it loads count as shared.
 */
#define CRDT_ALL_SHARED UINT64_MAX

static inline bool crdt_is_own(const struct crdt_replica *replica, const struct crdt_record *record)
{
	return crdt_has_author(record) && strcmp(crdt_host(record), replica->host) == 0;
}

/* Whether it is a share of a counter that another replica may still increment: see compensation.h. */
static inline bool crdt_is_foreign_share(const struct crdt_replica *replica, const struct crdt_record *record)
{
	return record->type == WEFT_STATE_COUNTER && record->epoch >> 62 == CRDT_SHARE_ID_TAG &&
	       record->last == record->dot.seq && record->last <= CRDT_SHARE_SEQ_MAX &&
	       record->dot.replica != replica->id;
}

/* Commits the removal of one of the store's entries. -WEFT_ENOMEM. */
int weft__crdt_commit_removal(struct crdt_replica *replica, const struct crdt_record *entry);
/* Allocates the memory for one such call, in addition to earlier ones for the same object. -WEFT_ENOMEM. */
int weft__crdt_reserve_removal(struct crdt_replica *replica, const struct crdt_record *entry);
/* Sets the time that the tombstones carry into the next snapshot. Returns one of them, or NULL. */
const struct crdt_record *weft__crdt_set_epochs(struct crdt_store *store, uint64_t epoch);
/* Call it before each message from a peer. */
void weft__crdt_note_peer(struct crdt_replica *replica);
/*
 * Call it before joining a record from the disk, to restore shared_ns. Returns the record or, for a tombstone that this host made
 * under another name, a copy in *buffer that has its current name. It also flags this host's entries.
 */
const struct crdt_record *weft__crdt_restore(struct crdt_replica *replica, const struct crdt_record *record,
					     union crdt_record_buffer *buffer);
/*
 * Returns the record or, for an entry that this host wrote under another name, a copy in *buffer that has its current name. The
 * original would pass for a relayed entry, which no access rule stops.
 */
const struct crdt_record *weft__crdt_with_current_name(const struct crdt_replica *replica,
						       const struct crdt_record *record,
						       union crdt_record_buffer *buffer);

#endif
