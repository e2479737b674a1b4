/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Large messages being sent: in chunks from the sender's buffer, as far as the receiver grants.
 */
#ifndef PATH_OUTGOING_H
#define PATH_OUTGOING_H

#include "path/free_list.h"
#include "path/limits.h"
#include "path/packet.h"

#include <weft/driver.h>

struct weft__path;
struct weft__unit;

struct weft__outgoing {
	struct weft_list link; /* in queued or ready, while there is something to send */
	struct weft_list in_path;
	struct weft__path *path;
	struct weft_buf *buf;
	uint64_t offset_bytes; /* in buf */
	uint64_t total_bytes, sent_bytes, granted_bytes, arrived_bytes;
	uint64_t cookie;
	uint32_t sequence;
	uint32_t number;       /* among the path's large messages */
	uint32_t small_before; /* the path's next small message number when it was started */
	uint32_t deficit_bytes;
	uint32_t unscheduled_bytes; /* its part of the path's allowance */
	uint8_t stream, class_;
	bool begun; /* it counts in begun_count */
	bool told;  /* its WEFT__FRAME_LARGE is in a unit */
	bool head_arrived;
	uint64_t meta;
	uint32_t head_len_bytes;
	unsigned char head[WEFT__HEAD_BESIDE_MAX]; /* weft_tx_frame.head */
};

struct weft__path_outgoing {
	struct weft_list all;                      /* oldest first */
	struct weft_list ready[WEFT_CLASS_COUNT];  /* with something to send, round robin */
	struct weft_list queued[WEFT_CLASS_COUNT]; /* the receiver has no slot for them yet */
	unsigned int count;
	unsigned int begun_count;        /* that the receiver is reassembling, or is about to */
	uint8_t begun_in[WEFT__STREAMS]; /* the same for each stream */
	uint32_t next_number;
	uint32_t unscheduled_bytes; /* sent without a grant, of unfinished messages */
	uint32_t allowance_bytes;   /* the receiver's limit on that */
	uint32_t allowance_number;  /* of the newest ALLOW frame received */
};

struct weft__port_outgoing {
	struct weft__outgoing *table;
	struct weft__free_list free;
	uint64_t *completions; /* a ring of the cookies of finished messages */
	unsigned int completion_first, completion_count;
};

/* 0, -WEFT_EAGAIN, -WEFT_EMSGSIZE. Takes a reference to the buffer. */
int weft__outgoing_start(struct weft__path *path, enum weft_class class_, const struct weft_tx_frame *frame);
/* A chunk is acknowledged; head: so is the LARGE frame. Frees the message if it is complete. */
void weft__outgoing_arrived(struct weft__outgoing *outgoing, uint32_t len_bytes, bool head);
/* Handle a GRANT and an ALLOW frame. They may end the path. */
void weft__outgoing_granted(struct weft__path *path, const struct weft__frame *frame);
void weft__outgoing_allowed(struct weft__path *path, const struct weft__frame *frame);
/* Begins queued messages for which the receiver now has slots. */
void weft__outgoing_begin(struct weft__path *path);
void weft__outgoing_drop(struct weft__path *path);

bool weft__outgoing_ready(const struct weft__path *path, enum weft_class class_);
/* Makes the next unit of a class that is ready; NULL: no slot. */
struct weft__unit *weft__outgoing_next(struct weft__path *path, enum weft_class class_);
/* Writes the frames of such a unit, up to the data of its chunk. */
void weft__outgoing_write(const struct weft__unit *unit, unsigned char *to);
/* Whether more small messages than a receiver can hold lie between the oldest large message and that number. */
bool weft__outgoing_is_far_behind(const struct weft__path *path, uint32_t small_number);
/* Whether the unit's small messages would overflow the receiver's reorder queue behind large ones. */
bool weft__outgoing_holds_up(const struct weft__unit *unit);
/* The only sender of the normal class, if it may send more than count whole chunks of *chunk_bytes; or NULL. */
struct weft__outgoing *weft__outgoing_for_burst(struct weft__path *path, unsigned int count, uint32_t *chunk_bytes);

#endif
