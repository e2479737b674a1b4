/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A stream, in parts that are owned like those of a peer (peer.h).
 */
#ifndef WEFT_TOPIC_STREAM_H
#define WEFT_TOPIC_STREAM_H

#include "topic/types.h"

/* state.c */
enum topic_stream_state {
	TOPIC_STREAM_NEW,
	TOPIC_STREAM_PUBLISHING,
	TOPIC_STREAM_CLOSING, /* its publisher has closed, and its readers are finishing */
	TOPIC_STREAM_FAILED,  /* the same, but closing has returned an error, so closing the session need not */
	TOPIC_STREAM_RECEIVING,
	TOPIC_STREAM_UNCONFIRMED, /* its upstream has restarted, and has not offered it again */
	TOPIC_STREAM_WITHDRAWN,   /* its upstream has closed it for lack of interest, and may offer it again */
	TOPIC_STREAM_ORPHANED,    /* it has no upstream, and its readers are finishing */
	TOPIC_STREAM_IDLE,        /* it is kept only so that its readers can resume, and does not count as open */
};

/* state.c: what is known to keep the stream from subscribers. */
enum topic_obstacle {
	TOPIC_NO_OBSTACLE,
	TOPIC_UNREACHED, /* subscribers behind a bridge may miss it without being told */
	TOPIC_DENIED_BY_RULES,
};

/* publish.c and publisher.c */
struct topic_stream_publish {
	struct weft_publisher *publisher;                     /* for the session's use; may be NULL */
	struct weft__publisher_metrics *metrics;              /* may be NULL */
	unsigned int burst;                                   /* messages published since the last poll */
	enum { TOPIC_SEND_AT_ONCE, TOPIC_SEND_AT_POLL } mode; /* of this burst */
	uint64_t batch_until_ns; /* a burst that begins before this is batched from its first message */
	uint64_t burst_end_ns;   /* when the last burst ended */
	uint64_t flush_end;      /* the publisher waits until the messages below are acknowledged */
	uint64_t reported_owed;  /* by the last flush */
	bool is_flushing;        /* the last flush has timed out, or is waiting */
};

/* access.c: weftd sees no stream without a subscriber, so a flush or a close asks it whether the rules allow the topic. */
enum topic_check_state {
	TOPIC_CHECK_NONE,
	TOPIC_CHECK_DUE,
	TOPIC_CHECK_SENT,
	TOPIC_CHECK_DENIED,
	TOPIC_CHECK_UNANSWERED
};

/* transmit.c: how links have treated the stream in this poll. Ordered. */
enum topic_link_use {
	TOPIC_LINK_OPEN,
	TOPIC_LINK_STARVED, /* one took nothing from it */
	TOPIC_LINK_FILLED,  /* one took its data until it was full */
};

/* offer.c: what its upstream's offers have said. */
struct topic_stream_offer {
	uint8_t data_worker;      /* the upstream's, as in topic_route */
	bool is_from_old_session; /* see topic_is_old_session; only a bridge sets it */
	enum { TOPIC_RESUME_EXACT, TOPIC_RESUME_IN_DOUBT } resumption; /* see tombstone.c */
	uint64_t head;                /* after the newest message that the upstream knew */
	uint64_t generation;          /* of the upstream's reader; 0: unknown */
	struct topic_position lagged; /* where it stood when an offer last showed the sender ahead */
	struct topic_restarts restarts;
	/* Subscriptions that were open at resume_ns have had the stream before, and continue at resume_at; 0: none has. */
	uint64_t resume_at, resume_ns;
};

/* receive.c */
struct topic_stream_receive {
	enum { TOPIC_ACCEPTING, TOPIC_STALLED } intake; /* stalled: a message was dropped for lack of room */
	/* The pause before the last frame. Ordered. */
	enum {
		TOPIC_BUSY,
		TOPIC_LONE,  /* no other frame is likely to share its acknowledgement */
		TOPIC_QUIET, /* it was the first, or so long that buffers are not worth keeping */
	} pace;
	uint64_t arrived_ns;        /* of the last frame */
	struct weft_loan *assembly; /* the message at next, of which assembled bytes have come */
	uint32_t assembled;
	uint32_t wanted_bytes;            /* of a buffer that could not be had */
	struct weft__message_log backlog; /* the frames that have come while it waits for that buffer */
	uint64_t seek_after_ns;
	uint64_t paused_at;  /* it accepts nothing from here on until its blocking readers get here; 0: not paused */
	uint64_t refetch_ns; /* the backoff after its whole queue was discarded */
};

/* Ordered. */
enum topic_ack_urgency {
	TOPIC_ACK_ON_NEWS,
	TOPIC_ACK_NOW,
	TOPIC_ACK_SEEK, /* now, and it asks the upstream to continue at next */
};

/* acknowledge.c */
struct topic_stream_ack {
	enum topic_ack_urgency urgency;
	uint32_t frames;           /* received since the last acknowledgement */
	size_t bytes, fresh_bytes; /* fresh: likewise. The others also count what was queued then */
	uint64_t news_ns;          /* since when it has something to acknowledge; 0: it has not */
	struct topic_ack last;
	struct topic_position sought; /* by the last seek */
};

/* scaling.c */
struct topic_stream_scaling {
	uint64_t end, full_ns; /* of the full queue that is being timed; end 0: none */
	uint32_t scale;        /* of a publisher's adaptive window; 0: it has none */
};

/* blocking.c */
struct topic_stream_blocking {
	uint64_t at, since_ns; /* the message that it waits at, and since when; 0: it does not */
	enum { TOPIC_NO_PROBLEM, TOPIC_PROBLEM_RAISED } problem;
};

enum topic_recording_state {
	TOPIC_UNRECORDED,
	TOPIC_RECORDED,         /* it keeps its messages until they have enough copies */
	TOPIC_RECORDERS_ABSENT, /* it has waited too long, and counts its messages as lost until they return */
};

/* recording.c: of a stream that is published here, or by a bridge's old session. */
struct topic_stream_recording {
	enum topic_recording_state state;
	uint64_t matches;            /* a bit for each of the core's recordings */
	uint64_t end;                /* the messages below have enough copies, or count as lost */
	uint64_t since_ns;           /* since when it has waited there for recorders; 0: it has not */
	struct topic_receipts *past; /* of readers that have closed; may be NULL */
};

/* confirmation.c: whether a stream that is published here is known to have no recording. */
struct topic_stream_confirmation {
	enum { TOPIC_CONFIRMED, TOPIC_CONFIRMING, TOPIC_UNCONFIRMED } state;
	uint64_t end;         /* the messages below need no copies of a recording that the session learns of later */
	uint64_t flushed_end; /* of the last flush that a current list has confirmed */
	uint64_t began_ns;    /* of the flush or close */
};

/* memory.c */
struct topic_stream_budget {
	struct weft_list link;
	uint64_t charged_ns; /* when it last got a loan */
};

/* heap.c */
struct topic_stream_heap {
	struct topic_heap *list; /* that link is on, or NULL */
	struct weft_list link;
	size_t bytes;   /* its share of list->bytes */
	uint64_t acked; /* where its slowest reader stood when that was counted */
};

/* linger.c: of a stream that is published here. */
struct topic_stream_linger {
	enum { TOPIC_NOT_LINGERED, TOPIC_LINGERING, TOPIC_OFFERED_LATE } state;
	uint64_t since_ns;
	size_t bytes; /* its share of the limit */
};

/* barrier.c */
struct topic_stream_barrier {
	/* Later barriers merge into rest, so a session that keeps subscribing does not keep extending the first. */
	struct topic_barrier {
		uint64_t version; /* of the upstream's interest; 0: there is no barrier */
		uint64_t sequence;
		uint64_t deadline_ns : 63, is_in_second_half : 1; /* every quiet topic pays for the size */
	} first, rest;
	struct topic_epoch lifted;
	struct weft_list link;
};

/* tree/leaves.c: whether making a slow member a leaf has slowed the stream down. */
struct topic_leaf_trial {
	enum { TOPIC_NO_TRIAL, TOPIC_TRIAL_RUNNING, TOPIC_TRIAL_FAILED } state;
	uint32_t rate;     /* bytes per millisecond: before a running trial, or during a failed one */
	uint64_t peer_id;  /* of that member */
	uint64_t retry_ns; /* until then, a failed trial rules out others unless the stream is below its rate */
};

/* The files in tree/ */
struct topic_stream_fan_out {
	struct topic_trees *trees;                                        /* at the origin; or NULL */
	struct topic_relay *relay;                                        /* at a member; or NULL */
	uint64_t counted_bytes, level_bytes, measured_ns, heavy_until_ns; /* the measurement of its rate */
	uint64_t empty_ns, empty_bytes; /* the time and counted_bytes when level_bytes was last 0 */
	uint64_t heavy_ns_per_byte;     /* the rate at which it became heavy */
	uint64_t jitter_ns;             /* the longest recent delay of an edge */
	uint64_t problem_ns;            /* when a slow member may be reported again */
	struct topic_leaf_trial leaf_trial;
};

struct topic_stream {
	struct topic_queue queue;
	struct topic_trace *traces; /* by sequence number modulo TOPIC_TRACE_SLOTS; NULL until a message has one */
	uint64_t id;
	uint64_t next;          /* the sequence number to append */
	uint64_t live;          /* where new readers start, unless next is higher */
	uint64_t floor;         /* below it, only upstream knows what there was */
	uint64_t end;           /* after the last message; 0 while the publisher is open */
	uint64_t hold;          /* messages from here on may not be dropped; a lower bound */
	uint64_t owed;          /* blocking subscribers may lack this message for good; 0: none */
	uint64_t required_end;  /* the highest message at which a required subscriber has ended; 0: none has */
	uint64_t polled_end;    /* end, if next was there in the last poll; else 0 */
	uint64_t hand_over_end; /* a stopping bridge passes on what lies below */
	uint64_t opened_ns, ended_ns;
	uint64_t reoffer_deadline_ns; /* in TOPIC_STREAM_WITHDRAWN */
	struct weft_list readers;
	unsigned int readers_opened;
	uint32_t required_finished; /* subscribers whose readers have closed at the end */
	struct weft_list link, in_node, in_dirty, in_waiting, in_wills;
	bool was_required;       /* by a subscriber or by upstream, so its acknowledgements have required_end */
	bool is_in_will;         /* the session's saved will covers it */
	uint32_t required_ended; /* counted subscribers whose end the publisher has yet to confirm */
	struct topic_uncounted uncounted; /* the version is for all readers, and the rest for required_finished */
	struct topic_node *node;
	struct weft_hash_node by_id;

	/* The publisher's settings, and the lane between hosts. */
	struct topic_producer producer;
	uint64_t block_limit_ns; /* 0: none */
	uint32_t history;        /* as in weft_publisher_opts */
	uint8_t flags;           /* TOPIC_OFFER_PRIORITY, _LAZY, _CLOSED, _SCALED, _BURSTY and _ADAPTIVE */
	uint8_t lane;

	enum topic_check_state check;
	enum topic_stream_state state;
	struct topic_peer *upstream; /* changes with the state; NULL: published here, or lost */
	enum topic_zone zone;        /* likewise; of the last upstream */
	enum topic_obstacle obstacle;
	enum topic_link_use link_use;
	uint64_t check_deadline_ns;
	struct topic_stream_publish publish;
	struct topic_stream_offer offer;
	struct topic_stream_receive receive;
	struct topic_stream_ack ack;
	struct topic_stream_scaling scaling;
	struct topic_stream_blocking blocking;
	struct topic_stream_recording recording;
	struct topic_stream_confirmation confirmation;
	struct topic_stream_budget budget;
	struct topic_stream_heap heap;
	struct topic_stream_linger linger;
	struct topic_stream_barrier barrier;
	struct topic_stream_fan_out fan_out;
	char topic[];
};

/* After the newest message that is known here. next is lower while the stream is fetched again. */
static inline uint64_t topic_head(const struct topic_stream *stream)
{
	return topic_max(stream->next, stream->live);
}

static inline bool topic_has_priority(const struct topic_stream *stream)
{
	return stream->flags & TOPIC_OFFER_PRIORITY;
}

/* Whether its messages go down trees, as far as this hop knows. */
static inline bool topic_uses_trees(const struct topic_stream *stream)
{
	bool is_used = stream->fan_out.trees || stream->fan_out.relay;

	if (stream->zone == TOPIC_ZONE_NONE)
		WEFT_LIST_FOR_EACH(at, &stream->readers)
			is_used |= WEFT_CONTAINER_OF(at, struct topic_reader, link)->tree.is_used;
	return is_used;
}

static inline bool topic_has_lingered(const struct topic_stream *stream)
{
	return stream->linger.state != TOPIC_NOT_LINGERED;
}

static inline bool topic_awaits_check(const struct topic_stream *stream)
{
	return stream->check == TOPIC_CHECK_DUE || stream->check == TOPIC_CHECK_SENT;
}

static inline bool topic_is_confirming(const struct topic_stream *stream)
{
	return stream->confirmation.state == TOPIC_CONFIRMING;
}

/* Whether it has messages that an unknown recording may lack. */
static inline bool topic_is_unconfirmed(const struct topic_stream *stream)
{
	return stream->confirmation.state == TOPIC_UNCONFIRMED && !stream->recording.matches;
}

/* Whether it has messages that weftd may have denied. */
static inline bool topic_is_unchecked(const struct topic_stream *stream)
{
	return stream->check == TOPIC_CHECK_UNANSWERED && stream->next > 1;
}

static inline bool topic_is_denied(const struct topic_stream *stream)
{
	return stream->obstacle == TOPIC_DENIED_BY_RULES;
}

/* Whether nothing more will be appended, unless contact with the publisher returns. */
static inline bool topic_is_orphan(const struct topic_stream *stream)
{
	return stream->state >= TOPIC_STREAM_ORPHANED;
}

static inline bool topic_is_fed_by(const struct topic_stream *stream, const struct topic_peer *peer)
{
	return stream->upstream == peer && stream->state == TOPIC_STREAM_RECEIVING;
}

static inline bool topic_is_stalled(const struct topic_stream *stream)
{
	return stream->receive.intake == TOPIC_STALLED;
}

static inline struct topic_position topic_position_of(const struct topic_stream *stream)
{
	return (struct topic_position){stream->next, stream->receive.assembled};
}

static inline bool topic_is_at(const struct topic_stream *stream, struct topic_position position)
{
	return stream->next == position.sequence && stream->receive.assembled == position.offset;
}

static inline void topic_request_ack(struct topic_stream *stream, enum topic_ack_urgency urgency)
{
	if (urgency > stream->ack.urgency)
		stream->ack.urgency = urgency;
}

/* A new upstream knows nothing of earlier acknowledgements. */
static inline void topic_restart_acks(struct topic_stream *stream)
{
	stream->ack.urgency = TOPIC_ACK_SEEK;
	stream->ack.last.acked = 0;
}

static inline void topic_count_frame(struct topic_stream *stream, size_t len_bytes)
{
	stream->ack.frames++;
	stream->ack.bytes += len_bytes;
	stream->ack.fresh_bytes += len_bytes;
}

static inline void topic_note_link(struct topic_stream *stream, enum topic_link_use use)
{
	if (use > stream->link_use)
		stream->link_use = use;
}

#endif
