/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What the parts of weft_internal/overlay_api.h share.
 */
#ifndef WEFT_DAEMON_MEMBERS_API_H
#define WEFT_DAEMON_MEMBERS_API_H

#include "members/crls.h"

#include <weft/members.h>
#include <weft/mesh.h>
#include <weft/request.h>
#include <weft_internal/mesh_services.h>
#include <weft_internal/overlay_api.h>
#include <weft_internal/query.h>

#define FEED_CHANGES_MAX 1024
#define REPLY_LATER 1 /* beside 0 and errors, as the result of an operation */

struct overlay_api {
	struct weft_node *node;
	struct weft_worker *worker;
	struct weft_channel *channel;
	struct weft_mesh *mesh; /* NULL until the member has joined a cluster */
	json_t *const *raft_members;

	struct {
		json_int_t epoch;    /* tells its sequence numbers from those of an earlier mesh */
		json_int_t sequence; /* of the last change */
		struct feed_change *changes[FEED_CHANGES_MAX];
		struct weft_list readers;
		struct weft_timer timer;
	} feed;

	struct queries *queries;
	struct weft_list program_queries;

	struct weft_list pings;
	uint64_t last_cookie;

	struct {
		json_int_t round;
		uint64_t sent_ns;
		json_t *reports; /* by name */
		struct weft_timer expiry;
	} survey;
	struct crls crls;
};

/* A request that is answered later. */
struct deferred {
	struct weft_list link;
	struct weft_call *call;
	uint64_t cookie;
};

/* Returns REPLY_LATER or an error. */
int overlay_api_defer(struct weft_rx *rx, struct weft_list *list, uint64_t cookie);
/* Takes both. The reply must be small: a large one can fail for lack of memory, and is not retried. */
void overlay_api_finish(struct deferred *deferred, int status, json_t *reply);
void overlay_api_finish_all(struct weft_list *list, int status);

typedef int operation_fn(struct overlay_api *api, struct weft_rx *rx, json_t *request, json_t **reply);

/* feed.c */
operation_fn feed_watch, feed_members;
weft_overlay_member_fn feed_on_member;
weft_timer_fn feed_wake_readers;
void feed_reset(struct overlay_api *api);

/* program_query.c */
operation_fn program_query_poll;
/* After the queries have ended. */
void program_query_forget_all(struct overlay_api *api);

/* survey.c */
operation_fn survey_status, survey_cluster, survey_ping;
weft_overlay_message_fn survey_on_message;
weft_overlay_route_fn survey_on_route;
weft_timer_fn survey_expire;

#endif
