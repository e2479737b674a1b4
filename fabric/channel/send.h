/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What the send functions have in common.
 */
#ifndef CHANNEL_SEND_H
#define CHANNEL_SEND_H

#include "channel/endpoint.h"
#include "channel/sender.h"
#include "context/memory.h"
#include "wire/meta.h"

#include <weft/assert.h>

/* WEFT__SHORT if the worker is short of memory, for frames that lend a buffer. */
static inline unsigned int weft__short_flag(const struct weft__context *context)
{
	return weft__context_is_short(context) ? WEFT__SHORT : 0;
}

/* Sends one frame; true if the driver took it. */
static inline bool weft__tx_one(struct weft_path *path, enum weft_class class_, const struct weft_tx_frame *frame,
				unsigned int flags, int *why)
{
	return path->port->tx(path, class_, frame, 1, flags, why) == 1;
}

/* The same for a lane's message, which also goes into its replay buffer if it has one. */
bool weft__lane_tx(struct weft__tx_lane *lane, const struct weft_tx_frame *frame, unsigned int flags, int *why);
/* Writes a message's header, and returns its length. */
uint32_t weft__head_make(unsigned char head[24], bool has_header, uint64_t tag, uint64_t immediate);
/* Sends part of a buffer on a lane if credit and driver allow: 0, -WEFT_EAGAIN. Cookie: an op or NULL. */
int weft__send_buf(struct weft_sender *sender, struct weft__tx_lane *lane, enum weft__kind kind, unsigned int flags,
		   const unsigned char *head, uint32_t head_len_bytes, struct weft_buf *buf, size_t offset_bytes,
		   size_t len_bytes, struct weft_op *op, unsigned int tx_flags);
/* The same for small data: one frame, no memory. */
int weft__send_inline(struct weft_sender *sender, struct weft__tx_lane *lane, unsigned int meta_flags,
		      const unsigned char *head, uint32_t head_len_bytes, const void *data, size_t len_bytes,
		      unsigned int tx_flags);
/* The error of a send with WEFT_ZERO_COPY that would copy. */
int weft__would_copy(const struct weft_sender *sender, size_t len_bytes);
/* The error of a send on a sender that is not ready. */
int weft__sender_refuse(struct weft_sender *sender);

/* Puts back what weft_last_error returned before a step that found no room, in a call that succeeds. */
static inline void weft__error_restore(const char *before)
{
	(void)weft_set_error_static(0, before);
}

/* Completes options of another size in *full, and returns that; NULL with the last error set. */
const struct weft_send_opts *weft__send_opts_widen(const struct weft_send_opts *how, struct weft_send_opts *full);
/* The error for a message that is too long. */
int weft__too_long(const struct weft_sender *sender, size_t len_bytes);
/* Why the sender does not take a message of this length on the lane now; 0: it does. */
int weft__lane_refuses(struct weft_sender *sender, const struct weft__tx_lane *lane, size_t len_bytes);

/* Counts sent messages against the lane's credit; len_bytes is their total. */
static inline void weft__lane_count_sent(struct weft__tx_lane *lane, unsigned int count, size_t len_bytes)
{
	struct weft_node_stats *stats = &lane->link->context->stats;
	struct weft__channel_metrics *channel = lane->sender->endpoint->metrics;
	struct weft__link_metrics *link = lane->link->metrics;

	WEFT_DASSERT(weft__lane_has_credit(lane, len_bytes) && lane->limit_sequence - lane->next_sequence >= count);
	lane->next_sequence += count;
	lane->sent_bytes += len_bytes;
	stats->sent_messages += count;
	stats->sent_bytes += len_bytes;
	channel->sent_messages += count;
	channel->sent_bytes += len_bytes;
	link->sent_messages += count;
	link->sent_bytes += len_bytes;
}

/* Whether the sender takes a message of this length on the lane now: 0, or why not. */
static inline int weft__check_lane(struct weft_sender *sender, const struct weft__tx_lane *lane, size_t len_bytes)
{
	WEFT_DASSERT(weft__sender_cache_is_valid(sender));
	if (WEFT_LIKELY(sender->status >= 0 && len_bytes <= sender->max_message_bytes && !lane->staged_count &&
			weft__lane_has_credit(lane, len_bytes) && !sender->context->closing))
		return 0;
	return weft__lane_refuses(sender, lane, len_bytes);
}

/* ---- latest.c ---- */

/* There is no room: drops the message, or keeps it as the latest, in a copy or, with loan, as it is. 0, -WEFT_EAGAIN. */
int weft__send_unreliable(struct weft_sender *sender, struct weft__tx_lane *lane, const void *data, size_t len_bytes,
			  struct weft_buf *loan, const struct weft_send_opts *how, const char *error_before);

/* ---- staged.c ---- */

/* weft__op_finish for a staged operation. */
void weft__staged_finish(struct weft_op *op, int status);

#endif
