/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The requester's side of requests.
 */
#ifndef CHANNEL_REQUEST_H
#define CHANNEL_REQUEST_H

#include "link/link.h"

#include <weft/request.h>

void weft__request_reply(struct weft__link *link, const struct weft_rx_frame *frame);
void weft__request_cancel(struct weft_op *op);
void weft__requests_end(struct weft_sender *sender, int status);
/* Ends what is past its deadline. */
void weft__requests_sweep(struct weft_timer *timer, void *user);

#endif
