/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A connection's turn: it takes what has come, gains or loses its member, and sends what there is, all in one batch.
 */
#include "client/control_private.h"

#include <stdatomic.h>
#include <stdio.h>
#include <unistd.h>
#include <weft_internal/idle.h>

#define FAST_TICK_NS (8 * CLIENT_MS)
#define SLOW_TICK_NS (250 * CLIENT_MS)
#define CONNECT_NS (2000 * CLIENT_MS)

void weft__control_tell(struct weft_control *control, enum weft_control_event event)
{
	if (event == WEFT_CONTROL_LOST)
		weft_set_error(WEFT_EPIPE, "%s", control->trouble);
	if (control->on_event)
		control->on_event(control, event, control->user);
}

static int handle(struct weft_control *control, const struct frame *frame, const uint8_t *body)
{
	if (frame->code == WEFT_EACCES)
		snprintf(control->denial, sizeof control->denial, "%.*s", (int)frame->len_bytes, (const char *)body);
	switch (frame->kind) {
	case FRAME_ANSWER:
		weft__calls_answered(control, frame, body);
		return 0;
	case FRAME_CLAIMED:
		return weft__client_session_claimed(control, -frame->code, frame->number);
	case FRAME_SESSION_ENDED:
		if (control->session.id && frame->number == control->session.id)
			weft__client_session_ended(control);
		return 0;
	default:
		return weft__watches_handle(control, frame, body);
	}
}

int weft__control_take_frames(struct weft_control *control)
{
	const uint8_t *body;
	struct frame frame;
	int rc;

	while ((rc = weft__frames_next(&control->inbox, &frame, &body)) == 0)
		if ((rc = handle(control, &frame, body)) < 0)
			return rc;
	weft__frames_consume(&control->inbox, 0);
	if (control->inbox.overflowed || control->outbox.overflowed)
		return -WEFT_ENOMEM;
	return rc == -WEFT_EAGAIN ? 0 : rc;
}

static void leave(struct weft_control *control, int why)
{
	bool was_connected = control->connected;

	snprintf(control->trouble, sizeof control->trouble, "member \"%s\" %s: %s", control->line->member,
		 was_connected ? "is lost" : "cannot be reached", weft_error_text(why));
	if (!was_connected)
		weft__search_shun(control, control->line->door_index, why);
	control->connected = false;
	control->session.phase = SESSION_DETACHED;
	weft__calls_recall(&control->calls);
	weft__watches_recall(control);
	weft__line_close(control, false);
	weft__views_change(&control->views, NULL);
	if (was_connected)
		weft__control_tell(control, WEFT_CONTROL_LOST);
}

static void go_to(struct weft_control *control, const struct offer *offer)
{
	struct view *view = NULL;
	int rc = weft__view_open(offer->view_fd, &view);

	close(offer->view_fd);
	if (rc == 0 && control->line)
		leave(control, -WEFT_ESTALE);
	if (rc == 0)
		rc = weft__line_open(control, offer);
	if (rc < 0) {
		snprintf(control->trouble, sizeof control->trouble, "member \"%s\": %s", offer->member,
			 weft_last_error());
		weft__search_shun(control, offer->door_index, rc);
		control->search.refusal = rc;
		weft__view_close(&view);
		close(offer->door_fd);
		return;
	}
	snprintf(control->trouble, sizeof control->trouble, "member \"%s\" does not answer", offer->member);
	control->group = offer->group;
	control->has_rules = offer->has_rules;
	atomic_store_explicit(&control->is_filtered, offer->is_filtered, memory_order_relaxed);
	weft__network_offered(control, offer->member, &offer->network);
	/* One that has not joined has nothing to read, and may join any group. It sends us away when it does. */
	if (offer->group)
		weft__views_change(&control->views, view);
	else
		weft__view_close(&view);
	if (!atomic_load_explicit(&control->has_zone, memory_order_relaxed)) {
		strcpy(control->zone, offer->zone);
		strcpy(control->first_member, offer->member);
		/* pairs with the acquire in weft__client_zone */
		atomic_store_explicit(&control->has_zone, true, memory_order_release);
	}
}

static void listen_to_member(struct weft_control *control)
{
	struct member_connection *line = control->line;
	int rc = weft__control_take_frames(control);

	if (rc < 0 || line->broken) {
		leave(control, rc < 0 ? rc : line->broken);
	} else if (!control->connected && weft_sender_status(line->sender) == 0) {
		control->connected = true;
		control->search.pause_ns = control->search.failures = 0;
		weft__control_tell(control, WEFT_CONTROL_CONNECTED);
	} else if (!control->connected && weft_worker_now(control->worker) > line->opened_ns + CONNECT_NS) {
		leave(control, -WEFT_ETIMEDOUT);
	}
}

/* The session first: who hears of a lost name can still give up others. */
static void strand(struct weft_control *control)
{
	if (control->session.id)
		weft__client_session_ended(control);
	control->stranded = true;
	weft__calls_fail_all(control, -WEFT_EUNREACHABLE);
	weft__watches_fail_all(control, -WEFT_EUNREACHABLE);
	WEFT_LIST_FOR_EACH(at, &control->observers) {
		struct client_observer *observer = WEFT_CONTAINER_OF(at, struct client_observer, link);

		if (observer->on_stranded)
			observer->on_stranded(observer);
	}
	weft__control_tell(control, WEFT_CONTROL_OTHER_CLUSTER);
}

/* A member that is not current is kept until there is one that is. */
static void look_around(struct weft_control *control)
{
	struct offer offer;

	if (control->stranded)
		return;
	if (control->line && (*control->wanted || weft__views_are_fresh(&control->views)))
		weft__search_stop(control);
	else if (weft__search_is_hopeless(&control->search))
		strand(control);
	else if (weft__search_run(control, weft_worker_now(control->worker), &offer))
		go_to(control, &offer);
}

/* A member that says that it has no leader is not asked again and again. */
static bool may_claim_again(struct weft_control *control)
{
	return control->session.phase == SESSION_PUT_OFF && weft__views_are_fresh(&control->views);
}

static void set_tick(struct weft_control *control)
{
	bool fast = control->calls.count || (!control->connected && !control->stranded) || control->views.next ||
		    control->views.replaced || control->search.best.rank || may_claim_again(control);

	if (weft_timer_is_set(&control->tick) && (control->ticks_fast || !fast))
		return;
	/* The slow tick looks for a better member, and for a leader that can take over the session. */
	if (!fast && *control->wanted && control->session.phase != SESSION_PUT_OFF)
		return;
	control->ticks_fast = fast;
	weft_timer_set(control->worker, &control->tick,
		       weft_worker_now(control->worker) + (fast ? FAST_TICK_NS : SLOW_TICK_NS));
}

static unsigned int turn(void *user)
{
	struct weft_control *control = user;

	if (!control->stirred || control->in_turn)
		return 0;
	control->stirred = false;
	control->in_turn = true;
	if (control->tick_due)
		weft__views_release(&control->views);
	if (control->line)
		listen_to_member(control);
	if (!control->line || control->tick_due || control->search.best.rank)
		look_around(control);
	if (control->tick_due) {
		control->tick_due = false;
		weft__views_advance(&control->views, 0);
		weft__calls_tick(control, weft_worker_now(control->worker));
		if (may_claim_again(control))
			control->session.phase = SESSION_DETACHED;
	}
	weft__watches_send(control);
	if (control->connected) {
		weft__network_send(control);
		weft__client_session_claim(control);
		weft__calls_send(control);
		weft__line_flush(control->line);
	}
	set_tick(control);
	control->in_turn = false;
	return 1;
}

/* Whatever stirs the connection has woken the worker. */
static void arm(void *user)
{
	(void)user;
}

static void on_tick(struct weft_timer *timer, void *user)
{
	struct weft_control *control = user;

	(void)timer;
	control->stirred = control->tick_due = true;
}

void weft__control_start(struct weft_control *control)
{
	strcpy(control->trouble, "no member has been looked for yet");
	control->stirred = true;
	control->poller = (struct weft_poller){.poll = turn, .arm = arm, .user = control};
	weft_timer_init(&control->tick, on_tick, control);
	weft__worker_add_own_poller(control->worker, &control->poller);
}

void weft__control_stop(struct weft_control *control)
{
	weft_timer_cancel(control->worker, &control->tick);
	weft_worker_remove_poller(control->worker, &control->poller);
}
