/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The interface of transport drivers. A driver is a table of control functions, and its ports have a few data-path
 * functions.
 *
 *   driver   a kind of transport ("shm"), one constant table
 *   device   a node's instance of the driver, on the runner; it listens for peers and owns what its ports share
 *   port     the part of a device that one worker owns: it sends and receives
 *   path     a connection from a port to a port of a peer
 *
 * The runner is a worker that may block (WEFT_IDLE_BLOCK), and does all slow work. A path is set up completely on the
 * runner and then handed to the port's worker, which learns of it through the path_up event. Drivers move frames
 * between two ports and know nothing of clusters, channels or names beyond an address to connect to.
 *
 * A frame is small data, or a lent buffer, and 64 bits of metadata that belong to the layer above. Small data is at
 * most port->inline_max bytes and is copied out of any memory that the peer can write before it is delivered, so it
 * cannot change under the reader. A lent buffer is read in place: its bounds have been checked, but its content belongs
 * to the peer and may change if the peer misbehaves.
 */
#ifndef WEFT_DRIVER_H
#define WEFT_DRIVER_H

#include <weft/arena.h>
#include <weft/pool.h>
#include <weft/worker.h>

WEFT_BEGIN_DECLS

struct weft_random;
struct weft__security;
struct weft_device;
struct weft_port;
struct weft_path;
struct weft_driver;
struct weft_switch_queue;

/* What a driver can do; fixed per driver. */
enum weft_driver_caps {
	WEFT_DRIVER_RELIABLE = 1 << 0, /* frames arrive once and in order within a class, or the path goes down */
	WEFT_DRIVER_LOANS = 1 << 1,    /* frames may lend buffers */
	WEFT_DRIVER_WAKES = 1 << 2,    /* a sleeping worker is woken by arriving frames */
	WEFT_DRIVER_LOCAL = 1 << 3,    /* reaches this host only */
	WEFT_DRIVER_FAULTS = 1 << 4,   /* injects the faults named in its device's options */
	/* Lent data is read in place, and is released when the reader returns it. Without this flag, it is
	 * released as soon as it has arrived */
	WEFT_DRIVER_SHARES = 1 << 5,
	/* the NIC writes lent data into the receiver's memory, without a copy by the CPU */
	WEFT_DRIVER_PLACES = 1 << 6,
};

/* Two classes of frames on each path; express ones overtake normal ones, and each class keeps its order. */
enum weft_class { WEFT_CLASS_EXPRESS, WEFT_CLASS_NORMAL, WEFT_CLASS_COUNT };

/* The limit on the bytes that the upper layers exchange in a path's handshake, such as name and incarnation. */
#define WEFT_HELLO_MAX 256
struct weft_hello {
	uint16_t len_bytes;
	unsigned char bytes[WEFT_HELLO_MAX];
};

/* The peer's identity, as the operating system or the network reports it. */
struct weft_peer_identity {
	uint64_t incarnation;
	int64_t pid;  /* in our PID namespace; 0 if not visible from here, -1 if remote */
	uint32_t uid; /* UINT32_MAX if remote */
	/* For accept: how many paths the peer's host already has to this device, if it is a remote host */
	uint32_t machine_paths;
};

enum weft_auth_method {
	WEFT_AUTH_NONE,  /* plain text over a network, without authentication */
	WEFT_AUTH_LOCAL, /* on this host: the kernel vouches for uid */
	WEFT_AUTH_KEY,
	WEFT_AUTH_CERTIFICATE,
};

#define WEFT_AUTH_NAME_MAX 255

/* A peer's authenticated identity. */
struct weft_auth {
	enum weft_auth_method method;
	uint32_t uid;   /* UINT32_MAX unless it is local */
	bool member;    /* it has a cluster member's key or certificate, not an application's */
	bool delegated; /* an application on the host of the member `name`, which vouches for it */
	bool encrypted; /* false for local peers and over verbs */
	/* The certificate's name, or the key's public id; else "". A key does not prove the name of the peer's node. */
	char name[WEFT_AUTH_NAME_MAX + 1];
};

/* Why a path went down. */
enum weft_down_reason {
	WEFT_DOWN_CLOSED, /* the peer closed the path gracefully */
	WEFT_DOWN_DIED,   /* the peer's process ended */
	/* The peer violated the protocol. This is counted, and the path is never reconnected automatically */
	WEFT_DOWN_VIOLATION,
	WEFT_DOWN_BROKEN, /* the device or the network failed */
	WEFT_DOWN_MTU,    /* the MTU of the route is too small */
};

/* ---- frames ---- */

struct weft_tx_frame {
	uint64_t meta;
	/* Small data in two pieces (a header of the layer above, and the payload); borrowed until tx returns. */
	const void *head;
	const void *data;
	uint32_t head_len_bytes;
	uint32_t data_len_bytes;
	/* Alternatively, a part of a buffer to lend. head then accompanies it as small data, of at most
	 * port->loan_head_max bytes. */
	/* NULL for none. If the frame is accepted, the driver takes one reference for the peer */
	struct weft_buf *loan;
	uint64_t loan_offset_bytes;
	uint64_t loan_len_bytes;
	uint64_t cookie; /* unless it is 0, reap returns it when the loan is released */
};

struct weft_rx_frame {
	struct weft_path *path;
	uint64_t meta;
	const void *data; /* small data; borrowed until the next rx of this port */
	uint32_t len_bytes;
	uint32_t loan_id;      /* for release; only with loan_data */
	const void *loan_data; /* NULL: no loan. Borrowed until released or path_down */
	uint64_t loan_len_bytes;
};

/* ---- data path: one cache line of a port's functions, then the fields that the layer above reads ---- */

enum weft_tx_flags {
	WEFT_TX_MORE = 1 << 0, /* may hold frames back until a later tx without it, or flush */
	/* Not an application's message. Whatever its class, bulk traffic is not throttled in expectation of
	 * more */
	WEFT_TX_CONTROL = 1 << 1,
	WEFT_TX_NO_THROTTLE = 1 << 2, /* an ordinary message, for which bulk traffic is not throttled either */
};

struct weft_port {
	/* Sends one frame of small data. This is the fastest way to send a single message. With WEFT_TX_MORE the
	 * frame may be held back. Errors: -WEFT_EAGAIN if the ring is full, -WEFT_EMSGSIZE above inline_max,
	 * -WEFT_EPROTO if the peer violated the protocol. path_down is then reported by the next rx, never by a
	 * send. Thread: owner. */
	int (*send)(struct weft_path *path, enum weft_class class_, uint64_t meta, const void *data, uint32_t len_bytes,
		    unsigned int flags);
	/* Sends up to count frames of one class in order, and returns how many were accepted. That is fewer if the
	 * ring is full, the loan quota is used up, or a loan's segment is not yet shared. Then *why, if why is not
	 * NULL, is -WEFT_EAGAIN, -WEFT_EQUOTA or -WEFT_ENXIO. Thread: owner. */
	unsigned int (*tx)(struct weft_path *path, enum weft_class class_, const struct weft_tx_frame *frames,
			   unsigned int count, unsigned int flags, int *why);
	/* Receives up to max frames from all paths; express frames of a path come first. Thread: owner. */
	unsigned int (*rx)(struct weft_port *port, struct weft_rx_frame *frames, unsigned int max);
	/* Returns a received loan to its sender. Releasing a loan twice fails an assertion. It never fails, because
	 * it queues what it cannot send yet. Thread: owner. */
	void (*release)(struct weft_path *path, uint32_t loan_id);
	/* Gets at most max cookies of lent buffers that peers have released, and drops the buffers' references.
	 * Thread: owner. */
	unsigned int (*reap)(struct weft_port *port, uint64_t *cookies, unsigned int max);
	/* Commits what WEFT_TX_MORE held back, and pending releases. Called each turn while flush_due. Thread: owner. */
	void (*flush)(struct weft_port *port);

	void *user;
	bool flush_due; /* set by the driver when flush has work to do */
	struct weft_device *device;
	const struct weft_driver *driver;

	uint32_t inline_max;    /* bytes of small data in a frame */
	uint32_t loan_head_max; /* bytes of small data beside a loan */
	uint32_t max_burst;     /* the most frames that one rx returns */
};

/* The public part of a path. A driver appends its private fields. */
struct weft_path {
	struct weft_port *port;
	void *user; /* for the layer above; NULL until it sets it */
	struct weft_peer_identity peer;
};

/* ---- events ---- */

struct weft_device_events {
	/* Called when a peer requests a path. It fills in mine and chooses the port that will own the path, or
	 * refuses with a code that is sent to the peer. Borrows its arguments. Thread: runner. */
	int (*accept)(void *device_user, const struct weft_peer_identity *peer, const struct weft_hello *theirs,
		      struct weft_hello *mine, struct weft_port **port);
	/* Called when a path is established. request is the cookie given to connect, or NULL if the peer connected.
	 * Borrows theirs. The path is valid until disconnect. Thread: the port's worker. */
	void (*path_up)(void *port_user, struct weft_path *path, const struct weft_hello *theirs, void *request);
	/* Called when a connect has failed. -WEFT_EAGAIN and -WEFT_EBUSY (the peer is connecting to this node too)
	 * mean that another attempt may succeed soon. If a peer has caused these errors for 10 s, with no gap of
	 * more than 5 s, further failures are reported as -WEFT_ETIMEDOUT. So retry within 2 s, however long an
	 * answer takes. Thread: the port's worker. */
	void (*connect_failed)(void *port_user, void *request, int error, const char *why);
	/* Called when a path can no longer send or receive. Buffers lent to the peer are released, and reap returns
	 * their cookies, as soon as the peer certainly cannot read them. That is at once if the peer closed
	 * gracefully or its process has ended, and otherwise may be after disconnect. Received loans stay readable
	 * until disconnect, which must follow but may wait for the last reader. The callback may disconnect this
	 * path, but no other. Thread: the port's worker. */
	void (*path_down)(void *port_user, struct weft_path *path, enum weft_down_reason reason);
	/* Called when the port's pool has no buffer of len_bytes for incoming or outgoing data. The driver tries
	 * again later. If NULL, the driver has to wait until buffers are released. Thread: the port's worker. */
	void (*more_memory)(void *port_user, size_t len_bytes);
};

/* ---- control path ---- */

struct weft_device_opts {
	size_t size;
	const char *name;        /* the name that peers connect to; copied. If NULL, the device does not listen */
	const char *runtime_dir; /* shm: directory for sockets; NULL: abstract sockets, which leave no name behind */
	/* For networks: the local address, as in weft/net.h; copied. NULL selects any free one */
	const char *address;
	struct weft_worker *runner;
	struct weft_arena *arena;
	uint64_t incarnation;
	const uint32_t *allowed_uids; /* besides our own; copied */
	unsigned int allowed_uid_count;
	const struct weft_device_events *events; /* kept */
	void *user;
	/* The faults that a driver "fault+NAME" injects (docs/guide/fault.md); copied. May be NULL */
	const char *faults;
	const struct weft_driver *driver; /* set by weft_device_open */
	/* Returns a frame's stream. Within a class, frames of one stream below 128 keep their order, and other
	 * streams need not wait for them. A frame of stream 128 or 129 is a barrier: it arrives after all earlier
	 * frames and before all later ones. If NULL, each class is one stream. A driver may keep a stricter order.
	 * Thread: the port's worker. */
	uint8_t (*stream_of)(uint64_t meta, enum weft_class class_);
	unsigned int worker_count; /* how many workers have a port from the start; 0 if unknown */
	const char *congestion;    /* datagram networks: see weft_node_opts; NULL: "cubic" */
	/* Returns whether the peer has another address to fail over to. If so, the path ends as broken as soon as
	 * the device reports that its link is down. Otherwise it gets the peer timeout, because the link may come
	 * back. If NULL, no peer has one. Thread: the port's worker. */
	bool (*has_other_way)(const struct weft_path *path);
	/* In a simulation: the generator for the device's keys, borrowed until the device is open. NULL uses the
	 * system's. */
	struct weft_random *random;
	/* For verbs: the limit on a port's paths, beyond which it returns -WEFT_ENOSPC. 0 means the device's limit */
	unsigned int connections_max;
	bool trusts_peers; /* for verbs: peers may read whole segments, not only their loans */
	uint64_t peer_timeout_ns, connect_timeout_ns; /* see weft_node_opts; 0: the driver's default */
	struct weft__security *security; /* the node's credentials, for drivers with `auth`; kept. NULL: plain text */
	uint64_t stall_timeout_ns;       /* see weft_node_opts; 0: none */
	uint64_t round_robin_pings;      /* not 0: a port pings one idle path at a time; see WEFT_NODE_MANY_PEERS */
};

/* The most memory of one node that a peer maps over a path. The path of a node that lends from more is closed. */
#define WEFT_PATH_MEMORY_MAX_BYTES (UINT64_C(64) << 30)

struct weft_port_opts {
	size_t size;
	struct weft_worker *worker; /* the worker whose thread calls the data-path functions */
	struct weft_pool *pool;     /* for the driver's own copies; owned by the worker */
	uint64_t loan_quota_bytes;  /* how much one peer may hold on loan; 0 means no limit */
	unsigned int cold_slots;    /* the initial slots of a path's normal ring: a power of two; default 64 */
	/* The slots once the peer has often fallen behind; default 1024. If it does not exceed cold_slots, the ring
	 * never grows */
	unsigned int hot_slots;
	void *user;
	/* If the driver supports it, busy paths get equal shares of what rx returns. Otherwise one path may get all
	 * of it */
	bool fair;
	/* A queue of a switch that the worker's thread serves too, and that is not polled while this port opens or closes. A port on that
	 * switch's network then uses the queue directly. Kept. May be NULL */
	struct weft_switch_queue *queue;
};

struct weft_driver_stats {
	uint64_t tx_frames, tx_inline_bytes, rx_frames, rx_inline_bytes;
	uint64_t tx_loans, rx_loans, loan_bytes; /* handed over without a copy */
	/* Payload copies made by the driver: one for each frame of small data on either side, and none for loans. */
	uint64_t copies, copied_bytes;
	uint64_t loans_out;                /* loans that peers hold now */
	uint64_t full, quota;              /* calls of tx that accepted fewer frames for this reason */
	uint64_t violations, bad_releases; /* protocol violations by peers */
	uint64_t bells_rung, wakes;
	uint32_t paths, hot_paths; /* a hot path has had recent traffic, and is polled in each turn */
	uint32_t hot_rings;        /* paths that moved to a ring of hot_slots, since open */
};

struct weft_driver {
	size_t size; /* The size of this table. Older drivers stay valid, and their missing fields get defaults */
	const char *name;
	uint32_t caps;

	/* Starts to listen. The caller owns the result. -WEFT_EADDRINUSE, -WEFT_EACCES, -WEFT_EMFILE ...
	 * Thread: init. */
	int (*device_open)(const struct weft_device_opts *opts, struct weft_device **out);
	/* Stops listening; all ports must be closed. Sets *device to NULL. Thread: runner, or any when it is not running. */
	void (*device_close)(struct weft_device **device);
	/* Opens a port. The caller owns the result. Thread: init. */
	int (*port_open)(struct weft_device *device, const struct weft_port_opts *opts, struct weft_port **out);
	/* Closes the port, and closes its paths gracefully without events. Thread: any, while neither the worker nor
	 * the runner is running. */
	void (*port_close)(struct weft_port **port);
	/* Starts to connect to the device named `to`, which on a network is "ADDRESS" or "ADDRESS/NAME". The outcome
	 * is either an event, or a returned error of the kind that connect_failed reports. Copies its arguments.
	 * Thread: runner. */
	int (*connect)(struct weft_port *port, const char *to, const struct weft_hello *mine, void *request);
	/* Ends a path, after path_down or instead of it. The path is invalid on return. Thread: the port's worker. */
	void (*disconnect)(struct weft_path *path);
	/* Starts to make a segment of the arena readable for the peer. tx reports -WEFT_ENXIO until that is done.
	 * Thread: the port's worker. */
	int (*share)(struct weft_path *path, uint32_t segment_id);
	/* Called with true before the worker sleeps, and with false afterwards; see weft_poller. Thread: the port's
	 * worker. */
	void (*arm)(struct weft_port *port, bool on);
	/* Reads the port's counters, which may be a few turns old. Thread: any. */
	void (*describe)(struct weft_port *port, struct weft_driver_stats *out);

	const char *copies; /* a text for users that says which payload copies the driver makes */

	/* See weft_device_address; NULL where peers connect to names. Thread: any. */
	void (*address)(const struct weft_device *device, char *text);
	/* For a network that is reliable by itself: the name of the net driver (weft/net.h) with the same address
	 * syntax. NULL for other drivers. */
	const char *addresses;
	/* For networks in which a device uses one NIC: writes the local address that a device needs to reach the
	 * peer's address, or "" if any will do. Writes at most WEFT_DEVICE_ADDRESS_MAX bytes. If NULL, any address
	 * will do. Thread: any. */
	void (*near)(const char *to, char *text);
	/* Returns the bytes that the peer holds on loan on this established path. The value may be a few turns old.
	 * NULL if the driver cannot tell. Thread: any. */
	uint64_t (*lent_bytes)(const struct weft_path *path);
	/* Returns an upper bound on the bytes, headers included, of frames that were accepted without
	 * WEFT_TX_CONTROL and that the peer has not acknowledged; during path_down, of those that it never will. May
	 * ask the peer for an acknowledgement. If NULL, an accepted and flushed frame reaches the peer whatever
	 * happens at this end. Thread: the port's worker. */
	uint64_t (*unacked_bytes)(struct weft_path *path);
	/* Returns the peer's authenticated identity, or NULL for plain text. Borrowed until disconnect. If the
	 * function is NULL, the driver authenticates nobody, and a node with keys does not use it. Thread: the
	 * port's worker. */
	const struct weft_auth *(*auth)(const struct weft_path *path);

	/* Returns whether tx accepts this buffer, which lies outside the arena (weft/pool.h). If NULL, tx accepts
	 * none. Thread: the port's worker. */
	bool (*can_lend)(const struct weft_path *path, const struct weft_buf *buf);
	/* Registers application memory, and unregisters it when nothing uses it any more. Slow. Borrows region. NULL: the driver
	 * needs no registration. Thread: any, also several at once. */
	int (*region_open)(struct weft_device *device, const struct weft_driver_region *region);
	void (*region_close)(struct weft_device *device, const struct weft_driver_region *region);
	/*
	 * Direct placement; all three, or NULL. Thread: the port's worker.
	 * offer gives a loan that is the next frame of its stream, and of which only first_bytes have arrived; false: there is none.
	 * Call it after handling the frames of rx, and answer it with place before any other rx or offer.
	 * place names the buffer that the loan shall go to, or NULL. If it returns true, the frame later comes from rx with the same
	 * loan_id and loan_data, but its bytes are in buffer.
	 * withdraw undoes that, if it still holds: buffer is not written after it returns, and the bytes will be at loan_data. It may
	 * wait for the NIC, and returns how many bytes it copied. Releasing the loan, or path_down, also ends the writing.
	 */
	bool (*offer)(struct weft_port *port, struct weft_rx_frame *frame, size_t *first_bytes);
	bool (*place)(struct weft_port *port, uint32_t loan_id, void *buffer);
	uint64_t (*withdraw)(struct weft_port *port, uint32_t loan_id, const void *buffer);
	/* Returns the peer's segment that holds this byte of a received loan. Borrowed until disconnect. May be
	 * NULL. Thread: the port's worker. */
	const struct weft_mapping *(*mapping_of)(struct weft_path *path, const void *loan_data);
	/* After -WEFT_EAGAIN: has the port call on_room with each path that may have room again, until that returns false.
	 * on_room does not call the driver. If NULL, senders try again on a timer. Thread: the port's worker. */
	void (*await_room)(struct weft_port *port, bool (*on_room)(struct weft_path *path));
};

/*
 * Finds a driver by name. That is a built-in driver, "fault+NAME" (driver NAME with fault injection), or the driver in
 * libweft-NAME.so. Modules are loaded from the absolute directories in $WEFT_MODULE_PATH, separated by ':', or from the
 * directory of libweft.so. Missing functions in the table get defaults. On failure it returns NULL, which callers
 * report as -WEFT_ENODEV, and the last error says what was not found or why a module is incompatible. The result is
 * borrowed, and stays valid because modules are never unloaded. Thread: any.
 */
WEFT_API const struct weft_driver *weft_driver_find(const char *name);
/* Returns the i-th built-in driver, or NULL past the end. Thread: any. */
WEFT_API const struct weft_driver *weft_driver_at(unsigned int i);
/* Sets opts to the defaults. Thread: any. */
WEFT_API void weft_device_opts_init(struct weft_device_opts *opts, size_t size);
WEFT_API void weft_port_opts_init(struct weft_port_opts *opts, size_t size);

/*
 * Open a device, and a port of a device. Call these instead of the functions in the driver's table: they tell the
 * driver which table it was opened through, and fill in what it omits from a port. The caller owns the result.
 * Errors: -WEFT_EINVAL if faults are given to a driver that injects none, and those of the driver. Thread: init.
 */
WEFT_API int weft_device_open(const struct weft_driver *driver, const struct weft_device_opts *opts,
			      struct weft_device **out);
WEFT_API int weft_port_open(const struct weft_driver *driver, struct weft_device *device,
			    const struct weft_port_opts *opts, struct weft_port **out);

#define WEFT_DEVICE_ADDRESS_MAX 80

/* Writes the address at which peers connect to a device, or "" if they connect by name. Writes at most
 * WEFT_DEVICE_ADDRESS_MAX bytes. Thread: any. */
WEFT_API void weft_device_address(const struct weft_driver *driver, const struct weft_device *device, char *text);

/*
 * Closes a connected Unix socket for packets whose other end is not trusted. close(2) could wait for descriptors that were sent
 * into it; this leaves those to a thread. Takes fd. Thread: any.
 */
WEFT_API void weft_socket_hang_up(int fd);
/* Like weft_socket_hang_up, but for a descriptor that was received from such a socket. Borrows socket_fd, takes fd.
 * Thread: any. */
WEFT_API void weft_socket_close_received(int socket_fd, int fd);

/* ---- modules ---- */

/* The module ABI version. It changes with any struct in this file, except struct weft_driver and the options, which
 * carry their size. */
#define WEFT_DRIVER_ABI 1

/* What libweft-NAME.so exports under the name weft_driver_module, as a constant. */
struct weft_driver_module {
	uint32_t abi; /* WEFT_DRIVER_ABI at build time; always the first field */
	uint32_t reserved;
	const struct weft_driver *driver; /* the driver, whose name is NAME */
};
#define WEFT_DRIVER_MODULE(table)                                           \
	extern WEFT_API const struct weft_driver_module weft_driver_module; \
	const struct weft_driver_module weft_driver_module = {WEFT_DRIVER_ABI, 0, &(table)}

WEFT_END_DECLS

#endif
