/* SPDX-License-Identifier: Apache-2.0 */
#include "replay/server.h"

#include <weft/log.h>

#define CLIENTS_MAX 1024u
#define IDLE_NS (10 * REPLAY_SECOND_NS)
#define PUBLISH_NS UINT64_C(20000000) /* for the first buffer of a size to be mapped */

struct replay_client {
	struct weft_list link;
	struct weft_publisher *replies;
	struct replay_request request;
	struct replay_position position; /* how far the log has been searched for it */
	uint64_t heard_ns;
	bool is_pending, is_repeated;
};

#define CLIENT(at) WEFT_CONTAINER_OF(at, struct replay_client, link)

static void close_client(struct replay_server *server, struct replay_client *client)
{
	weft_publisher_close(&client->replies);
	weft_list_remove(&client->link);
	server->client_count--;
	free(client);
}

static struct replay_client *find_client(struct replay_server *server, const struct replay_query *query)
{
	WEFT_LIST_FOR_EACH(at, &server->clients)
		if (CLIENT(at)->request.query.id == query->id &&
		    strcmp(CLIENT(at)->request.query.pattern, query->pattern) == 0)
			return CLIENT(at);
	return NULL;
}

/* NULL if it cannot; the replay asks again. */
static struct replay_client *open_client(struct replay_server *server, const struct replay_query *query)
{
	/* The history covers a first reply that is published before the replay's subscription is known here. */
	const struct weft_publisher_opts opts = {.size = sizeof opts, .history = 1};
	struct replay_client *client = server->client_count < CLIENTS_MAX ? calloc(1, sizeof *client) : NULL;
	char topic[WEFT_TOPIC_NAME_MAX + 1];

	weft__replay_topic(REPLAY_REPLIES, query, topic);
	if (!client || weft_publisher_open(server->topics, topic, &opts, &client->replies) < 0) {
		free(client);
		return NULL;
	}
	weft_list_push_back(&server->clients, &client->link);
	server->client_count++;
	return client;
}

void weft__replay_server_receive(struct replay_server *server, const struct weft_topic_message *message)
{
	struct replay_request request;
	struct replay_client *client;

	if (!weft__replay_decode_request(message, &request) ||
	    !weft__replay_covers(server->pattern, request.query.pattern))
		return;
	client = find_client(server, &request.query);
	if (request.recorder && request.recorder != server->log->id) {
		if (client)
			close_client(server, client);
		return;
	}
	if (!client && !(client = open_client(server, &request.query)))
		return;
	client->heard_ns = replay_now();
	client->is_repeated = memcmp(&client->request.query, &request.query, sizeof request.query) == 0;
	client->request = request;
	if (client->is_repeated && (client->is_pending || weft_publisher_flush(client->replies, 0) == -WEFT_ETIMEDOUT))
		return; /* the reply is being prepared, or is still in flight */
	client->position = weft__fetch_start(server->log, &request.query);
	client->is_pending = true;
}

static void serve(struct replay_server *server, struct replay_client *client)
{
	struct replay_reply reply = {.query = client->request.query};
	struct replay_buffer *out = &server->reply;
	int rc = weft__replay_extend(out, sizeof reply)
			 ? weft__fetch(server->log, &server->latest, &client->request, &client->position, out)
			 : weft__replay_no_memory();

	reply.next = client->position;
	reply.is_at_end = reply.next.place.block == server->log->end;
	if (rc < 0) {
		weft_log(WEFT_LOG_ERROR, "recorder", "cannot serve a replay: %s", weft_last_error());
		client->is_pending = false;
	} else if (out->len_bytes > sizeof reply || client->is_repeated ||
		   (reply.is_at_end && !(client->request.flags & REPLAY_WAIT))) {
		memcpy(out->data, &reply, sizeof reply);
		/* If this fails, the replay asks again. */
		(void)weft_publish_until(client->replies, out->data, out->len_bytes, replay_now() + PUBLISH_NS);
		client->is_pending = false;
	}
	weft__replay_clear(out);
}

bool weft__replay_server_poll(struct replay_server *server)
{
	uint64_t now_ns = replay_now();
	bool has_more = false;

	WEFT_LIST_FOR_EACH(at, &server->clients) {
		struct replay_client *client = CLIENT(at);

		if (client->is_pending)
			serve(server, client);
		if (client->is_pending && client->position.place.block != server->log->end)
			has_more = true;
		else if (now_ns >= client->heard_ns + IDLE_NS)
			close_client(server, client);
	}
	return has_more;
}

void weft__replay_server_close(struct replay_server *server)
{
	WEFT_LIST_FOR_EACH(at, &server->clients)
		close_client(server, CLIENT(at));
	weft__latest_fini(&server->latest);
	free(server->reply.data);
}
