/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Incoming frames: messages are checked and delivered here, and control frames go to their link.
 */
#ifndef CHANNEL_RECEIVE_H
#define CHANNEL_RECEIVE_H

#include "link/link.h"

/* What weft keeps in a weft_rx besides the message. */
enum weft__rx_slot {
	WEFT__RX_REQUEST_ID,
	WEFT__RX_LANE,  /* struct weft__rx_lane: for the reply's lane number and the window */
	WEFT__RX_FRAME, /* const struct weft_rx_frame, or 0 */
	WEFT__RX_STATE, /* bits below */
	WEFT__RX_LINK,  /* struct weft__link */
	WEFT__RX_LOAN,  /* the struct weft_loan that holds it already, or 0 */
};
#define WEFT__RX_KEPT 1
#define WEFT__RX_ANSWERED 2
#define WEFT__RX_BORROWED 4 /* kept where it lies: the frame's loan is given back later */
#define WEFT__RX_FAILED 8   /* an error is queued in place of its reply */
#define WEFT__RX_TO_HEAP 16 /* its loan is to be allocated outside the table */

/* Handles one frame of a link that is up, other than a request or reply. */
void weft__receive(struct weft__link *link, const struct weft_rx_frame *frame);
/* Handles a burst of one frame, if that is small data, a request or a reply. No reply can be held back for it. */
bool weft__receive_lone(struct weft__context *context);
/* Handles the count frames that a rail's port has put into the context's burst. */
void weft__receive_burst(struct weft__context *context, unsigned int rail, unsigned int count);
/* For a poll inside a handler: handles the rest of the burst, which receiving again would overwrite. */
void weft__receive_rest(struct weft__context *context);
/* Answers the offer of a port over datagrams (path/direct.h); false if it has none. */
bool weft__receive_offer(struct weft__context *context, struct weft_port *port);
/* The same for a driver that places messages by itself. Returns how many it offered. */
unsigned int weft__receive_driver_offers(struct weft_port *port);

#endif
