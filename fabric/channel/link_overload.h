/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Keeps requests and replies that would miss their deadlines off the wire. Their requesters get no error, which would have to
 * cross the same link, and time out.
 */
#ifndef CHANNEL_LINK_OVERLOAD_H
#define CHANNEL_LINK_OVERLOAD_H

#include "channel/reply.h"
#include "link/transfer_time.h"

/* A quick test that spares shared memory the calls below. */
static inline bool weft__path_may_queue(const struct weft_path *path)
{
	return path && path->port->driver->unacked_bytes;
}

/* Whether a request that has left_ns is not to be sent. Counts it if so. */
bool weft__link_sheds_request(struct weft_sender *sender, size_t len_bytes, uint64_t now_ns, uint64_t left_ns);
/* Whether a received request is not to run, because its reply would be late. Counts it if so. lane may be NULL. */
bool weft__link_sheds_handler(struct weft__rx_lane *lane, uint64_t deadline_ns);

enum weft__reply_action {
	WEFT__REPLY_SEND,
	WEFT__REPLY_HOLD, /* the path has enough to send, and cannot take a reply back when it expires */
	WEFT__REPLY_DROP, /* counted already */
};
/* Decides on the oldest unsent reply of a lane. */
enum weft__reply_action weft__reply_action(const struct weft__reply_to *to, size_t len_bytes);

#endif
