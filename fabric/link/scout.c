/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Which way is tried before a break, and what is said of it.
 */
#include "link/scout.h"

#include "channel/channel_private.h"
#include "link/connect.h"

#include <weft/log.h>

/* The next after the link's own; 0: there is none. Connections are few, and are left to links that need them. */
static unsigned int spare_way(const struct weft__link *link)
{
	struct weft__ways ways = weft__book_ways(&link->station->node->book, weft__link_book_name(link));

	for (unsigned int way = link->way + 1u; way < ways.count; way++)
		if (!(ways.connections & 1u << way))
			return way;
	return 0;
}

/* Nothing has been learnt. */
static void leave_to_next_link(const struct weft__link *link)
{
	(void)weft__book_set_scouted(&link->station->node->book, weft__link_book_name(link), false);
}

void weft__scout_send(const struct weft__link *link)
{
	unsigned int way = spare_way(link);
	struct weft__link *scout;

	if (!way || weft__book_set_scouted(&link->station->node->book, weft__link_book_name(link), true))
		return;
	scout = weft__link_new_ended(link);
	if (!scout) {
		leave_to_next_link(link);
		return;
	}
	scout->is_scout = true;
	scout->way = (uint8_t)way;
	scout->peer_index = link->peer_index;
	scout->peer_incarnation = link->peer_incarnation;
	scout->peer_uid = link->peer_uid;
	if (weft__link_connect(scout) < 0) { /* the runner has much to do */
		leave_to_next_link(link);
		weft__link_let_go(scout);
	}
}

void weft__scout_arrived(struct weft__link *scout, struct weft_path *path)
{
	if (path->peer.incarnation == scout->peer_incarnation)
		weft_log(WEFT_LOG_DEBUG, "link", "peer %s answers at address %u of those given", scout->peer,
			 scout->way);
	else
		weft__scout_failed(scout, -WEFT_EUNREACHABLE, "another node answers there");
	path->port->driver->disconnect(path);
}

/* By its text, as addresses that are left out have no way. The book locks: this is once for a peer. */
static void tell_unreached(const struct weft__link *scout, const char *why)
{
	struct weft_node *node = scout->station->node;
	struct weft__address address;

	if (weft__book_address(&node->book, weft__link_book_name(scout), scout->way - 1u, &address))
		weft_log(WEFT_LOG_WARN, "fallback", "peer %s not reached at %s:%s, which a break would need: %s",
			 scout->peer, node->rails[address.rail].driver->name, address.text, why);
}

void weft__scout_failed(struct weft__link *scout, int error, const char *why)
{
	const struct weft__link *link = weft__link_up_like(scout);
	bool is_there = link && link->peer_incarnation == scout->peer_incarnation; /* else that may be the reason */

	if (!is_there || error == -WEFT_EBUSY || error == -WEFT_EAGAIN) {
		leave_to_next_link(scout);
		return;
	}
	tell_unreached(scout, why);
}
