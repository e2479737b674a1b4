/* SPDX-License-Identifier: Apache-2.0 */
#include "crdt/compensation.h"

#include "crdt/tombstones.h"

#include <weft/hash.h>

/* The top two bits of a share's id. Version 0.1.0 never folds so late an epoch, and the constant of versions up to 0.4.0 has others. */
#define SHARE_ID_TAG UINT64_C(2)
#define SHARE_SEQ_MAX (UINT64_C(1) << 61) /* so that peers accept a compensation's `last` */

/* The entries that matter of one share. Each may be NULL. */
struct share_entries {
	const struct crdt_record *share, *compensation;
};

uint64_t weft__crdt_new_share_id(const struct crdt_replica *replica)
{
	return SHARE_ID_TAG << 62 | weft_hash_u64(replica->id + replica->store.changes) >> 2;
}

static bool has_share_id(const struct crdt_record *entry)
{
	return entry->type == WEFT_STATE_COUNTER && entry->epoch >> 62 == SHARE_ID_TAG;
}

static uint64_t removed_seq(const struct crdt_record *compensation)
{
	return compensation->last - compensation->dot.seq;
}

/* NULL if the index is beyond the counter's entries. */
static const struct crdt_record *counter_entry(const struct crdt_store *store, const char *name, size_t index)
{
	const struct crdt_record *entry = index < store->entries.count ? store->entries.at[index] : NULL;

	return entry && strcmp(entry->text, name) == 0 ? entry : NULL;
}

/* Entries are sorted by dot, so all hosts choose the same of equal compensations. */
static struct share_entries find_latest(const struct crdt_store *store, const char *name, uint64_t share_id)
{
	struct share_entries found = {0};
	const struct crdt_record *entry;

	for (size_t i = weft__crdt_seek(store, name, WEFT_STATE_COUNTER, ""); (entry = counter_entry(store, name, i));
	     i++) {
		if (entry->epoch != share_id)
			continue;
		if (!crdt_is_compensation(entry))
			found.share = entry;
		else if (!found.compensation || removed_seq(entry) >= removed_seq(found.compensation))
			found.compensation = entry;
	}
	return found;
}

bool weft__crdt_compensation_counts(const struct crdt_store *store, const struct crdt_record *compensation)
{
	struct share_entries latest = find_latest(store, compensation->text, compensation->epoch);

	return latest.compensation == compensation && latest.share && latest.share->dot.seq > removed_seq(compensation);
}

/* The record precedes the tombstone on disk, because an older version would take it for the tombstone's confirmation. */
static int remember_share(struct crdt_replica *replica, const struct crdt_record *share)
{
	const struct crdt_record removed = {.dot = share->dot,
					    .last = share->dot.seq,
					    .time_ns = replica->time.wall_ns,
					    .amount = share->amount,
					    .epoch = share->epoch,
					    .conflicts = CRDT_REMOVED_SHARE,
					    .size = sizeof removed};
	int rc = weft__crdt_add_removed_share(&replica->store, &removed);

	if (rc == 0 && replica->on_change)
		replica->on_change(&removed, replica->user);
	return rc;
}

int weft__crdt_remove_entry(struct crdt_replica *replica, const struct crdt_record *entry)
{
	int rc = 0;

	if (has_share_id(entry) && !crdt_is_compensation(entry) && entry->dot.replica != replica->id &&
	    entry->dot.seq <= SHARE_SEQ_MAX)
		rc = weft__crdt_reserve_removal(replica, entry) ?: remember_share(replica, entry);
	rc = rc ?: weft__crdt_commit_removal(replica, entry);
	weft__crdt_free_spares(&replica->store);
	return rc;
}

static int add_compensation(struct crdt_replica *replica, const char *name, const struct crdt_record *removed)
{
	const struct weft_state_item item = {.name = name,
					     .key = "",
					     .count = removed->amount == INT64_MIN ? INT64_MAX : -removed->amount,
					     .host = replica->host,
					     .type = WEFT_STATE_COUNTER};
	union crdt_record_buffer buffer;
	int rc = weft__crdt_encode(&item, &buffer);

	buffer.record.epoch = removed->epoch;
	buffer.record.last = removed->dot.seq;
	return rc ?: weft__crdt_commit(replica, &buffer.record);
}

/* A share can be absent briefly, between two of its versions. So only a host that could replace a compensation removes it. */
static int remove_obsolete(struct crdt_replica *replica, const char *name, const struct crdt_record *removed)
{
	const struct crdt_store *store = &replica->store;
	size_t i = weft__crdt_seek(store, name, WEFT_STATE_COUNTER, "");
	const struct crdt_record *entry;
	int rc = 0;

	while (rc == 0 && (entry = counter_entry(store, name, i))) {
		if (entry->epoch == removed->epoch && crdt_is_compensation(entry) &&
		    removed_seq(entry) <= removed->dot.seq && !weft__crdt_compensation_counts(store, entry))
			rc = weft__crdt_commit_removal(replica, entry);
		else
			i++;
	}
	return rc;
}

int weft__crdt_compensate(struct crdt_replica *replica, const struct crdt_record *entry)
{
	const struct crdt_store *store = &replica->store;
	const struct crdt_record *removed = has_share_id(entry) ? weft__crdt_removed_share(store, entry->epoch) : NULL;
	char name[WEFT_STATE_NAME_MAX + 1]; /* a copy, because the entry may be removed */
	struct share_entries latest;
	int rc = 0;

	if (!removed)
		return 0;
	memcpy(name, entry->text, strlen(entry->text) + 1);
	latest = find_latest(store, name, removed->epoch);
	if (latest.share && latest.share->dot.seq > removed->dot.seq &&
	    (!latest.compensation || removed_seq(latest.compensation) < removed->dot.seq))
		rc = add_compensation(replica, name, removed);
	return rc ?: remove_obsolete(replica, name, removed);
}

int weft__crdt_compensate_all(struct crdt_replica *replica)
{
	const struct crdt_store *store = &replica->store;
	int rc = 0;

	for (size_t i = 0; rc == 0 && store->removed_shares.count && i < store->entries.count; i++)
		rc = weft__crdt_compensate(replica, store->entries.at[i]);
	return rc;
}
