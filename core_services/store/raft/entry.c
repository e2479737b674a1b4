/* SPDX-License-Identifier: Apache-2.0 */
#include "raft/entry.h"

#include <string.h>
#include <weft/errors.h>

#define MEMBERSHIP_VERSION 1

struct membership_head {
	uint32_t version, count;
	uint64_t zero;
};

/* Name and address follow, without ends or padding. */
struct member_head {
	uint64_t id;
	uint8_t votes; /* a bit for each set of voters that it is in: there is one, until there is joint consensus */
	uint8_t priority;
	uint16_t flags;
	uint8_t name_bytes, address_bytes;
	uint16_t zero;
};

_Static_assert(__BYTE_ORDER__ == __ORDER_LITTLE_ENDIAN__, "layouts are little-endian");
_Static_assert(sizeof(struct raft_entry) == 16, "docs/internals/raft.md");
_Static_assert(sizeof(struct membership_head) == 16 && sizeof(struct member_head) == 16, "docs/internals/raft.md");
_Static_assert(RAFT_ADDRESS_MAX == UINT8_MAX, "no address on the wire is too long");

bool weft__raft_entries_valid(const struct raft_entries *entries)
{
	const struct raft_entry *entry = entries->data;
	size_t left = entries->len_bytes;
	uint64_t term = 0;

	for (uint32_t i = 0; i < entries->count; i++, entry = weft__raft_entry_next(entry)) {
		if (left < sizeof(*entry) || entry->len_bytes > RAFT_ENTRY_MAX_BYTES ||
		    left < weft__raft_entry_size(entry->len_bytes))
			return false;
		if (entry->type < RAFT_ENTRY_COMMAND || entry->type > RAFT_ENTRY_MEMBERSHIP || entry->term < term)
			return false;
		term = entry->term;
		left -= weft__raft_entry_size(entry->len_bytes);
	}
	return left == 0;
}

size_t weft__raft_membership_encode(const struct raft_membership *membership, void *out)
{
	struct membership_head all = {.version = MEMBERSHIP_VERSION, .count = membership->count};
	char *at = mempcpy(out, &all, sizeof(all));

	for (unsigned int i = 0; i < membership->count; i++) {
		const struct raft_member *member = &membership->members[i];
		struct member_head head = {
			.id = member->id,
			.votes = member->voter,
			.priority = member->priority,
			.flags = member->flags,
			.name_bytes = strnlen(member->name, RAFT_NAME_MAX),
			.address_bytes = strnlen(member->address, RAFT_ADDRESS_MAX),
		};

		at = mempcpy(at, &head, sizeof(head));
		at = mempcpy(at, member->name, head.name_bytes);
		at = mempcpy(at, member->address, head.address_bytes);
	}
	return at - (char *)out;
}

/* Returns its length, or 0 if it is none. */
static size_t decode_member(const char *at, size_t left, struct raft_member *member)
{
	struct member_head head;
	size_t text_bytes;

	if (left < sizeof(head))
		return 0;
	memcpy(&head, at, sizeof(head));
	at += sizeof(head);
	text_bytes = (size_t)head.name_bytes + head.address_bytes;
	if (!head.id || head.votes > 1 || head.zero || head.name_bytes > RAFT_NAME_MAX ||
	    text_bytes > left - sizeof(head) || memchr(at, 0, text_bytes))
		return 0;
	memset(member, 0, sizeof(*member));
	member->id = head.id;
	member->voter = head.votes;
	member->priority = head.priority;
	member->flags = head.flags;
	memcpy(member->name, at, head.name_bytes);
	memcpy(member->address, at + head.name_bytes, head.address_bytes);
	return sizeof(head) + text_bytes;
}

int weft__raft_membership_decode(const void *data, size_t len_bytes, struct raft_membership *out)
{
	struct raft_membership found;
	struct membership_head all;
	size_t offset = sizeof(all);

	if (len_bytes < sizeof(all))
		return -WEFT_EPROTO;
	memcpy(&all, data, sizeof(all));
	if (all.version != MEMBERSHIP_VERSION || all.count > RAFT_MEMBERS_MAX || all.zero)
		return -WEFT_EPROTO;
	for (found.count = 0; found.count < all.count; found.count++) {
		struct raft_member *member = &found.members[found.count];
		size_t used = decode_member((const char *)data + offset, len_bytes - offset, member);

		if (!used || weft__raft_membership_find(&found, member->id))
			return -WEFT_EPROTO;
		offset += used;
	}
	if (offset != len_bytes)
		return -WEFT_EPROTO;
	if (out)
		weft__raft_membership_copy(out, &found);
	return 0;
}

void weft__raft_membership_copy(struct raft_membership *to, const struct raft_membership *from)
{
	to->count = from->count;
	memcpy(to->members, from->members, from->count * sizeof(*from->members));
}

const struct raft_member *weft__raft_membership_find(const struct raft_membership *membership, uint64_t id)
{
	for (unsigned int i = 0; i < membership->count; i++)
		if (membership->members[i].id == id)
			return &membership->members[i];
	return NULL;
}
