/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Everything that link/ tells channel/, or asks of it. channel/ defines these functions. Thread: the link's worker.
 */
#ifndef LINK_UPCALLS_H
#define LINK_UPCALLS_H

#include "link/link.h"

#include <weft/channel.h>

/* ---- the link's life ---- */

/* It has a path, for the first time or again. */
void weft__on_link_up(struct weft__link *link);
/* It has left its path to the placeholder, which inherits the loans received on it. */
void weft__on_path_left(struct weft__link *link, struct weft__link *placeholder);
void weft__on_link_dormant(struct weft__link *link);
void weft__on_link_down(struct weft__link *link, int cause);
/* Another node answers at the peer's address. */
void weft__on_wrong_peer(struct weft__link *link, const char *node);

/* ---- all senders of a link ---- */

/* Makes those ready whose lanes have credit, if the link can send. */
void weft__senders_ready(struct weft__link *link);
/* Stops and restarts them without telling the application. */
void weft__senders_park(struct weft__link *link);
void weft__senders_unpark(struct weft__link *link);
/* From a link that is not up to one that is. A sender is lost if no lane is left for it. */
void weft__senders_move(struct weft__link *from, struct weft__link *to);
/* The peer has restarted: the parked senders are lost. */
void weft__senders_lose_parked(struct weft__link *link);
/* The connect has failed: the senders without wait_for_peer are lost. Returns whether any is left. */
bool weft__senders_lose_impatient(struct weft__link *link, int cause);
bool weft__senders_have_requests(const struct weft__link *link);
/* Whether none waits for a reply, for credit or to become ready. */
bool weft__senders_are_quiet(const struct weft__link *link);
/* Whether one has met backpressure or has not been ready yet. */
bool weft__senders_need_link(const struct weft__link *link);

/* ---- lanes that we send on ---- */

void weft__tx_lane_terms(const struct weft__tx_lane *lane, struct weft__lane_terms *out);
/* Credit has arrived, with the peer's limit on messages. is_first: it opens the lane. */
void weft__on_credit(struct weft__tx_lane *lane, uint64_t max_message_bytes, bool is_first);
/* The peer has no such channel, or has closed it. */
void weft__on_no_channel(struct weft__tx_lane *lane, int cause);
/* The peer has closed the channel: ends the requests, once the replies that it sent before have been read. */
void weft__requests_reset(struct weft_sender *sender);
/* After a failover: ends the requests before next_sequence, whose replies may be lost. */
void weft__requests_resume(struct weft__tx_lane *lane, uint32_t next_sequence);
/* Ends the lane's staged operations. */
void weft__staged_drop(struct weft__tx_lane *lane, int status);
/* The lane's latest message, if there is one, is not sent any more. */
void weft__latest_drop(struct weft__tx_lane *lane, int status);

/* ---- the end of a turn ---- */

/* Sends the replies that found no room; true when none is left. */
bool weft__replies_flush(struct weft__link *link);
/* Copies and sends staged operations, at most *budget_bytes, which it lowers; true when none is left. */
bool weft__staged_flush(struct weft__link *link, size_t *budget_bytes);
/* Sends the latest messages as far as there is credit; false when the driver has no room. */
bool weft__latest_flush(struct weft__link *link);

/* ---- lanes that the peer sends on ---- */

/* Attaches a new lane to its channel, if that is open. False without memory. */
bool weft__on_rx_lane_open(struct weft__rx_lane *lane);
/* The lane is about to be freed. */
void weft__on_rx_lane_close(struct weft__rx_lane *lane, int cause);
/* Messages before this one have been delivered. */
uint32_t weft__rx_lane_delivered(const struct weft__rx_lane *lane);
const struct weft_channel_opts *weft__endpoint_opts(const struct weft__endpoint *endpoint);
/* Whether it has a handler, a place hook or posted receives. */
bool weft__endpoint_receives(const struct weft__endpoint *endpoint);
bool weft__endpoint_has_handler(const struct weft__endpoint *endpoint);
/* Whether senders that are gone have left so much unread that the others must wait. */
bool weft__endpoint_is_full(const struct weft__endpoint *endpoint);
bool weft__endpoint_watches_peers(const struct weft__endpoint *endpoint);

#endif
