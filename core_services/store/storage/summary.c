/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What a snapshot and the writes after it come to.
 */
#include "storage/summary.h"

#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

struct membership_change {
	struct membership_change *before;
	uint64_t index;
	size_t len_bytes;
	char payload[];
};

static void end_at_snapshot(struct summary *summary)
{
	summary->last_index = summary->snapshot ? summary->snapshot->index : 0;
	summary->last_term = summary->snapshot ? summary->snapshot->term : 0;
}

struct summary weft__summary(const struct directory *dir, const struct raft_snapshot *snapshot)
{
	struct summary summary = {.dir = dir, .snapshot = snapshot};

	end_at_snapshot(&summary);
	return summary;
}

static void take_back(struct summary *summary, uint64_t from_index)
{
	while (summary->changes && summary->changes->index >= from_index) {
		struct membership_change *change = summary->changes;

		summary->changes = change->before;
		free(change);
	}
}

void weft__summary_free(struct summary *summary)
{
	take_back(summary, 0);
}

static int add_entry(struct summary *summary, uint64_t index, const struct raft_entry *entry)
{
	struct membership_change *change;

	summary->last_index = index;
	summary->last_term = entry->term;
	if (entry->type != RAFT_ENTRY_MEMBERSHIP)
		return 0;
	change = malloc(sizeof *change + entry->len_bytes);
	if (!change)
		return weft__storage_no_memory();
	*change = (struct membership_change){summary->changes, index, entry->len_bytes};
	memcpy(change->payload, entry + 1, entry->len_bytes);
	summary->changes = change;
	return 0;
}

int weft__summary_add(const struct raft_write *write, void *user)
{
	const struct raft_entries *entries = &write->entries;
	const struct raft_entry *entry = entries->data;
	struct summary *summary = user;
	int rc = 0;

	summary->term = write->term;
	if (!entries->count)
		return 0;
	if (entries->first_index > summary->last_index + 1)
		return weft__file_damaged(&(struct file){.dir = summary->dir}, "entry %" PRIu64 " is missing",
					  summary->last_index + 1);
	take_back(summary, entries->first_index);
	end_at_snapshot(summary);
	for (uint32_t i = 0; i < entries->count && rc == 0; i++, entry = weft__raft_entry_next(entry))
		if (entries->first_index + i > summary->last_index)
			rc = add_entry(summary, entries->first_index + i, entry);
	return rc;
}

int weft__summary_membership(const struct summary *summary, struct raft_membership *out)
{
	const struct membership_change *change = summary->changes;

	out->count = 0;
	if (!change && summary->snapshot)
		*out = summary->snapshot->membership;
	if (change && weft__raft_membership_decode(change->payload, change->len_bytes, out) < 0)
		return weft__file_damaged(&(struct file){.dir = summary->dir}, "entry %" PRIu64 " makes no sense",
					  change->index);
	return 0;
}
