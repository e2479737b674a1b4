/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The two ends of a lane: an ordered stream of messages with its own credit.
 */
#ifndef LINK_LANE_H
#define LINK_LANE_H

#include "link/window.h"
#include "path/direct.h"
#include "wire/control.h"

#include <weft/send.h>
#include <weft/trace.h>

#define WEFT__LINK_LANES 64

/* Priorities above normal use the express class of the path. */
static inline uint8_t weft__class_of(enum weft_priority priority)
{
	return priority < WEFT_PRIORITY_NORMAL ? WEFT_CLASS_EXPRESS : WEFT_CLASS_NORMAL;
}

/* WEFT_LATEST: the message that could not be sent yet. */
struct weft__latest {
	struct weft_buf *buf; /* NULL: none */
	size_t len_bytes;
	uint64_t tag, immediate;
	bool has_header;
	bool is_loan; /* the application's own, else our copy */
	enum weft_completion completion;
	struct weft_op *op; /* to report on; may be NULL */
};

/* How much a lane had sent at some point. */
struct weft__lane_position {
	uint32_t sequence;
	uint64_t bytes;
} __attribute__((packed, aligned(4))); /* a link at rest has 1 KiB, its sender included */

/* Our end of a lane that we send on. */
struct weft__tx_lane {
	/* what a send looks at, together */
	uint32_t next_sequence;
	uint32_t limit_sequence;
	uint64_t sent_bytes;
	uint64_t limit_bytes;
	uint16_t id;
	bool opened;     /* credit has come */
	bool any_size;   /* while all is delivered, the next message may exceed the limit of bytes */
	bool told;       /* the open has been sent */
	bool no_channel; /* the peer has said that it has none of this name */
	uint16_t resets; /* how often the peer has said that it closed the channel */
	uint8_t class_;
	bool tolerates_loss; /* as its channel */
	uint32_t generation; /* of the lane number: credit for an earlier holder of it is ignored */
	uint32_t delivered_sequence;
	uint32_t staged_count;   /* staged operations: later sends must not overtake them */
	uint32_t deficit_bytes;  /* what it may still copy before the next lane's turn */
	struct weft__link *link; /* NULL: not on a link */
	struct weft_sender *sender;
	struct weft_list unacked;   /* operations in order of their sequence */
	struct weft_list staged;    /* the same that are not sent yet */
	struct weft_list in_staged; /* the link's list of lanes with such */
	struct weft_list copies;    /* operations of those that a network still carries, oldest first */
	struct weft__latest latest;
	struct weft_list dirty;      /* on the link's list of lanes with a control frame due */
	struct weft__replay *replay; /* NULL unless the link can fail over */
	/* pending.c: all before settled is delivered or reported as lost; it moves to checkpoint when credit passes that */
	struct weft__lane_position settled, checkpoint;
};

/* What all messages of a lane have in common, laid out as in weft_rx so that it is copied in one piece. */
struct weft__rx_origin {
	const char *peer;
	uint64_t peer_incarnation;
	struct weft_channel *channel;
	struct weft_worker *worker;
};

/* Our end of a lane that the peer sends on. */
struct weft__rx_lane {
	uint32_t next_sequence;
	uint32_t limit_sequence;  /* the largest ever granted, even by an earlier channel of this name, whose
* messages may still be in flight */
	uint32_t credit_sequence; /* new credit is due at this message, or at these bytes */
	uint32_t target_loan_id;  /* that target_port fills it with; here to save padding */
	uint64_t credit_bytes;
	uint64_t received_bytes;
	uint64_t limit_bytes;       /* likewise the largest ever granted */
	uint64_t max_message_bytes; /* likewise: ours, or the peer's if that is less */
	uint32_t told_delivered;    /* in the last credit */
	uint32_t any_sequence;      /* this message may exceed the limit of bytes, if any_size */
	uint32_t generation;
	uint32_t held_messages; /* received, and not given back: unexpected or kept */
	uint64_t held_bytes;
	uint16_t id;
	uint16_t resets; /* how many were sent */
	bool reset_due;  /* WEFT__LANE_RESET is to be sent, before to_tell */
	uint8_t to_tell; /* WEFT__CREDIT, WEFT__LANE_WAITING or 0 */
	bool any_size;
	struct weft__link *link;
	struct weft__endpoint *endpoint; /* NULL: there is no such channel (yet) */
	struct weft__rx_origin origin;
	struct weft_list unexpected; /* loans of this lane that wait for a taker, oldest first */
	struct weft_list in_endpoint;
	struct weft_list dirty;
	/* See promise.h: messages with credit that may have to wait, the size of a grant, and the list of starved lanes. */
	uint32_t promised, step;
	struct weft_list starved;
	struct weft__lane_window window;
	/* For the next message (channel/arriving.c): the hook's answer, and the operation being filled. NULL: none. */
	struct weft_op *answer, *filled;
	struct weft__target target;
	struct weft_port *target_port; /* whose driver fills the target; NULL: path/ does, if anything */
	struct weft__lane_terms terms;
	struct weft__note *last_note; /* allocated in advance, so that the peer's end is always reported */
	/* channel/traced.c: the trace context of the request with this sequence number. */
	uint32_t trace_sequence;
	struct weft_trace_context trace;
	struct weft__fair_flow *flow; /* channel/backlog.c: shared by the link's lanes of this channel */
	/* channel/deadline.c */
	bool has_clock_offset;
	uint64_t clock_offset_ns;  /* our clock minus the sender's, plus the shortest delay */
	uint64_t clock_sampled_ns; /* when that was measured */
	uint64_t deadline_ns;      /* of the last request that had one */
	uint64_t timeout_ns;       /* that it was sent with */
	/* channel/link_overload.c */
	struct weft__transfer_time *reply_time; /* NULL until its path has had a queue */
	uint64_t reply_bytes;                   /* moving average of the large replies that had deadlines */
	uint64_t queued_reply_bytes;
	bool holds_replies; /* they wait only so that they can expire, and other lanes' may overtake them */
};

/* Whether the lane's credit allows a message of this length. */
static inline bool weft__lane_has_credit(const struct weft__tx_lane *lane, size_t len_bytes)
{
	return (int32_t)(lane->limit_sequence - lane->next_sequence) > 0 &&
	       (WEFT_LIKELY(lane->sent_bytes + len_bytes <= lane->limit_bytes) ||
		(lane->next_sequence == lane->delivered_sequence && lane->any_size));
}

#endif
