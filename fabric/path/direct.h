/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Large messages that go from their packets straight to where the layer above wants them. A message is offered once, when
 * its head and its first bytes are there and all before it in its stream was handed up. When it is whole it is handed up as
 * any other, with the buffer in which it would have been put together; but its bytes are at the target.
 *
 * Thread: the port's worker, outside of the port's functions.
 */
#ifndef DIRECT_H
#define DIRECT_H

#include <weft/driver.h>

struct weft__incoming;

/* The layer above's. Kept while incoming is set, which ends with the path, too: from then on nothing is written. */
struct weft__target {
	char *buffer; /* with room for all of the message */
	struct weft__incoming *incoming;
	bool is_exposed; /* it may be read meanwhile, so it gets only authenticated bytes */
};

struct weft__offer {
	struct weft_rx_frame frame; /* as it will be handed up; not to be released */
	size_t first_bytes;         /* of its loan, which may be read until the answer */
	struct weft_buf *buf;
};

/* Messages of more than so many bytes are offered from now on. The port reads no chunk until an offer is answered. */
void weft__direct_enable(struct weft_port *port, size_t above_bytes);
/* After each rx, once its frames have been dealt with: whether there is an offer. */
bool weft__direct_offer(struct weft_port *port, struct weft__offer *out);
/* target NULL: it is put together as usual. Returns how many bytes had come, and were moved. */
uint64_t weft__direct_answer(struct weft_port *port, const struct weft__offer *offer, struct weft__target *target);
/* Whether this frame is the message at the target: then all of it is there, and the target is free. */
bool weft__direct_finish(struct weft__target *target, const struct weft_rx_frame *frame);
/*
 * Frees the target, and the message is as if it had never had one, also if it has just been handed up. Returns how many bytes
 * were moved back.
 */
uint64_t weft__direct_withdraw(struct weft__target *target);
/* The pool buffer in which a large frame that the port has handed up was put together. Borrowed until the frame's release.
 * NULL: it lies on the heap (receive/spill.h). */
struct weft_buf *weft__direct_buffer(const struct weft_rx_frame *frame);

#endif
