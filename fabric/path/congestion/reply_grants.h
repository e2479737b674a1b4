/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Reply grants: a requester grants bytes of a reply before it begins, which saves that reply a round trip. They name no message,
 * so the peer uses them for its next messages above WEFT__UNSCHEDULED_BYTES.
 */
#ifndef PATH_REPLY_GRANTS_H
#define PATH_REPLY_GRANTS_H

#include <stdbool.h>
#include <stdint.h>

struct weft__incoming;
struct weft__path;
struct weft_path;

/* All zeros at first. The totals count from the start of the path, and wrap. */
struct weft__path_reply_grants {
	uint64_t received_ns;
	uint32_t sent_bytes, received_bytes;
	uint32_t unused_bytes; /* of those received */
	bool has_sent;
};

struct weft__port_reply_grants {
	uint64_t until_ns;    /* when the last one has expired */
	uint64_t ahead_bytes; /* granted for replies that have not begun */
};

/* The receiver's side. Queues a grant for a reply of that length, if the peer reads it and the port has room. */
void weft__path_grant_reply(struct weft_path *base, uint64_t len_bytes);
/* Counts a message above WEFT__UNSCHEDULED_BYTES that begins. */
void weft__reply_grants_on_begin(const struct weft__incoming *incoming);
/* The offset up to which the message may come without a GRANT frame, if the path has sent reply grants; else 0. */
uint64_t weft__reply_grants_limit(const struct weft__incoming *incoming);

/* The sender's side. Handles a REPLY_GRANT frame. */
void weft__reply_grants_on_frame(struct weft__path *path, uint32_t total_bytes);
/* For a message that has all of WEFT__UNSCHEDULED_BYTES: uses reply grants, and returns the offset up to which it may be sent. */
uint64_t weft__reply_grants_use(struct weft__path *path, uint64_t message_bytes);

#endif
