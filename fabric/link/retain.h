/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What a lane has sent and its receiver has not confirmed, where paths may change: small messages as copies, lent ones
 * with a reference to their buffer, so that who waits for that buffer (WEFT_SENT) is not told before. In buffers of the
 * context's pool.
 */
#ifndef RETAIN_H
#define RETAIN_H

#include <weft/driver.h>

struct weft__context;

/* One lane's. */
struct weft__retained {
	struct weft_list pieces;            /* oldest first */
	struct weft__retained_piece *again; /* where the sending anew stands; NULL: nothing is to be sent anew */
	uint32_t again_at;
	uint64_t bytes; /* of all entries, with what they lent */
};

void weft__retained_init(struct weft__retained *retained);
/* Whether this frame can be retained, so that weft__retain does not fail: 0, or -WEFT_EAGAIN, -WEFT_ENOMEM. */
int weft__retain_room(struct weft__context *context, struct weft__retained *retained,
		      const struct weft_tx_frame *frame);
/* Keeps a frame that the driver has taken; there is room. Its cookie is an operation of kind WEFT__OP_LENT, or 0. */
void weft__retain(struct weft__retained *retained, const struct weft_tx_frame *frame);
/* The receiver has all messages before this one. */
void weft__retained_confirm(struct weft__retained *retained, uint32_t sequence);
void weft__retained_drop(struct weft__retained *retained);

/* ---- sending anew ---- */

/* From the first one on. */
void weft__retained_rewind(struct weft__retained *retained);
/* The next frame that is to be sent anew, until weft__retained_sent; false: there is none. */
bool weft__retained_next(const struct weft__retained *retained, struct weft_tx_frame *out);
void weft__retained_sent(struct weft__retained *retained);
/* Lends the small data of that frame from where it is kept, to a driver that takes no more than a part of it otherwise. */
void weft__retained_lend(const struct weft__retained *retained, struct weft_tx_frame *frame);

#endif
