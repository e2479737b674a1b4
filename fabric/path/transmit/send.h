/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The driver's send functions, and the numbering of messages in their streams.
 */
#ifndef PATH_SEND_H
#define PATH_SEND_H

#include "path/limits.h"

#include <weft/driver.h>

struct weft__path;

struct weft__path_send {
	uint32_t last_meta[WEFT_CLASS_COUNT];  /* of the last small message: the bits that select its stream */
	uint8_t last_stream[WEFT_CLASS_COUNT]; /* and that stream */
	uint32_t next[WEFT__STREAMS];          /* sequence numbers */
};

/* See weft/driver.h. */
int weft__path_send(struct weft_path *path, enum weft_class class_, uint64_t meta, const void *data, uint32_t len_bytes,
		    unsigned int flags);
unsigned int weft__path_tx(struct weft_path *path, enum weft_class class_, const struct weft_tx_frame *frames,
			   unsigned int count, unsigned int flags, int *why);
uint64_t weft__path_unacked_bytes(struct weft_path *path);

/* Space for a control frame in a unit, which is retransmitted like any other; NULL: no slot or no memory now. */
unsigned char *weft__control_frame_reserve(struct weft__path *path, uint32_t len_bytes);
/* Counts one more small message, and returns its sequence number. */
uint32_t weft__path_count_message(struct weft__path *path, uint8_t stream, uint32_t len_bytes);
/* Writes the frame of a small message, with its padding. */
void weft__path_write_message(unsigned char *to, enum weft_class class_, uint8_t stream, uint32_t sequence,
			      const struct weft_tx_frame *frame);

#endif
