/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The requester's side: a table of requests in flight for each sender. A request's id is its slot and a generation
 * that its context uses again only 2^32 requests later, so that a late reply finds nobody.
 */
#include "channel/request.h"

#include "channel/channels.h"
#include "channel/deadline.h"
#include "channel/endpoint.h"
#include "channel/link_overload.h"
#include "channel/receive.h"
#include "channel/send.h"
#include "channel/traced.h"
#include "context/op.h"
#include "link/flush.h"
#include "link/upcalls.h"
#include "path/limits.h"
#include "trace/error_chain.h"

#include <stdlib.h>
#include <string.h>
#include <sys/param.h>
#include <weft/assert.h>
#include <weft/capacity.h>

#define NO_SLOT UINT32_MAX

/* So that sending a request need not compare deadlines. */
static inline void sweep_soon(struct weft__context *context)
{
	struct weft__request_set *requests = &weft__channels(context)->requests;

	if (requests->is_sweep_soon)
		return;
	requests->is_sweep_soon = true;
	weft_timer_set(context->worker, &requests->sweep, weft_worker_now(context->worker) + WEFT__SWEEP_NS);
}

static int make_table(struct weft_sender *sender)
{
	uint32_t window = sender->endpoint->channel->opts.request_window;

	sender->requests = calloc(window, sizeof *sender->requests);
	if (!sender->requests)
		return weft_set_error(WEFT_ENOMEM, "no memory for %u requests in flight", window);
	for (uint32_t i = 0; i < window; i++)
		sender->requests[i].next_free = i + 1 < window ? i + 1 : NO_SLOT;
	sender->request_free = 0;
	return 0;
}

/* A slot and an operation for a request, or NULL when the window or the table of operations is used up. */
static inline __attribute__((always_inline)) struct weft_op *take_slot(struct weft_sender *sender)
{
	struct weft__request_set *requests = &weft__channels(sender->context)->requests;
	uint32_t index = sender->request_free, generation;
	struct weft__request_slot *slot;
	struct weft_op *op;

	if (index == NO_SLOT || !(op = weft__op_get(sender->context, WEFT__OP_REQUEST)))
		return NULL;
	slot = &sender->requests[index];
	generation = ++requests->generation;
	sender->request_free = slot->next_free;
	slot->op = op;
	slot->generation = generation;
	op->as.request.sender = sender;
	op->as.request.slot = index;
	op->as.request.generation = generation;
	if (!sender->requests_out++)
		weft_list_push_back(&requests->senders, &sender->in_requesters);
	if (WEFT_UNLIKELY(sender->reply_bytes > WEFT__UNSCHEDULED_BYTES))
		weft_sender_expect_reply(sender, sender->reply_bytes);
	return op;
}

/* The request no longer waits: a reply that still comes finds nobody. */
static void free_slot(struct weft_op *op)
{
	struct weft_sender *sender = op->as.request.sender;
	uint32_t index = op->as.request.slot;
	struct weft__request_slot *slot = &sender->requests[index];

	slot->next_free = sender->request_free;
	sender->request_free = index;
	slot->op = NULL;
	if (!--sender->requests_out)
		weft_list_remove(&sender->in_requesters);
}

static void end_request(struct weft_op *op)
{
	op->as.request.on_reply(NULL, op->status, op->user);
}

void weft__request_finish(struct weft_op *op, int status)
{
	struct weft__transfer_time *transfer = op->as.request.sender->request_time;

	if (transfer && status == -WEFT_ETIMEDOUT && op->as.request.deadline_ns != WEFT_NEVER &&
	    op->as.request.is_admitted)
		transfer->missed_ns = weft_worker_now(op->context->worker);
	free_slot(op);
	weft__op_finish(op, status);
	if (op->as.request.sender->wants_writable)
		weft__sender_event(op->as.request.sender, WEFT_SENDER_WRITABLE, 0);
}

/* The same for one that is kept until the peer has it. */
static __attribute__((noinline)) int send_kept(struct weft_sender *sender, struct weft__tx_lane *lane,
					       const uint64_t *head, uint32_t head_bytes, const void *data,
					       size_t len_bytes, unsigned int tx_flags, unsigned int meta_flags)
{
	struct weft_tx_frame frame = {
		.meta = weft__meta(WEFT__REQUEST, meta_flags, lane->id, lane->next_sequence),
		.head = head,
		.head_len_bytes = head_bytes,
		.data = data,
		.data_len_bytes = (uint32_t)len_bytes,
	};

	if (!weft__lane_tx(lane, &frame, tx_flags, NULL))
		return weft__sender_again(sender, true);
	weft__lane_count_sent(lane, 1, len_bytes);
	return 0;
}

static inline uint64_t id_of(const struct weft_op *op)
{
	return (uint64_t)op->as.request.generation << 32 | op->as.request.slot;
}

static inline __attribute__((always_inline)) int send_request(struct weft_sender *sender, struct weft_op *op,
							      const uint64_t *head, uint32_t head_bytes,
							      const void *data, size_t len_bytes, unsigned int tx_flags,
							      unsigned int meta_flags)
{
	struct weft__context *context = sender->context;
	struct weft__tx_lane *lane = sender->lane0;
	struct weft_buf *buf;
	int rc;

	WEFT_DASSERT(weft__lane_has_credit(lane, len_bytes));
	if (head_bytes + len_bytes <= sender->straight_max) {
		struct weft_tx_frame frame = {
			.meta = weft__meta(WEFT__REQUEST, meta_flags, lane->id, lane->next_sequence),
			.head = head,
			.head_len_bytes = head_bytes,
			.data = data,
			.data_len_bytes = (uint32_t)len_bytes,
		};

		if (!weft__tx_one(sender->path, (enum weft_class)sender->class_, &frame, tx_flags, NULL))
			return weft__sender_again(sender, true);
		weft__lane_count_sent(lane, 1, len_bytes);
		return 0;
	}
	op->as.request.sequence = lane->next_sequence;
	if (head_bytes + len_bytes <= sender->inline_max)
		return send_kept(sender, lane, head, head_bytes, data, len_bytes, tx_flags, meta_flags);
	rc = weft_pool_get(context->pool, len_bytes, &buf);
	if (rc == -WEFT_EAGAIN)
		rc = weft__context_grow(context, len_bytes);
	if (rc < 0)
		return rc == -WEFT_EAGAIN ? weft__sender_again(sender, true) : rc;
	memcpy(buf->data, data, len_bytes);
	rc = weft__send_buf(sender, lane, WEFT__REQUEST, meta_flags, (const unsigned char *)head, head_bytes, buf, 0,
			    len_bytes, NULL, 0);
	weft_buf_put(buf);
	return rc;
}

static void leave_unsent(struct weft_sender *sender, struct weft_op *op)
{
	op->as.request.sequence = sender->lane0->next_sequence + INT32_MAX / 2; /* no failover finds it delivered */
	op->as.request.is_admitted = false;
	sweep_soon(sender->context);
}

/* A request with a deadline, or in a buffer to lend. Its header tells the server the deadline, if that can read it. */
static inline __attribute__((always_inline)) int send_with_header(struct weft_sender *sender, struct weft_op *op,
								  const void *data, struct weft_buf *buf,
								  size_t len_bytes, unsigned int tx_flags,
								  unsigned int meta_flags)
{
	uint64_t head[] = {0, 0, id_of(op)}; /* the timeout, our clock, the id */
	unsigned int skipped = 2;
	uint32_t head_bytes;
	int rc;

	if (op->as.request.deadline_ns != WEFT_NEVER && weft__deadline_is_sent(sender)) {
		head[1] = weft_clock_now(weft_worker_clock(sender->context->worker));
		head[0] = op->as.request.deadline_ns - MIN(op->as.request.deadline_ns, head[1]);
		if (weft__path_may_queue(sender->path) &&
		    weft__link_sheds_request(sender, len_bytes, head[1], head[0])) {
			leave_unsent(sender, op);
			return 0;
		}
		meta_flags |= WEFT__HAS_HEADER | WEFT__TIMED | (sender->resets_clock ? WEFT__RESETS_CLOCK : 0);
		skipped = 0;
	}
	head_bytes = (uint32_t)(sizeof head - skipped * sizeof *head);
	if (buf) {
		op->as.request.sequence = sender->lane0->next_sequence;
		rc = weft__send_buf(sender, sender->lane0, WEFT__REQUEST, meta_flags,
				    (const unsigned char *)(head + skipped), head_bytes, buf, 0, len_bytes, NULL, 0);
	} else {
		rc = send_request(sender, op, head + skipped, head_bytes, data, len_bytes, tx_flags, meta_flags);
	}
	if (rc == 0) {
		op->as.request.is_admitted = true;
		sender->resets_clock = false;
		sweep_soon(sender->context);
	}
	return rc;
}

static __attribute__((noinline)) int send_timed(struct weft_sender *sender, struct weft_op *op, const void *data,
						size_t len_bytes, unsigned int tx_flags, unsigned int meta_flags)
{
	return send_with_header(sender, op, data, NULL, len_bytes, tx_flags, meta_flags);
}

static inline __attribute__((always_inline)) int request(struct weft_sender *sender, const void *data, size_t len_bytes,
							 uint64_t deadline_ns, weft_reply_fn *on_reply, void *user,
							 struct weft_op **out, unsigned int tx_flags,
							 unsigned int meta_flags)
{
	struct weft__tx_lane *lane = sender->lane0;
	struct weft_op *op;
	int rc;

	if (!on_reply)
		return weft_set_error(WEFT_EINVAL, "a request needs on_reply");
	if (!sender->requests && (rc = make_table(sender)) < 0)
		return rc;
	rc = weft__check_lane(sender, lane, len_bytes);
	if (rc < 0)
		return rc;
	op = take_slot(sender);
	if (!op) /* with room in its window, it waits for others, who will not tell it */
		return weft__sender_again(sender, sender->request_free != NO_SLOT);
	op->end = end_request;
	op->user = user;
	op->as.request.on_reply = on_reply;
	op->as.request.deadline_ns = deadline_ns;
	if (deadline_ns == WEFT_NEVER)
		rc = send_request(sender, op, &(uint64_t){id_of(op)}, WEFT__REQUEST_ID_BYTES, data, len_bytes, tx_flags,
				  meta_flags);
	else
		rc = send_timed(sender, op, data, len_bytes, tx_flags, meta_flags);
	if (rc < 0) {
		free_slot(op);
		weft__op_put(op);
		return rc;
	}
	if (out)
		*out = op;
	return 0;
}

int weft__request_flagged(struct weft_sender *sender, const void *data, size_t len_bytes, uint64_t deadline_ns,
			  weft_reply_fn *on_reply, void *user, struct weft_op **out, unsigned int tx_flags,
			  unsigned int meta_flags)
{
	return request(sender, data, len_bytes, deadline_ns, on_reply, user, out, tx_flags, meta_flags);
}

struct weft_op *weft__request_new(struct weft_sender *sender, uint64_t deadline_ns, weft_reply_fn *on_reply, void *user)
{
	struct weft_op *op = sender->requests || make_table(sender) == 0 ? take_slot(sender) : NULL;

	if (!op)
		return NULL;
	op->end = end_request;
	op->user = user;
	op->as.request.on_reply = on_reply;
	op->as.request.deadline_ns = deadline_ns;
	leave_unsent(sender, op);
	return op;
}

int weft__request_send(struct weft_op *op, const void *data, size_t len_bytes, unsigned int meta_flags)
{
	return send_timed(op->as.request.sender, op, data, len_bytes, 0, meta_flags);
}

int weft__request_lend(struct weft_op *op, struct weft_buf *buf, size_t len_bytes, unsigned int meta_flags)
{
	int rc = send_with_header(op->as.request.sender, op, buf->data, buf, len_bytes, 0, meta_flags);

	if (rc < 0) {
		free_slot(op);
		weft__op_put(op);
	}
	return rc;
}

int weft_request(struct weft_sender *sender, const void *data, size_t len_bytes, uint64_t deadline_ns,
		 weft_reply_fn *on_reply, void *user, struct weft_op **out)
{
	bool is_tracing = weft__trace_is_on();

	WEFT__ASSERT_OWNER(sender->context);
	if (is_tracing && !weft__trace_skip())
		return weft__request_traced(sender, data, len_bytes, deadline_ns, on_reply, user, out, 0);
	return request(sender, data, len_bytes, deadline_ns, on_reply, user, out, 0, is_tracing * WEFT__UNSAMPLED);
}

int weft_request_more(struct weft_sender *sender, const void *data, size_t len_bytes, uint64_t deadline_ns,
		      weft_reply_fn *on_reply, void *user, struct weft_op **out)
{
	bool is_tracing = weft__trace_is_on();

	WEFT__ASSERT_OWNER(sender->context);
	if (is_tracing && !weft__trace_skip())
		return weft__request_traced(sender, data, len_bytes, deadline_ns, on_reply, user, out, WEFT_TX_MORE);
	return request(sender, data, len_bytes, deadline_ns, on_reply, user, out, WEFT_TX_MORE,
		       is_tracing * WEFT__UNSAMPLED);
}

/* ---- how requests end ---- */

/* The operation that a reply answers, or NULL if it does not wait any more. */
static struct weft_op *waiting(struct weft__link *link, const struct weft_rx_frame *frame, uint64_t id)
{
	uint16_t lane_id = weft__meta_lane(frame->meta);
	struct weft__tx_lane *lane = weft__tx_lane_at(link, lane_id);
	struct weft_sender *sender = lane ? lane->sender : NULL;
	uint32_t slot = (uint32_t)id;

	if (!sender || !sender->requests || slot >= sender->endpoint->channel->opts.request_window ||
	    !sender->requests[slot].op || sender->requests[slot].generation != (uint32_t)(id >> 32))
		return NULL;
	return sender->requests[slot].op;
}

static inline __attribute__((always_inline)) void answer(struct weft__link *link, struct weft_op *op,
							 const struct weft_rx_frame *frame, const char *data,
							 size_t len_bytes)
{
	weft_reply_fn *on_reply = op->as.request.on_reply;
	struct weft_sender *sender = op->as.request.sender;
	struct weft_path *lender = frame->loan_data ? frame->path : NULL; /* a callback that polls overwrites frame */
	uint32_t loan_id = frame->loan_id;
	void *user = op->user;
	struct weft_rx rx;

	/* Field by field: to clear all of it first takes longer than all the rest here. */
	rx.data = frame->loan_data ? frame->loan_data : data;
	rx.len_bytes = sender->reply_bytes = frame->loan_data ? frame->loan_len_bytes : len_bytes;
	rx.tag = rx.immediate = 0;
	rx.has_header = rx.is_request = false;
	rx.peer = link->peer_node;
	rx.peer_incarnation = link->peer_incarnation;
	rx.channel = sender->endpoint->channel;
	rx.worker = sender->context->worker;
	rx.reserved[WEFT__RX_REQUEST_ID] = 0;
	rx.reserved[WEFT__RX_LANE] = rx.reserved[WEFT__RX_STATE] = rx.reserved[WEFT__RX_LOAN] = 0;
	rx.reserved[WEFT__RX_FRAME] = (uintptr_t)frame;
	rx.reserved[WEFT__RX_LINK] = (uintptr_t)link;
	free_slot(op);
	weft__op_put(op);
	if (sender->wants_writable)
		weft__sender_event(sender, WEFT_SENDER_WRITABLE, 0);
	on_reply(&rx, 0, user);
	if (lender && !(rx.reserved[WEFT__RX_STATE] & WEFT__RX_BORROWED))
		lender->port->release(lender, loan_id);
}

const struct weft_error_info *weft_request_error(void)
{
	return weft__trace_thread.request_error;
}

/* Unlike a bare status it is delivered at once, because the chain is on the stack. */
static void answer_with_error(struct weft_op *op, int status, const struct weft_error_info *error)
{
	weft_reply_fn *on_reply = op->as.request.on_reply;
	struct weft_sender *sender = op->as.request.sender;
	void *user = op->user;

	free_slot(op);
	weft__op_put(op);
	if (sender->wants_writable)
		weft__sender_event(sender, WEFT_SENDER_WRITABLE, 0);
	weft__trace_thread.request_error = error;
	on_reply(NULL, status, user);
	weft__trace_thread.request_error = NULL;
}

/* False if it is malformed. */
static __attribute__((noinline)) bool receive_error(struct weft_op *op, const struct weft_rx_frame *frame)
{
	const char *data = frame->loan_data ?: (const char *)frame->data + WEFT__REQUEST_ID_BYTES;
	size_t len_bytes = frame->loan_data ? frame->loan_len_bytes : frame->len_bytes - WEFT__REQUEST_ID_BYTES;
	struct weft__error_chain chain;
	int32_t status = 0;
	bool is_bare = len_bytes == sizeof status && !frame->loan_data;
	bool has_chain = len_bytes > sizeof status &&
			 weft__error_decode(data + sizeof status, len_bytes - sizeof status, &chain);

	if (is_bare)
		memcpy(&status, data, sizeof status);
	if (frame->loan_data)
		frame->path->port->release(frame->path, frame->loan_id);
	if (op && status == -WEFT_ETIMEDOUT && op->as.request.deadline_ns > weft_worker_renew_now(op->context->worker))
		op->as.request.sender->resets_clock = true;
	if (op && has_chain)
		answer_with_error(op, chain.errors[0].code, chain.errors);
	else if (op && is_bare)
		weft__request_finish(op, status < 0 ? status : -WEFT_EPROTO);
	return is_bare || has_chain;
}

/* Link-time optimisation puts it into the loop over a burst. */
inline __attribute__((always_inline)) void weft__request_reply(struct weft__link *link,
							       const struct weft_rx_frame *frame)
{
	struct weft_op *op;
	uint64_t id;

	if (frame->len_bytes < sizeof id) {
		if (frame->loan_data)
			frame->path->port->release(frame->path, frame->loan_id);
		weft__link_violation(link, "malformed reply");
		return;
	}
	memcpy(&id, frame->data, sizeof id);
	op = waiting(link, frame, id); /* NULL: too late, it ended by deadline, cancel or close */
	if (WEFT_UNLIKELY(weft__meta_flags(frame->meta) & WEFT__IS_ERROR)) {
		if (!receive_error(op, frame))
			weft__link_violation(link, "malformed reply");
	} else if (op) {
		answer(link, op, frame, (const char *)frame->data + sizeof id, frame->len_bytes - sizeof id);
	} else if (frame->loan_data) {
		frame->path->port->release(frame->path, frame->loan_id);
	}
}

/* The server is told unless the path is full or down. */
void weft__request_cancel(struct weft_op *op)
{
	struct weft_sender *sender = op->as.request.sender;
	uint64_t id = id_of(op);

	if (sender->status == 0 && sender->path && weft__deadline_is_sent(sender))
		(void)weft__link_control(sender->link, (enum weft_class)sender->class_,
					 weft__meta(WEFT__CANCEL, 0, sender->lane0->id, 0), &id, sizeof id);
	weft__request_finish(op, -WEFT_ECANCELED);
}

void weft__requests_end(struct weft_sender *sender, int status)
{
	uint32_t window = sender->endpoint->channel->opts.request_window;

	for (uint32_t i = 0; sender->requests_out && i < window; i++)
		if (sender->requests[i].op) {
			struct weft_op *op = sender->requests[i].op;

			free_slot(op);
			weft__op_finish(op, status);
		}
	weft__unsent_drop(sender);
}

/* In shared memory the reset overtakes replies in the normal ring. The requests are marked, and end at the second sweep from now:
 * a busy worker reads a whole ring between two. */
void weft__requests_reset(struct weft_sender *sender)
{
	struct weft__context *context = sender->context;
	uint32_t window = sender->endpoint->channel->opts.request_window;

	for (uint32_t i = 0; sender->requests_out && i < window; i++) {
		struct weft_op *op = sender->requests[i].op;

		if (op && !op->status) {
			op->status = -WEFT_EPEERRESET;
			op->as.request.deadline_ns = WEFT_NEVER;
		}
	}
	if (sender->requests_out)
		sweep_soon(context);
}
