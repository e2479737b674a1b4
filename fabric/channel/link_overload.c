/* SPDX-License-Identifier: Apache-2.0 */
#include "channel/link_overload.h"

#include "channel/deliver.h"
#include "channel/sender.h"
#include "link/pending.h"
#include "wire/meta.h"

#include <stdlib.h>
#include <sys/param.h>

#define HOLD_SHARE 8u /* of a reply's time, which it may spend in the path's queue */
#define AVERAGED 4u

static bool may_shed(const struct weft__endpoint *endpoint, const struct weft__link *link)
{
	return endpoint && !(endpoint->channel->opts.flags & WEFT_CHANNEL_NO_SHEDDING) &&
	       link->state == WEFT__LINK_UP && weft__link_ends_with_acks(link);
}

/* Allocates once, since most lanes never have a queue. Without memory nothing is shed. */
static bool ensure_state(struct weft__transfer_time **transfer)
{
	if (!*transfer)
		*transfer = calloc(1, sizeof **transfer);
	return *transfer;
}

bool weft__link_sheds_request(struct weft_sender *sender, size_t len_bytes, uint64_t now_ns, uint64_t left_ns)
{
	struct weft__send_queues queues;

	if (!left_ns) {
		sender->endpoint->metrics->expired++;
		return true;
	}
	if (!may_shed(sender->endpoint, sender->link) ||
	    !weft__path_send_queues(sender->path, (enum weft_class)sender->class_,
				    weft__meta(WEFT__REQUEST, 0, sender->lane0->id, 0), &queues) ||
	    !ensure_state(&sender->request_time) ||
	    !weft__transfer_sheds(sender->request_time, &queues, len_bytes, now_ns, left_ns))
		return false;
	sender->endpoint->metrics->shed++;
	return true;
}

static bool sheds_reply(struct weft__rx_lane *lane, uint64_t extra_bytes, uint64_t deadline_ns)
{
	enum weft_class class_ = (enum weft_class)weft__class_of((enum weft_priority)lane->terms.priority);
	uint64_t now_ns = weft_worker_now(lane->link->context->worker);
	struct weft__send_queues queues;

	if (!may_shed(lane->endpoint, lane->link) ||
	    !weft__path_send_queues(lane->link->path, class_, weft__meta(WEFT__REPLY, 0, lane->id, 0), &queues) ||
	    !ensure_state(&lane->reply_time) ||
	    !weft__transfer_sheds(lane->reply_time, &queues, extra_bytes, now_ns,
				  deadline_ns - MIN(deadline_ns, now_ns)))
		return false;
	lane->endpoint->metrics->shed++;
	return true;
}

bool weft__link_sheds_handler(struct weft__rx_lane *lane, uint64_t deadline_ns)
{
	return lane && deadline_ns != WEFT_NEVER &&
	       sheds_reply(lane, lane->queued_reply_bytes + lane->reply_bytes, deadline_ns);
}

enum weft__reply_action weft__reply_action(const struct weft__reply_to *to, size_t len_bytes)
{
	struct weft__link *link = to->link;
	struct weft__rx_lane *lane = weft__rx_lane_at(link, to->lane);
	uint64_t now_ns;

	if (lane)
		lane->holds_replies = false;
	if (to->deadline_ns == WEFT_NEVER)
		return WEFT__REPLY_SEND;
	now_ns = weft_worker_now(link->context->worker);
	if (to->deadline_ns <= now_ns) {
		weft__lane_metrics_at(link, to->lane)->expired++;
		return WEFT__REPLY_DROP;
	}
	if (!lane || weft__reply_is_small(link, len_bytes) || !weft__link_ends_with_acks(link))
		return WEFT__REPLY_SEND;
	lane->holds_replies = weft__path_is_busy_for(link->path, (enum weft_class)to->class_,
						     weft__meta(WEFT__REPLY, 0, to->lane, 0),
						     (to->deadline_ns - now_ns) / HOLD_SHARE);
	if (lane->holds_replies)
		return WEFT__REPLY_HOLD;
	lane->reply_bytes += len_bytes / AVERAGED - lane->reply_bytes / AVERAGED;
	return sheds_reply(lane, len_bytes, to->deadline_ns) ? WEFT__REPLY_DROP : WEFT__REPLY_SEND;
}
