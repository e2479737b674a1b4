/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A link's path is exchanged: the old one, and what is borrowed by it, becomes another link, which has ended and goes when
 * nobody needs it any more.
 */
#include "channel/channel_private.h"
#include "link/link.h"

struct weft__link *weft__link_new_ended(const struct weft__link *like)
{
	struct weft__link *link = weft__link_new(like->station, like->peer);

	if (!link)
		return NULL;
	link->selector = like->selector;
	link->state = WEFT__LINK_DOWN;
	weft_list_push_back(&like->station->ended_links, &link->in_names);
	link->closing = true;
	return link;
}

struct weft__link *weft__link_hold(struct weft__link *link, struct weft_path *path)
{
	struct weft__link *holder = weft__link_new_ended(link);

	if (!holder)
		return NULL;
	holder->holder = true;
	holder->held_for = link;
	holder->path = path;
	path->user = holder;
	return holder;
}

void weft__link_let_go(struct weft__link *holder)
{
	holder->held_for = NULL;
	holder->station->reap_due = true;
}

bool weft__link_leave_path(struct weft__link *link)
{
	struct weft__station *station = link->station;
	struct weft__link *left = weft__link_hold(link, link->path);

	if (!left)
		return false;
	weft__link_let_go(left);
	for (unsigned int i = 0; i < WEFT__LINK_LANES; i++) /* chunks may still come by it */
		weft__arriving_withdraw(weft__rx_lane_at(link, i));
	left->kept = link->kept;
	left->kept_bytes = link->kept_bytes;
	for (unsigned int i = 0; left->kept && i < WEFT__LOANS; i++)
		if (station->loans[i].from == link)
			station->loans[i].from = left;
	link->kept = 0;
	link->kept_bytes = 0;
	link->path = NULL;
	link->state = WEFT__LINK_MOVING;
	link->idle = WEFT__AWAKE;
	link->idle_classes = 0;
	link->wake_wanted = false;
	weft_timer_cancel(station->worker, &link->patience);
	weft__asker_leave(link);
	weft__replies_drop(link);
	WEFT_LIST_FOR_EACH(at, &link->senders) {
		struct weft_sender *sender = WEFT_CONTAINER_OF(at, struct weft_sender, in_link);

		weft__sender_park(sender);
		sender->path = NULL;
	}
	return true;
}

void weft__link_take_path(struct weft__link *link, struct weft_path *path)
{
	link->path = path;
	path->user = link;
	link->state = WEFT__LINK_UP;
	if (path->peer.uid != UINT32_MAX)
		link->peer_uid = path->peer.uid;
	weft__idle_watch(link);
	weft__asker_join(link);
}
