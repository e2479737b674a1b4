/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Messages that nothing takes yet: each waits as a loan, which was promised to it when its sender got credit for it. Messages
 * of senders that are gone move to the heap, so that they cannot take all loans.
 */
#include "channel/backlog.h"
#include "channel/deliver.h"
#include "channel/loan.h"
#include "channel/receive.h"
#include "link/promise.h"
#include "link/upcalls.h"

#include <weft/assert.h>
#include <weft/log.h>

#define LEFT_MAX (WEFT__LOANS / 2)
#define HEAP_SHARE 16u /* of memory_max_bytes, for each endpoint */

struct weft_loan *weft__wait_for_taker(struct weft__rx_lane *lane, struct weft_rx *rx,
				       const struct weft_rx_frame *frame)
{
	bool has_room = rx->reserved[WEFT__RX_STATE] & WEFT__RX_TO_HEAP || weft__promise_is_kept(lane);
	struct weft_loan *loan = has_room ? weft__message_hold(lane, rx, frame) : NULL;

	/* It was within its credit, and cannot be lost without ending the link. */
	if (!loan) {
		weft_log(WEFT_LOG_WARN, "link",
			 "peer %s messages wait and no loan is free for one more, since channel %s lost its handler "
			 "action closed",
			 lane->link->peer, lane->endpoint->channel->name);
		weft__link_end(lane->link, -WEFT_ENOSPC);
		return NULL;
	}
	loan->waits = true;
	loan->waits_of = lane->link;
	loan->waits_at = lane->endpoint;
	lane->link->promises.waiting++;
	weft__promise_recount(lane->link);
	weft_list_push_back(&lane->endpoint->unexpected, &loan->link);
	return loan;
}

void weft__waiting_taken(struct weft_loan *loan)
{
	WEFT_DASSERT(loan->waits);
	WEFT_DASSERT(loan->waits_of ? loan->waits_of->promises.waiting > 0
				    : loan->queued_at || loan->is_on_heap ||
					      weft__channels(loan->context)->loans.left_count > 0);
	if (loan->waits_of) {
		loan->waits_of->promises.waiting--;
		loan->waits_of->promises.waiting_closed -= !loan->lane;
		weft__promise_recount(loan->waits_of);
		weft__promises_may_feed(loan->context);
	} else if (!loan->queued_at && loan->is_on_heap) {
		loan->waits_at->heap_bytes -= sizeof *loan + loan->len_bytes;
		weft__promises_may_feed(loan->context);
	} else if (!loan->queued_at) {
		weft__channels(loan->context)->loans.left_count--;
	}
	loan->waits = false;
	weft__backlog_remove(loan);
	if (!loan->lane) { /* no orphan any more */
		weft_list_remove(&loan->in_lane);
		weft_list_push_back(&weft__channels(loan->context)->loans.kept, &loan->in_lane);
	}
}

bool weft__endpoint_is_full(const struct weft__endpoint *endpoint)
{
	return endpoint->heap_bytes >= endpoint->context->node->opts.memory_max_bytes / HEAP_SHARE;
}

/* The copy takes the loan's place in both lists. Without memory, the message keeps its loan. */
static void move_to_heap(struct weft_loan *loan)
{
	struct weft_loan *copy = weft__loan_copy_to_heap(loan);
	struct weft__endpoint *endpoint = loan->waits_at;
	bool was_full = weft__endpoint_is_full(endpoint);

	if (!copy)
		return;
	weft_list_push_back(&loan->link, &copy->link);
	weft_list_push_back(&loan->in_lane, &copy->in_lane);
	endpoint->heap_bytes += sizeof *copy + copy->len_bytes;
	weft__loan_free(loan);
	if (!was_full && weft__endpoint_is_full(endpoint))
		weft_log(WEFT_LOG_WARN, "link",
			 "channel %s is full of messages from peers that are gone, so its senders wait: receive "
			 "those messages, or raise memory_max_bytes",
			 endpoint->channel->name);
}

void weft__waiting_left(struct weft__link *link)
{
	struct weft__loan_table *loans = &weft__channels(link->context)->loans;

	if (!link->promises.waiting)
		return;
	WEFT_LIST_FOR_EACH(at, &loans->orphans) {
		struct weft_loan *loan = WEFT_CONTAINER_OF(at, struct weft_loan, in_lane);

		if (loan->waits_of != link)
			continue;
		link->promises.waiting--;
		loan->waits_of = NULL;
		if (loan->queued_at) /* the backlog has a limit of its own */
			continue;
		if (++loans->left_count > LEFT_MAX)
			move_to_heap(loan);
	}
	weft__promise_recount(link);
}
