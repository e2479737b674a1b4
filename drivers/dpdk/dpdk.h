/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The DPDK driver's internals: UDP over any ethdev.
 *
 *   device   one ethdev, with an mbuf pool and at most one pair of queues for each worker
 *   net      one device, one IP address, one UDP port
 *   port     polls a queue, and passes packets for other ports to their rings. Any port may lock and poll any queue, so
 *            nothing waits for a worker that sleeps
 *
 * Packets to a net's own address never reach the device: they go into the rings.
 */
#ifndef DPDK_H
#define DPDK_H

#include "dpdk/memory.h"
#include "dpdk/neighbours.h"
#include "dpdk/spec.h"
#include "dpdk/steer.h"
#include "dpdk/watchdog.h"
#include "dpdk/xdp.h"
#include "ip/address.h"

#include <rte_ethdev.h>
#include <rte_mbuf.h>
#include <rte_ring.h>
#include <stdatomic.h>
#include <weft/list.h>

#define DPDK_BURST 32u
#define DPDK_QUEUES_MAX 32u
#define DPDK_DESCRIPTORS 1024u
#define DPDK_RING_PACKETS 1024u                     /* that other ports have received for one */
#define DPDK_WAITING_MAX 64u                        /* packets of a route whose MAC address is being asked for */
#define DPDK_ALL_WAITING_MAX (8 * DPDK_WAITING_MAX) /* of all routes of a port */
#define DPDK_REPLY_TURNS 2u /* after an awaited packet, in which a port polls for the reply more than once */
#define DPDK_DEGRADED_MAX 5u
#define DPDK_HEADERS_BYTES RTE_ALIGN(FRAME_HEAD_MAX + sizeof(struct rte_vlan_hdr), 16) /* covers any frame's headers */

/* In front of the bytes of each buffer: who sent what is in it. */
struct dpdk_meta {
	struct weft_net_address from;
	uint8_t ecn;
	uint8_t reserved[7];
};

/* The try-lock of one direction of one queue. */
struct dpdk_queue_lock {
	_Alignas(WEFT_CACHE_LINE) _Atomic bool taken;
	_Atomic bool had_frames;    /* since the watchdog's last check, as are the next two */
	_Atomic bool was_full;      /* it took no frame of a burst */
	_Atomic bool keeps_buffers; /* neither cleanup nor fillers make it free what it has sent */
	_Atomic bool needs_reset;   /* it has kept a buffer through all fillers; until a reset, or a loss of the link */
	_Atomic uint64_t polled_ns; /* when its own worker last polled it, roughly */
};

enum dpdk_presence {
	DPDK_PRESENT,
	DPDK_REMOVED, /* its reset releases it, and probes until it is back */
	DPDK_LOST,    /* removed, and weft cannot open it again */
};

/* See memif_link.c. */
enum dpdk_peer_state {
	DPDK_PEER_CONNECTED, /* always, on devices other than memif */
	DPDK_PEER_AWAITED,   /* the queues are not used until the link is up */
	DPDK_PEER_CLOSING,   /* they are not used although it is up */
};

struct dpdk_device {
	uint16_t id;
	bool probed;   /* by us, so we remove it */
	bool restarts; /* it is started again when the other end is lost: what DPDK's driver does not do by itself */
	bool uses_interrupt_thread; /* it is started and ended in DPDK's interrupt thread */
	bool jumbo;                 /* how long packets are is not DPDK's business, which takes all for short */
	bool counts_from_pool;      /* it finds bytes by arithmetic on the pool, so that they stay where it put them */
	bool makes_syscalls, reads_peer_ring;          /* see the drivers in device.c */
	bool tx_checksum_offload;                      /* it puts checksums into what it sends */
	bool is_down;                                  /* the link state that was last logged; the runner's */
	bool isolated;                                 /* the kernel shares the port: see isolate.c */
	bool steers;                                   /* RSS is set up as steer.h says */
	bool needs_prepare, has_timers, skips_cleanup; /* see the drivers in device.c */
	bool reads_mac_once;                           /* likewise */
	bool keeps_mac;                                /* the last reset could not read the MAC address; the runner's */
	bool is_unplugged;                             /* a reset has removed its port: see hotplug.c. The runner's */
	int vfio_fd;                                   /* while it is unplugged; -1: it is not of vfio */
	char pci[RTE_DEV_NAME_MAX_LEN];                /* the name of that descriptor's device */
	char devargs[SPEC_DEVICE_MAX + 64];            /* for a probe */
	enum dpdk_presence presence;                   /* the runner's */
	uint16_t queue_count;
	uint16_t mtu;
	uint16_t vlan;          /* 0: none */
	unsigned int interface; /* of the kernel's, that it is made of; 0: of none */
	unsigned int copies;    /* of each packet each way, which the driver of the device makes */
	struct rte_mempool *pool;
	const char *copies_why;
	_Atomic bool started;
	_Atomic enum dpdk_peer_state peer;
	bool flushed;                /* by a restart, since the link was last up */
	unsigned int down_checks;    /* consecutive checks that found the link down */
	unsigned int closing_checks; /* checks in DPDK_PEER_CLOSING */
	struct dpdk_queue_lock rx[DPDK_QUEUES_MAX], tx[DPDK_QUEUES_MAX];
	struct dpdk_memory memory;
	uint16_t port_mtu;              /* at least mtu: an isolated port keeps the kernel's */
	unsigned int start_lcore;       /* whose list has the PMD's timers */
	_Atomic bool reset_asked;       /* by the PMD or a closing port, in any thread */
	bool resetting;                 /* until that has succeeded; the runner's */
	unsigned int failed_resets;     /* in a row; the runner's */
	bool has_problem;               /* the runner's */
	unsigned int announcements_due; /* the runner's */
	struct watchdog watchdog;       /* the runner's */
};

struct dpdk_port;

/* See runner_wakeup.c. */
struct dpdk_wakeup {
	_Atomic bool asleep;
	struct weft_timer timer; /* in case no worker polls */
};

struct dpdk_net {
	struct weft_net_address address;
	bool any_index;            /* WEFT_NET_ANY_INDEX */
	bool takes_all;            /* its ports, from 0 on, are the queues of a switch */
	unsigned int worker_count; /* 0: not known */
	unsigned int checked;      /* enum frame_checked: by whoever receives */
	struct frame_end own;      /* its mac is the runner's, and may change in a reset */
	_Atomic uint64_t mac;      /* the same, for the ports */
	bool steers;               /* the source port selects the queue, as found when it was opened */
	bool reads_plain;          /* frame_plain.c is enough for most frames */
	struct dpdk_spec spec;
	struct dpdk_device device;
	struct weft_worker *runner; /* NULL: it will have no ports */
	void (*cut)(void *user);    /* as in weft_net_opts */
	void *user;
	struct weft_timer timer; /* checks the link */
	struct neighbours neighbours;
	struct dpdk_wakeup wakeup;
	_Atomic(struct rte_ring *) rings[WEFT_NET_PORTS_MAX]; /* each made with its first port */
	_Atomic bool open[WEFT_NET_PORTS_MAX];
	struct dpdk_port *ports[WEFT_NET_PORTS_MAX];
	unsigned int degraded_count;
	char degraded[DPDK_DEGRADED_MAX][224];
	struct xdp_sockets sockets;            /* of its device, if that is af_xdp and ours */
	struct weft_fd_watch neighbour_socket; /* of an isolated port; no callback: there is none */
};

struct dpdk_route {
	struct weft_net_route base;
	struct frame_end to; /* its mac is known once it was */
	struct neighbour *neighbour;
	bool own;           /* to this net itself */
	bool from_own_port; /* the next frame comes from our own port, whichever worker it is for */
	uint8_t flow;       /* from 1, if the route is spread */
	struct frame_template template;
	uint64_t template_mac;   /* our own, when it was made */
	uint64_t template_state; /* the neighbour's state that it was made for */
	unsigned int
		template_worker; /* and leads to that worker of the host's: see steer.h. 0: to none in particular */
	struct weft_list in_waiting;
	unsigned int waiting_count;
	uint64_t waiting_ns;           /* since when */
	struct rte_mbuf **waiting;     /* DPDK_WAITING_MAX, while there are some: in the data of */
	struct rte_mbuf *waiting_mbuf; /* this mbuf, which holds no packet. An idle route has none */
};

/* All that a PMD reads of a buffer that is sent, but for where its bytes are. */
struct dpdk_fields {
	uint8_t from_data_off[32];
	uint64_t tx_offload;
};

/* A frame that lacks nothing but the bytes of a short packet, and their sum. All 0: none. */
struct dpdk_prepared {
	struct rte_mbuf *mbuf;
	uint8_t *payload;
	uint64_t headers_sum;
	/* what the packet must be like */
	struct weft_net_route *route;
	uint64_t state; /* of its neighbour */
	uint32_t len_bytes;
	uint16_t steer;
	uint8_t ecn;
	/* for the next one like it */
	bool is_pattern;
	uint16_t header_bytes;
	uint8_t headers[DPDK_HEADERS_BYTES];
	struct dpdk_fields fields;
};

/* The last plain frame that was received. One with the same headers needs no more checks. */
struct dpdk_predicted {
	uint8_t headers[FRAME_V4_HEAD_BYTES - sizeof(uint16_t)]; /* without UDP's checksum */
	uint32_t frame_bytes;                                    /* 0: none */
	struct weft_net_rx packet;
};

struct dpdk_port {
	struct weft_net_port base;
	struct dpdk_net *net;
	struct weft_worker *worker;
	struct rte_ring *ring;
	uint64_t mac; /* net->mac as last seen, which the next two are made from */
	struct frame_end own;
	struct frame_plain plain;
	uint16_t queue; /* its own, or another worker's */
	bool owns_queue;
	uint8_t next_flow;
	struct dpdk_queue_lock *rx_lock, *tx_lock; /* of that queue */
	uint64_t now_ns;                           /* the worker's, at the last rx */
	uint16_t other;                            /* of the others, the next to poll */
	struct weft_list waiting;                  /* routes */
	unsigned int waiting_count;                /* their packets */
	unsigned int held_count;
	struct rte_mbuf *held[DPDK_BURST]; /* handed up by the last rx */
	struct rte_mbuf *spare;            /* one of those, as if it were in the pool; may be NULL */
	struct dpdk_predicted predicted;
	struct dpdk_prepared prepared;
	unsigned int reply_turns; /* of DPDK_REPLY_TURNS, that are left */
	unsigned int batch_count;
	struct rte_mbuf *batch[DPDK_BURST]; /* under construction for one call of the device */
	struct weft_net_stats stats;
	uint32_t attach_bytes;    /* pieces of so many are worth attaching; UINT32_MAX: none is */
	int64_t attach_from;      /* the value of stats.tx_packets at which the fillers so far are paid for */
	struct weft_pool *pool;   /* its worker's */
	struct dpdk_holds *holds; /* NULL: it copies all */
};

/* The index of the port that a packet is for. */
static inline unsigned int weft__dpdk_port_for(const struct dpdk_net *net, const uint8_t *packet)
{
	return net->takes_all ? weft_net_queue_of(weft__get16(packet), net->worker_count) : weft__get16(packet);
}

/* ---- eal.c ---- */
/* Starts DPDK, once for the process, or adopts what the application has started. */
int weft__dpdk_start(const struct dpdk_spec *first);
/* Runs the timers that a PMD has set in this lcore, unless DPDK is the application's. Thread: runner. */
void weft__dpdk_run_timers(unsigned int lcore);
/* Whether the application has started it. */
bool weft__dpdk_is_adopted(void);
/* Whether its memory is in huge pages. */
bool weft__dpdk_has_huge_pages(void);
/* The calling thread becomes one of DPDK's, until it ends. */
void weft__dpdk_join_now(void);
/* Whether it has tried to. Read in each turn, so that it is worth a place that needs no look-up. */
extern _Thread_local __attribute__((tls_model("initial-exec"), visibility("hidden"))) bool weft__dpdk_joined;
static inline void weft__dpdk_join(void)
{
	if (WEFT_UNLIKELY(!weft__dpdk_joined))
		weft__dpdk_join_now();
}
/* DPDK's last error message. Thread: init. */
const char *weft__dpdk_last_error(void);
/* Replaces it with these two texts. Thread: init. */
void weft__dpdk_set_last_error(const char *what, const char *why);
/* Thread: init. */
void weft__dpdk_clear_last_error(void);

/* ---- socket.c ---- */
/* Removes what a server that was killed has left, if this device is one. -WEFT_EBUSY: one of vhost lives there. */
int weft__dpdk_socket_clear(const char *device);

/* ---- prerequisites.c ---- */
/* Whether something that such a device needs is not there, and what: a phrase for an error. */
bool weft__dpdk_lacks(const char *device, char *text, size_t size);
/* Whether this NIC stays bound to its kernel driver while DPDK uses it. */
bool weft__dpdk_is_bifurcated(const char *nic);

/* ---- interrupt_thread.c ---- */
/* Runs work in the thread that this PMD needs, and waits for it. */
int weft__dpdk_run_control(struct dpdk_device *device, int (*work)(struct dpdk_device *device));

/* ---- device.c ---- */
/* -WEFT_ENODEV, -WEFT_EADDRINUSE, -WEFT_ENOMEM, -WEFT_EINVAL ... */
int weft__dpdk_device_open(struct dpdk_net *net);
void weft__dpdk_device_close(struct dpdk_net *net);
/* Reads the MAC address that the device has now. Thread: init, or runner. */
void weft__dpdk_read_mac(struct dpdk_net *net);
/* The error of a device that something is wrong with; rc is DPDK's. */
int weft__dpdk_no_device(const char *device, const char *what, int rc);

/* ---- hotplug.c. Those that return an int give DPDK's error ---- */
bool weft__dpdk_find_port(const char *device, uint16_t *id);
int weft__dpdk_probe(const char *devargs);
/* Closes the port, and removes its device if we have probed it. */
void weft__dpdk_remove(struct dpdk_device *device);
/* From now on a request of the kernel to release a NIC is noticed. */
void weft__dpdk_watch_removal(const struct dpdk_device *device);
/* What has become of a device that was present. Thread: runner. */
enum dpdk_presence weft__dpdk_presence(const struct dpdk_device *device, bool is_up);
/* Whether a probe would give it its port number again, which the net's buffers and rings go by. */
bool weft__dpdk_would_keep_its_id(const struct dpdk_device *device);
/* Resets a stopped device, whose port must then be configured again. After a failure, the port may be absent. Thread: runner. */
int weft__dpdk_reset(struct dpdk_net *net);

/* ---- configure.c ---- */
/* WEFT_DPDK_MTU; 0: not set. -WEFT_EINVAL. */
int weft__dpdk_read_mtu(unsigned long *out);
/* How many queues, how long packets, which VLAN. -WEFT_EINVAL, -WEFT_ENODEV. */
int weft__dpdk_choose(struct dpdk_net *net, const struct rte_eth_dev_info *info);
/* With what was chosen, and buffers. */
int weft__dpdk_configure(struct dpdk_net *net, const struct rte_eth_dev_info *info);
/* The same after a reset, with as many queues as before and the MAC address that it has now. Returns DPDK's error. */
int weft__dpdk_reconfigure(struct dpdk_net *net);
/* Has the device lead packets to the queues of the workers that they are for, as steer.h says; false: it cannot. */
bool weft__dpdk_steer(const struct dpdk_net *net);

/* ---- isolate.c ---- */
/* Before the port is configured. -WEFT_ENODEV. */
int weft__dpdk_isolate(const struct dpdk_net *net);
/* After each start, as a stop removes the rule. Sets device.steers. Returns DPDK's error. */
int weft__dpdk_add_flow(struct dpdk_net *net);
void weft__dpdk_remove_flow(const struct dpdk_device *device);

/* ---- neighbour_socket.c ---- */
/* For a net with a runner. -WEFT_EACCES and others. */
int weft__dpdk_neighbour_socket_open(struct dpdk_net *net);
/* Harmless when it is not open. */
void weft__dpdk_neighbour_socket_close(struct dpdk_net *net);

/* ---- interface.c ---- */
/* How long packets may be; 0: not known. */
unsigned int weft__interface_mtu(unsigned int interface);
/* Whether it is, and whoever it leads to is, too. */
bool weft__interface_is_up(unsigned int interface);

/* -WEFT_EBUSY: the device would take all packets of an interface at which the kernel is reached. */
int weft__interface_is_free(const char *device);

/* ---- link.c ---- */
void weft__dpdk_link_init(struct dpdk_net *net);
/* Starts the device. From now on the runner logs link changes, and restarts or resets the device when needed. */
int weft__dpdk_link_start(struct dpdk_net *net);
/* Waits until a NIC has a link, or WEFT_DPDK_LINK_TIMEOUT has passed, which is no error. -WEFT_EINVAL. */
int weft__dpdk_await_link(const struct dpdk_net *net);
/* Stops a device that no longer transmits, and has the runner reset it. Thread: any that has no queue at the moment. */
void weft__dpdk_stop_hung(struct dpdk_net *net);
/* Harmless when it was not started. */
void weft__dpdk_link_end(struct dpdk_net *net);
bool weft__dpdk_link_is_up(const struct dpdk_device *device);

/* ---- memif_link.c ---- */
/* Whether the awaited peer has completed its handshake. Thread: any. */
bool weft__dpdk_memif_poll_peer(struct dpdk_device *device);
/* Announces the close to a memif peer. */
void weft__dpdk_memif_close(struct dpdk_net *net);
/* Awaits the next peer once the link is down. Thread: runner. */
void weft__dpdk_memif_check(struct dpdk_device *device, bool up);

/* ---- vlan.c ---- */
/* Puts the tag of our VLAN into a frame, if there is one. */
void weft__dpdk_tag(const struct dpdk_device *device, struct rte_mbuf *frame);
/* Takes the tag out of one that has come; false: it is of another VLAN. */
bool weft__dpdk_untag(const struct dpdk_device *device, struct rte_mbuf *frame);

/* ---- arp.c ---- */
void weft__dpdk_neighbour_input(struct dpdk_port *port, const struct eth_frame *frame);
void weft__dpdk_announce(struct dpdk_port *port);
/* Replies if the frame is a ping for us. Borrows it. */
void weft__dpdk_answer_ping(struct dpdk_port *port, const struct rte_mbuf *request);
/* Sends an ARP request or neighbour solicitation for the route's next hop, if one is due. */
void weft__dpdk_resolve(struct dpdk_port *port, struct dpdk_route *route, uint64_t now_ns);

/* ---- rx.c ---- */
/* Has the port use the net's current MAC address. */
void weft__dpdk_port_adopt_mac(struct dpdk_port *port);
unsigned int weft__dpdk_rx(struct weft_net_port *port, struct weft_net_rx *packets, unsigned int max);
/* Gives back what was handed up, and what lies in the ring. */
void weft__dpdk_rx_forget(struct dpdk_port *port);

/* ---- runner_wakeup.c ---- */
void weft__dpdk_wakeup_init(struct dpdk_net *net);
void weft__dpdk_wakeup_fini(struct dpdk_net *net);
void weft__dpdk_arm(struct weft_net_port *port, bool on);
/* Something was put into the runner's ring. Thread: any port's worker. */
void weft__dpdk_wake_runner(struct dpdk_net *net);

/* ---- prepared.c ---- */
unsigned int weft__dpdk_tx(struct weft_net_port *port, const struct weft_net_tx *packets, unsigned int count);
unsigned int weft__dpdk_reserve(struct weft_net_port *port, const struct weft_net_tx *first, const uint32_t *lens,
				void **buffers, unsigned int count);
unsigned int weft__dpdk_commit(struct weft_net_port *port, const struct weft_net_tx *first);
/* Has the PMD read its peer's ring index now, so that the prepared frame does not wait for that. */
void weft__dpdk_warm_up(struct dpdk_port *port);
/* Lets go of the prepared frame, if there is one. */
void weft__dpdk_unprepare(struct dpdk_port *port);

/* ---- tx.c ---- */
/* Sends what waits for MAC addresses that have come, and asks for others; puts buffers that have been sent. */
void weft__dpdk_reap(struct weft_net_port *port);
/* Sends frames, and loses those that the device does not take; how many it took. Takes. */
unsigned int weft__dpdk_send_some(struct dpdk_port *port, struct rte_mbuf **frames, unsigned int count);
/* Sends one frame, or loses it; takes. */
bool weft__dpdk_send_one(struct dpdk_port *port, struct rte_mbuf *frame);

/* ---- route.c ---- */
int weft__dpdk_route_open(struct weft_net_port *port, const struct weft_net_address *to, struct weft_net_route **out);
void weft__dpdk_route_close(struct weft_net_route **route);
void weft__dpdk_route_refresh(struct weft_net_route *route);
bool weft__dpdk_route_spread(struct weft_net_route *route, enum weft_net_spread how);
bool weft__dpdk_is_also_from(const struct weft_net_route *route, const struct weft_net_address *from);
/* Between addresses and ends. */
void weft__dpdk_end_of(const struct weft_net_address *address, struct frame_end *out);
void weft__dpdk_address_of(const struct frame_end *end, struct weft_net_address *out);

/* ---- queue locks. A caller that fails tries again in its next turn ---- */

static inline bool weft__dpdk_trylock(struct dpdk_queue_lock *lock)
{
	/* The load spares others the cache line. acquire: pairs with the release below, after which the queue is as its last
	 * user left it. */
	return WEFT_LIKELY(!atomic_load_explicit(&lock->taken, memory_order_relaxed)) &&
	       WEFT_LIKELY(!atomic_exchange_explicit(&lock->taken, true, memory_order_acquire));
}

static inline void weft__dpdk_unlock(struct dpdk_queue_lock *lock)
{
	/* release: pairs with the acquire above. */
	atomic_store_explicit(&lock->taken, false, memory_order_release);
}

/* The caller holds a queue's lock. */
static inline bool weft__dpdk_queues_are_usable(struct dpdk_device *device)
{
	/* acquire: pairs with the release in weft__dpdk_memif_poll_peer. */
	return WEFT_LIKELY(atomic_load_explicit(&device->started, memory_order_relaxed)) &&
	       (WEFT_LIKELY(atomic_load_explicit(&device->peer, memory_order_acquire) == DPDK_PEER_CONNECTED) ||
		weft__dpdk_memif_poll_peer(device));
}

static inline struct dpdk_port *weft__dpdk_port_of(struct weft_net_port *base)
{
	return WEFT_CONTAINER_OF(base, struct dpdk_port, base);
}

static inline struct dpdk_route *weft__dpdk_route_of(struct weft_net_route *base)
{
	return WEFT_CONTAINER_OF(base, struct dpdk_route, base);
}

static inline struct dpdk_meta *weft__dpdk_meta_of(struct rte_mbuf *mbuf)
{
	return rte_mbuf_to_priv(mbuf);
}

#endif
