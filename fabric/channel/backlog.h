/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The backlog of requests. Fast handlers run straight from the received burst. While handlers are slow, the worker instead reads
 * ahead and queues the requests, so that it sees cancellations and queueing times, and sends replies between two handlers.
 */
#ifndef CHANNEL_BACKLOG_H
#define CHANNEL_BACKLOG_H

#include "channel/channels.h"
#include "channel/endpoint.h"

#define WEFT__SLOW_HANDLER_NS UINT64_C(100000)
#define WEFT__PAUSE_SPANS 200u /* of a batch: 10 ms */

void weft__backlog_init(struct weft__context *context);
/* Queues the requests from now on, until enough handlers in a row were fast. stall_ns is what a slow one took, or 0. */
void weft__backlog_begin(struct weft__context *context, uint64_t stall_ns);
/* Returns a reference to the flow of a new lane, or NULL without memory. endpoint may be NULL. */
struct weft__fair_flow *weft__backlog_flow_for(const struct weft__rx_lane *lane, const struct weft__endpoint *endpoint);
/* Whether the next request of the lane, which may be NULL, is to be queued. */
bool weft__backlog_takes(const struct weft__rx_lane *lane);
/* Whether another burst of requests would overflow the backlog. */
bool weft__backlog_is_full(const struct weft__context *context);
/* Whether the worker should read ahead before the next handler. */
bool weft__backlog_reads_ahead(const struct weft__context *context);
/* Queues a request for which weft__backlog_takes holds, or sheds it. timeout_ns is 0 without a deadline. */
void weft__backlog_add(struct weft__rx_lane *lane, struct weft_rx *rx, const struct weft_rx_frame *frame,
		       uint64_t timeout_ns);
/* The message no longer waits. */
void weft__backlog_remove(struct weft_loan *loan);
/* Gives a waiting message to the endpoint's handler, unless it is a request that is canceled, expired or shed. */
void weft__backlog_serve(struct weft__endpoint *endpoint, struct weft_loan *loan);
/* Serves requests until it is time to read again. Returns how many. */
unsigned int weft__backlog_run(struct weft__context *context);

/* ---- batches of replies ---- */

/* A clock that is cheap enough to read for each request. */
static inline uint64_t weft__batch_ticks(const struct weft__reply_batch *batch)
{
	return WEFT_UNLIKELY(batch->virtual_clock) ? weft_clock_now(batch->virtual_clock) : weft_clock_ticks();
}

/* Sends the replies that were held back. */
void weft__batch_flush(struct weft__context *context);
void weft__batch_expire(struct weft__context *context);

/* After a handler of a burst: ends the batch if its time is up, and then returns false. */
static inline bool weft__batch_check(struct weft__context *context)
{
	const struct weft__reply_batch *batch = &weft__channels(context)->replies;

	if (WEFT_LIKELY(weft__batch_ticks(batch) < batch->end_ticks))
		return true;
	weft__batch_expire(context);
	return false;
}

#endif
