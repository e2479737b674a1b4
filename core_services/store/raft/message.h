/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What members say to each other: one head for all types, and for three of them a body. docs/internals/raft.md says what each field
 * means in each type.
 */
#ifndef WEFT_RAFT_MESSAGE_H
#define WEFT_RAFT_MESSAGE_H

#include "raft/entry.h"

#define RAFT_MESSAGE_VERSION 1
#define RAFT_NUMBER_MAX (UINT64_C(1) << 62) /* of terms, indexes and sizes from outside, so that no sum overflows */
#define RAFT_QUIET_MAX_MS 60000

enum raft_message_type {
	RAFT_MSG_PRE_VOTE = 1,
	RAFT_MSG_PRE_VOTE_GRANT,
	RAFT_MSG_VOTE,
	RAFT_MSG_VOTE_GRANT,
	RAFT_MSG_APPEND,
	RAFT_MSG_APPEND_REPLY,
	RAFT_MSG_CHUNK,
	RAFT_MSG_CHUNK_REPLY,
	RAFT_MSG_PROPOSE,
	RAFT_MSG_READ,
	RAFT_MSG_READ_REPLY,
	RAFT_MSG_TIMEOUT_NOW,
	RAFT_MSG_NEWER_TERM,
	RAFT_MSG_WAKE,
};

enum raft_message_flag {
	RAFT_FLAG_ASK = 1,     /* answer at once, not when something has become durable */
	RAFT_FLAG_QUIET = 2,   /* the next heartbeat comes in quiet_ms; on a read: it does not wake the group */
	RAFT_FLAG_REJECT = 4,  /* it did not fit onto what is here */
	RAFT_FLAG_FULL = 8,    /* too much waits for the disk: send no more */
	RAFT_FLAG_FAILED = 16, /* the snapshot could not be stored */
	RAFT_FLAG_BULK = 32,   /* the leader is sending so much that its heartbeats may wait in the network's queues */
};

struct raft_head {
	uint8_t version, type, flags, trouble;
	union {
		uint32_t count, quiet_ms, membership_bytes, election_ms;
	};
	uint64_t group, from, to, term;
	union {
		uint64_t index, longest_election_ms;
	};
	uint64_t log_term;
	union {
		uint64_t commit_index, held_index, offset_bytes;
	};
	union {
		uint64_t round, read_id, total_bytes, stored_bytes;
	};
};

/* It points into the bytes that it was decoded from. */
struct raft_message {
	struct raft_head head;
	struct raft_entries entries;
	const void *membership, *chunk;
	size_t chunk_bytes;
};

/* Checks all that can be checked without a log. data is aligned to 8. -WEFT_EPROTO, -WEFT_EVERSION. */
int weft__raft_message_decode(const void *data, size_t len_bytes, struct raft_message *out);

#endif
