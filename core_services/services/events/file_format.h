/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A file of events of one class: EVENT_FILE_HEADER, then frames, each a struct event_frame and its records. A frame is
 * loaded whole or not at all, and never splits a batch. An empty frame ends the file after a clean shutdown.
 */
#ifndef WEFT_EVENTS_FILE_FORMAT_H
#define WEFT_EVENTS_FILE_FORMAT_H

#include "events/store.h"

#define EVENT_FILE_HEADER "WFTEVTS\1" /* the last byte is the version */
#define EVENT_FILE_HEADER_BYTES 8

struct event_frame {
	uint32_t crc;       /* CRC-32C of the rest, with the records */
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

/* Gives a frame with the ring's events after that position, without its checksum. NULL: no memory. */
struct event_frame *weft__event_frame_make(const struct event_ring *ring, uint64_t after);
void weft__event_frame_seal(struct event_frame *frame);
/* Adds the events of a file's untrusted bytes to the store. -WEFT_EVERSION, without a last error. */
int weft__event_file_load(struct event_store *store, enum event_class class, const char *data, size_t len_bytes,
			  struct event_file_scan *out);

#endif
