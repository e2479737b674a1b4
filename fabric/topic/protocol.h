/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The topic protocol, as a state machine without I/O or a clock. Publishers, subscribers and bridges all run it.
 *
 * A stream is the messages of one publisher. Each process on its route has a queue for it, filled by the application or by one
 * upstream peer, and a reader (a position in the queue) for each interested peer or subscription. Every hop is go-back-N with
 * idempotent frames, so it may lose, repeat or reorder them. A hop acknowledges what its blocking readers have acknowledged,
 * which makes back-pressure end to end and keeps unconsumed messages at the publisher. Only the publisher keeps a history.
 */
#ifndef WEFT_TOPIC_PROTOCOL_H
#define WEFT_TOPIC_PROTOCOL_H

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

#define TOPIC_FRAME_MAX_BYTES WEFT_OVERLAY_MESSAGE_MAX
#define TOPIC_HEADER_BYTES 16u
#define TOPIC_MESSAGE_MAX_BYTES ((size_t)1 << 30)
#define TOPIC_STREAMS_MAX 16384u
#define TOPIC_TRACE_SLOTS ((size_t)2 * TOPIC_QUEUE_ENTRIES) /* for the queue, and for messages on their way */
#define TOPIC_TYPE_SHIFT 56
#define TOPIC_SEQUENCE_MAX (UINT64_C(1) << 55)
#define TOPIC_OFFER_PRIORITY 1u /* in the flags that may end an offer */
#define TOPIC_STATUS_QUERY 1u   /* in the flags of a status: reply with yours */
#define TOPIC_INTEREST_MAX_BYTES (TOPIC_FRAME_MAX_BYTES - TOPIC_HEADER_BYTES - 1)

#define TOPIC_HEARTBEAT_NS UINT64_C(200000000)
#define TOPIC_ACK_DELAY_NS UINT64_C(5000000)
#define TOPIC_LOSSY_WINDOW_FRAMES 64u

/* A frame starts with the stream's id, a sequence number of 56 bits and its type. docs/guide/topics.md has the layouts. */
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

/* Peers of one zone reach each other directly, unless their users keep them apart. Only a bridge has several. */
enum topic_zone {
	TOPIC_ZONE_LOCAL,
	TOPIC_ZONE_DEFAULT, /* of a bridge: the programs that name no member */
	TOPIC_ZONE_HOSTS,
	TOPIC_ZONE_NONE, /* of a stream that is published here */
};

struct topic_peer;

typedef int topic_send_fn(struct topic_peer *peer, const void *frame, size_t len_bytes);

/* The sends return 0 or an error; after an error they are tried again at weft__topic_writable, or after a heartbeat. */
struct topic_transport {
	int (*send)(struct topic_peer *peer, const void *frame, size_t len_bytes);
	/* Needs no link, and works while the peer is stopped. Not in order with the other sends. */
	int (*send_control)(struct topic_peer *peer, const void *frame, size_t len_bytes);
	/* Borrows the loan. NULL: large messages go as fragments. */
	int (*send_loan)(struct topic_peer *peer, uint64_t id, uint64_t sequence, struct weft_loan *loan);
	/* To every peer of TOPIC_ZONE_HOSTS; NULL in other zones. */
	int (*broadcast)(struct topic_peer *any, const void *frame, size_t len_bytes);
	/* Overtakes the frames of send. May be NULL. */
	topic_send_fn *send_priority;
};

/* Ordered. The values are those of TOPIC_CHANGES. */
enum topic_demand {
	TOPIC_DEMAND_NONE,
	TOPIC_DEMAND_DROPPING,
	TOPIC_DEMAND_BLOCKING,
};

/* A peer or a subscription wants a pattern. */
struct topic_interest {
	struct weft_list in_node, in_peer;
	struct topic_node *node;
	struct topic_peer *peer; /* or NULL */
	struct topic_subscription *subscription;
	enum topic_demand demand;
	uint64_t version; /* of the peer's last list that had it */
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
	unsigned int blocking;        /* patterns */
	enum topic_demand wildcard;   /* of the ">" that replaces a list that is too long */
	struct weft__encoder changes; /* since the previous version; failed: send the whole list */
	uint8_t change_bytes[8192];
};

/* Part of the transport's own struct, which zeroes it and sets the first two fields. */
struct topic_peer {
	const struct topic_transport *transport;
	enum topic_zone zone;
	struct weft_list link;
	struct topic_group *group;
	/* Read by weft__topic_peer_add: the users that a session meets, 4 bytes each. None: unknown */
	struct weft__decoder allowed_uids;
	struct weft_list interests;
	unsigned int pattern_count;
	uint64_t version;      /* of its interest; 0: none yet */
	uint64_t sent_version; /* of ours */
	const char *member;    /* the name of another host; NULL for a session */
	uint32_t uid;          /* of a session */
	bool is_bridge;        /* a weftd, whose end does not end the subscribers behind it */
	bool is_undiscovered;  /* it was there before us and has not told its interest yet, so it is owed everything */
	bool is_query_due;     /* ask for its interest */
	bool is_reply_due;     /* it has asked for ours */
	bool has_status;       /* it has sent one, so it is newer than version 0.1 */
	bool is_status_due;
	uint64_t hosts_digest; /* from its last reply; see weft__topic_hosts_digest */
	bool has_lost_frames;  /* so offers are repeated, as they are to other hosts */
};

struct topic_subscription {
	struct weft_list link;
	struct weft_list in_ready; /* the core's list */
	struct weft_list readers;
	struct weft_list ready; /* those that may have something */
	struct topic_interest interest;
	uint64_t opened_ns;
	unsigned int depth; /* 0: it blocks */
	unsigned int history;
	bool was_denied, is_denial_due; /* by the bridge; the application hears of it once */
	/* What was taken last. It is a copy, because the queue moves on while the application reads it. */
	struct weft_topic_message message;
	struct weft_trace_context trace;
	struct weft_loan *loan;
	uint64_t topic_of; /* the stream whose name is in topic */
	char pattern[WEFT_TOPIC_NAME_MAX + 1], topic[WEFT_TOPIC_NAME_MAX + 1];
	_Alignas(16) uint8_t small[TOPIC_SMALL_MAX_BYTES];
};

struct topic_reader {
	struct weft_list link;
	struct topic_stream *stream;
	uint64_t start;  /* the first message that it is owed; earlier ones are history */
	uint64_t cursor; /* the next to send or take */
	uint64_t acked;  /* it needs nothing below. The stream's end counts as one more message */
	bool is_blocking;

	struct topic_subscription *subscription; /* or NULL, for a peer */
	struct weft_list in_subscription, in_ready;
	bool is_loss_reported;

	struct topic_peer *peer;
	uint64_t base; /* a seek below it asks for history, not for a retransmission. UINT64_MAX: it has not answered */
	struct weft_loan *partial; /* the message at cursor, while offset bytes of it are sent */
	uint32_t offset;
	uint32_t subscribers;
	uint32_t unacked_frames; /* the window of a reader that does not block */
	size_t unacked_bytes;
	uint64_t heartbeat_ns, heard_ns;
	bool is_offer_due, is_closing;
};

struct topic_position {
	uint64_t sequence;
	uint32_t offset;
};

struct topic_trace {
	uint64_t sequence;
	struct weft_trace_context context;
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
	uint64_t hand_over_end; /* a stopping bridge passes on what lies below */
	struct weft_list readers;
	struct weft_list link, in_node, in_dirty, in_waiting, in_idle;
	struct topic_node *node;
	struct topic_idle *idle; /* the list that in_idle is on, or NULL */
	struct weft_hash_node by_id;
	enum topic_zone zone;
	bool has_publisher, has_priority;
	bool is_denied;     /* by a bridge's rules */
	unsigned int burst; /* messages published since the last poll */
	/* Of a stream that is published here: a bridge has gone, and its blocking subscribers may lack messages from here on. */
	uint64_t owed;             /* 0: no */
	uint32_t owed_subscribers; /* how many the next bridge must find again */

	struct topic_peer *upstream; /* NULL: published here, or lost */
	struct weft_loan *assembly;  /* the message at next, of which assembled bytes have come */
	uint32_t assembled;
	uint32_t wanted_bytes;            /* of a buffer that could not be had */
	struct weft__message_log backlog; /* the frames that have come while it waits for that buffer */
	struct topic_position sought;     /* by the last seek */
	struct topic_position lagged;     /* where it stood when an offer last showed the sender ahead */
	uint32_t unacked_frames, acked_subscribers;
	size_t unacked_bytes;
	uint64_t acked, ack_ns, seek_after_ns;
	bool is_seek_due, is_stalled; /* stalled: a message was dropped for lack of room */
	char topic[];
};

struct topic_core {
	struct weft_worker *worker; /* for its loans only */
	uint64_t now_ns;            /* the caller sets it before each call */
	uint64_t deadline_ns;       /* when to poll, though nothing is dirty */
	bool is_discovering;        /* not all peers are known, so publishers drop nothing */
	bool is_bridge, is_interest_stale, is_interest_due, is_interest_blocked;
	struct weft_list peers, groups, subscriptions, streams;
	struct topic_index index;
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
	bool has_undelivered; /* a stream that was published here has finished while topic_is_undelivered */
	bool has_denied;      /* or while is_denied */
	bool is_refusing;     /* the last offer of a new stream was refused, and that is logged */
	struct weft_random random;
	/* Before a stream that was published here is freed. May be NULL. */
	void (*on_finished)(struct topic_core *core, struct topic_stream *stream);
	weft_authorize_fn *authorize; /* of a bridge; may be NULL */
	void *authorize_user;
	uint64_t malformed;
	uint8_t frame[TOPIC_FRAME_MAX_BYTES];
};

/* ---- names.c ---- */

bool weft__topic_is_valid(const char *name, bool is_pattern);
/* -WEFT_EINVAL, with the last error. */
int weft__topic_check(const char *name, bool is_pattern);
bool weft__topic_matches(const char *pattern, const char *topic);

/* ---- access.c ---- */

bool weft__topic_may_read(const struct topic_core *core, const struct topic_peer *peer, const char *topic);
/* Both tell the peer if it is denied: a pattern is, if it can match no topic that the peer may read. */
bool weft__topic_check_publisher(struct topic_core *core, struct topic_peer *peer, uint64_t id, const char *topic);
void weft__topic_check_pattern(struct topic_core *core, struct topic_peer *peer, const char *pattern);
bool weft__topic_denial_receive(struct topic_core *core, struct topic_peer *peer, uint64_t id,
				const struct weft__decoder *in);
/* Also applies it to the streams that there are. */
void weft__topic_set_authorizer(struct topic_core *core, weft_authorize_fn *authorize, void *user);

/* ---- interest.c ---- */

struct topic_interest *weft__topic_interest_find(const struct topic_node *pattern, const struct topic_peer *peer);
void weft__topic_interest_link(struct topic_core *core, struct topic_interest *interest, struct topic_node *pattern);
void weft__topic_interest_unlink(struct topic_core *core, struct topic_interest *interest);
void weft__topic_interests_clear(struct topic_core *core, struct topic_peer *peer);
bool weft__topic_interest_receive(struct topic_core *core, struct topic_peer *peer, uint64_t version,
				  struct weft__decoder *in);
bool weft__topic_changes_receive(struct topic_core *core, struct topic_peer *peer, uint64_t version,
				 struct weft__decoder *in);

/* ---- announce.c ---- */

/* Sets its demand, which peers hear of in the next poll. */
void weft__topic_interest_set(struct topic_core *core, struct topic_interest *interest, enum topic_demand demand);
/* NULL without memory. */
struct topic_group *weft__topic_group_join(struct topic_core *core, const struct topic_peer *peer);
void weft__topic_group_leave(struct topic_group *group);
/* Whether messages between their peers pass through here. */
bool weft__topic_forwards(const struct topic_group *a, const struct topic_group *b);
/* Sends whole lists under a new version. */
void weft__topic_announce_again(struct topic_core *core);
/* A hash of the names of the other hosts that have an interest, apart from that one. Never 0. */
uint64_t weft__topic_hosts_digest(const struct topic_core *core, const struct topic_peer *except);
void weft__topic_interest_poll(struct topic_core *core);

/* ---- match.c ---- */

/* Both open and update readers: for all who want the stream, and on all streams that the pattern matches. */
void weft__topic_stream_match(struct topic_core *core, struct topic_stream *stream);
void weft__topic_interest_match(struct topic_core *core, const struct topic_interest *interest);

/* ---- peer.c ---- */

/* False without memory. */
bool weft__topic_peer_add(struct topic_core *core, struct topic_peer *peer);
void weft__topic_peer_remove(struct topic_core *core, struct topic_peer *peer);
bool weft__topic_status_receive(struct topic_core *core, struct topic_peer *peer, struct weft__decoder *in);
/* Frames to or from it were lost: exchange all state again. */
void weft__topic_peer_resync(struct topic_core *core, struct topic_peer *peer);

/* ---- stream.c ---- */

void weft__topic_core_init(struct topic_core *core, struct weft_worker *worker, uint64_t seed);
/* Peers and subscriptions must have been removed. */
void weft__topic_core_fini(struct topic_core *core);
/* Sends what is due and fills core->ready. Returns how much it did. */
unsigned int weft__topic_poll(struct topic_core *core);
void weft__topic_writable(struct topic_core *core);
void weft__topic_set_discovering(struct topic_core *core, bool is_discovering);

struct topic_stream *weft__topic_stream_find(struct topic_core *core, uint64_t id);
/* -WEFT_ENOSPC, -WEFT_ENOMEM. */
int weft__topic_stream_open(struct topic_core *core, uint64_t id, const char *topic, struct topic_stream **out);
/* Its upstream is gone. */
void weft__topic_stream_detach(struct topic_core *core, struct topic_stream *stream);
/* Drops what no blocking reader needs until the queue has room. False: it stays full. */
bool weft__topic_stream_make_room(struct topic_core *core, struct topic_stream *stream);
/* The lowest acknowledgement of its readers, or of the blocking ones; UINT64_MAX if there are none. */
uint64_t weft__topic_stream_acked(const struct topic_stream *stream, bool blocking_only);
unsigned int weft__topic_stream_subscribers(const struct topic_stream *stream);
/* As weft_loan_get, but gives up history when that holds too many. */
int weft__topic_loan_get(struct topic_core *core, size_t len_bytes, struct weft_loan **out);

struct topic_reader *weft__topic_reader_open(struct topic_stream *stream);
struct topic_reader *weft__topic_reader_find(const struct topic_stream *stream, const struct topic_peer *peer);
void weft__topic_reader_close(struct topic_reader *reader);
/* Sets next, and drops the message that is being assembled. */
void weft__topic_stream_seek(struct topic_stream *stream, uint64_t next);
/* Fetches the stream again from sequence, if the queue starts later and there is an upstream. */
void weft__topic_stream_rewind(struct topic_stream *stream, uint64_t sequence);

/* ---- transmit.c ---- */

int weft__topic_publisher_open(struct topic_core *core, const char *topic, struct topic_stream **out);
/* Appends data, or a loan that it takes, to a queue with room. */
void weft__topic_publish(struct topic_core *core, struct topic_stream *stream, const void *data, size_t len_bytes,
			 struct weft_loan *loan);
/* No message has a number from end on. A publisher's stream stays until has_publisher is cleared and its readers are done. */
void weft__topic_stream_end(struct topic_core *core, struct topic_stream *stream, uint64_t end);
/* Leaves the end and the newest messages of a stream with a peer that has never answered. */
void weft__topic_leave_tail(struct topic_core *core, struct topic_stream *stream, struct topic_peer *peer);
void weft__topic_transmit(struct topic_core *core, struct topic_stream *stream);
bool weft__topic_ack_receive(struct topic_core *core, struct topic_peer *peer, uint64_t id, uint64_t acked,
			     struct weft__decoder *in);

/* ---- receive.c ---- */

/* Counts and drops what is malformed. */
void weft__topic_receive(struct topic_core *core, struct topic_peer *peer, const void *frame, size_t len_bytes);
/* Takes the loan; NULL if the message could not be kept. */
void weft__topic_receive_loan(struct topic_core *core, struct topic_peer *peer, uint64_t id, uint64_t sequence,
			      struct weft_loan *loan);
void weft__topic_acknowledge(struct topic_core *core, struct topic_stream *stream);

/* ---- traces.c ---- */

void weft__topic_trace_keep(struct topic_stream *stream, uint64_t sequence, const struct weft_trace_context *context);
/* Sends the context of the message that the reader is about to get, if it has one. Errors as send. */
int weft__topic_trace_send(const struct topic_reader *reader,
			   int (*send)(struct topic_peer *peer, const void *frame, size_t len_bytes));
bool weft__topic_trace_receive(struct topic_core *core, const struct topic_peer *peer, uint64_t id, uint64_t sequence,
			       struct weft__decoder *in);

/* NULL if the message has none. */
static inline const struct weft_trace_context *topic_trace_of(const struct topic_stream *stream, uint64_t sequence)
{
	const struct topic_trace *trace = stream->traces ? &stream->traces[sequence % TOPIC_TRACE_SLOTS] : NULL;

	return trace && trace->sequence == sequence && trace->context.state ? &trace->context : NULL;
}

/* ---- subscription.c ---- */

/* The caller zeroes it and sets pattern, depth and history. False without memory. */
bool weft__topic_subscribe(struct topic_core *core, struct topic_subscription *subscription);
void weft__topic_unsubscribe(struct topic_core *core, struct topic_subscription *subscription);
void weft__topic_subscription_match(struct topic_core *core, struct topic_subscription *subscription,
				    struct topic_stream *stream);
/* Marks a subscription's reader as ready, or closes it if it is done. */
void weft__topic_subscription_poll(struct topic_core *core, struct topic_reader *reader);
/* The next message or report, valid until the next call; NULL if there is none. */
const struct weft_topic_message *weft__topic_take(struct topic_core *core, struct topic_subscription *subscription);

static inline uint64_t topic_min(uint64_t a, uint64_t b)
{
	return a < b ? a : b;
}

static inline uint64_t topic_max(uint64_t a, uint64_t b)
{
	return a > b ? a : b;
}

static inline void topic_enlist(struct weft_list *list, struct weft_list *link)
{
	if (weft_list_empty(link))
		weft_list_push_back(list, link);
}

static inline void topic_touch(struct topic_core *core, struct topic_stream *stream)
{
	topic_enlist(&core->dirty, &stream->in_dirty);
}

/* Polls the stream again at deadline_ns, or when a transport becomes writable. */
static inline void topic_wake_at(struct topic_core *core, struct topic_stream *stream, uint64_t deadline_ns)
{
	topic_enlist(&core->waiting, &stream->in_waiting);
	core->deadline_ns = topic_min(core->deadline_ns, deadline_ns);
}

static inline void topic_leave_idle(struct topic_stream *stream)
{
	if (stream->idle)
		stream->idle->count--;
	stream->idle = NULL;
	weft_list_remove(&stream->in_idle);
}

static inline bool topic_has_work(const struct topic_core *core)
{
	return !weft_list_empty(&core->dirty) || core->is_interest_stale || core->is_interest_due;
}

/* Whether nothing more will be appended, unless contact with the publisher returns. */
static inline bool topic_is_orphan(const struct topic_stream *stream)
{
	return stream->zone != TOPIC_ZONE_NONE && !stream->upstream;
}

static inline bool topic_is_undelivered(const struct topic_stream *stream)
{
	return stream->owed && stream->owed < stream->next;
}

/* The tree costs every host a copy, so it pays only when many of them want one. */
static inline bool topic_prefers_broadcast(const struct topic_core *core, unsigned int hosts)
{
	return hosts >= 8 && hosts >= core->host_count / 8;
}

static inline topic_send_fn *topic_send_for(const struct topic_stream *stream, const struct topic_peer *peer)
{
	const struct topic_transport *transport = peer->transport;

	return stream->has_priority && transport->send_priority ? transport->send_priority : transport->send;
}

/* Starts a frame in core->frame. */
static inline struct weft__encoder topic_frame(struct topic_core *core, enum topic_frame_type type, uint64_t id,
					       uint64_t sequence)
{
	struct weft__encoder out = WEFT__ENCODER(core->frame);

	weft__encode_uint(&out, id, 8);
	weft__encode_uint(&out, (uint64_t)type << TOPIC_TYPE_SHIFT | sequence, 8);
	return out;
}

#define TOPIC_READER(at) WEFT_CONTAINER_OF(at, struct topic_reader, link)
#define TOPIC_INTEREST(at) WEFT_CONTAINER_OF(at, struct topic_interest, in_node)
#define TOPIC_STREAM(at) WEFT_CONTAINER_OF(at, struct topic_stream, link)
#define TOPIC_PEER(at) WEFT_CONTAINER_OF(at, struct topic_peer, link)
#define TOPIC_SUBSCRIPTION(at) WEFT_CONTAINER_OF(at, struct topic_subscription, link)

#endif
