/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What a link's events mean to the senders, requests and loans on it; see link/upcalls.h.
 */
#include "channel/arriving.h"
#include "channel/backlog.h"
#include "channel/channels.h"
#include "channel/deliver.h"
#include "channel/loan.h"
#include "channel/peers.h"
#include "channel/reply.h"
#include "channel/request.h"
#include "channel/sender.h"
#include "link/promise.h"
#include "link/tx.h"
#include "link/upcalls.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

static struct weft_sender *sender_of(const struct weft_list *in_link)
{
	return WEFT_CONTAINER_OF(in_link, struct weft_sender, in_link);
}

/* ---- the link's life ---- */

void weft__on_link_up(struct weft__link *link)
{
	weft__caller_join(link);
}

static void park_without_path(struct weft__link *link)
{
	WEFT_LIST_FOR_EACH(at, &link->users.senders) {
		weft__sender_park(sender_of(at));
		sender_of(at)->path = NULL;
	}
}

void weft__on_path_left(struct weft__link *link, struct weft__link *placeholder)
{
	struct weft_loan *loans = weft__channels(link->context)->loans.table;

	for (unsigned int i = 0; i < WEFT__LINK_LANES; i++) /* chunks may still arrive on the old path */
		weft__arriving_withdraw(weft__rx_lane_at(link, i));
	for (unsigned int i = 0; link->users.kept_loans && i < WEFT__LOANS; i++)
		if (loans[i].from == link)
			loans[i].from = placeholder;
	placeholder->users.kept_loans = link->users.kept_loans;
	placeholder->users.kept_bytes = link->users.kept_bytes;
	link->users.kept_loans = 0;
	link->users.kept_bytes = 0;
	weft__caller_leave(link);
	weft__replies_drop(link);
	park_without_path(link);
}

void weft__on_link_dormant(struct weft__link *link)
{
	weft__caller_leave(link);
	park_without_path(link); /* one may have got credit since the others were parked */
	WEFT_LIST_FOR_EACH(at, &link->users.senders) {
		for (unsigned int i = 0; i < sender_of(at)->lane_count; i++)
			weft__tx_lane_renew(&sender_of(at)->lanes[i]);
		if (!sender_of(at)->requests_out && !sender_of(at)->unsent)
			weft__sender_free_requests(sender_of(at));
	}
}

void weft__on_link_down(struct weft__link *link, int cause)
{
	weft__waiting_left(link);
	weft__replies_drop(link);
	weft__caller_leave(link);
	while (!weft_list_empty(&link->users.senders))
		weft__sender_lost(sender_of(link->users.senders.next), cause);
}

void weft__on_wrong_peer(struct weft__link *link, const char *node)
{
	WEFT_LIST_FOR_EACH(at, &link->users.senders)
		snprintf(sender_of(at)->stranger, sizeof sender_of(at)->stranger, "%s", node);
}

/* ---- all senders of a link ---- */

void weft__senders_ready(struct weft__link *link)
{
	WEFT_LIST_FOR_EACH(at, &link->users.senders)
		weft__sender_ready(sender_of(at));
}

void weft__senders_park(struct weft__link *link)
{
	WEFT_LIST_FOR_EACH(at, &link->users.senders)
		weft__sender_park(sender_of(at));
}

void weft__senders_unpark(struct weft__link *link)
{
	WEFT_LIST_FOR_EACH(at, &link->users.senders)
		weft__sender_unpark(sender_of(at));
}

void weft__senders_move(struct weft__link *from, struct weft__link *to)
{
	WEFT_LIST_FOR_EACH(at, &from->users.senders)
		weft__sender_move(sender_of(at), to);
}

void weft__senders_lose_parked(struct weft__link *link)
{
	WEFT_LIST_FOR_EACH(at, &link->users.senders)
		if (sender_of(at)->parked)
			weft__sender_lost(sender_of(at), -WEFT_EPEERRESET);
}

bool weft__senders_lose_impatient(struct weft__link *link, int cause)
{
	WEFT_LIST_FOR_EACH(at, &link->users.senders)
		if (!sender_of(at)->opts.wait_for_peer || (sender_of(at)->unsent && link->is_suspect))
			weft__sender_lost(sender_of(at), cause);
	return !weft_list_empty(&link->users.senders);
}

bool weft__senders_have_requests(const struct weft__link *link)
{
	WEFT_LIST_FOR_EACH(at, &link->users.senders)
		if (sender_of(at)->requests_out > weft__unsent_count(sender_of(at)))
			return true;
	return false;
}

bool weft__senders_are_quiet(const struct weft__link *link)
{
	WEFT_LIST_FOR_EACH(at, &link->users.senders) {
		const struct weft_sender *sender = sender_of(at);

		if (sender->requests_out || (!sender->parked && (sender->wants_writable || sender->status < 0)))
			return false;
	}
	return true;
}

bool weft__senders_need_link(const struct weft__link *link)
{
	WEFT_LIST_FOR_EACH(at, &link->users.senders)
		if (!sender_of(at)->parked || sender_of(at)->wants_writable)
			return true;
	return false;
}

/* ---- lanes that we send on ---- */

void weft__tx_lane_terms(const struct weft__tx_lane *lane, struct weft__lane_terms *out)
{
	const struct weft_channel *channel = lane->sender->endpoint->channel;

	out->delivery = (uint8_t)channel->opts.delivery;
	out->priority = (uint8_t)channel->opts.priority;
	out->max_message_bytes = channel->opts.max_message_bytes;
	out->drain_key = lane->sender->drain_key;
	memcpy(out->channel, lane->sender->has_remote_channel ? strchr(lane->sender->peer, 0) + 1 : channel->name,
	       sizeof out->channel);
}

void weft__on_credit(struct weft__tx_lane *lane, uint64_t max_message_bytes, bool is_first)
{
	weft__sender_limit(lane->sender, max_message_bytes);
	if (is_first)
		weft__sender_ready(lane->sender);
	else if (lane->sender->wants_writable)
		weft__sender_event(lane->sender, WEFT_SENDER_WRITABLE, 0);
}

void weft__on_no_channel(struct weft__tx_lane *lane, int cause)
{
	lane->sender->quick = false;
	lane->sender->parked = false;
	lane->sender->status = -WEFT_EAGAIN;
	weft__sender_event(lane->sender, WEFT_SENDER_WAITING, cause);
}

/* ---- lanes that the peer sends on ---- */

bool weft__on_rx_lane_open(struct weft__rx_lane *lane)
{
	struct weft__endpoint *endpoint = weft__endpoint_named(lane->link->context, lane->terms.channel);

	lane->flow = weft__backlog_flow_for(lane, endpoint);
	lane->last_note = lane->flow ? weft__note_new() : NULL;
	if (!lane->last_note)
		weft__fair_flow_put(lane->flow);
	else if (endpoint)
		weft__endpoint_add_lane(endpoint, lane);
	return lane->last_note;
}

void weft__on_rx_lane_close(struct weft__rx_lane *lane, int cause)
{
	struct weft__link *link = lane->link;
	struct weft__loan_table *loans = &weft__channels(link->context)->loans;

	weft__arriving_drop(lane, cause ? cause : -WEFT_ECLOSED);
	/* Messages that have arrived can still be received, although their sender is gone. */
	while (!weft_list_empty(&lane->unexpected)) {
		struct weft_loan *loan = WEFT_CONTAINER_OF(weft_list_pop_front(&lane->unexpected), struct weft_loan,
							   in_lane);

		loan->lane = NULL;
		if (loan->waits && loan->queued_at)
			weft__loan_keep_sender(loan, link);
		link->promises.waiting_closed += loan->waits;
		weft_list_push_back(loan->waits ? &loans->orphans : &loans->kept, &loan->in_lane);
	}
	weft__loans_forget_lane(link->context, lane);
	if (lane->endpoint)
		weft__gauge_add(&lane->endpoint->lane_count, -1);
	weft_list_remove(&lane->in_endpoint);
	if (lane->endpoint && !lane->endpoint->queued_count)
		weft__fair_release(&lane->endpoint->fair);
	weft__peer_gone(lane, cause);
	free(lane->reply_time);
	weft__fair_flow_put(lane->flow);
}

uint32_t weft__rx_lane_delivered(const struct weft__rx_lane *lane)
{
	if (weft_list_empty(&lane->unexpected))
		return lane->next_sequence;
	return WEFT_CONTAINER_OF(lane->unexpected.next, struct weft_loan, in_lane)->sequence;
}
