/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The 64 bits of meta on each frame: what it is, on which lane, and which message of that lane.
 *
 *   bits 0..7 kind   8..15 flags   16..31 lane   32..63 sequence number
 */
#ifndef META_H
#define META_H

#include <stdint.h>

enum weft__kind {
	WEFT__DATA = 1,
	WEFT__REQUEST,      /* head ends with an 8-byte request id */
	WEFT__REPLY,        /* the same id comes back; lane is the requester's */
	WEFT__LANE_OPEN,    /* sender to receiver: lane, channel, terms */
	WEFT__LANE_CLOSE,   /* sender to receiver: nothing more on this lane */
	WEFT__LANE_WAITING, /* receiver to sender: there is no such channel (yet) */
	WEFT__LANE_RESET,   /* receiver to sender: the channel was closed */
	WEFT__CREDIT,       /* receiver to sender: delivered and limits */
	/* Closing an idle link, see link/idle.c: the lane field is the class, the sequence number the round. */
	WEFT__IDLE_ASK,   /* shall we close it? I send nothing until you answer */
	WEFT__IDLE_YES,   /* yes; I send nothing any more */
	WEFT__IDLE_NO,    /* no: there is something to do */
	WEFT__IDLE_OFF,   /* I have changed my mind */
	WEFT__IDLE_CLOSE, /* I close the path now; this is no farewell */
	/* Where paths may change, see link/failover.h. */
	WEFT__RESUME,      /* what I have of your lanes */
	WEFT__RESUME_DONE, /* I have heard all of that from you: send */
	WEFT__LEAVE,       /* the end of this path will be that of the link */
	WEFT__LANE_CLOSED, /* receiver to sender: it has been, so you need keep nothing of it */
	WEFT__LANE_ASK,    /* sender to receiver: what do you have of it? */
	WEFT__LANE_HAS,    /* the answer: all messages before this one */
	WEFT__BACK_ASK,    /* shall we go on by the better path? I have no requests out, and make none */
	WEFT__BACK_YES,    /* yes: I have left this one */
	WEFT__BACK_NO,     /* not now: I wait for answers */
	WEFT__SERIES,      /* messages without headers, numbered from this one's number on: struct weft__series */
	WEFT__TRACE,       /* the trace context of the request with this lane and sequence number */
	WEFT__CANCEL,      /* the requester no longer waits for the request with this 8-byte id */
};

enum weft__meta_flags {
	WEFT__HAS_HEADER = 1 << 0, /* head begins with tag and immediate, 8 bytes each */
	WEFT__ACK_NOW = 1 << 1,    /* say at once when it is delivered */
	WEFT__IS_ERROR = 1 << 2, /* a reply that carries a 4-byte status, and perhaps an error chain, instead of data */
	WEFT__ANY_SIZE = 1 << 3, /* credit: nothing is held, so the next message may exceed the limit of bytes */
	WEFT__SHORT = 1 << 4,    /* lent by who runs out of memory: better copied than kept */
	WEFT__TRACED = 1 << 5,   /* a request that follows its WEFT__TRACE */
	WEFT__UNSAMPLED = 1 << 6, /* a request of a trace that is not sampled; peers without tracing ignore it */
	/* A request whose header is its timeout and the sender's clock; a WEFT__LANE_OPEN that ends with that clock */
	WEFT__TIMED = 1 << 7,
	WEFT__RESETS_CLOCK = WEFT__ANY_SIZE, /* on such a request: discard earlier samples of the sender's clock */
};

/* The other flags of a WEFT__LANE_OPEN hold its drain key (weft__remote_end), which peers before 0.5.0 ignore. */
#define WEFT__DRAIN_KEY_MASK 0x7fu

#define WEFT__HEADER_BYTES 16
#define WEFT__REQUEST_ID_BYTES 8
#define WEFT__HEAD_MAX (WEFT__HEADER_BYTES + WEFT__REQUEST_ID_BYTES)

static inline uint64_t weft__meta(enum weft__kind kind, unsigned int flags, uint16_t lane, uint32_t sequence)
{
	return (uint64_t)kind | (uint64_t)flags << 8 | (uint64_t)lane << 16 | (uint64_t)sequence << 32;
}

static inline unsigned int weft__meta_kind(uint64_t meta)
{
	return meta & 0xff;
}

static inline unsigned int weft__meta_flags(uint64_t meta)
{
	return meta >> 8 & 0xff;
}

static inline uint16_t weft__meta_lane(uint64_t meta)
{
	return (uint16_t)(meta >> 16);
}

static inline uint32_t weft__meta_sequence(uint64_t meta)
{
	return (uint32_t)(meta >> 32);
}

#endif
