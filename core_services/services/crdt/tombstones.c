/* SPDX-License-Identifier: Apache-2.0 */
#include "crdt/tombstones.h"

#include <sys/param.h>

/* The file also has tombstones that peers sent, so `conflicts` marks this host's own, whatever its name is later. */
static int encode(const struct crdt_replica *replica, const struct crdt_record *removed, union crdt_record_buffer *out)
{
	struct weft_state_item item = {removed->text, "", .host = replica->host, .conflicts = 1};
	uint64_t share_id = crdt_is_foreign_share(replica, removed) ? removed->epoch : crdt_removed_share_id(removed);
	int rc;

	if (share_id) {
		item.value = &share_id;
		item.len_bytes = sizeof share_id;
		item.count = removed->amount;
	}
	rc = weft__crdt_encode(&item, out);
	out->record.dot = removed->dot;
	out->record.last = removed->dot.seq;
	return rc;
}

int weft__crdt_commit_removal(struct crdt_replica *replica, const struct crdt_record *entry)
{
	union crdt_record_buffer buffer;
	int rc = 0;

	if (replica->store.tombstones >= CRDT_TOMBSTONES_HOLD && entry->time_ns > replica->shared_ns &&
	    crdt_is_own(replica, entry))
		buffer.record = (struct crdt_record){entry->dot, entry->dot.seq, .size = sizeof buffer.record};
	else
		rc = encode(replica, entry, &buffer);
	return rc ?: weft__crdt_commit(replica, &buffer.record);
}

int weft__crdt_reserve_removal(struct crdt_replica *replica, const struct crdt_record *entry)
{
	size_t size = (sizeof *entry + strlen(entry->text) + strlen(replica->host) + 3 + 8) / 8 * 8; /* as encoded */

	if (crdt_is_foreign_share(replica, entry))
		size += sizeof entry->epoch;
	return weft__crdt_reserve_tombstone(&replica->store, entry->dot.replica, size);
}

const struct crdt_record *weft__crdt_set_epochs(struct crdt_store *store, uint64_t epoch)
{
	struct crdt_record *tombstone = NULL;

	for (size_t i = 0; i < store->origins.count; i++) {
		const struct crdt_origin *origin = store->origins.at[i];

		for (size_t j = 0; j < origin->tombstones.count; j++) {
			tombstone = origin->tombstones.at[j];
			tombstone->epoch = epoch;
		}
	}
	return tombstone;
}

/* With fewer tombstones there is nothing to save: shared_ns matters only after another one is made, and that carries the time. */
void weft__crdt_note_peer(struct crdt_replica *replica)
{
	if (!replica->has_peer && replica->store.tombstones >= CRDT_TOMBSTONES_HOLD) {
		const struct crdt_record *tombstone = weft__crdt_set_epochs(&replica->store, CRDT_ALL_SHARED);

		replica->peer_changes = ++replica->store.changes;
		if (replica->on_change)
			replica->on_change(tombstone, replica->user);
	}
	replica->has_peer = true;
}

const struct crdt_record *weft__crdt_restore(struct crdt_replica *replica, const struct crdt_record *record,
					     union crdt_record_buffer *buffer)
{
	if (record->type != CRDT_REMOVAL && crdt_is_own(replica, record)) { /* older versions do not set the flag */
		memcpy(buffer, record, record->size);
		buffer->record.conflicts |= CRDT_WRITTEN_HERE;
		return &buffer->record;
	}
	if (record->type != CRDT_REMOVAL || !crdt_has_author(record) ||
	    !(record->conflicts || crdt_is_own(replica, record)))
		return record;
	replica->shared_ns = MAX(replica->shared_ns, record->epoch);
	if (crdt_is_own(replica, record) || encode(replica, record, buffer) < 0)
		return record;
	buffer->record.time_ns = record->time_ns;
	buffer->record.epoch = record->epoch;
	return &buffer->record;
}

const struct crdt_record *weft__crdt_with_current_name(const struct crdt_replica *replica,
						       const struct crdt_record *record,
						       union crdt_record_buffer *buffer)
{
	struct weft_state_item item;

	if (record->type == CRDT_REMOVAL || !(record->conflicts & CRDT_WRITTEN_HERE) || crdt_is_own(replica, record))
		return record;
	item = weft__crdt_item(record);
	item.host = replica->host;
	if (weft__crdt_encode(&item, buffer) < 0)
		return record;
	buffer->record.dot = record->dot;
	buffer->record.last = record->last;
	buffer->record.epoch = record->epoch;
	return &buffer->record;
}
