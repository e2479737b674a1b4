/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Requests whose bytes are lent instead of copied.
 */
#include "channel/loan.h"
#include "channel/request.h"
#include "channel/send.h"
#include "channel/traced.h"

static int lend(struct weft_sender *sender, struct weft_buf *buf, size_t len_bytes, uint64_t deadline_ns,
		weft_reply_fn *on_reply, void *user, struct weft_op **out)
{
	bool is_tracing = weft__trace_is_on();
	unsigned int meta_flags = 0;
	struct weft_span span;
	struct weft_op *op;
	int rc;

	if (sender->requests_out == sender->endpoint->channel->opts.request_window)
		return weft__sender_again(sender, false);
	if (is_tracing)
		meta_flags = weft__request_span_begin(sender, &span);
	if (meta_flags & WEFT__TRACED && !weft__trace_send(sender, &span.context))
		return weft__sender_again(sender, true);
	op = weft__request_new(sender, deadline_ns, on_reply, user);
	if (!op)
		return weft__sender_again(sender, true);
	rc = weft__request_lend(op, buf, len_bytes, meta_flags);
	if (rc < 0)
		return rc;
	if (is_tracing)
		weft__request_span_attach(op, &span);
	if (out)
		*out = op;
	return 0;
}

int weft_request_loan(struct weft_sender *sender, struct weft_loan *loan, uint64_t deadline_ns, weft_reply_fn *on_reply,
		      void *user, struct weft_op **op)
{
	struct weft_buf *buf;
	int rc;

	WEFT__ASSERT_OWNER(sender->context);
	if (!on_reply)
		return weft_set_error(WEFT_EINVAL, "a request needs on_reply");
	rc = weft__check_lane(sender, sender->lane0, loan->len_bytes);
	if (rc < 0)
		return rc;
	buf = weft__loan_lendable(loan, sender->path);
	if (buf) {
		rc = lend(sender, buf, loan->len_bytes, deadline_ns, on_reply, user, op);
		weft__loan_unlend(buf);
	} else {
		rc = weft_request(sender, loan->data, loan->len_bytes, deadline_ns, on_reply, user, op);
	}
	if (rc == 0)
		weft_loan_release(loan);
	return rc;
}
