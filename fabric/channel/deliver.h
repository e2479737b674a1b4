/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Delivery to place hooks and posted receives, and messages that nothing takes yet.
 */
#ifndef CHANNEL_DELIVER_H
#define CHANNEL_DELIVER_H

#include "channel/endpoint.h"
#include "channel/receive.h"
#include "context/op.h"
#include "link/link.h"

static inline struct weft__channel_metrics *weft__lane_metrics(const struct weft__rx_lane *lane)
{
	return lane->endpoint ? lane->endpoint->metrics : &lane->link->context->metrics.unused.channel;
}

/* For after a handler, which may have closed the lane or its channel. */
static inline struct weft__channel_metrics *weft__lane_metrics_at(const struct weft__link *link, unsigned int id)
{
	const struct weft__rx_lane *lane = weft__rx_lane_at(link, id);

	return lane ? weft__lane_metrics(lane) : &link->context->metrics.unused.channel;
}

static inline void weft__count_received(struct weft__link *link, struct weft__channel_metrics *of_channel,
					uint32_t count, size_t len_bytes)
{
	struct weft_node_stats *stats = &link->context->stats;
	struct weft__link_metrics *of_link = link->metrics;

	stats->received_messages += count;
	of_link->received_messages += count;
	of_channel->received_messages += count;
	stats->received_bytes += count * len_bytes;
	of_link->received_bytes += count * len_bytes;
	of_channel->received_bytes += count * len_bytes;
}

/* Hands one message to its channel. */
void weft__deliver(struct weft__rx_lane *lane, struct weft_rx *rx, const struct weft_rx_frame *frame);
/* A message as a loan that waits in its lane, inside its sender's window; NULL without memory. */
struct weft_loan *weft__message_hold(struct weft__rx_lane *lane, struct weft_rx *rx, const struct weft_rx_frame *frame);
/* A held message as the rx that it would have been. Its lane is NULL when the sender has gone since. */
void weft__rx_of_loan(struct weft__endpoint *endpoint, struct weft_loan *loan, struct weft_rx *out);
/* Takes a waiting message out of the queues; its window stays used until it is freed. */
void weft__message_unqueue(struct weft_loan *loan);
/* The oldest posted receive for this tag; NULL: none. */
struct weft_op *weft__posted_find(struct weft__endpoint *endpoint, uint64_t tag);
/* Fills in op->as.posted with what a hook said of a message of len_bytes. */
void weft__op_of_placement(struct weft_op *op, struct weft__endpoint *endpoint, const struct weft_placement *placement,
			   size_t len_bytes);
/* Hands messages that came before the handler to it, at most max. */
unsigned int weft__endpoint_run_unexpected(struct weft__endpoint *endpoint, unsigned int max);

/* ---- waiting.c ---- */

/* Keeps the message until something is posted for it. NULL: no loan was free, and the link has ended. */
struct weft_loan *weft__wait_for_taker(struct weft__rx_lane *lane, struct weft_rx *rx,
				       const struct weft_rx_frame *frame);
/* It does not wait any more. */
void weft__waiting_taken(struct weft_loan *loan);
/* The link has ended, and its lanes with it: its waiting messages stay, if need be on the heap. */
void weft__waiting_left(struct weft__link *link);

/* To the handler at once, if nobody has a say before it. */
static inline void weft__deliver_now(struct weft__rx_lane *lane, struct weft_rx *rx, const struct weft_rx_frame *frame)
{
	struct weft__endpoint *endpoint = lane->endpoint;

	rx->reserved[WEFT__RX_STATE] = 0;
	WEFT_DASSERT(!endpoint->handler_only || weft__endpoint_is_handler_only(endpoint));
	if (WEFT_LIKELY(endpoint->handler_only))
		endpoint->calls.handler(rx, endpoint->calls.handler_user);
	else
		weft__deliver(lane, rx, frame);
}

#endif
