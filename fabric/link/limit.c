/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The limit on the links of a worker.
 */
#include "node/node_private.h"

#include <stdatomic.h>
#include <weft/log.h>

/* It only says whether there is news: no order is needed. */
void weft__link_full(struct weft__station *station, const char *peer)
{
	if (!atomic_load_explicit(&station->full_told, memory_order_relaxed) &&
	    !atomic_exchange_explicit(&station->full_told, true, memory_order_relaxed))
		weft_log(
			WEFT_LOG_WARN, "link",
			"peer %s refused links %u action raise links_max or close senders; others are refused silently until "
			"there is room",
			peer, station->node->opts.links_max);
}

void weft__link_room(struct weft__station *station)
{
	if (atomic_load_explicit(&station->full_told, memory_order_relaxed))
		atomic_store_explicit(&station->full_told, false, memory_order_relaxed);
}

static unsigned int count_open(struct weft__station *station)
{
	unsigned int count = 0;

	WEFT_LIST_FOR_EACH(at, &station->links) {
		const struct weft__link *link = WEFT_CONTAINER_OF(at, struct weft__link, in_station);

		count += link->state == WEFT__LINK_UP || link->state == WEFT__LINK_CONNECTING ||
			 link->state == WEFT__LINK_MOVING;
	}
	return count;
}

int weft__link_check_count(struct weft__station *station, const char *peer)
{
	unsigned int max = station->node->opts.links_max;

	if (station->link_count < max || count_open(station) < max) {
		weft__link_room(station);
		return 0;
	}
	if (weft__idle_close_one(station))
		return weft_set_error(WEFT_EAGAIN,
				      "no link to \"%s\" yet: all links_max %u are taken, and the least used one "
				      "is being closed; try again",
				      peer, max);
	weft__link_full(station, peer);
	return weft_set_error(WEFT_ENOSPC,
			      "no link to \"%s\": all links_max %u of the worker are in use; raise links_max, "
			      "or close senders",
			      peer, max);
}
