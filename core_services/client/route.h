/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A route knows all instances of its name from a watch (route_targets.c), and sends to those that it has chosen (route.c).
 */
#ifndef WEFT_CLIENT_ROUTE_H
#define WEFT_CLIENT_ROUTE_H

#include "registry/name.h"
#include "registry/pick.h"

#include <weft/route.h>

/* An instance that fits the filter, or did. */
struct target {
	struct weft_list link;
	struct weft_route *route;
	struct seat seat;
	uint32_t load;
	uint32_t outstanding;
	bool retired;     /* it gets nothing new, and is freed when nothing is outstanding */
	bool unconfirmed; /* not told again since the watch began anew */
	bool chosen;
	uint64_t rank; /* the lowest are chosen */
	struct weft_sender *sender;
	const char *addresses; /* behind the peer */
	char peer[];
};

struct route_request {
	struct route_request *next_free;
	struct target *target;
	weft_reply_fn *on_reply;
	void *user;
};

struct weft_route {
	struct weft_control *control;
	struct weft_worker *worker;
	struct weft_channel *channel;
	struct name name;
	struct weft_route_opts opts;
	char capabilities[256], tags[256]; /* in place of those of opts */

	struct weft_registry_watch *watch;
	bool synced;
	struct weft_list targets;
	struct weft_timer review;
	uint64_t seed;
	char trouble[256]; /* why a target could not be connected to, of late */

	struct weft_picker picker;
	struct candidates candidates;
	struct seat seats[WEFT_ROUTE_SENDERS_MAX];
	struct target *chosen[WEFT_ROUTE_SENDERS_MAX];

	bool closed;  /* it is freed when nothing is outstanding */
	bool starved; /* a request has found none free */
	unsigned int outstanding;
	struct route_request *free_requests;
	struct route_request requests[];
};

/* Begins to follow the name. */
int weft__route_follow(struct weft_route *route);

/* Senders are opened and closed from a timer: once for many changes, and never under a caller that has picked one. */
static inline void route_review_soon(struct weft_route *route)
{
	weft_timer_set(route->worker, &route->review, 0);
}

static inline bool target_is_ready(const struct target *target)
{
	return !target->retired && target->sender && weft_sender_status(target->sender) == 0;
}

#endif
