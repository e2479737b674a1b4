/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Retransmission units. A unit holds what goes into one packet: frames of small messages, and at most one chunk of a
 * large one. It is retransmitted, each time under a new packet number, until one of its packets is acknowledged.
 */
#ifndef PATH_UNIT_H
#define PATH_UNIT_H

#include "path/free_list.h"
#include "path/packet.h"

#include <weft/driver.h>

struct weft__outgoing;
struct weft__path;
struct weft__path_port;

enum weft__unit_state {
	WEFT__UNIT_OPEN,      /* being filled */
	WEFT__UNIT_WAITING,   /* queued for transmission or retransmission */
	WEFT__UNIT_IN_FLIGHT, /* in a packet that may still be acknowledged */
};

struct weft__unit {
	struct weft_list link;
	struct weft_list in_order; /* in weft__path_units.small */
	struct weft_list in_sent;  /* in weft__path_scheduler.small_sent */
	struct weft_buf *buf;      /* NULL: acknowledged, or of a large message, whose frames are written per packet */
	struct weft__path *path;
	uint64_t generation;             /* how often its slot was used; the fields below start as 0 */
	struct weft__outgoing *outgoing; /* the source of its chunk; NULL: none */
	uint64_t chunk_offset;
	uint32_t chunk_len_bytes;
	uint32_t len_bytes;   /* of frames */
	uint16_t packets;     /* in flight with it */
	uint16_t room_bytes;  /* capacity for frames, while it is open */
	uint16_t yield_bytes; /* counted against the window of yield.h */
	uint8_t state, queue;
	uint16_t messages, controls; /* small messages in it, and how many of them are WEFT_TX_CONTROL */
	uint8_t losses;
	bool is_chunk_behind;                /* a chunk that was lost so often that it waits behind the others */
	uint16_t at;                         /* offset of its frames in buf */
	uint32_t large_before, small_before; /* the path's next message numbers when it was opened */
	uint32_t sent_before;                /* small messages sent before it */
	bool has_data;                       /* not only control frames */
	bool tells;                          /* it carries the WEFT__FRAME_LARGE of outgoing */
	bool arrived;                        /* acknowledged, with other packets of it still in flight */
	bool extra;                          /* beyond its host's share */
	uint32_t rest_bytes;                 /* split off for a smaller MTU; sent once this part is acknowledged */
	uint32_t burst_chunks; /* of a burst (burst.c): its chunks less the lost ones; each reserves a slot */
};

struct weft__path_units {
	struct weft_list small; /* unacknowledged units with small messages, oldest first */
	uint32_t small_number;  /* of the next small message */
	unsigned int count;
	unsigned int data_count; /* unacknowledged units with has_data */
};

struct weft__port_units {
	struct weft__unit *table;
	struct weft__free_list free;
	struct weft_buf *spare; /* for the next fast-path send, while the port has units; may be NULL */
};

/* Opens an empty unit in a queue; NULL: no slot or no memory. */
struct weft__unit *weft__unit_open(struct weft__path *path, unsigned int queue);
/*
 * The fast path makes a unit in two steps, with no other unit made in between: it gets a buffer for one small message
 * (NULL: none), sends from it, and wraps the frames at offset `at` in a unit that is on no queue.
 */
struct weft_buf *weft__unit_buffer(struct weft__path *path);
struct weft__unit *weft__unit_adopt(struct weft__path *path, enum weft_class class_, struct weft_buf *buf, uint32_t at,
				    uint32_t len_bytes);
/* In place of the second step: the path's only unit, if that can take the message once it is acknowledged, or NULL; and does so. */
struct weft__unit *weft__unit_to_refill(const struct weft__path *path, enum weft_class class_);
void weft__unit_refill(struct weft__unit *unit, struct weft_buf *buf, uint32_t at, uint32_t len_bytes);
/* Queues the open unit of a queue, if there is one. */
void weft__unit_finish(struct weft__path *path, unsigned int queue);
void weft__unit_dequeue(struct weft__unit *unit);
/* A unit for a chunk, on no queue; NULL: no slot. */
struct weft__unit *weft__unit_for_chunk(struct weft__path *path, enum weft_class class_);
/* Whether there are slots for a burst of count chunks. */
bool weft__units_fit(const struct weft__path *path, unsigned int count);
/* The unit of a burst that has just been sent. */
struct weft__unit *weft__unit_for_burst(struct weft__outgoing *outgoing, uint32_t chunk_bytes, unsigned int count);
/* It carries application data, which a close waits for. */
void weft__unit_mark_data(struct weft__unit *unit);
/* Frees all units of a path. */
void weft__units_drop(struct weft__path *path);

/* Loss recovery remembers a unit by a handle, which may outlive it. */
void *weft__unit_handle(const struct weft__unit *unit);
/* NULL: the unit is gone. */
struct weft__unit *weft__unit_from_handle(struct weft__path_port *port, void *handle);
extern const struct weft__recovery_events weft__unit_events;
/* As the event `acked`, on a path with fast.is_clear, which it keeps unless something may have been queued. */
void weft__unit_acked_when_clear(struct weft__path *path, void *handle);

/* Shortens a unit that is not in flight to the path's MTU (split.c). */
void weft__unit_split(struct weft__unit *unit);
/* The first part is acknowledged: queues the rest. */
void weft__unit_resume(struct weft__unit *unit);

static inline unsigned char *weft__unit_frames(const struct weft__unit *unit)
{
	return (unsigned char *)unit->buf->data + unit->at;
}

static inline uint32_t weft__unit_packet_bytes(const struct weft__unit *unit)
{
	return WEFT__PACKET_HEADER + WEFT__ACK_MIN + unit->len_bytes + unit->chunk_len_bytes;
}

#endif
