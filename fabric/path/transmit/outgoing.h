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

/* The unfinished large messages of one stream and class. It exists only while there are some. */
struct weft__tx_stream {
	struct weft_list link;      /* free, or in its path's streams */
	struct weft_list in_ready;  /* while ready is not empty */
	struct weft_list queued;    /* not begun */
	struct weft_list ready;     /* with something to send, oldest first */
	struct weft_list ungranted; /* begun, and not granted to their end */
	uint64_t unacked_bytes;     /* of those that have begun */
	uint64_t queued_bytes;      /* of the others */
	uint64_t end_bytes;         /* a position that grows by each message; see weft__queue_sample */
	unsigned int begun_count;
	uint32_t turn_bytes; /* sent in its current turn */
	uint8_t id, class_;
};

enum weft__outgoing_state {
	WEFT__OUTGOING_QUEUED,
	WEFT__OUTGOING_BEGUN,
	WEFT__OUTGOING_ANNOUNCED, /* its LARGE frame is in a unit */
	WEFT__OUTGOING_KNOWN,     /* and is acknowledged */
};

struct weft__outgoing {
	struct weft_list link; /* in queued, unannounced or ready, while there is something to send */
	struct weft_list in_path, in_port, in_ungranted;
	struct weft__path *path;
	struct weft__tx_stream *stream;
	struct weft_buf *buf;
	uint64_t offset_bytes; /* in buf */
	uint64_t total_bytes, sent_bytes, granted_bytes, arrived_bytes;
	uint64_t cookie;
	uint64_t started_ns;
	uint32_t sequence;
	uint32_t number;            /* among the path's large messages */
	uint32_t small_before;      /* the path's next small message number when it was started */
	uint32_t unscheduled_bytes; /* its part of the path's allowance */
	uint64_t meta;
	enum weft__outgoing_state state;
	uint16_t head_len_bytes;
	bool is_striped;                           /* subflows may read it, so it cannot end */
	unsigned char head[WEFT__HEAD_BESIDE_MAX]; /* weft_tx_frame.head */
};

struct weft__path_outgoing {
	struct weft_list all;                           /* oldest first */
	struct weft_list streams;                       /* in the order in which they may begin a message */
	struct weft_list ready[WEFT_CLASS_COUNT];       /* streams with something to send, round robin */
	struct weft_list unannounced[WEFT_CLASS_COUNT]; /* messages that go first, so that their grants come in time */
	unsigned int count, queued_count;
	uint32_t next_number;
};

struct weft__port_outgoing {
	struct weft_list all; /* oldest first */
	struct weft__outgoing *table;
	struct weft__tx_stream *streams;
	struct weft__free_list free, free_streams;
	uint64_t queued_bytes; /* of the pool, in messages that have not begun */
	uint64_t *completions; /* a ring of the cookies of finished messages */
	unsigned int completion_first, completion_count;
};

/* NULL: the stream has no unfinished large message. */
struct weft__tx_stream *weft__tx_stream_find(struct weft__path *path, uint8_t id, enum weft_class class_);
/* 0, -WEFT_EAGAIN, -WEFT_EMSGSIZE. Takes a reference to the buffer. */
int weft__outgoing_start(struct weft__path *path, enum weft_class class_, const struct weft_tx_frame *frame);
/* A chunk is acknowledged; head: so is the LARGE frame. Frees the message if it is complete. */
void weft__outgoing_arrived(struct weft__outgoing *outgoing, uint32_t len_bytes, bool head);
/* Handles a GRANT frame. It may end the path. */
void weft__outgoing_granted(struct weft__path *path, const struct weft__frame *frame);
/* The message that a frame names; NULL: it has all its grants, so the frame is a repetition. */
struct weft__outgoing *weft__outgoing_find_ungranted(struct weft__path *path, const struct weft__frame *grant);
/* Handles a COMPLETE frame. It may end the path. */
void weft__outgoing_complete(struct weft__path *path, const struct weft__frame *frame);
/* Begins the first queued message of a stream, whose unscheduled_bytes are set. */
void weft__outgoing_begin(struct weft__outgoing *outgoing);
void weft__outgoing_drop(struct weft__path *path);
/* Whether more small messages than a receiver can hold lie between the oldest large message and that number. */
bool weft__outgoing_is_far_behind(const struct weft__path *path, uint32_t small_number);
/* Whether the unit's small messages would overflow the receiver's reorder queue behind large ones. */
bool weft__outgoing_holds_up(const struct weft__unit *unit);

/* ---- chunks.c ---- */

/* Queues a message that has something to send, and is on no list. */
void weft__outgoing_make_ready(struct weft__outgoing *outgoing);
bool weft__outgoing_ready(const struct weft__path *path, enum weft_class class_);
/* Makes the next unit of a class that is ready; NULL: no slot. */
struct weft__unit *weft__outgoing_next(struct weft__path *path, enum weft_class class_);
/* Writes the frames of such a unit, up to the data of its chunk. */
void weft__outgoing_write(const struct weft__unit *unit, unsigned char *to);
/* The only sender of the normal class, if it may send more than count whole chunks of *chunk_bytes; or NULL. */
struct weft__outgoing *weft__outgoing_for_burst(struct weft__path *path, unsigned int count, uint32_t *chunk_bytes);

#endif
