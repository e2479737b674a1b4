/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Senders: opened, made ready, lost, and the events about that, which are delivered in the worker's turn.
 */
#include "channel/channel_private.h"
#include "link/move.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <weft/opts.h>

void weft_sender_opts_init(struct weft_sender_opts *opts, size_t size)
{
	const struct weft_sender_opts defaults = {0};

	weft_opts_fill(opts, size, &defaults, sizeof defaults);
}

static void init_lists(struct weft_sender *sender)
{
	weft_list_init(&sender->in_link);
	weft_list_init(&sender->in_events);
	weft_list_init(&sender->in_blocked);
	weft_list_init(&sender->in_requesters);
	for (unsigned int i = 0; i < sender->lane_count; i++) {
		weft_list_init(&sender->lanes[i].unacked);
		weft_list_init(&sender->lanes[i].copies);
		weft_list_init(&sender->lanes[i].dirty);
		weft_list_init(&sender->lanes[i].staged);
		weft_list_init(&sender->lanes[i].in_staged);
	}
}

/* Joins the link to the peer and takes lanes on it. */
static int join_link(struct weft_sender *sender)
{
	struct weft__link *link;
	int rc = weft__link_to(sender->station, sender->peer, &sender->selector, &link);

	for (unsigned int i = 0; rc == 0 && i < sender->lane_count; i++) {
		sender->lanes[i].sender = sender;
		sender->lanes[i].class_ = sender->class_;
		rc = weft__tx_lane_open(link, &sender->lanes[i]);
	}
	if (rc < 0) {
		for (unsigned int i = 0; i < sender->lane_count; i++)
			weft__tx_lane_close(&sender->lanes[i], -WEFT_ECLOSED);
		return rc;
	}
	sender->link = link;
	sender->status = -WEFT_EAGAIN;
	weft_list_push_back(&link->senders, &sender->in_link);
	return 0;
}

int weft_sender_open(struct weft_worker *worker, struct weft_channel *channel, const char *peer,
		     const struct weft_sender_opts *opts, struct weft_sender **out)
{
	struct weft__station *station = weft__station_of(worker);
	struct weft__view *view;
	struct weft_sender *sender;
	struct weft_sender_opts full;
	int rc = weft__station_check_thread(station, "weft_sender_open");

	if (rc == 0)
		rc = WEFT_OPTS_TAKE(weft_sender_opts, &full, opts);
	if (rc < 0)
		return rc;
	if (!peer || strlen(peer) > 2 * WEFT_NAME_MAX + 1)
		return weft_set_error(WEFT_EINVAL, "a peer's name is NODE or NODE/WORKER, each at most %d bytes",
				      WEFT_NAME_MAX);
	if (station->closing)
		return weft_set_error(WEFT_ECLOSED, "no sender to \"%s\": the worker is being closed", peer);
	view = weft__view_of(station, channel);
	if (!view)
		return weft_set_error(WEFT_EINVAL, "channel \"%s\" has not reached this worker: give it a turn first",
				      channel->name);
	sender = calloc(1, sizeof *sender + channel->opts.lanes * sizeof *sender->lanes + strlen(peer) + 1);
	if (!sender)
		return weft_set_error(WEFT_ENOMEM, "no memory for a sender to \"%s\"", peer);
	sender->station = station;
	sender->view = view;
	sender->opts = full;
	sender->peer = strcpy((char *)&sender->lanes[channel->opts.lanes], peer);
	sender->lane_count = channel->opts.lanes;
	sender->lane0 = &sender->lanes[0];
	sender->class_ = weft__class_of(channel->opts.priority);
	sender->delivery = (uint8_t)channel->opts.delivery;
	sender->max_message_bytes = channel->opts.max_message_bytes;
	init_lists(sender);
	rc = weft__selector_init(&sender->selector, station->node, &full);
	if (rc == 0)
		rc = join_link(sender);
	if (rc < 0) {
		free(sender);
		return rc;
	}
	weft_list_push_back(&view->senders, &sender->in_view);
	*out = sender;
	return 0;
}

/* What the driver has not taken is dropped with the lanes. */
static void close_lanes(struct weft_sender *sender, int cause)
{
	uint64_t bytes = 0;

	for (unsigned int i = 0; i < sender->lane_count; i++)
		bytes += weft__lane_queued_bytes(&sender->lanes[i]);
	if (sender->link && !sender->link->end_reported)
		weft__link_report_loss(sender->link, bytes, cause);
	for (unsigned int i = 0; i < sender->lane_count; i++)
		weft__tx_lane_close(&sender->lanes[i], cause);
}

void weft_sender_close(struct weft_sender **sender_ptr)
{
	struct weft_sender *sender = *sender_ptr;

	if (!sender)
		return;
	*sender_ptr = NULL;
	if (weft__node_forked(sender->station->node))
		return;
	WEFT__ASSERT_OWNER(sender->station);
	weft__requests_end(sender, -WEFT_ECLOSED);
	close_lanes(sender, -WEFT_ECLOSED);
	/* The callbacks of what just ended still know the sender's user; nothing refers to the sender itself. */
	weft_list_remove(&sender->in_link);
	weft_list_remove(&sender->in_view);
	weft_list_remove(&sender->in_events);
	weft_list_remove(&sender->in_blocked);
	weft_list_remove(&sender->in_requesters);
	if (sender->link && sender->link->state == WEFT__LINK_DORMANT && weft_list_empty(&sender->link->senders))
		weft__link_end(sender->link, -WEFT_ECLOSED); /* nobody is left who could wake it */
	free(sender->requests);
	free(sender);
}

/* For who waits: there is an outcome, or the link has to be woken. */
static bool has_news(void *user)
{
	const struct weft_sender *sender = user;

	return sender->status != -WEFT_EAGAIN || (sender->parked && sender->link->state == WEFT__LINK_DORMANT);
}

/* A peer that is at a resource limit refuses a connection with the same codes as we do. */
static const char *whose_limit(int error)
{
	return error == -WEFT_EMFILE || error == -WEFT_ENOMEM ? ", in the peer's process or in this one" : "";
}

/* A sender that waits for its peer keeps trying at a resource limit too. The text of errno makes the message name the limit. */
static int time_out(const struct weft_sender *sender)
{
	bool is_up = sender->link && sender->link->state == WEFT__LINK_UP;
	int error = sender->link && !is_up && sender->link->connect_error ? sender->link->connect_error
									  : sender->last_cause;

	if (!is_up && (error == -WEFT_EMFILE || error == -WEFT_ENOMEM))
		return weft_set_error(WEFT_ETIMEDOUT, "no connection to \"%s\" in time: %s%s", sender->peer,
				      strerror(-error), whose_limit(error));
	if (error == -WEFT_EMSGSIZE)
		return weft_set_error(WEFT_ETIMEDOUT, "no connection to \"%s\" in time: the route's MTU is too small",
				      sender->peer);
	if (!is_up)
		return weft_set_error(WEFT_ETIMEDOUT, "no connection to \"%s\" in time: %s", sender->peer,
				      error ? weft_error_text(error) : "it has not answered");
	return weft_set_error(WEFT_ETIMEDOUT, "\"%s\" has not opened channel \"%s\" in time", sender->peer,
			      sender->view->channel->name);
}

int weft_sender_wait(struct weft_sender *sender, uint64_t deadline_ns)
{
	struct weft_worker *worker = sender->station->worker;
	int rc = weft__station_check_thread(sender->station, "weft_sender_wait");

	if (rc < 0)
		return rc;
	/* A turn inside a handler would take the message away under it, and hand out later ones first. */
	if (weft_worker_in_callback(worker))
		return weft_set_error(WEFT_EINVAL, "no sender can be waited for inside a callback: use its on_event");
	while (sender->status == -WEFT_EAGAIN) {
		if (sender->parked)
			weft__link_wake(sender->link);
		if (weft_clock_now(weft_worker_clock(worker)) >= deadline_ns)
			return time_out(sender);
		if (sender->station->node->simulation)
			weft_simulation_run(sender->station->node->simulation, deadline_ns, has_news, sender);
		else
			weft_worker_turn(worker, deadline_ns);
	}
	if (sender->status < 0 && *sender->stranger)
		weft_set_error(sender->status, "no sender to \"%s\": \"%s\" answers at its address", sender->peer,
			       sender->stranger);
	else if (sender->status < 0)
		weft_set_error(sender->status, "no sender to \"%s\": %s%s", sender->peer,
			       weft_error_text(sender->status), whose_limit(sender->status));
	return sender->status;
}

int weft_sender_status(const struct weft_sender *sender)
{
	if (weft__node_forked(sender->station->node))
		return weft__node_fork_check(sender->station->node);
	/* Closed for being idle is as good as ready: a send opens it. So is one whose path is being exchanged. */
	if (sender->parked && (sender->link->state == WEFT__LINK_DORMANT || sender->link->state == WEFT__LINK_MOVING ||
			       sender->link->state == WEFT__LINK_UP))
		return 0;
	return sender->status;
}

const char *weft_sender_stranger(const struct weft_sender *sender)
{
	return *sender->stranger ? sender->stranger : NULL;
}

const char *weft_sender_peer(const struct weft_sender *sender)
{
	return sender->peer;
}

void *weft_sender_user(const struct weft_sender *sender)
{
	return sender->opts.user;
}

/* ---- what happens to it ---- */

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
		weft_list_push_back(&sender->station->events, &sender->in_events);
}

/* Whether the peer has granted credit on each lane. */
static bool lanes_open(const struct weft_sender *sender)
{
	for (unsigned int i = 0; i < sender->lane_count; i++)
		if (!sender->lanes[i].opened)
			return false;
	return true;
}

static void find_quick_max(struct weft_sender *sender)
{
	sender->quick_max = sender->max_message_bytes < sender->inline_max ? (uint32_t)sender->max_message_bytes
									   : sender->inline_max;
}

/* Whether nothing is to be kept of what it sends. */
static bool is_quick_kind(const struct weft_sender *sender)
{
	return sender->delivery == WEFT_RELIABLE && !sender->link->mover && !sender->station->closing;
}

void weft__sender_limit(struct weft_sender *sender, uint64_t max_message_bytes)
{
	uint64_t ours = sender->view->channel->opts.max_message_bytes;

	sender->max_message_bytes = ours < max_message_bytes ? ours : max_message_bytes;
	find_quick_max(sender);
}

void weft__sender_ready(struct weft_sender *sender)
{
	struct weft__link *link = sender->link;

	if (!link || link->state != WEFT__LINK_UP || weft__move_under_way(link))
		return;
	sender->path = link->path;
	sender->inline_max = link->path->port->inline_max;
	sender->straight_max = link->mover ? 0 : sender->inline_max;
	find_quick_max(sender);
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
	weft_list_push_back(&to->senders, &sender->in_link);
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
	close_lanes(sender, cause);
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

int weft__sender_again(struct weft_sender *sender, bool by_driver)
{
	struct weft__station *station = sender->station;

	station->stats.again++;
	sender->wants_writable = true;
	if (by_driver && weft_list_empty(&sender->in_blocked)) {
		struct weft_list *blocked = &station->blocked[sender->view->channel->opts.priority];

		/* Who was told to try again and found all room taken by others comes first the next time. */
		if (sender->woken_sequence && sender->woken_sequence == sequence_of(sender))
			weft_list_push_front(blocked, &sender->in_blocked);
		else
			weft_list_push_back(blocked, &sender->in_blocked);
		weft__station_retry_soon(station);
	}
	return weft_set_error_static(WEFT_EAGAIN, why_again(sender, by_driver));
}

/* Waits for its peer again. What lacks for that may be there in a moment. */
static void rejoin(struct weft_sender *sender)
{
	if (join_link(sender) == 0)
		return;
	weft_list_push_back(&sender->station->blocked[sender->view->channel->opts.priority], &sender->in_blocked);
	weft__station_retry_soon(sender->station);
}

void weft__sender_unblock(struct weft_sender *sender)
{
	weft_list_remove(&sender->in_blocked);
	if (!sender->link && sender->opts.wait_for_peer) {
		rejoin(sender);
		return;
	}
	sender->woken_sequence = sequence_of(sender);
	if (sender->wants_writable && sender->status == 0)
		weft__sender_event(sender, WEFT_SENDER_WRITABLE, 0);
}

static void run_event(struct weft_sender *sender)
{
	enum weft_sender_event event = (enum weft_sender_event)sender->events[0];

	/* One at a time: its callback may close the sender. */
	weft_list_remove(&sender->in_events);
	memmove(&sender->events[0], &sender->events[1], --sender->event_count);
	if (sender->event_count)
		weft_list_push_back(&sender->station->events, &sender->in_events);
	if (event >= WEFT_SENDER_LOST && !sender->link && sender->opts.wait_for_peer)
		rejoin(sender);
	if (sender->opts.on_event)
		sender->opts.on_event(sender, event, sender->causes[event], sender->opts.user);
}

unsigned int weft__senders_run_events(struct weft__station *station, unsigned int max)
{
	unsigned int count = 0;

	while (count < max && !weft_list_empty(&station->events)) {
		run_event(WEFT_CONTAINER_OF(station->events.next, struct weft_sender, in_events));
		count++;
	}
	return count;
}
