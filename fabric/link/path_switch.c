/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The old path, and the loans received on it, go to a placeholder, which is freed when none of them is kept any more.
 */
#include "link/path_switch.h"

#include "link/idle.h"
#include "link/table.h"
#include "link/upcalls.h"

struct weft__link *weft__placeholder_new(struct weft__link *link, struct weft_path *path)
{
	struct weft__link *placeholder = weft__link_new_ended(link);

	if (!placeholder)
		return NULL;
	placeholder->is_placeholder = true;
	placeholder->held_for = link;
	placeholder->path = path;
	path->user = placeholder;
	return placeholder;
}

void weft__placeholder_release(struct weft__link *placeholder)
{
	placeholder->held_for = NULL;
	weft__links(placeholder->context)->table.reap_due = true;
}

bool weft__link_leave_path(struct weft__link *link)
{
	struct weft__context *context = link->context;
	struct weft__link *left = weft__placeholder_new(link, link->path);

	if (!left)
		return false;
	weft__placeholder_release(left);
	link->path = NULL;
	weft__link_set_state(link, WEFT__LINK_FAILOVER);
	link->idle.state = WEFT__AWAKE;
	link->idle.tx_classes = 0;
	link->idle.wake_wanted = false;
	weft_timer_cancel(context->worker, &link->idle.timeout);
	weft__on_path_left(link, left);
	return true;
}

void weft__link_take_path(struct weft__link *link, struct weft_path *path)
{
	link->path = path;
	path->user = link;
	weft__link_set_state(link, WEFT__LINK_UP);
	if (path->peer.uid != UINT32_MAX)
		link->peer_uid = path->peer.uid;
	weft__idle_watch(link);
	weft__on_link_up(link);
}
