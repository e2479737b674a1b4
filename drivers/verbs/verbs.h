/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Devices, ports and paths over RDMA devices, from the inside.
 *
 *   device   one address of one RDMA device, and what is registered with it; the runner's
 *   port     a completion queue, and buffers that all paths of a worker receive into (a shared receive queue)
 *   path     a reliable queue pair
 *
 * Small data goes in packets. A lent buffer stays where it is: the peer is told of a window into it, through which its device
 * reads the buffer into one of the peer's own, and closes the window when it is done. Nobody can write our memory.
 *
 * A path is its port's worker's from when it is handed over until it is destroyed, which the runner does.
 */
#ifndef VERBS_H
#define VERBS_H

#include "core/put_off.h"
#include "ip/address.h"
#include "verbs/error.h"
#include "verbs/place.h"
#include "verbs/recovery.h"
#include "verbs/region.h"
#include "verbs/wire.h"

#include <infiniband/verbs.h>
#include <pthread.h>
#include <rdma/rdma_cma.h>
#include <stdatomic.h>
#include <weft/assert.h>
#include <weft/worker.h>
#include <weft_internal/hash_table.h>
#include <weft_internal/session.h>

#define VERBS_SEGMENTS 1024u /* ids of segments are below this */
#define VERBS_RX_SLOTS 1024u /* of a piece; */
#define VERBS_RX_PIECES 16u  /* a port has one for each 30 peers, */
#define VERBS_TX_SLOTS 512u
#define VERBS_WINDOW 32u     /* as each may send so many packets with content before we have read them */
#define VERBS_REQUESTS 512u  /* work requests of a queue pair */
#define VERBS_LOANS 64u      /* what one peer reads of ours at a time */
#define VERBS_INCOMING 2048u /* of a port: loans that are read or held, and small data behind them */
#define VERBS_READ_BYTES (256u << 10)
#define VERBS_READS 4u /* of a path in flight */
#define VERBS_SHORT_READ_BYTES (16u << 10)
#define VERBS_SHORT_READS 32u /* after each urgent message */
#define VERBS_BURST 32u
#define VERBS_BATCH 32u /* work requests that go out with one ring of the doorbell */
#define VERBS_STREAMS 130u
#define VERBS_STREAM_ANSWERS 64u /* from here on: what is said of the peer's lanes, credits above all */
#define VERBS_STREAM_ALONE 128u
#define VERBS_BUCKETS 64u
#define VERBS_COOKIES_MAX 16384u /* cookies of a port that are lent, or returned and not reaped */
#define VERBS_NO_SLOT 0xffffu
#define VERBS_RECEIVED (UINT64_C(1) << 63) /* in the ids of receive requests */
#define VERBS_GREETERS 64u                 /* handshakes at a time */

struct verbs_port;
struct verbs_path;

/* A registered piece that holds one packet. */
struct verbs_slot {
	struct weft_list link;
	unsigned char *data;
	uint64_t sequence; /* of its receive request; 0: none is posted */
	uint32_t len_bytes;
	uint32_t queue_pair; /* whose packet it was */
	uint16_t refs;       /* frames in it that are looked at, and one while it is read */
	uint16_t index;
};

/* What one worker or device registers for packets. */
struct verbs_slots {
	struct weft_segment memory;
	struct ibv_mr *region;
	struct verbs_slot *slots;
	unsigned int count, free_count;
	struct weft_list free;
};

struct verbs_device {
	struct weft_device_opts opts;
	struct weft_net_address address;
	struct rdma_event_channel *channel;
	struct weft_fd_watch channel_watch;
	struct rdma_cm_id *listener;
	struct ibv_context *context;
	struct verbs_recovery recovery;
	/* What the NIC tells: events.c. */
	struct weft_fd_watch async_watch;
	struct weft_list in_devices;
	struct weft_work_item news;
	struct weft_timer link; /* runs while it is down */
	bool is_cut;            /* it was down for too long, and is */
	struct ibv_pd *domain;
	struct ibv_device_attr attr;
	/* Linux's software device: when it sends something again after a loss, it opens windows behind it once more and fails.
	 * So they are opened when nothing is in flight. */
	bool is_software;
	int traffic_class; /* -1: the connection manager's default */
	/* By the ids of segments. The runner registers, workers look up; see memory.c. */
	_Atomic(struct ibv_mr *) regions[VERBS_SEGMENTS];
	_Atomic uint64_t wanted[VERBS_SEGMENTS / 64];
	struct verbs_regions application;
	struct weft_list ports; /* of which each is told when memory was registered; */
	/* Handshakes: each has two slots, to receive and to send. */
	struct ibv_comp_channel *handshake_events;
	struct weft_fd_watch handshake_watch;
	struct ibv_cq *handshake_cq;
	struct verbs_slots handshake_slots;
	struct verbs_path *greeters[VERBS_GREETERS];
	struct weft_list paths; /* the runner's: not destroyed */
	struct weft__put_offs put_offs;
	struct weft_timer recheck; /* with keys: whether peers are still trusted */
	struct weft__refusal_log refusal_log;
	uint64_t plaintext_log_ns; /* when the next warning may be logged */
	unsigned int renewals;
};

/* A buffer that the peer reads. */
struct verbs_lent {
	struct ibv_mw *window;
	struct weft_buf *buf;
	uint64_t cookie, len_bytes;
	uint32_t key, id;
	uint16_t generation;
	uint16_t next_free;
};

/* Something that came and was not handed up, or a loan that was and is not released. */
struct verbs_incoming {
	struct weft_list link; /* free, or of its path: in the order in which they came, or lent */
	struct weft_list in_fetching;
	struct verbs_path *path;
	struct verbs_slot *slot;
	struct verbs_read read;
	uint8_t stream;
	bool ready;
	struct weft_buf *buf; /* of a loan: what it is read into */
	char *place;          /* or there instead; see place.c */
	uint64_t asked_bytes, wanted_bytes;
	uint32_t reads, last_read; /* in flight, and `posted` of the path at the last */
	uint32_t place_key;
};

enum verbs_state {
	VERBS_MADE,    /* the worker knows it; the layer above does not */
	VERBS_UP,      /* it does */
	VERBS_DOWN,    /* it was told of the end */
	VERBS_CLOSING, /* it has let it go: what was taken is still sent */
	VERBS_GONE,    /* and nothing is left to do but to destroy it */
};

/* What one owner of a path tells the other. */
enum verbs_to_worker {
	VERBS_TELL_START = 1 << 0,     /* here it is */
	VERBS_TELL_FAILED = 1 << 1,    /* there is none */
	VERBS_TELL_DIED = 1 << 2,      /* the peer has gone without a word */
	VERBS_TELL_DRAIN = 1 << 3,     /* nothing more will complete: take what has */
	VERBS_TELL_DESTROYED = 1 << 4, /* no device accesses its buffers any more */
	VERBS_TELL_REMOVED = 1 << 5,   /* its device has gone away */
	VERBS_TELL_FENCED = 1 << 6,    /* revocations of its peer would be missed */
};
enum verbs_to_runner {
	VERBS_TELL_STARTED = 1 << 0,
	VERBS_TELL_WINDOWS = 1 << 1,  /* it needs some */
	VERBS_TELL_REGISTER = 1 << 2, /* segments */
	VERBS_TELL_DESTROY = 1 << 3,
	VERBS_TELL_LAST = 1 << 4, /* the device says that nothing more will complete */
	VERBS_TELL_DRAINED = 1 << 5,
	VERBS_TELL_HANG_UP = 1 << 6, /* with BURY: the peer may not know of the end */
};
/* What a device is told, and then its ports. */
enum verbs_to_device { VERBS_TELL_LINK_UP = 1 << 0, VERBS_TELL_LINK_DOWN = 1 << 1 };
enum verbs_to_port { VERBS_TELL_AWAKE = 1, VERBS_TELL_CUT = 2, VERBS_TELL_ATTACH = 4, VERBS_TELL_DETACH = 8 };

struct verbs_path {
	struct weft_path base;
	struct verbs_port *port;
	struct ibv_qp *qp;
	uint32_t qp_number;
	uint32_t copied_max_bytes; /* packets up to this are copied into the request itself */

	/* the worker's */
	uint8_t state;
	bool ending, broken;   /* it goes down when what came is handed up; broken: without waiting for loans */
	bool established;      /* the peer has sent on it: it stands */
	uint8_t silent_checks; /* for so many it has not */
	bool destroyed, destroy_requested;
	bool bye_sent, bye_received;
	bool has_ready; /* something in held may be ready */
	enum weft_down_reason reason;
	const char *why; /* it ended, for people; NULL: somebody wanted it */
	struct weft_list in_port, in_changed, in_active, in_owing, in_starved;
	struct weft_hash_node by_queue_pair; /* its hash is qp_number */
	struct weft_list arrived;            /* slots to be read */
	uint64_t last_receive;               /* the sequence of its last completed receive request */
	uint32_t arrived_at;                 /* so far the first of them was */
	unsigned int unread;                 /* packets that cost the peer a credit, and were not given back */
	unsigned int owed;                   /* credits that it is to be told of */
	struct weft_list held, lent_up, fetching;
	unsigned int held_count, held_alone, loans_in;
	unsigned int places; /* of the port's incoming */
	uint16_t held_of[VERBS_STREAMS];
	unsigned int reads;
	unsigned int short_reads; /* so many more are short and one at a time, for the sake of urgent messages */
	uint64_t incoming_bytes;
	struct verbs_slot *open;  /* a packet that is being filled */
	unsigned int packets;     /* slots that it has, to send from */
	unsigned int window;      /* packets with content that may go */
	uint32_t posted, retired; /* work requests */
	unsigned int unsignalled;
	uint32_t checked_posted; /* as it was when it was last seen to */
	uint32_t pinged_posted;  /* posted, after its last ping */
	struct weft_list sending;
	uint16_t serial; /* in the ids of its work requests */
	uint16_t lent_free;
	unsigned int lent_count;
	uint64_t lent_bytes;
	/* Of small messages: those in the open packet, and those that have arrived once `retired` reaches unacked_until. */
	uint64_t open_bytes, unacked_bytes;
	uint32_t unacked_until;
	uint64_t linger_ns; /* when it no longer waits */

	_Atomic(struct verbs_lent *) lent; /* the runner makes them, at the first loan */

	/* the runner's */
	struct verbs_device *device;
	struct rdma_cm_id *id;
	struct weft_list in_device;
	struct weft_timer timer; /* of its handshake; then until it is drained */
	struct weft_list in_stopped;
	bool stopped;      /* the device is to say what it took last */
	bool asks;         /* we did */
	bool told;         /* the worker knows of it */
	bool is_receiving; /* a receive is posted for the handshake */
	int greeter;       /* its handshake slot; -1: none any more */
	struct verbs_greeting theirs, mine;
	struct {
		struct weft__session *session; /* NULL: the peer is not authenticated */
		uint32_t sent_bytes, turns;
		bool is_refused, renews;    /* renews: it only repeats the handshake of its partner */
		struct verbs_path *partner; /* a path and its renewal point at each other */
		uint64_t untrusted_ns;      /* when it is closed unless renewed; 0: the peer is trusted */
	} auth;
	char to[WEFT_DEVICE_ADDRESS_MAX]; /* where the peer listens */
	void *request;
	int error;
	char refusal[160];

	struct weft_work_item to_worker, to_runner;
};

/* Work requests of one path that go out together. */
struct verbs_batch {
	struct verbs_path *path;
	unsigned int count;
	struct ibv_send_wr requests[VERBS_BATCH];
	struct ibv_sge pieces[VERBS_BATCH];
	struct verbs_frame frames[VERBS_BATCH]; /* packets without content */
	struct verbs_slot *copied[VERBS_BATCH]; /* slots that are free again once they went out */
	struct verbs_lent *opened[VERBS_BATCH]; /* whose windows have new keys then */
};

struct verbs_port {
	struct weft_port base;
	struct verbs_device *device;
	struct weft_worker *worker;
	struct weft_pool *pool;
	uint64_t loan_quota_bytes;
	struct ibv_comp_channel *events;
	struct weft_fd_watch events_watch;
	bool is_watched;           /* from the first sleep on, since the port may open while its worker runs */
	bool is_detached;          /* the queues and the registrations of the slots are the runner's: see recovery.c */
	_Atomic bool is_detaching; /* the runner has asked for that */
	struct ibv_cq *cq;
	int cq_entries;
	int completions; /* that it has room for, beside those of all that is in flight */
	struct ibv_srq *srq;
	uint64_t receives_posted;
	bool (*on_room)(struct weft_path *path); /* NULL: no sender waits */
	struct verbs_slots rx[VERBS_RX_PIECES], tx;
	_Atomic unsigned int rx_made;  /* the runner makes them, */
	unsigned int rx_taken;         /* and the worker takes them, */
	unsigned int rx_max, promises; /* the runner's: at most, and for how many paths */
	struct weft_work_item wake;
	struct weft_list in_device;
	struct weft_timer look;
	uint64_t looks;                       /* how often that timer has fired */
	struct weft_list paths;               /* all that were not freed */
	struct weft_hash_table by_queue_pair; /* of them */
	struct weft_hash_bucket buckets[VERBS_BUCKETS];
	struct verbs_path *last;               /* of them, the last that was looked for */
	struct weft_list changed;              /* paths that are to go up or down */
	struct weft_list active;               /* paths that may have frames to deliver */
	struct weft_list owing;                /* that owe credits */
	struct weft_list starved;              /* with loans that wait for memory */
	struct weft_list offers;               /* incoming loans whose start has been read, by in_fetching */
	struct weft_list unfilled;             /* slots to be posted again */
	struct verbs_slot *spent[VERBS_BURST]; /* of what the last rx handed up */
	unsigned int unfilled_count, spent_count, path_count;
	struct verbs_batch batch;
	struct weft_list free_incoming;
	unsigned int free_places;
	struct verbs_incoming *incoming;
	uint64_t *returned; /* cookies of released loans: a ring */
	unsigned int returned_first, returned_count, cookies_out;
	uint16_t next_serial;
	bool closing; /* no events */
	struct weft_driver_stats stats;
};

static inline struct verbs_port *weft__verbs_port_of(struct weft_port *base)
{
	return WEFT_CONTAINER_OF(base, struct verbs_port, base);
}

static inline struct verbs_path *weft__verbs_path_of(struct weft_path *base)
{
	return WEFT_CONTAINER_OF(base, struct verbs_path, base);
}

/* On a list, if it is on none. */
static inline void weft__verbs_note(struct weft_list *list, struct weft_list *link)
{
	if (weft_list_empty(link))
		weft_list_push_back(list, link);
}

/* ---- memory.c: registered memory ---- */

int weft__verbs_slots_open(struct verbs_slots *slots, unsigned int count);
int weft__verbs_slots_register(struct verbs_device *device, struct verbs_slots *slots);
void weft__verbs_slots_deregister(struct verbs_slots *slots);
void weft__verbs_slots_close(struct verbs_slots *slots);
/* That of a segment; NULL: it is being registered. What cannot be ends the path. Thread: the port's worker. */
struct ibv_mr *weft__verbs_region(struct verbs_path *path, uint32_t segment_id);
/* Registers what is wanted. Thread: runner. */
void weft__verbs_register_wanted(struct verbs_device *device);
void weft__verbs_regions_close(struct verbs_device *device);

/* ---- device.c ---- */
/* The runner watches a descriptor, which will not block any more. */
int weft__verbs_watch(struct verbs_device *device, struct weft_fd_watch *watched, int fd, weft_fd_fn *ready);

/* ---- listen.c ---- */
/* -WEFT_ENODEV, -WEFT_EADDRINUSE, -WEFT_EINVAL. Thread: init. */
int weft__verbs_listen(struct verbs_device *device, const char *address);
/* From which address of this machine the kernel gets to a peer's; "": it does not, or it is our own, or WEFT_VERBS_DEVICE says. */
void weft__verbs_near(const char *to, char *text);

/* ---- handshake.c, hello.c: how paths are made. Thread: runner ---- */

int weft__verbs_connect(struct weft_port *port, const char *to, const struct weft_hello *mine, void *request);
/* Starts a connection, without a hello yet. Sets *out only on success. */
int weft__verbs_dial(struct verbs_port *port, const char *to, struct verbs_path **out);
/* What the connection manager tells. */
void weft__verbs_on_channel(struct weft_fd_watch *watch, uint32_t events, void *device);
/* Creates the handshake queue pair, once the route is resolved. */
int weft__verbs_handshake_open(struct verbs_path *path); /* -WEFT_EAGAIN: too many at the moment */
/* The handshake is over, or will not be. The queue pair stays as long as its connection: whoever got its number for a new one would
 * end this. */
void weft__verbs_handshake_end(struct verbs_path *path);
int weft__verbs_send_hello(struct verbs_path *path);
void weft__verbs_on_handshake_cq(struct weft_fd_watch *watch, uint32_t events, void *device);
/* Sends a message, and posts the receive for the next. */
int weft__verbs_send_auth(struct verbs_path *path, const struct verbs_auth *message);
void weft__verbs_peer_address(const struct verbs_path *path, struct weft_net_address *out);
/* The worker has taken a path that the peer asked for. */
void weft__verbs_send_reply(struct verbs_path *path);
/* No path comes of it: whoever asked is told. */
void weft__verbs_fail(struct verbs_path *path, int error, const char *why);

/* ---- auth.c. Thread: runner. The first three may fail the path ---- */

/* The connecting side authenticates, if the device has keys, and then sends its hello. */
void weft__verbs_auth_begin(struct verbs_path *path);
void weft__verbs_auth_receive(struct verbs_path *path, const struct verbs_auth *message);
/* Opens and checks the peer's hello. False: the peer is refused. */
bool weft__verbs_auth_admit(struct verbs_path *path);
void weft__verbs_auth_seal(struct verbs_path *path);
/* See weft/driver.h. Thread: the port's worker. */
const struct weft_auth *weft__verbs_auth_of(const struct weft_path *path);

/* ---- queue_pair.c: queue pairs of paths. Thread: runner ---- */

/* Whether the port may have one more. -WEFT_ENOSPC. */
int weft__verbs_check_room(const struct verbs_port *port);
/* Makes it, not yet connected. */
int weft__verbs_path_make(struct verbs_path *path);
/* Connects it with the peer's. */
int weft__verbs_path_join(struct verbs_path *path);
/*
 * The end of one that a worker has: the queue pair stops, the worker takes what is complete, and then it is destroyed. What the
 * device had taken of the receives that all paths share would else be lost with it. hangs_up: the peer is told at once.
 */
void weft__verbs_stop(struct verbs_path *path, bool hangs_up);
void weft__verbs_stopped(struct verbs_path *path);
/* Ends everything that devices know of the path. */
void weft__verbs_destroy(struct verbs_path *path);

/* ---- lifecycle.c: a path's beginning and end ---- */

struct verbs_path *weft__verbs_path_new(struct verbs_device *device, struct verbs_port *port);
/* Once neither the runner nor the worker need it. */
void weft__verbs_path_free(struct verbs_path *path);
/* Runs the work items of a port or a device that closes, while their worker does not run. */
void weft__verbs_run_pending(struct weft_worker *worker, const void *group);
/* It will go down. Thread: worker, as all that follow. */
void weft__verbs_path_end(struct verbs_path *path, enum weft_down_reason reason, const char *why);
/* Tells the layer above what goes up and down. */
void weft__verbs_report_changes(struct verbs_port *port);
void weft__verbs_disconnect(struct weft_path *path);
/* Whether what a path that was let go still has to say has been said. */
void weft__verbs_linger(struct verbs_path *path, uint64_t now_ns);
void weft__verbs_look(struct weft_timer *timer, void *port);

/* ---- port.c ---- */
int weft__verbs_port_open(struct weft_device *device, const struct weft_port_opts *opts, struct weft_port **out);
void weft__verbs_port_close(struct weft_port **port);

/* ---- request.c: work requests ---- */

/* What one was, when it is complete. */
enum verbs_request { VERBS_REQUEST_SEND, VERBS_REQUEST_READ };

/* Room for count more. All that is in flight may end at once, so the completions are shared as packets are. */
static inline bool weft__verbs_has_room(const struct verbs_path *path, unsigned int count)
{
	int in_flight = (int)(path->posted - path->retired);

	return in_flight + (int)count <= (int)VERBS_REQUESTS && in_flight < path->port->completions;
}
/* The next one, to be filled by the caller but for its id and flags. There is room. */
struct ibv_send_wr *weft__verbs_request(struct verbs_path *path, enum verbs_request what, unsigned int index,
					bool signalled);
/* A slot to send a packet from; NULL: others shall have those that are left. */
struct verbs_slot *weft__verbs_packet_take(struct verbs_path *path);
void weft__verbs_packet_give(struct verbs_path *path, struct verbs_slot *slot);
/* A packet in such a slot, which it takes. */
void weft__verbs_send_slot(struct verbs_path *path, struct verbs_slot *slot);
/* A packet without content; key: of the peer's window that it closes, if it is VERBS_DONE. */
void weft__verbs_say(struct verbs_path *path, enum verbs_kind kind, uint64_t meta, uint32_t key);
/* Rings the doorbell for what was requested. */
void weft__verbs_ring(struct verbs_port *port);
/* Looks at what is complete: at some of it, or at all. */
void weft__verbs_harvest(struct verbs_port *port);
void weft__verbs_harvest_all(struct verbs_port *port);
void weft__verbs_await_room(struct weft_port *port, bool (*on_room)(struct weft_path *path));
struct verbs_path *weft__verbs_path_find(struct verbs_port *port, uint32_t queue_pair);

/* ---- tx.c ---- */
int weft__verbs_send(struct weft_path *path, enum weft_class class_, uint64_t meta, const void *data,
		     uint32_t len_bytes, unsigned int flags);
unsigned int weft__verbs_tx(struct weft_path *path, enum weft_class class_, const struct weft_tx_frame *frames,
			    unsigned int count, unsigned int flags, int *why);
void weft__verbs_flush(struct weft_port *port);
/* Sends the packet that is being filled, if there is one. */
void weft__verbs_close_packet(struct verbs_path *path);
uint64_t weft__verbs_unacked_bytes(struct weft_path *path);
/* Tells peers what was read, where it is time to. */
void weft__verbs_return_credits(struct verbs_port *port);

/* ---- lend.c: buffers that peers read ---- */
/* 0, -WEFT_ENXIO (not yet registered, or no windows yet), -WEFT_EQUOTA, -WEFT_EAGAIN. */
int weft__verbs_lend(struct verbs_path *path, const struct weft_tx_frame *frame, struct verbs_lend *out);
int weft__verbs_share(struct weft_path *path, uint32_t segment_id);
/* Makes windows. Thread: runner. */
void weft__verbs_windows_make(struct verbs_path *path);
void weft__verbs_windows_close(struct verbs_path *path);
/* The peer has read one, and closed this window. False: it cannot be. */
bool weft__verbs_lent_done(struct verbs_path *path, uint64_t loan, uint32_t key);
/* Releases all loans: no device reads them. */
void weft__verbs_lent_release_all(struct verbs_path *path);
unsigned int weft__verbs_reap(struct weft_port *port, uint64_t *cookies, unsigned int max);

/* ---- fetch.c: loans of peers, read into our own buffers ---- */
/* Begins; what waits for memory goes on by itself. */
void weft__verbs_fetch(struct verbs_incoming *incoming);
/* Requests what is wanted of it and has not been asked for. */
void weft__verbs_fetch_more(struct verbs_incoming *incoming);
void weft__verbs_fetched(struct verbs_incoming *incoming);
/* Once a turn: what had no memory. */
void weft__verbs_retry_starved(struct verbs_port *port);

/* ---- rx.c ---- */
unsigned int weft__verbs_rx(struct weft_port *port, struct weft_rx_frame *frames, unsigned int max);
void weft__verbs_release(struct weft_path *path, uint32_t loan_id);
/* Whether it may hold something more that is not handed up at once, or not given back: no more than there is room for, so that
 * there is always some for others. */
static inline bool weft__verbs_may_hold(const struct verbs_path *path)
{
	return path->places < path->port->free_places;
}
void weft__verbs_incoming_free(struct verbs_incoming *incoming);
/* Forgets all that came and was not handed up, but for buffers that a device may write. */
void weft__verbs_forget(struct verbs_path *path);

#endif
