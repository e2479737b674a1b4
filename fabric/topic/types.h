/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The frames and the state of the topic protocol, which protocol.h describes.
 */
#ifndef WEFT_TOPIC_TYPES_H
#define WEFT_TOPIC_TYPES_H

#include "overlay/codec.h"
#include "overlay/message_log.h"
#include "topic/index.h"
#include "topic/queue.h"
#include "trace/trace.h"

#include <weft/access.h>
#include <weft/log.h>
#include <weft/overlay.h>
#include <weft/random.h>
#include <weft_internal/hash_table.h>
#include <weft_internal/metrics_table.h>

#define TOPIC_FRAME_MAX_BYTES WEFT_OVERLAY_MESSAGE_MAX
#define TOPIC_HEADER_BYTES 16u
#define TOPIC_MESSAGE_MAX_BYTES ((size_t)1 << 30)
#define TOPIC_STREAMS_MAX 16384u
#define TOPIC_BRIDGE_STREAMS_MAX 131072u
#define TOPIC_MANY_STREAMS 1024u /* from here on, saving work and memory counts more than one stream's latency */
#define TOPIC_TRACE_SLOTS ((size_t)2 * TOPIC_QUEUE_MESSAGES) /* for the queue, and for messages on their way */
#define TOPIC_TYPE_SHIFT 56
#define TOPIC_SEQUENCE_MAX (UINT64_C(1) << 55)
/* Marks a lent fragment's word, which has the low bits of its sequence number and then its offset. */
#define TOPIC_SLICE_WORD TOPIC_SEQUENCE_MAX
#define TOPIC_SLICE_OFFSET_BITS 30
#define TOPIC_OFFER_PRIORITY 1u /* in the flags that may end an offer */
#define TOPIC_OFFER_BLOCKS 2u   /* the sender lends blocks, and knows data workers */
#define TOPIC_OFFER_LAZY 4u     /* the publisher asks when it waits for an acknowledgement */
#define TOPIC_ACK_BLOCKS 1u     /* in the flags that may end an acknowledgement */
#define TOPIC_ACK_INCOMPLETE 2u
#define TOPIC_ACK_UNREACHED 4u /* a host with subscribers has not heard of the stream */
#define TOPIC_DATA_WORKERS_MAX 32u
#define TOPIC_DATA_WORKER_NAME "data%u"
#define TOPIC_STATUS_QUERY 1u /* in the flags of a status: reply with yours */
#define TOPIC_STATUS_COMPLETE 2u
#define TOPIC_STATUS_LOST_BRIDGE 4u
#define TOPIC_STATUS_STARTING 8u
#define TOPIC_AWAITED_UNKNOWN UINT32_MAX
#define TOPIC_INTEREST_MAX_BYTES (TOPIC_FRAME_MAX_BYTES - TOPIC_HEADER_BYTES - 1)

#define TOPIC_HEARTBEAT_NS UINT64_C(200000000)
#define TOPIC_ACK_DELAY_NS UINT64_C(5000000)
#define TOPIC_LAZY_DELAY_NS (TOPIC_HEARTBEAT_NS / 4)
#define TOPIC_FIRST_ANSWER_NS UINT64_C(3000000000) /* that an ended stream waits for, if the reader does not block */
#define TOPIC_GRACE_NS UINT64_C(5000000000)
#define TOPIC_PEER_WINDOW_BYTES ((size_t)64 << 20) /* of our pool that a stopped session can pin */
#define TOPIC_HOSTS_LENT_MAX 512u                  /* blocks: half of what a session can lend to a bridge */
#define TOPIC_BURST_MESSAGES 16u                   /* sent one by one between polls */
#define TOPIC_LOSSY_WINDOW_FRAMES 64u
#define TOPIC_WINDOW_BYTES (64u << 10) /* a host that keeps only the newest messages has two windows in flight */

/* A frame starts with the stream's id, a sequence number of 56 bits and its type. See docs/internals/topics.md. */
enum topic_frame_type {
	TOPIC_BATCH = 1,
	TOPIC_FRAGMENT,
	TOPIC_GAP,
	TOPIC_OFFER,
	TOPIC_ACK,
	TOPIC_CLOSE,
	TOPIC_INTEREST,
	TOPIC_DENIED,
	TOPIC_TRACE,
	TOPIC_STATUS,
	TOPIC_CHANGES,
};

struct topic_header {
	uint64_t id, sequence;
	unsigned int type;
};

/* Peers of one zone reach each other directly, unless their users keep them apart. Only a bridge has several. */
enum topic_zone {
	TOPIC_ZONE_LOCAL,
	TOPIC_ZONE_DEFAULT, /* of a bridge: the programs that name no member */
	TOPIC_ZONE_HOSTS,
	TOPIC_ZONE_NONE, /* of a stream that is published here */
};

struct topic_peer;

/* How the frames of one stream reach a peer. */
struct topic_route {
	struct topic_peer *peer;
	uint8_t data_worker; /* the peer's that has the stream, counted from 1; 0: none, or unknown */
	uint8_t lane;        /* 0 for acknowledgements */
	bool has_priority;
};

typedef int topic_send_fn(const struct topic_route *route, const void *frame, size_t len_bytes);

/* The sends return 0 or an error; after an error they are tried again at weft__topic_writable, or after a heartbeat. */
struct topic_transport {
	topic_send_fn *send;
	/* Needs no link, and works while the peer is stopped. Not in order with the other sends. */
	int (*send_control)(struct topic_peer *peer, const void *frame, size_t len_bytes);
	/* Shares the loan; word is topic_block_word. NULL, or -WEFT_ENOTSUP: the block has to go as frames. */
	int (*send_loan)(const struct topic_route *route, uint64_t id, uint64_t word, struct weft_loan *loan);
	/* To every peer of TOPIC_ZONE_HOSTS; NULL in other zones. */
	topic_send_fn *broadcast;
};

/* Ordered. The values are those of TOPIC_CHANGES. */
enum topic_demand {
	TOPIC_DEMAND_NONE,
	TOPIC_DEMAND_DROPPING,
	TOPIC_DEMAND_BLOCKING,
	TOPIC_DEMAND_REQUIRED, /* it blocks, and publishers fail if it ends with messages unacknowledged */
};

/* A peer or a subscription wants a pattern. */
struct topic_interest {
	struct weft_list in_node, in_peer;
	struct topic_node *node;
	struct topic_peer *peer; /* or NULL */
	struct topic_subscription *subscription;
	enum topic_demand demand;               /* in force */
	enum topic_demand announced, inherited; /* by the peer, and by its predecessors */
	uint64_t version;                       /* of the peer's last list that had it */
};

/* The peers that are told the same list of patterns. */
struct topic_group {
	struct weft_list link;
	enum topic_zone zone;
	uint32_t uid, *allowed_uids; /* on a bridge, of its sessions */
	unsigned int allowed_count;
	unsigned int peers;
	uint64_t version; /* 1: the list has always been empty */
	size_t list_bytes;
	unsigned int patterns[TOPIC_DEMAND_REQUIRED + 1]; /* by demand */
	enum topic_demand wildcard;                       /* of the ">" that replaces a list that is too long */
	struct weft__encoder changes;                     /* since the previous version; failed: send the whole list */
	uint8_t change_bytes[8192];
};

/* Part of the transport's own struct, which zeroes it and sets the first two fields. */
struct topic_peer {
	const struct topic_transport *transport;
	enum topic_zone zone;
	const char *member; /* the name of another host; NULL for a session */
	uint32_t uid, pid;  /* of a session */
	/* Read by weft__topic_peer_add: the users that a session meets, 4 bytes each. None: unknown */
	struct weft__decoder allowed_uids;
	bool is_bridge;       /* a weftd, whose end does not end the subscribers behind it */
	bool is_restricted;   /* a bridge's session whose user may not read all that its pools hold */
	bool is_undiscovered; /* it was there before us and has not told its interest yet, so it is owed everything */
	bool has_lost_frames; /* so offers are repeated, as they are to other hosts */
	struct weft_list link;

	struct weft_list interests;
	size_t pattern_bytes;  /* as a list, without inherited ones */
	uint64_t version;      /* of its interest; 0: none yet */
	uint64_t hosts_digest; /* from its last reply; see weft__topic_hosts_digest */
	bool has_status;       /* it has sent one, so it is newer than version 0.1 */
	bool is_complete;      /* its interest of status_version lacks no subscriber */
	bool has_lost_bridge;
	bool is_starting;             /* a bridge that may not know all subscriptions of other hosts yet */
	uint64_t startup_deadline_ns; /* until when publishers should wait for that */
	uint64_t status_version;
	uint64_t digest, recovered_digest; /* weft__topic_interested_hosts of a bridge: now, and before its restart */

	struct topic_group *group;
	uint64_t sent_version, sent_digest;
	unsigned int sent_flags;
	bool is_query_due; /* ask for its interest */
	bool is_reply_due; /* it has asked for ours */
	bool is_status_due, is_status_sent;
	bool is_probe_due; /* ask for its status */

	bool is_away, is_recovering, is_timed_out; /* see peer.c */
	bool is_silent;                            /* it is away, but still connected */
	unsigned int missed_heartbeats;            /* since its last frame */
	uint64_t grace_ns, deadline_ns, heartbeat_ns;
	size_t unacked_bytes; /* of all its readers */
	uint32_t lent_blocks; /* likewise, of a host */
};

struct topic_subscription {
	struct weft_list link;
	struct weft_list in_ready; /* the core's list */
	struct weft_list readers;
	struct weft_list ready; /* those that may have something */
	struct topic_interest interest;
	uint64_t opened_ns;
	uint64_t *lag;      /* a gauge of the messages that wait; may be NULL */
	unsigned int depth; /* 0: it blocks */
	unsigned int history;
	bool has_manual_ack, is_in_place, is_required;
	bool was_denied, is_denial_due; /* by the bridge; the application hears of it once */
	/* What was taken last. */
	struct weft_topic_message message;
	struct weft_trace_context trace;
	struct topic_storage storage; /* of its data, because the queue moves on while the application reads it */
	uint64_t topic_of;            /* the stream whose name is in topic */
	char pattern[WEFT_TOPIC_NAME_MAX + 1], topic[WEFT_TOPIC_NAME_MAX + 1];
	_Alignas(16) uint8_t small[TOPIC_SMALL_MAX_BYTES]; /* its data, unless is_in_place */
};

/* The process of the slowest blocking subscriber. */
struct topic_blocker {
	uint32_t pid;                 /* 0: unknown */
	char host[WEFT_NAME_MAX + 1]; /* "": this one */
};

struct topic_reader {
	struct weft_list link;
	struct topic_stream *stream;
	uint64_t start;  /* the first message that it is owed; earlier ones are history */
	uint64_t cursor; /* the next to send or take */
	uint64_t acked;  /* it needs nothing below. The stream's end counts as one more message */
	struct topic_bookmark bookmark;
	bool is_blocking, is_required;
	bool is_overrun; /* it would block, but has exceeded the publisher's limit */
	bool is_waited_for;
	uint64_t waited_at, waited_ns; /* acked, and since when messages have waited there */
	uint64_t catch_up_at;          /* where it blocks again; 0: it has not moved yet */

	struct topic_subscription *subscription; /* or NULL, for a peer */
	struct weft_list in_subscription, in_ready;
	uint64_t lag; /* its share of the subscription's */
	bool is_loss_reported;

	struct topic_peer *peer;
	uint64_t base; /* a seek below it asks for history, not for a retransmission. UINT64_MAX: it has not answered */
	struct weft_loan *partial; /* the message at cursor, while offset bytes of it are sent */
	uint32_t offset;
	uint32_t subscribers;
	uint32_t unacked_frames; /* the window of a reader that does not block */
	size_t unacked_bytes;
	uint32_t lent_blocks, marked_blocks; /* not known to have arrived; and those of them that lie below mark */
	uint64_t mark;
	uint64_t heartbeat_ns, heard_ns, offered_ns;
	unsigned int depth;        /* it keeps only so many of the newest messages; 0: all */
	uint64_t received, window; /* the first message that has not arrived, and the first of the current window */
	size_t window_bytes;
	bool is_congested; /* its link has held it back since it last caught up */
	bool is_offer_due, is_closing;
	bool has_answered, accepts_blocks;
	uint8_t data_worker; /* as in topic_route */
	bool was_blocking;   /* and has not caught up since: its next acknowledgements tell why it stopped */
	uint32_t awaited;    /* subscribers that a recovering peer has to find again; 0: its acknowledgements count */
	uint64_t owed;       /* its blocking subscribers were given up at this message; 0: not so, or repaired */
	struct topic_blocker blocker; /* behind a bridge or a host */
	uint64_t owed_end;            /* the head when it began to block again; 0: it has not */
	uint64_t owed_downstream;     /* the peer's weft__topic_stream_owed */
};

struct topic_position {
	uint64_t sequence;
	uint32_t offset;
};

struct topic_ack {
	uint64_t acked, owed;
	uint32_t subscribers, depth;
	uint64_t blocker_hash; /* every stream keeps its last acknowledgement, and the name is long */
};

struct topic_offer {
	uint64_t sent, end, age_ns, block_limit_ns, flush_end;
	uint8_t flags, data_worker;
	char topic[WEFT_TOPIC_NAME_MAX + 1];
};

struct topic_trace {
	uint64_t sequence;
	struct weft_trace_context context;
};

/* Received streams that have messages on the heap, the one whose readers have stood still longest first. */
struct topic_heap {
	struct weft_list streams;
	size_t bytes;
};

struct topic_stream {
	struct topic_queue queue;
	struct topic_trace *traces; /* by sequence number modulo TOPIC_TRACE_SLOTS; NULL until a message has one */
	uint64_t id;
	uint64_t next;  /* the sequence number to append */
	uint64_t live;  /* where new readers start, unless next is higher */
	uint64_t floor; /* below it, only upstream knows what there was */
	uint64_t end;   /* after the last message; 0 while the publisher is open */
	uint64_t hold;  /* messages from here on may not be dropped; a lower bound */
	uint64_t opened_ns, ended_ns;
	struct weft_publisher *publisher;        /* for the session's use; may be NULL */
	struct weft__publisher_metrics *metrics; /* may be NULL */
	uint64_t blocked_at, blocked_ns;         /* the message that it waits at, and since when; 0: it does not */
	bool has_problem;
	uint64_t block_limit_ns; /* 0: none */
	uint32_t history;        /* as in weft_publisher_opts */
	uint64_t hand_over_end;  /* a stopping bridge passes on what lies below */
	struct weft_list readers;
	struct weft_list link, in_node, in_dirty, in_waiting, in_idle, in_budget;
	uint64_t charged_ns; /* when it last got a loan */
	struct topic_node *node;
	struct topic_idle *idle; /* the list that in_idle is on, or NULL */
	struct weft_hash_node by_id;
	enum topic_zone zone;
	bool has_publisher, has_priority, had_reader;
	bool has_all; /* next was at the end in the last poll */
	bool was_refused,
		has_filled; /* in this poll: a link took nothing from it; a link took its data until it was full */
	bool is_reported;   /* closing the publisher has failed, so closing the session need not */
	bool is_denied;     /* by a bridge's rules */
	bool is_unreached;  /* subscribers behind a bridge may miss it without being told */
	bool is_lazy;       /* TOPIC_OFFER_LAZY */
	bool is_batching;   /* this burst waits for the next poll */
	uint8_t lane;
	unsigned int burst;      /* messages published since the last poll */
	uint64_t batch_until_ns; /* a burst that begins before this is batched from its first message */
	uint64_t flush_end;      /* the publisher waits until the messages below are acknowledged */
	uint64_t owed;           /* blocking subscribers may lack this message for good; 0: none */
	uint64_t reported_owed;  /* by the last flush */

	struct topic_peer *upstream; /* NULL: published here, or lost */
	uint8_t upstream_worker;     /* as in topic_route */
	struct weft_loan *assembly;  /* the message at next, of which assembled bytes have come */
	uint32_t assembled;
	uint32_t wanted_bytes;            /* of a buffer that could not be had */
	struct weft__message_log backlog; /* the frames that have come while it waits for that buffer */
	struct topic_position sought;     /* by the last seek */
	struct topic_position lagged;     /* where it stood when an offer last showed the sender ahead */
	uint32_t unacked_frames;
	size_t unacked_bytes, fresh_bytes; /* fresh: since the last acknowledgement */
	struct topic_ack last_ack;
	uint64_t arrived_ns; /* of the last frame */
	bool is_lone;        /* that came after a pause, so no other is likely to share its acknowledgement */
	bool is_quiet;       /* it was the first, or came after so long that buffers are not worth keeping */
	uint64_t news_ns;    /* since when it has something to acknowledge; WEFT_NEVER: it has not */
	uint64_t seek_after_ns;
	bool is_ack_due;
	bool is_unconfirmed;          /* its upstream has restarted, and has not offered it again */
	bool is_seek_due, is_stalled; /* stalled: a message was dropped for lack of room */

	struct topic_heap *heap; /* the list that in_heap is on, or NULL */
	struct weft_list in_heap;
	size_t heap_bytes;   /* its share of heap->bytes */
	uint64_t heap_acked; /* where its slowest reader stood when that was counted */
	uint64_t paused_at;  /* it accepts nothing from here on until its blocking readers get here; 0: not paused */
	uint64_t refetch_ns; /* the backoff after its whole queue was discarded */
	char topic[];
};

struct topic_core {
	struct weft_worker *worker; /* for its loans, and the time of a burst */
	uint64_t now_ns;            /* the caller sets it before each call */
	uint64_t deadline_ns;       /* when to poll, though nothing is dirty */
	uint64_t peers_deadline_ns;
	uint64_t grace_ns;
	uint8_t data_worker; /* that it runs on, as in topic_route. Not 0: it is a shard, and announces nothing */
	bool is_incomplete;  /* a session that was there first has not told its interest */
	bool is_discovering; /* not all peers are known, so publishers drop nothing */
	bool is_bridge, is_interest_stale, is_interest_due, is_interest_blocked;
	struct weft_list peers, groups, subscriptions, streams;
	struct topic_index index;
	struct topic_budget published, received;
	struct topic_heap whole, shrunk; /* see heap.c */
	size_t heap_limit_bytes;
	struct weft_list starved;        /* waiting streams that go first, since a full link took nothing from them */
	struct weft_list dirty, waiting; /* streams to poll now, and at the deadline */
	/* Streams without an upstream: finished ones, to recognise duplicates, and those that a subscriber may resume. */
	struct topic_idle {
		struct weft_list streams;
		unsigned int count;
	} finished, lost;
	struct weft_list ready; /* subscriptions */
	struct weft_hash_table by_id;
	struct topic_stream *last; /* that received a frame */
	unsigned int host_count;
	uint32_t lent_blocks; /* of all hosts */
	bool has_undelivered; /* a stream that was published here has finished with messages owed */
	bool has_denied;      /* or while is_denied */
	bool has_lost_bridge;
	bool is_starting; /* these two as in topic_peer */
	uint64_t startup_deadline_ns;
	bool is_refusing; /* the last offer of a new stream was refused, and that is logged */
	struct weft_random random;
	/* While is_discovering: whether one of the unknown peers may want the stream. */
	bool (*is_awaited)(const struct topic_core *core, const struct topic_stream *stream);
	/* Before a stream that was published here is freed. May be NULL. */
	void (*on_finished)(struct topic_core *core, struct topic_stream *stream);
	/* After a stream is opened, and before it is freed. May be NULL. */
	void (*on_stream)(struct topic_core *core, struct topic_stream *stream, bool is_open);
	weft_authorize_fn *authorize; /* of a bridge; may be NULL */
	void *authorize_user;
	uint64_t malformed;
	uint8_t frame[TOPIC_FRAME_MAX_BYTES];
};

#endif
