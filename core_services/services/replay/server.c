/* SPDX-License-Identifier: Apache-2.0 */
#include "replay/server.h"

#include <sys/param.h>
#include <weft/log.h>

#define CLIENTS_MAX 1024u
#define MANY_CLIENTS 8u /* fewer are not worth caching, shorter replies or a redirect */
#define SLICE_MIN_NS UINT64_C(50000)
#define SLICE_QUIET_NS UINT64_C(1000000) /* when nothing has been written for a second */
#define SLICE_MAX_NS UINT64_C(50000000)
#define UNCONFIRMED_NS (4 * REPLAY_SECOND_NS) /* for which a replica that is behind leaves a replay to the others */
#define IDLE_NS (10 * REPLAY_SECOND_NS)
#define PUBLISH_NS UINT64_C(20000000) /* for the first buffer of a size to be mapped */

struct replay_client {
	struct weft_list link;
	struct weft_publisher *replies;
	struct replay_request request;
	struct replay_source *source;
	struct replay_position position; /* how far the log has been searched for it */
	struct replay_bookmark bookmark;
	uint64_t began_ns, heard_ns;
	bool is_pending, is_repeated, is_started;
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

static int open_replies(struct replay_server *server, const struct replay_query *query, struct weft_publisher **out)
{
	/* The history covers a first reply that is published before the replay's subscription is known here. */
	const struct weft_publisher_opts opts = {.size = sizeof opts, .history = 1};
	char topic[WEFT_TOPIC_NAME_MAX + 1];

	return weft_publisher_open(server->topics, weft__replay_topic(REPLAY_REPLIES, query, topic), &opts, out);
}

/* It has a publisher of its own, so that it overtakes a long reply. */
static void send_status(struct replay_server *server, const struct replay_query *query, enum replay_status status)
{
	const struct replay_reply reply = {.query = *query, .is_at_end = status};
	struct weft_publisher *publisher;

	if (open_replies(server, query, &publisher) < 0)
		return;
	(void)weft_publish_until(publisher, &reply, sizeof reply, 0);
	weft_publisher_close(&publisher);
}

/* NULL if it cannot. Other recorders have places beyond the limit. */
static struct replay_client *open_client(struct replay_server *server, const struct replay_request *request)
{
	unsigned int limit = CLIENTS_MAX + (request->flags & REPLAY_PEER ? 2 * WEFT_RECORDERS_MAX : 0);
	struct replay_client *client = server->client_count < limit ? calloc(1, sizeof *client) : NULL;

	if (!client || open_replies(server, &request->query, &client->replies) < 0) {
		free(client);
		send_status(server, &request->query, REPLAY_REFUSED);
		return NULL;
	}
	client->began_ns = replay_now();
	if (!(request->flags & REPLAY_PEER))
		server->newest_ns = client->began_ns;
	weft_list_push_back(&server->clients, &client->link);
	server->client_count++;
	return client;
}

/* The log that answers the request, or NULL. */
static struct replay_source *source_for(const struct replay_server *server, const struct replay_request *request)
{
	const struct recording *log = &server->source->log;
	uint64_t wanted = request->recorder, last = request->query.position.recorder;
	bool is_named = wanted == log->id;
	bool is_open = !wanted || wanted == log->shared.id || (wanted == log->shared.origin && wanted == last);

	if (server->source->on_damage && (!log->shared.id || request->flags & REPLAY_PEER))
		return NULL;
	if (server->legacy && last == log->id && (is_named || is_open))
		return server->legacy;
	if (!is_named && (!is_open || server->is_backup))
		return NULL;
	if (server->has_ended && !wanted && last && last != log->shared.id && request->flags & REPLAY_REPLICATED)
		return NULL;
	if (log->shared.id && is_named && last == log->id && last != log->shared.origin)
		return NULL; /* the legacy log is deleted, and the replay's next request has its marks */
	return weft__fetch_start(log, request).recorder ? server->source : NULL;
}

/* A backup may have deleted what the primary still has. */
static bool may_take(const struct replay_server *server, const struct replay_request *request)
{
	return !(request->flags & REPLAY_REDIRECTED) ||
	       (server->takes_redirects &&
		request->query.position.place.block >= recording_start(&server->source->log));
}

void weft__replay_server_receive(struct replay_server *server, const struct weft_topic_message *message)
{
	struct replay_request request;
	struct replay_source *source;
	struct replay_client *client;

	if (!weft__replay_decode_request(message, &request) || request.query.id == server->own_query ||
	    !weft__replay_covers(server->pattern, request.query.pattern))
		return;
	client = find_client(server, &request.query);
	source = source_for(server, &request);
	if (source && !may_take(server, &request)) {
		send_status(server, &request.query, REPLAY_REFUSED);
		source = NULL;
	}
	if (!source) {
		if (client)
			close_client(server, client);
		return;
	}
	if (!client && !(client = open_client(server, &request)))
		return;
	client->heard_ns = replay_now();
	server->due_count = server->client_count;
	client->is_repeated = memcmp(&client->request.query, &request.query, sizeof request.query) == 0;
	client->request = request;
	if (client->is_repeated && client->is_pending)
		return;
	if (client->is_repeated && weft_publisher_flush(client->replies, 0) == -WEFT_ETIMEDOUT) {
		send_status(server, &request.query, REPLAY_SENDING);
		return;
	}
	client->source = source;
	client->is_started = false;
	client->is_pending = true;
}

static int add_marks(struct replay_server *server, const struct replay_client *client)
{
	int rc = 0;

	for (size_t i = 0; rc == 0 && i < WEFT_RECORDERS_MAX; i++)
		if (server->marks[i].recorder && client->request.flags & REPLAY_NOTES)
			rc = weft__fetch_add_note(&server->reply, client->position.place,
						  &(struct replay_note){NOTE_MARK, .mark = server->marks[i]});
	return rc;
}

/* The first end tells a replay that it has caught up, so it waits until no other recorder can have more. */
static bool is_at_end(const struct replay_server *server, const struct replay_client *client)
{
	const struct replay_source *source = server->source;

	if (client->source != source || client->position.place.block < recording_commit(&source->log))
		return false;
	return client->request.flags & (REPLAY_PEER | REPLAY_WAIT) || client->began_ns <= server->complete_ns ||
	       (source->log.shared.id &&
		!(client->request.flags & REPLAY_FOLLOWS)); /* it has reported that it is behind */
}

/* All legacy logs had the same messages at the changeover, so the end of any leads to that offset. */
static void start(const struct replay_server *server, struct replay_client *client)
{
	const struct replica_identity *shared = &server->source->log.shared;

	client->is_started = true;
	client->position = weft__fetch_start(&client->source->log, &client->request);
	if (client->source == server->legacy && client->position.place.block == client->source->log.end)
		client->position = (struct replay_position){shared->id, .place.block = shared->changeover};
}

/* The backup that is to serve the client from now on, or 0. A lone backup is needed for each commit too, so it gets only half. */
static uint64_t redirect_for(const struct replay_server *server, const struct replay_client *client)
{
	uint64_t index = (client->request.query.id >> 1) % MAX(server->backup_count, 2);
	const struct replay_position *position = &client->position;

	if (!(client->request.flags & REPLAY_MAY_REDIRECT) || server->client_count < MANY_CLIENTS ||
	    index >= server->backup_count || client->source != server->source ||
	    position->place.block < MAX(position->last_before, server->backups[index].start))
		return 0;
	return server->backups[index].recorder;
}

static int fetch(struct replay_server *server, struct replay_client *client, uint64_t deadline_ns)
{
	struct replay_source *source = client->source;
	struct replay_request request = client->request;
	int rc;

	if (source->log.shared.id && client->began_ns <= server->complete_ns)
		request.flags |= REPLAY_FOLLOWS; /* the replica is behind only for replays that began later */
	/* A changeover gives the positions of a legacy log another meaning. */
	if (source == server->source && (source->log.shared.id || !source->log.recording)) {
		source->cache = &server->cache;
		source->bookmark = &client->bookmark;
	}
	/* Even one replay needs a block again if that takes several replies. */
	server->cache.min_bytes = server->client_count >= MANY_CLIENTS ? 0 : REPLAY_REPLY_BYTES;
	if (server->client_count >= MANY_CLIENTS)
		source->deadline_ns = deadline_ns;
	rc = weft__fetch(source, &request, &client->position, &server->reply);
	source->cache = NULL;
	source->bookmark = NULL;
	source->deadline_ns = 0;
	return rc;
}

static void serve(struct replay_server *server, struct replay_client *client, uint64_t deadline_ns)
{
	const struct recording *log = &server->source->log;
	const struct replay_note first = {NOTE_RECORDING, .recording = log->recording,
					  .is_replicated = client->position.recorder == log->shared.id,
					  .changeover = log->shared.changeover,
					  .redirect = redirect_for(server, client)};
	struct replay_reply reply = {.query = client->request.query};
	struct replay_buffer *out = &server->reply;
	int rc = weft__replay_extend(out, sizeof reply) ? 0 : weft__replay_no_memory();
	size_t empty_bytes;
	bool has_entries;

	if (rc == 0 && client->request.flags & REPLAY_NOTES)
		rc = weft__fetch_add_note(out, client->position.place, &first);
	if (rc == 0 && client->request.flags & REPLAY_NOTES && reply.query.since_ns == UINT64_MAX)
		rc = weft__fetch_add_note(out, client->position.place,
					  &(struct replay_note){NOTE_LOG_START, .log_start = recording_start(log)});
	if (rc == 0 && server->may_lack_messages && client->request.flags & REPLAY_NOTES &&
	    !(client->request.flags & (REPLAY_FOLLOWS | REPLAY_PEER)))
		rc = weft__fetch_add_note(out, client->position.place, &(struct replay_note){.kind = NOTE_UNCONFIRMED});
	empty_bytes = out->len_bytes;
	if (rc == 0 && (client->source == server->source || !first.is_replicated))
		rc = fetch(server, client, deadline_ns);
	has_entries = out->len_bytes > empty_bytes || client->source == server->legacy;
	reply.next = client->position;
	reply.is_at_end = is_at_end(server, client);
	if (rc == 0 && reply.is_at_end)
		rc = add_marks(server, client);
	if (rc < 0) {
		weft_log(WEFT_LOG_ERROR, "recorder", "cannot serve a replay: %s", weft_last_error());
		client->is_pending = false;
	} else if (has_entries || first.redirect || client->is_repeated ||
		   (reply.is_at_end && !(client->request.flags & REPLAY_WAIT))) {
		memcpy(out->data, &reply, sizeof reply);
		/* If this fails, the replay asks again. */
		(void)weft_publish_until(client->replies, out->data, out->len_bytes, replay_now() + PUBLISH_NS);
		client->is_pending = false;
	}
	weft__replay_clear(out);
}

/* Whether the answer depends on the latest messages, or on the times of old segments. */
static bool needs_indexes(const struct replay_query *query)
{
	return query->last || query->since_ns || query->position.since_ns ||
	       query->position.place.block < query->position.last_before;
}

static bool may_serve(const struct replay_server *server, const struct replay_client *client)
{
	const struct replay_source *source = client->source;

	if (server->is_repairing && client->request.query.last && !client->request.query.position.recorder)
		return false;
	if (!may_take(server, &client->request) || (source->log.unchecked_end && needs_indexes(&client->request.query)))
		return false;
	if (source->is_behind && source->log.shared.id)
		return client->began_ns <= server->complete_ns || client->request.recorder == source->log.id ||
		       replay_now() >= client->began_ns + UNCONFIRMED_NS;
	if (source->is_behind) /* it leaves a new replay to the others at first */
		return client->request.recorder || client->is_repeated;
	return !source->log.shared.id || client->began_ns <= server->complete_ns;
}

static bool awaits_commit(const struct replay_server *server, const struct replay_client *client)
{
	return client->is_started && !client->is_repeated && client->request.flags & REPLAY_WAIT &&
	       client->source == server->source &&
	       client->position.place.block == recording_commit(&server->source->log);
}

/* A slice in proportion to a write delays commits by a bounded factor, and does not starve replays on a slow disk. */
static uint64_t slice_ns(const struct recording *log, uint64_t now_ns)
{
	if (now_ns >= log->written_ns + REPLAY_SECOND_NS)
		return SLICE_QUIET_NS;
	return MIN(MAX(log->write_ns / 2, SLICE_MIN_NS), SLICE_MAX_NS);
}

bool weft__replay_server_poll(struct replay_server *server, bool serves_replays)
{
	const struct recording *log = &server->source->log;
	uint64_t now_ns = replay_now(), deadline_ns = now_ns + slice_ns(log, now_ns);

	if (!server->due_count || server->due_count > server->client_count ||
	    server->seen_commit != recording_commit(log) ||
	    (log->shared.id && server->seen_complete_ns != server->complete_ns))
		server->due_count = server->client_count;
	server->seen_commit = recording_commit(log);
	server->seen_complete_ns = server->complete_ns;
	while (server->due_count && now_ns < deadline_ns) {
		struct replay_client *client = CLIENT(server->clients.next);
		bool is_served = client->is_pending && !awaits_commit(server, client) &&
				 (client->request.flags & REPLAY_PEER || (serves_replays && may_serve(server, client)));
		uint64_t before;

		weft_list_remove(&client->link);
		weft_list_push_back(&server->clients, &client->link);
		server->due_count--;
		if (is_served && !client->is_started)
			start(server, client);
		before = client->position.place.block;
		if (is_served) {
			serve(server, client, deadline_ns);
			now_ns = replay_now();
		}
		if (client->is_pending && client->position.place.block != before)
			server->due_count = server->client_count;
		else if (now_ns >= client->heard_ns + IDLE_NS)
			close_client(server, client);
	}
	if (server->client_count < MANY_CLIENTS) /* the members of a group drift apart, and still share blocks */
		weft__block_cache_trim(&server->cache, server->client_count * (server->client_count > 1 ? 2 : 1));
	return server->due_count != 0;
}

void weft__replay_server_close(struct replay_server *server)
{
	WEFT_LIST_FOR_EACH(at, &server->clients)
		close_client(server, CLIENT(at));
	weft__block_cache_trim(&server->cache, 0);
	free(server->reply.data);
	server->reply = (struct replay_buffer){0};
}
