/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Handing over loans.
 */
#include "channel/loan.h"
#include "channel/send.h"
#include "context/op.h"
#include "link/upcalls.h"

#include <string.h>

/* For memory that the path cannot lend, and for a loan of no bytes, which has nothing to lend. */
static int send_as_copy(struct weft_sender *sender, struct weft_loan *loan, const struct weft_send_opts *how)
{
	struct weft_send_opts plain = *how;
	int rc;

	if (!loan->len_bytes)
		plain.flags &= ~(unsigned int)WEFT_ZERO_COPY;
	rc = weft_send_with(sender, loan->data, loan->len_bytes, &plain);

	if (rc != -WEFT_EAGAIN)
		weft_loan_release(loan);
	return rc;
}

static int lend(struct weft_sender *sender, struct weft__tx_lane *lane, struct weft_buf *buf, size_t len_bytes,
		const struct weft_send_opts *how)
{
	struct weft__context *context = sender->context;
	unsigned int flags = (how->has_header ? WEFT__HAS_HEADER : 0) |
			     (how->completion == WEFT_DELIVERED ? WEFT__ACK_NOW : 0);
	unsigned char head[WEFT__HEAD_MAX];
	uint32_t head_len = weft__head_make(head, how->has_header, how->tag, how->immediate);
	uint32_t sequence = lane->next_sequence;
	struct weft_op *op = NULL;
	int rc;

	if (how->completion != WEFT_ACCEPTED) {
		op = weft__op_get(context, how->completion == WEFT_SENT ? WEFT__OP_LENT : WEFT__OP_UNACKED);
		if (!op)
			return weft__sender_again(sender, true);
		op->done = how->done;
		op->user = how->user;
		op->lane = lane;
	}
	rc = weft__send_buf(sender, lane, WEFT__DATA, flags, head, head_len, buf, 0, len_bytes,
			    op && op->kind == WEFT__OP_LENT ? op : NULL, how->flags & WEFT_MORE ? WEFT_TX_MORE : 0);
	if (rc < 0) {
		if (op)
			weft__op_put(op);
		return rc;
	}
	if (!op)
		return 0;
	if (how->op)
		*how->op = op;
	if (op->kind == WEFT__OP_LENT) {
		context->ops.lent_count++;
	} else {
		op->as.unacked.sequence = sequence;
		weft_list_push_back(&lane->unacked, &op->link);
	}
	return 0;
}

/* Sends the loan's bytes by a buffer that the path can lend. */
static inline int send_by(struct weft_sender *sender, struct weft_loan *loan, struct weft_buf *buf,
			  const struct weft_send_opts *how)
{
	struct weft__tx_lane *lane = &sender->lanes[how->partition_key % sender->lane_count];
	const char *before = sender->delivery != WEFT_RELIABLE ? weft_last_error() : NULL;
	int rc = weft__check_lane(sender, lane, loan->len_bytes);

	if (rc == 0)
		rc = lend(sender, lane, buf, loan->len_bytes, how);
	if (rc == 0)
		weft__latest_drop(lane, -WEFT_ECANCELED);
	else if (rc == -WEFT_EAGAIN && sender->delivery != WEFT_RELIABLE)
		rc = weft__send_unreliable(sender, lane, NULL, loan->len_bytes, buf, how, before);
	if (rc != -WEFT_EAGAIN)
		weft_loan_release(loan);
	return rc;
}

/* A loan that is borrowed, empty, a slice, or the application's memory. */
static __attribute__((noinline)) int send_other(struct weft_sender *sender, struct weft_loan *loan,
						const struct weft_send_opts *how)
{
	struct weft_buf *buf;
	int rc;

	if (!sender->path && loan->len_bytes && how->flags & WEFT_ZERO_COPY) { /* the path to come will decide */
		rc = weft__sender_refuse(sender);
		if (rc != -WEFT_EAGAIN)
			weft_loan_release(loan);
		return rc;
	}
	buf = sender->path ? weft__loan_lendable(loan, sender->path) : NULL;
	if (!buf && how->flags & WEFT_ZERO_COPY && !sender->context->ops.free_count)
		return weft__sender_again(sender, true);
	if (!buf)
		return send_as_copy(sender, loan, how);
	rc = send_by(sender, loan, buf, how);
	weft__loan_unlend(buf);
	return rc;
}

int weft_send_loan(struct weft_sender *sender, struct weft_loan *loan, const struct weft_send_opts *how)
{
	static const struct weft_send_opts plain = WEFT_SEND_OPTS_INIT;
	struct weft_send_opts full;

	WEFT__ASSERT_OWNER(sender->context);
	if (!how)
		how = &plain;
	if (WEFT_UNLIKELY(how->size != sizeof *how) && !(how = weft__send_opts_widen(how, &full))) {
		weft_loan_release(loan);
		return -WEFT_EINVAL;
	}
	if (WEFT_UNLIKELY(!loan->buf || !loan->len_bytes || !loan->buf->pool))
		return send_other(sender, loan, how);
	return send_by(sender, loan, loan->buf, how);
}
