/* SPDX-License-Identifier: Apache-2.0 */
#include "crdt/compensation.h"

#include "crdt/message.h"
#include "crdt/tombstones.h"

#include <weft/hash.h>
#include <weft/log.h>

#define DELAY_MIN_NS (2000 * CRDT_MS) /* for the remover to compensate */
#define DELAY_SPREAD_NS (8000 * CRDT_MS)
#define RETURN_NS (60000 * CRDT_MS) /* for the entries of a writer that returns to arrive */

/* The entries that matter of one share. Each may be NULL. */
struct share_entries {
	const struct crdt_record *share, *compensation;
};

uint64_t weft__crdt_new_share_id(const struct crdt_replica *replica)
{
	return CRDT_SHARE_ID_TAG << 62 | weft_hash_u64(replica->id + replica->store.changes) >> 2;
}

static bool has_share_id(const struct crdt_record *entry)
{
	return entry->type == WEFT_STATE_COUNTER && entry->epoch >> 62 == CRDT_SHARE_ID_TAG;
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
static int remember_share(struct crdt_replica *replica, const struct crdt_record *source, uint64_t share_id,
			  uint32_t flags)
{
	const struct crdt_record removed = {.dot = source->dot,
					    .last = source->dot.seq,
					    .time_ns = source->type == CRDT_REMOVAL ? source->time_ns
										    : replica->time.wall_ns,
					    .amount = source->amount,
					    .epoch = share_id,
					    .conflicts = CRDT_REMOVED_SHARE | flags,
					    .size = sizeof removed};
	int rc = weft__crdt_add_removed_share(&replica->store, &removed);

	if (rc < 0)
		return rc;
	replica->store.changes++;
	if (replica->on_change)
		replica->on_change(&removed, replica->user);
	return 0;
}

int weft__crdt_remove_entry(struct crdt_replica *replica, const struct crdt_record *entry)
{
	int rc = 0;

	if (crdt_is_foreign_share(replica, entry))
		rc = weft__crdt_reserve_removal(replica, entry) ?: remember_share(replica, entry, entry->epoch, 0);
	rc = rc ?: weft__crdt_commit_removal(replica, entry);
	weft__crdt_free_spares(&replica->store);
	return rc;
}

int weft__crdt_learn_removal(struct crdt_replica *replica, const struct crdt_record *record)
{
	uint64_t share_id = crdt_removed_share_id(record);
	const struct crdt_record *known = share_id ? weft__crdt_removed_share(&replica->store, share_id) : NULL;

	if (!share_id || (known && known->dot.seq >= record->dot.seq))
		return 0;
	return remember_share(replica, record, share_id, CRDT_REMOVED_ELSEWHERE);
}

/* A writer that has missed a forgotten removal has been out of reach since then. A starting host is itself the one that was away. */
void weft__crdt_check_late_entry(struct crdt_replica *replica, const struct crdt_record *record)
{
	const struct crdt_store *store = &replica->store;
	struct crdt_origin *origin = weft__crdt_origin(store, record->dot.replica);

	if (store->removed_shares.count < CRDT_REMOVED_SHARES_MIN || replica->is_starting || !origin ||
	    record->type == CRDT_REMOVAL || weft__crdt_has_accepted(store, record))
		return;
	if (origin->written_ns < store->oldest_removed_ns)
		origin->late_until_ns = replica->time.now_ns + RETURN_NS;
	if (replica->time.now_ns < origin->late_until_ns && has_share_id(record) && !crdt_is_compensation(record) &&
	    !weft__crdt_removed_share(store, record->epoch) && !find_latest(store, record->text, record->epoch).share) {
		replica->doubtful_shares++;
		weft_log(WEFT_LOG_WARN, "state",
			 "the counter %s may include an amount that was removed while %s was out of reach",
			 record->text, crdt_host(record));
	}
}

static bool may_write(const struct crdt_replica *replica, const char *name)
{
	const struct weft_state_item item = {name, "", .host = replica->host};
	union crdt_record_buffer buffer;

	return !replica->check ||
	       (weft__crdt_encode(&item, &buffer) == 0 && replica->check(0, &buffer.record, replica->user) == 0);
}

/* The records have no name, so no peer can check them. This host's own could stand for removals that the access rules deny. */
bool weft__crdt_page_removed_shares(struct crdt_replica *replica, size_t *body_bytes)
{
	const struct crdt_store *store = &replica->store;
	struct crdt_dot *cursor = &replica->out.header.cursor.dot;
	bool sends_own = store->removed_shares.count && may_write(replica, "*");

	if (cursor->replica == UINT64_MAX && cursor->seq >> 62 != CRDT_SHARE_ID_TAG)
		return true; /* the empty page that ends a hand-over */
	for (size_t i = weft__crdt_seek_removed_share(store, cursor->replica == UINT64_MAX ? cursor->seq : 0);
	     i < store->removed_shares.count; i++) {
		struct crdt_record removed = *(const struct crdt_record *)store->removed_shares.at[i];

		if (!(sends_own || removed.conflicts & CRDT_REMOVED_ELSEWHERE) ||
		    !weft__crdt_has_accepted(store, &removed))
			continue;
		*cursor = (struct crdt_dot){UINT64_MAX, removed.epoch};
		if (!crdt_append_record(&replica->out, body_bytes, &removed))
			return false;
	}
	return true;
}

/* Starts the delay if it has to. */
static bool may_compensate(struct crdt_replica *replica, const char *name, const struct crdt_record *removed)
{
	uint64_t now_ns = replica->time.now_ns;

	if (!(removed->conflicts & CRDT_REMOVED_ELSEWHERE))
		return true;
	if (!replica->compensate_ns)
		replica->compensate_ns = now_ns + DELAY_MIN_NS + weft_hash_u64(replica->id + now_ns) % DELAY_SPREAD_NS;
	return now_ns >= replica->compensate_ns && may_write(replica, name);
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
		    removed_seq(entry) <= removed->dot.seq && !weft__crdt_compensation_counts(store, entry) &&
		    may_compensate(replica, name, removed))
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
	    (!latest.compensation || removed_seq(latest.compensation) < removed->dot.seq) &&
	    may_compensate(replica, name, removed))
		rc = add_compensation(replica, name, removed);
	return rc ?: remove_obsolete(replica, name, removed);
}

int weft__crdt_compensate_all(struct crdt_replica *replica)
{
	const struct crdt_store *store = &replica->store;
	bool is_delayed = replica->compensate_ns;
	int rc = 0;

	for (size_t i = 0; rc == 0 && store->removed_shares.count && i < store->entries.count; i++)
		rc = weft__crdt_compensate(replica, store->entries.at[i]);
	if (replica->time.now_ns >= replica->compensate_ns)
		replica->compensate_ns = 0;
	return rc ?: is_delayed || replica->compensate_ns ? -WEFT_EAGAIN : 0;
}
