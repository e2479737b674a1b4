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
	TRANSFER_REPORT,    /* the result of a push. status -WEFT_EAGAIN: it has `number` pieces so far */
	/* Over a direct link, or else through the overlay */
	TRANSFER_REQUEST, /* send piece `number` to members[0] */
	TRANSFER_REPLY,   /* why the piece does not come. status -WEFT_EAGAIN: it will */
	/* Through the overlay, in a layout of its own */
	TRANSFER_FRAGMENT,
};

enum weft__transfer_flags {
	TRANSFER_PIN = 1 << 0,       /* push */
	TRANSFER_EXPECTED = 1 << 1,  /* request: it is part of a broadcast, which may reach the source a little later */
	TRANSFER_DIRECTORY = 1 << 2, /* query: with its parts. push, report: the receiver confirms the parts too */
	TRANSFER_KEPT = 1 << 3,      /* query: do you keep it for a cluster-wide pin? searched: `number` says */
	TRANSFER_SHARING = 1 << 4, /* first request: I may be redirected, and will share. reply: ask `members` first */
	TRANSFER_PARTIAL = 1 << 5, /* request: I was redirected to you, so wait for your own fetch */
	TRANSFER_RELAYED = 1 << 6, /* query: do you take requests through the overlay? searched: yes */
	TRANSFER_CHAIN = 1 << 7,   /* push: the ancestors for even pieces have the odd ones too */
	TRANSFER_REMOVE = 1 << 8,  /* query: remove it, and report. Version 0.1 answers it as a search instead */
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

/* Returns the length. */
size_t weft__transfer_encode(const struct weft__transfer_message *message, uint8_t buffer[TRANSFER_MESSAGE_MAX]);
/* False if it is malformed or of another version. */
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
