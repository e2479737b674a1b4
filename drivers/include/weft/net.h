/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The interface of datagram drivers. Such a driver carries packets between addresses, and packets may be lost,
 * duplicated, reordered or corrupted. Ordering, loss recovery, congestion control and peers are handled by the layer
 * above (fabric/path).
 *
 *   net driver   a kind of network ("udp"), one constant table
 *   net          a node's instance of the driver, with a local address
 *   net port     the part of a net that one worker owns: it sends and receives packets
 *   net route    a resolved route from a port to one remote address
 *
 * The ports of a net share its address. The first two bytes of a packet, in network byte order, are the index of the
 * receiving port. The driver steers by these bytes and reads nothing else. Port 0 belongs to the runner, and receives
 * connection requests from unknown peers.
 */
#ifndef WEFT_NET_H
#define WEFT_NET_H

#include <weft/pool.h>
#include <weft/worker.h>

WEFT_BEGIN_DECLS

struct weft_net;
struct weft_net_driver;
struct weft_switch_queue;

#define WEFT_NET_STEER_BYTES 2 /* at the start of each packet: the index of the receiving port */
#define WEFT_NET_PORTS_MAX 65u /* one for the runner, and 64 for workers */
#define WEFT_NET_PIECES_MAX 3u /* the most pieces that a packet is gathered from */
#define WEFT_NET_TEXT_MAX 80u  /* bytes of an address as text, with the terminating zero */
#define WEFT_NET_PAYLOAD_MAX 65000u
#define WEFT_NET_LEAVES_MAX 512u /* the most leaves for which a net with takes_all may send */

/* An address in its driver's encoding. Unused bytes are 0, so two addresses are equal if all their bytes are. */
struct weft_net_address {
	uint8_t len_bytes;
	uint8_t bytes[31];
};

/* The explicit congestion notification field (RFC 3168). */
enum weft_ecn { WEFT_ECN_NONE = 0, WEFT_ECN_ECT1 = 1, WEFT_ECN_ECT0 = 2, WEFT_ECN_CE = 3 };

enum weft_net_caps {
	WEFT_NET_WAKES = 1 << 0,    /* packets wake a sleeping worker */
	WEFT_NET_ECN = 1 << 1,      /* ECN marks are sent and received */
	WEFT_NET_CHECKSUM = 1 << 2, /* corrupted packets are dropped, as far as a 16-bit checksum detects them */
	/* sends pieces without a copy, and keeps their buffers until they are transmitted */
	WEFT_NET_REFERS = 1 << 3,
	WEFT_NET_FAULTS = 1 << 4,    /* injects the faults named in its options */
	WEFT_NET_TAKES_ALL = 1 << 5, /* supports the option takes_all */
	WEFT_NET_SINGLE = 1 << 6,    /* a node has one net of this driver, for all destinations that it can reach */
	WEFT_NET_KNOCKS = 1 << 7,    /* packets for port 0 wake the runner, even if other packets wake no worker */
	/* Owns a device whose addresses the kernel does not know, so each address must be given explicitly */
	WEFT_NET_OWNS = 1 << 8,
	/* sends a burst faster if its packets are adjacent in memory, each in one piece */
	WEFT_NET_CONTIGUOUS = 1 << 9,
	WEFT_NET_SHORT_BURSTS = 1 << 10, /* rx may return fewer packets than are waiting, though never none */
	WEFT_NET_RELAYED = 1 << 11,      /* another thread of this host forwards its packets; it has relay_delay_ns */
	WEFT_NET_UDP_SOCKET = 1 << 12,   /* its address is that of a kernel UDP socket, which closes with the process */
	WEFT_NET_QUEUES = 1 << 13,       /* a net with takes_all may have worker_count ports: see weft_net_queue_of */
	WEFT_NET_LEAF_MEMORY =
		1 << 14, /* with release_buffers: sends from the memory of a switch's leaves; see below */
};

/* With WEFT_NET_LEAF_MEMORY, this many extra regions have the indexes from WEFT_BUF_REGIONS on. They are the leaves'
 * segments. */
#define WEFT_NET_LEAF_REGIONS 1024u

#define WEFT_NET_QUEUES_MAX 32u
#define WEFT_NET_LEAF_STRIDE 128u /* the distance between the steering values of two leaves of a shared net */
#define WEFT_NET_QUEUE_BUCKETS 64u

/*
 * Returns which port of a net with takes_all should get a packet with these steering bytes. Runners share the first,
 * and the workers of all leaves are spread evenly. A driver may hand a packet to another port, but that costs a copy.
 * Thread: any.
 */
static inline unsigned int weft_net_queue_of(unsigned int steer, unsigned int port_count)
{
	if (port_count == 1 || steer % WEFT_NET_LEAF_STRIDE == 0)
		return 0;
	return (steer - 1 + steer / WEFT_NET_LEAF_STRIDE) % WEFT_NET_QUEUE_BUCKETS % port_count;
}

/* A resolved route to one remote address. A driver appends its private fields. */
struct weft_net_route {
	struct weft_net_port *port;
	struct weft_net_address to;
	uint32_t payload_max; /* The largest packet that is known to pass without fragmentation; may shrink */
};

/*
 * A piece of a packet. A driver with WEFT_NET_REFERS may read the last piece after tx has returned, if that piece has a
 * buffer from the port's pool in the net's arena. The driver holds a reference meanwhile, at most until the port is
 * closed. The bytes must not be written until the buffer has been released.
 */
struct weft_net_piece {
	const void *data;
	uint32_t len_bytes;
	struct weft_buf *buf; /* the buffer that holds the data; if NULL, the data is borrowed until tx returns */
};

struct weft_net_tx {
	struct weft_net_route *route;
	struct weft_net_piece pieces[WEFT_NET_PIECES_MAX]; /* the first one holds the steering bytes */
	uint8_t piece_count;
	uint8_t ecn; /* enum weft_ecn */
	/* A hint that this is a single small message, such as a request or a reply. The next packet may be similar,
	 * and a reply may arrive at any moment. */
	bool is_awaited;
};

struct weft_net_rx {
	const void *data; /* aligned to 8 bytes; borrowed until the next rx of this port */
	uint32_t len_bytes;
	uint8_t ecn;
	struct weft_net_address from;
	/* At port 0: the local address that received the packet, without its port number. Empty if the net has only
	 * one */
	struct weft_net_address to;
};

struct weft_net_port {
	/* Sends packets in order, and returns how many were accepted. Fewer than count means that the queue is full;
	 * try again later. An accepted packet may still be lost, even on this host (no route, too long, or refused
	 * by the system). Such local losses are counted. Thread: owner. */
	unsigned int (*tx)(struct weft_net_port *port, const struct weft_net_tx *packets, unsigned int count);
	/* Receives up to max packets (at most max_burst). It never returns empty packets, or packets without
	 * steering bytes. Thread: owner. */
	unsigned int (*rx)(struct weft_net_port *port, struct weft_net_rx *packets, unsigned int max);
	/* Releases the buffers that tx has kept and that have been transmitted. Called in each turn while reap_due
	 * is set. Thread: owner. */
	void (*reap)(struct weft_net_port *port);

	void *user;
	bool reap_due; /* set by the driver when reap has work to do */
	struct weft_net *net;
	const struct weft_net_driver *driver;
	unsigned int index; /* the port's index in its net */
	unsigned int max_burst;
	/* The steering value of packets for this port, which is its index if the net is alone at its address. The
	 * driver and the port's owner write it, and any thread may read it. */
	uint16_t steer;
	/* Set by the owner: the route being opened is for a single reply to an unknown peer, and may be refused if
	 * many connection requests arrive. */
	bool answers;
	/* Set by the driver: the bytes that tx has accepted and that still wait on this host, in a queue where
	 * nothing can overtake them. rx lowers it. 0 if unknown. */
	uint32_t waiting_bytes;
	/* The value in the driver's table, unless the driver sets another when it opens the port. */
	uint32_t payload_least;
	/* Set by the owner of a net with takes_all: the leaf for which the route being opened is meant, below
	 * WEFT_NET_LEAVES_MAX. A driver uses it to share scarce resources fairly. */
	uint16_t leaf;
};

/* The initial parameters of loss detection (RFC 9002, section 6). */
struct weft_net_timing {
	uint64_t granularity_ns; /* of timers and of the network's own delays */
	uint64_t ack_delay_ns;   /* how long a receiver may wait before it acknowledges */
	uint64_t probe_floor_ns; /* the least time between the last packet and a probe */
	uint64_t first_rtt_ns;   /* the round trip that is assumed until one has been measured */
};

enum weft_net_flags {
	/* A packet for a port that the net does not have may be delivered at any other port, instead of being
	 * dropped. */
	WEFT_NET_ANY_INDEX = 1 << 0,
};

struct weft_net_opts {
	size_t size;
	const char *address; /* The local address, in the driver's syntax; copied. NULL selects any free one */
	struct weft_worker *runner;
	struct weft_arena *arena;
	struct weft_clock *clock;
	const char *faults;                   /* for "fault+NAME"; copied. May be NULL */
	const struct weft_net_driver *driver; /* set by weft_net_open */
	bool takes_all; /* port 0 gets every packet, whatever its steering bytes say; but see WEFT_NET_QUEUES */
	/* For nets that go through another process of this host; as in weft_device_opts. Copied. */
	const char *name, *runtime_dir;
	const uint32_t *allowed_uids;
	unsigned int allowed_uid_count;
	uint64_t incarnation;      /* the arena's */
	unsigned int worker_count; /* how many workers have a port from the start; 0 if unknown */
	/* Called when the device reports that its link is down, and has been for longer than replugging a cable
	 * takes. May be NULL. Thread: runner. */
	void (*cut)(void *user);
	void *user;
	/* Each packet has a stronger checksum that its receiver verifies, so the driver need not compute its own */
	bool checks_itself;
	uint64_t flags; /* enum weft_net_flags */
};

struct weft_net_port_opts {
	size_t size;
	struct weft_worker *worker; /* the worker whose thread calls the data-path functions */
	struct weft_pool *pool;     /* for the driver's own buffers; owned by the worker. May be NULL for the runner */
	unsigned int index;         /* 0 for the runner's port. An index can be open only once */
	void *user;
	struct weft_switch_queue *queue; /* as in weft_port_opts */
	bool accepts_shared_rx;          /* rx may return packets that another user can still write: see is_rx_shared */
};

struct weft_net_stats {
	uint64_t tx_packets, tx_bytes, rx_packets, rx_bytes;
	uint64_t tx_full;                /* calls of tx that accepted fewer packets than offered */
	uint64_t tx_dropped, rx_dropped; /* packets known to be lost on this host */
	uint64_t copies, copied_bytes;   /* payload copies by the driver and by the layers below it on this host */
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
	size_t size; /* The size of this table. Older drivers stay valid, and their missing fields get defaults */
	const char *name;
	uint32_t caps; /* enum weft_net_caps */
	struct weft_net_timing timing;

	/* Binds the address. The caller owns the result. -WEFT_EADDRINUSE, -WEFT_EACCES, -WEFT_EINVAL, -WEFT_ENODEV
	 * ... Thread: init. */
	int (*open)(const struct weft_net_opts *opts, struct weft_net **out);
	/* Closes the net, whose ports must all be closed. Sets *net to NULL. Thread: runner, or any when it is not
	 * running. */
	void (*close)(struct weft_net **net);
	/* Gets the local address, including any part that the system chose. Thread: any. */
	void (*address)(const struct weft_net *net, struct weft_net_address *out);
	/* Opens a port. The caller owns the result. Thread: init, or runner. */
	int (*port_open)(struct weft_net *net, const struct weft_net_port_opts *opts, struct weft_net_port **out);
	/* Closes a port, whose routes must all be closed. Thread: any, while neither the worker nor the runner is
	 * running. */
	void (*port_close)(struct weft_net_port **port);
	/* Parse and format an address. address_read fails with -WEFT_EINVAL and sets the error message. text holds
	 * WEFT_NET_TEXT_MAX bytes. Thread: any. */
	int (*address_read)(const char *text, struct weft_net_address *out);
	void (*address_write)(const struct weft_net_address *address, char *text);
	/* Returns whether traffic to this address, or a listener at it, stays within this host. Thread: any. */
	bool (*is_loopback)(const struct weft_net_address *address);
	/* Gets the host part of an address, which is the same for all processes on that host. All addresses of the
	 * local host give one result. If NULL, each address counts as a host. Thread: any. */
	void (*host)(const struct weft_net_address *address, struct weft_net_address *out);
	/* Opens a route to an address. It never blocks: any address resolution runs in the background. The caller
	 * owns the result. Errors: -WEFT_ENOMEM, -WEFT_EINVAL (not an address of this driver), -WEFT_EAGAIN (too
	 * many at once). Thread: the port's owner. */
	int (*route_open)(struct weft_net_port *port, const struct weft_net_address *to, struct weft_net_route **out);
	void (*route_close)(struct weft_net_route **route);
	/* Called with true before the worker sleeps, and with false afterwards; see weft_poller. Thread: owner. */
	void (*arm)(struct weft_net_port *port, bool on);
	/* Reads the port's counters, which may be a few turns old. Thread: any. */
	void (*describe)(struct weft_net_port *port, struct weft_net_stats *out);
	/* Returns the i-th message about a capability that this net lacks, which says what is missing, why, and what
	 * would help. Returns NULL past the last. The result is borrowed until close. Thread: init, or runner. */
	const char *(*degraded)(const struct weft_net *net, unsigned int i);

	const char *copies; /* a text for users that says which payload copies the driver makes */

	/* Sets the route's source address to a local address that rx has reported in `to`. NULL if a net has only
	 * one address. Thread: the port's owner. */
	void (*route_from)(struct weft_net_route *route, const struct weft_net_address *own);
	/* Returns whether a packet can be sent to the address, which must name a host and a port on it. If NULL,
	 * every valid address qualifies. Thread: any. */
	bool (*is_host)(const struct weft_net_address *address);
	/* Returns whether a packet from an address other than the route's destination is nevertheless from the same
	 * peer, since some peers choose their source ports. If NULL, it never is. Thread: the port's owner. */
	bool (*is_also_from)(const struct weft_net_route *route, const struct weft_net_address *from);
	/* The packet size that passes on all ordinary routes. Small messages are kept within it. 0 means 1200, which
	 * IPv6 carries everywhere. */
	uint32_t payload_least;
	/* Called when the peer does not answer and may have restarted, so that the driver checks again what it knows
	 * of the peer's queues. It never blocks. NULL if the driver keeps no such state. Thread: the port's owner. */
	void (*route_refresh)(struct weft_net_route *route);
	/* With WEFT_NET_RELAYED: how long the packets of the last rx may have waited for the relay. Thread: the port's owner. */
	uint64_t (*relay_delay_ns)(struct weft_net_port *port);
	/* Returns the buffer of the port's pool that holds this packet of the last rx, or NULL. The driver does not
	 * write to it again while the caller has a reference. It may start to receive into the pool only when it is
	 * first asked. May be NULL. Thread: owner. */
	struct weft_buf *(*rx_buffer)(struct weft_net_port *port, const void *data);
	/* With WEFT_NET_REFERS: waits briefly for the device, stops one that hangs, and releases all buffers that tx
	 * keeps. May be NULL. Thread: owner. */
	void (*release_buffers)(struct weft_net_port *port);
	/* As in weft_driver. With WEFT_NET_REFERS, a driver that has them also gets pieces whose buffers lie outside the arena
	 * (weft/pool.h), registered or not. Thread: any, also several at once. */
	int (*region_open)(struct weft_net *net, const struct weft_driver_region *region);
	void (*region_close)(struct weft_net *net, const struct weft_driver_region *region);
	/* Lets the caller write packets into the driver's buffers, which saves the copy that tx would make. Sets
	 * buffers[i] to space for lens[i] bytes, at any alignment. All packets have the route, the ECN mark, the
	 * hint and the steering bytes of `first`, whose other bytes and lengths are ignored. Returns how many
	 * packets, counted from the first, have a buffer. With 0 nothing is reserved, and the caller uses tx.
	 * Otherwise it fills them all, and its next call on this port is commit. Other processes may see the
	 * buffers. reserve and commit are both NULL if the driver has only tx. Thread: the port's owner. */
	unsigned int (*reserve)(struct weft_net_port *port, const struct weft_net_tx *first, const uint32_t *lens,
				void **buffers, unsigned int count);
	/* Sends the reserved packets; `first` is the same. Returns as tx does, and takes all buffers back. Thread: the port's owner. */
	unsigned int (*commit)(struct weft_net_port *port, const struct weft_net_tx *first);
	/* Returns whether another user can still write the packets of the last rx. If NULL, none can. Thread: the
	 * port's owner. */
	bool (*is_rx_shared)(struct weft_net_port *port);
	/*
	 * On a shared net: chooses the route's source port from now on. Returns whether that may be another than the net's own;
	 * nothing is received there. May be NULL. Thread: the port's owner.
	 */
	bool (*route_spread)(struct weft_net_route *route, enum weft_net_spread how);
	/*
	 * Returns how many bytes of full packets can wait at the port while its worker does not poll, or 0 if that is unknown.
	 * Flow control stays within it. May be NULL. Thread: the port's owner.
	 */
	uint32_t (*rx_capacity_bytes)(struct weft_net_port *port);
};

/*
 * Finds a net driver by name: a built-in driver, "fault+NAME", or the driver in libweft-NAME.so, which is located as in
 * weft_driver_find. On failure it returns NULL and sets the last error. The result is borrowed, and never freed.
 * Thread: any.
 */
WEFT_API const struct weft_net_driver *weft_net_driver_find(const char *name);
/*
 * Returns the net driver that parses and formats the addresses of the named network. A net driver does that for itself,
 * and each other driver that reaches remote hosts names one, such as "udp" for "verbs". If no network has the name, it
 * returns NULL and sets the last error. The result is borrowed, and never freed. Thread: any.
 */
WEFT_API const struct weft_net_driver *weft_net_addresses(const char *name);
/* Returns the i-th built-in net driver, or NULL past the end. Thread: any. */
WEFT_API const struct weft_net_driver *weft_net_driver_at(unsigned int i);
/* Sets opts to the defaults. Thread: any. */
WEFT_API void weft_net_opts_init(struct weft_net_opts *opts, size_t size);
WEFT_API void weft_net_port_opts_init(struct weft_net_port_opts *opts, size_t size);
/* Open a net, and a port of a net. Call these instead of the functions in the driver's table: they tell the driver
 * which table it was opened through, and fill in what it omits. The caller owns the result. Thread: init. */
WEFT_API int weft_net_open(const struct weft_net_driver *driver, const struct weft_net_opts *opts,
			   struct weft_net **out);
WEFT_API int weft_net_port_open(const struct weft_net_driver *driver, struct weft_net *net,
				const struct weft_net_port_opts *opts, struct weft_net_port **out);
/* Returns whether a packet can be sent to the address, according to its driver. Thread: any. */
WEFT_API bool weft_net_is_host(const struct weft_net_driver *driver, const struct weft_net_address *address);
/* Returns whether a packet from this address comes from the route's peer. Thread: the port's owner. */
WEFT_API bool weft_net_is_from(const struct weft_net_route *route, const struct weft_net_address *from);
/* Sets the route's source address, if the driver has several. An empty address lets the system choose. Thread: the
 * port's owner. */
WEFT_API void weft_net_route_from(struct weft_net_route *route, const struct weft_net_address *own);

/* ---- modules ---- */

/* The module ABI version. It changes with any struct in this file, except struct weft_net_driver and the options,
 * which carry their size. */
#define WEFT_NET_DRIVER_ABI 6

/* What libweft-NAME.so exports under the name weft_net_driver_module, as a constant. */
struct weft_net_driver_module {
	uint32_t abi; /* WEFT_NET_DRIVER_ABI at build time; always the first field */
	uint32_t reserved;
	const struct weft_net_driver *driver; /* the driver, whose name is NAME */
};
#define WEFT_NET_DRIVER_MODULE(table)                                               \
	extern WEFT_API const struct weft_net_driver_module weft_net_driver_module; \
	const struct weft_net_driver_module weft_net_driver_module = {WEFT_NET_DRIVER_ABI, 0, &(table)}

WEFT_END_DECLS

#endif
