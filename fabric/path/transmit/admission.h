/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The sender's side of flow control: when a queued large message may begin, and how much of it needs no grant.
 */
#ifndef PATH_ADMISSION_H
#define PATH_ADMISSION_H

#include "path/packet.h"

struct weft__path;

struct weft__path_admission {
	uint64_t idle_ns;           /* when a large message last finished */
	uint32_t unscheduled_bytes; /* sent without a grant, of unfinished messages */
	uint32_t allowance_bytes;   /* the receiver's limit on that */
	uint32_t frame_number;      /* of the newest ALLOW or CREDIT frame received */
	/* Message credit. All three count from the start of the path, and wrap; used includes returned. */
	uint32_t limit, used, returned;
	bool is_restarting; /* the receiver has not answered since a pause, so the allowance may be stale */
	bool awaits_ack;    /* a message can begin only when earlier ones are acknowledged */
};

/* Begins the queued messages that the receiver has room for. */
void weft__admission_run(struct weft__path *path);
/* The allowance of a new path, and after a pause. */
uint32_t weft__initial_allowance(const struct weft__path *path);
/* The bytes that may be unacknowledged without a grant. */
uint32_t weft__admission_allowance(const struct weft__path *path);
/* Handles an ALLOW, CREDIT or REPLY_GRANT frame. It may end the path. */
void weft__admission_on_frame(struct weft__path *path, const struct weft__frame *frame);

#endif
