/* SPDX-License-Identifier: Apache-2.0 */
/*
 * From one path to another: when, by which way, and until when it is tried. What is said then, see resume.c.
 */
#include "link/move.h"

#include "channel/channel_private.h"
#include "link/connect.h"
#include "link/mover.h"

#include <stdlib.h>
#include <string.h>
#include <weft/log.h>

/* A peer that cannot be reached for so long has lost the link; one that may have closed it for being idle, sooner. */
#define MOVE_MAX_NS UINT64_C(10000000000)
#define RESTED_MAX_NS UINT64_C(1000000000)
#define AGAIN_FIRST_NS UINT64_C(1000000)
#define AGAIN_MAX_NS UINT64_C(100000000)
#define BACK_FIRST_NS UINT64_C(250000000)
#define BACK_MAX_NS UINT64_C(16000000000)
#define CALM_NS UINT64_C(60000000000) /* a path that stood for so long is trusted again */

bool weft__move_knows_ways(const struct weft_node *node, const char *peer_node, unsigned int way)
{
	/* Who is reached over a network was not found on this machine. */
	return weft__book_ways(&node->book, peer_node).count > (way ? 2 : 1);
}

void weft__move_set_timer(struct weft__link *link, struct weft_timer *timer, uint64_t wait_ns)
{
	struct weft_worker *worker = link->station->worker;

	weft_timer_set(worker, timer, weft_worker_now(worker) + wait_ns);
}

/* ---- which way ---- */

static void connect_by(struct weft__link *link, unsigned int way)
{
	link->way = (uint8_t)way;
	link->mover->by_choice = link->state == WEFT__LINK_UP;
	if (weft__link_connect(link) < 0) /* the runner has much to do */
		weft__move_set_timer(link, &link->mover->again, AGAIN_FIRST_NS);
}

/* All others in the order of preference from the one that broke on, then that one once more. */
static void try_next(struct weft__link *link)
{
	struct weft__mover *mover = link->mover;
	unsigned int count = weft__book_ways(&link->station->node->book, weft__link_book_name(link)).count;

	while (mover->tried < count) {
		unsigned int way = (mover->at_way + ++mover->tried) % count;

		if (way >= mover->best_way) {
			connect_by(link, way);
			return;
		}
	}
	mover->tried = 0;
	weft__move_set_timer(link, &mover->again, mover->again_ns);
	mover->again_ns = mover->again_ns * 2 < AGAIN_MAX_NS ? mover->again_ns * 2 : AGAIN_MAX_NS;
}

void weft__move_look_later(struct weft__link *link)
{
	struct weft__mover *mover = link->mover;

	mover->probed = mover->best_way;
	mover->activity = weft__idle_activity(link);
	weft__move_set_timer(link, &mover->again, mover->back_ns);
	mover->back_ns = mover->back_ns * 2 < BACK_MAX_NS ? mover->back_ns * 2 : BACK_MAX_NS;
}

static void look_for_better(struct weft__link *link)
{
	if (link->mover->connects && link->mover->at_way > link->mover->best_way)
		weft__move_look_later(link);
}

/* Connections are few: they are left to links that are in use. */
static bool is_worth_a_try(const struct weft__link *link, unsigned int way)
{
	struct weft__ways ways = weft__book_ways(&link->station->node->book, weft__link_book_name(link));

	if (!(ways.connections & 1u << way) || weft__idle_activity(link) != link->mover->activity)
		return true;
	weft_log(WEFT_LOG_DEBUG, "link", "peer %s not in use action no connection is asked for", link->peer);
	return false;
}

/* The better ones, best first. */
static void try_better(struct weft__link *link)
{
	struct weft__mover *mover = link->mover;

	while (mover->probed < mover->at_way && !is_worth_a_try(link, mover->probed))
		mover->probed++;
	if (mover->probed < mover->at_way)
		connect_by(link, mover->probed++);
	else
		weft__move_look_later(link);
}

static void on_again(struct weft_timer *timer, void *user)
{
	struct weft__link *link = user;

	if (link->connect_out)
		return; /* its outcome goes on */
	if (link->state == WEFT__LINK_MOVING)
		try_next(link);
	else if (link->idle != WEFT__AWAKE || weft__move_under_way(link))
		weft__move_set_timer(link, timer, BACK_FIRST_NS);
	else
		try_better(link);
}

/* The peer has closed the link for being idle, as far as can be known: so it is at rest here, too. */
static void rest(struct weft__link *link)
{
	weft_log(WEFT_LOG_DEBUG, "link", "peer %s path broken while idle action closed until the next send",
		 link->peer);
	weft__link_rest(link);
}

static void on_over(struct weft_timer *timer, void *user)
{
	struct weft__link *link = user;

	(void)timer;
	if (link->mover->rested && link->state == WEFT__LINK_MOVING) {
		rest(link);
		return;
	}
	weft_log(WEFT_LOG_WARN, "link", "peer %s not reached again within_ms %llu action its senders are lost",
		 link->peer, (unsigned long long)(MOVE_MAX_NS / 1000000));
	link->station->stats.peers_lost++;
	weft__link_end(link, -WEFT_EPEERRESET);
}

/* ---- its life ---- */

int weft__move_begin(struct weft__link *link, bool connects)
{
	struct weft__mover *mover = calloc(1, sizeof *mover);

	if (!mover)
		return weft_set_error(WEFT_ENOMEM, "no memory for a link to \"%s\"", link->peer);
	mover->connects = connects;
	mover->at_way = mover->probed = link->way;
	/* Who was not found on this machine is another there, of the same name. */
	mover->best_way = link->way ? 1 : 0;
	mover->back_ns = BACK_FIRST_NS;
	weft_timer_init(&mover->over, on_over, link);
	weft_timer_init(&mover->again, on_again, link);
	link->mover = mover;
	weft__keep_init(link);
	weft__back_init(link);
	for (unsigned int i = 0; i < WEFT__LINK_LANES; i++)
		if (weft__tx_lane_at(link, i) && weft__keep_lane_open(weft__tx_lane_at(link, i)) < 0)
			return -WEFT_ENOMEM;
	look_for_better(link);
	return 0;
}

void weft__move_end(struct weft__link *link)
{
	struct weft__mover *mover = link->mover;

	if (!mover)
		return;
	weft_timer_cancel(link->station->worker, &mover->over);
	weft_timer_cancel(link->station->worker, &mover->again);
	weft_timer_cancel(link->station->worker, &mover->step);
	if (mover->next)
		weft__link_let_go(mover->next);
	weft__keep_drop(link);
	link->mover = NULL;
	free(mover);
}

void weft__move_say_leave(struct weft__link *link)
{
	/* No room for the word: then the peer learns it when it looks for another path. */
	if (link->mover)
		(void)weft__link_control(link, WEFT_CLASS_EXPRESS, weft__meta(WEFT__LEAVE, 0, 0, 0), NULL, 0);
}

bool weft__move_under_way(const struct weft__link *link)
{
	return link->mover &&
	       (link->state == WEFT__LINK_MOVING || link->mover->under_way || link->mover->anew || link->mover->back);
}

bool weft__move_owes(const struct weft__link *link)
{
	return weft__move_under_way(link) && weft__keep_bytes(link);
}
/* ---- breaking ---- */

bool weft__move_leave_path(struct weft__link *link)
{
	struct weft__mover *mover = link->mover;

	if (!weft__link_leave_path(link)) {
		weft__link_end(link, -WEFT_EPEERRESET);
		return false;
	}
	if (!weft_timer_is_set(&mover->over)) /* for all paths that it takes to get over the break */
		weft__move_set_timer(link, &mover->over,
				     mover->rested && !mover->connects ? RESTED_MAX_NS : MOVE_MAX_NS);
	return true;
}

void weft__move_look(struct weft__link *link)
{
	struct weft__mover *mover = link->mover;

	weft__back_call_off(link);
	if (!weft__move_leave_path(link) || !mover->connects)
		return;
	mover->tried = 0;
	mover->again_ns = AGAIN_FIRST_NS;
	weft_timer_cancel(link->station->worker, &mover->again);
	if (!link->connect_out)
		try_next(link);
}

/* Whether the link may outlive this end of its path. */
static bool is_broken(const struct weft__link *link, const struct weft_path *path, enum weft_down_reason reason)
{
	if (link->mover->peer_leaves || reason == WEFT_DOWN_VIOLATION)
		return false;
	/* On this machine a death is a fact, elsewhere it is a guess. */
	return reason != WEFT_DOWN_DIED || !(path->port->driver->caps & WEFT_DRIVER_LOCAL);
}

bool weft__move_path_down(struct weft__link *link, const struct weft_path *path, enum weft_down_reason reason)
{
	struct weft__mover *mover = link->mover;

	if (!mover || link->state != WEFT__LINK_UP || link->closing || !is_broken(link, path, reason))
		return false;
	/* Both had nothing to say, and the peer may have closed it: that, or the word of it, is what was lost. */
	if ((link->idle == WEFT__IDLE_AGREED || link->idle == WEFT__IDLE_CLOSING) && weft__idle_may_rest(link)) {
		rest(link);
		return true;
	}
	mover->rested = link->idle != WEFT__AWAKE;
	if (weft_worker_now(link->station->worker) - mover->arrived_ns > CALM_NS)
		mover->back_ns = BACK_FIRST_NS;
	weft_log(WEFT_LOG_WARN, "link", "peer %s path broken driver %s action %s", link->peer, path->port->driver->name,
		 mover->connects ? "the next way to it is tried" : "it is awaited");
	weft__move_look(link);
	return true;
}

void weft__move_held_path_down(struct weft__link *link, const struct weft__link *holder)
{
	if (link->mover && link->mover->next == holder) {
		weft__back_call_off(link);
		if (link->mover->connects)
			weft__move_look_later(link);
	}
}

void weft__move_unknown(struct weft__link *link)
{
	/* Not from inside the frames of this turn: it leaves the path, which is closed later. */
	if (link->mover->rested && weft__link_leave_path(link))
		rest(link);
	else
		weft__link_end(link, -WEFT_EPEERRESET);
}

/* ---- another path ---- */

void weft__move_take_path(struct weft__link *link, struct weft_path *path)
{
	struct weft__mover *mover = link->mover;

	weft__link_take_path(link, path);
	weft_timer_cancel(link->station->worker, &mover->again);
	if (mover->rested && !mover->connects) { /* it was only broken */
		mover->rested = false;
		weft__move_set_timer(link, &mover->over, MOVE_MAX_NS);
	}
	weft__resume_begin(link);
}

bool weft__move_connected(struct weft__link *link, struct weft_path *path)
{
	struct weft__mover *mover = link->mover;

	if (!mover || (link->state != WEFT__LINK_MOVING && link->state != WEFT__LINK_UP))
		return false;
	if (link->state == WEFT__LINK_MOVING && !mover->by_choice) {
		if (path->peer.incarnation != link->peer_incarnation || !weft__link_same_user(link, &path->peer)) {
			weft__link_end(link, -WEFT_EPEERRESET);
			path->port->driver->disconnect(path);
			return true;
		}
		mover->at_way = link->way;
		weft__move_take_path(link, path);
		return true;
	}
	mover->back_way = link->way;
	link->way = mover->at_way;
	if (mover->by_choice && link->state == WEFT__LINK_UP && link->idle == WEFT__AWAKE &&
	    !weft__move_under_way(link) && path->peer.incarnation == link->peer_incarnation &&
	    weft__link_same_user(link, &path->peer)) {
		weft__back_offer(link, path);
		return true;
	}
	path->port->driver->disconnect(path);
	if (link->state == WEFT__LINK_MOVING) /* it broke while a better way was looked for */
		try_next(link);
	else
		weft__move_look_later(link);
	return true;
}

bool weft__move_connect_failed(struct weft__link *link)
{
	if (!link->mover || (link->state != WEFT__LINK_MOVING && link->state != WEFT__LINK_UP))
		return false;
	if (link->state == WEFT__LINK_MOVING) {
		try_next(link);
		return true;
	}
	link->way = link->mover->at_way;
	if (link->idle != WEFT__AWAKE || weft__move_under_way(link))
		weft__move_look_later(link);
	else
		try_better(link);
	return true;
}

void weft__move_receive(struct weft__link *link, const struct weft_rx_frame *frame)
{
	if (!link->mover) {
		weft__link_violation(link, "it speaks of other paths on a link that ends with this one");
		return;
	}
	switch (weft__meta_kind(frame->meta)) {
	case WEFT__RESUME:
	case WEFT__RESUME_DONE:
		weft__resume_receive(link, frame);
		break;
	case WEFT__LEAVE:
		link->mover->peer_leaves = true;
		break;
	case WEFT__LANE_CLOSED:
	case WEFT__LANE_ASK:
	case WEFT__LANE_HAS:
		weft__keep_receive(link, frame);
		break;
	default:
		weft__back_receive(link, frame);
	}
}

static bool names_peer_of(const struct weft__hello *hello, const struct weft__link *link)
{
	return link->mover && !link->closing && strcmp(link->peer_node, hello->node) == 0 &&
	       strcmp(link->peer_worker, hello->worker) == 0 && link->peer_index == hello->from_index;
}

/* The link that goes on by this path; NULL: there is none that the peer could prove to be its own. */
static struct weft__link *link_of(struct weft__station *station, const struct weft_path *path,
				  const struct weft__hello *hello)
{
	struct weft_list *named = weft__names_list(&station->named_links, hello->node);

	WEFT_LIST_FOR_EACH(at, named) {
		struct weft__link *link = WEFT_CONTAINER_OF(at, struct weft__link, in_names);

		if ((link->state == WEFT__LINK_MOVING || link->state == WEFT__LINK_UP) && names_peer_of(hello, link) &&
		    !link->mover->connects && link->peer_incarnation == path->peer.incarnation &&
		    weft__link_same_user(link, &path->peer) && link->token == hello->token)
			return link;
	}
	return NULL;
}

bool weft__move_accepted(struct weft__station *station, struct weft_path *path, const struct weft__hello *hello)
{
	struct weft__link *link;

	if (!(hello->flags & WEFT__RESUMES))
		return false;
	link = link_of(station, path, hello);
	if (link && hello->flags & WEFT__BY_CHOICE) {
		if (link->state == WEFT__LINK_UP && !weft__move_under_way(link))
			weft__back_offer(link, path);
		else
			path->port->driver->disconnect(path);
		return true;
	}
	if (link)
		weft__back_call_off(link);
	if (link && (link->state == WEFT__LINK_MOVING || weft__move_leave_path(link))) {
		weft__move_take_path(link, path);
		return true;
	}
	weft__resume_refuse(path);
	path->port->driver->disconnect(path);
	return true;
}

/*
 * A hello alone proves nothing, as whoever is on a network may say any name. Another process of the same user on this
 * machine, under a name that only one can have, means that the one before has ended. And one that has closed the link for
 * being idle opens it anew.
 */
void weft__move_outdated(struct weft__station *station, const struct weft_path *path, const struct weft__hello *hello)
{
	struct weft_list *named = weft__names_list(&station->named_links, hello->node);

	WEFT_LIST_FOR_EACH(at, named) {
		struct weft__link *link = WEFT_CONTAINER_OF(at, struct weft__link, in_names);
		bool same = link->peer_incarnation == path->peer.incarnation;

		if (link->state != WEFT__LINK_MOVING || !names_peer_of(hello, link))
			continue;
		if (same && link->mover->rested)
			rest(link);
		else if (!same && path->peer.uid != UINT32_MAX && path->peer.uid == link->peer_uid)
			weft__link_end(link, -WEFT_EPEERRESET);
	}
}

void weft__move_arrived(struct weft__link *link)
{
	struct weft__mover *mover = link->mover;

	mover->arrived_ns = weft_worker_now(link->station->worker);
	mover->rested = false;
	weft_log(WEFT_LOG_INFO, "link", "peer %s goes on driver %s", link->peer, link->path->port->driver->name);
	if (mover->connects && mover->at_way > mover->best_way)
		weft_log(WEFT_LOG_WARN, "fallback",
			 "peer %s uses driver %s, address %u of those given: a better way is broken", link->peer,
			 link->path->port->driver->name, mover->at_way);
	weft__keep_ask(link);
	WEFT_LIST_FOR_EACH(at, &link->senders)
		weft__sender_ready(WEFT_CONTAINER_OF(at, struct weft_sender, in_link));
	look_for_better(link);
}
