/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Buffers for the reassembly of large messages, and their quotas.
 */
#ifndef PATH_REASSEMBLY_H
#define PATH_REASSEMBLY_H

#include "path/free_list.h"
#include "path/limits.h"

struct weft__incoming;
struct weft__path;
struct weft__path_port;

/* Which bytes of the receive window have arrived: a ring of bits, one per WEFT__GRAIN_BYTES. */
struct weft__window {
	struct weft_list link;
	uint64_t bits[WEFT__WINDOW_BYTES / WEFT__GRAIN_BYTES / 64];
};

struct weft__path_reassembly {
	uint64_t bytes;       /* of messages being reassembled or lent */
	uint32_t early_bytes; /* the part held by messages that wait for a full buffer */
	uint16_t window_count;
	bool is_blocked; /* a message has found no buffer since the last retry */
};

struct weft__port_reassembly {
	struct weft__window *windows;
	struct weft__free_list free_windows;
	struct weft_list waiting;    /* messages that wait for a full buffer, oldest first */
	uint64_t spill_bytes;        /* see spill.h */
	const size_t *refused_bytes; /* see weft__path_watch_pool_limit; may be NULL */
};

/* Gets a buffer of the message's full length, or lets it wait for one. */
void weft__reassembly_reserve(struct weft__incoming *incoming);
/* Gets a buffer for at least the bytes that need no grant; false: they must be retransmitted. */
bool weft__reassembly_reserve_unscheduled(struct weft__incoming *incoming);
/* After that: makes its buffer hold so many bytes, which have come by a reply grant. False: there is no memory. */
bool weft__reassembly_extend(struct weft__incoming *incoming, uint64_t bytes);
/* Tries again for the messages that wait. */
void weft__reassembly_retry(struct weft__path_port *port);
/* No more chunks are expected. */
void weft__reassembly_complete(struct weft__incoming *incoming);
/* Frees the buffer too. */
void weft__reassembly_release(struct weft__incoming *incoming);
/* The message goes to the layer above. */
void weft__reassembly_lend(struct weft__incoming *incoming);
/* The largest allowance for which there will be buffers. */
uint64_t weft__reassembly_room(const struct weft__path *path);

#endif
