/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Large messages that are copied in pieces.
 */
#ifndef CHANNEL_PLACING_H
#define CHANNEL_PLACING_H

#include "channel/endpoint.h"
#include "context/op.h"

#define WEFT__LARGE_BYTES ((size_t)64 * 1024)

/* Whether a message is large enough. */
bool weft__is_large(size_t len_bytes);
/* Begins to copy loan to op's buffer; op->as.posted is filled in. Takes the loan and op. */
void weft__placing_begin(struct weft_op *op, struct weft_loan *loan);
/* Hands all of a message to stream at once. */
void weft__stream_now(const struct weft_rx *rx, weft_stream_fn *stream, void *user);
/* Copies or streams at most budget_bytes. Returns whether anything was. */
unsigned int weft__placing_run(struct weft__context *context, size_t budget_bytes);
/* Ends those of an endpoint that is being closed. */
void weft__placing_drop(struct weft__endpoint *endpoint);

#endif
