/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A switch: lets many processes of a machine use one network. The process that opens it, the member, has the network card
 * or the socket; the others, its leaves, open nets of the driver "member" (weft/net.h), whose packets reach the switch over
 * shared memory and leave the machine as they are. To the rest of the world a leaf is at the member's address.
 *
 * Leaves are served in turn, a few packets at a time. What is for a leaf that takes nothing is dropped, and counted as its own.
 */
#ifndef WEFT_SWITCH_H
#define WEFT_SWITCH_H

#include <weft/net.h>

WEFT_BEGIN_DECLS

struct weft_switch;

#define WEFT_SWITCH_NAME_MAX 64
#define WEFT_SWITCH_NAME "member" /* unless another is chosen */
#define WEFT_SWITCH_LEAVES_MAX 511u
/* A name that begins so asks who is at an address (weft_sender_stranger). A leaf in the member's own process answers. */
#define WEFT_SWITCH_ANYONE "weft.anyone."
/* The same, but where there is no such leaf, the first of the others answers. */
#define WEFT_SWITCH_ANY_LEAF WEFT_SWITCH_ANYONE "leaf"

/* The name for which a packet asks that came to port 0: writes at most WEFT_SWITCH_NAME_MAX + 1 bytes. False: for none. */
typedef bool weft_switch_wanted_fn(const void *packet, uint32_t len_bytes, char *name);

#define WEFT_SWITCH_RESET_MAX 32u
/* Writes the answer to a packet whose leaf has gone, at most WEFT_SWITCH_RESET_MAX bytes. Returns its length; 0: none. */
typedef uint32_t weft_switch_reset_fn(const void *packet, uint32_t len_bytes, void *reset);
/* Whether a packet that came to port 0 is such an answer. All leaves get it then. */
typedef bool weft_switch_is_reset_fn(const void *packet, uint32_t len_bytes);

/* A worker that serves one more queue of the network. */
struct weft_switch_worker {
	struct weft_worker *worker;
	struct weft_pool *pool;
	void *user; /* for more_memory */
};

struct weft_switch_opts {
	size_t size;
	const char *name;                     /* by which leaves find it on this machine; copied */
	const struct weft_net_driver *driver; /* of the network: one that can WEFT_NET_TAKES_ALL */
	const char *address;                  /* where it is reached, as the driver writes addresses; copied */
	const char *runtime_dir;              /* as in weft_device_opts; copied */
	const uint32_t *allowed_uids;         /* whose leaves may use it, besides our own; copied */
	unsigned int allowed_uid_count;
	struct weft_worker *runner; /* where leaves come and go */
	struct weft_worker *worker; /* which moves the packets; in each of its turns */
	struct weft_arena *arena;
	uint64_t incarnation;      /* the arena's */
	struct weft_pool *pool;    /* the worker's, for what goes to leaves */
	uint64_t leaf_quota_bytes; /* of packets that one leaf may hold, on each queue; default 4 MiB */
	weft_switch_wanted_fn *wanted;
	void (*more_memory)(void *user, size_t len_bytes); /* the pool lacked so much. May be NULL */
	void *user;
	weft_switch_reset_fn *reset;       /* NULL: none is sent */
	weft_switch_is_reset_fn *is_reset; /* NULL: none is passed on */
	/* Workers besides the first; the driver needs WEFT_NET_QUEUES for any. Each port of a leaf is served by one worker. Copied */
	const struct weft_switch_worker *more_workers;
	size_t more_worker_count; /* less than WEFT_NET_QUEUES_MAX */
	/* "FIRST-LAST": over udp, each worker of a leaf gets a socket at one of these ports, and bypasses the switch towards peers
	 * that have one too. Default NULL, or "none": no port is opened. Borrowed until weft_switch_open returns */
	const char *direct_ports;
};

/* What one leaf has done with the network, since it came. */
struct weft_switch_leaf {
	char name[WEFT_SWITCH_NAME_MAX + 1];
	int64_t pid; /* 0: not visible from here */
	uint32_t uid;
	uint64_t tx_packets, tx_bytes, rx_packets, rx_bytes; /* tx: what it has sent */
	uint64_t rx_dropped;                                 /* for want of room, or since it held all that it may */
	uint64_t tx_dropped;                                 /* to nobody */
	uint64_t lent_bytes;                                 /* packets that it has not given back, now */
	uint32_t ports, routes;                              /* now */
};

/* The network itself, for all leaves together. */
struct weft_switch_stats {
	struct weft_net_stats net;
	uint64_t leaf_quota_bytes; /* each may hold so much, and no more is lent to it */
	char address[WEFT_SWITCH_NAME_MAX + WEFT_NET_TEXT_MAX + 1]; /* "NET:ADDRESS" */
};

/*
 * A node that shares a network (weft/node.h) answers every request on this channel with the following, and behind it
 * leaf_count times struct weft_switch_leaf. Both ends are of one machine; another version has other sizes.
 */
#define WEFT_SWITCH_CHANNEL "weft.leaves"
struct weft_switch_answer {
	uint32_t size, leaf_size, leaf_count, reserved;
	struct weft_switch_stats stats;
};

/* Fills in the defaults. Thread: any. */
WEFT_API void weft_switch_opts_init(struct weft_switch_opts *opts, size_t size);
/* Reads a value of direct_ports: "FIRST-LAST" or one port, from 1024 on; or "none", for which both are 0. Borrows. -WEFT_EINVAL.
 * Thread: any. */
WEFT_API int weft_switch_parse_ports(const char *text, uint16_t *first, uint16_t *last);
/* Opens the network, and listens for leaves. Gives. -WEFT_EADDRINUSE when the name or the address is taken, -WEFT_ENOTSUP for
 * a driver that cannot; else what the driver says. Thread: init. */
WEFT_API int weft_switch_open(const struct weft_switch_opts *opts, struct weft_switch **out);
/* Leaves notice, and wait for one that comes again. Sets *sw to NULL. Thread: any when neither worker nor runner run. */
WEFT_API void weft_switch_close(struct weft_switch **sw);
/* Where it is reached. Thread: any. */
WEFT_API void weft_switch_address(const struct weft_switch *sw, struct weft_net_address *out);
/* Thread: any; counters may be some turns old. */
WEFT_API void weft_switch_describe(const struct weft_switch *sw, struct weft_switch_stats *out);
/* The next leaf from place *at on, which is moved behind it; begin with 0. False: there are no more. Thread: any; counters may
 * be some turns old. */
WEFT_API bool weft_switch_leaf_next(struct weft_switch *sw, unsigned int *at, struct weft_switch_leaf *out);
/* The index-th queue, for weft_port_opts, or NULL past the end. Borrowed until close. Thread: any. */
WEFT_API struct weft_switch_queue *weft_switch_queue_at(struct weft_switch *sw, unsigned int index);

struct weft_switch_queue_stats {
	uint64_t tx_packets, tx_bytes, rx_packets, rx_bytes; /* on the network */
	uint64_t copied_bytes;                               /* received, and copied to pass them on */
	uint64_t handoffs;                                   /* packets that it received for another queue */
};
/* Thread: any; counters may be some turns old. */
WEFT_API void weft_switch_queue_describe(const struct weft_switch_queue *queue, struct weft_switch_queue_stats *out);
/* What its net could not have, as the driver's degraded says. Thread: init. */
WEFT_API const char *weft_switch_degraded(const struct weft_switch *sw, unsigned int i);

WEFT_END_DECLS

#endif
