/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Links without traffic are closed, and opened by the next send. Nothing may be lost by that, so the two sides agree:
 *
 *   1. One side finds the link idle, stops sending, and asks: in both classes, since each keeps its order, so that the
 *      peer has everything that was sent before when it has the question twice.
 *   2. The peer, if nothing is pending there, stops sending and says yes, in both classes again. Else it says no.
 *   3. The first, if nothing has come meanwhile, says so and closes the path. Else it says that it is off.
 *
 * Both may ask at once: the one with the larger incarnation insists, the other drops its own question.
 *
 * An answer is a matter of a moment. Who has waited for PATIENCE_NS does not wait for ever: one that asked says that it
 * is off and goes on; one that agreed closes the path itself, which the peer takes as it would its own closing.
 *
 * The last word, that a path goes and the link does not, is also said on a path that was made once too often.
 */
#include "link/idle.h"

#include "link/failover.h"
#include "link/flush.h"
#include "link/links.h"
#include "link/replay.h"
#include "link/upcalls.h"
#include "wire/meta.h"

#include <weft/links.h>

#define BOTH_CLASSES ((1 << WEFT_CLASS_COUNT) - 1)
#define PATIENCE_NS UINT64_C(1000000000)
#define READ_NS (PATIENCE_NS / 10) /* the last part of it, which a stall of this worker does not use up */
#define LOOK_MIN_NS UINT64_C(1000000)
#define LOOK_MAX_NS UINT64_C(30000000000)

/* ---- is it idle? ---- */

uint64_t weft__idle_activity(const struct weft__link *link)
{
	uint64_t sum = link->lanes.next_generation;

	for (unsigned int i = 0; i < WEFT__LINK_LANES; i++) {
		if (weft__tx_lane_at(link, i))
			sum += weft__tx_lane_at(link, i)->next_sequence;
		if (weft__rx_lane_at(link, i))
			sum += weft__rx_lane_at(link, i)->next_sequence + 1;
	}
	return sum;
}

static bool lanes_quiet(const struct weft__link *link)
{
	for (unsigned int i = 0; i < WEFT__LINK_LANES; i++) {
		const struct weft__tx_lane *tx = weft__tx_lane_at(link, i);
		const struct weft__rx_lane *rx = weft__rx_lane_at(link, i);

		if (tx && (!tx->opened || tx->staged_count || tx->latest.buf || !weft_list_empty(&tx->unacked)))
			return false;
		if (rx && (rx->held_messages || rx->to_tell || rx->reset_due ||
			   (rx->endpoint && weft__endpoint_watches_peers(rx->endpoint))))
			return false;
	}
	return true;
}

/* Whether nothing is pending on this side. */
static bool is_quiet(const struct weft__link *link)
{
	return link->state == WEFT__LINK_UP && !link->closing && !link->users.kept_loans && !link->connect.is_pending &&
	       !weft__failover_in_progress(link) && !weft__replay_bytes(link) && !link->lanes.closes_due[0] &&
	       !link->lanes.closes_due[1] && weft_list_empty(&link->users.replies) &&
	       weft_list_empty(&link->lanes.tx_dirty) && weft_list_empty(&link->lanes.rx_dirty) && lanes_quiet(link) &&
	       !link->users.call_count && weft__senders_are_quiet(link);
}

void weft_worker_close_unused_links(struct weft_worker *worker, uint64_t idle_ns)
{
	struct weft__links *links = weft__links(weft__context_of(worker));

	links->idle_ns = idle_ns;
	links->keeps_used = true;
}

static bool is_remote(const struct weft__link *link)
{
	return link->peer_uid == UINT32_MAX;
}

static bool is_kept(const struct weft__link *link)
{
	return weft__links(link->context)->keeps_used && !(is_remote(link) && weft_list_empty(&link->users.senders));
}

/* ---- asking ---- */

static void tell(struct weft__link *link, enum weft__kind what, unsigned int classes, uint32_t round)
{
	link->idle.tx_kind = (uint8_t)what;
	link->idle.tx_classes = (uint8_t)classes;
	link->idle.tx_round = round;
	weft__link_busy(link);
}

static void stop_sending(struct weft__link *link, enum weft__idle_state state)
{
	link->idle.state = (uint8_t)state;
	link->idle.wake_wanted = link->idle.is_extended = false;
	weft_timer_set(link->context->worker, &link->idle.timeout,
		       weft_worker_now(link->context->worker) + PATIENCE_NS - READ_NS);
	weft__senders_park(link);
}

static void go_on(struct weft__link *link)
{
	link->idle.state = WEFT__AWAKE;
	weft_timer_cancel(link->context->worker, &link->idle.timeout);
	link->idle.active_ns = weft_worker_now(link->context->worker);
	weft__senders_unpark(link);
	weft__link_busy(link); /* what was held back */
}

/* When both ask at once. */
static bool own_question_counts(const struct weft__link *link)
{
	return link->context->node->incarnation > link->peer_incarnation;
}

static void ask(struct weft__link *link)
{
	stop_sending(link, WEFT__IDLE_ASKED);
	link->idle.agreed_classes = 0;
	if (own_question_counts(link)) /* else half of the peer's may have come, and is to be answered */
		link->idle.asked_classes = 0;
	link->idle.activity = weft__idle_activity(link);
	tell(link, WEFT__IDLE_ASK, BOTH_CLASSES, ++link->idle.round);
}

/* Links within one node stay: their two ends could not tell whose question counts. */
static bool may_ask(const struct weft__link *link)
{
	return link->state == WEFT__LINK_UP && link->idle.state == WEFT__AWAKE && is_quiet(link) &&
	       link->peer_incarnation != link->context->node->incarnation;
}

/* ---- looking ---- */

static void look_later(struct weft__context *context)
{
	uint64_t wait_ns = weft__links(context)->idle_ns / 4;

	if (!weft__links(context)->idle_ns || weft_timer_is_set(&weft__links(context)->idle_timer))
		return;
	wait_ns = wait_ns < LOOK_MIN_NS ? LOOK_MIN_NS : wait_ns > LOOK_MAX_NS ? LOOK_MAX_NS : wait_ns;
	weft_timer_set(context->worker, &weft__links(context)->idle_timer, weft_worker_now(context->worker) + wait_ns);
}

void weft__idle_watch(struct weft__link *link)
{
	link->idle.active_ns = weft_worker_now(link->context->worker);
	link->idle.activity = weft__idle_activity(link);
	look_later(link->context);
}

/* Notes whether there was traffic since the last look. */
static void look_at(struct weft__link *link, uint64_t now_ns)
{
	uint64_t activity = weft__idle_activity(link);

	if (link->idle.state != WEFT__AWAKE || activity == link->idle.activity)
		return;
	link->idle.activity = activity;
	link->idle.active_ns = now_ns;
}

void weft__idle_look(struct weft_timer *timer, void *user)
{
	struct weft__context *context = user;
	uint64_t now_ns = weft_worker_now(context->worker);
	bool any = false;

	(void)timer;
	WEFT_LIST_FOR_EACH(at, &weft__links(context)->table.all) {
		struct weft__link *link = WEFT_CONTAINER_OF(at, struct weft__link, in_context);

		if (link->state != WEFT__LINK_UP)
			continue;
		any = true;
		look_at(link, now_ns);
		if (now_ns - link->idle.active_ns >= weft__links(context)->idle_ns && !is_kept(link) && may_ask(link))
			ask(link);
	}
	if (any)
		look_later(context);
}

/* Ours to close, or being closed. What we have agreed to is the peer's to close, or not: it may call it off. */
static bool is_on_its_way(const struct weft__link *link)
{
	return link->idle.state == WEFT__IDLE_ASKED || link->idle.state == WEFT__IDLE_DUE ||
	       link->idle.state == WEFT__IDLE_CLOSING;
}

bool weft__idle_close_one(struct weft__context *context)
{
	struct weft__link *oldest = NULL;
	uint64_t now_ns = weft_worker_now(context->worker);
	bool agreed_one = false;

	WEFT_LIST_FOR_EACH(at, &weft__links(context)->table.all) {
		struct weft__link *link = WEFT_CONTAINER_OF(at, struct weft__link, in_context);

		if (link->state == WEFT__LINK_UP && is_on_its_way(link))
			return true;
		/* Nobody here has anything on it, and its peer may never come again. */
		if (link->state == WEFT__LINK_FAILOVER && weft_list_empty(&link->users.senders) &&
		    !weft__failover_has_pending(link)) {
			weft__link_end(link, -WEFT_EPEERRESET);
			return true;
		}
		agreed_one |= link->state == WEFT__LINK_UP && link->idle.state == WEFT__IDLE_AGREED;
		look_at(link, now_ns);
		if (may_ask(link) && (!oldest || link->idle.active_ns < oldest->idle.active_ns))
			oldest = link;
	}
	if (oldest)
		ask(oldest);
	return oldest || agreed_one;
}

/* ---- what the peer says ---- */

static void asked(struct weft__link *link, unsigned int class_, uint32_t round)
{
	if (round == link->idle.peer_canceled_round)
		return; /* called off already: that came by the other class */
	if (link->idle.state == WEFT__IDLE_ASKED || link->idle.state == WEFT__IDLE_DUE) {
		if (own_question_counts(link))
			return; /* it drops its own question when it gets ours */
		go_on(link);
	}
	if (round != link->idle.peer_round)
		link->idle.asked_classes = 0;
	link->idle.peer_round = round;
	link->idle.asked_classes |= (uint8_t)(1u << class_);
	if (link->idle.asked_classes != BOTH_CLASSES)
		return;
	link->idle.asked_classes = 0;
	if (!is_quiet(link) || (is_remote(link) && is_kept(link))) {
		tell(link, WEFT__IDLE_NO, 1u << WEFT_CLASS_EXPRESS, round);
		return;
	}
	stop_sending(link, WEFT__IDLE_AGREED);
	tell(link, WEFT__IDLE_YES, BOTH_CLASSES, round);
}

static void agreed(struct weft__link *link, unsigned int class_, uint32_t round)
{
	if (link->idle.state != WEFT__IDLE_ASKED || round != link->idle.round)
		return;
	link->idle.agreed_classes |= (uint8_t)(1u << class_);
	if (link->idle.agreed_classes != BOTH_CLASSES)
		return;
	/* Not from inside the frames of this turn: the path would go under them. */
	link->idle.state = WEFT__IDLE_DUE;
	weft__link_busy(link);
}

static void called_off(struct weft__link *link, uint32_t round)
{
	link->idle.peer_canceled_round = round;
	if (link->idle.state == WEFT__IDLE_AGREED && round == link->idle.peer_round)
		go_on(link);
}

void weft__idle_receive(struct weft__link *link, const struct weft_rx_frame *frame)
{
	unsigned int class_ = weft__meta_lane(frame->meta);
	uint32_t round = weft__meta_sequence(frame->meta);

	if (class_ >= WEFT_CLASS_COUNT) {
		weft__link_violation(link, "an idle message with an invalid class");
		return;
	}
	switch (weft__meta_kind(frame->meta)) {
	case WEFT__IDLE_ASK:
		asked(link, class_, round);
		break;
	case WEFT__IDLE_YES:
		agreed(link, class_, round);
		break;
	case WEFT__IDLE_NO:
		if (link->idle.state == WEFT__IDLE_ASKED && round == link->idle.round)
			go_on(link);
		break;
	case WEFT__IDLE_CLOSE:
		if (link->idle.state == WEFT__AWAKE)
			stop_sending(link, WEFT__IDLE_CLOSING);
		link->idle.state = WEFT__IDLE_CLOSING;
		break;
	default:
		called_off(link, round);
	}
}

/* ---- closing ---- */

/* Whether somebody waits for an outcome of what was sent. */
static bool outcomes_due(const struct weft__link *link)
{
	for (unsigned int i = 0; i < WEFT__LINK_LANES; i++) {
		const struct weft__tx_lane *lane = weft__tx_lane_at(link, i);

		if (lane && (lane->staged_count || !weft_list_empty(&lane->unacked)))
			return true;
	}
	return weft__senders_have_requests(link);
}

bool weft__idle_may_rest(const struct weft__link *link)
{
	return !link->users.kept_loans && weft_list_empty(&link->users.replies) && !link->users.call_count &&
	       !outcomes_due(link);
}

/* A closing path does not wait long for control frames, so a network may lose the peer's WEFT__IDLE_CLOSE. Failover has its own check. */
bool weft__idle_expects_close(const struct weft__link *link)
{
	return link->idle.state == WEFT__IDLE_CLOSING ||
	       (link->idle.state == WEFT__IDLE_AGREED && is_remote(link) && !link->failover);
}

bool weft__idle_is_wanted(const struct weft__link *link)
{
	return link->idle.wake_wanted || link->users.latest_count || weft__senders_need_link(link);
}

bool weft__idle_say_close(struct weft_path *path, uint32_t round)
{
	struct weft_tx_frame frame = {.meta = weft__meta(WEFT__IDLE_CLOSE, 0, WEFT_CLASS_EXPRESS, round)};

	return path->port->tx(path, WEFT_CLASS_EXPRESS, &frame, 1, WEFT_TX_CONTROL, NULL) == 1;
}

void weft__idle_overdue(struct weft_timer *timer, void *user)
{
	struct weft__link *link = user;
	uint64_t now_ns = weft_worker_now(link->context->worker);

	if (link->state != WEFT__LINK_UP || link->idle.state == WEFT__AWAKE)
		return;
	/* After a stall, timers run before the peer's answer is read, and messages may follow that answer. */
	if (!link->idle.is_extended) {
		link->idle.is_extended = true;
		weft_timer_set(link->context->worker, timer, now_ns + READ_NS);
		return;
	}
	if (link->idle.state == WEFT__IDLE_ASKED || link->idle.state == WEFT__IDLE_DUE) {
		go_on(link);
		tell(link, WEFT__IDLE_OFF, 1u << WEFT_CLASS_EXPRESS, link->idle.round);
	} else if (!weft__idle_may_rest(link)) {
		weft__link_violation(link, "it asked to close an idle link, and then went on using it");
	} else {
		/* No room for the word: then the peer learns only that the path was closed. */
		(void)weft__idle_say_close(link->path, link->idle.peer_round);
		weft__link_rest(link);
	}
}

/* ---- at the end of a turn ---- */

static bool tell_in(struct weft__link *link, enum weft__kind what, unsigned int class_, uint32_t round)
{
	return weft__link_control(link, (enum weft_class)class_, weft__meta(what, 0, (uint16_t)class_, round), NULL, 0);
}

bool weft__idle_flush(struct weft__link *link)
{
	if (link->idle.state == WEFT__IDLE_DUE) {
		if (!link->idle.wake_wanted && is_quiet(link) && weft__idle_activity(link) == link->idle.activity) {
			if (!weft__idle_say_close(link->path, link->idle.round))
				return false;
			weft__link_rest(link);
			return true;
		}
		go_on(link);
		tell(link, WEFT__IDLE_OFF, 1u << WEFT_CLASS_EXPRESS, link->idle.round);
	}
	while (link->idle.tx_classes) {
		unsigned int class_ = (unsigned int)__builtin_ctz(link->idle.tx_classes);

		if (!tell_in(link, (enum weft__kind)link->idle.tx_kind, class_, link->idle.tx_round))
			return false;
		link->idle.tx_classes &= (uint8_t)(link->idle.tx_classes - 1);
	}
	return true;
}
