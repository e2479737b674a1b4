/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Sending one message: small ones go straight into the ring, larger ones into a buffer that is lent.
 */
#include "channel/send.h"

#include "channel/endpoint.h"
#include "context/op.h"
#include "link/lend.h"
#include "link/replay.h"
#include "link/upcalls.h"

#include <string.h>
#include <weft/assert.h>
#include <weft/opts.h>
#include <weft_internal/prefetch.h>

/* Larger copies go out at once despite WEFT_MORE, so that the receiver reads one while the next is copied. */
#define BATCHED_COPY_MAX_BYTES 2048u

uint32_t weft__head_make(unsigned char head[24], bool has_header, uint64_t tag, uint64_t immediate)
{
	if (!has_header)
		return 0;
	memcpy(head, &tag, 8);
	memcpy(head + 8, &immediate, 8);
	return WEFT__HEADER_BYTES;
}

bool weft__lane_tx(struct weft__tx_lane *lane, const struct weft_tx_frame *frame, unsigned int flags, int *why)
{
	struct weft_sender *sender = lane->sender;

	if (lane->replay && !weft__replay_reserve(lane, frame))
		return false;
	if (!weft__tx_one(sender->path, (enum weft_class)sender->class_, frame, flags, why))
		return false;
	if (lane->replay)
		weft__replay_add(lane, frame);
	return true;
}

/* Why the driver took nothing: a segment that is not shared yet is shared now; the rest passes by itself. */
static int refused(struct weft_sender *sender, int why, uint32_t segment_id)
{
	if (why == -WEFT_ENXIO)
		sender->path->port->driver->share(sender->path, segment_id);
	return weft__sender_again(sender, true);
}

static int send_buf(struct weft_sender *sender, struct weft__tx_lane *lane, enum weft__kind kind, unsigned int flags,
		    const unsigned char *head, uint32_t head_len_bytes, struct weft_buf *buf, size_t offset_bytes,
		    size_t len_bytes, struct weft_op *op, unsigned int tx_flags)
{
	struct weft_tx_frame frame = {
		.meta = weft__meta(kind, flags | weft__short_flag(sender->context), lane->id, lane->next_sequence),
		.head = head,
		.head_len_bytes = head_len_bytes,
		.loan = buf,
		.loan_offset_bytes = offset_bytes,
		.loan_len_bytes = len_bytes,
		.cookie = (uintptr_t)op,
	};
	int why = -WEFT_EAGAIN;

	if (op)
		op->as.lent.holders = 1;
	if (!weft__lane_tx(lane, &frame, tx_flags, &why))
		return refused(sender, why, buf->segment_id);
	weft__lane_count_sent(lane, 1, len_bytes);
	sender->context->stats.lent_messages++;
	sender->context->stats.lent_bytes += len_bytes;
	return 0;
}

int weft__send_buf(struct weft_sender *sender, struct weft__tx_lane *lane, enum weft__kind kind, unsigned int flags,
		   const unsigned char *head, uint32_t head_len_bytes, struct weft_buf *buf, size_t offset_bytes,
		   size_t len_bytes, struct weft_op *op, unsigned int tx_flags)
{
	int rc;

	if (weft__path_can_lend(sender->path, buf))
		return send_buf(sender, lane, kind, flags, head, head_len_bytes, buf, offset_bytes, len_bytes, op,
				tx_flags);
	/* A latest message, whose path has changed while it waited. */
	if (weft__lend_copy(sender->context, buf, offset_bytes, len_bytes, &buf) < 0)
		return weft__sender_again(sender, true);
	rc = send_buf(sender, lane, kind, flags, head, head_len_bytes, buf, 0, len_bytes, op, tx_flags);
	weft_buf_put(buf);
	return rc;
}

/* The message fits into slots: one frame, no memory. */
int weft__send_inline(struct weft_sender *sender, struct weft__tx_lane *lane, unsigned int meta_flags,
		      const unsigned char *head, uint32_t head_len_bytes, const void *data, size_t len_bytes,
		      unsigned int tx_flags)
{
	struct weft_tx_frame frame = {
		.meta = weft__meta(WEFT__DATA, meta_flags, lane->id, lane->next_sequence),
		.head = head,
		.head_len_bytes = head_len_bytes,
		.data = data,
		.data_len_bytes = (uint32_t)len_bytes,
	};

	if (!weft__lane_tx(lane, &frame, tx_flags, NULL))
		return weft__sender_again(sender, true);
	weft__lane_count_sent(lane, 1, len_bytes);
	return 0;
}

/* Whether nothing stands in the way of small data on the first lane. */
static inline bool is_quick(const struct weft_sender *sender, const struct weft__tx_lane *lane, size_t len_bytes)
{
	WEFT_DASSERT(weft__sender_cache_is_valid(sender));
	return WEFT_LIKELY(sender->quick && len_bytes <= sender->quick_max && !lane->staged_count &&
			   weft__lane_has_credit(lane, len_bytes));
}

static inline int send_quick(struct weft_sender *sender, struct weft__tx_lane *lane, const void *data, size_t len_bytes,
			     unsigned int tx_flags)
{
	struct weft_path *path = sender->path;

	if (WEFT_UNLIKELY(path->port->send(path, (enum weft_class)sender->class_,
					   weft__meta(WEFT__DATA, 0, lane->id, lane->next_sequence), data,
					   (uint32_t)len_bytes, tx_flags) < 0))
		return weft__sender_again(sender, true);
	weft__lane_count_sent(lane, 1, len_bytes);
	return 0;
}

/* One copy into a buffer of ours, which is then lent. */
static int send_copied(struct weft_sender *sender, struct weft__tx_lane *lane, unsigned int meta_flags,
		       const unsigned char *head, uint32_t head_len_bytes, const void *data, size_t len_bytes,
		       unsigned int tx_flags)
{
	struct weft__context *context = sender->context;
	struct weft_buf *buf;
	int rc = weft_pool_get(context->pool, len_bytes, &buf);

	if (rc == -WEFT_EAGAIN)
		rc = weft__context_grow(context, len_bytes);
	if (rc < 0)
		return rc == -WEFT_EAGAIN ? weft__sender_again(sender, true) : rc;
	/* The next copy of the burst would otherwise wait for the receiver's cache to give up each line. */
	if (tx_flags & WEFT_TX_MORE && len_bytes <= BATCHED_COPY_MAX_BYTES)
		weft__pool_prefetch_next(buf, len_bytes);
	memcpy(buf->data, data, len_bytes);
	rc = send_buf(sender, lane, WEFT__DATA, meta_flags, head, head_len_bytes, buf, 0, len_bytes, NULL,
		      len_bytes <= BATCHED_COPY_MAX_BYTES ? tx_flags : 0);
	weft_buf_put(buf); /* the borrower has a reference of its own */
	if (rc == 0) {
		context->stats.copied_messages++;
		context->stats.copied_bytes += len_bytes;
	}
	return rc;
}

int weft__sender_refuse(struct weft_sender *sender)
{
	if (sender->context->closing)
		return weft_set_error_static(WEFT_ECLOSED, "the worker is being closed, and accepts no more messages");
	if (sender->parked)
		weft__link_wake(sender->link);
	if (sender->status == -WEFT_EAGAIN)
		return weft__sender_again(sender, false);
	return weft_set_error(sender->status, "\"%s\" cannot be sent to any more: %s", sender->peer,
			      weft_error_text(sender->status));
}

const struct weft_send_opts *weft__send_opts_widen(const struct weft_send_opts *how, struct weft_send_opts *full)
{
	*full = (struct weft_send_opts)WEFT_SEND_OPTS_INIT;
	if (how->size >= sizeof how->size)
		return weft_opts_take(full, sizeof *full, how, "weft_send_opts") < 0 ? NULL : full;
	weft_set_error(WEFT_EINVAL, "send options of %zu bytes: begin with WEFT_SEND_OPTS_INIT", how->size);
	return NULL;
}

int weft__too_long(const struct weft_sender *sender, size_t len_bytes)
{
	const struct weft_channel *channel = sender->endpoint->channel;

	return weft_set_error(WEFT_EMSGSIZE, "%zu bytes to \"%s\", max_message_bytes of channel \"%s\" is %zu%s",
			      len_bytes, sender->peer, channel->name, (size_t)sender->max_message_bytes,
			      sender->max_message_bytes < channel->opts.max_message_bytes ? " there" : "");
}

/* Whether the lane takes a message now: 0, or why not. */
int weft__lane_refuses(struct weft_sender *sender, const struct weft__tx_lane *lane, size_t len_bytes)
{
	if (sender->status < 0 || sender->context->closing)
		return weft__sender_refuse(sender);
	if (len_bytes > sender->max_message_bytes)
		return weft__too_long(sender, len_bytes);
	if (lane->staged_count)
		return weft__sender_again(sender, true);
	if (!weft__lane_has_credit(lane, len_bytes))
		return weft__sender_again(sender, false);
	return 0;
}

static int send_any(struct weft_sender *sender, const void *data, size_t len_bytes, const struct weft_send_opts *how);

int weft_send(struct weft_sender *sender, const void *data, size_t len_bytes)
{
	struct weft__tx_lane *lane = sender->lane0;

	WEFT__ASSERT_OWNER(sender->context);
	if (is_quick(sender, lane, len_bytes))
		return send_quick(sender, lane, data, len_bytes, 0);
	return send_any(sender, data, len_bytes, NULL);
}

int weft_send_more(struct weft_sender *sender, const void *data, size_t len_bytes)
{
	static const struct weft_send_opts more = {.size = sizeof more, .flags = WEFT_MORE};
	struct weft__tx_lane *lane = sender->lane0;

	WEFT__ASSERT_OWNER(sender->context);
	if (is_quick(sender, lane, len_bytes))
		return send_quick(sender, lane, data, len_bytes, WEFT_TX_MORE);
	return send_any(sender, data, len_bytes, &more);
}

void weft_sender_flush(struct weft_sender *sender)
{
	WEFT__ASSERT_OWNER(sender->context);
	if (sender->path)
		sender->path->port->flush(sender->path->port);
}

/* A copy with everything: an op is made first, so that nothing is sent that cannot be reported on. */
static int send_reporting(struct weft_sender *sender, struct weft__tx_lane *lane, const void *data, size_t len_bytes,
			  const struct weft_send_opts *how)
{
	unsigned int meta_flags = how->has_header ? WEFT__HAS_HEADER : 0;
	unsigned int tx_flags = (how->flags & WEFT_MORE ? WEFT_TX_MORE : 0) |
				(how->flags & WEFT_NO_THROTTLE ? WEFT_TX_NO_THROTTLE : 0);
	struct weft_op *op = NULL;
	unsigned char head[WEFT__HEAD_MAX];
	uint32_t head_len = weft__head_make(head, how->has_header, how->tag, how->immediate);
	int rc;

	if (how->completion != WEFT_ACCEPTED) {
		op = weft__op_get(sender->context, WEFT__OP_UNACKED);
		if (!op)
			return weft__sender_again(sender, true);
		op->done = how->done;
		op->user = how->user;
		op->lane = lane;
		op->as.unacked.sequence = lane->next_sequence;
	}
	if (how->completion == WEFT_DELIVERED)
		meta_flags |= WEFT__ACK_NOW;
	if (head_len + len_bytes <= sender->inline_max)
		rc = weft__send_inline(sender, lane, meta_flags, head, head_len, data, len_bytes, tx_flags);
	else
		rc = send_copied(sender, lane, meta_flags, head, head_len, data, len_bytes, tx_flags);
	if (!op)
		return rc;
	if (rc < 0) {
		weft__op_put(op);
		return rc;
	}
	if (how->op)
		*how->op = op;
	if (how->completion == WEFT_DELIVERED)
		weft_list_push_back(&lane->unacked, &op->link);
	else
		weft__op_finish(op, 0); /* it was copied: the memory is free already */
	return 0;
}

int weft__would_copy(const struct weft_sender *sender, size_t len_bytes)
{
	return weft_set_error(WEFT_EDEGRADED,
			      "%zu bytes to \"%s\" would be copied, and WEFT_ZERO_COPY is set: fill a loan of "
			      "weft_loan_get in place, and send that",
			      len_bytes, sender->peer);
}

/* Not inlined: the quick sends end in it, and shall not save registers for it. */
static __attribute__((noinline)) int send_any(struct weft_sender *sender, const void *data, size_t len_bytes,
					      const struct weft_send_opts *how)
{
	static const struct weft_send_opts plain = WEFT_SEND_OPTS_INIT;
	struct weft_send_opts full;
	struct weft__tx_lane *lane;
	const char *before;
	int rc;

	if (!how)
		how = &plain;
	if (WEFT_UNLIKELY(how->size != sizeof *how) && !(how = weft__send_opts_widen(how, &full)))
		return -WEFT_EINVAL;
	lane = &sender->lanes[how->partition_key % sender->lane_count];
	if (how->flags & WEFT_ZERO_COPY)
		return weft__would_copy(sender, len_bytes);
	if (how->flags & WEFT_INJECT && sender->inline_max && len_bytes > weft_inject_max(sender))
		return weft_set_error(WEFT_EMSGSIZE, "%zu bytes to inject, the limit is %zu", len_bytes,
				      weft_inject_max(sender));
	before = sender->delivery != WEFT_RELIABLE ? weft_last_error() : NULL;
	rc = weft__check_lane(sender, lane, len_bytes);
	if (rc == 0)
		rc = send_reporting(sender, lane, data, len_bytes, how);
	if (rc == -WEFT_EAGAIN && sender->delivery != WEFT_RELIABLE)
		return weft__send_unreliable(sender, lane, data, len_bytes, NULL, how, before);
	if (rc == 0)
		weft__latest_drop(lane, -WEFT_ECANCELED); /* an older one is not to come after it */
	return rc;
}

_Static_assert(offsetof(struct weft_send_opts, immediate) - offsetof(struct weft_send_opts, tag) == sizeof(uint64_t),
	       "the options hold the header as it is sent");

int weft_send_with(struct weft_sender *sender, const void *data, size_t len_bytes, const struct weft_send_opts *how)
{
	struct weft__tx_lane *lane = sender->lane0;
	struct weft_tx_frame frame;

	WEFT__ASSERT_OWNER(sender->context);
	if (!how || how->size != sizeof *how || !how->has_header || how->flags & ~(unsigned int)WEFT_MORE ||
	    how->partition_key || how->completion != WEFT_ACCEPTED || !is_quick(sender, lane, len_bytes) ||
	    len_bytes + WEFT__HEADER_BYTES > sender->inline_max)
		return send_any(sender, data, len_bytes, how);
	frame = (struct weft_tx_frame){.meta = weft__meta(WEFT__DATA, WEFT__HAS_HEADER, lane->id, lane->next_sequence),
				       .head = &how->tag,
				       .head_len_bytes = WEFT__HEADER_BYTES,
				       .data = data,
				       .data_len_bytes = (uint32_t)len_bytes};
	if (WEFT_UNLIKELY(!weft__tx_one(sender->path, (enum weft_class)sender->class_, &frame,
					how->flags & WEFT_MORE ? WEFT_TX_MORE : 0, NULL)))
		return weft__sender_again(sender, true);
	weft__lane_count_sent(lane, 1, len_bytes);
	return 0;
}

size_t weft_inject_max(const struct weft_sender *sender)
{
	WEFT__ASSERT_OWNER(sender->context);
	return sender->inline_max ? sender->inline_max - WEFT__HEADER_BYTES : 0;
}
