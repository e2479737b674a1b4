/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Frames that a shard sends through the mesh's thread: to the router or to the broadcast tree. The shard writes them into its ring. Each
 * returns to its shard once it has left, which limits how many can wait.
 */
#include "mesh/mesh.h"
#include "topic/bridge.h"

#define CREDIT_BYTES (256u << 10)

int weft__topic_host_send(const struct topic_host *host, bool has_priority, const void *frame, size_t len_bytes)
{
	struct weft_mesh *mesh = host->table->endpoint->bridge->mesh;

	return (has_priority ? weft__mesh_send_priority : weft_mesh_send)(mesh, host->id, WEFT__MESH_TOPICS, frame,
									  len_bytes);
}

/* ---- on the mesh's thread ---- */

/* NULL if the host that the frame was meant for is not up. */
static struct topic_host *host_of(const struct topic_task *task)
{
	struct topic_host *host = weft__topic_host_find(&task->shard->bridge->hosts, task->peer.id);

	return topic_host_is_up(host) && host->peer.boot_id == task->value ? host : NULL;
}

/* The links of a host that has just joined may take seconds to become known, and a publisher does not wait that long. */
static bool has_path(const struct weft_topic_bridge *bridge, const struct topic_host *host)
{
	return weft__router_has_link_state(bridge->mesh->overlay.router, host->id, host->peer.boot_id);
}

/* After any other error than a full router, a heartbeat finds that the frame is missing. */
static void drain(struct weft_topic_bridge *bridge, struct topic_outbox *outbox)
{
	while (!weft_list_empty(&outbox->tasks)) {
		struct topic_task *task = WEFT_CONTAINER_OF(outbox->tasks.next, struct topic_task, link);
		const struct topic_host *host = task->peer.is_host ? host_of(task) : NULL;
		int rc = 0;

		if (outbox == &bridge->broadcasts)
			rc = weft_mesh_broadcast(bridge->mesh, WEFT__MESH_TOPICS, task->data, task->len_bytes);
		else if (host && task->is_relayed && has_path(bridge, host))
			rc = weft__mesh_send_control(bridge->mesh, host->id, WEFT__MESH_TOPICS, task->data,
						     task->len_bytes);
		else if (host)
			rc = weft__topic_host_send(host, task->has_priority, task->data, task->len_bytes);
		if (rc == -WEFT_EAGAIN) {
			topic_enlist(&bridge->outboxes, &outbox->link);
			return;
		}
		weft_list_remove(&task->link);
		weft__topic_task_post(task);
	}
	weft_list_remove(&outbox->link);
}

void weft__topic_outboxes_drain(struct weft_topic_bridge *bridge)
{
	WEFT_LIST_FOR_EACH(at, &bridge->outboxes)
		drain(bridge, WEFT_CONTAINER_OF(at, struct topic_outbox, link));
}

void weft__topic_outbox_discard(struct topic_outbox *outbox)
{
	struct weft_list *link;

	while ((link = weft_list_pop_front(&outbox->tasks)))
		weft__topic_task_post(WEFT_CONTAINER_OF(link, struct topic_task, link));
	weft_list_remove(&outbox->link);
}

static void enqueue(struct topic_outbox *outbox, struct topic_task *task)
{
	weft_list_push_back(&outbox->tasks, &task->link);
	if (weft_list_empty(&outbox->link))
		drain(task->shard->bridge, outbox);
}

static size_t record_bytes(size_t len_bytes)
{
	return (sizeof(struct topic_task) + len_bytes + 7) & ~(size_t)7;
}

/* Without memory a frame stays in the ring until the next review. */
static void drain_ring(struct weft_topic_bridge *bridge, struct topic_ring *ring)
{
	/* pairs with the store in post */
	uint64_t written = atomic_load_explicit(&ring->written, memory_order_acquire);

	for (uint64_t read = atomic_load_explicit(&ring->read, memory_order_relaxed); read < written;) {
		const struct topic_task *record = (const void *)(ring->bytes + read % TOPIC_RING_BYTES);
		struct topic_task *task = weft__topic_task_new(record, record->data, record->len_bytes);
		struct topic_host *host = task && task->peer.is_host ? host_of(task) : NULL;

		if (!task)
			return;
		read += record_bytes(task->len_bytes);
		atomic_store_explicit(&ring->read, read, memory_order_release); /* pairs with the load in post */
		if (!task->peer.is_host)
			enqueue(&bridge->broadcasts, task);
		else if (host)
			enqueue(&host->outboxes[task->has_priority], task);
		else
			weft__topic_task_post(task);
	}
}

void weft__topic_rings_drain(struct weft_topic_bridge *bridge)
{
	weft__topic_tasks_collect(bridge);
	for (unsigned int i = 0; i < bridge->shard_count; i++)
		drain_ring(bridge, &bridge->shards[i].ring);
}

struct host_query {
	struct weft_work_item item;
	struct weft_topic_bridge *bridge;
	uint64_t host;
};

static void run_query(struct weft_work_item *item, unsigned int events)
{
	struct host_query *query = WEFT_CONTAINER_OF(item, struct host_query, item);
	struct topic_host *host = weft__topic_host_find(&query->bridge->hosts, query->host);

	(void)events;
	if (topic_host_is_up(host))
		topic_request(&query->bridge->endpoint.core, &host->peer, TOPIC_DUE_QUERY);
	free(query);
}

/* ---- on a shard ---- */

static void return_credit(struct topic_shard *shard, size_t *used_bytes, const struct topic_task *task)
{
	bool was_full = *used_bytes >= CREDIT_BYTES;

	*used_bytes -= topic_min(*used_bytes, sizeof *task + task->len_bytes); /* the host may be a new entry */
	if (shard->ring.was_full || (was_full && *used_bytes < CREDIT_BYTES))
		weft__topic_writable(&shard->endpoint.core);
	shard->ring.was_full = false;
}

static void on_sent(struct topic_shard *shard, const struct topic_task *task)
{
	struct topic_host *host = weft__topic_host_find(&shard->hosts, task->peer.id);

	if (host)
		return_credit(shard, &host->routed_bytes[task->has_priority], task);
}

static void on_broadcast(struct topic_shard *shard, const struct topic_task *task)
{
	return_credit(shard, &shard->broadcast_bytes, task);
}

static int post(struct topic_task task, size_t *used_bytes, const void *frame, size_t len_bytes)
{
	struct topic_ring *ring = &task.shard->ring;
	uint64_t written = atomic_load_explicit(&ring->written, memory_order_relaxed);
	uint64_t end = written + record_bytes(len_bytes);
	struct topic_task *record = (void *)(ring->bytes + written % TOPIC_RING_BYTES);

	WEFT_ASSERT(len_bytes <= TOPIC_FRAME_MAX_BYTES);
	if (*used_bytes >= CREDIT_BYTES)
		return -WEFT_EAGAIN;
	/* pairs with the store in drain_ring */
	if (end - atomic_load_explicit(&ring->read, memory_order_acquire) > TOPIC_RING_BYTES) {
		ring->was_full = true;
		return -WEFT_EAGAIN;
	}
	task.kind = TOPIC_TASK_SENT;
	task.len_bytes = len_bytes;
	*record = task;
	memcpy(record->data, frame, len_bytes);
	*used_bytes += sizeof task + len_bytes;
	atomic_store_explicit(&ring->written, end, memory_order_release); /* pairs with the load in drain_ring */
	weft__topic_endpoint_wake(&task.shard->bridge->endpoint);
	return 0;
}

static int post_to_host(const struct topic_route *route, bool is_relayed, const void *frame, size_t len_bytes)
{
	struct topic_host *host = TOPIC_HOST(route->peer);
	const struct topic_task task = {.shard = TOPIC_SHARD(host->table->endpoint),
					.run = on_sent,
					.peer = {host->id, true},
					.value = host->peer.boot_id,
					.has_priority = route->has_priority,
					.is_relayed = is_relayed};

	return post(task, &host->routed_bytes[route->has_priority], frame, len_bytes);
}

int weft__topic_routed_send(const struct topic_route *route, const void *frame, size_t len_bytes)
{
	return post_to_host(route, false, frame, len_bytes);
}

int weft__topic_routed_relay(const struct topic_route *route, const void *frame, size_t len_bytes)
{
	return post_to_host(route, true, frame, len_bytes);
}

int weft__topic_routed_broadcast(const struct topic_route *route, const void *frame, size_t len_bytes)
{
	struct topic_shard *shard = TOPIC_SHARD(TOPIC_HOST(route->peer)->table->endpoint);
	const struct topic_task task = {.shard = shard, .run = on_broadcast};

	return post(task, &shard->broadcast_bytes, frame, len_bytes);
}

/* A query makes the host acknowledge its streams, which repairs a lost close. Only the mesh's thread sends queries. */
void weft__topic_routed_resync(struct topic_host *host)
{
	struct topic_shard *shard = TOPIC_SHARD(host->table->endpoint);
	struct host_query *query = malloc(sizeof *query);

	weft__topic_peer_resync(topic_endpoint_core(&shard->endpoint), &host->peer);
	if (!query)
		return;
	*query = (struct host_query){{.run = run_query, .group = shard->bridge}, shard->bridge, host->id};
	weft_work_post(shard->bridge->endpoint.worker, &query->item, 1);
}
