/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Answers: how they go out. Those that have to wait are in reply_queue.c.
 */
#include "channel/reply.h"

#include "channel/channels.h"
#include "channel/loan.h"
#include "channel/receive.h"
#include "channel/send.h"
#include "channel/traced.h"
#include "trace/error_chain.h"

#include <string.h>
#include <sys/param.h>

#define REPLIES_HELD_MAX 15u
#define ASSURED_SHARE 256u /* of memory_max_bytes: what a link may always have in flight */

/* Whether what is handled next is another request over the same path. */
static bool another_request_is_here(const struct weft__context *context, const struct weft_path *path)
{
	const struct weft__rx_burst *burst = &weft__channels(context)->burst;

	return burst->is_serving && burst->at + 1 != burst->end && burst->at[1].path == path &&
	       weft__meta_kind(burst->at[1].meta) == WEFT__REQUEST;
}

/* An answer that is not urgent waits for the next, if that is certain to come at once: what goes out together takes fewer
 * lines and trips. */
static unsigned int tx_flags(const struct weft__reply_to *to)
{
	struct weft__context *context = to->link->context;
	struct weft__reply_batch *replies = &weft__channels(context)->replies;

	if (to->class_ == WEFT_CLASS_EXPRESS || replies->batch_count == REPLIES_HELD_MAX ||
	    !(another_request_is_here(context, to->link->path) || replies->is_next_queued)) {
		replies->batch_count = 0;
		return 0;
	}
	replies->batch_count++;
	replies->is_flush_due = true;
	return WEFT_TX_MORE;
}

static inline __attribute__((always_inline)) bool tx_small(const struct weft__reply_to *to, bool is_error,
							   const void *data, size_t len_bytes)
{
	uint64_t request_id = to->request_id; /* so that *to can stay in registers */
	struct weft_tx_frame frame = {
		.meta = weft__meta(WEFT__REPLY, is_error ? WEFT__IS_ERROR : 0, to->lane, 0),
		.head = &request_id,
		.head_len_bytes = sizeof request_id,
		.data = data,
		.data_len_bytes = (uint32_t)len_bytes,
	};

	return weft__tx_one(to->link->path, (enum weft_class)to->class_, &frame, tx_flags(to), NULL);
}

static bool tx_lent(const struct weft__reply_to *to, bool is_error, struct weft_buf *buf, size_t len_bytes)
{
	unsigned int flags = weft__short_flag(to->link->context) | (is_error ? WEFT__IS_ERROR : 0);
	struct weft_tx_frame frame = {
		.meta = weft__meta(WEFT__REPLY, flags, to->lane, 0),
		.head = &to->request_id,
		.head_len_bytes = sizeof to->request_id,
		.loan = buf,
		.loan_len_bytes = len_bytes,
	};
	int why = -WEFT_EAGAIN;

	if (weft__tx_one(to->link->path, (enum weft_class)to->class_, &frame, 0, &why))
		return true;
	if (why == -WEFT_ENXIO)
		to->link->path->port->driver->share(to->link->path, buf->segment_id);
	return false;
}

/* The second half of the pool is for requesters that acknowledge their replies. A buffer can be much larger than its reply. */
static bool has_had_its_share(const struct weft__link *link, const struct weft_buf *buf, size_t len_bytes)
{
	const struct weft_driver *driver = link->path->port->driver;
	size_t assured_bytes = link->context->node->opts.memory_max_bytes / ASSURED_SHARE;

	return driver->unacked_bytes && buf->pool && weft__pool_is_half_used(link->context) &&
	       driver->unacked_bytes(link->path) > len_bytes * MAX(1, assured_bytes / buf->capacity_bytes);
}

bool weft__reply_tx(const struct weft__reply_to *to, bool is_error, const void *data, struct weft_buf *buf,
		    size_t len_bytes)
{
	if (weft__reply_is_small(to->link, len_bytes))
		return tx_small(to, is_error, buf ? buf->data : data, len_bytes);
	return buf && !has_had_its_share(to->link, buf, len_bytes) && !weft__reply_awaits_reader(to->link, buf) &&
	       tx_lent(to, is_error, buf, len_bytes);
}

int weft__reply_copy(const struct weft__reply_to *to, bool is_error, const void *data, size_t len_bytes)
{
	if (weft__reply_is_small(to->link, len_bytes) && !weft__replies_wait(to) &&
	    tx_small(to, is_error, data, len_bytes))
		return 0;
	return weft__reply_send(to, is_error, data, NULL, len_bytes);
}

int weft__reply_error_info(const struct weft__reply_to *to, const struct weft_error_info *error)
{
	int32_t code = error->code;
	char bytes[sizeof code + WEFT_ERROR_CHAIN_BYTES];
	int len_bytes = weft__error_encode(error, bytes + sizeof code);

	if (len_bytes < 0)
		return len_bytes;
	memcpy(bytes, &code, sizeof code);
	return weft__reply_copy(to, true, bytes, sizeof code + (to->link->peer_reads_trace ? (size_t)len_bytes : 0));
}

/* ---- the application's side ---- */

static inline bool may_answer(const struct weft_rx *rx)
{
	return rx->is_request && !(rx->reserved[WEFT__RX_STATE] & WEFT__RX_ANSWERED);
}

static inline struct weft__reply_to destination_of(const struct weft_rx *rx)
{
	const struct weft__rx_lane *lane = (struct weft__rx_lane *)(uintptr_t)rx->reserved[WEFT__RX_LANE];

	return (struct weft__reply_to){(struct weft__link *)(uintptr_t)rx->reserved[WEFT__RX_LINK],
				       rx->reserved[WEFT__RX_REQUEST_ID], lane->id,
				       weft__class_of((enum weft_priority)lane->terms.priority), WEFT_NEVER};
}

int weft__reply_to(struct weft_rx *rx, struct weft__reply_to *to)
{
	struct weft__link *link = (struct weft__link *)(uintptr_t)rx->reserved[WEFT__RX_LINK];

	WEFT__ASSERT_OWNER(weft__context_of(rx->worker));
	if (!may_answer(rx))
		return weft_set_error(WEFT_EINVAL, "this message is not a request, or was answered already");
	rx->reserved[WEFT__RX_STATE] |= WEFT__RX_ANSWERED;
	if (!link || link->state != WEFT__LINK_UP) /* after a broken path, the requester no longer waits either */
		return weft_set_error(WEFT_EPEERRESET, "\"%s\", which asked, is gone", rx->peer);
	*to = destination_of(rx);
	to->deadline_ns = weft_rx_deadline(rx);
	if (rx->reserved[WEFT__RX_STATE] & WEFT__RX_FAILED)
		weft__reply_retract(to);
	return 0;
}

int weft__answered(struct weft_rx *rx, int rc)
{
	struct weft__reply_to to;

	if (rc >= 0)
		return rc;
	to = destination_of(rx);
	if (weft__reply_fail(&to, rc))
		rx->reserved[WEFT__RX_STATE] = (rx->reserved[WEFT__RX_STATE] & ~(uint64_t)WEFT__RX_ANSWERED) |
					       WEFT__RX_FAILED;
	return rc;
}

static __attribute__((noinline)) int reply_any(struct weft_rx *rx, const void *data, size_t len_bytes)
{
	struct weft__reply_to to = {0};
	int rc = weft__reply_to(rx, &to);

	return rc < 0 ? rc : weft__answered(rx, weft__reply_copy(&to, false, data, len_bytes));
}

int weft_reply(struct weft_rx *rx, const void *data, size_t len_bytes)
{
	struct weft__link *link = (struct weft__link *)(uintptr_t)rx->reserved[WEFT__RX_LINK];
	struct weft__reply_to to;

	WEFT__ASSERT_OWNER(weft__context_of(rx->worker));
	if (WEFT_UNLIKELY(!may_answer(rx) || !link || !link->path || link->users.reply_count ||
			  !weft__reply_is_small(link, len_bytes)))
		return reply_any(rx, data, len_bytes);
	to = destination_of(rx);
	if (WEFT_UNLIKELY(!tx_small(&to, false, data, len_bytes)))
		return reply_any(rx, data, len_bytes);
	rx->reserved[WEFT__RX_STATE] |= WEFT__RX_ANSWERED;
	return 0;
}

int weft_reply_error(struct weft_rx *rx, int status)
{
	int32_t code = status;
	struct weft__reply_to to = {0};
	int rc = weft__reply_to(rx, &to);

	if (rc == 0 && (rc = weft__answered(rx, weft__reply_copy(&to, true, &code, sizeof code))) == 0)
		weft__serve_failed(to.link->context, status, NULL);
	return rc;
}

int weft_reply_error_info(struct weft_rx *rx, const struct weft_error_info *error)
{
	struct weft__reply_to to = {0};
	int rc = weft__reply_to(rx, &to);

	if (rc == 0 && (rc = weft__answered(rx, weft__reply_error_info(&to, error))) == 0)
		weft__serve_failed(to.link->context, error->code, error->message);
	return rc;
}

int weft_reply_loan(struct weft_rx *rx, struct weft_loan *loan)
{
	struct weft__reply_to to = {0};
	struct weft_buf *buf;
	int rc = weft__reply_to(rx, &to);

	if (rc < 0)
		return rc;
	buf = weft__loan_lendable(loan, to.link->path);
	rc = buf ? weft__reply_send(&to, false, NULL, buf, loan->len_bytes)
		 : weft__reply_copy(&to, false, loan->data, loan->len_bytes);
	if (rc == 0)
		weft_loan_release(loan);
	return weft__answered(rx, rc);
}
