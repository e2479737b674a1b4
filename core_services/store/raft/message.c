/* SPDX-License-Identifier: Apache-2.0 */
#include "raft/message.h"

#include "raft/raft.h"

#include <string.h>
#include <weft/errors.h>

_Static_assert(sizeof(struct raft_head) == 72 && offsetof(struct raft_head, index) == 40, "docs/internals/raft.md");
_Static_assert(sizeof(struct raft_head) + RAFT_MEMBERSHIP_MAX_BYTES + RAFT_ENTRY_MAX_BYTES <= RAFT_MESSAGE_MAX_BYTES,
	       "the longest chunk fits");

static bool may_carry(const struct raft_head *head, const struct raft_entry *entry)
{
	if (head->type == RAFT_MSG_PROPOSE)
		return entry->type == RAFT_ENTRY_COMMAND;
	if (!entry->term || entry->term < head->log_term || entry->term > head->term)
		return false;
	return entry->type != RAFT_ENTRY_MEMBERSHIP || !weft__raft_membership_decode(entry + 1, entry->len_bytes, NULL);
}

static bool decode_entries(struct raft_message *message, const void *body, size_t len_bytes)
{
	const struct raft_head *head = &message->head;
	const struct raft_entry *entry = body;

	if (head->flags & RAFT_FLAG_QUIET)
		return !len_bytes && head->quiet_ms <= RAFT_QUIET_MAX_MS;
	message->entries = (struct raft_entries){head->index + 1, head->count, body, len_bytes};
	if (!weft__raft_entries_valid(&message->entries))
		return false;
	for (uint32_t i = 0; i < head->count; i++, entry = weft__raft_entry_next(entry))
		if (!may_carry(head, entry))
			return false;
	return true;
}

static bool decode_chunk(struct raft_message *message, const char *body, size_t len_bytes)
{
	const struct raft_head *head = &message->head;

	if (head->membership_bytes > len_bytes || !head->log_term || head->total_bytes > RAFT_NUMBER_MAX)
		return false;
	message->membership = body;
	message->chunk = body + head->membership_bytes;
	message->chunk_bytes = len_bytes - head->membership_bytes;
	if (message->chunk_bytes > RAFT_ENTRY_MAX_BYTES ||
	    head->offset_bytes + message->chunk_bytes > head->total_bytes)
		return false;
	if (head->offset_bytes)
		return !head->membership_bytes;
	return message->chunk_bytes && !weft__raft_membership_decode(body, head->membership_bytes, NULL);
}

static bool decode_body(struct raft_message *message, const void *body, size_t len_bytes)
{
	switch (message->head.type) {
	case RAFT_MSG_APPEND:
	case RAFT_MSG_PROPOSE:
		return decode_entries(message, body, len_bytes);
	case RAFT_MSG_CHUNK:
		return decode_chunk(message, body, len_bytes);
	default:
		return !len_bytes;
	}
}

int weft__raft_message_decode(const void *data, size_t len_bytes, struct raft_message *out)
{
	const struct raft_head *head = data;
	struct raft_message message;

	if (len_bytes && *(const uint8_t *)data != RAFT_MESSAGE_VERSION)
		return -WEFT_EVERSION;
	if (len_bytes < sizeof(*head) || len_bytes > RAFT_MESSAGE_MAX_BYTES)
		return -WEFT_EPROTO;
	if (head->type < RAFT_MSG_PRE_VOTE || head->type > RAFT_MSG_WAKE || !head->from || head->from == head->to)
		return -WEFT_EPROTO;
	if (head->term > RAFT_NUMBER_MAX || head->log_term > head->term || head->index > RAFT_NUMBER_MAX ||
	    head->commit_index > RAFT_NUMBER_MAX)
		return -WEFT_EPROTO;
	message = (struct raft_message){.head = *head};
	if (!decode_body(&message, head + 1, len_bytes - sizeof(*head)))
		return -WEFT_EPROTO;
	*out = message;
	return 0;
}

uint64_t weft__raft_message_sender(const void *data, size_t len_bytes)
{
	uint64_t from = 0;

	if (len_bytes >= sizeof(struct raft_head))
		memcpy(&from, (const char *)data + offsetof(struct raft_head, from), sizeof(from));
	return from;
}
