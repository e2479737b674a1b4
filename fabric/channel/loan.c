/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Loans: pool buffers that the application fills and hands over, and received messages that it keeps.
 */
#include "channel/loan.h"

#include "channel/channels.h"
#include "channel/deliver.h"
#include "channel/receive.h"
#include "context/memory.h"
#include "link/promise.h"
#include "link/rx.h"
#include "path/direct.h"
#include "path/limits.h"
#include "path/table.h"
#include "wire/meta.h"

#include <stdlib.h>
#include <string.h>
#include <sys/param.h>
#include <weft/assert.h>
#include <weft_internal/retainable.h>

#define NO_LOAN "all loans of the worker are in use: release some, or try again after a turn"
#define HEAP_HEAD_BYTES roundup(sizeof(struct weft_loan), _Alignof(max_align_t))
#define SPARED_BYTES ((size_t)64 * 1024)

struct weft_loan *weft__loan_alloc(struct weft__context *context)
{
	struct weft__promises *promises = &weft__links(context)->promises;
	struct weft_list *link = weft_list_pop_front(&weft__channels(context)->loans.free);
	struct weft_loan *loan;

	if (!link) {
		if (!promises->free_loans)
			return NULL;
		loan = &weft__channels(context)->loans.table[WEFT__LOANS - promises->free_loans];
		loan->context = context;
		weft_list_init(&loan->in_lane);
		link = &loan->link;
		weft_list_init(link);
	}
	promises->free_loans--;
	loan = WEFT_CONTAINER_OF(link, struct weft_loan, link);
	loan->holds = 1;
	loan->waits = false;
	loan->buf = NULL;
	loan->from = NULL;
	loan->lane = NULL;
	loan->ack_now = false;
	return loan;
}

/* Its window goes back to the sender of the message. */
static void give_window_back(struct weft_loan *loan)
{
	struct weft__rx_lane *lane = loan->lane;

	WEFT_DASSERT(lane->held_messages > 0 && lane->held_bytes >= loan->len_bytes);
	lane->held_messages--;
	lane->held_bytes -= loan->len_bytes;
	loan->lane = NULL;
	weft__rx_lane_credit(lane, loan->ack_now);
}

void weft__loan_free(struct weft_loan *loan)
{
	struct weft__context *context = loan->context;
	struct weft__links *links = weft__links(context);

	WEFT_DASSERT(loan->is_on_heap || links->promises.free_loans < WEFT__LOANS);
	if (loan->waits)
		weft__waiting_taken(loan);
	if (WEFT_UNLIKELY(loan->sender)) {
		free(loan->sender);
		loan->sender = NULL;
	}
	weft_list_remove(&loan->link);
	weft_list_remove(&loan->in_lane);
	if (loan->lane)
		give_window_back(loan); /* off its lane's list: what is told counts it as delivered */
	if (loan->buf) {
		weft_buf_put(loan->buf);
	} else if (loan->from) {
		WEFT_DASSERT(loan->from->users.kept_loans > 0 && loan->from->users.kept_bytes >= loan->len_bytes);
		loan->from->users.kept_loans--;
		loan->from->users.kept_bytes -= loan->len_bytes;
		if (loan->from->state == WEFT__LINK_UP)
			loan->from->path->port->release(loan->from->path, loan->loan_id);
		links->table.reap_due |= loan->from->state == WEFT__LINK_DOWN;
		loan->from = NULL; /* for those who search the table */
	} else if (WEFT_UNLIKELY(loan->is_on_heap)) {
		weft__channels(context)->loans.heap_bytes -= HEAP_HEAD_BYTES + loan->len_bytes;
		weft__retainable_free(loan, HEAP_HEAD_BYTES, loan->len_bytes);
		return;
	}
	weft_list_push_front(&weft__channels(context)->loans.free, &loan->link);
	links->promises.free_loans++;
	weft__promises_may_feed(context);
}

void weft__heap_loans_free(struct weft__context *context)
{
	if (!weft__channels(context)->loans.heap_bytes)
		return;
	WEFT_LIST_FOR_EACH(at, &weft__channels(context)->loans.kept) {
		struct weft_loan *loan = WEFT_CONTAINER_OF(at, struct weft_loan, in_lane);

		if (loan->is_on_heap) {
			free(loan->sender);
			weft__retainable_free(loan, HEAP_HEAD_BYTES, loan->len_bytes);
		}
	}
}

void weft__loans_forget_lane(struct weft__context *context, const struct weft__rx_lane *lane)
{
	if (!lane->held_messages)
		return;
	WEFT_LIST_FOR_EACH(at, &weft__channels(context)->loans.kept) {
		struct weft_loan *loan = WEFT_CONTAINER_OF(at, struct weft_loan, in_lane);

		if (loan->lane == lane)
			loan->lane = NULL;
	}
}

int weft_loan_get(struct weft_worker *worker, size_t len_bytes, struct weft_loan **out)
{
	struct weft__context *context = weft__context_of(worker);
	struct weft_loan *loan;
	struct weft_buf *buf;
	int rc;

	WEFT__ASSERT_OWNER(context);
	if (!weft__loans_spare(context))
		return weft_set_error_static(WEFT_EAGAIN, NO_LOAN);
	rc = weft_pool_get(context->pool, len_bytes, &buf);
	if (rc < 0)
		return rc == -WEFT_EAGAIN ? weft__context_grow(context, len_bytes) : rc;
	loan = weft__loan_alloc(context);
	if (!loan) {
		weft_buf_put(buf);
		return weft_set_error_static(WEFT_EAGAIN, NO_LOAN);
	}
	loan->buf = buf;
	loan->data = loan->buf->data;
	loan->len_bytes = len_bytes;
	*out = loan;
	return 0;
}

void *weft_loan_data(struct weft_loan *loan)
{
	return loan->data;
}

size_t weft_loan_len(const struct weft_loan *loan)
{
	return loan->len_bytes;
}

void weft_loan_trim(struct weft_loan *loan, size_t len_bytes)
{
	WEFT__ASSERT_OWNER(loan->context);
	if (len_bytes < loan->len_bytes && loan->buf && !loan->lane)
		loan->len_bytes = len_bytes;
}

void weft_loan_share(struct weft_loan *loan)
{
	WEFT__ASSERT_OWNER(loan->context);
	WEFT_DASSERT(loan->holds > 0);
	loan->holds++;
}

void weft_loan_release(struct weft_loan *loan)
{
	WEFT__ASSERT_OWNER(loan->context);
	WEFT_DASSERT(loan->holds > 0);
	if (--loan->holds == 0)
		weft__loan_free(loan);
}

static void copy_message(struct weft_loan *loan, const struct weft_rx *rx, void *data)
{
	struct weft_node_stats *stats = &loan->context->stats;

	memcpy(data, rx->data, rx->len_bytes);
	loan->data = data;
	stats->copied_messages++;
	stats->copied_bytes += rx->len_bytes;
}

int weft__loan_slots_init(struct weft__context *context, bool may_join)
{
	struct weft__loan_table *loans = &weft__channels(context)->loans;
	size_t inline_max = may_join ? WEFT__INLINE_MAX : 1; /* a network may come later */

	for (unsigned int i = 0; i < context->port_count; i++) {
		if (context->ports[i]->inline_max > inline_max)
			inline_max = context->ports[i]->inline_max;
		/* The other end's network may let it send more in one piece. */
		if (context->node->rails[i].datagrams && inline_max < WEFT__INLINE_MAX)
			inline_max = WEFT__INLINE_MAX;
	}
	loans->slot_bytes = (inline_max + WEFT_CACHE_LINE - 1) / WEFT_CACHE_LINE * WEFT_CACHE_LINE;
	loans->slots = weft__table_new(WEFT__LOANS, loans->slot_bytes);
	return loans->slots ? 0 : weft_set_error(WEFT_ENOMEM, "no memory for messages that are kept");
}

int weft__loan_slots_add_large(struct weft__context *context)
{
	struct weft__loan_table *loans = &weft__channels(context)->loans;

	if (!loans->large_slots)
		loans->large_slots = weft__table_new(WEFT__LOANS, WEFT__LARGE_SLOT_BYTES);
	return loans->large_slots ? 0 : weft_set_error(WEFT_ENOMEM, "no memory for messages that are kept");
}

/* A message of the ring, which is gone after the callback: to where there is always room for it. */
static void copy_small(struct weft_loan *loan, const struct weft_rx *rx)
{
	struct weft__loan_table *loans = &weft__channels(loan->context)->loans;
	size_t index = (size_t)(loan - loans->table);

	if (WEFT_LIKELY(rx->len_bytes <= loans->slot_bytes)) {
		copy_message(loan, rx, loans->slots + index * loans->slot_bytes);
		return;
	}
	WEFT_ASSERT(loans->large_slots && rx->len_bytes <= WEFT__LARGE_SLOT_BYTES);
	copy_message(loan, rx, loans->large_slots + index * WEFT__LARGE_SLOT_BYTES);
}

/*
 * A lent message is copied, although it could stay where it is, if its sender runs out of memory, and we do not. False:
 * it stays.
 */
static bool copy_lent(struct weft_loan *loan, const struct weft_rx *rx, const struct weft_rx_frame *frame)
{
	struct weft_pool *pool = loan->context->pool;

	if (!(weft__meta_flags(frame->meta) & WEFT__SHORT) || frame->loan_len_bytes > SPARED_BYTES ||
	    weft_pool_is_low(pool) || weft_pool_get(pool, rx->len_bytes ? rx->len_bytes : 1, &loan->buf) < 0)
		return false;
	copy_message(loan, rx, loan->buf->data);
	return true;
}

static void borrow_message(struct weft_loan *loan, struct weft__link *link, struct weft_rx *rx,
			   const struct weft_rx_frame *frame)
{
	loan->data = (void *)(uintptr_t)frame->loan_data;
	loan->loan_id = frame->loan_id;
	loan->from = link;
	link->users.kept_loans++;
	link->users.kept_bytes += rx->len_bytes;
	rx->reserved[WEFT__RX_STATE] |= WEFT__RX_BORROWED;
}

static __attribute__((noinline)) struct weft_loan *alloc_on_heap(struct weft__context *context, size_t len_bytes)
{
	struct weft_loan *loan = weft__retainable_alloc(HEAP_HEAD_BYTES, len_bytes);

	if (!loan)
		return weft__loan_alloc(context);
	*loan = (struct weft_loan){.context = context, .holds = 1, .is_on_heap = true};
	weft_list_init(&loan->link);
	weft_list_init(&loan->in_lane);
	weft__channels(context)->loans.heap_bytes += HEAP_HEAD_BYTES + len_bytes;
	return loan;
}

struct weft_loan *weft__loan_copy_to_heap(const struct weft_loan *loan)
{
	struct weft_loan *copy = weft__retainable_alloc(HEAP_HEAD_BYTES, loan->len_bytes);

	if (!copy)
		return NULL;
	*copy = *loan;
	copy->is_on_heap = true;
	copy->buf = NULL;
	copy->from = NULL;
	weft_list_init(&copy->link);
	weft_list_init(&copy->in_lane);
	copy_message(copy, &(struct weft_rx){.data = loan->data, .len_bytes = loan->len_bytes},
		     (char *)copy + HEAP_HEAD_BYTES);
	weft__channels(loan->context)->loans.heap_bytes += HEAP_HEAD_BYTES + loan->len_bytes;
	return copy;
}

int weft__loan_of_frame(struct weft__link *link, struct weft__rx_lane *lane, struct weft_rx *rx,
			const struct weft_rx_frame *frame, struct weft_loan **out)
{
	struct weft_loan *loan = WEFT_UNLIKELY(rx->reserved[WEFT__RX_STATE] & WEFT__RX_TO_HEAP)
					 ? alloc_on_heap(link->context, rx->len_bytes)
					 : weft__loan_alloc(link->context);

	if (!loan)
		return weft_set_error_static(WEFT_EAGAIN, NO_LOAN);
	if (WEFT_UNLIKELY(loan->is_on_heap))
		copy_message(loan, rx, (char *)loan + HEAP_HEAD_BYTES);
	else if (!frame->loan_data)
		copy_small(loan, rx);
	else if (!copy_lent(loan, rx, frame))
		borrow_message(loan, link, rx, frame);
	loan->len_bytes = rx->len_bytes;
	loan->lane = lane;
	if (lane) {
		lane->held_messages++;
		lane->held_bytes += rx->len_bytes;
	}
	weft_list_push_back(&weft__channels(link->context)->loans.kept, &loan->in_lane);
	*out = loan;
	return 0;
}

int weft_rx_keep(struct weft_rx *rx, struct weft_loan **out)
{
	struct weft__rx_lane *lane = (struct weft__rx_lane *)(uintptr_t)rx->reserved[WEFT__RX_LANE];
	struct weft__link *link = (struct weft__link *)(uintptr_t)rx->reserved[WEFT__RX_LINK];
	const struct weft_rx_frame *frame = (const struct weft_rx_frame *)(uintptr_t)rx->reserved[WEFT__RX_FRAME];
	struct weft_loan *held = (struct weft_loan *)(uintptr_t)rx->reserved[WEFT__RX_LOAN];
	int rc;

	WEFT__ASSERT_OWNER(weft__context_of(rx->worker));
	if (rx->reserved[WEFT__RX_STATE] & WEFT__RX_KEPT)
		return weft_set_error(WEFT_EINVAL, "the message was kept already");
	if (held) {
		weft_loan_share(held);
		*out = held;
	} else if (!weft__loans_spare(link->context)) {
		return weft_set_error_static(WEFT_EAGAIN, NO_LOAN);
	} else {
		rc = weft__loan_of_frame(link, lane, rx, frame, out);
		if (rc < 0)
			return rc;
	}
	rx->reserved[WEFT__RX_STATE] |= WEFT__RX_KEPT;
	return 0;
}

static bool is_reassembled(const struct weft__context *context, const struct weft_rx_frame *frame)
{
	for (unsigned int i = 0; frame && frame->loan_data && i < context->port_count; i++)
		if (context->ports[i] == frame->path->port)
			return context->node->rails[i].datagrams;
	return false;
}

int weft_rx_adopt(struct weft_rx *rx, struct weft_loan **out)
{
	const struct weft_rx_frame *frame = (const struct weft_rx_frame *)(uintptr_t)rx->reserved[WEFT__RX_FRAME];
	struct weft__context *context = weft__context_of(rx->worker);
	struct weft_loan *loan = (struct weft_loan *)(uintptr_t)rx->reserved[WEFT__RX_LOAN];
	struct weft_rx_frame queued;

	WEFT__ASSERT_OWNER(context);
	if (loan && loan->from && loan->from->state == WEFT__LINK_UP) {
		queued = (struct weft_rx_frame){.path = loan->from->path,
						.loan_data = loan->data,
						.loan_id = loan->loan_id};
		frame = &queued;
	}
	if (!is_reassembled(context, frame) || !weft__direct_buffer(frame))
		return weft_set_error_static(WEFT_ENOTSUP, "the message has no buffer in this worker's pool: copy it");
	loan = weft__loans_spare(context) ? weft__loan_alloc(context) : NULL;
	if (!loan)
		return weft_set_error_static(WEFT_EAGAIN, NO_LOAN);
	loan->buf = weft__direct_buffer(frame);
	weft_buf_ref(loan->buf);
	loan->data = loan->buf->data;
	loan->len_bytes = rx->len_bytes;
	*out = loan;
	return 0;
}
