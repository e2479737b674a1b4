/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What a link sends at the end of a turn: its own lanes' control first, then replies that had to wait, then what it says
 * of the peer's lanes, then staged copies.
 * Whatever the driver does not take stays marked and is tried again; nothing here is allocated.
 */
#include "link/flush.h"

#include "link/failover.h"
#include "link/idle.h"
#include "link/pending.h"
#include "link/promise.h"
#include "link/replay.h"
#include "link/upcalls.h"
#include "wire/meta.h"

#include <string.h>

void weft__link_busy(struct weft__link *link)
{
	if (weft_list_empty(&link->in_busy))
		weft_list_push_back(&weft__links(link->context)->busy, &link->in_busy);
}

bool weft__link_control(struct weft__link *link, enum weft_class class_, uint64_t meta, const void *data,
			size_t len_bytes)
{
	struct weft_tx_frame frame = {.meta = meta, .data = data, .data_len_bytes = (uint32_t)len_bytes};

	return link->path->port->tx(link->path, class_, &frame, 1, WEFT_TX_CONTROL, NULL) == 1;
}

static bool send_open(struct weft__link *link, struct weft__tx_lane *lane)
{
	struct weft__lane_terms terms;
	uint64_t now_ns = weft_worker_now(link->context->worker);
	unsigned char bytes[WEFT__LANE_OPEN_MAX + sizeof now_ns];
	unsigned int flags = link->peer_reads_deadlines ? WEFT__TIMED : 0;
	size_t len_bytes;

	weft__tx_lane_terms(lane, &terms);
	len_bytes = weft__lane_terms_encode(&terms, bytes);
	memcpy(bytes + len_bytes, &now_ns, sizeof now_ns);
	/* In the class of the lane's data: a close of the number's earlier holder must come first. */
	return weft__link_control(link, lane->class_,
				  weft__meta(WEFT__LANE_OPEN, flags | terms.drain_key, lane->id, lane->generation),
				  bytes, len_bytes + (flags ? sizeof now_ns : 0));
}

static bool flush_opens(struct weft__link *link)
{
	WEFT_LIST_FOR_EACH(at, &link->lanes.tx_dirty) {
		struct weft__tx_lane *lane = WEFT_CONTAINER_OF(at, struct weft__tx_lane, dirty);

		if (!send_open(link, lane))
			return false;
		lane->told = true;
		weft_list_remove(at);
	}
	return true;
}

static bool flush_closes(struct weft__link *link)
{
	for (unsigned int class_ = 0; class_ < WEFT_CLASS_COUNT; class_++)
		while (link->lanes.closes_due[class_]) {
			uint16_t id = (uint16_t)__builtin_ctzll(link->lanes.closes_due[class_]);

			if (!weft__link_control(link, class_, weft__meta(WEFT__LANE_CLOSE, 0, id, 0), NULL, 0))
				return false;
			link->lanes.closes_due[class_] &= link->lanes.closes_due[class_] - 1;
		}
	return true;
}

/*
 * How much may be given back before the sender is told: a quarter of the window, so that a sender that had all of
 * it waits for no more than that. But what it knows of must be enough for the longest message, or it would wait for
 * ever for what we do not tell.
 */
static uint64_t untold_bytes_max(const struct weft__rx_lane *lane, uint64_t window)
{
	uint64_t spare = window > lane->max_message_bytes ? window - lane->max_message_bytes : 0;

	return spare < window / 4 ? spare : window / 4;
}

/* What the peer has been told once it may use, also when the channel has been opened anew with smaller limits since. */
static void note_told(struct weft__rx_lane *lane, const struct weft__credit *credit)
{
	if ((int32_t)(credit->limit_sequence - lane->limit_sequence) > 0)
		lane->limit_sequence = credit->limit_sequence;
	if (credit->limit_bytes > lane->limit_bytes)
		lane->limit_bytes = credit->limit_bytes;
}

/* Over a network it is put together in our memory, of which one machine has no more than three quarters. */
static uint64_t longest(const struct weft__rx_lane *lane)
{
	uint64_t max_bytes = weft__endpoint_opts(lane->endpoint)->max_message_bytes;
	uint64_t room_bytes = lane->link->context->node->opts.memory_max_bytes / 4 * 3;

	return lane->link->path->port->driver->caps & WEFT_DRIVER_SHARES || max_bytes < room_bytes ? max_bytes
												   : room_bytes;
}

static bool tx_credit(struct weft__rx_lane *lane, const struct weft__credit *credit, unsigned int flags)
{
	unsigned char bytes[WEFT__CREDIT_BYTES];

	weft__credit_encode(credit, bytes);
	if (!weft__link_control(lane->link, WEFT_CLASS_EXPRESS,
				weft__meta(WEFT__CREDIT, flags, lane->id, lane->generation), bytes, sizeof bytes))
		return false;
	lane->told_delivered = credit->delivered_sequence;
	return true;
}

void weft__rx_lane_last_credit(struct weft__rx_lane *lane)
{
	const struct weft__link *link = lane->link;
	struct weft__credit credit = {weft__rx_lane_delivered(lane), lane->limit_sequence, lane->limit_bytes, 0};

	if (link->state != WEFT__LINK_UP || link->idle.state || weft__failover_in_progress(link) || lane->reset_due ||
	    !weft__endpoint_receives(lane->endpoint) || credit.delivered_sequence == lane->told_delivered)
		return;
	/* When the whole link ends, the peer goes by acknowledgements where there are any. */
	if (link->context->closing && weft__link_ends_with_acks(link))
		return;
	credit.max_message_bytes = longest(lane);
	(void)tx_credit(lane, &credit, 0);
}

/* A handler may begin to keep messages, or be removed, at any time. Then all that has credit needs a loan. */
static uint32_t window_messages_of(const struct weft__rx_lane *lane, uint32_t configured)
{
	return lane->window.messages > 2 * configured && configured == WEFT__WINDOW_MESSAGES_DEFAULT &&
			       !lane->held_messages
		       ? WEFT__LOANS * 3 / 4
		       : configured;
}

static bool send_credit(struct weft__rx_lane *lane)
{
	const struct weft_channel_opts *opts = weft__endpoint_opts(lane->endpoint);
	bool handled = weft__endpoint_has_handler(lane->endpoint);
	uint32_t window_messages = window_messages_of(lane, opts->window_messages);
	uint64_t window_bytes = opts->window_bytes + lane->window.extra_bytes;
	uint32_t more = handled ? window_messages - lane->held_messages : weft__promise_credit(lane);
	struct weft__credit credit = {
		.delivered_sequence = weft__rx_lane_delivered(lane),
		.limit_sequence = lane->next_sequence + more,
		.limit_bytes = lane->received_bytes + window_bytes - lane->held_bytes,
		.max_message_bytes = longest(lane),
	};
	bool any_size = !lane->held_messages;

	if (!tx_credit(lane, &credit, any_size ? WEFT__ANY_SIZE : 0))
		return false;
	note_told(lane, &credit);
	lane->any_size = any_size;
	lane->any_sequence = lane->next_sequence;
	/* So with messages: a quarter of the window is told in one go. Without a handler, see credit_due() of rx.c. */
	lane->credit_sequence = lane->next_sequence - lane->held_messages;
	if (handled)
		lane->credit_sequence += (opts->window_messages + 3) / 4;
	lane->credit_bytes = credit.limit_bytes - window_bytes + untold_bytes_max(lane, window_bytes);
	return true;
}

static bool send_of_lane(struct weft__rx_lane *lane, enum weft__kind kind)
{
	return weft__link_control(lane->link, WEFT_CLASS_EXPRESS, weft__meta(kind, 0, lane->id, lane->generation), NULL,
				  0);
}

/* Tells what is to be told of a lane, as far as there is room. */
static bool flush_lane(struct weft__rx_lane *lane)
{
	if (lane->reset_due) {
		if (lane->link->lanes.numbers[lane->id].replies) /* the reset would end the requests that they answer */
			return true;
		if (!send_of_lane(lane, WEFT__LANE_RESET))
			return false;
		lane->resets++;
		lane->reset_due = false;
	}
	/* Who does not take its answers may not ask more: the link stays busy with them. */
	if (lane->link->lanes.numbers[lane->id].replies && lane->to_tell == WEFT__CREDIT)
		return true;
	if (lane->to_tell == WEFT__CREDIT && !(lane->link->path->port->driver->caps & WEFT_DRIVER_SHARES))
		weft__window_tune(lane);
	if (lane->to_tell == WEFT__CREDIT ? !send_credit(lane)
					  : lane->to_tell && !send_of_lane(lane, (enum weft__kind)lane->to_tell))
		return false;
	lane->to_tell = 0;
	weft_list_remove(&lane->dirty);
	return true;
}

static bool flush_credits(struct weft__link *link)
{
	WEFT_LIST_FOR_EACH(at, &link->lanes.rx_dirty)
		if (!flush_lane(WEFT_CONTAINER_OF(at, struct weft__rx_lane, dirty)))
			return false;
	return true;
}

/* Lowers *budget_bytes by what it copies. True when nothing is left to send. */
static bool flush_link(struct weft__link *link, size_t *budget_bytes)
{
	bool replied, staged, latest;

	if (link->state != WEFT__LINK_UP)
		return true;
	if (WEFT_UNLIKELY(link->failover != NULL)) {
		enum weft__failover_flush outcome = weft__failover_flush(link);

		if (outcome != WEFT__FAILOVER_DONE)
			return outcome == WEFT__FAILOVER_WAITS;
	}
	if (WEFT_UNLIKELY(link->idle.state || link->idle.tx_classes)) {
		if (!weft__idle_flush(link))
			return false;
		/* What else there is to send waits until the link is awake, which is a matter of one answer. */
		if (link->state != WEFT__LINK_UP || link->idle.state)
			return true;
	}
	if (WEFT_UNLIKELY(link->failover != NULL) && !weft__replay_flush(link))
		return false;
	if (!flush_closes(link) || !flush_opens(link))
		return false;
	replied = weft__replies_flush(link);
	if (!flush_credits(link))
		return false;
	staged = weft__staged_flush(link, budget_bytes);
	latest = !link->users.latest_count || weft__latest_flush(link);
	/* What has gone just now may be something to ask the peer about. */
	if (WEFT_UNLIKELY(link->failover != NULL) && !weft__replay_flush(link))
		return false;
	return latest && staged && replied;
}

unsigned int weft__links_flush(struct weft__context *context, size_t budget_bytes)
{
	struct weft__links *links = weft__links(context);
	size_t left_bytes = budget_bytes;
	bool is_blocked = false;

	WEFT_LIST_FOR_EACH(at, &links->busy) {
		struct weft__link *link = WEFT_CONTAINER_OF(at, struct weft__link, in_busy);

		if (flush_link(link, &left_bytes))
			weft_list_remove(at);
		else
			is_blocked = true;
	}
	if (left_bytes < budget_bytes)
		context->retry.wait_ns = WEFT__RETRY_FIRST_NS;
	if (is_blocked)
		weft__context_retry_soon(context);
	if (!left_bytes && !weft_list_empty(&links->busy)) /* the others come first in the next turn */
		weft_list_push_back(&links->busy, weft_list_pop_front(&links->busy));
	return left_bytes < budget_bytes;
}
