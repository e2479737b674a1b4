/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Records, and the messages between a replay and a recorder. All are little-endian; docs/internals/replay.md has the layouts.
 * A request says all that the recorder needs to answer it, so either side may restart.
 */
#ifndef WEFT_REPLAY_PROTOCOL_H
#define WEFT_REPLAY_PROTOCOL_H

#include <weft/replay.h>
#include <weft_internal/replay_topics.h>

#define REPLAY_VERSION 1
#define REPLAY_SECOND_NS UINT64_C(1000000000)
#define REPLAY_SEQUENCE_MAX (UINT64_C(1) << 56)

/* In a request. */
#define REPLAY_WAIT 1u       /* reply when there are new messages, or when the request is repeated */
#define REPLAY_OMIT_LARGE 2u /* report large messages as missed, because they do not get through */

enum replay_record_type {
	REPLAY_MESSAGE = 1,
	REPLAY_REPORT,
	REPLAY_CHECKPOINT, /* has no topic; its sequence is the publisher's progress (sequences.h) */
};

struct replay_buffer {
	char *data;
	size_t len_bytes, size_bytes;
};

struct replay_input {
	const char *next;
	size_t left_bytes;
};

/* Where a record starts. */
struct replay_place {
	uint64_t block;  /* the block's position in the log */
	uint64_t offset; /* in its records */
};

struct replay_position {
	uint64_t recorder; /* 0: the replay has not started */
	struct replay_place place;
	uint64_t last_before; /* blocks below this position yield only the latest message of each topic */
	uint64_t since_ns;    /* older blocks are skipped; 0 once a newer one is reached */
};

/* The part of a request that its reply repeats. */
struct replay_query {
	uint64_t version, id, serial;
	struct replay_position position;
	uint64_t last, since_ns; /* where a recorder starts if the position is not its own */
	char pattern[WEFT_REPLAY_PATTERN_MAX + 1];
};

struct replay_request {
	struct replay_query query;
	uint64_t recorder; /* which one may answer; 0: any */
	uint64_t flags;
};

/* Entries follow: each is the replay_place after a record, and that record. */
struct replay_reply {
	struct replay_query query;
	struct replay_position next;
	uint64_t is_at_end;
};

_Static_assert(sizeof(struct replay_request) == 312 && sizeof(struct replay_reply) == 344, "the wire format");

static inline uint64_t replay_now(void)
{
	return weft_clock_now(weft_clock_real());
}

/* -WEFT_ENOMEM. */
int weft__replay_no_memory(void);
/* Makes it longer, and returns the new part. NULL without memory. */
void *weft__replay_extend(struct replay_buffer *buffer, size_t len_bytes);
/* Empties it, and gives back the memory that a large message took. */
void weft__replay_clear(struct replay_buffer *buffer);

/* Appends a record; a message without a topic is a checkpoint. -WEFT_ENOMEM. */
int weft__replay_encode(struct replay_buffer *out, const struct weft_topic_message *message);
/* Takes a record off untrusted input, which *out then points into. False at the end, or if it is malformed. */
bool weft__replay_decode(struct replay_input *in, struct weft_topic_message *out);
/* The same for an entry of a reply. */
bool weft__replay_decode_entry(struct replay_input *in, struct replay_place *after, struct weft_topic_message *out);
/* False if it is malformed, or on another topic than its pattern requires. */
bool weft__replay_decode_request(const struct weft_topic_message *message, struct replay_request *out);

/* Subscribes to the requests or replies of the replay with that id, or of all with 0. -WEFT_EINVAL for a bad pattern. */
int weft__replay_subscribe(struct weft_topics *topics, const char *prefix, uint64_t id, const char *pattern,
			   const struct weft_subscriber_opts *opts, struct weft_subscriber **out);
/* The topic of a replay's requests or replies. Returns topic. */
const char *weft__replay_topic(const char *prefix, const struct replay_query *query,
			       char topic[WEFT_TOPIC_NAME_MAX + 1]);
/* Whether pattern matches every topic that other, a topic or a pattern, does. */
bool weft__replay_covers(const char *pattern, const char *other);

#endif
