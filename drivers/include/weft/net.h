/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What a driver of datagrams is: packets between addresses, which may be lost, doubled, reordered or altered on the way.
 * Order, loss, congestion and everything about peers are the business of the layer above (fabric/path).
 *
 *   net driver   a kind of network ("udp"), one constant table
 *   net          what a node opens of it: a local address at which it is reached
 *   net port     the part of a net that one worker owns: it sends and receives packets
 *   net route    the way from a port to one remote address, resolved
 *
 * Ports of a net share its address. The first two bytes of a packet, in network order, are the index of the port that
 * shall receive it: the driver steers by them and reads nothing else. Port 0 belongs to the runner: there strangers
 * knock.
 */
#ifndef WEFT_NET_H
#define WEFT_NET_H

#include <weft/pool.h>
#include <weft/worker.h>

WEFT_BEGIN_DECLS

struct weft_net;
struct weft_net_driver;
struct weft_switch_queue;

#define WEFT_NET_STEER_BYTES 2 /* at the head of each packet: the index of the receiving port */
#define WEFT_NET_PORTS_MAX 65u /* the runner's and those of 64 workers */
#define WEFT_NET_PIECES_MAX 3u /* a packet is gathered from so many */
#define WEFT_NET_TEXT_MAX 80u  /* an address for people, with its end */
#define WEFT_NET_PAYLOAD_MAX 65000u
#define WEFT_NET_LEAVES_MAX 512u /* for whom a net that takes all may send */

/* An address as its driver writes it. Unused bytes are 0, so that two are equal when all of their bytes are. */
struct weft_net_address {
	uint8_t len_bytes;
	uint8_t bytes[31];
};

/* The mark of congestion that routers set (RFC 3168). */
enum weft_ecn { WEFT_ECN_NONE = 0, WEFT_ECN_ECT1 = 1, WEFT_ECN_ECT0 = 2, WEFT_ECN_CE = 3 };

enum weft_net_caps {
	WEFT_NET_WAKES = 1 << 0,     /* a sleeping worker is woken by packets */
	WEFT_NET_ECN = 1 << 1,       /* marks are sent and seen */
	WEFT_NET_CHECKSUM = 1 << 2,  /* what was altered on the way is dropped, as well as 16 bits can tell */
	WEFT_NET_REFERS = 1 << 3,    /* sends from where the pieces lie, and keeps their buffers until they have gone */
	WEFT_NET_FAULTS = 1 << 4,    /* takes faults in its options, and makes them */
	WEFT_NET_TAKES_ALL = 1 << 5, /* knows the option takes_all */
	WEFT_NET_SINGLE = 1 << 6,    /* a node has one net of it, which gets wherever it can get to */
	WEFT_NET_KNOCKS = 1 << 7,    /* packets for port 0 wake the runner, also where others wake nobody */
	WEFT_NET_OWNS =
		1 << 8, /* has a device for itself, whose addresses the kernel does not know: each must be named */
	WEFT_NET_CONTIGUOUS = 1 << 9,    /* sends a burst faster if its packets lie back to back, each in one piece */
	WEFT_NET_SHORT_BURSTS = 1 << 10, /* rx may return fewer packets than are waiting, though never none */
	WEFT_NET_RELAYED = 1 << 11,      /* another thread of this host forwards its packets; it has relay_delay_ns */
	WEFT_NET_UDP_SOCKET = 1 << 12,   /* its address is that of a kernel UDP socket, which closes with the process */
	WEFT_NET_QUEUES = 1 << 13,       /* a net that takes all may have worker_count ports: see weft_net_queue_of */
	WEFT_NET_LEAF_MEMORY =
		1 << 14, /* with release_buffers: sends from the memory of a switch's leaves; see below */
};

/* With WEFT_NET_LEAF_MEMORY, so many more regions have the indexes from WEFT_BUF_REGIONS on. They are leaves' segments. */
#define WEFT_NET_LEAF_REGIONS 1024u

#define WEFT_NET_QUEUES_MAX 32u
#define WEFT_NET_LEAF_STRIDE 128u /* between the steering bytes of two leaves of a shared net */
#define WEFT_NET_QUEUE_BUCKETS 64u

/*
 * Which port of a net that takes all should get a packet with these steering bytes. Runners share the first, and the workers of
 * all leaves are spread evenly. A driver may hand a packet to another port, but that costs a copy. Thread: any.
 */
static inline unsigned int weft_net_queue_of(unsigned int steer, unsigned int port_count)
{
	if (port_count == 1 || steer % WEFT_NET_LEAF_STRIDE == 0)
		return 0;
	return (steer - 1 + steer / WEFT_NET_LEAF_STRIDE) % WEFT_NET_QUEUE_BUCKETS % port_count;
}

/* The resolved way to one remote address; drivers put theirs behind it. */
struct weft_net_route {
	struct weft_net_port *port;
	struct weft_net_address to;
	uint32_t payload_max; /* bytes of a packet that pass unfragmented as far as is known here; may shrink */
};

/*
 * A driver with WEFT_NET_REFERS may read the last piece of a packet after tx has returned, if it has a buffer: of the port's pool,
 * in the net's arena. It holds a reference for so long, at most until the port is closed. Nobody writes these bytes again before
 * the buffer has come home.
 */
struct weft_net_piece {
	const void *data;
	uint32_t len_bytes;
	struct weft_buf *buf; /* whose memory that is; NULL: borrowed until tx returns */
};

struct weft_net_tx {
	struct weft_net_route *route;
	struct weft_net_piece pieces[WEFT_NET_PIECES_MAX]; /* the first one holds the steering bytes */
	uint8_t piece_count;
	uint8_t ecn; /* enum weft_ecn */
	/* A hint: a small message by itself, as questions and answers are. The next may be like it, and an answer may come at any moment. */
	bool is_awaited;
};

struct weft_net_rx {
	const void *data; /* aligned to 8 bytes; borrowed until the next rx of this port */
	uint32_t len_bytes;
	uint8_t ecn;
	struct weft_net_address from;
	struct weft_net_address to; /* at port 0: which of our addresses, without its socket; empty: the net has one */
};

struct weft_net_port {
	/*
	 * Sends packets in order; returns how many were taken: fewer means full, try later. A packet that is taken may
	 * still be lost, also here (no route, too long, refused by the system), which is counted. Thread: owner.
	 */
	unsigned int (*tx)(struct weft_net_port *port, const struct weft_net_tx *packets, unsigned int count);
	/* Receives up to max packets (at most max_burst). Empty ones and those without steering bytes never come up.
	 * Thread: owner. */
	unsigned int (*rx)(struct weft_net_port *port, struct weft_net_rx *packets, unsigned int max);
	/* Puts what tx keeps by buffer and has gone. Called each turn while reap_due. Thread: owner. */
	void (*reap)(struct weft_net_port *port);

	void *user;
	bool reap_due; /* the driver's: reap has something to do */
	struct weft_net *net;
	const struct weft_net_driver *driver;
	unsigned int index; /* which of the net's ports it is */
	unsigned int max_burst;
	/* What the steering bytes say of packets for this port: its index, where the net is alone at its address. The driver's
	 * and its owner's, any may read it. */
	uint16_t steer;
	/* The owner's: the route that it opens now is for one answer to a stranger, who may be refused when many knock. */
	bool answers;
	/* The driver's: how much of what tx has taken still waits on this machine, where nothing can overtake it. It falls in rx.
	 * 0 where that is not known. */
	uint32_t waiting_bytes;
	/* That of the driver's table, unless the driver sets another when it opens the port. */
	uint32_t payload_least;
	/* The owner's, where the net takes all: for which leaf the route is that it opens now, below WEFT_NET_LEAVES_MAX. By that a
	 * driver shares out what it has little of. */
	uint16_t leaf;
};

/* What loss detection starts from (RFC 9002, section 6). */
struct weft_net_timing {
	uint64_t granularity_ns; /* of timers and of the network's own delays */
	uint64_t ack_delay_ns;   /* how long a receiver may wait before it acknowledges */
	uint64_t probe_floor_ns; /* no probe is sent sooner after the last packet */
	uint64_t first_rtt_ns;   /* assumed until one was measured */
};

enum weft_net_flags {
	/* A packet for a port that the net does not have may come up at any other port, instead of being dropped. */
	WEFT_NET_ANY_INDEX = 1 << 0,
};

struct weft_net_opts {
	size_t size;
	const char *address; /* where it is reached, as the driver writes addresses; copied. NULL: any free one */
	struct weft_worker *runner;
	struct weft_arena *arena;
	struct weft_clock *clock;
	const char *faults;                   /* for "fault+NAME"; copied. NULL: nothing */
	const struct weft_net_driver *driver; /* set by weft_net_open */
	bool takes_all; /* port 0 gets every packet, whatever its steering bytes say; but see WEFT_NET_QUEUES */
	/* For nets that go through another process of this machine; as in weft_device_opts. Copied. */
	const char *name, *runtime_dir;
	const uint32_t *allowed_uids;
	unsigned int allowed_uid_count;
	uint64_t incarnation;      /* the arena's */
	unsigned int worker_count; /* how many workers will have a port from the beginning; 0: not known */
	/* The device says of itself that nothing comes or goes, and has for longer than a plug takes. NULL: nobody asks. Thread:
	 * runner. */
	void (*cut)(void *user);
	void *user;
	bool checks_itself; /* whoever receives has a better check sum in each packet: the driver need not work out its own */
	uint64_t flags; /* enum weft_net_flags */
};

struct weft_net_port_opts {
	size_t size;
	struct weft_worker *worker; /* whose thread calls the hot functions */
	struct weft_pool *pool;     /* for the driver's own buffers; owned by the worker. May be NULL for the runner */
	unsigned int index;         /* 0: the runner's. Each at most once at a time */
	void *user;
	struct weft_switch_queue *queue; /* as in weft_port_opts */
	bool accepts_shared_rx;          /* rx may return packets that another user can still write: see is_rx_shared */
};

struct weft_net_stats {
	uint64_t tx_packets, tx_bytes, rx_packets, rx_bytes;
	uint64_t tx_full;                /* times tx took fewer */
	uint64_t tx_dropped, rx_dropped; /* known to be lost here */
	uint64_t copies, copied_bytes;   /* of payload, made by the driver and by what is below it on this machine */
	uint64_t syscalls;
	uint64_t wakes;
};

/* From which source port the packets of a route come. */
enum weft_net_spread {
	WEFT_SPREAD_NONE = 0,    /* the net's own */
	WEFT_SPREAD_UNBOUND = 1, /* one of several, if the driver needs no further kernel socket for it */
	WEFT_SPREAD_ANY = 2,     /* one of several */
};

struct weft_net_driver {
	size_t size; /* of this table: older drivers stay valid, and what they lack is filled in */
	const char *name;
	uint32_t caps; /* enum weft_net_caps */
	struct weft_net_timing timing;

	/* Binds the address. Gives. -WEFT_EADDRINUSE, -WEFT_EACCES, -WEFT_EINVAL, -WEFT_ENODEV ... Thread: init. */
	int (*open)(const struct weft_net_opts *opts, struct weft_net **out);
	/* All ports must be closed. Sets *net to NULL. Thread: runner, or any when it is not running. */
	void (*close)(struct weft_net **net);
	/* The address at which it is reached, with what the system chose. Thread: any. */
	void (*address)(const struct weft_net *net, struct weft_net_address *out);
	/* Gives. Thread: init, or runner. */
	int (*port_open)(struct weft_net *net, const struct weft_net_port_opts *opts, struct weft_net_port **out);
	/* Its routes must be closed. Thread: any when neither worker nor runner run. */
	void (*port_close)(struct weft_net_port **port);
	/* Reads and writes addresses. -WEFT_EINVAL, with a sentence. text has WEFT_NET_TEXT_MAX. Thread: any. */
	int (*address_read)(const char *text, struct weft_net_address *out);
	void (*address_write)(const struct weft_net_address *address, char *text);
	/* Whether what is sent to it, or listened for there, never leaves this machine. Thread: any. */
	bool (*is_loopback)(const struct weft_net_address *address);
	/* The machine at an address: without what names one of its sockets, so that all processes there have the same; all of
	 * this machine's own are one. NULL: each address is a machine. Thread: any. */
	void (*host)(const struct weft_net_address *address, struct weft_net_address *out);
	/* The way to an address. Never blocks: what has to be asked for first is asked meanwhile. Gives. -WEFT_ENOMEM,
	 * -WEFT_EINVAL (not an address of this driver), -WEFT_EAGAIN (too many at once). Thread: the port's owner. */
	int (*route_open)(struct weft_net_port *port, const struct weft_net_address *to, struct weft_net_route **out);
	void (*route_close)(struct weft_net_route **route);
	/* Before the worker sleeps (true) and after (false); see weft_poller. Thread: owner. */
	void (*arm)(struct weft_net_port *port, bool on);
	/* Thread: any; counters may be some turns old. */
	void (*describe)(struct weft_net_port *port, struct weft_net_stats *out);
	/* The i-th thing that this net could not have: a sentence that says what, why and what would help; NULL past the
	 * end. Borrowed until close. Thread: init, or runner. */
	const char *(*degraded)(const struct weft_net *net, unsigned int i);

	const char *copies; /* what of a payload it copies by itself, for people to read */

	/* From now on what goes this way comes from that one of our addresses, which rx told in `to`. NULL: a net has one.
	 * Thread: the port's owner. */
	void (*route_from)(struct weft_net_route *route, const struct weft_net_address *own);
	/* Whether a packet can be sent there: it names a host, and one of its sockets. NULL: whatever is read can. Thread: any. */
	bool (*is_host)(const struct weft_net_address *address);
	/* Whether what comes from there, which is not where this way leads to, is from the same peer all the same: some send from
	 * ports that they choose. NULL: never. Thread: the port's owner. */
	bool (*is_also_from)(const struct weft_net_route *route, const struct weft_net_address *from);
	/* A packet of so many bytes passes on all ordinary routes, so small messages are kept within it. 0: 1200, which IPv6
	 * carries everywhere. */
	uint32_t payload_least;
	/* The peer does not answer, and may have restarted: what the driver knows of its queues is checked again. Never blocks.
	 * NULL: it knows nothing of them. Thread: the port's owner. */
	void (*route_refresh)(struct weft_net_route *route);
	/* With WEFT_NET_RELAYED: how long the packets of the last rx may have waited for the relay. Thread: the port's owner. */
	uint64_t (*relay_delay_ns)(struct weft_net_port *port);
	/* The buffer of the port's pool that holds this packet of the last rx, or NULL. The driver does not write to it again while the
	 * caller has a reference. It may start to receive into the pool only when it is first asked. May be NULL. Thread: owner. */
	struct weft_buf *(*rx_buffer)(struct weft_net_port *port, const void *data);
	/* With WEFT_NET_REFERS: waits briefly for the device, stops one that hangs, and puts all buffers that tx keeps. May be NULL.
	 * Thread: owner. */
	void (*release_buffers)(struct weft_net_port *port);
	/* As in weft_driver. With WEFT_NET_REFERS, a driver that has them also gets pieces whose buffers lie outside the arena
	 * (weft/pool.h), registered or not. Thread: any, also several at once. */
	int (*region_open)(struct weft_net *net, const struct weft_driver_region *region);
	void (*region_close)(struct weft_net *net, const struct weft_driver_region *region);
	/*
	 * Lets the caller write packets into the driver's buffers, which saves the copy that tx would make. Sets buffers[i] to
	 * room for lens[i] bytes, at any alignment. All packets have the route, the mark, the hint and the steering bytes of
	 * `first`, whose other bytes and lengths are ignored. Returns for how many of the count, from the first on, there is a
	 * buffer. With 0 nothing is reserved, and the caller uses tx. Otherwise it fills them all, and its next call on this port
	 * is commit. Other processes may see the buffers. Both NULL: there is only tx. Thread: the port's owner.
	 */
	unsigned int (*reserve)(struct weft_net_port *port, const struct weft_net_tx *first, const uint32_t *lens,
				void **buffers, unsigned int count);
	/* Sends the reserved packets; `first` is the same. Returns as tx does, and takes all buffers back. Thread: the port's owner. */
	unsigned int (*commit)(struct weft_net_port *port, const struct weft_net_tx *first);
	/* Whether another user can still write the packets of the last rx. NULL: never. Thread: the port's owner. */
	bool (*is_rx_shared)(struct weft_net_port *port);
	/*
	 * On a shared net: chooses the route's source port from now on. Returns whether that may be another than the net's own;
	 * nothing is received there. May be NULL. Thread: the port's owner.
	 */
	bool (*route_spread)(struct weft_net_route *route, enum weft_net_spread how);
};

/* A net driver by name: a built-in one; "fault+NAME"; or the one in libweft-NAME.so, which is looked for as weft_driver_find
 * does. NULL, with the last error. Borrowed for ever. Thread: any. */
WEFT_API const struct weft_net_driver *weft_net_driver_find(const char *name);
/* Who reads and writes the addresses of a network, by the network's name: a net driver does it for itself, and one does it for
 * each driver that reaches other machines without such help ("udp" for "verbs"). NULL, with the last error: no network has
 * that name. Borrowed for ever. Thread: any. */
WEFT_API const struct weft_net_driver *weft_net_addresses(const char *name);
/* The i-th built-in one, or NULL past the end. Thread: any. */
WEFT_API const struct weft_net_driver *weft_net_driver_at(unsigned int i);
/* Fills in the defaults. Thread: any. */
WEFT_API void weft_net_opts_init(struct weft_net_opts *opts, size_t size);
WEFT_API void weft_net_port_opts_init(struct weft_net_port_opts *opts, size_t size);
/* Opens a net and a port of it, as the functions of the table say: call these instead of them. They tell the driver which
 * one it is, and fill in what it leaves out. Gives. Thread: init. */
WEFT_API int weft_net_open(const struct weft_net_driver *driver, const struct weft_net_opts *opts,
			   struct weft_net **out);
WEFT_API int weft_net_port_open(const struct weft_net_driver *driver, struct weft_net *net,
				const struct weft_net_port_opts *opts, struct weft_net_port **out);
/* Whether something can be sent to an address, as far as its driver says. Thread: any. */
WEFT_API bool weft_net_is_host(const struct weft_net_driver *driver, const struct weft_net_address *address);
/* Whether a packet that came from there is from where this way leads to. Thread: the port's owner. */
WEFT_API bool weft_net_is_from(const struct weft_net_route *route, const struct weft_net_address *from);
/* What goes this way comes from that one of our addresses, where the driver has several; an empty one is whichever the system
 * takes. Thread: the port's owner. */
WEFT_API void weft_net_route_from(struct weft_net_route *route, const struct weft_net_address *own);

/* ---- modules ---- */

/* Changes with any structure of this file but weft_net_driver, which has its size, and options, which have theirs. */
#define WEFT_NET_DRIVER_ABI 6

/* What libweft-NAME.so exports under the name weft_net_driver_module, as a constant. */
struct weft_net_driver_module {
	uint32_t abi; /* WEFT_NET_DRIVER_ABI as it was built; stays first for ever */
	uint32_t reserved;
	const struct weft_net_driver *driver; /* whose name is NAME */
};
#define WEFT_NET_DRIVER_MODULE(table)                                               \
	extern WEFT_API const struct weft_net_driver_module weft_net_driver_module; \
	const struct weft_net_driver_module weft_net_driver_module = {WEFT_NET_DRIVER_ABI, 0, &(table)}

WEFT_END_DECLS

#endif
