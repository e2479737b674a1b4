/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Which shard has which stream, and the tasks that bring a shard what arrives elsewhere. A stream's first offer comes to the
 * mesh's thread and goes to the shard with the fewest streams. Its acknowledgement names the data worker, so the rest comes there
 * directly. Streams from version 0.1, which cannot address a data worker, stay on the mesh's thread.
 */
#include "topic/bridge.h"

struct assignment {
	struct weft_hash_node by_stream;
	struct topic_shard *shard;
	unsigned int holds; /* the stream, and the frames on their way to it */
};

static struct assignment *find_assignment(const struct weft_topic_bridge *bridge, uint64_t stream)
{
	struct weft_hash_node *node = weft_hash_table_first(&bridge->assignments, stream);

	return node ? WEFT_CONTAINER_OF(node, struct assignment, by_stream) : NULL;
}

static struct assignment *assign(struct weft_topic_bridge *bridge, uint64_t stream, struct topic_shard *shard)
{
	struct assignment *assignment;

	if (!weft_hash_table_reserve(&bridge->assignments, bridge->assignments.count + 1))
		return NULL;
	assignment = calloc(1, sizeof *assignment);
	if (!assignment)
		return NULL;
	assignment->shard = shard ?: bridge->shards;
	for (unsigned int i = 1; !shard && i < bridge->shard_count; i++)
		if (bridge->shards[i].assigned < assignment->shard->assigned)
			assignment->shard = &bridge->shards[i];
	assignment->shard->assigned++;
	if (!bridge->assignments.count)
		weft_work_post(bridge->endpoint.worker, &bridge->review_item, 1);
	weft_hash_table_insert(&bridge->assignments, &assignment->by_stream, stream);
	return assignment;
}

/* The stream's shard, or NULL. If it has none and may_assign, that is the preferred one, or without one the least busy. */
static struct topic_shard *hold(struct weft_topic_bridge *bridge, uint64_t stream, bool may_assign,
				struct topic_shard *preferred)
{
	struct assignment *assignment;

	pthread_mutex_lock(&bridge->lock);
	assignment = find_assignment(bridge, stream);
	if (!assignment && may_assign)
		assignment = assign(bridge, stream, preferred);
	if (assignment)
		assignment->holds++;
	pthread_mutex_unlock(&bridge->lock);
	return assignment ? assignment->shard : NULL;
}

static void release(struct weft_topic_bridge *bridge, uint64_t stream)
{
	struct assignment *assignment;

	pthread_mutex_lock(&bridge->lock);
	assignment = find_assignment(bridge, stream);
	WEFT_ASSERT(assignment && assignment->holds);
	if (--assignment->holds == 0) {
		assignment->shard->assigned--;
		weft_hash_table_remove(&bridge->assignments, &assignment->by_stream);
		free(assignment);
	}
	pthread_mutex_unlock(&bridge->lock);
}

/* Streams on different lanes do not queue behind each other for a link. */
void weft__topic_shard_on_stream(struct topic_core *core, struct topic_stream *stream, bool is_open)
{
	struct topic_shard *shard = WEFT_CONTAINER_OF(core, struct topic_shard, endpoint.core);
	const struct topic_shard *owner;

	if (!is_open) {
		shard->lane_streams[stream->lane]--;
		release(shard->bridge, stream->id);
		return;
	}
	owner = hold(shard->bridge, stream->id, false, NULL);
	WEFT_ASSERT(owner == shard); /* the offer holds it */
	stream->lane = 1;
	for (uint8_t lane = 2; lane < TOPIC_LANES; lane++)
		if (shard->lane_streams[lane] < shard->lane_streams[stream->lane])
			stream->lane = lane;
	shard->lane_streams[stream->lane]++;
}

/* ---- tasks ---- */

struct topic_task *weft__topic_task_new(const struct topic_task *task, const void *data, size_t len_bytes)
{
	struct topic_task *copy = malloc(sizeof *copy + len_bytes);

	if (!copy)
		return NULL;
	*copy = *task;
	copy->len_bytes = len_bytes;
	if (len_bytes)
		memcpy(copy->data, data, len_bytes);
	return copy;
}

static void push(struct topic_task *_Atomic *stack, struct topic_task *task)
{
	task->next = atomic_load_explicit(stack, memory_order_relaxed);
	/* pairs with the exchange in take_all */
	while (!atomic_compare_exchange_weak_explicit(stack, &task->next, task, memory_order_release,
						      memory_order_relaxed))
		continue;
}

/* The oldest first. */
static struct topic_task *take_all(struct topic_task *_Atomic *stack)
{
	struct topic_task *task, *oldest = NULL;

	if (!atomic_load_explicit(stack, memory_order_relaxed))
		return NULL;
	/* pairs with push */
	for (task = atomic_exchange_explicit(stack, NULL, memory_order_acquire); task;) {
		struct topic_task *next = task->next;

		task->next = oldest;
		oldest = task;
		task = next;
	}
	return oldest;
}

void weft__topic_task_post(struct topic_task *task)
{
	struct topic_shard *shard = task->shard;

	atomic_fetch_add(&shard->pending_bytes, sizeof *task + task->len_bytes);
	push(&shard->inbox, task);
	weft__topic_endpoint_wake(&shard->endpoint);
}

bool weft__topic_task_post_all(struct weft_topic_bridge *bridge, const struct topic_task *task, const void *data,
			       size_t len_bytes)
{
	bool has_all = true;

	for (unsigned int i = 0; i < bridge->shard_count; i++) {
		struct topic_task *copy = weft__topic_task_new(task, data, len_bytes);

		has_all &= copy != NULL;
		if (!copy)
			continue;
		copy->shard = &bridge->shards[i];
		weft__topic_task_post(copy);
	}
	return has_all;
}

void weft__topic_tasks_run(struct topic_shard *shard)
{
	for (struct topic_task *task = take_all(&shard->inbox), *next; task; task = next) {
		next = task->next;
		atomic_fetch_sub(&shard->pending_bytes, sizeof *task + task->len_bytes);
		if (shard->is_running)
			task->run(shard, task);
		if (task->kind == TOPIC_TASK_CONTROL)
			free(task);
		else
			push(&shard->bridge->done, task);
	}
}

/* Nothing wakes the thread for this. It comes here with the next frame, or at its next review. */
void weft__topic_tasks_collect(struct weft_topic_bridge *bridge)
{
	for (struct topic_task *task = take_all(&bridge->done), *next; task; task = next) {
		next = task->next;
		if (task->kind == TOPIC_TASK_RECEIVED)
			release(bridge, task->header.id);
		free(task);
	}
}

static bool is_behind(const struct topic_shard *shard)
{
	return atomic_load(&shard->pending_bytes) >= shard->bridge->pending_limit_bytes;
}

bool weft__topic_shards_are_behind(const struct weft_topic_bridge *bridge)
{
	for (unsigned int i = 0; i < bridge->shard_count; i++)
		if (is_behind(&bridge->shards[i]))
			return true;
	return false;
}

/* ---- frames ---- */

static void resync_sessions(struct topic_shard *shard, const struct topic_task *task)
{
	(void)task;
	atomic_store(&shard->is_resync_due, false);
	WEFT_LIST_FOR_EACH(at, &shard->endpoint.connections)
		weft__topic_peer_resync(topic_endpoint_core(&shard->endpoint), &CONNECTION(at)->peer);
}

/* A session repeats nothing by itself, so the shard asks again once it has caught up. */
static void request_resync(struct topic_shard *shard)
{
	struct topic_task *task;

	if (atomic_exchange(&shard->is_resync_due, true))
		return;
	task = weft__topic_task_new(&(struct topic_task){.shard = shard, .run = resync_sessions}, NULL, 0);
	if (task)
		weft__topic_task_post(task);
	else
		atomic_store(&shard->is_resync_due, false);
}

/* An acknowledgement that took the router may have been overtaken by a direct one. An offer gets a current one. */
static void confirm_ack(struct topic_core *core, const struct topic_host *host, uint64_t id)
{
	struct topic_stream *stream = weft__topic_stream_find(core, id);
	struct topic_reader *reader = stream ? weft__topic_reader_find(stream, &host->peer) : NULL;

	if (!reader || reader->direct_messages == host->received)
		return;
	reader->direct_messages = host->received;
	reader->is_offer_due = true;
	topic_touch(core, stream);
}

static void receive_posted(struct topic_shard *shard, const struct topic_task *task)
{
	struct topic_host *host = task->peer.is_host ? weft__topic_host_find(&shard->hosts, task->peer.id) : NULL;
	struct connection *session = task->peer.is_host ? NULL : find(&shard->endpoint, task->peer.id);

	if (session || topic_host_is_up(host))
		weft__topic_receive_body(topic_endpoint_core(&shard->endpoint), session ? &session->peer : &host->peer,
					 &task->header, &(struct weft__decoder){task->data, task->len_bytes, false});
	if (topic_host_is_up(host) && task->header.type == TOPIC_ACK)
		confirm_ack(topic_endpoint_core(&shard->endpoint), host, task->header.id);
}

/* False: no shard has the stream, or is to have it. own: the shard that the frame came to, or NULL. */
static bool pass_on(struct weft_topic_bridge *bridge, struct topic_shard *own, struct topic_task task, bool may_assign,
		    const struct weft__decoder *body)
{
	/* A session that has gone cannot repeat its last frames, and its socket bounds them. */
	bool may_drop = task.peer.is_host ? task.header.type == TOPIC_BATCH || task.header.type == TOPIC_FRAGMENT
					  : own || !bridge->endpoint.is_draining;
	struct topic_task *copy = NULL;

	if (!own)
		weft__topic_tasks_collect(bridge);
	task.shard = hold(bridge, task.header.id, may_assign, own);
	task.kind = TOPIC_TASK_RECEIVED;
	if (!task.shard)
		return may_assign;
	if (!may_drop || !is_behind(task.shard))
		copy = weft__topic_task_new(&task, body->next, body->left_bytes);
	if (copy) {
		weft__topic_task_post(copy);
		return true;
	}
	release(bridge, task.header.id);
	if (!task.peer.is_host)
		request_resync(task.shard);
	return true;
}

void weft__topic_bridge_receive(struct topic_endpoint *endpoint, struct topic_peer *peer, struct topic_peer_key key,
				const void *frame, size_t len_bytes)
{
	struct weft_topic_bridge *bridge = endpoint->bridge;
	struct topic_core *core = topic_endpoint_core(endpoint);
	struct topic_shard *own = core->data_worker ? TOPIC_SHARD(endpoint) : NULL;
	struct weft__decoder in = {.next = frame, .left_bytes = len_bytes};
	const struct topic_header header = topic_decode_header(&in);
	const struct topic_task task = {.run = receive_posted, .peer = key, .header = header};
	struct topic_offer offer;

	if (in.failed || len_bytes > TOPIC_FRAME_MAX_BYTES) {
		core->malformed++;
		return;
	}
	if (topic_is_peer_frame(header.type)) {
		if (own) /* these come only through the mesh's thread, so that all shards see them in one order */
			return;
		if (!weft__topic_task_post_all(bridge, &task, in.next, in.left_bytes))
			topic_request(core, peer, TOPIC_DUE_QUERY);
	} else if (bridge->shard_count && header.type != TOPIC_CHECK && header.type != TOPIC_SYNC &&
		   !weft__topic_stream_find(core, header.id)) {
		struct weft__decoder body = in;
		bool may_assign = header.type == TOPIC_OFFER && (own || (weft__topic_offer_decode(&body, &offer) &&
									 offer.flags & TOPIC_OFFER_BLOCKS));

		if (pass_on(bridge, own, task, may_assign, &in))
			return;
	}
	weft__topic_receive_body(core, peer, &header, &in);
}
