/* SPDX-License-Identifier: Apache-2.0 */
#include "members/api.h"

#include <stdlib.h>
#include <string.h>
#include <weft/assert.h>

#define REQUEST_MAX_BYTES 4096

static const struct {
	const char *name;
	operation_fn *run;
} operations[] = {
	{"watch", feed_watch},      {"members", feed_members}, {"status", survey_status},
	{"survey", survey_cluster}, {"ping", survey_ping},     {"query", program_query_poll},
};

int overlay_api_defer(struct weft_rx *rx, struct weft_list *list, uint64_t cookie)
{
	struct deferred *deferred = malloc(sizeof *deferred);
	int rc = deferred ? weft_rx_defer(rx, &deferred->call) : -WEFT_ENOMEM;

	if (rc < 0) {
		free(deferred);
		return rc;
	}
	deferred->cookie = cookie;
	weft_list_push_back(list, &deferred->link);
	return REPLY_LATER;
}

void overlay_api_finish(struct deferred *deferred, int status, json_t *reply)
{
	char *text = json_dumps(reply, JSON_COMPACT);

	WEFT_ASSERT(status <= 0);
	/* A requester that gets no reply times out. */
	(void)weft_call_reply(deferred->call, status, text ?: "{}", status ? 0 : strlen(text ?: "{}"));
	weft_list_remove(&deferred->link);
	free(deferred);
	free(text);
	json_decref(reply);
}

void overlay_api_finish_all(struct weft_list *list, int status)
{
	WEFT_LIST_FOR_EACH(at, list)
		overlay_api_finish(WEFT_CONTAINER_OF(at, struct deferred, link), status, NULL);
}

static int run(struct overlay_api *api, struct weft_rx *rx, json_t **reply)
{
	char text[REQUEST_MAX_BYTES];
	const char *name;
	json_t *request;
	int rc = -WEFT_EINVAL;

	if (!api->mesh)
		return -WEFT_ESTALE;
	if (!rx->len_bytes || rx->len_bytes > sizeof text)
		return -WEFT_EINVAL;
	request = json_loadb(memcpy(text, rx->data, rx->len_bytes), rx->len_bytes, 0, NULL);
	name = json_string_value(json_object_get(request, "op"));
	for (size_t i = 0; name && i < sizeof operations / sizeof *operations; i++)
		if (strcmp(name, operations[i].name) == 0)
			rc = operations[i].run(api, rx, request, reply);
	json_decref(request);
	return rc;
}

static void on_request(struct weft_rx *rx, void *user)
{
	json_t *reply = NULL;
	char *text;
	int rc;

	if (!rx->is_request)
		return;
	/* A peer can send to the runner too, which must not touch the overlay. */
	rc = rx->worker == weft_channel_user(rx->channel) ? run(user, rx, &reply) : -WEFT_EINVAL;
	text = json_dumps(reply, JSON_COMPACT);
	if (rc == 0)
		rc = text ? weft_reply(rx, text, strlen(text)) : -WEFT_ENOMEM;
	if (rc < 0) /* after -WEFT_EAGAIN the requester asks again */
		(void)weft_reply_error(rx, rc);
	free(text);
	json_decref(reply);
}

int overlay_api_open(struct weft_node *node, struct weft_worker *worker, struct queries *queries,
		     json_t *const *raft_members, struct overlay_api **out)
{
	struct overlay_api *api = calloc(1, sizeof *api);
	struct weft_channel_opts opts;
	int rc;

	if (!api)
		return weft_set_error(WEFT_ENOMEM, "no memory for the member feed");
	weft_channel_opts_init(&opts, sizeof opts);
	opts.max_message_bytes = WEFT_MEMBERS_REPLY_MAX;
	opts.user = worker;
	rc = weft_channel_open(node, WEFT_MEMBERS_CHANNEL, &opts, &api->channel);
	if (rc < 0) {
		free(api);
		return rc;
	}
	api->node = node;
	api->worker = worker;
	weft_list_init(&api->feed.readers);
	api->queries = queries;
	api->raft_members = raft_members;
	weft_list_init(&api->program_queries);
	weft_list_init(&api->pings);
	weft_timer_init(&api->feed.timer, feed_wake_readers, api);
	weft_timer_init(&api->survey.expiry, survey_expire, api);
	weft_channel_handle(api->channel, on_request, api);
	*out = api;
	return 0;
}

static void on_message(const struct weft_overlay_message *message, void *user)
{
	struct overlay_api *api = user;

	if (!crls_on_message(&api->crls, message))
		survey_on_message(message, api);
}

static void on_member(const struct weft_overlay_member *member, void *user)
{
	struct overlay_api *api = user;

	crls_on_member(&api->crls, member);
	feed_on_member(member, api);
}

void overlay_api_attach(struct overlay_api *api, struct weft_mesh *mesh)
{
	const struct weft_mesh_service service = {.size = sizeof service,
						  .on_message = on_message,
						  .on_member = on_member,
						  .on_route = survey_on_route,
						  .user = api};

	WEFT_ASSERT(weft_worker_is_owner(api->worker) && !(mesh && api->mesh));
	queries_attach(api->queries, api->worker, mesh, weft_node_name(api->node));
	program_query_forget_all(api);
	overlay_api_finish_all(&api->pings, -WEFT_ECLOSED);
	survey_expire(&api->survey.expiry, api);
	feed_reset(api);
	crls_detach(&api->crls);
	api->mesh = mesh;
	if (!mesh)
		return;
	(void)weft_mesh_serve(mesh, WEFT__MESH_MEMBERS, &service); /* free in a new mesh */
	crls_attach(&api->crls, api->node, api->worker, mesh);
}

void overlay_api_close(struct overlay_api **api)
{
	WEFT_ASSERT(!(*api)->mesh && weft_list_empty(&(*api)->feed.readers));
	WEFT_ASSERT(weft_list_empty(&(*api)->pings) && weft_list_empty(&(*api)->program_queries));
	weft_channel_close(&(*api)->channel);
	free(*api);
	*api = NULL;
}
