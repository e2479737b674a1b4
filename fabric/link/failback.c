/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Failback: returning to a better candidate while the path works. Replies are not retransmitted, so the switch happens when no
 * request is in flight:
 *
 *   1. The initiator opens the better path. Both sides hold it, and keep using the old one. The runners do the handshake, which
 *      proves nothing about the workers' ports, so the initiator waits until a probe on the path is acknowledged.
 *   2. The initiator stops sending, waits for its requests to end, and asks (WEFT__BACK_ASK).
 *   3. The acceptor does the same, agrees, and leaves the old path. The rest is as in a failover; see resume.c.
 *
 * Senders are stopped for a few milliseconds at most: if requests take longer, the failback is postponed. If either path breaks
 * meanwhile, the link fails over as usual.
 */
#include "link/failover.h"
#include "link/failover_private.h"
#include "link/flush.h"
#include "link/path_switch.h"
#include "link/upcalls.h"
#include "wire/meta.h"

#include <weft/log.h>

#define POLL_NS UINT64_C(200000)
#define POLLS_MAX 25u                 /* for requests to end, on each side */
#define ANSWER_NS UINT64_C(100000000) /* for the acceptor's answer */
#define PROBE_POLL_NS UINT64_C(4000000)
#define PROBE_POLLS_MAX 250u

static void drain_requests(struct weft__link *link)
{
	link->failover->failback = WEFT__FAILBACK_DRAINING;
	link->failover->failback_polls = 0;
	weft__senders_park(link);
	/* Switch from the timer, not while this turn's frames are handled. */
	weft__failover_set_timer(link, &link->failover->failback_timer, 0);
}

/* Closes the better path. */
static void close_next_path(struct weft__failover *failover)
{
	if (failover->next_path)
		weft__placeholder_release(failover->next_path);
	failover->next_path = NULL;
}

static void resume_senders(struct weft__link *link)
{
	if (link->failover->failback == WEFT__FAILBACK_NONE)
		return;
	link->failover->failback = WEFT__FAILBACK_NONE;
	weft_timer_cancel(link->context->worker, &link->failover->failback_timer);
	weft__senders_ready(link);
	weft__link_busy(link); /* what was held back */
}

void weft__failback_cancel(struct weft__link *link)
{
	close_next_path(link->failover);
	resume_senders(link);
}

/* The initiator tries again later. */
static void postpone(struct weft__link *link)
{
	weft__failback_cancel(link);
	if (link->failover->is_initiator)
		weft__failback_schedule(link);
}

static void switch_path(struct weft__link *link)
{
	struct weft__failover *failover = link->failover;
	struct weft__link *next = failover->next_path;
	struct weft_path *path = next->path;

	failover->failback = WEFT__FAILBACK_NONE;
	failover->next_path = NULL;
	weft_timer_cancel(link->context->worker, &failover->failback_timer);
	if (failover->is_initiator)
		failover->current = failover->failback_to;
	next->path = NULL;
	weft__placeholder_release(next);
	if (weft__failover_leave_path(link))
		weft__failover_take_path(link, path);
	else
		path->port->driver->disconnect(path);
}

static bool send_control(struct weft__link *link, enum weft__kind kind)
{
	return weft__link_control(link, WEFT_CLASS_EXPRESS, weft__meta(kind, 0, 0, 0), NULL, 0);
}

/* No request is in flight any more. False if the driver had no room. */
static bool send_request_or_consent(struct weft__link *link)
{
	if (!send_control(link, link->failover->is_initiator ? WEFT__BACK_ASK : WEFT__BACK_YES))
		return false;
	if (!link->failover->is_initiator) {
		switch_path(link);
		return true;
	}
	link->failover->failback = WEFT__FAILBACK_REQUESTED;
	weft__failover_set_timer(link, &link->failover->failback_timer, ANSWER_NS);
	return true;
}

/* The peer drops frames on a path that it only holds. Without WEFT_TX_CONTROL, the probe counts as unacknowledged bytes. */
static void send_probe(struct weft__link *link, struct weft_path *path)
{
	struct weft_tx_frame frame = {.meta = weft__meta(WEFT__BACK_NO, 0, 0, 0)};

	if (path->port->tx(path, WEFT_CLASS_EXPRESS, &frame, 1, 0, NULL) != 1) {
		postpone(link);
		return;
	}
	link->failover->failback = WEFT__FAILBACK_PROBING;
	link->failover->failback_polls = 0;
	weft__failover_set_timer(link, &link->failover->failback_timer, PROBE_POLL_NS);
}

static void check_probe(struct weft__link *link)
{
	struct weft__failover *failover = link->failover;
	struct weft_path *path = failover->next_path->path;

	if (link->idle.state != WEFT__AWAKE) {
		postpone(link);
	} else if (!path->port->driver->unacked_bytes(path)) {
		drain_requests(link);
	} else if (++failover->failback_polls < PROBE_POLLS_MAX) {
		weft__failover_set_timer(link, &failover->failback_timer, PROBE_POLL_NS);
	} else {
		weft_log(WEFT_LOG_INFO, "link", "peer %s no failback: address %u connects but carries no data",
			 link->peer, failover->failback_to);
		postpone(link);
	}
}

static void on_timer(struct weft_timer *timer, void *user)
{
	struct weft__link *link = user;
	struct weft__failover *failover = link->failover;

	if (failover->failback == WEFT__FAILBACK_PROBING) {
		check_probe(link);
		return;
	}
	if (failover->failback == WEFT__FAILBACK_DRAINING) {
		if (!weft__senders_have_requests(link) && send_request_or_consent(link))
			return;
		if (++failover->failback_polls < POLLS_MAX) {
			weft__failover_set_timer(link, timer, POLL_NS);
			return;
		}
		if (!failover->is_initiator)
			(void)send_control(link, WEFT__BACK_NO); /* if this fails, the initiator times out */
	}
	postpone(link);
}

void weft__failback_init(struct weft__link *link)
{
	weft_timer_init(&link->failover->failback_timer, on_timer, link);
}

void weft__failback_offer(struct weft__link *link, struct weft_path *path)
{
	struct weft__failover *failover = link->failover;

	close_next_path(failover);
	failover->next_path = weft__placeholder_new(link, path);
	if (!failover->next_path) {
		path->port->driver->disconnect(path);
		if (failover->is_initiator)
			weft__failback_schedule(link);
		return;
	}
	if (!failover->is_initiator)
		return; /* until it is asked */
	/* Only a datagram network can lose data behind a working handshake. */
	if (path->port->driver->unacked_bytes && !path->port->driver->addresses)
		send_probe(link, path);
	else
		drain_requests(link);
}

void weft__failback_receive(struct weft__link *link, const struct weft_rx_frame *frame)
{
	struct weft__failover *failover = link->failover;

	switch (weft__meta_kind(frame->meta)) {
	case WEFT__BACK_ASK:
		if (failover->is_initiator || !failover->next_path || weft__failover_in_progress(link)) {
			(void)send_control(link, WEFT__BACK_NO);
			break;
		}
		drain_requests(link);
		break;
	case WEFT__BACK_YES:
		if (!failover->is_initiator)
			weft__link_violation(link, "it failed back without being asked");
		else if (failover->failback == WEFT__FAILBACK_REQUESTED && failover->next_path)
			switch_path(link);
		else /* too late: the peer has left this path, and the other one is closed */
			weft__failover_start(link);
		break;
	default:
		if (failover->failback == WEFT__FAILBACK_REQUESTED)
			postpone(link);
	}
}
