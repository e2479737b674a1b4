/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The bridge between a host's sessions and the overlay. To the protocol each
 * other member is a peer, like a local session.
 */
#include "mesh/mesh.h"
#include "topic/endpoint.h"

#include <stdio.h>
#include <weft/mesh.h>
#include <weft/opts.h>
#include <weft_internal/mesh_services.h>

#define MESH_SERVICE WEFT__MESH_TOPICS
#define QUERIED_NEIGHBOURS 3
#define QUERY_ALL_NS UINT64_C(500000000)
#define QUERY_TIMEOUT_NS UINT64_C(3000000000) /* a host of version 0.1.0 without subscribers never replies */

struct host {
	struct topic_peer peer;
	struct weft_topic_bridge *bridge;
	struct weft_hash_node by_id;
	uint64_t id, boot_id;
	uint64_t queried_ns; /* for its interest, while catching up; 0: not yet */
	bool is_added;       /* the protocol knows the peer */
	char name[WEFT_NAME_MAX + 1];
};

struct weft_topic_bridge {
	struct weft_mesh *mesh;
	struct weft_hash_table hosts;
	uint64_t own_id;
	uint64_t first_query_ns;
	bool is_handing_over;
	struct topic_endpoint endpoint;
};

static int send_control(struct topic_peer *peer, const void *frame, size_t len_bytes)
{
	const struct host *host = WEFT_CONTAINER_OF(peer, struct host, peer);

	return weft_mesh_send(host->bridge->mesh, host->id, MESH_SERVICE, frame, len_bytes);
}

static int send_frame(const struct topic_route *route, const void *frame, size_t len_bytes)
{
	const struct host *host = WEFT_CONTAINER_OF(route->peer, struct host, peer);

	if (!route->has_priority)
		return send_control(route->peer, frame, len_bytes);
	return weft__mesh_send_priority(host->bridge->mesh, host->id, MESH_SERVICE, frame, len_bytes);
}

static int broadcast_frame(const struct topic_route *any, const void *frame, size_t len_bytes)
{
	return weft_mesh_broadcast(WEFT_CONTAINER_OF(any->peer, struct host, peer)->bridge->mesh, MESH_SERVICE, frame,
				   len_bytes);
}

static const struct topic_transport transport = {.send = send_frame,
						 .send_control = send_control,
						 .broadcast = broadcast_frame};

static struct host *find(const struct weft_topic_bridge *bridge, uint64_t id)
{
	struct weft_hash_node *node = weft_hash_table_first(&bridge->hosts, id);

	return node ? WEFT_CONTAINER_OF(node, struct host, by_id) : NULL;
}

static struct host *find_or_add(struct weft_topic_bridge *bridge, uint64_t id)
{
	struct host *host = find(bridge, id);

	if (host)
		return host;
	host = calloc(1, sizeof *host);
	if (!host || !weft_hash_table_reserve(&bridge->hosts, bridge->hosts.count + 1)) {
		weft_log(WEFT_LOG_ERROR, "topic", "no memory for a member; topics do not reach it");
		free(host);
		return NULL;
	}
	*host = (struct host){.peer = {.transport = &transport, .zone = TOPIC_ZONE_HOSTS}, .bridge = bridge, .id = id};
	weft_hash_table_insert(&bridge->hosts, &host->by_id, id);
	return host;
}

static void host_free(struct weft_hash_node *node)
{
	struct host *host = WEFT_CONTAINER_OF(node, struct host, by_id);

	if (host->is_added)
		weft__topic_peer_remove(topic_endpoint_core(&host->bridge->endpoint), &host->peer);
	free(host);
}

static bool is_up(const struct host *host)
{
	return host && host->is_added && !host->peer.is_away;
}

static void on_member(const struct weft_overlay_member *member, void *user)
{
	struct weft_topic_bridge *bridge = user;
	struct topic_core *core = topic_endpoint_core(&bridge->endpoint);
	struct host *host = member->id == bridge->own_id ? NULL : find_or_add(bridge, member->id);
	bool is_live = member->state == WEFT_OVERLAY_ALIVE || member->state == WEFT_OVERLAY_SUSPECT;

	if (!host)
		return;
	if (member->reason == WEFT_OVERLAY_EXPIRED) {
		weft_hash_table_remove(&bridge->hosts, &host->by_id);
		host_free(&host->by_id);
		return;
	}
	if (host->is_added && (!is_live || host->boot_id != member->boot_id))
		weft__topic_peer_suspend(core, &host->peer);
	if (!is_live || is_up(host))
		return;
	snprintf(host->name, sizeof host->name, "%s", member->name);
	host->peer.member = host->name;
	if (host->is_added)
		weft__topic_peer_resume(core, &host->peer, host->boot_id != member->boot_id);
	else if (!(host->is_added = weft__topic_peer_add(core, &host->peer)))
		weft_log(WEFT_LOG_ERROR, "topic", "no memory for a member; topics do not reach it");
	host->boot_id = member->boot_id;
}

static void on_message(const struct weft_overlay_message *message, void *user)
{
	struct weft_topic_bridge *bridge = user;
	struct topic_core *core = topic_endpoint_core(&bridge->endpoint);
	struct host *host = find_or_add(bridge, message->origin);

	if (!host)
		return;
	if (!is_up(host) || host->boot_id != message->origin_boot_id) {
		host->peer.is_query_due = true; /* once the member table has caught up */
		return;
	}
	if (message->missed)
		weft__topic_peer_resync(core, &host->peer);
	weft__topic_receive(core, &host->peer, message->data, message->len_bytes);
}

static void on_writable(void *user)
{
	weft__topic_writable(&((struct weft_topic_bridge *)user)->endpoint.core);
}

static void on_undelivered(uint64_t member, uint64_t count, void *user)
{
	struct weft_topic_bridge *bridge = user;
	struct host *host = find(bridge, member);

	(void)count;
	if (is_up(host))
		weft__topic_peer_resync(topic_endpoint_core(&bridge->endpoint), &host->peer);
}

static int start(struct weft_topic_bridge *bridge, const struct weft_topics_opts *opts)
{
	const struct weft_mesh_service service = {.size = sizeof service,
						  .on_message = on_message,
						  .on_member = on_member,
						  .on_writable = on_writable,
						  .on_undelivered = on_undelivered,
						  .user = bridge};
	struct topic_endpoint *endpoint = &bridge->endpoint;
	int rc;

	endpoint->core.is_bridge = true;
	rc = weft__topic_endpoint_join(endpoint, TOPIC_ZONE_LOCAL, opts, weft_node_name(endpoint->node));
	if (rc < 0)
		return rc;
	/* Of several members on a host, one also serves the programs that name none. */
	rc = weft__topic_endpoint_join(endpoint, TOPIC_ZONE_DEFAULT, opts, NULL);
	if (rc < 0 && rc != -WEFT_EADDRINUSE)
		return rc;
	return weft_mesh_serve(bridge->mesh, MESH_SERVICE, &service);
}

static void bridge_free(struct weft_topic_bridge *bridge)
{
	weft_hash_table_fini(&bridge->hosts, host_free);
	weft__topic_endpoint_close(&bridge->endpoint);
	free(bridge);
}

int weft_topic_bridge_open(struct weft_node *node, struct weft_worker *worker, struct weft_mesh *mesh,
			   const struct weft_topics_opts *opts, struct weft_topic_bridge **out)
{
	struct weft_topic_bridge *bridge;
	struct weft_topics_opts full;
	int rc = WEFT_OPTS_TAKE(weft_topics_opts, &full, opts);

	if (rc < 0)
		return rc;
	bridge = calloc(1, sizeof *bridge);
	if (!bridge)
		return weft_set_error(WEFT_ENOMEM, "no memory for the topic bridge");
	rc = weft__topic_endpoint_open(&bridge->endpoint, node, worker);
	if (rc < 0) {
		free(bridge);
		return rc;
	}
	bridge->mesh = mesh;
	bridge->own_id = weft_overlay_id(weft_node_name(node));
	rc = start(bridge, &full);
	if (rc < 0) {
		bridge_free(bridge);
		return rc;
	}
	weft_mesh_members(mesh, on_member, bridge);
	*out = bridge;
	return 0;
}

void weft_topic_bridge_authorize(struct weft_topic_bridge *bridge, weft_authorize_fn *authorize, void *user)
{
	weft__topic_set_authorizer(topic_endpoint_core(&bridge->endpoint), authorize, user);
}

struct interest_survey {
	struct weft_topic_bridge *bridge;
	uint64_t now_ns;
	unsigned int neighbours, agreeing, awaited;
};

/* Hosts announce their interest unasked, so a few neighbours can confirm that none is missing. Asking all would connect to all. */
static void survey_host(const struct weft_overlay_member *member, void *user)
{
	struct interest_survey *survey = user;
	struct weft_topic_bridge *bridge = survey->bridge;
	struct host *host = find(bridge, member->id);
	bool is_sample = member->is_neighbour && survey->neighbours < QUERIED_NEIGHBOURS, is_known;

	if (!is_up(host))
		return;
	is_known = host->peer.version != 0;
	bridge->first_query_ns = bridge->first_query_ns ?: survey->now_ns;
	survey->neighbours += is_sample;
	survey->agreeing += is_sample &&
			    host->peer.hosts_digest == weft__topic_hosts_digest(&bridge->endpoint.core, &host->peer);
	if (!host->queried_ns && (is_sample || (!is_known && survey->now_ns > bridge->first_query_ns + QUERY_ALL_NS))) {
		host->queried_ns = survey->now_ns;
		host->peer.is_query_due = bridge->endpoint.core.is_interest_due = true;
	}
	survey->awaited += !is_known && (!host->queried_ns || survey->now_ns < host->queried_ns + QUERY_TIMEOUT_NS);
}

int weft_topic_bridge_catch_up(struct weft_topic_bridge *bridge)
{
	const struct topic_core *core = topic_endpoint_core(&bridge->endpoint);
	struct interest_survey survey = {bridge, .now_ns = core->now_ns};

	if (core->is_discovering)
		return -WEFT_EAGAIN;
	weft_mesh_members(bridge->mesh, survey_host, &survey);
	if (core->is_interest_stale || core->is_interest_due)
		return -WEFT_EAGAIN;
	return !survey.awaited || (survey.neighbours && survey.agreeing == survey.neighbours) ? 0 : -WEFT_EAGAIN;
}

void weft_topic_bridge_set_ready(struct weft_topic_bridge *bridge, bool is_ready)
{
	struct topic_core *core = &bridge->endpoint.core;

	if (!is_ready && !core->is_starting)
		core->startup_deadline_ns = topic_after(weft_worker_renew_now(core->worker), core->grace_ns);
	core->is_starting = !is_ready;
	core->is_interest_due = true;
}

/* Publishers keep what blocking readers lack. For the others, the bridge may have the only copy. */
int weft_topic_bridge_hand_over(struct weft_topic_bridge *bridge)
{
	int rc = 0;

	WEFT_LIST_FOR_EACH(at, &bridge->endpoint.core.streams) {
		struct topic_stream *stream = TOPIC_STREAM(at);

		if (!bridge->is_handing_over)
			stream->hand_over_end = stream->next;
		WEFT_LIST_FOR_EACH(link, &stream->readers) {
			const struct topic_reader *reader = TOPIC_READER(link);

			if (!reader->is_blocking && !reader->is_closing && !topic_is_gone(reader->peer) &&
			    topic_max(reader->acked, reader->start) < stream->hand_over_end)
				rc = -WEFT_EAGAIN;
		}
	}
	bridge->is_handing_over = true;
	return rc;
}

void weft_topic_bridge_close(struct weft_topic_bridge **bridge)
{
	if (!*bridge)
		return;
	weft_mesh_serve((*bridge)->mesh, MESH_SERVICE, NULL);
	bridge_free(*bridge);
	*bridge = NULL;
}
