/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The state of the topic protocol, which protocol.h describes.
 */
#ifndef WEFT_TOPIC_TYPES_H
#define WEFT_TOPIC_TYPES_H

#include "overlay/codec.h"
#include "overlay/membership.h"
#include "overlay/message_log.h"
#include "topic/frames.h"
#include "topic/index.h"
#include "topic/queue.h"
#include "topic/restart_types.h"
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
#define TOPIC_STREAMS_MAX 131072u
#define TOPIC_BRIDGE_STREAMS_MAX 262144u
#define TOPIC_MANY_STREAMS 1024u /* from here on, saving work and memory counts more than one stream's latency */
#define TOPIC_TRACE_SLOTS ((size_t)2 * TOPIC_QUEUE_MESSAGES) /* for the queue, and for messages on their way */
#define TOPIC_TYPE_SHIFT 56
#define TOPIC_SEQUENCE_MAX (UINT64_C(1) << 55)
/* Marks a lent fragment's word, which has the low bits of its sequence number and then its offset. */
#define TOPIC_SLICE_WORD TOPIC_SEQUENCE_MAX
#define TOPIC_SLICE_OFFSET_BITS 30
#define TOPIC_FRAME_WORD UINT64_MAX                 /* between hosts, in place of a block's word */
#define TOPIC_PROBE_WORD (TOPIC_FRAME_WORD - 1)     /* likewise, for a probe of a tree */
#define TOPIC_AGGREGATE_WORD (TOPIC_FRAME_WORD - 2) /* and for several blocks: see aggregate.h */
#define TOPIC_DATA_WORKERS_MAX 32u
#define TOPIC_DATA_WORKER_NAME "data%u"
#define TOPIC_FILTER_BITS 64u
#define TOPIC_AWAITED_UNKNOWN UINT32_MAX
#define TOPIC_INTEREST_MAX_BYTES (TOPIC_FRAME_MAX_BYTES - TOPIC_HEADER_BYTES - 1)

#define TOPIC_HEARTBEAT_NS UINT64_C(200000000)
/* From this size on, a host saves on links and heartbeats. It is below the overlay's, since each data worker has its own links. */
#define TOPIC_MANY_HOSTS (OVERLAY_SMALL_MEMBERS / 2)
#define TOPIC_ACK_DELAY_NS UINT64_C(5000000)
#define TOPIC_LAZY_DELAY_NS (TOPIC_HEARTBEAT_NS / 4)
#define TOPIC_FIRST_ANSWER_NS UINT64_C(3000000000) /* that an ended stream waits for, if the reader does not block */
#define TOPIC_REOFFER_NS UINT64_C(1000000000)      /* see close.c */
#define TOPIC_GRACE_NS UINT64_C(5000000000)
#define TOPIC_PEER_WINDOW_BYTES ((size_t)64 << 20) /* of our pool that a stopped session can pin */
#define TOPIC_HOSTS_LENT_MAX 512u                  /* blocks: half of what a session can lend to a bridge */
#define TOPIC_LENT_UNIT_BYTES \
	(256u << 10) /* a large block counts as several, since a session's memory is limited too */
#define TOPIC_FRAGMENT_BYTES (TOPIC_FRAME_MAX_BYTES - TOPIC_HEADER_BYTES - 8)
#define TOPIC_SLICE_BYTES (1u << 20) /* long enough to be striped over eight workers */
#define TOPIC_TRACE_FRAME_BYTES (TOPIC_HEADER_BYTES + TRACE_CONTEXT_BYTES + WEFT_TRACESTATE_BYTES)
#define TOPIC_BURST_MESSAGES 16u /* sent one by one between polls */
#define TOPIC_LOSSY_WINDOW_FRAMES 64u
#define TOPIC_WINDOW_BYTES (64u << 10) /* a host that keeps only the newest messages has two windows in flight */

/* Peers of one zone reach each other directly, unless their users keep them apart. Only a bridge has several. */
enum topic_zone {
	TOPIC_ZONE_LOCAL,
	TOPIC_ZONE_DEFAULT, /* of a bridge: the programs that name no member */
	TOPIC_ZONE_HOSTS,
	TOPIC_ZONE_NONE, /* of a stream that is published here */
};

struct topic_peer;
struct topic_stream;

/* How the frames of one stream reach a peer. */
struct topic_route {
	struct topic_peer *peer;
	uint8_t data_worker; /* the peer's that has the stream, counted from 1; 0: none, or unknown */
	uint8_t lane;        /* 0 for acknowledgements */
	bool has_priority;
};

/* Of the direct link that a route takes. All zeros if it is not open. */
struct topic_link_state {
	uint64_t room_bytes;    /* the longest message that the route's lane takes now */
	uint32_t striped_bytes; /* from which a message is striped; 0: none is */
	uint8_t busy_percent;   /* the recent utilisation of the worker that sends on it */
	/* Whether accepted messages wait for flow control or congestion control. A NIC that does that itself does not tell. */
	enum { TOPIC_NO_BACKLOG, TOPIC_BACKLOG, TOPIC_BACKLOG_UNKNOWN } backlog;
};

typedef int topic_send_fn(const struct topic_route *route, const void *frame, size_t len_bytes);

/* The sends return 0 or an error; after an error they are tried again at weft__topic_writable, or after a heartbeat. */
struct topic_transport {
	topic_send_fn *send;
	/* Needs no link, and works while the peer is stopped. Not in order with the other sends. */
	int (*send_control)(struct topic_peer *peer, const void *frame, size_t len_bytes);
	/* Shares the loan; word is topic_block_word. NULL, or -WEFT_ENOTSUP: the block has to go as frames. */
	int (*send_loan)(const struct topic_route *route, uint64_t id, uint64_t word, struct weft_loan *loan);
	/* Both NULL unless the peers can form trees. A packet takes only a direct link. It shares the loan, or else copies data. */
	bool (*has_direct_link)(const struct topic_route *route);
	int (*send_packet)(const struct topic_route *route, uint64_t tag, uint64_t word, struct iovec data,
			   struct weft_loan *loan);
	/* NULL like send_packet. */
	struct topic_link_state (*link_state)(const struct topic_route *route);
	/* To every peer of TOPIC_ZONE_HOSTS; NULL in other zones. */
	topic_send_fn *broadcast;
	/* Whether a host notices the loss of any broadcast, and so may be told of interest by one. NULL in other zones. */
	bool (*takes_broadcast_interest)(struct topic_peer *peer);
	/* Whether a session's frames wait in its socket. May be NULL. */
	bool (*has_unread_control)(const struct topic_peer *peer);
	bool (*is_delayed)(const struct topic_peer *peer); /* by this process, not by the peer. May be NULL */
	/* Its grace time has passed. It may remove and free the peer. May be NULL. */
	void (*on_gone)(struct topic_peer *peer);
};

#define TOPIC_KIND_PRIMARY 4u /* TOPIC_DEMAND_PRIMARY in TOPIC_CHANGES */

/* Ordered. */
enum topic_demand {
	TOPIC_DEMAND_NONE,
	TOPIC_DEMAND_DROPPING,
	TOPIC_DEMAND_PRIMARY, /* of a recording: it blocks only while its host is reachable, since another takes over */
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
	uint64_t version;           /* 1: the list has always been empty */
	uint64_t announced_version; /* in a shard: the version of the same group on the mesh's thread */
	size_t list_bytes;
	unsigned int patterns[TOPIC_DEMAND_REQUIRED + 1]; /* by demand */
	enum topic_demand wildcard;                       /* of the ">" that replaces a list that is too long */
	struct weft__encoder changes;                     /* since the previous version; failed: send the whole list */
	uint8_t change_bytes[8192];
};

struct topic_subscription {
	struct weft_list link;
	struct weft_list in_ready; /* the core's list */
	struct weft_list readers;
	struct weft_list ready;   /* those that may have something */
	struct weft_list unacked; /* with manual acknowledgements: those that may have something to acknowledge */
	struct topic_interest interest;
	uint64_t opened_ns;
	uint64_t *lag;      /* a gauge of the messages that wait; may be NULL */
	unsigned int depth; /* 0: it blocks */
	unsigned int history;
	uint64_t recording, recorder;  /* of its receipts (recording.h); 0: it gives none */
	unsigned int copies, replicas; /* a primary gives so many receipts, and counts as so many subscribers; else 0 */
	bool has_manual_ack, is_in_place, is_required;
	bool was_denied, is_denial_due; /* by the bridge; the application hears of it once */
	bool is_notice_due;             /* see loss.h */
	struct topic_sync *sync;        /* see sync.h; NULL: the application has not asked */
	/* What was taken last. */
	struct weft_topic_message message;
	struct weft_trace_context trace;
	struct topic_storage storage; /* of its data, because the queue moves on while the application reads it */
	uint64_t topic_of;            /* the stream whose name is in topic */
	char pattern[WEFT_TOPIC_NAME_MAX + 1], topic[WEFT_TOPIC_NAME_MAX + 1];
	uint8_t small[WEFT_CACHE_LINE + TOPIC_SMALL_MAX_BYTES]; /* its data, from a cache line on, unless is_in_place */
};

/* The process of the slowest blocking subscriber. */
struct topic_blocker {
	uint32_t pid;                 /* 0: unknown */
	char host[WEFT_NAME_MAX + 1]; /* "": this one */
};

/* The files in tree/: a reader's part in its stream's trees. */
struct topic_reader_tree {
	enum { TOPIC_OUTSIDE_TREES, TOPIC_AWAITING_TREES, TOPIC_IN_TREES } role;
	uint16_t index;             /* among the members */
	bool is_supported, is_used; /* as its last acknowledgement has said */
	uint64_t excluded_until_ns, backoff_ns, leaf_until_ns;
	uint64_t resume_bytes; /* if it drops and is outside: what the trees must have carried before it is sent more */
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
	bool has_primary;              /* its peer has announced TOPIC_DEMAND_PRIMARY for the stream */
	bool is_for_primary;           /* and no other demand */
	uint64_t waited_at, waited_ns; /* acked, and since when messages have waited there */
	uint64_t catch_up_at;          /* where it blocks again; 0: it has not moved yet */

	struct topic_subscription *subscription; /* or NULL, for a peer */
	struct weft_list in_subscription, in_ready, in_unacked;
	uint64_t lag;          /* its share of the subscription's */
	uint64_t gapless_from; /* it has taken every message from here to cursor */
	uint64_t positions[4]; /* values of cursor, for weft__subscriber_ack_position */
	bool is_loss_reported;
	bool is_doubt_due; /* it has yet to report that it may have missed earlier messages */

	struct topic_peer *peer;
	uint64_t base; /* a seek below it asks for history, not for a retransmission. UINT64_MAX: it has not answered */
	struct weft_loan *partial; /* the message at cursor, while offset bytes of it are sent */
	uint32_t offset;
	uint32_t slice_bytes; /* the longest lent fragment that its peer takes; 0: none */
	uint32_t subscribers, required_count, required_ended, required_min; /* see topic_required_ack */
	uint32_t counted_version; /* of uncounted, for its offers; 0: there is nothing to confirm */
	uint32_t unacked_frames;  /* the window of a reader that does not block */
	size_t unacked_bytes;
	uint32_t lent_blocks, marked_blocks; /* not known to have arrived; and those of them that lie below mark */
	uint64_t mark;
	uint64_t generation, recovery_end; /* see close.c; and topic_awaits_seek */
	uint64_t epoch;                    /* in which it was last sent a barrier: see topic_epoch_of */
	uint64_t heartbeat_ns, heard_ns, offered_ns, removal_deadline_ns;
	uint64_t delayed_until_ns; /* for an aggregate; 0: not since the last one, or since it caught up */
	uint64_t direct_messages;  /* that its host had sent when its last acknowledgement came through the router */
	unsigned int depth;        /* it keeps only so many of the newest messages; 0: all */
	uint64_t received, window; /* the first message that has not arrived, and the first of the current window */
	size_t window_bytes;
	bool is_congested; /* its link has held it back since it last caught up */
	bool is_offer_due, is_closing, tells_required_end;
	bool may_have_finished;            /* its peer may be part of required_finished, through an earlier reader */
	bool needs_count, follows_restart; /* see has_outdated_digest; and weft__topic_restart_is_recent at first */
	bool has_answered, accepts_blocks, is_scalable, is_adaptable, absorbs_bursts;
	enum { TOPIC_NOT_REFUSED, TOPIC_REFUSED_BY_PEER, TOPIC_REFUSED_BEYOND } refusal; /* for lack of room */
	uint8_t data_worker;                                                             /* as in topic_route */
	bool was_blocking; /* and has not caught up since: its next acknowledgements tell why it stopped */
	bool lacks_end;    /* its last offer left out the stream's end, because its bridge may have been starting */
	uint32_t awaited;  /* subscribers that a recovering peer has to find again; 0: its acknowledgements count */
	uint32_t counted;  /* subscribers: the last count that was final, or a higher one since */
	uint64_t owed;     /* its blocking subscribers were given up at this message; 0: not so, or repaired */
	struct topic_blocker blocker;    /* behind a bridge or a host */
	uint64_t owed_end;               /* the head when it began to block again; 0: it has not */
	uint64_t owed_downstream;        /* the peer's weft__topic_stream_owed */
	uint64_t required_end, passed;   /* of the peer's stream; and the highest acked that no tree has carried */
	struct topic_receipts *receipts; /* of the peer's last acknowledgement; may be NULL */
	struct topic_restarts restarts;
	struct topic_id_set sessions;
	struct topic_uncounted uncounted; /* of required_count */
	uint64_t recount_from; /* acked at its peer's restart, until the required subscribers are found again; else 0 */
	struct topic_reader_tree tree;
};

struct topic_position {
	uint64_t sequence;
	uint32_t offset;
};

struct topic_ack {
	uint64_t acked, owed;
	uint32_t subscribers, depth, sessions_sum;
	unsigned int refusal;  /* TOPIC_ACK_REFUSED, or 0 */
	uint64_t blocker_hash; /* every stream keeps its last acknowledgement, and the name is long */
	uint64_t receipts_hash;
	bool uses_trees;
};

/* The identity under which replicated recordings store a stream's messages. */
struct topic_producer {
	uint64_t id;     /* 0: the stream's own */
	uint64_t offset; /* added to the stream's sequence numbers; below TOPIC_SEQUENCE_MAX */
};

struct topic_offer {
	struct topic_producer producer;
	uint64_t sent, end, age_ns, block_limit_ns, flush_end, head, generation, barrier_version;
	uint64_t receiver; /* the session's id or the host's boot id that it is meant for; 0: any */
	struct {
		uint64_t sequence, age_ns; /* see restart.h; the sequence is 0 without a restart */
	} restarts[TOPIC_RESTART_HOPS];
	uint32_t counted_version; /* see uncounted.h */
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

/* A stream that a session has freed. */
struct topic_tombstone {
	uint64_t id;
	uint64_t next : 63;     /* 0: the entry is free */
	uint64_t has_ended : 1; /* at next */
	uint64_t owed;
	union {
		uint64_t lost_ns;        /* when its readers lost their upstream; 0: it had none */
		uint32_t required_count; /* instead, if it has ended */
	};
};

/* The newest of some tombstones, and the newest whose readers have not seen the end. 0: there is none. */
struct topic_horizon {
	uint64_t any_ns, unended_ns;
};

struct topic_generation {
	struct topic_tombstone *entries; /* with linear probing */
	size_t capacity, count;
	struct topic_horizon newest;
};

struct topic_tombstones {
	struct topic_generation young, old;
	struct topic_horizon forgotten;
	uint64_t key;
};

/* Tests scale these down. */
struct topic_limits {
	unsigned int streams, idle_streams;
	size_t tombstones;     /* of a generation, unless the older one is younger than tombstone_ns */
	uint64_t tombstone_ns; /* that a tombstone is kept at least */
	size_t heap_bytes;
};

/* The sessions that the store names as primaries of recordings. */
struct topic_primaries {
	bool is_known;
	uint64_t sessions[WEFT_RECORDINGS_MAX];
};

struct topic_core;

enum topic_marking {
	TOPIC_MARKED,
	TOPIC_MARKING_FAILED,
	TOPIC_MARKING_TOO_LATE, /* the saved list has a recording for the topic by now */
};

/* How far the list of recordings can be trusted: see confirmation.c. */
struct topic_list_state {
	bool is_stale; /* of a bridge: see TOPIC_STATUS_STALE */
	bool is_saved; /* the file says that other hosts can create a recording for this session. Of a bridge: it writes that */
	bool has_just_joined; /* the host has had no current list yet */
	bool is_current;      /* as the bridge's last status has said, at confirmed_ns */
	uint64_t confirmed_ns;
	uint64_t asked_ns;  /* since when streams have waited for such a status; 0: none has */
	uint64_t heard_ns;  /* when the bridge's last status came */
	uint64_t probed_ns; /* when a stream with subscribers asked for the next; 0: none has */
	/* The unrecorded markers that the session has created lately, and since when. */
	uint64_t marked_filter, marked_ns;
	/* The markers that a session has left to the bridge since that status. Of a bridge: those that it has in memory. */
	uint64_t unrecorded;
	const _Atomic uint64_t *expiry_ns; /* of a bridge, or NULL: its list is stale from then on; relaxed */
	/* Creates the stream's unrecorded marker. May be NULL. */
	enum topic_marking (*mark)(struct topic_core *core, const struct topic_stream *stream);
	/* Of a bridge: creates markers for a session. May be NULL. */
	void (*on_unrecorded)(struct topic_core *core, uint64_t filter);
};

/* A loss notice. It concerns the subscriptions that were open at until_ns, which may wrap: only ages are compared. */
struct topic_notice {
	bool is_set;
	uint64_t until_ns;
	uint64_t filter;    /* of its topics: see loss.h */
	uint64_t span_ns;   /* it spares the subscriptions that were older than this at until_ns; WEFT_NEVER: none */
	uint64_t margin_ns; /* it also concerns synced subscriptions that opened this long after until_ns */
};

/* loss.c */
struct topic_losses {
	uint64_t joined_ns;  /* of a session: from when on a bridge was ready; WEFT_NEVER: it has met none */
	uint64_t published;  /* the filter of the topics that have had a message in this session or on this host */
	bool leaves_markers; /* of a session */
	/* Of a bridge. */
	uint64_t held_until_ns; /* the grace time after its first session; WEFT_NEVER: it has had none */
	uint64_t restarted_ns;  /* the closed_ns of its predecessors' publishers */
	uint64_t detection_ns;  /* the failure detector's bound; read it with topic_detection_ns */
	bool has_new_session;
	struct topic_notice for_sessions, for_hosts;  /* the newest, for the peers that it has yet to find */
	uint64_t subscribed_ns[TOPIC_FILTER_BITS];    /* when this host last gained a pattern, for each bit, or 0 */
	uint64_t closed_ns[TOPIC_FILTER_BITS];        /* when a local publisher last ended, for each bit; 0: none has */
	uint64_t last_closed_ns;                      /* the latest of those */
	void (*on_activity)(struct topic_core *core); /* after these have changed. May be NULL */
};

/* stall.c: the last time that a bridge did not run, or zeros. */
struct topic_stall {
	uint64_t began_ns, ended_ns;
};

/* linger.c */
struct topic_linger {
	struct weft_list streams; /* the oldest first */
	size_t count, bytes;
	uint64_t last_ns;  /* when a stream last began to linger, or was offered late; 0: none has */
	bool has_received; /* a stream from the bridge */
};

/* barrier.c: counts the events after which readers need a barrier. */
struct topic_epoch {
	uint64_t count, began_ns;
};

struct topic_barriers {
	struct topic_epoch subscribed;
	struct weft_list streams;                     /* that may wait at one */
	void (*on_announce)(struct topic_core *core); /* of a bridge with shards; else NULL */
};

struct topic_syncs { /* sync.c */
	struct weft_list requests;
	uint64_t topics;                     /* the filter of those that this session has had a publisher for */
	uint64_t started, reached_by_shards; /* the numbers of requests */
	bool needs_bridge;                   /* the session has found one, or has warned that it lacks one */
	unsigned int urgent_type; /* of the frames that are being sent and must not wait for room in a socket; or 0 */
	void (*on_start)(struct topic_core *core, uint64_t number); /* of a bridge with shards; else NULL */
	/* Of a bridge: adds the hosts that must confirm a request. NULL: those among its peers. */
	void (*add_hosts)(struct topic_core *core, struct topic_sync *sync);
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
	struct topic_limits limits;
	struct weft_list starved;        /* waiting streams that go first, since a full link took nothing from them */
	struct weft_list dirty, waiting; /* streams to poll now, and at the deadline */
	unsigned int close_count;        /* of all peers */
	bool are_closes_due;
	unsigned int idle_count; /* streams in TOPIC_STREAM_IDLE */
	struct topic_tombstones tombstones;
	struct weft_list ready; /* subscriptions */
	struct weft_hash_table by_id;
	struct weft_hash_table relays; /* by the id of their trees */
	struct topic_stream *last;     /* that received a frame */
	unsigned int host_count;
	uint32_t lent_blocks;   /* of all hosts */
	int required_interests; /* of peers */
	bool has_undelivered;   /* a stream that was published here has finished with messages owed */
	bool has_denied;        /* or while it was denied */
	bool has_lost_bridge;
	unsigned int silent_bridges; /* that have not answered this session at all within the grace time */
	bool is_starting;            /* a bridge that may not know all subscriptions of other hosts yet */
	uint64_t startup_deadline_ns;
	uint64_t full_since_ns, full_ns; /* the first and last offer in a row that found no room; WEFT_NEVER: none */
	uint64_t quiet_until_ns;         /* about that */
	struct topic_recordings *recordings; /* NULL: not known yet */
	struct topic_list_state list;
	struct topic_losses losses;
	struct topic_stall stall;
	struct topic_linger linger;
	struct topic_barriers barriers;
	struct topic_syncs syncs;
	uint64_t session_id; /* tells this session from an earlier one on its node */
	uint64_t boot_id;    /* of a bridge's member */
	struct weft_random random;
	/* While is_discovering: whether one of the unknown peers may want the stream. */
	bool (*is_awaited)(const struct topic_core *core, const struct topic_stream *stream);
	/* Before a stream that was published here is freed. May be NULL. */
	void (*on_finished)(struct topic_core *core, struct topic_stream *stream);
	/* After a stream is opened, and before it is freed. May be NULL. */
	void (*on_stream)(struct topic_core *core, struct topic_stream *stream, bool is_open);
	weft_authorize_fn *authorize; /* of a bridge; may be NULL */
	void *authorize_user;
	void (*on_newer_format)(void *user); /* of a bridge: see weft_topics_opts */
	void *newer_format_user;
	struct topic_primaries primaries; /* of a bridge */
	uint64_t malformed;
	uint8_t frame[TOPIC_FRAME_MAX_BYTES];
};

#endif
