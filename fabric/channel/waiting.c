/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Messages that nothing takes yet: each waits as a loan, which was promised to it when its sender got credit for it. What
 * senders that are gone have left behind has a limit too.
 */
#include "channel/backlog.h"
#include "channel/deliver.h"
#include "channel/loan.h"
#include "channel/receive.h"
#include "link/promise.h"

#include <weft/assert.h>
#include <weft/log.h>

#define LEFT_MAX (WEFT__LOANS / 2)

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
	lane->link->promises.waiting++;
	weft__promise_recount(lane->link);
	weft_list_push_back(&lane->endpoint->unexpected, &loan->link);
	return loan;
}

void weft__waiting_taken(struct weft_loan *loan)
{
	WEFT_DASSERT(loan->waits);
	WEFT_DASSERT(loan->waits_of ? loan->waits_of->promises.waiting > 0
				    : loan->queued_at || weft__channels(loan->context)->loans.left_count > 0);
	if (loan->waits_of) {
		loan->waits_of->promises.waiting--;
		loan->waits_of->promises.waiting_closed -= !loan->lane;
		weft__promise_recount(loan->waits_of);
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

void weft__waiting_left(struct weft__link *link)
{
	struct weft__loan_table *loans = &weft__channels(link->context)->loans;
	unsigned int dropped = 0;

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
		loans->left_count++;
		if (loans->left_count > LEFT_MAX) { /* what comes before it stays whole */
			weft__loan_free(loan);
			dropped++;
		}
	}
	weft__promise_recount(link);
	if (dropped)
		weft_log(WEFT_LOG_WARN, "link",
			 "peer %s is gone messages %u action dropped: nothing received them, and %u of "
			 "such wait already",
			 link->peer, dropped, LEFT_MAX);
}
