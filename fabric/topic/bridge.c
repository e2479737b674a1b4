/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The bridge between a host's sessions and the overlay. To the protocol each
 * other member is a peer, like a local session.
 */
#include "topic/bridge.h"
#include "mesh/mesh.h"
#include "topic/recordings_file.h"

#include <unistd.h>
#include <weft/hash.h>
#include <weft/opts.h>
#include <weft/problem.h>
#include <weft_internal/idle.h>
#include <weft_internal/mesh_services.h>
#include <weft_internal/replay_topics.h>

#define MESH_SERVICE WEFT__MESH_TOPICS
#define REVIEW_NS UINT64_C(200000000)

static int send_control(struct topic_peer *peer, const void *frame, size_t len_bytes)
{
	const struct topic_host *host = TOPIC_HOST(peer);

	return weft__mesh_send_control(host->table->endpoint->bridge->mesh, host->id, MESH_SERVICE, frame, len_bytes);
}

static int send_frame(const struct topic_route *route, const void *frame, size_t len_bytes)
{
	return weft__topic_host_send(TOPIC_HOST(route->peer), route->has_priority, frame, len_bytes);
}

static int broadcast_frame(const struct topic_route *any, const void *frame, size_t len_bytes)
{
	return weft_mesh_broadcast(TOPIC_HOST(any->peer)->table->endpoint->bridge->mesh, MESH_SERVICE, frame,
				   len_bytes);
}

static bool takes_broadcast_interest(struct topic_peer *peer)
{
	const struct topic_host *host = TOPIC_HOST(peer);

	return weft__router_has_link_state(host->table->endpoint->bridge->mesh->overlay.router, host->id,
					   host->peer.boot_id);
}

static bool has_streams(struct weft_topic_bridge *bridge)
{
	bool has_assigned;

	pthread_mutex_lock(&bridge->lock);
	has_assigned = bridge->assignments.count;
	pthread_mutex_unlock(&bridge->lock);
	return has_assigned || bridge->endpoint.core.by_id.count;
}

static void update_markers(struct weft_topic_bridge *bridge)
{
	bool is_busy = has_streams(bridge);

	WEFT_LIST_FOR_EACH(at, &bridge->endpoint.core.peers)
		if (TOPIC_PEER(at)->zone == TOPIC_ZONE_HOSTS)
			weft__topic_marker_update(TOPIC_HOST(TOPIC_PEER(at)), is_busy);
}

/* For the streams on the mesh's thread, which start no reviews. */
static void on_stream(struct topic_core *core, struct topic_stream *stream, bool is_open)
{
	(void)stream;
	if (is_open)
		update_markers(WEFT_CONTAINER_OF(core, struct weft_topic_bridge, endpoint.core));
}

static void on_gone(struct topic_peer *peer)
{
	weft__topic_marker_update(TOPIC_HOST(peer), has_streams(TOPIC_HOST(peer)->table->endpoint->bridge));
	weft__topic_subscribers_save(TOPIC_HOST(peer));
	weft__topic_host_gone(peer);
}

static const struct topic_transport transport = {.send = send_frame,
						 .send_control = send_control,
						 .broadcast = broadcast_frame,
						 .takes_broadcast_interest = takes_broadcast_interest,
						 .on_gone = on_gone};

static void discard_outboxes(struct topic_host *host)
{
	weft__topic_outbox_discard(&host->outboxes[0]);
	weft__topic_outbox_discard(&host->outboxes[1]);
}

static void review_host(const struct weft_overlay_member *member, void *user)
{
	struct weft_topic_bridge *bridge = user;
	struct topic_host *host = weft__topic_host_find(&bridge->hosts, member->id);
	enum topic_reach reach = TOPIC_REACH_EXCLUDED;

	if (!weft__mesh_excludes(bridge->mesh, member->id))
		reach = weft__route_may_use(bridge->mesh->overlay.router, member->id) ? TOPIC_REACH_DIRECT
										      : TOPIC_REACH_ROUTED;
	if (!host || !host->is_added || host->reach == reach)
		return;
	host->reach = reach;
	weft__topic_shards_reach(bridge, host);
}

/* The mesh does not report which links it allows, so this repeats while there are streams. */
static void review(struct weft_timer *timer, void *user)
{
	struct weft_topic_bridge *bridge = user;

	weft__topic_rings_drain(bridge);
	weft_mesh_members(bridge->mesh, review_host, bridge);
	update_markers(bridge);
	if (has_streams(bridge))
		weft_timer_set(bridge->endpoint.worker, timer,
			       weft__period_end_ns(bridge->endpoint.worker, REVIEW_NS, bridge->endpoint.core.boot_id));
}

static void start_reviews(struct weft_work_item *item, unsigned int events)
{
	struct weft_topic_bridge *bridge = WEFT_CONTAINER_OF(item, struct weft_topic_bridge, review_item);

	(void)events;
	if (!weft_timer_is_set(&bridge->review_timer))
		review(&bridge->review_timer, bridge);
}

static void note_own_zone(const struct weft_overlay_member *member, void *user)
{
	struct weft_topic_bridge *bridge = user;

	if (member->id == bridge->own_id)
		bridge->hosts.own_zone = weft_hash_string(member->zone ?: "");
}

static void on_member(const struct weft_overlay_member *member, void *user)
{
	struct weft_topic_bridge *bridge = user;
	struct topic_losses *losses = &bridge->endpoint.core.losses;
	struct topic_host *host;

	if (member->id == bridge->own_id)
		return;
	/* It never shrinks, because the deaths of a partition make the cluster smaller before the last is reported. */
	losses->detection_ns = topic_max(losses->detection_ns,
					 weft__membership_detection_ns(bridge->mesh->overlay.membership));
	weft__topic_stall_check(bridge);
	weft__topic_shards_member(bridge, member);
	weft__topic_hosts_update(&bridge->hosts, member);
	review_host(member, bridge);
	host = weft__topic_host_find(&bridge->hosts, member->id);
	if (!host)
		return;
	weft__topic_marker_load(host);
	weft__topic_subscribers_save(host);
}

static void resync(struct weft_topic_bridge *bridge, struct topic_host *host)
{
	weft__topic_shards_resync(bridge, host);
	weft__topic_peer_resync(topic_endpoint_core(&bridge->endpoint), &host->peer);
}

static void on_message(const struct weft_overlay_message *message, void *user)
{
	struct weft_topic_bridge *bridge = user;
	struct topic_host *host = weft__topic_host_of(&bridge->hosts, message);

	if (!host)
		return;
	if (message->missed)
		resync(bridge, host);
	if (message->missed && !message->len_bytes) /* the mesh only reports a loss */
		return;
	weft__topic_stall_check(bridge);
	weft__topic_subscribers_review(host);
	weft__topic_bridge_receive(&bridge->endpoint, &host->peer, (struct topic_peer_key){host->id, true},
				   message->data, message->len_bytes);
	if (host->marker == TOPIC_MARKER_PRESENT)
		weft__topic_marker_update(host, has_streams(bridge));
	weft__topic_interest_save(host);
	weft__topic_subscribers_save(host);
}

static void on_writable(void *user)
{
	struct weft_topic_bridge *bridge = user;

	weft__topic_outboxes_drain(bridge);
	weft__topic_writable(&bridge->endpoint.core);
}

static void on_undelivered(uint64_t member, uint64_t count, void *user)
{
	struct weft_topic_bridge *bridge = user;
	struct topic_host *host = weft__topic_host_find(&bridge->hosts, member);

	(void)count;
	if (topic_host_is_up(host))
		resync(bridge, host);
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
	endpoint->core.on_stream = on_stream;
	endpoint->core.limits.streams = TOPIC_BRIDGE_STREAMS_MAX;
	endpoint->core.grace_ns = opts->grace_ns;
	rc = weft__topic_shards_open(bridge, opts->data_workers, opts->data_worker_count);
	if (rc == 0)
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
	weft__topic_markers_close(bridge);
	weft__topic_shards_stop(bridge);
	weft__topic_hosts_clear(&bridge->hosts);
	weft__topic_outbox_discard(&bridge->broadcasts);
	weft__topic_endpoint_close(&bridge->endpoint);
	weft_channel_close(&bridge->channels[0]);
	weft_channel_close(&bridge->channels[1]);
	weft__topic_shards_close(bridge);
	weft_work_cancel(bridge->endpoint.worker, &bridge->review_item);
	weft_timer_cancel(bridge->endpoint.worker, &bridge->review_timer);
	weft_hash_table_fini(&bridge->assignments, NULL);
	pthread_mutex_destroy(&bridge->lock);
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
	bridge->endpoint.core.boot_id = mesh->overlay.context.boot_id;
	bridge->uid = geteuid();
	bridge->endpoint.bridge = bridge;
	bridge->endpoint.core.syncs.add_hosts = weft__topic_hosts_add_to_sync;
	bridge->endpoint.core.on_newer_format = full.on_newer_format;
	bridge->endpoint.core.newer_format_user = full.newer_format_user;
	bridge->hosts = (struct topic_hosts){.endpoint = &bridge->endpoint,
					     .transport = &transport,
					     .on_down = discard_outboxes};
	bridge->review_item.run = start_reviews;
	weft_timer_init(&bridge->review_timer, review, bridge);
	topic_outbox_init(&bridge->broadcasts);
	weft_list_init(&bridge->outboxes);
	pthread_mutex_init(&bridge->lock, NULL);
	weft_mesh_members(mesh, note_own_zone, bridge);
	rc = start(bridge, &full);
	if (rc < 0) {
		bridge_free(bridge);
		return rc;
	}
	weft_mesh_members(mesh, on_member, bridge);
	*out = bridge;
	return 0;
}

static int authorize_shard(void *argument)
{
	struct topic_shard *shard = argument;
	const struct topic_core *source = &shard->bridge->endpoint.core;

	weft__topic_tasks_run(shard);
	weft__topic_set_authorizer(topic_endpoint_core(&shard->endpoint), source->authorize, source->authorize_user);
	return 0;
}

void weft_topic_bridge_authorize(struct weft_topic_bridge *bridge, weft_authorize_fn *authorize, void *user)
{
	weft__topic_set_authorizer(topic_endpoint_core(&bridge->endpoint), authorize, user);
	for (unsigned int i = 0; i < bridge->shard_count; i++)
		weft_work_call(bridge->shards[i].endpoint.worker, authorize_shard, &bridge->shards[i]);
}

/* The list of a bridge that is starting may be older than the saved one. */
static void save_recordings(struct topic_endpoint *endpoint)
{
	if (endpoint->core.is_starting || !endpoint->core.recordings)
		return;
	if (weft__topic_recordings_save(endpoint) == 0)
		weft_problem_clear("recordings", "file");
	else if (weft_problem_raise(WEFT_PROBLEM_WARNING, "recordings", "file", WEFT_NEVER, "cannot be written"))
		weft_log(WEFT_LOG_WARN, "topic", "publishers will not know the recordings while weftd is down: %s",
			 weft_last_error());
}

struct recordings_call {
	struct topic_endpoint *endpoint;
	const struct weft_recording *recordings;
	unsigned int count;
};

static int set_recordings(void *argument)
{
	const struct recordings_call *call = argument;

	return weft__topic_recordings_set(topic_endpoint_core(call->endpoint), call->recordings, call->count);
}

int weft_topic_bridge_set_recordings(struct weft_topic_bridge *bridge, const struct weft_recording *recordings,
				     unsigned int count)
{
	struct recordings_call call = {&bridge->endpoint, recordings, count};
	int rc = set_recordings(&call);

	for (unsigned int i = 0; rc == 0 && i < bridge->shard_count; i++) {
		call.endpoint = &bridge->shards[i].endpoint;
		rc = weft_work_call(call.endpoint->worker, set_recordings, &call);
	}
	if (rc < 0)
		return rc;
	if (!bridge->endpoint.core.is_starting) /* saving makes the markers and wills that came late outdated */
		weft__topic_unsent_load(&bridge->endpoint);
	save_recordings(&bridge->endpoint);
	return 0;
}

static int set_shard_primaries(void *argument)
{
	struct topic_shard *shard = argument;

	weft__topic_primaries_set(topic_endpoint_core(&shard->endpoint), &shard->bridge->endpoint.core.primaries);
	return 0;
}

void weft__topic_bridge_set_primaries(struct weft_topic_bridge *bridge, const uint64_t sessions[WEFT_RECORDINGS_MAX])
{
	struct topic_primaries primaries = {.is_known = true};

	memcpy(primaries.sessions, sessions, sizeof primaries.sessions);
	weft__topic_primaries_set(topic_endpoint_core(&bridge->endpoint), &primaries);
	for (unsigned int i = 0; i < bridge->shard_count; i++)
		weft_work_call(bridge->shards[i].endpoint.worker, set_shard_primaries, &bridge->shards[i]);
}

void weft__topic_bridge_set_store(struct weft_topic_bridge *bridge, bool has_peers, bool is_current)
{
	struct topic_core *core = &bridge->endpoint.core;

	core->list.is_saved = has_peers;
	core->list.is_stale = !is_current;
	core->is_interest_due = true;
}

void weft__topic_bridge_set_data_dir(struct weft_topic_bridge *bridge, const char *data_dir)
{
	bridge->data_dir = data_dir;
	weft__topic_published_load(bridge);
	weft__topic_subscribers_load(bridge);
	WEFT_LIST_FOR_EACH(at, &bridge->endpoint.core.peers)
		if (TOPIC_PEER(at)->zone == TOPIC_ZONE_HOSTS)
			weft__topic_marker_load(TOPIC_HOST(TOPIC_PEER(at)));
}

void weft_topic_bridge_set_ready(struct weft_topic_bridge *bridge, bool is_ready)
{
	struct topic_core *core = &bridge->endpoint.core;

	if (!is_ready && !core->is_starting)
		core->startup_deadline_ns = topic_after(weft_worker_renew_now(core->worker), core->grace_ns);
	if (is_ready && core->is_starting)
		weft__topic_unsent_load(&bridge->endpoint);
	if (is_ready)
		weft__topic_subscribers_on_ready(bridge);
	core->is_starting = !is_ready;
	if (core->losses.on_activity)
		core->losses.on_activity(core);
	core->is_interest_due = true;
	save_recordings(&bridge->endpoint);
}

/* Publishers keep what blocking readers lack. For the others, the bridge may have the only copy. */
static int count_unpassed(void *argument)
{
	struct topic_endpoint *endpoint = argument;
	int count = 0;

	if (endpoint->prepare)
		endpoint->prepare(endpoint);
	WEFT_LIST_FOR_EACH(at, &endpoint->core.streams) {
		struct topic_stream *stream = TOPIC_STREAM(at);

		if (!endpoint->bridge->is_handing_over)
			stream->hand_over_end = stream->next;
		weft__topic_stream_flush(&endpoint->core, stream, stream->hand_over_end);
		WEFT_LIST_FOR_EACH(link, &stream->readers) {
			const struct topic_reader *reader = TOPIC_READER(link);

			if (!reader->is_blocking && !reader->is_closing && !topic_is_gone(reader->peer) &&
			    topic_max(reader->acked, reader->start) < stream->hand_over_end)
				count++;
		}
	}
	return count;
}

int weft_topic_bridge_hand_over(struct weft_topic_bridge *bridge)
{
	int count = count_unpassed(&bridge->endpoint);

	for (unsigned int i = 0; i < bridge->shard_count; i++)
		count += weft_work_call(bridge->shards[i].endpoint.worker, count_unpassed, &bridge->shards[i].endpoint);
	bridge->is_handing_over = true;
	return count ? -WEFT_EAGAIN : 0;
}

void weft_topic_bridge_close(struct weft_topic_bridge **bridge)
{
	if (!*bridge)
		return;
	weft_mesh_serve((*bridge)->mesh, MESH_SERVICE, NULL);
	update_markers(*bridge);
	bridge_free(*bridge);
	*bridge = NULL;
}
