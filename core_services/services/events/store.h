/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A host's events in memory: for each class a ring of blocks, which drops its oldest block when it is full. Subscribers, queries
 * and the disk all read it from a position. It does no I/O and reads no clock.
 */
#ifndef WEFT_EVENTS_STORE_H
#define WEFT_EVENTS_STORE_H

#include "events/protocol.h"

#define EVENT_BLOCK_BYTES 65536u

struct event_block {
	uint64_t last; /* position */
	uint32_t used_bytes;
	char data[EVENT_BLOCK_BYTES - 16];
};

struct event_ring {
	struct event_block *blocks;
	uint64_t capacity;
	uint64_t first, end;    /* of the blocks in use, which are numbered without wrapping */
	uint64_t last, dropped; /* the positions of its newest event, and of the newest that it has lost */
};

struct event_store {
	struct event_ring rings[EVENT_CLASSES];
	uint64_t last;      /* later events get higher positions */
	uint64_t restarted; /* as in struct events_page */
};

/* Reserves all memory, so that appending cannot fail. At least 1 MiB. -WEFT_ENOMEM. */
int weft__event_store_init(struct event_store *store, size_t size_bytes);
void weft__event_store_fini(struct event_store *store);
/* position is higher than that of any event of its class. */
void weft__event_store_put(struct event_store *store, const struct weft_event *event, uint64_t position);
/* The same at the next position. */
void weft__event_store_append(struct event_store *store, const struct weft_event *event, uint64_t now_ns);

/* Valid until the store changes. */
struct event_iterator {
	const struct event_ring *ring;
	uint64_t block;
	uint32_t offset;
	const struct event_record *record; /* NULL: the end */
};

struct event_iterator weft__event_ring_seek(const struct event_ring *ring, uint64_t after);
void weft__event_ring_advance(struct event_iterator *iterator);

/* Whether a reader may see events of this type. */
typedef bool event_visible_fn(const char *type, void *user);

/* Fills a page of at most EVENTS_PAGE_MAX bytes, apart from its header, and returns its size. is_visible may be NULL. */
size_t weft__event_store_read(struct event_store *store, const struct events_read *read, uint64_t now_ns,
			      event_visible_fn *is_visible, void *user, struct events_page *page);

#endif
