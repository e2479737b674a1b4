/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The broadcast protocol's inputs: frames, timers and changes of neighbours.
 */
#include "overlay/broadcast/private.h"

#include <weft/errors.h>

#define RECONNECT_NS (200 * OVERLAY_MS)

int weft__broadcast_open(struct weft__overlay_context *context, const struct weft__membership *membership,
			 struct weft__broadcast **out)
{
	struct weft__broadcast *broadcast = calloc(1, sizeof *broadcast);

	if (!broadcast)
		return weft_set_error_static(WEFT_ENOMEM, "no memory for the overlay's broadcast state");
	broadcast->context = context;
	broadcast->membership = membership;
	weft_list_init(&broadcast->streams);
	weft_list_init(&broadcast->retired);
	weft_list_init(&broadcast->timers);
	weft_list_init(&broadcast->neighbours);
	broadcast->timers_ns = broadcast->announce_ns = broadcast->sweep_ns = broadcast->round_ns = WEFT_NEVER;
	*out = broadcast;
	return 0;
}

static void free_neighbour(struct weft_hash_node *node)
{
	free(WEFT_CONTAINER_OF(node, struct weft__broadcast_neighbour, by_id));
}

void weft__broadcast_close(struct weft__broadcast **broadcast)
{
	struct weft__broadcast *self = *broadcast;

	WEFT_LIST_FOR_EACH(link, &self->streams)
		weft__stream_free(self, WEFT_CONTAINER_OF(link, struct weft__broadcast_stream, link));
	WEFT_LIST_FOR_EACH(link, &self->retired)
		weft__stream_free(self, WEFT_CONTAINER_OF(link, struct weft__broadcast_stream, link));
	weft_hash_table_fini(&self->streams_by_origin, NULL);
	weft_hash_table_fini(&self->edges, NULL);
	weft_hash_table_fini(&self->neighbours_by_id, free_neighbour);
	free(self);
	*broadcast = NULL;
}

bool weft__broadcast_receive(struct weft__broadcast *broadcast, struct weft__overlay_frame *frame)
{
	switch (frame->type) {
	case BROADCAST_DATA:
		return weft__tree_receive_data(broadcast, frame);
	case BROADCAST_IHAVE:
		return weft__announce_receive(broadcast, frame);
	case BROADCAST_GRAFT:
		return weft__tree_receive_graft(broadcast, frame);
	case BROADCAST_PRUNE:
		return weft__tree_receive_prune(broadcast, frame);
	default:
		return false;
	}
}

void weft__broadcast_set_timer(struct weft__broadcast *broadcast, struct weft__broadcast_stream *stream,
			       uint64_t *deadline_ns, uint64_t delay_ns)
{
	weft__broadcast_schedule(broadcast, deadline_ns, delay_ns);
	weft__broadcast_schedule(broadcast, &broadcast->timers_ns, delay_ns);
	if (weft_list_empty(&stream->timer))
		weft_list_push_back(&broadcast->timers, &stream->timer);
}

static void run_timers(struct weft__broadcast *broadcast, struct weft__broadcast_stream *stream)
{
	uint64_t now_ns = broadcast->context->now_ns, next_ns;

	if (stream->repair_ns <= now_ns) {
		weft__tree_send_prune(broadcast, stream->parent->id, stream->origin, stream->boot_id);
		stream->repair_attempts += stream->repair_attempts < UINT8_MAX;
		weft__announce_orphan(broadcast, stream);
	}
	if (stream->ack_ns <= now_ns) {
		stream->ack_ns = WEFT_NEVER;
		if (stream == broadcast->own)
			weft__origin_update_window(broadcast);
		else if (stream->parent)
			weft__tree_send_ack(broadcast, stream);
	}
	next_ns = stream->ack_ns < stream->repair_ns ? stream->ack_ns : stream->repair_ns;
	if (next_ns == WEFT_NEVER)
		weft_list_remove(&stream->timer);
	else if (next_ns < broadcast->timers_ns)
		broadcast->timers_ns = next_ns;
}

void weft__broadcast_tick(struct weft__broadcast *broadcast)
{
	struct weft__overlay_context *context = broadcast->context;

	if (broadcast->timers_ns <= context->now_ns) {
		broadcast->timers_ns = WEFT_NEVER;
		WEFT_LIST_FOR_EACH(link, &broadcast->timers)
			run_timers(broadcast, WEFT_CONTAINER_OF(link, struct weft__broadcast_stream, timer));
	}
	if (broadcast->sweep_ns <= context->now_ns)
		weft__stream_sweep(broadcast);
	if (broadcast->announce_ns <= context->now_ns)
		weft__announce_send(broadcast);
	weft__origin_tick(broadcast);
	weft__overlay_wake_at(context, broadcast->timers_ns);
	weft__overlay_wake_at(context, broadcast->sweep_ns);
	weft__overlay_wake_at(context, broadcast->announce_ns);
	weft__overlay_wake_at(context, broadcast->round_ns);
}

/* An id is a hash already, and the table takes it as the key. */
struct weft__broadcast_neighbour *weft__broadcast_neighbour(const struct weft__broadcast *broadcast, uint64_t id)
{
	struct weft_hash_node *node = weft_hash_table_first(&broadcast->neighbours_by_id, id);

	return node ? WEFT_CONTAINER_OF(node, struct weft__broadcast_neighbour, by_id) : NULL;
}

void weft__broadcast_neighbour_up(struct weft__broadcast *broadcast, uint64_t id)
{
	struct weft_hash_table *table = &broadcast->neighbours_by_id;
	struct weft__broadcast_neighbour *neighbour;

	if (weft__broadcast_neighbour(broadcast, id) || !weft_hash_table_reserve(table, table->count + 1))
		return;
	/* Without memory the link carries no broadcasts, and the trees grow around it. */
	neighbour = calloc(1, sizeof *neighbour);
	if (!neighbour)
		return;
	neighbour->id = id;
	weft_list_init(&neighbour->backlog);
	weft_list_push_back(&broadcast->neighbours, &neighbour->link);
	weft_hash_table_insert(table, &neighbour->by_id, id);
	weft__announce_sync(broadcast, neighbour, 0);
}

static void detach(struct weft__broadcast *broadcast, const struct weft__broadcast_neighbour *neighbour)
{
	/* An orphaned stream moves to the end of the list, where a second visit changes nothing. */
	WEFT_LIST_FOR_EACH(link, &broadcast->streams) {
		struct weft__broadcast_stream *stream = WEFT_CONTAINER_OF(link, struct weft__broadcast_stream, link);

		weft__tree_remove_child(broadcast, stream, neighbour);
		if (stream->parent == neighbour)
			weft__announce_orphan(broadcast, stream);
	}
}

void weft__broadcast_neighbour_down(struct weft__broadcast *broadcast, uint64_t id)
{
	struct weft__broadcast_neighbour *neighbour = weft__broadcast_neighbour(broadcast, id);

	if (!neighbour)
		return;
	detach(broadcast, neighbour);
	WEFT_ASSERT(weft_list_empty(&neighbour->backlog));
	weft_list_remove(&neighbour->link);
	weft_hash_table_remove(&broadcast->neighbours_by_id, &neighbour->by_id);
	free(neighbour);
}

void weft__broadcast_link_down(struct weft__broadcast *broadcast, uint64_t id)
{
	struct weft__broadcast_neighbour *neighbour = weft__broadcast_neighbour(broadcast, id);

	if (!neighbour)
		return;
	detach(broadcast, neighbour);
	weft__announce_sync(broadcast, neighbour, RECONNECT_NS);
}

void weft__broadcast_writable(struct weft__broadcast *broadcast, uint64_t id)
{
	struct weft__broadcast_neighbour *neighbour = weft__broadcast_neighbour(broadcast, id);

	if (neighbour)
		weft__tree_resume(broadcast, neighbour);
}

void weft__broadcast_member_gone(struct weft__broadcast *broadcast, uint64_t id)
{
	(void)id; /* its stream goes on spreading until the history expires */
	if (!weft_list_empty(&broadcast->streams))
		weft__stream_schedule_sweep(broadcast);
}
