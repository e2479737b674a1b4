/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Removal of a counter that is being incremented. A share is a running total, so an increment that is concurrent with the share's
 * removal carries the removed amount too. The remover therefore remembers each share that it removes. If a later version of that
 * share arrives, it writes a compensation: an entry with the negated amount, which older versions add like any share.
 *
 * A share's `epoch` identifies it until its writer sees it removed. A compensation has the same `epoch`, and its `last` exceeds
 * its own seq by the removed seq. Of several compensations for one share, only the one for the latest version counts.
 *
 * The remover may be gone by then. So each host that gets its tombstone remembers the share too, and passes it on to hosts that catch
 * up. These hosts compensate only after a random delay, so that usually no more than one does.
 */
#ifndef WEFT_CRDT_COMPENSATION_H
#define WEFT_CRDT_COMPENSATION_H

#include "crdt/replica.h"

static inline bool crdt_is_compensation(const struct crdt_record *entry)
{
	return entry->type == WEFT_STATE_COUNTER && entry->last > entry->dot.seq;
}

/* The `epoch` for a new share of this replica. */
uint64_t weft__crdt_new_share_id(const struct crdt_replica *replica);
/* Whether one of the store's compensations is part of its counter's sum. */
bool weft__crdt_compensation_counts(const struct crdt_store *store, const struct crdt_record *compensation);
/* Commits the removal of one of the store's entries, and remembers it if it is another replica's share. -WEFT_ENOMEM. */
int weft__crdt_remove_entry(struct crdt_replica *replica, const struct crdt_record *entry);
/* Remembers the share, if the record from a peer reports the removal of one. -WEFT_ENOMEM. */
int weft__crdt_learn_removal(struct crdt_replica *replica, const struct crdt_record *record);
/* Call it before joining a record from a page. It reports a share that may be a later version of one that this host has forgotten. */
void weft__crdt_check_late_entry(struct crdt_replica *replica, const struct crdt_record *record);
/* Adds the removed shares from the cursor on to the page in replica->out. False: the page is full. */
bool weft__crdt_page_removed_shares(struct crdt_replica *replica, size_t *body_bytes);
/* If this host knows of a removal of the entry's share, it adds the compensation that is due, and removes obsolete ones. -WEFT_ENOMEM. */
int weft__crdt_compensate(struct crdt_replica *replica, const struct crdt_record *entry);
/* The same for the store's entries. It may skip some if it changes the store. -WEFT_EAGAIN: call it in the next round too. */
int weft__crdt_compensate_all(struct crdt_replica *replica);

#endif
