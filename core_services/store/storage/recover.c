/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A new group from one member's directory. New group, new term and new membership are one record of the log, so no crash
 * leaves a member that is its own majority in the old group.
 */
#include "state/jump.h"
#include "storage/storage_private.h"
#include "storage/summary.h"

#include <string.h>
#include <unistd.h>
#include <weft/errors.h>
#include <weft/random.h>
#include <weft/storage.h>
#include <weft_internal/upgrade.h>

/* Opening would make a directory that is not there; and files that root adds, the member could not read. */
static int check_owner(const char *path)
{
	struct directory dir;
	struct stat status;
	int rc = weft__directory_open(&dir, path);

	if (rc < 0)
		return rc;
	if (fstatat(dir.fd, IDENTITY_NAME, &status, 0) < 0)
		rc = weft__identity_missing(&dir);
	else if (status.st_uid != geteuid())
		rc = weft_set_error(WEFT_EPERM, "%s belongs to user %u: recover it as that user", dir.path,
				    status.st_uid);
	weft__directory_close(&dir);
	return rc;
}

static void keep_only(struct raft_membership *membership, const struct storage_identity *identity)
{
	const struct raft_member *known = weft__raft_membership_find(membership, identity->id);
	struct raft_member self = known ? *known : (struct raft_member){.id = identity->id};

	memcpy(self.name, identity->name, sizeof self.name);
	self.voter = true;
	membership->members[0] = self;
	membership->count = 1;
}

static int begin_group(struct storage *storage, const struct summary *summary, uint64_t group)
{
	struct {
		struct raft_entry head;
		char payload[RAFT_MEMBERSHIP_MAX_BYTES + 8 + sizeof(struct jump_entry)];
	} entry = {.head = {.term = summary->term + 1, .type = RAFT_ENTRY_MEMBERSHIP}};
	struct raft_write write = {
		.number = 1,
		.term = entry.head.term,
		.voted_for = storage->identity.id,
		.commit_index = summary->last_index + 2,
		.entries = {.first_index = summary->last_index + 1, .count = 2, .data = &entry},
	};
	struct jump_entry jump = weft__jump_entry(entry.head.term, 0);
	struct raft_membership membership;
	int rc = weft__summary_membership(summary, &membership);

	if (rc < 0)
		return rc;
	keep_only(&membership, &storage->identity);
	entry.head.len_bytes = (uint32_t)weft__raft_membership_encode(&membership, entry.payload);
	write.entries.len_bytes = weft__raft_entry_size(entry.head.len_bytes);
	memcpy((char *)&entry + write.entries.len_bytes, &jump, sizeof jump);
	write.entries.len_bytes += weft__raft_entry_size(jump.header.len_bytes);
	storage->wal.batches.state.recovered_group = group;
	rc = weft__storage_write(storage, &write);
	if (rc == 0)
		return weft__wal_flush(&storage->wal);
	storage->wal.unsealed = false; /* a seal would name the group without its membership */
	return rc;
}

bool weft__storage_is_recovered(const struct storage *storage)
{
	return storage->wal.batches.state.recovered_group;
}

static int recover(struct storage *storage, uint64_t group)
{
	struct summary summary = weft__summary(&storage->dir, weft__storage_snapshot(storage));
	int rc = storage->snapshot ? weft__snapshot_verify(storage->snapshot) : 0;

	if (rc == 0)
		rc = weft__storage_replay(storage, weft__summary_add, &summary);
	if (rc == 0 && !summary.last_index)
		rc = weft_set_error(WEFT_EINVAL, "the log in %s is empty: recover another member", storage->dir.path);
	if (rc == 0)
		rc = begin_group(storage, &summary, group);
	weft__summary_free(&summary);
	return rc;
}

int weft_storage_recover(const char *dir, uint64_t *group)
{
	struct storage *storage = NULL;
	uint64_t drawn = 0;
	int rc = check_owner(dir);

	while (rc == 0 && !drawn)
		rc = weft_random_system(&drawn);
	if (rc == 0)
		rc = weft__storage_open(&(struct storage_opts){.dir = dir}, &storage);
	if (rc == 0) {
		drawn = weft__group_make(drawn, weft__cluster_format(storage->identity.group, NULL));
		rc = recover(storage, drawn);
	}
	weft__storage_close(&storage);
	if (rc == 0)
		*group = drawn;
	return rc;
}
