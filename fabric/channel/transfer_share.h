/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A worker's pauses between long handlers. Without them, a large message on a network would advance by one window per handler.
 */
#ifndef CHANNEL_TRANSFER_SHARE_H
#define CHANNEL_TRANSFER_SHARE_H

#include "channel/channels.h"

#define WEFT__LONG_HANDLER_NS UINT64_C(1000000)

/* Begins a pause, after long handlers have run. */
void weft__transfer_share_begin(struct weft__context *context);
/* After the ports were read: ends the pause, or makes sure that the worker wakes for its end. */
void weft__transfer_share_update(struct weft__context *context);

#endif
