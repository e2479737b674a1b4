/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Between a process and its member a stream of frames runs each way. It is cut into chunks anywhere: the process's travel as requests
 * of a channel, the member's as their replies. The process always has a request out, if only an empty one, and the member keeps it
 * until it has something to say. So what is ready together goes together, and a process that does not listen is sent nothing.
 */
#ifndef WEFT_WIRE_FRAME_H
#define WEFT_WIRE_FRAME_H

#include <protobuf-c/protobuf-c.h>
#include <weft/api.h>

#define FRAME_MAX_BYTES (3u << 20) /* of a body */
#define CHUNK_MAX_BYTES (64u << 10)
#define CHUNKS_OUT_MAX 3u               /* requests; the member keeps fewer, so that the process can send */
#define UNANSWERED_MAX_BYTES (4u << 20) /* beyond which a process sends no further call */

enum frame_kind {
	/* From the process. These are calls, with numbers of its choice; FRAME_ANSWER brings a code, or what stands here. */
	FRAME_COMMAND = 1, /* Command; Result */
	FRAME_BARRIER,     /* nothing, or a key that it is about to read; Result, for its revision */
	FRAME_ADMIN,       /* Admin; its answer */
	FRAME_SCAN,        /* Scan; Page */
	FRAME_USAGE,       /* nothing; Usage */
	FRAME_BACKUP,      /* Backup; a block of a snapshot, which is empty at the end */
	FRAME_LEASES = 12, /* Leases, with only `after`; Leases */
	FRAME_AUTHORIZE,   /* Authorize; nothing */

	FRAME_CLAIM = 16, /* Claim, one at a time */
	FRAME_WATCH,   /* a prefix; number: the first revision. The stream of changes goes back there if it is beyond */
	FRAME_UNWATCH, /* a prefix: once for each FRAME_WATCH that succeeded */
	FRAME_CREDENTIALS, /* nothing, once: the member sends them over the Unix socket, now and when they change */

	/* From the member. */
	FRAME_ANSWER = 32,
	FRAME_CLAIMED,       /* a code, or in number the session */
	FRAME_SESSION_ENDED, /* number: which */
	FRAME_WATCHING,      /* a code, or none: for each FRAME_WATCH, in their order */
	FRAME_CHANGE,        /* Change; number: its revision */
	FRAME_PROGRESS,  /* number: the revision up to which all changes have been sent. One ends each that had any */
	FRAME_COMPACTED, /* number: the revision up to which changes are left out */
};

/* Both ends are on one machine, and have its byte order. The body follows; nothing is aligned. */
struct frame {
	uint16_t kind;
	uint16_t code; /* 0, or a WEFT_E...; with WEFT_EACCES the body may say why */
	uint32_t len_bytes;
	uint64_t number;
};

/* What has come of a stream and is not handled yet, or is yet to go. Begins as zeros but for max_bytes. */
struct frames {
	uint8_t *data;
	size_t begin, end, size_bytes, max_bytes;
	bool overflowed; /* something found no room or no memory, and nothing has been taken since */
};

static inline size_t frames_len(const struct frames *frames)
{
	return frames->end - frames->begin;
}

/* How much the next chunk takes, and where that is. */
static inline size_t frames_chunk(const struct frames *frames, const void **data)
{
	*data = frames->data ? frames->data + frames->begin : (const uint8_t *)"";
	return frames_len(frames) < CHUNK_MAX_BYTES ? frames_len(frames) : CHUNK_MAX_BYTES;
}

void weft__frames_append(struct frames *frames, const void *data, size_t len_bytes);
void weft__frames_put(struct frames *frames, struct frame frame, const void *body);
/* Sets the frame's length. */
void weft__frames_put_message(struct frames *frames, struct frame frame, const ProtobufCMessage *body);

/* Takes the next frame, whose body is borrowed until any other of these calls. -WEFT_EAGAIN: none is whole; -WEFT_EPROTO. */
int weft__frames_next(struct frames *frames, struct frame *frame, const uint8_t **body);
/* Takes bytes away, which may be none. If none are left, gives back the memory that a burst has needed. */
void weft__frames_consume(struct frames *frames, size_t len_bytes);
/* As it began. */
void weft__frames_clear(struct frames *frames);

#endif
