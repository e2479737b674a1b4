/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A file of events of one class: an append log with EVENT_FILE_SIGNATURE. Each block is a frame from its field `previous` on. A
 * frame is loaded whole or not at all, and never splits a batch. An empty frame ends the file after a clean shutdown.
 *
 * A file of version 1 is EVENT_FILE_HEADER and whole frames.
 */
#ifndef WEFT_EVENTS_FILE_FORMAT_H
#define WEFT_EVENTS_FILE_FORMAT_H

#include "events/store.h"

#define EVENT_FILE_SIGNATURE "WFTEVTS\2" /* the last byte is the version */
#define EVENT_FILE_HEADER "WFTEVTS\1"
#define EVENT_FILE_HEADER_BYTES 8

struct event_frame {
	uint32_t crc;       /* in version 1: CRC-32C of the rest, with the records */
	uint32_t len_bytes; /* of the records */
	/* The position of the class's event before the first, which shows if any are missing. In an empty frame: the store's
	 * `restarted` */
	uint64_t previous;
};

struct event_file_scan {
	size_t valid_bytes; /* where to append; 0: the header is missing */
	bool is_damaged;    /* something else follows */
	bool is_clean;      /* an empty frame follows */
	uint64_t restarted; /* from that */
};

/* Gives a frame with the ring's events after that position. NULL: no memory. */
struct event_frame *weft__event_frame_make(const struct event_ring *ring, uint64_t after);
/* Adds a frame's untrusted records to the store. False: they are malformed, and none is added. */
bool weft__event_frame_load(struct event_store *store, enum event_class class, const struct event_frame *frame,
			    const char *records);
/* The same for a file of version 1. -WEFT_EVERSION, without a last error. */
int weft__event_file_load(struct event_store *store, enum event_class class, const char *data, size_t len_bytes,
			  struct event_file_scan *out);

#endif
