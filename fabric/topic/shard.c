/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Starting and stopping the shards, and keeping their peers in step with those of the mesh's thread.
 */
#include "topic/barrier.h"
#include "topic/bridge.h"

#include <stdio.h>
#include <unistd.h>
#include <weft/hash.h>

#define PENDING_LIMIT_BYTES ((size_t)64 << 20)

static void log_failure(void)
{
	weft_log(WEFT_LOG_ERROR, "topic", "no memory or descriptor for a peer; topics may not reach it");
}

static void tell(struct weft_topic_bridge *bridge, const struct topic_task *task, const void *data, size_t len_bytes)
{
	if (!weft__topic_task_post_all(bridge, task, data, len_bytes))
		log_failure();
}

/* ---- hosts ---- */

struct member_copy {
	struct weft_overlay_member member;
	char name[WEFT_NAME_MAX + 1], addresses[TOPIC_ADDRESSES_BYTES], zone[TOPIC_ADDRESSES_BYTES];
};

static void on_member(struct topic_shard *shard, const struct topic_task *task)
{
	const struct member_copy *copy = (const void *)task->data;
	struct weft_overlay_member member = copy->member;

	member.name = copy->name;
	member.addresses = copy->addresses;
	member.zone = copy->zone;
	weft__topic_hosts_update(&shard->hosts, &member);
}

void weft__topic_shards_member(struct weft_topic_bridge *bridge, const struct weft_overlay_member *member)
{
	struct member_copy copy = {
		{.id = member->id, .boot_id = member->boot_id, .state = member->state, .reason = member->reason},
		"",
		"",
		""};

	snprintf(copy.name, sizeof copy.name, "%s", member->name);
	snprintf(copy.addresses, sizeof copy.addresses, "%s", member->addresses);
	snprintf(copy.zone, sizeof copy.zone, "%s", member->zone ?: "");
	tell(bridge, &(struct topic_task){.run = on_member}, &copy, sizeof copy);
}

static void on_reach(struct topic_shard *shard, const struct topic_task *task)
{
	struct topic_host *host = weft__topic_host_find(&shard->hosts, task->peer.id);

	if (!host)
		return;
	host->reach = (enum topic_reach)task->value;
	if (host->reach != TOPIC_REACH_DIRECT) {
		if (!weft_list_empty(&host->links)) /* what is still on them may not arrive */
			weft__topic_routed_resync(host);
		weft__topic_direct_disconnect(host);
	}
	weft__topic_writable(&shard->endpoint.core);
}

void weft__topic_shards_reach(struct weft_topic_bridge *bridge, const struct topic_host *host)
{
	tell(bridge, &(struct topic_task){.run = on_reach, .peer.id = host->id, .value = host->reach}, NULL, 0);
}

static void on_resync(struct topic_shard *shard, const struct topic_task *task)
{
	struct topic_host *host = weft__topic_host_find(&shard->hosts, task->peer.id);

	if (topic_host_is_up(host))
		weft__topic_peer_resync(topic_endpoint_core(&shard->endpoint), &host->peer);
}

void weft__topic_shards_resync(struct weft_topic_bridge *bridge, const struct topic_host *host)
{
	tell(bridge, &(struct topic_task){.run = on_resync, .peer.id = host->id}, NULL, 0);
}

/* ---- sessions ---- */

/* The task's data is the connection, with a descriptor of its own, and then the users that it allows. */
static void on_session(struct topic_shard *shard, const struct topic_task *task)
{
	const struct connection *original = (const void *)task->data;
	struct connection *previous = find(&shard->endpoint, original->incarnation), *session;

	if (previous)
		weft__topic_connection_close(previous);
	session = malloc(sizeof *session);
	if (session) {
		*session = *original;
		session->endpoint = &shard->endpoint;
		session->peer.allowed_uids = (struct weft__decoder){task->data + sizeof *original,
								    task->len_bytes - sizeof *original, false};
	}
	if (session && weft_hash_table_reserve(&shard->endpoint.peers, shard->endpoint.peers.count + 1) &&
	    weft__topic_peer_add(&shard->endpoint.core, &session->peer)) {
		session->first = session;
		weft_list_push_back(&shard->endpoint.connections, &session->link);
		weft_hash_table_insert(&shard->endpoint.peers, &session->by_incarnation, session->incarnation);
		return;
	}
	log_failure();
	close(original->socket_fd);
	free(session);
}

static void on_session_end(struct topic_shard *shard, const struct topic_task *task)
{
	struct connection *session = find(&shard->endpoint, task->peer.id);

	if (session && session->has_sent) /* on_peer follows its last frame */
		session->has_ended = true;
	else if (session)
		weft__topic_connection_close(session);
}

bool weft__topic_shards_session(const struct connection *connection)
{
	const struct topic_peer *peer = &connection->peer;
	struct weft_topic_bridge *bridge = connection->endpoint->bridge;
	size_t len_bytes = sizeof *connection + peer->allowed_uids.left_bytes;
	struct connection copy = {.peer = {.transport = &weft__topic_local_transport,
					   .zone = peer->zone,
					   .uid = peer->uid,
					   .pid = peer->pid,
					   .kind = peer->kind},
				  .watch.fd = -1,
				  .room.fd = -1,
				  .incarnation = connection->incarnation,
				  .node_id = connection->node_id,
				  .pid = connection->pid};

	memcpy(copy.name, connection->name, sizeof copy.name);
	for (unsigned int i = 0; i < bridge->shard_count; i++) {
		struct topic_task *task = malloc(sizeof *task + len_bytes);

		copy.socket_fd = task ? weft__topic_socket_copy(connection) : -1;
		if (copy.socket_fd < 0) {
			log_failure();
			free(task);
			return false;
		}
		*task = (struct topic_task){.shard = &bridge->shards[i], .run = on_session, .len_bytes = len_bytes};
		memcpy(mempcpy(task->data, &copy, sizeof copy), peer->allowed_uids.next, peer->allowed_uids.left_bytes);
		weft__topic_task_post(task);
	}
	return true;
}

void weft__topic_shards_session_end(const struct connection *connection)
{
	tell(connection->endpoint->bridge,
	     &(struct topic_task){.run = on_session_end, .peer.id = connection->incarnation}, NULL, 0);
}

static void on_completeness(struct topic_shard *shard, const struct topic_task *task)
{
	shard->endpoint.core.is_incomplete = task->value;
}

static void on_sync(struct topic_shard *shard, const struct topic_task *task)
{
	/* pairs with the load in collect_sync_numbers */
	atomic_store_explicit(&shard->sync_number, task->value, memory_order_release);
	weft__topic_endpoint_wake(&shard->bridge->endpoint);
}

/* A shard may receive a message before it runs its tasks, so a sync request waits until each has applied the interest. */
static void tell_sync(struct topic_core *core, uint64_t number)
{
	tell(WEFT_CONTAINER_OF(core, struct weft_topic_bridge, endpoint.core),
	     &(struct topic_task){.run = on_sync, .value = number}, NULL, 0);
}

static void collect_sync_numbers(struct weft_topic_bridge *bridge)
{
	uint64_t lowest = UINT64_MAX;

	for (unsigned int i = 0; i < bridge->shard_count; i++)
		/* pairs with the store in on_sync */
		lowest = topic_min(lowest, atomic_load_explicit(&bridge->shards[i].sync_number, memory_order_acquire));
	bridge->endpoint.core.syncs.reached_by_shards = lowest;
}

/* Before a poll, which may send a status that says that the bridge is complete. */
static void exchange_with_shards(struct topic_endpoint *endpoint)
{
	struct weft_topic_bridge *bridge = endpoint->bridge;

	weft__topic_stall_check(bridge);
	weft__topic_rings_drain(bridge);
	if (!weft_list_empty(&endpoint->core.syncs.requests))
		collect_sync_numbers(bridge);
	if (bridge->is_incomplete == endpoint->core.is_incomplete)
		return;
	bridge->is_incomplete = endpoint->core.is_incomplete;
	tell(bridge, &(struct topic_task){.run = on_completeness, .value = bridge->is_incomplete}, NULL, 0);
}

/* ---- versions of the interest, for barriers ---- */

#define GROUP(at) WEFT_CONTAINER_OF(at, struct topic_group, link)

/* Names a group on every thread. */
static uint64_t group_key(const struct topic_group *group)
{
	uint64_t key = (uint64_t)group->zone << 32 | group->uid;

	for (unsigned int i = 0; i < group->allowed_count; i++)
		key = weft_hash_u64(key + 1) ^ group->allowed_uids[i];
	return key;
}

/* The task's data is each group's key and version. */
static void on_versions(struct topic_shard *shard, const struct topic_task *task)
{
	struct weft__decoder in = {task->data, task->len_bytes, false};

	while (in.left_bytes && !in.failed) {
		uint64_t key = weft__decode_uint(&in, 8), version = weft__decode_uint(&in, 8);

		WEFT_LIST_FOR_EACH(at, &shard->endpoint.core.groups)
			if (group_key(GROUP(at)) == key)
				GROUP(at)->announced_version = version;
	}
	weft__topic_barrier_on_announce(&shard->endpoint.core);
}

/* The task follows those of the frames that these versions cover. */
static void tell_versions(struct topic_core *core)
{
	struct weft__encoder out = WEFT__ENCODER(core->frame);

	WEFT_LIST_FOR_EACH(at, &core->groups) {
		weft__encode_uint(&out, group_key(GROUP(at)), 8);
		weft__encode_uint(&out, GROUP(at)->version, 8);
	}
	tell(WEFT_CONTAINER_OF(core, struct weft_topic_bridge, endpoint.core), &(struct topic_task){.run = on_versions},
	     out.buffer, out.len_bytes);
}

/* ---- starting and stopping ---- */

/* Peers may have been told of an interest already, so it must count in what this poll acknowledges. */
static void catch_up(struct topic_endpoint *endpoint)
{
	weft__topic_tasks_run(TOPIC_SHARD(endpoint));
}

static int start(void *argument)
{
	struct topic_shard *shard = argument;
	struct topic_endpoint *endpoint = &shard->endpoint;
	const struct weft_topic_bridge *bridge = shard->bridge;
	unsigned int index = (unsigned int)(shard - bridge->shards);
	char name[WEFT_NAME_MAX + 1];
	int rc;

	snprintf(name, sizeof name, TOPIC_DATA_WORKER_NAME, index);
	if (strcmp(weft_worker_name(endpoint->worker), name) != 0)
		return weft_set_error(WEFT_EINVAL, "topics: data worker %u must be attached as \"%s\"", index, name);
	rc = weft__topic_endpoint_start(endpoint);
	if (rc < 0)
		return rc;
	endpoint->prepare = catch_up;
	endpoint->core.is_bridge = true;
	endpoint->core.data_worker = (uint8_t)(index + 1);
	endpoint->core.boot_id = bridge->endpoint.core.boot_id;
	endpoint->core.grace_ns = bridge->endpoint.core.grace_ns;
	endpoint->core.limits.streams = TOPIC_BRIDGE_STREAMS_MAX;
	endpoint->core.limits.heap_bytes /= bridge->shard_count;
	endpoint->core.on_stream = weft__topic_shard_on_stream;
	shard->is_running = true;
	return 0;
}

int weft__topic_shards_open(struct weft_topic_bridge *bridge, struct weft_worker *const *workers, unsigned int count)
{
	int rc;

	if (count > TOPIC_DATA_WORKERS_MAX || (count && !workers))
		return weft_set_error(WEFT_EINVAL, "topics: give 0 to %u data workers", TOPIC_DATA_WORKERS_MAX);
	for (unsigned int i = 0; i < count; i++)
		if (!workers[i] || weft_worker_is_owner(workers[i]))
			return weft_set_error(WEFT_EINVAL, "topics: data worker %u must run on a thread of its own", i);
	if (!count)
		return 0;
	bridge->shards = calloc(count, sizeof *bridge->shards);
	if (!bridge->shards)
		return weft_set_error(WEFT_ENOMEM, "no memory for the topic bridge");
	bridge->shard_count = count;
	bridge->pending_limit_bytes = PENDING_LIMIT_BYTES;
	bridge->endpoint.prepare = exchange_with_shards;
	bridge->endpoint.core.barriers.on_announce = tell_versions;
	bridge->endpoint.core.syncs.on_start = tell_sync;
	rc = weft__topic_direct_open(bridge);
	for (unsigned int i = 0; i < count; i++) {
		struct topic_shard *shard = &bridge->shards[i];

		shard->bridge = shard->endpoint.bridge = bridge;
		shard->endpoint.node = bridge->endpoint.node;
		shard->endpoint.worker = workers[i];
		shard->endpoint.channel = bridge->endpoint.channel;
		shard->hosts = (struct topic_hosts){.endpoint = &shard->endpoint,
						    .transport = &weft__topic_direct_transport,
						    .own_zone = bridge->hosts.own_zone,
						    .on_down = weft__topic_direct_disconnect};
		shard->ring.bytes = malloc(TOPIC_RING_BYTES + sizeof(struct topic_task) + TOPIC_FRAME_MAX_BYTES);
		if (rc == 0 && !shard->ring.bytes)
			rc = weft_set_error(WEFT_ENOMEM, "no memory for the topic bridge");
		rc = rc ?: weft_work_call(workers[i], start, shard);
	}
	if (rc == 0)
		weft__topic_direct_listen(bridge);
	return rc;
}

static int stop(void *argument)
{
	struct topic_shard *shard = argument;

	if (!shard->is_running)
		return 0;
	weft__topic_tasks_run(shard);
	shard->is_running = false;
	weft__topic_hosts_clear(&shard->hosts);
	weft__topic_endpoint_stop(&shard->endpoint);
	return 0;
}

void weft__topic_shards_stop(struct weft_topic_bridge *bridge)
{
	struct weft_work_item *item;
	unsigned int events;

	for (unsigned int i = 0; i < bridge->shard_count; i++)
		weft_work_call(bridge->shards[i].endpoint.worker, stop, &bridge->shards[i]);
	while ((item = weft_work_take(bridge->endpoint.worker, bridge, &events)))
		item->run(item, events);
	weft__topic_rings_drain(bridge);
}

static int finish(void *shard)
{
	weft__topic_tasks_run(shard);
	return 0;
}

/* A call runs after all that was posted before it, and so after the channels have left the worker. */
void weft__topic_shards_close(struct weft_topic_bridge *bridge)
{
	for (unsigned int i = 0; i < bridge->shard_count; i++) {
		weft_work_call(bridge->shards[i].endpoint.worker, finish, &bridge->shards[i]);
		free(bridge->shards[i].ring.bytes);
	}
	weft__topic_tasks_collect(bridge);
	WEFT_ASSERT(!bridge->assignments.count);
	free(bridge->shards);
}
