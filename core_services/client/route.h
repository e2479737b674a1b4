/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A route knows all instances of its name from a watch (route_targets.c), connects to those that it has chosen (route_connect.c),
 * and sends to them (route.c).
 */
#ifndef WEFT_CLIENT_ROUTE_H
#define WEFT_CLIENT_ROUTE_H

#include "registry/name.h"
#include "registry/pick.h"

#include <weft/route.h>

#define ROUTE_RETRY_NS UINT64_C(100000000)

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
	bool has_network;      /* the sender knows the addresses */
	bool predates_network; /* it was opened before the node joined the shared network */
	bool lacks_channel;
	bool is_logged;
	unsigned int failed_checks; /* in a row */
	char trouble[344];          /* what went wrong when the sender was opened */
	uint64_t node_id;           /* 0: not known */
	char member[sizeof(((struct weft_instance *)0)->member)];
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
	struct weft_timer review, check;
	uint64_t seed;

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

/* Opens the target's sender. False: it is to be tried again. */
bool weft__route_connect(struct target *target);
/* Sets the sentence that says why no target is ready. Returns -WEFT_EAGAIN. */
int weft__route_explain(const struct weft_route *route);
/* Runs while a chosen target is not ready: logs it, or connects again if the node has joined a network meanwhile. */
weft_timer_fn weft__route_check;
void weft__route_check_soon(struct weft_route *route);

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
