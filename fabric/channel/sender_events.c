/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A sender's changes of state, and its events, which are delivered in the worker's turn.
 */
#include "channel/channels.h"
#include "channel/endpoint.h"
#include "channel/request.h"
#include "channel/sender.h"
#include "link/failover.h"
#include "link/flush.h"
#include "link/pending.h"
#include "link/tx.h"
#include "path/path.h"
#include "wire/meta.h"

#include <string.h>
#include <weft_internal/probe.h>

#define RETRY_MAX_NS UINT64_C(5000000)

void weft__sender_event(struct weft_sender *sender, enum weft_sender_event event, int cause)
{
	unsigned int at = 0;

	while (at < sender->event_count && sender->events[at] != event)
		at++;
	if (at < sender->event_count) { /* the later one counts, or the order would be wrong */
		sender->event_count--;
		memmove(&sender->events[at], &sender->events[at + 1], sender->event_count - at);
	}
	sender->events[sender->event_count++] = (uint8_t)event;
	sender->causes[event] = cause;
	if (event == WEFT_SENDER_WRITABLE)
		sender->wants_writable = false;
	if (weft_list_empty(&sender->in_events))
		weft_list_push_back(&weft__channels(sender->context)->senders.events, &sender->in_events);
}

/* Whether the peer has granted credit on each lane. */
static bool lanes_open(const struct weft_sender *sender)
{
	for (unsigned int i = 0; i < sender->lane_count; i++)
		if (!sender->lanes[i].opened)
			return false;
	return true;
}

static uint32_t quick_max_of(const struct weft_sender *sender)
{
	return sender->max_message_bytes < sender->inline_max ? (uint32_t)sender->max_message_bytes
							      : sender->inline_max;
}

/* Whether nothing is to be kept of what it sends. */
static bool is_quick_kind(const struct weft_sender *sender)
{
	return sender->delivery == WEFT_RELIABLE && !sender->link->failover && !sender->context->closing;
}

bool weft__sender_cache_is_valid(const struct weft_sender *sender)
{
	const struct weft__link *link = sender->link;

	if (sender->status < 0)
		return !sender->quick;
	return link && link->state == WEFT__LINK_UP && sender->path == link->path && !sender->parked &&
	       sender->quick == is_quick_kind(sender) && sender->inline_max == link->path->port->inline_max &&
	       sender->straight_max == (link->failover ? 0 : sender->inline_max) &&
	       sender->quick_max == quick_max_of(sender);
}

void weft__sender_limit(struct weft_sender *sender, uint64_t max_message_bytes)
{
	uint64_t ours = sender->endpoint->channel->opts.max_message_bytes;

	sender->max_message_bytes = ours < max_message_bytes ? ours : max_message_bytes;
	sender->quick_max = quick_max_of(sender);
}

void weft__sender_ready(struct weft_sender *sender)
{
	struct weft__link *link = sender->link;

	if (!link || link->state != WEFT__LINK_UP || weft__failover_in_progress(link))
		return;
	sender->path = link->path;
	sender->inline_max = link->path->port->inline_max;
	sender->straight_max = link->failover ? 0 : sender->inline_max;
	sender->quick_max = quick_max_of(sender);
	if (!lanes_open(sender)) {
		weft__link_busy(link);
		return;
	}
	if (sender->status == 0)
		return;
	if (sender->parked) { /* of which the application knows nothing */
		weft__sender_unpark(sender);
		return;
	}
	sender->status = 0;
	*sender->stranger = 0;
	sender->quick = is_quick_kind(sender);
	weft__sender_event(sender, WEFT_SENDER_READY, 0);
	if (sender->wants_writable)
		weft__sender_event(sender, WEFT_SENDER_WRITABLE, 0);
}

void weft__sender_park(struct weft_sender *sender)
{
	if (sender->status < 0)
		return;
	sender->parked = true;
	sender->quick = false;
	sender->status = -WEFT_EAGAIN;
}

void weft__sender_unpark(struct weft_sender *sender)
{
	if (!sender->parked || !lanes_open(sender)) /* credit will say when */
		return;
	sender->parked = false;
	sender->status = 0;
	sender->quick = is_quick_kind(sender);
	if (sender->wants_writable)
		weft__sender_event(sender, WEFT_SENDER_WRITABLE, 0);
}

void weft__sender_move(struct weft_sender *sender, struct weft__link *to)
{
	int rc = 0;

	weft_list_remove(&sender->in_link);
	sender->link = to;
	weft_list_push_back(&to->users.senders, &sender->in_link);
	for (unsigned int i = 0; i < sender->lane_count && rc == 0; i++)
		rc = weft__tx_lane_move(&sender->lanes[i], to);
	if (rc < 0)
		weft__sender_lost(sender, rc);
	else
		weft__sender_ready(sender);
}

void weft__sender_lost(struct weft_sender *sender, int cause)
{
	bool was_up = sender->path != NULL || sender->parked;

	weft__requests_end(sender, cause);
	weft__sender_close_lanes(sender, cause);
	weft_list_remove(&sender->in_link);
	weft_list_remove(&sender->in_blocked);
	sender->link = NULL;
	sender->path = NULL;
	sender->quick = false;
	sender->parked = false;
	sender->wants_writable = false;
	sender->last_cause = cause;
	sender->status = sender->opts.wait_for_peer ? -WEFT_EAGAIN : cause;
	weft__sender_event(sender, was_up ? WEFT_SENDER_LOST : WEFT_SENDER_FAILED, cause);
}

/* A number that each message sent changes; never 0. */
static uint64_t sequence_of(const struct weft_sender *sender)
{
	uint64_t sum = 1;

	for (unsigned int i = 0; i < sender->lane_count; i++)
		sum += sender->lanes[i].next_sequence;
	return sum;
}

static const char *why_again(const struct weft_sender *sender, bool by_driver)
{
	if (sender->status < 0)
		return "the sender is not ready: try again at WEFT_SENDER_WRITABLE";
	return by_driver ? "there is no room to queue the message: try again at WEFT_SENDER_WRITABLE"
			 : "the window is full until the receiver catches up: try again at WEFT_SENDER_WRITABLE";
}

/* Whether ACKs tell when the sender's path has room. */
static bool has_acks(const struct weft_sender *sender)
{
	return sender->status == 0 && weft__link_ends_with_acks(sender->link);
}

static bool is_path_full(const struct weft_sender *sender)
{
	if (!has_acks(sender))
		return false;
	for (unsigned int i = 0; i < sender->lane_count; i++)
		if (weft__path_has_room(sender->path, (enum weft_class)sender->class_,
					weft__meta(WEFT__DATA, 0, sender->lanes[i].id, 0)))
			return false;
	return true;
}

void weft__sender_wake(struct weft_sender *sender)
{
	if (weft_list_empty(&sender->in_blocked) || sender->status < 0 || is_path_full(sender))
		return;
	weft_list_remove(&sender->in_blocked);
	sender->woken_sequence = sequence_of(sender);
	if (sender->wants_writable)
		weft__sender_event(sender, WEFT_SENDER_WRITABLE, 0);
}

/* The ACK may also have freed memory that all links share. The sender that has waited longest gets that first. */
static bool on_room(struct weft_path *path)
{
	struct weft_list *blocked = weft__channels(path->port->user)->senders.blocked;
	struct weft__link *link = path->user;
	bool any = false;

	for (unsigned int priority = 0; priority < WEFT_PRIORITY_COUNT; priority++) {
		struct weft_list *first = weft_list_pop_front(&blocked[priority]);

		if (!first)
			continue;
		any = true;
		weft_list_push_back(&blocked[priority], first);
		weft__sender_wake(WEFT_CONTAINER_OF(first, struct weft_sender, in_blocked));
	}
	if (link)
		WEFT_LIST_FOR_EACH(at, &link->users.senders)
			weft__sender_wake(WEFT_CONTAINER_OF(at, struct weft_sender, in_link));
	return any;
}

static void await_room(const struct weft_sender *sender)
{
	struct weft_port *port = sender->path->port;

	if (has_acks(sender))
		weft__path_await_room(port, on_room);
	else if (port->driver->size > offsetof(struct weft_driver, await_room) && port->driver->await_room)
		port->driver->await_room(port, on_room);
}

static void block(struct weft_sender *sender)
{
	struct weft__context *context = sender->context;
	struct weft_list *blocked = &weft__channels(context)->senders.blocked[sender->endpoint->channel->opts.priority];

	/* A sender that was woken and found all room taken by others comes first the next time. */
	if (sender->woken_sequence == sequence_of(sender)) {
		weft_list_push_front(blocked, &sender->in_blocked);
	} else {
		weft_list_push_back(blocked, &sender->in_blocked);
		context->retry.wait_ns = is_path_full(sender) ? context->retry.wait_ns : WEFT__RETRY_FIRST_NS;
	}
	if (sender->status == 0)
		await_room(sender);
	weft__context_retry_soon(context);
}

int weft__sender_again(struct weft_sender *sender, bool by_driver)
{
	struct weft__context *context = sender->context;

	context->stats.again++;
	sender->endpoint->metrics->backpressure++;
	if (sender->link)
		sender->link->metrics->backpressure++;
	WEFT__PROBE(backpressure, sender->peer, &sender->endpoint->channel->name[0]);
	sender->wants_writable = true;
	if (by_driver && weft_list_empty(&sender->in_blocked))
		block(sender);
	return weft_set_error_static(WEFT_EAGAIN, why_again(sender, by_driver));
}

/* Waits for its peer again. What lacks for that may be there in a moment. */
static void rejoin(struct weft_sender *sender)
{
	if (weft__sender_join_link(sender) == 0)
		return;
	weft_list_push_back(&weft__channels(sender->context)->senders.blocked[sender->endpoint->channel->opts.priority],
			    &sender->in_blocked);
	weft__context_retry_soon(sender->context);
}

/* The driver may have room again. */
static void unblock(struct weft_sender *sender)
{
	weft_list_remove(&sender->in_blocked);
	if (!sender->link && sender->opts.wait_for_peer) {
		rejoin(sender);
		return;
	}
	if (sender->wants_writable && is_path_full(sender)) {
		block(sender);
		return;
	}
	sender->woken_sequence = sequence_of(sender);
	if (sender->wants_writable && sender->status == 0)
		weft__sender_event(sender, WEFT_SENDER_WRITABLE, 0);
}

void weft__senders_retry(struct weft_timer *timer, void *user)
{
	struct weft__context *context = user;
	struct weft_list due;
	bool any = false;

	(void)timer;
	weft_list_init(&due);
	context->retry.wait_ns = context->retry.wait_ns * 2 < RETRY_MAX_NS ? context->retry.wait_ns * 2 : RETRY_MAX_NS;
	for (unsigned int priority = 0; priority < WEFT_PRIORITY_COUNT; priority++)
		while (!weft_list_empty(&weft__channels(context)->senders.blocked[priority]))
			weft_list_push_back(&due,
					    weft_list_pop_front(&weft__channels(context)->senders.blocked[priority]));
	while (!weft_list_empty(&due)) {
		unblock(WEFT_CONTAINER_OF(due.next, struct weft_sender, in_blocked));
		any = true;
	}
	if (!any && weft_list_empty(&weft__links(context)->busy)) /* a stalled peer must not keep the worker awake */
		context->retry.wait_ns = WEFT__RETRY_FIRST_NS;
}

void weft__senders_stop(struct weft__context *context)
{
	WEFT_LIST_FOR_EACH(endpoint, &weft__channels(context)->endpoints.all)
		WEFT_LIST_FOR_EACH(at, &WEFT_CONTAINER_OF(endpoint, struct weft__endpoint, in_context)->senders) {
			struct weft_sender *sender = WEFT_CONTAINER_OF(at, struct weft_sender, in_endpoint);

			sender->quick = false;
			sender->opts.wait_for_peer = false; /* so a connect that fails ends the wait */
		}
}

static void run_event(struct weft_sender *sender)
{
	enum weft_sender_event event = (enum weft_sender_event)sender->events[0];

	/* One at a time: its callback may close the sender. */
	weft_list_remove(&sender->in_events);
	memmove(&sender->events[0], &sender->events[1], --sender->event_count);
	if (sender->event_count)
		weft_list_push_back(&weft__channels(sender->context)->senders.events, &sender->in_events);
	if (event >= WEFT_SENDER_LOST && !sender->link && sender->opts.wait_for_peer)
		rejoin(sender);
	if (sender->unsent)
		weft__unsent_flush(sender);
	if (sender->opts.on_event)
		sender->opts.on_event(sender, event, sender->causes[event], sender->opts.user);
}

unsigned int weft__senders_run_events(struct weft__context *context, unsigned int max)
{
	unsigned int count = 0;

	while (count < max && !weft_list_empty(&weft__channels(context)->senders.events)) {
		run_event(
			WEFT_CONTAINER_OF(weft__channels(context)->senders.events.next, struct weft_sender, in_events));
		count++;
	}
	return count;
}
