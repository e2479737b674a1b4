/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Paths over datagrams: the inside. To the link above they look like those of any driver (weft/driver.h); below them
 * is a net driver (weft/net.h), which loses, doubles and reorders.
 *
 *   parcel    what goes out together: frames of small messages, and at most one chunk of a large one. It is sent in
 *             one packet after the other, each with a number of its own, until one of them is acknowledged
 *   outgoing  a large message on its way: its bytes are sent from where they lie, in chunks, as far as it is granted
 *   incoming  a large message being put together, then a loan to the layer above until it is released
 *   held      a small message that came before its turn (held.h)
 *
 * A port and all of this is its worker's; the device (device.h) is the runner's.
 */
#ifndef PATH_PRIVATE_H
#define PATH_PRIVATE_H

#include "path/direct.h"
#include "path/grants.h"
#include "path/limits.h"
#include "path/packet.h"
#include "path/path.h"
#include "path/places.h"
#include "path/ranges.h"
#include "path/reset.h"
#include "path/shares.h"
#include "path/yield.h"

#include <weft/driver.h>
#include <weft/log.h>

/* ---- what goes out ---- */

/*
 * Parcels wait by class, and apart from both what the engine itself has to say: no receiver refuses it, messages may wait for it
 * at both ends, and so it goes first and waits for none of them.
 */
#define WEFT__QUEUE_OWN WEFT_CLASS_COUNT
#define WEFT__QUEUES (WEFT_CLASS_COUNT + 1u)

enum weft__parcel_state {
	WEFT__PARCEL_OPEN,    /* being filled */
	WEFT__PARCEL_WAITING, /* on a list of its path, for room to be sent, again or for the first time */
	WEFT__PARCEL_FLYING,  /* in a packet that may yet be acknowledged */
};

struct weft__parcel {
	struct weft_list link;
	struct weft_list in_order; /* of its path, with small messages that have not arrived */
	struct weft_list in_sent;  /* the same, in the order in which they were sent first */
	struct weft_buf *buf; /* NULL: it has arrived, or is of outgoing, whose frames are written for each packet */
	struct weft__path *path;
	uint64_t generation;             /* how often its place was used; all below begins as 0 */
	struct weft__outgoing *outgoing; /* whose bytes come last; NULL: none */
	uint64_t chunk_offset;
	uint32_t chunk_len_bytes;
	uint32_t len_bytes;   /* of frames */
	uint16_t packets;     /* under way with it */
	uint16_t room_bytes;  /* for frames, while it is open */
	uint16_t yield_bytes; /* that it counts for in the window of yield.h */
	uint8_t state, queue;
	uint16_t messages, controls; /* small ones in it, and how many of them are WEFT_TX_CONTROL */
	uint8_t losses;
	bool is_chunk_behind;                /* of a large message, and lost so often that it waits behind the others */
	uint16_t at;                         /* in buf, where its frames begin */
	uint32_t large_before, small_before; /* numbers of the next messages when it was begun */
	uint32_t sent_before;                /* how many small ones had been sent before it */
	bool owes;                           /* something of the layer above is in it, not only of ours */
	bool tells;                          /* it has the WEFT__FRAME_LARGE of outgoing */
	bool arrived;                        /* and other packets with it are still under way */
	bool extra;                          /* it is beyond its machine's share */
	uint32_t rest_bytes; /* of frames in buf, or of the chunk, that did not fit and come when these have arrived */
	uint32_t
		run_chunks; /* it stands for so many in a row, less the lost ones, and keeps a place for each (run.c) */
};

struct weft__outgoing {
	struct weft_list link; /* of its path and class, while there is something left to send */
	struct weft_list in_path;
	struct weft__path *path;
	struct weft_buf *buf;
	uint64_t offset_bytes; /* in buf */
	uint64_t total_bytes, sent_bytes, granted_bytes, arrived_bytes;
	uint64_t cookie;
	uint32_t sequence;
	uint32_t number;       /* of all large ones of the path */
	uint32_t small_before; /* number of the next small one when it was sent */
	uint32_t deficit_bytes;
	uint32_t unscheduled_bytes; /* of the path's allowance, until it has arrived */
	uint8_t stream, class_;
	bool begun; /* it counts among those that the receiver is putting together */
	bool told;  /* WEFT__FRAME_LARGE is in a parcel */
	bool head_arrived;
	uint64_t meta;
	uint32_t head_len_bytes;
	unsigned char head[WEFT__HEAD_BESIDE_MAX];
};

/* ---- what comes in ---- */

/* Which bytes of a window have come: a ring of bits, one a grain. */
struct weft__window {
	struct weft_list link;
	uint64_t bits[WEFT__WINDOW_BYTES / WEFT__GRAIN_BYTES / 64];
};

struct weft__incoming {
	struct weft_list link;         /* free, or of its path */
	struct weft_list in_bucket;    /* until it is lent */
	struct weft_list in_receiving; /* of the port, while some is missing */
	struct weft__path *path;       /* NULL: the path has gone, its loan has not */
	struct weft_buf *buf;          /* NULL: no memory yet */
	struct weft__window *window;   /* NULL: all has come, or nothing can */
	struct weft__target *target;   /* where its bytes are; NULL: in buf */
	uint64_t total_bytes, base_bytes;
	uint64_t reached_bytes; /* nothing beyond has come */
	uint64_t granted_bytes; /* so far it may come */
	uint64_t told_bytes;    /* so far the sender knows of it */
	uint64_t meta;
	uint32_t sequence;
	uint32_t head_len_bytes;
	uint8_t stream;
	uint64_t come_bytes;                           /* that are there, wherever */
	uint64_t looked_told_bytes, looked_come_bytes; /* as they were when it was last looked for slow ones */
	uint64_t looked_path_bytes;                    /* and come_bytes of its path */
	uint64_t looked_ns;
	bool looked_behind; /* it was not next in its stream then */
	uint32_t number;    /* of all that were begun */
	uint32_t pass;      /* in which it was last looked at for a grant */
	bool slow;          /* it does not use its grants */
	bool granted;
	bool has_head, offered, lent;
	bool wanted;         /* the sender has said that it waits */
	bool over;           /* it is the one of its source that may be beyond the quota */
	bool extra;          /* and this one beyond its places */
	bool waits;          /* for a buffer of its length */
	bool early;          /* its buffer is among those for the first bytes of what waits */
	uint64_t room_bytes; /* memory that it counts for */
	unsigned char head[WEFT__HEAD_BESIDE_MAX];
};

/* ---- a path ---- */

enum weft__path_state {
	WEFT__PATH_UP,      /* the layer above knows it */
	WEFT__PATH_ENDED,   /* path_down was or will be told; nothing goes or comes */
	WEFT__PATH_PARTING, /* disconnected: only its farewell is repeated */
};

struct weft__path {
	struct weft_path base;
	struct weft_net_address to, own; /* the peer's; and by which of ours it knows us, empty: we have one */
	struct weft_net_route *route;
	struct weft__source *source;
	uint64_t id, peer_id; /* what we call it, and what the peer does */
	uint16_t peer_steer;
	uint8_t state;
	uint8_t down_reason;
	uint8_t peer_features; /* enum weft__feature */
	bool ack_at_once;
	bool is_clear;            /* a small message would have nothing to wait for; false: not known (alone.h) */
	uint8_t alone_count;      /* small messages that came alone; wraps */
	bool large_next;          /* small and large take turns */
	bool roomy[WEFT__QUEUES]; /* the last parcel was filled: the next has a large buffer */
	unsigned int ack_count;   /* packets that want an acknowledgement and have none yet */
	unsigned int ack_more;    /* so many more than usual may, of a sender that has not had to wait */
	uint64_t ack_due_ns;      /* when theirs goes by itself, if nothing has taken it along */
	uint64_t heard_ns, said_ns;
	uint32_t pings_stuck; /* in a row, that the net did not take while nothing was heard */
	uint64_t asked_ns;    /* since when the peer owes an acknowledgement; or since when it parts */
	uint64_t part_ns;     /* when the next farewell is due; before the first, when it first dropped a frame */
	uint64_t largest_seen_ns;
	uint64_t ce_count;
	struct weft__ranges came;
	struct weft__recovery recovery;
	struct weft__yield yield;
	uint64_t pace_at_ns;
	uint32_t unhurried_bytes; /* sent since a packet said that we wait */
	bool asks;                /* the next one says so in any case */
	uint64_t timed_at_ns;     /* the last round trip that the budget knows of */
	struct weft_timer timer;
	struct weft_list in_port, in_dirty;
	struct weft_list waiting[WEFT__QUEUES];    /* parcels that are to be sent */
	struct weft_list again[WEFT__QUEUES];      /* and before them these: lost ones, in the order of their loss */
	struct weft_list large[WEFT_CLASS_COUNT];  /* outgoing with something to send, in turns */
	struct weft_list untold[WEFT_CLASS_COUNT]; /* outgoing that the receiver has no place for yet */
	struct weft__parcel *open[WEFT__QUEUES];   /* being filled; NULL: none */
	uint32_t last_meta[WEFT_CLASS_COUNT];      /* of the last small message, as far as it tells */
	uint8_t last_stream[WEFT_CLASS_COUNT];     /* this */
	struct weft_list outgoing, incoming, held; /* all of its; outgoing in the order in which they were sent */
	struct weft_list small;              /* parcels with small messages that have not arrived, in that order */
	struct weft_list small_sent;         /* those of them that were sent, in the order of that */
	uint32_t large_number, small_number; /* of the next ones */
	uint32_t small_sent_count;           /* small messages that were sent */
	unsigned int owing_count;            /* parcels that owe, and have not arrived */
	unsigned int chunks_behind;          /* parcels of which that is so */
	unsigned int told_count;             /* outgoing that the receiver knows of, or is about to */
	unsigned int slow_count;             /* incoming that do not use their grants */
	uint64_t come_bytes;                 /* of all incoming so far */
	uint32_t proven_bytes;               /* so much at a time it has shown to use */
	uint32_t ungranted_bytes;            /* told of and not come, of incoming that nobody granted */
	uint32_t begun_round;                /* in which something was begun last, and one more */
	unsigned int parcel_count, outgoing_count, incoming_count, window_count, held_count;
	uint32_t unscheduled_bytes;       /* of large messages on their way that nobody granted */
	uint32_t allowance_bytes;         /* so many may be */
	uint32_t allowed_bytes;           /* and the peer's, as it was told */
	uint32_t allow_heard, allow_said; /* of those that were told, the last */
	uint64_t incoming_bytes; /* memory of messages that are being put together, or lent to the layer above */
	uint32_t early_bytes;    /* of which belongs to messages that had to wait for room */
	bool down_due;           /* path_down is to be told */
	unsigned int farewells;
	uint64_t lost_bytes;      /* unacknowledged when it ended */
	struct weft_hello *hello; /* of the peer, until path_up */
	void *request;
	bool asked; /* we did; else the peer */
	uint32_t tx_next[WEFT__STREAMS], rx_next[WEFT__STREAMS];
	struct weft_list in_peer_ids;
	uint64_t reset_ns;                                /* when the peer's reset arrived; 0: none has */
	uint64_t refresh_ns;                              /* when its route was last refreshed */
	uint64_t held_streams[(WEFT__STREAMS + 63) / 64]; /* which ones may have something held or whole */
};

/* ---- a port ---- */

struct weft__path_port {
	struct weft_port base;
	struct weft__path_device *device;
	weft__stream_fn *stream_of;
	struct weft_worker *worker;
	struct weft_poller timed; /* of a net that does not wake: the worker never sleeps for long */
	struct weft_pool *pool;
	struct weft_net_port *net;
	unsigned int index;
	uint64_t loan_quota_bytes;
	struct weft__path **slots;     /* by the lower 16 bits of a path's id */
	_Atomic uint64_t *slots_taken; /* by bits: the runner takes, the worker gives back */
	struct weft_list paths, parting;
	struct weft_list dirty; /* paths with something to send, in turns */
	struct weft_list ended; /* paths whose end is to be told: by in_dirty */
	struct weft__places free_parcels, free_outgoing, free_incoming, free_windows;
	struct weft_list free_held;
	unsigned int held_made;     /* of the table: the others were never used */
	struct weft_list spent;     /* held ones whose data the layer above may look at until the next rx */
	struct weft_list receiving; /* incoming of which some is missing */
	unsigned int waiting_count; /* of them, for room */
	uint32_t grant_pass;
	struct weft_timer slow_look;
	struct weft__source *sources;
	unsigned int used[WEFT__TABLES];
	bool grants_due;
	/* budget.c */
	uint64_t budget_bytes;               /* may be on their way to us of large messages that we granted, at most */
	uint64_t expected_bytes;             /* what was told and has not come */
	const struct weft__source *heaviest; /* of whom most of it is */
	uint64_t round_bytes;                /* that have come since the budget was last looked at */
	uint32_t round_packets, round_marked;
	double marked_share;
	const struct weft__source *heard_source; /* in this round: whose packet came last, */
	bool heard_marked;                       /* whether it was marked, */
	bool other_marked, heard_others;         /* and the last of another one; whether there was one */
	/* and of round trips, where nothing marks: what they say of the queue */
	uint64_t round_at_ns, span_ns, span_bytes; /* since when; how long the round before took, and what came in it */
	uint64_t asked_bytes;                      /* of the round, when somebody was asked for an answer */
	const struct weft__source *timed_source;   /* whose round trip was measured last, */
	bool timed_long, other_long;               /* whether it was long, and the last of another one */
	uint32_t round_timed, round_long;
	uint32_t begun;               /* incoming so far */
	struct weft__senders senders; /* machines */
	uint32_t round;               /* its number */
	bool net_full;
	uint64_t looked_ns; /* when it last asked the net */
	uint64_t unseen_ns; /* how long before that it had not */
	uint64_t awake_ns;  /* since when it has looked without a long break: no silence counts before */
	uint64_t *homes;    /* cookies of outgoing that have arrived: a ring */
	unsigned int home_first, home_count;
	struct weft__parcel *parcels;
	struct weft__outgoing *outgoing;
	struct weft__incoming *incoming;
	struct weft__window *windows;
	struct weft__held *held;
	struct weft_list *held_buckets, *incoming_buckets; /* by path, stream and sequence */
	/* the burst that is being read */
	struct weft_net_rx packets[WEFT__NET_BURST];
	unsigned int packet_count, packet_at;
	uint32_t frame_at;              /* in the packet at packet_at; 0: it was not begun */
	struct weft__path *packet_path; /* whose packet is being read; NULL: none is */
	struct weft_buf *packet_copy;   /* of it, for messages that came before their turn; NULL: none yet */
	uint64_t packet_number;
	bool packet_refused; /* some of it could not be taken: it must come again */
	bool handed_up;      /* the layer above may look at the burst until the next rx */
	bool rx_since_reap;
	bool packet_eliciting, packet_hurries;
	struct weft__path *heard_path; /* whose acknowledgement is to be seen to; NULL: nobody's */
	uint32_t heard_alone_bytes;    /* of its packet, if that came alone and the budget is yet to hear of it */
	struct weft__ack heard;
	struct weft_buf *spare;        /* for the next that goes alone, while the port has parcels; NULL: none */
	struct weft__path *ready_path; /* has messages whose turn has come, on the stream below */
	uint8_t ready_stream;
	struct weft__incoming *offered; /* no chunk is read until the answer (direct.h); NULL: none */
	struct weft__incoming *filling; /* of which the last chunk was, while more is missing; NULL: none */
	size_t offers_above_bytes;      /* 0: it makes none */
	unsigned char (*heads)[WEFT__PACKET_HEAD + WEFT__ACK_MAX + WEFT__LITTLE_BYTES]; /* of a burst that is sent */
	uint64_t urgent_ns;         /* when something urgent was sent last */
	struct weft__path *untimed; /* its message has just come, and the clock is yet to be read; NULL: none */
	bool clock_is_new;          /* it was read for what has just come */
	struct weft_driver_stats stats;
	struct weft__path_stats path_stats;
	struct weft_list *peer_ids; /* buckets of paths, by peer_id */
	uint64_t resets_read;       /* of the device's */
	struct weft__reset_limit reset_limit;
	struct weft__reassembly *reassembly;
	bool mtu_said; /* that a path was too narrow */
};

static inline struct weft__path *weft__path_of(struct weft_path *path)
{
	return WEFT_CONTAINER_OF(path, struct weft__path, base);
}

static inline struct weft__path_port *weft__port_of(struct weft_port *port)
{
	return WEFT_CONTAINER_OF(port, struct weft__path_port, base);
}

static inline struct weft__path_port *weft__path_port(const struct weft__path *path)
{
	return weft__port_of(path->base.port);
}

/* How long packets to the peer may be. Before it was heard, some networks know only what this end can send. */
static inline uint32_t weft__path_payload(const struct weft__path *path)
{
	uint32_t most = path->route->payload_max, least = path->route->port->payload_least;

	most = most < path->recovery.mtu.most_bytes ? most : path->recovery.mtu.most_bytes;
	most = path->recovery.min_rtt_ns != UINT64_MAX || !least || most < least ? most : least;
	return most > WEFT__PAYLOAD_MIN ? most : WEFT__PAYLOAD_MIN; /* a path below that is ended by its timer */
}

/* Whether somebody sends what is urgent, so that bulk leaves room for it everywhere. */
static inline bool weft__port_is_lively(const struct weft__path_port *port)
{
	return port->urgent_ns && weft_worker_now(port->worker) - port->urgent_ns < WEFT__LIVELY_NS;
}

/* That of a machine. Thread: any. */
struct weft__source *weft__source_of(struct weft__path_port *port, const struct weft_net_address *address);

/* As weft__share_left, of one who leaves so many of its machine's places to others. */
static inline bool weft__share_leaves(const struct weft__path *path, enum weft__table table, unsigned int left)
{
	unsigned int has = path->source->has[table];
	unsigned int free_count = weft__table_size[table] - weft__path_port(path)->used[table];

	return has ? has + left < free_count : free_count > 0;
}

/*
 * Whether it may have one more place of a table: as many as are still free, so that there are always some for one who comes
 * later (Choudhury and Hahne 1998), and one of the last if it has none.
 */
static inline bool weft__share_left(const struct weft__path *path, enum weft__table table)
{
	return weft__share_leaves(path, table, 0);
}

/*
 * Whether a path that has so many places may have one more beyond its machine's share: processes there that have stopped or died
 * may hold all of that until they time out.
 */
static inline bool weft__share_is_assured(const struct weft__path *path, enum weft__table table, unsigned int has)
{
	return has < weft__table_size[table] / 256 &&
	       weft__path_port(path)->used[table] < weft__table_size[table] / 4 * 3;
}

/* A place of a table is taken (1), or given back (-1). */
static inline void weft__share_count(struct weft__path_port *port, struct weft__source *source, enum weft__table table,
				     int change)
{
	source->has[table] += (unsigned int)change;
	port->used[table] += (unsigned int)change;
}

/* ---- send.c: frames of the layer above ---- */

int weft__path_send(struct weft_path *path, enum weft_class class_, uint64_t meta, const void *data, uint32_t len_bytes,
		    unsigned int flags);
unsigned int weft__path_tx(struct weft_path *path, enum weft_class class_, const struct weft_tx_frame *frames,
			   unsigned int count, unsigned int flags, int *why);
/* Puts a frame that the engine itself has to say, of len_bytes, into a parcel; NULL: no room now. */
unsigned char *weft__path_say(struct weft__path *path, uint32_t len_bytes);

/* ---- outgoing.c: large messages on their way ---- */

/* 0, -WEFT_EAGAIN. Takes a reference to the buffer. */
int weft__outgoing_start(struct weft__path *path, enum weft_class class_, const struct weft_tx_frame *frame);
/* A chunk of so many bytes has arrived; head: and what is to be known of the message. Frees it when that was all. */
void weft__outgoing_arrived(struct weft__outgoing *outgoing, uint32_t len_bytes, bool head);
void weft__outgoing_granted(struct weft__path *path, const struct weft__frame *frame);
/* Something has arrived that others may have waited for. */
void weft__outgoing_begin(struct weft__path *path);
void weft__outgoing_drop(struct weft__path *path);

/* The receiver says how much may go without a grant. */
void weft__outgoing_allowed(struct weft__path *path, const struct weft__frame *frame);

/* ---- transmit.c: packets go out ---- */

/* Sends what there is and may be sent. True: nothing is left that could go before something happens. */
bool weft__path_transmit(struct weft__path *path);
/* Sends an acknowledgement on its own, if one is due. */
void weft__path_acknowledge(struct weft__path *path);
/* One packet beyond the window, so that the peer says what it has. */
void weft__path_probe(struct weft__path *path);
/* Marks it as having something to send. */
void weft__path_dirty(struct weft__path *path);

/* ---- say.c: what the engine itself has to say ---- */

/* Says that nothing more goes or comes. */
void weft__path_say_close(struct weft__path *path, uint32_t reason);
/* Has the peer acknowledge something; false: no room to say it. */
bool weft__path_ping(struct weft__path *path);
/* Has the peer acknowledge at once, so that a round trip is measured. */
void weft__path_ask(struct weft__path *path);
/* Logs why there can be no path to that address. */
void weft__mtu_too_small(const struct weft_net_driver *driver, const struct weft_net_address *to, bool for_old_peer);
/* It is time to look how long packets may be. */
void weft__path_look_at_mtu(struct weft__path *path);

/* ---- receive.c: packets come in ---- */

unsigned int weft__path_rx(struct weft_port *port, struct weft_rx_frame *frames, unsigned int max);

/* Acknowledgements and the like, as far as nothing is to be handed up before. */
void weft__path_see_to_control(struct weft__path_port *port);

/* ---- incoming.c ---- */

/* 1: taken. 0: no room, it must come again. -WEFT_EPROTO. */
int weft__incoming_take(struct weft__path *path, const struct weft__frame *frame);
/* Takes a chunk if it follows the last one, and nothing else comes of it. False: it is for weft__incoming_take. */
bool weft__incoming_go_on(struct weft__path *path, const struct weft__frame *chunk);
/* The one with that number, if all of it has come. */
struct weft__incoming *weft__incoming_whole(struct weft__path *path, uint8_t stream, uint32_t sequence);
/* Offers the one whose turn it is, which is not whole, if it is ripe for that. */
void weft__incoming_offer(struct weft__path *path, uint8_t stream);
struct weft_rx_frame weft__incoming_frame(const struct weft__incoming *incoming);
/* Hands it up. */
void weft__incoming_lend(struct weft__incoming *incoming, struct weft_rx_frame *frame);
void weft__incoming_release(struct weft_path *path, uint32_t loan_id);
/* Those that are not lent; with all, also those. */
void weft__incoming_drop(struct weft__path *path, bool all);

/* ---- room.c: where large messages are put together ---- */

/* A buffer of its whole length; false: there is none now, and it waits. */
bool weft__room_for_all(struct weft__incoming *incoming);
/* At least room for the bytes that nobody had to grant; false: they must come again. */
bool weft__room_for_first(struct weft__incoming *incoming);
/* Gives those that wait what there is. */
void weft__room_look(struct weft__path_port *port);
/* All has come, or nobody wants it any more. */
void weft__room_is_whole(struct weft__incoming *incoming);
/* And it is used no more. */
void weft__room_give_back(struct weft__incoming *incoming);
/* Whether what comes without a grant may find no room. */
bool weft__room_is_tight(const struct weft__path *path);

/* ---- life.c: paths begin and end ---- */

/* The pool has nothing of that size: the layer above is asked for more. */
void weft__path_wants_memory(struct weft__path_port *port, size_t len_bytes);
/* Takes a path over from the runner: 0, or why it cannot be. */
int weft__path_begin(struct weft__path_port *port, struct weft__path *path);
/* Nothing more goes or comes; path_down is told in the next rx. */
void weft__path_end(struct weft__path *path, enum weft_down_reason reason);
/* The peer took leave. */
void weft__path_closed_by_peer(struct weft__path *path);
void weft__path_violation(struct weft__path *path, const char *what);
void weft__path_disconnect(struct weft_path *path);
/* The next step of parting. May free it. */
void weft__path_part(struct weft__path *path);
/* Tells what is to be told. */
void weft__paths_tell(struct weft__path_port *port);
/* The device is cut off: paths end to whose peers there is another way. */
void weft__paths_cut(struct weft__path_port *port);
/* Sets the timer by what the path waits for. */
void weft__path_schedule(struct weft__path *path);
/* The same, should there be nothing sooner than that. */
void weft__path_wake_by(struct weft__path *path, uint64_t deadline_ns);
void weft__path_free(struct weft__path *path);

#endif
