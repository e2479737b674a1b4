/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Large messages being received: reassembled from chunks, then lent to the layer above until it releases them.
 */
#ifndef PATH_INCOMING_H
#define PATH_INCOMING_H

#include "path/direct.h"
#include "path/free_list.h"
#include "path/limits.h"
#include "path/packet.h"

#include <weft_internal/hash_table.h>

struct weft__path;
struct weft__window;

struct weft__incoming {
	struct weft_list link;          /* free, or in its path's list */
	struct weft_hash_node in_index; /* until it is lent */
	struct weft_list in_receiving;  /* while it is incomplete */
	struct weft_list in_wanting;    /* while it may need a grant */
	struct weft_list in_waiting;    /* while waits is set */
	struct weft__path *path;        /* NULL: the entry is free */
	struct weft_buf *buf;           /* NULL: no memory yet */
	struct weft__window *window;    /* NULL: first_bits serve */
	struct weft__target *target;    /* where its bytes go; NULL: into buf */
	uint64_t total_bytes;
	uint64_t own_bytes;     /* that its path may grant; the rest is for subflows */
	uint64_t base_bytes;    /* everything below has arrived */
	uint64_t reached_bytes; /* nothing above has arrived */
	uint64_t granted_bytes; /* the sender may send up to here */
	uint64_t told_bytes;    /* and knows that up to here */
	uint64_t meta;
	uint32_t sequence;
	uint32_t head_len_bytes;
	uint8_t stream;
	uint64_t received_bytes;
	uint64_t started_ns;
	/* As of the last check for slow senders (grants.c). */
	uint64_t checked_told_bytes, checked_received_bytes;
	uint64_t checked_path_bytes; /* its path's received_bytes */
	uint64_t checked_ns;
	bool checked_behind;    /* it was not next in its stream */
	uint8_t skipped_checks; /* in a row, because the port had a backlog */
	uint32_t number;        /* among the port's incoming messages */
	bool slow;              /* the sender does not use its grants */
	bool is_exempt;         /* its path was long when it was last counted (budget.c) */
	bool granted;
	bool has_head, offered, lent, is_striped;
	bool wanted;                               /* the sender has reported that it is blocked */
	bool over;                                 /* the one message of its host that may exceed the quota */
	bool extra;                                /* the one that may exceed the host's slots */
	bool waits;                                /* for a buffer of its full length */
	bool early;                                /* its buffer counts in early_bytes */
	uint64_t room_bytes;                       /* counted against the quota */
	unsigned char head[WEFT__HEAD_BESIDE_MAX]; /* weft_tx_frame.head */
	/* The start of a window, for the bytes that need no GRANT frame. The last word stays 0, and ends a search. */
	uint64_t first_bits[WEFT__REPLY_GRANT_BYTES / WEFT__GRAIN_BYTES / 64 + 1];
};

struct weft__path_incoming {
	struct weft_list all;
	unsigned int count, receiving_count;
};

struct weft__port_incoming {
	struct weft__incoming *offered; /* no chunk is read until the offer is answered (direct.h); may be NULL */
	struct weft__incoming *filling; /* got the last chunk, and is incomplete; may be NULL */
	size_t offers_above_bytes;      /* 0: no offers */
	struct weft_list receiving;     /* the incomplete ones, oldest first */
	struct weft__incoming *table;
	struct weft__free_list free;
	struct weft_hash_table index; /* by weft__message_hash */
	uint32_t next_number;
};

/* Handles a LARGE or CHUNK frame. 1: taken. 0: no space, it must be retransmitted. -WEFT_EPROTO: the path has ended. */
int weft__incoming_take(struct weft__path *path, const struct weft__frame *frame);
/* Takes a chunk that follows the last one and completes nothing. False: it is for weft__incoming_take. */
bool weft__incoming_append(struct weft__path *path, const struct weft__frame *chunk);
/* After that: where more chunks go, and how many bytes of them at most; and counts those that were put there. */
char *weft__incoming_room(const struct weft__incoming *incoming, uint64_t *room_bytes);
void weft__incoming_appended(struct weft__incoming *incoming, uint32_t len_bytes, unsigned int count);
/* Whether all has arrived that its own path carries. */
static inline bool weft__incoming_has_own_part(const struct weft__incoming *incoming)
{
	return incoming->has_head && incoming->base_bytes >= incoming->own_bytes;
}
/* Subflows have received the rest. Makes its stream the port's ready one, of which there must be none. */
void weft__incoming_complete(struct weft__incoming *incoming);
void weft__incoming_free(struct weft__incoming *incoming);
/* That message if it is complete, or NULL. */
struct weft__incoming *weft__incoming_whole(struct weft__path *path, uint8_t stream, uint32_t sequence);
/* Whether later chunks have overtaken its start, and it can still be offered once that arrives. */
bool weft__incoming_start_is_late(const struct weft__incoming *incoming);
/* Offers the stream's next message, which is incomplete, if enough of it has arrived. */
void weft__incoming_offer(struct weft__path *path, uint8_t stream);
struct weft_rx_frame weft__incoming_frame(const struct weft__incoming *incoming);
/* Delivers it as a loan. */
void weft__incoming_lend(struct weft__incoming *incoming, struct weft_rx_frame *frame);
void weft__incoming_release(struct weft_path *path, uint32_t loan_id);
/* Frees those that are not lent; with all, the lent ones too. */
void weft__incoming_drop(struct weft__path *path, bool all);

#endif
