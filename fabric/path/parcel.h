/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Parcels, for those who fill and send them.
 */
#ifndef PARCEL_H
#define PARCEL_H

#include "path/path_private.h"

/* ---- parcel.c: their life ---- */

/* An empty one, open in its queue; NULL: full. */
struct weft__parcel *weft__parcel_open(struct weft__path *path, unsigned int queue);
/* The same in two steps, with no other parcel made between them: a buffer for any packet of one small message (NULL: full), and
 * then the parcel, on no list, of the frames that lie at `at` in it. */
struct weft_buf *weft__parcel_buffer(struct weft__path *path);
struct weft__parcel *weft__parcel_around(struct weft__path *path, enum weft_class class_, struct weft_buf *buf,
					 uint32_t at, uint32_t len_bytes);
/* Whatever is open in that queue waits to be sent. */
void weft__parcel_shut(struct weft__path *path, unsigned int queue);
/* Takes it off the list on which it waits. */
void weft__parcel_take(struct weft__parcel *parcel);
/* One for a chunk of a large message, on no list; NULL: full. */
struct weft__parcel *weft__parcel_for_chunk(struct weft__path *path, enum weft_class class_);
/* Whether there are places for a run of so many chunks; and then its parcel, under way with the next bytes of that message. */
bool weft__parcels_fit(const struct weft__path *path, unsigned int count);
struct weft__parcel *weft__parcel_of_run(struct weft__outgoing *outgoing, uint32_t chunk_bytes, unsigned int count);
/* Something of the layer above is in it: a farewell waits for that. */
static inline void weft__parcel_owes(struct weft__parcel *parcel)
{
	parcel->path->owing_count += !parcel->owes;
	parcel->owes = true;
}
/* By what recovery knows it; and back, NULL: it is another one's by now. */
void *weft__parcel_name(const struct weft__parcel *parcel);
struct weft__parcel *weft__parcel_of(struct weft__path_port *port, void *name);
/* By what it knows the i-th packet of the run of that name. */
void *weft__parcel_name_in_run(void *name, unsigned int i);
static inline unsigned char *weft__parcel_frames(const struct weft__parcel *parcel)
{
	return (unsigned char *)parcel->buf->data + parcel->at;
}
static inline uint32_t weft__parcel_packet_bytes(const struct weft__parcel *parcel)
{
	return WEFT__PACKET_HEAD + WEFT__ACK_MIN + parcel->len_bytes + parcel->chunk_len_bytes;
}
/* Frees all of a path that ends. */
void weft__parcels_drop(struct weft__path *path);
extern const struct weft__recovery_events weft__parcel_events;

/* ---- outgoing.c: parcels of large messages ---- */

/* Makes the next parcel of a class's large messages, deficit round robin; NULL: nothing that may be sent. */
struct weft__parcel *weft__outgoing_next(struct weft__path *path, enum weft_class class_);
/* Whether there is something that may be sent. */
bool weft__outgoing_ready(const struct weft__path *path, enum weft_class class_);
/* Writes the frames of such a parcel, up to the bytes of its chunk. */
void weft__outgoing_write(const struct weft__parcel *parcel, unsigned char *to);
/* Whether more small messages than a receiver can hold lie between the oldest large one and that number. */
bool weft__outgoing_is_far_behind(const struct weft__path *path, uint32_t small_number);
/* Whether small messages of a parcel would wait at the receiver for large ones, which has no place for so many. */
bool weft__outgoing_holds_up(const struct weft__parcel *parcel);
/* The one of the normal class to which all turns go, if it may send more than `count` whole chunks of *chunk_bytes; or NULL. */
struct weft__outgoing *weft__outgoing_for_run(struct weft__path *path, unsigned int count, uint32_t *chunk_bytes);

/* ---- next.c: which one goes out next ---- */

bool weft__next_is_there(const struct weft__path *path);
/* Whether there is something small that is urgent, or may be: it waits neither for its pace nor for bulk to arrive. */
bool weft__next_is_urgent(const struct weft__path *path);
/* Whether there is nothing but new chunks of the normal class. */
bool weft__next_is_bulk(const struct weft__path *path);
/* Whether a small message would have nothing to wait for. */
bool weft__next_is_free(const struct weft__path *path);
/* The same of an urgent one. */
bool weft__next_lets_urgent_pass(const struct weft__path *path);
/* NULL: none that may go. */
struct weft__parcel *weft__next_take(struct weft__path *path);
/* One that may pass the parcel that has just been put back for want of room, or NULL. */
struct weft__parcel *weft__next_take_past(const struct weft__parcel *stuck, uint64_t now_ns);
/* It has not gone after all, and is the next of its queue. */
void weft__next_put_back(struct weft__parcel *parcel);
/* One with small messages goes out for the first time. */
void weft__next_goes_first(struct weft__parcel *parcel);

/* ---- send.c: small messages in them ---- */

/* The stream of a message, which is mostly that of the one before. */
static inline uint8_t weft__path_stream_of(struct weft__path *path, enum weft_class class_, uint64_t meta)
{
	if (WEFT_UNLIKELY((uint32_t)meta != path->last_meta[class_] || !(uint32_t)meta)) {
		path->last_stream[class_] = weft__path_port(path)->stream_of(meta, class_);
		path->last_meta[class_] = (uint32_t)meta;
	}
	return path->last_stream[class_];
}
/* See weft_driver. */
uint64_t weft__path_unacked_bytes(struct weft_path *path);
/* One more is in it. Returns its number in the stream. */
uint32_t weft__parcel_count_message(struct weft__parcel *parcel, uint8_t stream, uint32_t len_bytes);
/* Writes its frame, with the padding. */
void weft__path_write_message(unsigned char *to, enum weft_class class_, uint8_t stream, uint32_t sequence,
			      const struct weft_tx_frame *frame);

/* ---- run.c: so does a whole burst of chunks ---- */

/* Sends one if nothing stands in its way, and lowers may_bytes. Returns how many packets it had, or 0; the net has *taken. */
unsigned int weft__run_send(struct weft__path *path, int32_t *may_bytes, unsigned int *taken);

/* ---- cut.c: parcels that were made for longer packets ---- */

/* It is too long, and not under way: what fits stays, and the rest comes when that has arrived. */
void weft__parcel_cut(struct weft__parcel *parcel);
/* What was sent of it has arrived: the rest waits to be sent. */
void weft__parcel_go_on(struct weft__parcel *parcel);

#endif
