/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Source routes, and the relay's part: it passes frames on, queues them while a link is full, and measures its load.
 * Whatever it drops, the source retransmits.
 */
#include "overlay/routing/private.h"

#include <weft/errors.h>

#define QUEUES_MAX 256
#define QUEUE_BYTES (4 * OVERLAY_MIB)
#define QUEUES_ALLOCATED_BYTES (32 * OVERLAY_MIB)
#define METER_HALF_LIFE_NS (500 * OVERLAY_MS)
#define METER_BYTES_PER_NS 64 /* relaying 100 MB/s costs as much as about 1 ms of latency */

struct relay_queue {
	struct weft_list link;
	uint64_t to, idle_ns;
	struct weft__message_log frames;
};

bool weft__route_contains(const struct weft__route_path *path, uint64_t id)
{
	for (unsigned int i = 0; i < path->count; i++)
		if (path->ids[i] == id)
			return true;
	return false;
}

void weft__route_reverse(struct weft__route_path *reversed, const struct weft__route_path *path)
{
	reversed->count = path->count;
	for (unsigned int i = 0; i < path->count; i++)
		reversed->ids[i] = path->ids[path->count - 1 - i];
}

void weft__route_encode_header(struct weft__encoder *out, uint64_t source_boot_id, uint64_t target_boot_id,
			       const struct weft__route_path *path, unsigned int position)
{
	weft__encode_uint(out, source_boot_id, 8);
	weft__encode_uint(out, target_boot_id, 8);
	weft__encode_uint(out, position, 1);
	weft__encode_uint(out, path->count, 1);
	for (unsigned int i = 0; i < path->count; i++)
		weft__encode_uint(out, path->ids[i], 8);
}

bool weft__route_decode_header(const struct weft__router *router, struct weft__overlay_frame *frame,
			       struct weft__route_header *header)
{
	struct weft__decoder *in = &frame->body;
	struct weft__route_path *path = &header->path;

	header->source_boot_id = weft__decode_uint(in, 8);
	header->target_boot_id = weft__decode_uint(in, 8);
	header->position = (unsigned int)weft__decode_uint(in, 1);
	path->count = (unsigned int)weft__decode_uint(in, 1);
	if (path->count > ROUTING_PATH_MAX || header->position == 0 || header->position >= path->count)
		return false;
	/* Each member checks that it appears exactly once, which rules out loops. */
	for (unsigned int i = 0; i < path->count; i++) {
		path->ids[i] = weft__decode_uint(in, 8);
		in->failed |= (path->ids[i] == router->context->id) != (i == header->position);
		in->failed |= i + 1 == header->position && path->ids[i] != frame->from;
	}
	return !in->failed;
}

bool weft__route_may_use(const struct weft__router *router, uint64_t id)
{
	struct weft_overlay_member member;

	for (size_t i = 0; router->context->now_ns < router->avoided_until_ns && i < WEFT_MESH_AVOIDED_MAX; i++)
		if (router->avoided[i] == id)
			return false;
	return weft__membership_find(router->membership, id, &member) && member.state <= WEFT_OVERLAY_SUSPECT &&
	       (member.is_neighbour || weft__membership_may_link(router->membership, id));
}

int weft__route_emit(struct weft__router *router, uint64_t to, unsigned int type, const struct weft__encoder *fields,
		     const void *payload, size_t len_bytes)
{
	struct weft_overlay_member member;

	if (!weft__membership_find(router->membership, to, &member))
		return -WEFT_EUNREACHABLE;
	return weft__overlay_emit(router->context, to, type == ROUTING_DATA ? OVERLAY_DATA : OVERLAY_CONTROL, type,
				  fields, payload, len_bytes);
}

static uint64_t meter_add(struct weft__meter *meter, uint64_t now_ns, size_t len_bytes)
{
	uint64_t period = now_ns / METER_HALF_LIFE_NS, elapsed = period - meter->period;

	meter->bytes = (elapsed < 64 ? meter->bytes >> elapsed : 0) + len_bytes;
	meter->period = period;
	return meter->bytes;
}

static struct relay_queue *find_queue(const struct weft__router *router, uint64_t to)
{
	WEFT_LIST_FOR_EACH(link, &router->queues) {
		struct relay_queue *queue = WEFT_CONTAINER_OF(link, struct relay_queue, link);

		if (queue->to == to)
			return queue;
	}
	return NULL;
}

/* The source's own traffic is left out, or every route would look worse than those that it does not use. */
uint64_t weft__forward_load_ns(struct weft__router *router, const struct weft__route_header *header, uint64_t next)
{
	struct weft__route_peer *source = weft__router_find_peer(router, header->path.ids[0], header->source_boot_id);
	const struct relay_queue *queue = find_queue(router, next);
	uint64_t all_bytes = meter_add(&router->relayed, router->context->now_ns, 0);
	uint64_t own_bytes = source ? meter_add(&source->relayed, router->context->now_ns, 0) : 0;

	/* A queued byte costs a nanosecond, as on a link of 1 GB/s. */
	return (all_bytes - own_bytes) / METER_BYTES_PER_NS + (queue ? weft__log_bytes_from(&queue->frames, 0) : 0);
}

static void free_queue(struct weft__router *router, struct relay_queue *queue)
{
	router->queue_allocated_bytes -= weft__log_allocated_bytes(&queue->frames);
	router->queue_count--;
	weft__log_clear(&queue->frames);
	weft_list_remove(&queue->link);
	free(queue);
}

static bool are_queues_full(const struct weft__router *router)
{
	return router->queue_count >= QUEUES_MAX || router->queue_allocated_bytes >= QUEUES_ALLOCATED_BYTES;
}

static void enqueue(struct weft__router *router, uint64_t to, const struct weft__encoder *fields, const void *body,
		    size_t len_bytes)
{
	struct relay_queue *queue;
	uint8_t *copy;

	WEFT_LIST_FOR_EACH(link, &router->queues) {
		queue = WEFT_CONTAINER_OF(link, struct relay_queue, link);
		if (are_queues_full(router) && weft__log_is_empty(&queue->frames))
			free_queue(router, queue);
	}
	queue = find_queue(router, to);
	if (!queue) {
		queue = are_queues_full(router) ? NULL : calloc(1, sizeof *queue);
		if (!queue)
			return;
		queue->to = to;
		router->queue_count++;
		weft_list_push_back(&router->queues, &queue->link);
	}
	queue->idle_ns = router->context->now_ns + ROUTING_IDLE_NS;
	weft__router_wake_at(router, queue->idle_ns);
	if (weft__log_bytes_from(&queue->frames, 0) >= QUEUE_BYTES ||
	    router->queue_allocated_bytes >= QUEUES_ALLOCATED_BYTES)
		return;
	router->queue_allocated_bytes -= weft__log_allocated_bytes(&queue->frames);
	copy = weft__log_append(&queue->frames, fields->len_bytes + len_bytes, 0, 0);
	router->queue_allocated_bytes += weft__log_allocated_bytes(&queue->frames);
	if (!copy)
		return;
	memcpy(copy, fields->buffer, fields->len_bytes);
	memcpy(copy + fields->len_bytes, body, len_bytes);
}

void weft__forward(struct weft__router *router, const struct weft__route_header *header, unsigned int type,
		   const void *body, size_t len_bytes)
{
	uint64_t next = header->path.ids[header->position + 1], now_ns = router->context->now_ns;
	uint8_t bytes[ROUTING_FIELDS_BYTES];
	struct weft__encoder out = WEFT__ENCODER(bytes);
	struct weft__route_peer *source;
	const struct relay_queue *queue;

	/* Answers retrace a path that has just worked, even if the topology has changed meanwhile. */
	if ((type == ROUTING_DATA || type == ROUTING_PING) && !weft__route_may_use(router, next))
		return;
	weft__route_encode_header(&out, header->source_boot_id, header->target_boot_id, &header->path,
				  header->position + 1);
	if (type != ROUTING_DATA) {
		(void)weft__route_emit(router, next, type, &out, body, len_bytes);
		return;
	}
	router->context->stats.relayed++;
	meter_add(&router->relayed, now_ns, out.len_bytes + len_bytes);
	source = weft__router_peer(router, header->path.ids[0], header->source_boot_id);
	if (source)
		meter_add(&source->relayed, now_ns, out.len_bytes + len_bytes);
	queue = find_queue(router, next);
	if ((queue && !weft__log_is_empty(&queue->frames)) ||
	    weft__route_emit(router, next, type, &out, body, len_bytes) == -WEFT_EAGAIN)
		enqueue(router, next, &out, body, len_bytes);
}

bool weft__forward_resume(struct weft__router *router, uint64_t id)
{
	struct relay_queue *queue = find_queue(router, id);
	const struct weft__log_entry *entry;

	if (!queue || weft__log_is_empty(&queue->frames))
		return false;
	entry = weft__log_entry(&queue->frames, queue->frames.first);
	if (weft__route_emit(router, id, ROUTING_DATA, NULL, queue->frames.data + entry->offset, entry->len_bytes) ==
	    -WEFT_EAGAIN)
		return false;
	weft__log_advance(&queue->frames, queue->frames.first + 1);
	return true;
}

void weft__forward_drop(struct weft__router *router, uint64_t id)
{
	struct relay_queue *queue = find_queue(router, id);

	if (queue)
		free_queue(router, queue);
}

void weft__forward_expire(struct weft__router *router, uint64_t time_ns)
{
	WEFT_LIST_FOR_EACH(link, &router->queues) {
		struct relay_queue *queue = WEFT_CONTAINER_OF(link, struct relay_queue, link);

		if (queue->idle_ns <= time_ns)
			free_queue(router, queue);
		else
			weft__router_wake_at(router, queue->idle_ns);
	}
}
