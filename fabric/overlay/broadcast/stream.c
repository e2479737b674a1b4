/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The table of streams, and the limits on their histories.
 */
#include "overlay/broadcast/private.h"

#define STREAMS_MAX ((size_t)2 * WEFT_OVERLAY_MEMBERS_MAX)
#define HISTORY_NS ((int64_t)(30000 * OVERLAY_MS))
#define SWEEP_NS (5000 * OVERLAY_MS)
#define PRESSURE_SWEEP_NS (50 * OVERLAY_MS)
#define HISTORY_MAX_BYTES (4 * OVERLAY_MIB)
#define HISTORY_MIN_BYTES (256 * OVERLAY_KIB)
#define LARGE_BYTES (HISTORY_MIN_BYTES / 2)
#define BUDGET_BYTES (64 * OVERLAY_MIB) /* shared by the large histories */
#define ALLOCATED_MAX_BYTES (256 * OVERLAY_MIB)

static uint64_t hash_of(const struct weft__broadcast *broadcast, uint64_t origin, uint64_t boot_id)
{
	uint64_t key[2] = {origin, boot_id};

	return weft_siphash(broadcast->context->hash_key, key, sizeof key);
}

struct weft__broadcast_stream *weft__stream_find(const struct weft__broadcast *broadcast, uint64_t origin,
						 uint64_t boot_id)
{
	WEFT_HASH_FOR_EACH(node, &broadcast->streams_by_origin, hash_of(broadcast, origin, boot_id)) {
		struct weft__broadcast_stream *stream = WEFT_CONTAINER_OF(node, struct weft__broadcast_stream,
									  by_origin);

		if (stream->origin == origin && stream->boot_id == boot_id)
			return stream;
	}
	return NULL;
}

struct weft__broadcast_stream *weft__stream_create(struct weft__broadcast *broadcast, uint64_t origin, uint64_t boot_id)
{
	struct weft_hash_table *table = &broadcast->streams_by_origin;
	bool is_own = origin == broadcast->context->id && boot_id == broadcast->context->boot_id;
	struct weft__broadcast_stream *stream;

	if (table->count >= STREAMS_MAX && !is_own) {
		if (weft_list_empty(&broadcast->retired))
			return NULL;
		weft__stream_free(broadcast,
				  WEFT_CONTAINER_OF(broadcast->retired.next, struct weft__broadcast_stream, link));
	}
	stream = weft_hash_table_reserve(table, table->count + 1) ? calloc(1, sizeof *stream) : NULL;
	if (!stream)
		return NULL;
	stream->origin = origin;
	stream->boot_id = boot_id;
	stream->ack_ns = stream->repair_ns = WEFT_NEVER;
	stream->version = ++broadcast->version;
	weft_list_init(&stream->timer);
	weft_list_init(&stream->children);
	weft_list_push_back(&broadcast->streams, &stream->link);
	weft_hash_table_insert(table, &stream->by_origin, hash_of(broadcast, origin, boot_id));
	return stream;
}

/* These two enclose each change of a history, and keep the totals. */
static void begin_change(struct weft__broadcast *broadcast, const struct weft__message_log *history)
{
	broadcast->allocated_bytes -= weft__log_allocated_bytes(history);
	broadcast->large_streams -= weft__log_bytes_from(history, 0) > LARGE_BYTES;
}

static void end_change(struct weft__broadcast *broadcast, const struct weft__message_log *history)
{
	broadcast->allocated_bytes += weft__log_allocated_bytes(history);
	broadcast->large_streams += weft__log_bytes_from(history, 0) > LARGE_BYTES;
}

/* Keeps the position, so that an origin that was wrongly declared dead is neither repeated nor miscounted. */
static void retire(struct weft__broadcast *broadcast, struct weft__broadcast_stream *stream)
{
	begin_change(broadcast, &stream->history);
	weft__log_clear(&stream->history);
	weft__tree_remove_children(broadcast, stream);
	stream->parent = NULL;
	stream->ack_ns = stream->repair_ns = WEFT_NEVER;
	stream->is_retired = true;
	weft_list_remove(&stream->timer);
	weft_list_remove(&stream->link);
	weft_list_push_back(&broadcast->retired, &stream->link);
}

void weft__stream_free(struct weft__broadcast *broadcast, struct weft__broadcast_stream *stream)
{
	if (!stream->is_retired)
		retire(broadcast, stream);
	weft_list_remove(&stream->link);
	weft_hash_table_remove(&broadcast->streams_by_origin, &stream->by_origin);
	free(stream);
}

static size_t history_limit_bytes(const struct weft__broadcast *broadcast)
{
	size_t share_bytes = BUDGET_BYTES / (broadcast->large_streams ? broadcast->large_streams : 1);

	if (share_bytes > HISTORY_MAX_BYTES)
		return HISTORY_MAX_BYTES;
	return share_bytes > HISTORY_MIN_BYTES ? share_bytes : HISTORY_MIN_BYTES;
}

/* The rest of the history is a margin for acknowledgements that are out of date while the tree changes. */
size_t weft__stream_window_bytes(const struct weft__broadcast *broadcast)
{
	return history_limit_bytes(broadcast) / 4;
}

static void trim(struct weft__message_log *history, size_t limit_bytes)
{
	while (weft__log_bytes_from(history, 0) > limit_bytes)
		weft__log_advance(history, history->first + 1);
}

bool weft__stream_store(struct weft__broadcast *broadcast, struct weft__broadcast_stream *stream, uint64_t seq,
			const struct weft_overlay_message *message, int64_t sent_ns)
{
	struct weft__message_log *history = &stream->history;
	size_t limit_bytes = history_limit_bytes(broadcast) - weft__log_cost(message->len_bytes);
	uint8_t *copy = NULL;

	WEFT_ASSERT(seq >= history->next);
	begin_change(broadcast, history);
	if (seq > history->next)
		weft__log_advance(history, seq);
	trim(history, limit_bytes);
	if (broadcast->allocated_bytes < ALLOCATED_MAX_BYTES)
		copy = weft__log_append(history, message->len_bytes, message->service, sent_ns);
	if (copy && message->len_bytes)
		memcpy(copy, message->data, message->len_bytes);
	end_change(broadcast, history);
	weft__stream_schedule_sweep(broadcast);
	return copy != NULL;
}

void weft__stream_schedule_sweep(struct weft__broadcast *broadcast)
{
	weft__broadcast_schedule(broadcast, &broadcast->sweep_ns,
				 broadcast->allocated_bytes > 2 * BUDGET_BYTES ? PRESSURE_SWEEP_NS : SWEEP_NS);
}

static bool is_origin_live(const struct weft__broadcast *broadcast, const struct weft__broadcast_stream *stream)
{
	struct weft_overlay_member member;

	return stream == broadcast->own || (weft__membership_find(broadcast->membership, stream->origin, &member) &&
					    member.boot_id == stream->boot_id && member.state <= WEFT_OVERLAY_SUSPECT);
}

/* A live origin's last message never expires: it gives a new member its position, and carries the count of those missed. */
void weft__stream_sweep(struct weft__broadcast *broadcast)
{
	int64_t expiry_ns = (int64_t)broadcast->context->now_ns - HISTORY_NS;
	size_t limit_bytes = history_limit_bytes(broadcast);

	broadcast->sweep_ns = WEFT_NEVER;
	WEFT_LIST_FOR_EACH(link, &broadcast->streams) {
		struct weft__broadcast_stream *stream = WEFT_CONTAINER_OF(link, struct weft__broadcast_stream, link);
		struct weft__message_log *history = &stream->history;
		uint64_t keep = is_origin_live(broadcast, stream) ? 1 : 0;

		begin_change(broadcast, history);
		trim(history, limit_bytes); /* its share may have shrunk since its last message */
		while (history->next - history->first > keep &&
		       weft__log_entry(history, history->first)->time_ns < expiry_ns)
			weft__log_advance(history, history->first + 1);
		weft__log_shrink(history);
		end_change(broadcast, history);
		if (!keep && weft__log_is_empty(history) && stream->repair_ns == WEFT_NEVER)
			retire(broadcast, stream);
		else if (!keep || history->next - history->first > 1)
			weft__stream_schedule_sweep(broadcast);
	}
}
