/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The trace context and spans of requests.
 */
#ifndef CHANNEL_TRACED_H
#define CHANNEL_TRACED_H

#include "channel/reply.h"
#include "trace/trace.h"

/* weft_request, for one that is in a trace or may start one. */
int weft__request_traced(struct weft_sender *sender, const void *data, size_t len_bytes, uint64_t deadline_ns,
			 weft_reply_fn *on_reply, void *user, struct weft_op **out, unsigned int tx_flags);
/* A WEFT__TRACE frame. */
void weft__trace_receive(struct weft__link *link, const struct weft_rx_frame *frame);
/* Calls receive for a request's frame, within its context and span. */
void weft__serve_traced(struct weft__link *link, const struct weft_rx_frame *frame,
			void (*receive)(struct weft__link *link, const struct weft_rx_frame *frame));
/* The request in the handler is answered with an error. message may be NULL. */
void weft__serve_failed(struct weft__context *context, int status, const char *message);
/* That request is deferred, so its context and span move to the call. */
void weft__serve_deferred(struct weft_call *call);

#endif
