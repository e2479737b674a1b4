/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Queries of local programs. A deferred reply cannot be repeated when memory for it is still being mapped, so the program gets
 * -WEFT_EAGAIN, on which it repeats its request, until it has the result.
 */
#include "members/api.h"

#include <stdlib.h>
#include <string.h>
#include <weft/assert.h>

#define RESULT_KEPT_NS UINT64_C(1000000000)

struct program_query {
	struct weft_list link;
	struct overlay_api *api;
	uint64_t peer_incarnation;
	json_t *request; /* as the program sent it */
	bool is_done;
	char *result;
	struct weft_timer expiry;
};

static void forget(struct weft_timer *timer, void *user)
{
	struct program_query *query = user;

	weft_timer_cancel(query->api->worker, timer);
	weft_list_remove(&query->link);
	json_decref(query->request);
	free(query->result);
	free(query);
}

static void on_done(json_t *result, void *user)
{
	struct program_query *query = user;
	struct weft_worker *worker = query->api->worker;

	WEFT_ASSERT(!query->is_done);
	query->is_done = true;
	query->result = json_dumps(result, JSON_COMPACT);
	weft_timer_set(worker, &query->expiry, weft_worker_renew_now(worker) + RESULT_KEPT_NS);
}

static int authorize(const struct query_kind *kind, const struct weft_rx *rx, json_t *request)
{
	uint32_t uid;

	if (kind->is_open)
		return 0;
	if (!kind->authorize || weft_rx_uid(rx, &uid) < 0 || uid == UINT32_MAX)
		return -WEFT_EACCES;
	return kind->authorize(request, uid, kind->user);
}

static int start(struct overlay_api *api, const struct weft_rx *rx, json_t *request)
{
	const struct query_kind *kind = queries_find_kind(api->queries,
							  json_string_value(json_object_get(request, "kind")));
	struct program_query *query = malloc(sizeof *query);
	json_t *copy = json_deep_copy(request);
	int rc = !kind ? -WEFT_EINVAL : query && copy ? 0 : -WEFT_ENOMEM;

	if (rc == 0)
		rc = authorize(kind, rx, copy) ?: query_start(api->queries, copy, on_done, query);
	json_decref(copy);
	if (rc != 0) {
		free(query);
		return rc;
	}
	*query = (struct program_query){.api = api,
					.peer_incarnation = rx->peer_incarnation,
					.request = json_incref(request)};
	weft_timer_init(&query->expiry, forget, query);
	weft_list_push_back(&api->program_queries, &query->link);
	return -WEFT_EAGAIN;
}

int program_query_poll(struct overlay_api *api, struct weft_rx *rx, json_t *request, json_t **reply)
{
	(void)reply;
	WEFT_LIST_FOR_EACH(at, &api->program_queries) {
		struct program_query *query = WEFT_CONTAINER_OF(at, struct program_query, link);
		int rc;

		if (query->peer_incarnation != rx->peer_incarnation || !json_equal(query->request, request))
			continue;
		if (!query->is_done)
			return -WEFT_EAGAIN;
		rc = query->result ? weft_reply(rx, query->result, strlen(query->result)) : -WEFT_ENOMEM;
		if (rc != -WEFT_EAGAIN)
			forget(&query->expiry, query);
		return rc ?: REPLY_LATER;
	}
	return start(api, rx, request);
}

void program_query_forget_all(struct overlay_api *api)
{
	WEFT_LIST_FOR_EACH(at, &api->program_queries) {
		struct program_query *query = WEFT_CONTAINER_OF(at, struct program_query, link);

		WEFT_ASSERT(query->is_done); /* or on_done would still come */
		forget(&query->expiry, query);
	}
}
