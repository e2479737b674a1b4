/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The requester's side of requests.
 */
#ifndef CHANNEL_REQUEST_H
#define CHANNEL_REQUEST_H

#include "link/link.h"

#include <weft/request.h>

#define WEFT__SWEEP_NS UINT64_C(1000000)

/* weft_request without a look at the trace context. */
int weft__request_flagged(struct weft_sender *sender, const void *data, size_t len_bytes, uint64_t deadline_ns,
			  weft_reply_fn *on_reply, void *user, struct weft_op **out, unsigned int tx_flags,
			  unsigned int meta_flags);
/* Its two steps, for a request that is sent later. The first returns NULL if the window or the operations are used up. */
struct weft_op *weft__request_new(struct weft_sender *sender, uint64_t deadline_ns, weft_reply_fn *on_reply,
				  void *user);
int weft__request_send(struct weft_op *op, const void *data, size_t len_bytes, unsigned int meta_flags);
/* The second step for a buffer. After an error the operation is freed, without its callback. */
int weft__request_lend(struct weft_op *op, struct weft_buf *buf, size_t len_bytes, unsigned int meta_flags);
void weft__request_finish(struct weft_op *op, int status);
void weft__request_reply(struct weft__link *link, const struct weft_rx_frame *frame);
void weft__request_cancel(struct weft_op *op);
void weft__requests_end(struct weft_sender *sender, int status);
/* Ends what is past its deadline. */
void weft__requests_sweep(struct weft_timer *timer, void *user);

/* ---- unsent.c ---- */

/* Sends the sender's queued requests, as far as there is room. */
void weft__unsent_flush(struct weft_sender *sender);
/* How many of its outstanding requests are queued. */
unsigned int weft__unsent_count(const struct weft_sender *sender);
void weft__unsent_drop(struct weft_sender *sender);

#endif
