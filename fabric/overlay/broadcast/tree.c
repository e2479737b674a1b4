/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The eager links: messages go down a stream's tree, and acknowledgements go up. Each child has a position in its parent's
 * history, so forwarding, waiting for a full link and repair are the same thing.
 */
#include "overlay/broadcast/private.h"

#include <weft/errors.h>

#define EDGES_MAX (1u << 20)
#define PAUSE_NS (2000 * OVERLAY_MS) /* after which a stream counts as beginning again */
#define AGE_MAX_NS (INT64_C(1) << 61)
#define DATA_OLDEST 0x01 /* the sender has no earlier message */

static uint64_t hash_of(const struct weft__broadcast_stream *stream, const struct weft__broadcast_neighbour *child)
{
	return weft_hash_u64(stream->by_origin.hash ^ child->id);
}

static struct weft__broadcast_edge *find_edge(const struct weft__broadcast *broadcast,
					      const struct weft__broadcast_stream *stream,
					      const struct weft__broadcast_neighbour *child)
{
	WEFT_HASH_FOR_EACH(node, &broadcast->edges, hash_of(stream, child)) {
		struct weft__broadcast_edge *edge = WEFT_CONTAINER_OF(node, struct weft__broadcast_edge, by_ends);

		if (edge->stream == stream && edge->child == child)
			return edge;
	}
	return NULL;
}

static struct weft__broadcast_edge *add_edge(struct weft__broadcast *broadcast, struct weft__broadcast_stream *stream,
					     struct weft__broadcast_neighbour *child)
{
	struct weft__broadcast_edge *edge;

	if (broadcast->edges.count >= EDGES_MAX ||
	    !weft_hash_table_reserve(&broadcast->edges, broadcast->edges.count + 1))
		return NULL;
	edge = calloc(1, sizeof *edge);
	if (!edge)
		return NULL;
	edge->stream = stream;
	edge->child = child;
	weft_list_init(&edge->backlog);
	weft_list_push_back(&stream->children, &edge->sibling);
	weft_hash_table_insert(&broadcast->edges, &edge->by_ends, hash_of(stream, child));
	return edge;
}

static void free_edge(struct weft__broadcast *broadcast, struct weft__broadcast_edge *edge)
{
	weft_list_remove(&edge->sibling);
	weft_list_remove(&edge->backlog);
	weft_hash_table_remove(&broadcast->edges, &edge->by_ends);
	free(edge);
}

void weft__tree_remove_child(struct weft__broadcast *broadcast, struct weft__broadcast_stream *stream,
			     const struct weft__broadcast_neighbour *child)
{
	struct weft__broadcast_edge *edge = find_edge(broadcast, stream, child);

	if (!edge)
		return;
	free_edge(broadcast, edge);
	weft__broadcast_set_timer(broadcast, stream, &stream->ack_ns, weft__announce_ack_delay_ns(broadcast, stream));
}

void weft__tree_remove_children(struct weft__broadcast *broadcast, struct weft__broadcast_stream *stream)
{
	WEFT_LIST_FOR_EACH(link, &stream->children)
		free_edge(broadcast, WEFT_CONTAINER_OF(link, struct weft__broadcast_edge, sibling));
}

/* Hosts share no clock, so times travel as ages. Time in transit is not counted. */
static uint64_t age_ns(const struct weft__broadcast *broadcast, int64_t time_ns)
{
	int64_t elapsed_ns = (int64_t)broadcast->context->now_ns - time_ns;

	return (uint64_t)(elapsed_ns < AGE_MAX_NS ? elapsed_ns : AGE_MAX_NS);
}

static int64_t decode_time(const struct weft__broadcast *broadcast, struct weft__decoder *in)
{
	uint64_t elapsed_ns = weft__decode_uint(in, 8);

	in->failed |= elapsed_ns > AGE_MAX_NS;
	return in->failed ? 0 : (int64_t)broadcast->context->now_ns - (int64_t)elapsed_ns;
}

static bool has_unsent(const struct weft__broadcast_edge *edge)
{
	return edge->next < edge->stream->history.next && !weft__log_is_empty(&edge->stream->history);
}

static int send_next(struct weft__broadcast *broadcast, struct weft__broadcast_edge *edge)
{
	const struct weft__broadcast_stream *stream = edge->stream;
	const struct weft__message_log *history = &stream->history;
	uint64_t seq = edge->next > history->first ? edge->next : history->first;
	const struct weft__log_entry *entry = weft__log_entry(history, seq);
	uint8_t bytes[42];
	struct weft__encoder out = WEFT__ENCODER(bytes);
	int rc;

	weft__encode_uint(&out, stream->origin, 8);
	weft__encode_uint(&out, stream->boot_id, 8);
	weft__encode_uint(&out, seq, 8);
	weft__encode_uint(&out, age_ns(broadcast, stream->started_ns), 8);
	weft__encode_uint(&out, age_ns(broadcast, entry->time_ns), 8);
	weft__encode_uint(&out, seq == history->first ? DATA_OLDEST : 0, 1);
	weft__encode_uint(&out, entry->tag, 1);
	rc = weft__overlay_emit(broadcast->context, edge->child->id, OVERLAY_DATA, BROADCAST_DATA, &out,
				history->data + entry->offset, entry->len_bytes);
	if (rc == 0)
		edge->next = seq + 1;
	return rc;
}

/* The streams that wait for a link take turns. After an error other than a full link, the child asks again. */
void weft__tree_resume(struct weft__broadcast *broadcast, struct weft__broadcast_neighbour *child)
{
	while (!weft_list_empty(&child->backlog)) {
		struct weft__broadcast_edge *edge = WEFT_CONTAINER_OF(child->backlog.next, struct weft__broadcast_edge,
								      backlog);
		int rc = has_unsent(edge) ? send_next(broadcast, edge) : 0;

		if (rc == -WEFT_EAGAIN)
			return;
		weft_list_remove(&edge->backlog);
		if (rc == 0 && has_unsent(edge))
			weft_list_push_back(&child->backlog, &edge->backlog);
	}
}

static void push_edge(struct weft__broadcast *broadcast, struct weft__broadcast_edge *edge)
{
	bool is_link_full = !weft_list_empty(&edge->child->backlog);

	if (!has_unsent(edge) || !weft_list_empty(&edge->backlog))
		return;
	weft_list_push_back(&edge->child->backlog, &edge->backlog);
	if (!is_link_full)
		weft__tree_resume(broadcast, edge->child);
}

void weft__tree_push(struct weft__broadcast *broadcast, struct weft__broadcast_stream *stream)
{
	WEFT_LIST_FOR_EACH(link, &stream->children)
		push_edge(broadcast, WEFT_CONTAINER_OF(link, struct weft__broadcast_edge, sibling));
}

struct weft__broadcast_ack weft__tree_merge_acks(const struct weft__broadcast_stream *stream)
{
	struct weft__broadcast_ack ack = {.seq = stream->history.next, .members = 1};

	WEFT_LIST_FOR_EACH(link, &stream->children) {
		const struct weft__broadcast_edge *edge = WEFT_CONTAINER_OF(link, struct weft__broadcast_edge, sibling);

		if (stream->round - edge->heard_round > BROADCAST_SILENT_ROUNDS)
			continue;
		if (edge->acked < ack.seq)
			ack.seq = edge->acked;
		ack.members += edge->members;
	}
	if (ack.members > WEFT_OVERLAY_MEMBERS_MAX)
		ack.members = WEFT_OVERLAY_MEMBERS_MAX;
	return ack;
}

void weft__tree_send_ack(struct weft__broadcast *broadcast, struct weft__broadcast_stream *stream)
{
	struct weft__broadcast_ack ack = weft__tree_merge_acks(stream);
	uint8_t bytes[36];
	struct weft__encoder out = WEFT__ENCODER(bytes);

	if (!stream->must_ack && ack.seq == stream->acked.seq && ack.members == stream->acked.members)
		return;
	weft__encode_uint(&out, stream->origin, 8);
	weft__encode_uint(&out, stream->boot_id, 8);
	weft__encode_uint(&out, stream->history.next, 8);
	weft__encode_uint(&out, ack.seq, 8);
	weft__encode_uint(&out, ack.members, 4);
	stream->acked = ack;
	stream->must_ack = weft__overlay_emit(broadcast->context, stream->parent->id, OVERLAY_CONTROL, BROADCAST_GRAFT,
					      &out, NULL, 0) < 0;
	if (stream->must_ack)
		weft__broadcast_set_timer(broadcast, stream, &stream->ack_ns, BROADCAST_ROUND_NS);
}

/* An acknowledgement up to seq may be due. It is delayed unless it would free a good part of the window. */
static void schedule_ack(struct weft__broadcast *broadcast, struct weft__broadcast_stream *stream, uint64_t seq)
{
	size_t unacked_bytes = weft__log_bytes_from(&stream->history, stream->acked.seq);
	bool is_large = unacked_bytes >=
			weft__log_bytes_from(&stream->history, seq) + weft__stream_window_bytes(broadcast) / 4;

	weft__broadcast_set_timer(broadcast, stream, &stream->ack_ns,
				  is_large ? 0 : weft__announce_ack_delay_ns(broadcast, stream));
}

/* If it is lost, the next unwanted message causes another. */
void weft__tree_send_prune(struct weft__broadcast *broadcast, uint64_t to, uint64_t origin, uint64_t boot_id)
{
	uint8_t bytes[16];
	struct weft__encoder out = WEFT__ENCODER(bytes);

	weft__encode_uint(&out, origin, 8);
	weft__encode_uint(&out, boot_id, 8);
	(void)weft__overlay_emit(broadcast->context, to, OVERLAY_CONTROL, BROADCAST_PRUNE, &out, NULL, 0);
}

static struct weft__broadcast_stream *decode_stream(const struct weft__broadcast *broadcast, struct weft__decoder *in)
{
	uint64_t origin = weft__decode_uint(in, 8), boot_id = weft__decode_uint(in, 8);

	return weft__stream_find(broadcast, origin, boot_id);
}

bool weft__tree_receive_prune(struct weft__broadcast *broadcast, struct weft__overlay_frame *frame)
{
	struct weft__broadcast_neighbour *child = weft__broadcast_neighbour(broadcast, frame->from);
	struct weft__broadcast_stream *stream = decode_stream(broadcast, &frame->body);

	if (frame->body.failed)
		return false;
	if (child && stream)
		weft__tree_remove_child(broadcast, stream, child);
	return true;
}

bool weft__tree_receive_graft(struct weft__broadcast *broadcast, struct weft__overlay_frame *frame)
{
	struct weft__broadcast_neighbour *child = weft__broadcast_neighbour(broadcast, frame->from);
	struct weft__broadcast_stream *stream = decode_stream(broadcast, &frame->body);
	uint64_t next = weft__decode_uint(&frame->body, 8), acked = weft__decode_uint(&frame->body, 8);
	uint64_t members = weft__decode_uint(&frame->body, 4);
	struct weft__broadcast_edge *edge;

	if (frame->body.failed || acked > next || members > WEFT_OVERLAY_MEMBERS_MAX)
		return false;
	if (!child || !stream || stream->is_retired)
		return true;
	edge = find_edge(broadcast, stream, child);
	if (!edge)
		edge = add_edge(broadcast, stream, child);
	if (!edge)
		return true;
	if (next > edge->next)
		edge->next = next;
	edge->acked = acked;
	edge->members = (uint32_t)members;
	edge->heard_round = stream->round;
	push_edge(broadcast, edge);
	schedule_ack(broadcast, stream, acked);
	return true;
}

/* Stores and forwards the next message of a stream, and delivers it unless it is older than this member. */
static void accept_message(struct weft__broadcast *broadcast, struct weft__broadcast_stream *stream, uint64_t seq,
			   struct weft_overlay_message *message, int64_t sent_ns)
{
	struct weft__overlay_context *context = broadcast->context;
	int64_t joined_ns = (int64_t)context->first_sent_ns;

	if (stream->has_position || stream->started_ns >= joined_ns)
		stream->missed += seq - stream->history.next;
	if (!stream->has_position || context->now_ns >= stream->active_ns + PAUSE_NS)
		weft__announce_note_start(broadcast);
	stream->active_ns = context->now_ns;
	stream->has_position = true;
	if (!weft__stream_store(broadcast, stream, seq, message, sent_ns)) {
		weft__announce_expect(broadcast, stream, seq + 1, 0);
		return;
	}
	weft__tree_push(broadcast, stream);
	weft__announce_progress(broadcast, stream, false);
	schedule_ack(broadcast, stream, weft_list_empty(&stream->children) ? seq + 1 : 0);
	context->stats.broadcasts_repaired += seq < stream->repair_end;
	stream->is_delivering |= sent_ns >= joined_ns && stream->origin != context->id;
	message->missed = stream->missed;
	stream->missed = 0;
	if (!stream->is_delivering)
		return;
	context->stats.broadcasts_delivered++;
	context->stats.broadcasts_missed += message->missed;
	context->io.on_message(message, context->io.user);
}

bool weft__tree_receive_data(struct weft__broadcast *broadcast, struct weft__overlay_frame *frame)
{
	struct weft__decoder *in = &frame->body;
	struct weft_overlay_message message = {.is_broadcast = true};
	struct weft__broadcast_stream *stream;
	int64_t started_ns, sent_ns;
	uint64_t seq, flags;

	message.origin = weft__decode_uint(in, 8);
	message.origin_boot_id = weft__decode_uint(in, 8);
	seq = weft__decode_uint(in, 8);
	started_ns = decode_time(broadcast, in);
	sent_ns = decode_time(broadcast, in);
	flags = weft__decode_uint(in, 1);
	message.service = (unsigned int)weft__decode_uint(in, 1);
	message.data = in->next;
	message.len_bytes = in->left_bytes;
	if (in->failed || seq >= OVERLAY_SEQ_MAX || message.service >= WEFT_OVERLAY_SERVICES ||
	    message.len_bytes > WEFT_OVERLAY_MESSAGE_MAX)
		return false;
	stream = weft__stream_find(broadcast, message.origin, message.origin_boot_id);
	/* Taking messages from the parent alone means that no descendant is ever ahead, and so none becomes the parent. */
	if (!stream || !stream->parent || stream->parent->id != frame->from) {
		broadcast->context->stats.broadcasts_duplicate++;
		if (weft__broadcast_neighbour(broadcast, frame->from))
			weft__tree_send_prune(broadcast, frame->from, message.origin, message.origin_boot_id);
	} else if (seq < stream->history.next) {
		broadcast->context->stats.broadcasts_duplicate++;
	} else if (seq > stream->history.next && !(flags & DATA_OLDEST)) {
		weft__announce_expect(broadcast, stream, seq + 1, 0);
	} else {
		if (!stream->has_position)
			stream->started_ns = started_ns;
		accept_message(broadcast, stream, seq, &message, sent_ns);
	}
	return true;
}
