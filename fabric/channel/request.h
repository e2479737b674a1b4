/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The requester's side of requests.
 */
#ifndef CHANNEL_REQUEST_H
#define CHANNEL_REQUEST_H

#include "link/link.h"

#include <weft/request.h>

/* weft_request without a look at the trace context. */
int weft__request_flagged(struct weft_sender *sender, const void *data, size_t len_bytes, uint64_t deadline_ns,
			  weft_reply_fn *on_reply, void *user, struct weft_op **out, unsigned int tx_flags,
			  unsigned int meta_flags);
void weft__request_reply(struct weft__link *link, const struct weft_rx_frame *frame);
void weft__request_cancel(struct weft_op *op);
void weft__requests_end(struct weft_sender *sender, int status);
/* Ends what is past its deadline. */
void weft__requests_sweep(struct weft_timer *timer, void *user);

#endif
