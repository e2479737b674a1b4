/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The state of the broadcast protocol, which docs/internals/broadcast.md describes.
 *
 * Each origin has a stream and a tree of its own. A member takes a stream from one neighbour, its parent, and pushes it to
 * its children (tree.c); these are Plumtree's eager links. All neighbours hear how far it has got, and choose their parents
 * by that (announce.c). Acknowledgements are merged on their way up the tree and open the origin's window (origin.c).
 */
#ifndef WEFT_OVERLAY_BROADCAST_PRIVATE_H
#define WEFT_OVERLAY_BROADCAST_PRIVATE_H

#include "overlay/broadcast.h"
#include "overlay/message_log.h"

#include <weft/clock.h>
#include <weft_internal/hash_table.h>

enum {
	BROADCAST_DATA = OVERLAY_TYPES_BROADCAST,
	BROADCAST_IHAVE,
	BROADCAST_GRAFT, /* also the acknowledgement */
	BROADCAST_PRUNE,
};

/* A blocked origin starts a round at this interval. Rounds find members that are cut off from the tree or silent. */
#define BROADCAST_ROUND_NS (50 * OVERLAY_MS)
#define BROADCAST_SILENT_ROUNDS 40  /* until a child no longer counts */
#define BROADCAST_STALLED_ROUNDS 60 /* until the origin goes on without those that are missing */

struct weft__broadcast_neighbour {
	struct weft_hash_node by_id;
	struct weft_list link;
	struct weft_list backlog; /* edges that wait for room on its link */
	uint64_t id;
	uint64_t announced; /* it has heard of the changes up to this version */
	uint64_t retry_ns;  /* no announcement before then */
	bool needs_sync;    /* it is to be asked for all its streams */
};

/* A child in one stream's tree. */
struct weft__broadcast_edge {
	struct weft_hash_node by_ends;
	struct weft_list sibling, backlog;
	struct weft__broadcast_stream *stream;
	struct weft__broadcast_neighbour *child;
	uint64_t next;        /* to send */
	uint64_t acked;       /* its whole subtree has the messages before this one */
	uint64_t heard_round; /* the stream's round at its last acknowledgement */
	uint32_t members;     /* in its subtree */
};

struct weft__broadcast_ack {
	uint64_t seq;
	uint32_t members;
};

/* The broadcasts of one process. */
struct weft__broadcast_stream {
	struct weft_hash_node by_origin;
	struct weft_list link, timer, children;
	uint64_t origin, boot_id;
	struct weft__message_log history; /* history.next is the message that is due; times are those of sending */
	int64_t started_ns;               /* when the origin sent message 0 */
	uint64_t active_ns;               /* when its last message arrived */
	uint64_t round;
	uint64_t version; /* of its last change */
	uint64_t missed;  /* not yet reported */
	struct weft__broadcast_neighbour *parent;
	struct weft__broadcast_ack acked; /* as last sent to the parent; at the origin, the start of the window */
	uint64_t ack_ns;
	uint64_t offered_next, offered_round; /* the highest that neighbours have announced */
	uint64_t repair_ns;                   /* the parent is dropped unless it delivers by then */
	uint64_t repair_end;                  /* the messages before this one were requested, not pushed */
	uint8_t repair_attempts;
	bool must_ack;      /* even if nothing has changed */
	bool has_position;  /* a message has arrived, so any later gap is a loss */
	bool is_delivering; /* it has reached the messages that were sent after this member joined */
	bool is_new_parent; /* nothing has come from it yet */
	bool is_retired;    /* the origin is gone, and only the position is kept */
};

struct weft__broadcast {
	struct weft__overlay_context *context;
	const struct weft__membership *membership;
	struct weft_hash_table streams_by_origin, neighbours_by_id, edges;
	struct weft_list streams; /* by version */
	struct weft_list retired; /* oldest first */
	struct weft_list timers;  /* streams with ack_ns or repair_ns */
	struct weft_list neighbours;
	uint64_t version;
	uint64_t timers_ns, announce_ns, sweep_ns;
	unsigned int starts;        /* streams that have begun or resumed lately; it decays */
	uint64_t starts_ns;         /* when it last did */
	size_t allocated_bytes;     /* by all histories */
	unsigned int large_streams; /* those that share the budget for histories */

	struct weft__broadcast_stream *own; /* NULL until the first broadcast */
	uint64_t round_ns;                  /* WEFT_NEVER unless the application waits for the window */
	uint64_t abandoned;                 /* the window does not wait for messages before this one */
	unsigned int stalled_rounds;
	unsigned int excused; /* live members that the window does not wait for */
};

/* Moves a deadline forward to delay_ns from now, unless it is earlier. */
static inline void weft__broadcast_schedule(struct weft__broadcast *broadcast, uint64_t *deadline_ns, uint64_t delay_ns)
{
	if (broadcast->context->now_ns + delay_ns < *deadline_ns)
		*deadline_ns = broadcast->context->now_ns + delay_ns;
	weft__overlay_wake_at(broadcast->context, *deadline_ns);
}

/* broadcast.c */
struct weft__broadcast_neighbour *weft__broadcast_neighbour(const struct weft__broadcast *broadcast, uint64_t id);
/* As weft__broadcast_schedule, for the stream's ack_ns or repair_ns. */
void weft__broadcast_set_timer(struct weft__broadcast *broadcast, struct weft__broadcast_stream *stream,
			       uint64_t *deadline_ns, uint64_t delay_ns);

/* stream.c */
struct weft__broadcast_stream *weft__stream_find(const struct weft__broadcast *broadcast, uint64_t origin,
						 uint64_t boot_id);
/* NULL at the limit or without memory. */
struct weft__broadcast_stream *weft__stream_create(struct weft__broadcast *broadcast, uint64_t origin,
						   uint64_t boot_id);
void weft__stream_free(struct weft__broadcast *broadcast, struct weft__broadcast_stream *stream);
/* Copies message seq into the history; a gap before it empties that. False at the limit or without memory. */
bool weft__stream_store(struct weft__broadcast *broadcast, struct weft__broadcast_stream *stream, uint64_t seq,
			const struct weft_overlay_message *message, int64_t sent_ns);
size_t weft__stream_window_bytes(const struct weft__broadcast *broadcast);
void weft__stream_schedule_sweep(struct weft__broadcast *broadcast);
void weft__stream_sweep(struct weft__broadcast *broadcast);

/* tree.c */
bool weft__tree_receive_data(struct weft__broadcast *broadcast, struct weft__overlay_frame *frame);
bool weft__tree_receive_graft(struct weft__broadcast *broadcast, struct weft__overlay_frame *frame);
bool weft__tree_receive_prune(struct weft__broadcast *broadcast, struct weft__overlay_frame *frame);
/* Sends the children what they lack, as far as their links take it. */
void weft__tree_push(struct weft__broadcast *broadcast, struct weft__broadcast_stream *stream);
void weft__tree_resume(struct weft__broadcast *broadcast, struct weft__broadcast_neighbour *child);
/* What this member and all below it have received. */
struct weft__broadcast_ack weft__tree_merge_acks(const struct weft__broadcast_stream *stream);
void weft__tree_send_ack(struct weft__broadcast *broadcast, struct weft__broadcast_stream *stream);
void weft__tree_send_prune(struct weft__broadcast *broadcast, uint64_t to, uint64_t origin, uint64_t boot_id);
void weft__tree_remove_child(struct weft__broadcast *broadcast, struct weft__broadcast_stream *stream,
			     const struct weft__broadcast_neighbour *child);
void weft__tree_remove_children(struct weft__broadcast *broadcast, struct weft__broadcast_stream *stream);

/* announce.c */
bool weft__announce_receive(struct weft__broadcast *broadcast, struct weft__overlay_frame *frame);
/* A stream has begun, or resumed after a pause. */
void weft__announce_note_start(struct weft__broadcast *broadcast);
/* When an acknowledgement that is not urgent leaves. While many streams begin, all go with the next announcement. */
uint64_t weft__announce_ack_delay_ns(struct weft__broadcast *broadcast, const struct weft__broadcast_stream *stream);
/* The stream has changed. It is urgent if neighbours may be waiting for it. */
void weft__announce_change(struct weft__broadcast *broadcast, struct weft__broadcast_stream *stream, bool is_urgent);
/* Exchanges the positions of all streams with a neighbour, after delay_ns. */
void weft__announce_sync(struct weft__broadcast *broadcast, struct weft__broadcast_neighbour *neighbour,
			 uint64_t delay_ns);
void weft__announce_send(struct weft__broadcast *broadcast);
/* The parent has delivered a message or a round. */
void weft__announce_progress(struct weft__broadcast *broadcast, struct weft__broadcast_stream *stream,
			     bool is_new_round);
/* A neighbour has more than this member. */
void weft__announce_expect(struct weft__broadcast *broadcast, struct weft__broadcast_stream *stream, uint64_t next,
			   uint64_t round);
/* Forgets the parent and asks the neighbours for another. */
void weft__announce_orphan(struct weft__broadcast *broadcast, struct weft__broadcast_stream *stream);

/* origin.c */
void weft__origin_update_window(struct weft__broadcast *broadcast);
void weft__origin_tick(struct weft__broadcast *broadcast);

#endif
