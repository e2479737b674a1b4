/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What the caches of a cluster send each other, besides chunks. docs/internals/cache-transfer.md has the layout.
 */
#ifndef WEFT_CACHE_TRANSFER_MESSAGE_H
#define WEFT_CACHE_TRANSFER_MESSAGE_H

#include "holder/remote.h"

#define TRANSFER_VERSION 1
#define TRANSFER_MEMBERS_MAX 48
#define TRANSFER_HEADER_BYTES 56
#define TRANSFER_MESSAGE_MAX (TRANSFER_HEADER_BYTES + 8 * TRANSFER_MEMBERS_MAX)
#define FRAGMENT_HEADER_BYTES 18
#define MANIFEST_HEADER_BYTES 16
#define MANIFEST_MAX_BYTES (MANIFEST_HEADER_BYTES + (16u << 20)) /* for a blob of 512 GiB */

enum weft__transfer_type {
	/* Through the overlay */
	TRANSFER_QUERY = 1, /* who has the blob, other than `members`? number: milliseconds left to answer in */
	TRANSFER_HOLDERS,   /* `members` have it */
	TRANSFER_SEARCHED,  /* the last answer to a query. number: members that the sender has reached */
	TRANSFER_PUSH,      /* fetch it from these ancestors; the first `number` of them are for even pieces */
	TRANSFER_REPORT,    /* a result. number: the pieces so far with -WEFT_EAGAIN, or the copies removed */
	/* Over a direct link, or else through the overlay */
	TRANSFER_REQUEST, /* send piece `number` to members[0] */
	TRANSFER_REPLY,   /* why the piece does not come. status -WEFT_EAGAIN: it will */
	/* Through the overlay, in a layout of its own */
	TRANSFER_FRAGMENT,
	/* Through the overlay. For a member without TRANSFER_ALL_TYPES, each is encoded as an earlier type with a flag */
	TRANSFER_RELAY_QUERY, /* do you take requests through the overlay? */
	TRANSFER_RELAY_READY, /* yes */
	TRANSFER_COPY_QUERY,  /* do you keep it for a cluster-wide pin? members, if any: its key, and its spares */
	TRANSFER_COPY_STATE,  /* number: a copy_state. status: why there is no copy */
	TRANSFER_REMOVE,      /* remove it, and report. members[0], if any: the serial of the removal's record */
	TRANSFER_HAND_OVER,   /* fetch it, pin it for the host members[0], and report */
	/* Through the overlay, and only to members with TRANSFER_ALL_TYPES */
	TRANSFER_AGE_QUERY, /* how old is my removal record with the serial members[0]? tag: my clock */
	TRANSFER_AGE,       /* that with the serial members[0] is at least members[1] nanoseconds old */
	TRANSFER_TYPE_COUNT,
};

enum weft__transfer_flags {
	TRANSFER_PIN = 1 << 0,       /* push */
	TRANSFER_EXPECTED = 1 << 1,  /* request: it is part of a broadcast, which may reach the source a little later */
	TRANSFER_DIRECTORY = 1 << 2, /* query: with its parts. push, report: the receiver confirms the parts too */
	TRANSFER_SHARING = 1 << 4, /* first request: I may be redirected, and will share. reply: ask `members` first */
	TRANSFER_PARTIAL = 1 << 5, /* request: I was redirected to you, so wait for your own fetch */
	TRANSFER_CHAIN = 1 << 7,   /* push: the ancestors for even pieces have the odd ones too */
	/* Bits 3, 6 and 8 are those of the earlier encoding */
	TRANSFER_ON_DISK = 1 << 9,    /* copy state. push, report: -WEFT_EBUSY until a pinned copy is saved */
	TRANSFER_STALE = 1 << 10,     /* copy state: it keeps another version for that pin */
	TRANSFER_PREVIOUS = 1 << 11,  /* copy state: `id` is an earlier version that it keeps */
	TRANSFER_WITNESS = 1 << 12,   /* age: the sender was running when the record appeared */
	TRANSFER_PREFERRED = 1 << 13, /* copy state: the sender does not give its copy up for PIN_LEASE_NS */
	TRANSFER_ALL_TYPES = 1 << 15, /* feature bit: the sender takes all types. The encoder sets it */
};

/* The upper byte of a request's flags counts the requester's data workers. With 0, the piece goes to its mesh's worker. */
#define TRANSFER_WORKERS_SHIFT 8

struct weft__transfer_message {
	enum weft__transfer_type type;
	unsigned int flags;
	int status;
	uint32_t number;
	uint32_t uid; /* on whose behalf */
	uint64_t tag; /* pairs answers with their query, push or request */
	struct weft_blob_id id;
	unsigned int member_count;
	uint64_t members[TRANSFER_MEMBERS_MAX];
};

/* Older members forward a query with all its flags, and requests use the feature bit's byte. */
static inline bool transfer_tells_features(enum weft__transfer_type type)
{
	return type != TRANSFER_QUERY && type != TRANSFER_REQUEST && type != TRANSFER_REPLY;
}

/* Returns the length. has_all_types: the receiver is known to have that feature. */
size_t weft__transfer_encode(const struct weft__transfer_message *message, bool has_all_types,
			     uint8_t buffer[TRANSFER_MESSAGE_MAX]);
/* Gives the same message for both encodings. False if it is malformed or of another version. */
bool weft__transfer_decode(const void *data, size_t len_bytes, struct weft__transfer_message *out);

/* A receiver that predates directories has only the manifest when it reports success. */
static inline int transfer_report_status(const struct weft__transfer_message *report, bool is_directory)
{
	return report->status ?: is_directory && !(report->flags & TRANSFER_DIRECTORY) ? -WEFT_EVERSION : 0;
}

/* A part of a piece that is relayed. */
struct weft__piece_fragment {
	uint64_t tag;               /* of the request */
	size_t offset, total_bytes; /* in the piece, and of it */
	const uint8_t *data;
	size_t len_bytes;
};

/* Writes the header and the data, and returns their length. */
size_t weft__piece_fragment_encode(const struct weft__piece_fragment *fragment, uint8_t *buffer);
/* The result points into data. False if it is no fragment, or does not lie within its piece. */
bool weft__piece_fragment_decode(const void *data, size_t len_bytes, struct weft__piece_fragment *out);

/* A manifest is this header and the blob's digests. */
void weft__manifest_encode(const struct cache_ref *blob, uint8_t header[MANIFEST_HEADER_BYTES]);
/* Sets the size, access and digests, which point into data. False if it is malformed. */
bool weft__manifest_decode(const void *data, size_t len_bytes, struct cache_ref *out);

#endif
