/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What a log is made of. Entries have one layout in memory, in messages and on disk (little-endian), so that a run of them
 * is sent and written as it lies.
 */
#ifndef WEFT_RAFT_ENTRY_H
#define WEFT_RAFT_ENTRY_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#define RAFT_ENTRY_MAX_BYTES (2u << 20) /* of a payload */
#define RAFT_MEMBERS_MAX 128
#define RAFT_NAME_MAX 64
#define RAFT_ADDRESS_MAX 255

enum raft_entry_type { RAFT_ENTRY_COMMAND = 1, RAFT_ENTRY_NOOP, RAFT_ENTRY_MEMBERSHIP };

/* Its payload follows, and zeros up to a multiple of 8 bytes. */
struct raft_entry {
	uint64_t term;
	uint32_t len_bytes;
	uint32_t type;
};

/* Entries that follow each other, aligned to 8. */
struct raft_entries {
	uint64_t first_index;
	uint32_t count;
	const void *data;
	size_t len_bytes;
};

static inline size_t weft__raft_entry_size(uint32_t payload_bytes)
{
	return sizeof(struct raft_entry) + (((size_t)payload_bytes + 7) & ~(size_t)7);
}

static inline const struct raft_entry *weft__raft_entry_next(const struct raft_entry *entry)
{
	return (const void *)((const char *)entry + weft__raft_entry_size(entry->len_bytes));
}

/* Whether bytes from outside are exactly so many entries, of known types, with terms that do not fall. */
bool weft__raft_entries_valid(const struct raft_entries *entries);

struct raft_member {
	uint64_t id; /* not 0; drawn when its disk is empty, so never that of one who has forgotten something */
	bool voter;
	uint8_t priority; /* a leader hands over to a fit voter with a higher one that has kept up for a while */
	uint16_t flags;   /* these three mean nothing to the protocol */
	char name[RAFT_NAME_MAX + 1];
	char address[RAFT_ADDRESS_MAX + 1];
};

struct raft_membership {
	unsigned int count;
	struct raft_member members[RAFT_MEMBERS_MAX];
};

#define RAFT_MEMBERSHIP_MAX_BYTES (16 + RAFT_MEMBERS_MAX * (16 + RAFT_NAME_MAX + RAFT_ADDRESS_MAX))

/* The payload of RAFT_ENTRY_MEMBERSHIP; out has RAFT_MEMBERSHIP_MAX_BYTES. Returns its length. */
size_t weft__raft_membership_encode(const struct raft_membership *membership, void *out);
/* out may be NULL. -WEFT_EPROTO. */
int weft__raft_membership_decode(const void *data, size_t len_bytes, struct raft_membership *out);
/* Only the members that there are. */
void weft__raft_membership_copy(struct raft_membership *to, const struct raft_membership *from);
/* NULL: it is not there. */
const struct raft_member *weft__raft_membership_find(const struct raft_membership *membership, uint64_t id);

/* What stands for the log up to an entry. Its bytes are the state machine's, and may differ from member to member. */
struct raft_snapshot {
	uint64_t index, term;
	uint64_t len_bytes;
	struct raft_membership membership;
};

/* What is to become durable. After a crash the writes up to some one are there, each of them whole. */
struct raft_write {
	uint64_t number; /* from 1, since the start of the process */
	uint64_t term, voted_for;
	uint64_t commit_index; /* known to be committed, and not beyond the log as this write leaves it */
	/* Not 0: the snapshot of that index, which is durable, is the member's from now on. Such a write has no entries. */
	uint64_t snapshot_index;
	bool drops_log;              /* with it: entries behind the snapshot go too */
	struct raft_entries entries; /* if there are any, they replace all from their first index on */
};

#endif
