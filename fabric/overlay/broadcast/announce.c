/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The lazy links: IHAVE tells neighbours the position of each stream that has changed. A member without a parent grafts
 * onto the first neighbour that is ahead of it, and one whose parent fails to deliver what others announce drops it.
 */
#include "overlay/broadcast/private.h"

#include <sys/param.h>

/* Delays grow with the number of neighbours, which bounds the rate of announcements in a large mesh. */
#define LAZY_NS_PER_NEIGHBOUR (4 * OVERLAY_MS)
#define LAZY_MAX_NS (1000 * OVERLAY_MS)
#define URGENT_NS_PER_NEIGHBOUR UINT64_C(10000)
#define ACK_DELAY_NS (4 * OVERLAY_MS)
#define UNPACED_STARTS 8u
#define STARTS_HALF_LIFE_NS (4000 * OVERLAY_MS)
#define PACED_NS_PER_START (32 * OVERLAY_MS)
#define PACED_ROUNDS_MAX 2
#define PACED_MAX_BYTES (16 * OVERLAY_KIB) /* far below the smallest window */
#define REPAIR_NS (100 * OVERLAY_MS)
#define REPAIR_DOUBLINGS_MAX 4

#define IHAVE_SYNC 0x01    /* announce all your streams */
#define ENTRY_OFFER 0x01   /* the sender has messages of this stream */
#define ENTRY_REQUEST 0x02 /* it has no parent: answer if you are ahead */
#define ENTRY_BYTES 33
#define IHAVE_BYTES (1 + 120 * ENTRY_BYTES)

struct ihave_entry {
	uint64_t origin, boot_id, next, round, flags;
};

static void decay_starts(struct weft__broadcast *broadcast)
{
	uint64_t halvings = (broadcast->context->now_ns - broadcast->starts_ns) / STARTS_HALF_LIFE_NS;

	broadcast->starts = halvings < 32 ? broadcast->starts >> halvings : 0;
	broadcast->starts_ns += halvings * STARTS_HALF_LIFE_NS;
}

void weft__announce_note_start(struct weft__broadcast *broadcast)
{
	decay_starts(broadcast);
	broadcast->starts++;
}

/*
 * When many members start to broadcast, their trees grow together, so that each exchange between neighbours serves many of them.
 * A long stream is not delayed, because its origin may be waiting for its window. Nor is the own one, whose origin may leave.
 */
static uint64_t pace_ns(struct weft__broadcast *broadcast, const struct weft__broadcast_stream *stream)
{
	decay_starts(broadcast);
	if (broadcast->starts <= UNPACED_STARTS || !stream || stream == broadcast->own ||
	    weft__log_bytes_from(&stream->history, 0) > PACED_MAX_BYTES ||
	    weft__membership_count(broadcast->membership, WEFT_OVERLAY_ALIVE) <= OVERLAY_SMALL_MEMBERS)
		return 0;
	return MIN((broadcast->starts - UNPACED_STARTS) * PACED_NS_PER_START,
		   PACED_ROUNDS_MAX * weft__membership_round_ns(broadcast->membership));
}

/* stream is the one that has changed, or NULL. */
static void schedule(struct weft__broadcast *broadcast, const struct weft__broadcast_stream *stream, bool is_urgent)
{
	uint64_t delay_ns = broadcast->neighbours_by_id.count *
			    (is_urgent ? URGENT_NS_PER_NEIGHBOUR : LAZY_NS_PER_NEIGHBOUR);

	if (!weft_list_empty(&broadcast->neighbours))
		weft__broadcast_schedule(broadcast, &broadcast->announce_ns,
					 MIN(delay_ns + pace_ns(broadcast, stream), LAZY_MAX_NS));
}

uint64_t weft__announce_ack_delay_ns(struct weft__broadcast *broadcast, const struct weft__broadcast_stream *stream)
{
	if (!pace_ns(broadcast, stream) || weft_list_empty(&broadcast->neighbours))
		return ACK_DELAY_NS;
	schedule(broadcast, stream, false);
	return broadcast->announce_ns - MIN(broadcast->announce_ns, broadcast->context->now_ns);
}

void weft__announce_change(struct weft__broadcast *broadcast, struct weft__broadcast_stream *stream, bool is_urgent)
{
	stream->is_retired = false;
	stream->version = ++broadcast->version;
	weft_list_remove(&stream->link);
	weft_list_push_back(&broadcast->streams, &stream->link);
	schedule(broadcast, stream, is_urgent);
}

void weft__announce_sync(struct weft__broadcast *broadcast, struct weft__broadcast_neighbour *neighbour,
			 uint64_t delay_ns)
{
	neighbour->announced = 0;
	neighbour->needs_sync = true;
	neighbour->retry_ns = broadcast->context->now_ns + delay_ns;
	if (delay_ns)
		weft__broadcast_schedule(broadcast, &broadcast->announce_ns, delay_ns);
	else
		schedule(broadcast, NULL, true);
}

static void encode_entry(struct weft__encoder *out, const struct weft__broadcast_stream *stream, bool is_request)
{
	weft__encode_uint(out, stream->origin, 8);
	weft__encode_uint(out, stream->boot_id, 8);
	weft__encode_uint(out, stream->history.next, 8);
	weft__encode_uint(out, stream->round, 8);
	weft__encode_uint(out,
			  (weft__log_is_empty(&stream->history) ? 0 : ENTRY_OFFER) | (is_request ? ENTRY_REQUEST : 0),
			  1);
}

static const struct weft__broadcast_stream *stream_at(const struct weft_list *link)
{
	return WEFT_CONTAINER_OF(link, struct weft__broadcast_stream, link);
}

/* False: the link did not take all of it. */
static bool send_changes(struct weft__broadcast *broadcast, struct weft__broadcast_neighbour *neighbour)
{
	const struct weft_list *end = &broadcast->streams, *link = end;

	while (link->prev != end && stream_at(link->prev)->version > neighbour->announced)
		link = link->prev;
	while (link != end || neighbour->needs_sync) {
		uint8_t bytes[IHAVE_BYTES];
		struct weft__encoder out = WEFT__ENCODER(bytes);
		uint64_t version = neighbour->announced;

		weft__encode_uint(&out, neighbour->needs_sync ? IHAVE_SYNC : 0, 1);
		for (; link != end && out.len_bytes < sizeof bytes; link = link->next) {
			const struct weft__broadcast_stream *stream = stream_at(link);

			encode_entry(&out, stream, !stream->parent && stream != broadcast->own);
			version = stream->version;
		}
		if (weft__overlay_emit(broadcast->context, neighbour->id, OVERLAY_CONTROL, BROADCAST_IHAVE, &out, NULL,
				       0) < 0)
			return false;
		neighbour->announced = version;
		neighbour->needs_sync = false;
	}
	return true;
}

void weft__announce_send(struct weft__broadcast *broadcast)
{
	uint64_t now_ns = broadcast->context->now_ns;

	broadcast->announce_ns = WEFT_NEVER;
	WEFT_LIST_FOR_EACH(link, &broadcast->neighbours) {
		struct weft__broadcast_neighbour *neighbour = WEFT_CONTAINER_OF(link, struct weft__broadcast_neighbour,
										link);

		if (neighbour->retry_ns <= now_ns && !send_changes(broadcast, neighbour))
			neighbour->retry_ns = now_ns + REPAIR_NS;
		if (neighbour->retry_ns > now_ns)
			weft__broadcast_schedule(broadcast, &broadcast->announce_ns, neighbour->retry_ns - now_ns);
	}
}

/* Rounds let a member find a parent while the origin is blocked and all have the same messages. */
static bool is_ahead(uint64_t next, uint64_t round, uint64_t other_next, uint64_t other_round)
{
	return next > other_next || (next == other_next && round > other_round);
}

static bool is_behind(const struct weft__broadcast_stream *stream)
{
	return is_ahead(stream->offered_next, stream->offered_round, stream->history.next, stream->round);
}

static void start_repair_timer(struct weft__broadcast *broadcast, struct weft__broadcast_stream *stream)
{
	unsigned int doublings = stream->repair_attempts < REPAIR_DOUBLINGS_MAX ? stream->repair_attempts
										: REPAIR_DOUBLINGS_MAX;
	struct weft_overlay_member parent;
	uint64_t rtt_ns = weft__membership_find(broadcast->membership, stream->parent->id, &parent) ? parent.rtt_ns : 0;

	weft__broadcast_set_timer(broadcast, stream, &stream->repair_ns,
				  (REPAIR_NS << doublings) + 2 * rtt_ns + 4 * pace_ns(broadcast, stream));
}

void weft__announce_expect(struct weft__broadcast *broadcast, struct weft__broadcast_stream *stream, uint64_t next,
			   uint64_t round)
{
	if (is_ahead(next, round, stream->offered_next, stream->offered_round)) {
		stream->offered_next = next;
		stream->offered_round = round;
	}
	if (stream->repair_ns == WEFT_NEVER && is_behind(stream))
		start_repair_timer(broadcast, stream);
}

void weft__announce_progress(struct weft__broadcast *broadcast, struct weft__broadcast_stream *stream,
			     bool is_new_round)
{
	bool is_urgent = is_new_round || stream->is_new_parent;

	/* In a mesh all have heard from the origin, and only children wait for this member. */
	if (is_urgent && weft_list_empty(&stream->children))
		is_urgent = strcmp(weft__membership_topology(broadcast->membership, NULL, NULL), "mesh") != 0;
	weft__announce_change(broadcast, stream, is_urgent);
	/* A new round does not excuse a parent that owes messages. */
	if (is_new_round && stream->offered_next > stream->history.next)
		return;
	stream->is_new_parent = false;
	stream->repair_attempts = 0;
	stream->repair_ns = WEFT_NEVER;
	if (is_behind(stream))
		start_repair_timer(broadcast, stream);
}

void weft__announce_orphan(struct weft__broadcast *broadcast, struct weft__broadcast_stream *stream)
{
	weft__announce_change(broadcast, stream, is_behind(stream));
	stream->parent = NULL;
	stream->repair_ns = WEFT_NEVER;
	stream->offered_next = stream->offered_round = 0;
}

static void graft(struct weft__broadcast *broadcast, struct weft__broadcast_stream *stream,
		  struct weft__broadcast_neighbour *parent, uint64_t next)
{
	if (stream->is_retired)
		weft__announce_change(broadcast, stream, false);
	stream->parent = parent;
	stream->repair_end = stream->has_position ? next : 0;
	stream->is_new_parent = stream->must_ack = true;
	weft__tree_send_ack(broadcast, stream);
	weft__stream_schedule_sweep(broadcast);
}

static void consider_offer(struct weft__broadcast *broadcast, struct weft__broadcast_neighbour *neighbour,
			   struct weft__broadcast_stream *stream, const struct ihave_entry *offer)
{
	/* The origin has no parent, so grafting onto it never closes a loop. */
	if (!stream->parent && (neighbour->id == stream->origin ||
				is_ahead(offer->next, offer->round, stream->history.next, stream->round)))
		graft(broadcast, stream, neighbour, offer->next);
	if (!stream->parent)
		return;
	weft__announce_expect(broadcast, stream, offer->next, offer->round);
	if (stream->parent == neighbour && offer->round > stream->round) {
		stream->round = offer->round;
		stream->must_ack = true;
		weft__broadcast_set_timer(broadcast, stream, &stream->ack_ns, 0);
		weft__announce_progress(broadcast, stream, true);
	}
}

static void receive_entry(struct weft__broadcast *broadcast, struct weft__broadcast_neighbour *neighbour,
			  const struct ihave_entry *entry, struct weft__encoder *answers)
{
	struct weft__broadcast_stream *stream = weft__stream_find(broadcast, entry->origin, entry->boot_id);
	bool is_own = entry->origin == broadcast->context->id && entry->boot_id == broadcast->context->boot_id;

	if ((entry->flags & ENTRY_OFFER) && !is_own) {
		if (!stream && entry->next > 0)
			stream = weft__stream_create(broadcast, entry->origin, entry->boot_id);
		if (stream)
			consider_offer(broadcast, neighbour, stream, entry);
	}
	if ((entry->flags & ENTRY_REQUEST) && stream && !weft__log_is_empty(&stream->history) &&
	    (is_own || is_ahead(stream->history.next, stream->round, entry->next, entry->round)))
		encode_entry(answers, stream, false);
}

bool weft__announce_receive(struct weft__broadcast *broadcast, struct weft__overlay_frame *frame)
{
	struct weft__broadcast_neighbour *neighbour = weft__broadcast_neighbour(broadcast, frame->from);
	struct weft__decoder *in = &frame->body;
	uint8_t bytes[IHAVE_BYTES];
	struct weft__encoder answers = WEFT__ENCODER(bytes);
	uint64_t flags = weft__decode_uint(in, 1);

	if (in->failed || in->left_bytes % ENTRY_BYTES || in->left_bytes >= IHAVE_BYTES)
		return false;
	if (!neighbour)
		return true; /* if it becomes one, the sync makes up for this */
	if ((flags & IHAVE_SYNC) && neighbour->announced) {
		neighbour->announced = 0;
		schedule(broadcast, NULL, true);
	}
	weft__encode_uint(&answers, 0, 1);
	while (in->left_bytes) {
		struct ihave_entry entry;

		entry.origin = weft__decode_uint(in, 8);
		entry.boot_id = weft__decode_uint(in, 8);
		entry.next = weft__decode_uint(in, 8);
		entry.round = weft__decode_uint(in, 8);
		entry.flags = weft__decode_uint(in, 1);
		receive_entry(broadcast, neighbour, &entry, &answers);
	}
	if (answers.len_bytes > 1 && weft__overlay_emit(broadcast->context, neighbour->id, OVERLAY_CONTROL,
							BROADCAST_IHAVE, &answers, NULL, 0) < 0)
		weft__announce_sync(broadcast, neighbour, REPAIR_NS);
	return true;
}
