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
#define REPLAY_WAIT 1u           /* reply when there are new messages, or when the request is repeated */
#define REPLAY_OMIT_LARGE 2u     /* report large messages as missed, because they do not get through */
#define REPLAY_NOTES 4u          /* the sender is of version 0.3 or newer, and reads notes */
#define REPLAY_PEER 8u           /* the sender is another recorder, and wants the records as they lie */
#define REPLAY_RESUME 16u        /* only a recorder for which the request has a place may answer */
#define REPLAY_FOLLOWS 32u       /* the replay goes on at the end, so a replica that is behind has no loss to report */
#define REPLAY_REPLICATED 64u    /* the position is in a replicated log, which may have been replaced */
#define REPLAY_MAY_REDIRECT 128u /* the primary may name a backup to read from */
#define REPLAY_REDIRECTED 256u   /* it has: that backup refuses the request unless it is as good as the primary */

#define REPLAY_NOBODY UINT64_MAX               /* as a request's recorder: the replay has closed */
#define REPLAY_REPLY_BYTES ((size_t)960 << 10) /* so that a reply usually fits a buffer of 1 MiB */

enum replay_record_type {
	REPLAY_MESSAGE = 1,
	REPLAY_REPORT,
	REPLAY_CHECKPOINT, /* has no topic; its sequence is the publisher's progress (sequences.h) */
	REPLAY_LATE,       /* a message that an earlier report gave as missed */
	REPLAY_NOTE,       /* has no topic; its data is a struct replay_note */
};

/* In place of is_at_end, in a reply without a recorder. */
enum replay_status { REPLAY_SENDING = 1, REPLAY_REFUSED };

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
	uint64_t block; /* the block's position in the log */
	uint64_t
		offset; /* in its records. The upper half counts the late messages that were served for a report there */
};

#define REPLAY_FORGOTTEN UINT64_MAX /* as an echo: the recorder has left the recording */

/* Relates a log to that of another recorder. */
struct replay_mark {
	uint64_t recorder;
	struct replay_place place; /* this log has all that the other has before this place */
	uint64_t echo;             /* and there, the other has all that this log has before this position */
};

enum replay_note_kind {
	NOTE_TIME = 1, /* of the records that follow; in a block, 0 stands for the block's own */
	NOTE_CLOCK,    /* how the segment's times were taken */
	NOTE_LOSS,     /* messages may be missing here for good */
	NOTE_DOWNTIME, /* the same, until the other recorders have filled the gap */
	NOTE_COMPLETE, /* they have filled the downtimes before a position */
	NOTE_MARK,
	NOTE_RECORDING,       /* begins a reply */
	NOTE_CONTENT_END,     /* in a segment's first block: the log's content_end before that block */
	NOTE_FULL_CHECKPOINT, /* the block lists all publishers since log_start, and no gap or downtime is open */
	NOTE_LOG_START,       /* in a reply to a replay that starts at the end */
	NOTE_UNCONFIRMED, /* in a reply: a host may not know of the recording, and the log cannot report its loss yet */
};

struct replay_note {
	uint64_t kind;
	union {
		struct replay_mark mark;
		struct replay_place content_end;
		struct replay_time {
			uint64_t wall_ns;
			union {
				uint64_t offset_ns; /* in a log: as in the epoch of wall_ns. 0: another host's clock */
				uint64_t age_ns;    /* in a reply to a recorder: by the sender's uptime. 0: unknown */
			};
		} time;
		uint64_t log_start;
		uint64_t reason; /* an enum weft_replay_loss */
		struct {
			uint64_t recording;                 /* the hash of its name, or 0 */
			uint64_t is_replicated, changeover; /* see replica_identity */
			uint64_t redirect;                  /* the recorder to ask next, or 0 */
		};
		struct replay_epoch {
			uint64_t boot;      /* names the uptime clock; 0: unknown */
			uint64_t offset_ns; /* the wall clock minus the uptime */
		} epoch;
		struct replay_completion {
			uint64_t before, copies; /* copies: what the recording asked for then */
		} completion;
	};
};

struct replay_record {
	enum replay_record_type type;
	struct weft_topic_message message;
	struct replay_note note; /* its kind is 0 in other records */
};

struct replay_position {
	uint64_t recorder; /* 0: the replay has not started */
	struct replay_place place;
	uint64_t last_before; /* blocks below this position yield only the latest message of each topic */
	uint64_t since_ns;    /* older blocks are skipped; 0 once the end of the log is reached */
};

/* The part of a request that its reply repeats. */
struct replay_query {
	uint64_t version, id, serial;
	struct replay_position position;
	uint64_t last, since_ns; /* where a recorder starts if the position is not its own */
	char pattern[WEFT_REPLAY_PATTERN_MAX + 1];
};

struct replay_partitions {
	uint64_t count;  /* 1 to 64; otherwise all topics are wanted */
	uint64_t wanted; /* a bit for each */
};

struct replay_request {
	struct replay_query query;
	uint64_t recorder; /* which one may answer; 0: any */
	uint64_t flags;
	/* Version 0.2 ends here. */
	uint64_t max_bytes;                            /* of a reply with several messages; 0: REPLAY_REPLY_BYTES */
	uint64_t recording;                            /* only its recorders may answer; 0: any */
	struct replay_mark starts[WEFT_RECORDERS_MAX]; /* where other recorders continue */
	struct replay_partitions partitions;
};

/* Entries follow: each is the replay_place after a record, and that record. */
struct replay_reply {
	struct replay_query query;
	struct replay_position next;
	uint64_t is_at_end;
};

_Static_assert(offsetof(struct replay_request, max_bytes) == 312 && sizeof(struct replay_request) == 600 &&
		       sizeof(struct replay_reply) == 344 && sizeof(struct replay_note) == 40,
	       "the formats");

static inline bool replay_is_before(struct replay_place a, struct replay_place b)
{
	if (a.block != b.block)
		return a.block < b.block;
	return (uint32_t)a.offset != (uint32_t)b.offset ? (uint32_t)a.offset < (uint32_t)b.offset : a.offset < b.offset;
}

/* Stored positions depend on it, so it must never change. */
static inline unsigned int replay_partition_of(const char *topic, uint64_t count)
{
	return (unsigned int)(weft_siphash((const uint64_t[2]){0}, topic, strlen(topic)) % count);
}

static inline uint64_t replay_now(void)
{
	return weft_clock_now(weft_clock_real());
}

uint64_t weft__replay_wall_ns(void);
/* -WEFT_ENOMEM. */
int weft__replay_no_memory(void);
/* Makes it longer, and returns the new part. NULL without memory. */
void *weft__replay_extend(struct replay_buffer *buffer, size_t len_bytes);
/* Empties it, and gives back the memory that a large message took. */
void weft__replay_clear(struct replay_buffer *buffer);

/* Appends a message, a report or, without a topic, a checkpoint. Each of these three: -WEFT_ENOMEM. */
int weft__replay_encode(struct replay_buffer *out, const struct weft_topic_message *message);
int weft__replay_encode_as(struct replay_buffer *out, enum replay_record_type type,
			   const struct weft_topic_message *message);
int weft__replay_encode_note(struct replay_buffer *out, const struct replay_note *note);
/* Takes a record off untrusted input, which *out then points into. False at the end, or if it is malformed. */
bool weft__replay_decode(struct replay_input *in, struct replay_record *out);
/* The same for an entry of a reply. */
bool weft__replay_decode_entry(struct replay_input *in, struct replay_place *after, struct replay_record *out);
/* False if it is malformed, or on another topic than its pattern requires. */
bool weft__replay_decode_request(const struct weft_topic_message *message, struct replay_request *out);

/* -WEFT_EINVAL. */
int weft__replay_check_pattern(const char *pattern);
/* Subscribes to the requests or replies of the replay with that id, or of all with 0. -WEFT_EINVAL for a bad pattern. */
int weft__replay_subscribe(struct weft_topics *topics, const char *prefix, uint64_t id, const char *pattern,
			   const struct weft_subscriber_opts *opts, struct weft_subscriber **out);
/* The topic of a replay's requests or replies. Returns topic. */
const char *weft__replay_topic(const char *prefix, const struct replay_query *query,
			       char topic[WEFT_TOPIC_NAME_MAX + 1]);
/* Whether pattern matches every topic that other, a topic or a pattern, does. */
bool weft__replay_covers(const char *pattern, const char *other);

#endif
