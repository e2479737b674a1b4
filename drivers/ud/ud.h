/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The internals of the driver for RDMA unreliable datagrams (UD).
 *
 *   net     an IP address of an RDMA device, and a kernel UDP socket at the same address, over which nets look up each other's
 *           queue pairs (wire.h)
 *   port    a queue pair with its own memory. It stays with its net when it is closed, so that peers may go on sending when
 *           the port is opened again. Its number changes when the device is reopened, or cannot reset a queue pair;
 *           peers then learn it by refreshing their routes.
 *   route   a destination: a peer, once it has replied
 *
 * A port and its routes belong to its worker, and the resolver to the runner. A worker submits a lookup, which the runner
 * returns with a peer in it.
 *
 * A net that takes all is a member's (weft/switch.h), and paths through it outlive it.
 *
 * After a restart or a reset of its device, a net has other queue pairs and another key. A peer that only acknowledges cannot
 * notice that its packets are lost. So requests carry the key, and a peer that knows another key repeats its lookup.
 */
#ifndef UD_H
#define UD_H

#include "ip/address.h"
#include "ud/wire.h"

#include <infiniband/verbs.h>
#include <pthread.h>
#include <stdatomic.h>
#include <weft/worker.h>
#include <weft_internal/nic.h>

#define UD_RX_SLOTS 1024u   /* packets that may come before they are polled */
#define UD_TX_SLOTS 256u    /* packets that the device has not sent yet */
#define UD_RUNNER_SLOTS 64u /* both, for the runner's port, which only gets connection requests */
#define UD_BURST 32u
#define UD_GRH_BYTES 40u /* before each packet that comes: where it is from */
#define UD_HEADROOM 64u  /* for that header, so that slots begin on cache lines */
#define UD_HELD 256u     /* packets of a port that wait for answers */
#define UD_HELD_EACH 32u
#define UD_LOOKUPS 1024u        /* lookups of a net in flight */
#define UD_INBOUND_LOOKUPS 128u /* of those, for unknown peers */
#define UD_KEYS 1024u           /* the latest Q_Keys of peers */
#define UD_SOURCES 16384u       /* hosts that may send to a net over InfiniBand */

struct ud_port;

enum ud_handle_state { UD_HANDLE_RESOLVING, UD_HANDLE_READY, UD_HANDLE_FAILED };

/* An address handle, which all of a net's routes to one host share. */
struct ud_handle {
	struct weft_list in_net; /* newest first */
	struct ud_net *net;
	enum ud_handle_state state;
	struct ibv_ah_attr attr;
	struct ibv_ah *ah; /* the thread's, while it resolves */
	pthread_t thread;
	struct weft_work_item resolved;
	uint64_t resolved_ns;
	_Atomic unsigned int references;
};

/* What is known of a route's other end. */
struct ud_peer {
	struct weft_list
		link;  /* of the port's, when it is no longer used, until the device has sent all that went there */
	uint64_t last; /* it is freed when that many sends have completed */
	struct ud_handle *handle;
	/* Its entry in the net's keys, and that entry's value at its reply. */
	const _Atomic uint64_t *announced_key;
	uint64_t known;
	uint32_t key;
	bool takes_all;
	uint16_t payload_max;
	uint16_t source_id; /* see infiniband.c; 0 over RoCE */
	uint16_t count;
	uint32_t numbers[]; /* queue pairs by index of port */
};

struct ud_lookup;

/* A leaf's use of a shared port's lookups and held packets. A port that is not shared has one such record. */
struct ud_share {
	uint32_t lookup_count, held_count;
};

struct ud_route {
	struct weft_net_route base;
	struct weft_list in_port;
	struct ud_share *share;
	struct ud_peer *peer;     /* NULL: not known yet */
	struct ud_lookup *lookup; /* in flight */
	bool silent;              /* nobody answered the last time */
};

/* A packet that waits for an answer. */
struct ud_held {
	struct weft_list link;
	uint32_t len_bytes;
	_Alignas(8) unsigned char data[UD_PAYLOAD_MOST];
};

struct ud_lookup {
	/* the worker's */
	struct weft_list in_port;
	struct ud_port *port;
	struct ud_route *route; /* NULL: it was closed, what it sent before goes nevertheless */
	struct ud_share *share;
	struct weft_list held;
	unsigned int held_count;
	/* the runner's, until it is over */
	struct weft_net_address to;
	struct weft_work_item item;
	struct weft_list later;  /* of the net's that wait for a place */
	struct ud_lookup **slot; /* among those of the net's that are in flight; NULL: none */
	uint64_t next_ns, wait_ns;
	bool is_refresh; /* the route has a peer, which may be out of date */
	/* of both */
	struct ud_peer *found; /* NULL: nobody answers */
	_Atomic bool is_done;
};

/* A host that has looked this net up over InfiniBand. */
struct ud_source {
	uint8_t host[16]; /* written once, before lid */
	_Atomic uint16_t lid;
};

enum ud_device_state {
	UD_DEVICE_OPEN,
	UD_DEVICE_FAILED,    /* workers may still be creating their queues */
	UD_DEVICE_RELEASING, /* the workers are destroying their queues */
	UD_DEVICE_CLOSED,
};

enum ud_device_change { UD_UNCHANGED, UD_REMOVED, UD_ADDRESS_LOST, UD_MTU_CHANGED };

/* The runner's; see recovery.c. */
struct ud_recovery {
	enum ud_device_state state;
	struct weft_fd_watch watch; /* for the device's asynchronous events */
	struct weft_timer timer;
	struct weft_work_item step;
	uint64_t retry_ns;
	void (*cut)(void *user); /* of the net's options */
	void *user;
	bool is_change_pending; /* the device stays open until all workers have answered */
	char cause[256];        /* why it is not open, or a port has no queues; otherwise empty */
	size_t cause_bytes;     /* without the note about a worker that is not polled */
};

/* An application's region, which is registered again with a reopened device. */
struct ud_region {
	const void *data; /* NULL: not open */
	size_t len_bytes;
	struct ibv_mr *registered;
};

/* What workers read about the device changes only while no port has queues. */
struct ud_net {
	struct weft__nic nic;
	struct ud_source *sources; /* UD_SOURCES of them over InfiniBand; NULL over RoCE */
	union ibv_gid gid;         /* over InfiniBand, as are the next two */
	uint16_t lid, pkey_index;
	struct weft_net_address address;
	uint8_t version; /* of its IP */
	struct weft_worker *runner;
	struct ibv_context *context;
	struct ibv_pd *domain;
	struct ibv_device_attr attr;
	uint8_t nic_port; /* the device's port, as it counts them */
	uint8_t gid_index;
	bool is_in_sysfs; /* when it was opened; a container may lack that */
	uint8_t traffic_class;
	uint16_t payload_max;
	uint32_t key;
	bool takes_all;
	/* Written by the runner, read by workers: half of the hash of an address, and below it the key. */
	_Atomic uint64_t keys[UD_KEYS];

	/* the runner's */
	const struct weft_net_driver *udp;
	struct weft_net *resolver; /* its UDP socket */
	struct weft_net_port *resolver_port;
	struct weft_poller poller;
	struct ud_recovery recovery;
	struct weft_list handles;
	struct weft_timer timer;
	struct ud_lookup *lookups[UD_LOOKUPS];
	struct weft_list later;
	unsigned int lookup_count;
	unsigned int next_slot;
	uint64_t secret[2]; /* which makes names of requests */
	bool served;        /* the resolver is running */

	struct ud_port *ports[WEFT_NET_PORTS_MAX];
	pthread_rwlock_t regions_lock; /* shared to change one region, exclusive to change regions_domain and all */
	struct ibv_pd *regions_domain; /* NULL while the device is closed */
	struct ud_region regions[WEFT_BUF_REGIONS]; /* a worker reads one only for a loan, which keeps it open */
};

/* Packets that go out together. */
struct ud_batch {
	unsigned int count;
	struct ibv_send_wr requests[UD_BURST];
	struct ibv_sge pieces[UD_BURST][2]; /* its slot, and a payload in a region */
};

/* The buffers that packets in flight are read from, oldest first. */
struct ud_bufs {
	unsigned int first, count;
	struct {
		struct weft_buf *buf;
		uint64_t posted; /* of the port, with its packet */
	} at[UD_TX_SLOTS];
};

struct ud_port {
	struct weft_net_port base;
	struct ud_net *net;
	struct weft_worker *worker;
	struct ibv_qp *qp;
	struct ibv_cq *tx_queue, *rx_queue;
	struct ibv_comp_channel *events;
	struct weft_fd_watch watch;
	struct weft_segment memory;
	struct weft_segment old_memory; /* from before a detach: the caller of rx may still read its packets */
	struct ibv_mr *region;
	unsigned char *rx_slots, *tx_slots;
	uint32_t stride_bytes, inline_max;
	uint32_t min_peer_mtu_bytes; /* of all peers so far; 0: none was below the port's own */
	unsigned int rx_count, tx_count;
	size_t first_slots_bytes; /* of all its slots, when it first attached */
	bool open, watched;
	bool broken; /* the device has stopped the queue pair, or there is none */
	uint64_t recovered_ns;
	uint64_t posted, sent; /* packets */
	struct ud_batch batch;
	struct ud_bufs bufs;
	uint32_t reserved_lens[UD_BURST]; /* of the next slots, between reserve and commit */
	unsigned int reserved_count;
	uint16_t spent[UD_BURST]; /* slots of what the last rx handed up */
	unsigned int spent_count;
	struct weft_list lookups, retired; /* of struct ud_lookup, struct ud_peer */
	struct weft_list routes, free_held;
	struct ud_held *held;
	struct weft_net_stats stats;
	struct ud_share all, shares[WEFT_NET_LEAVES_MAX];
	_Atomic uint32_t qp_number;   /* for the runner, as the worker may replace qp; 0: it has no queues */
	struct weft_work_item change; /* has the worker attach or detach the port */
	_Atomic bool is_changing;
	char error[128]; /* why it could not attach */
};

static inline struct ud_port *weft__ud_port_of(struct weft_net_port *base)
{
	return WEFT_CONTAINER_OF(base, struct ud_port, base);
}

static inline struct ud_route *weft__ud_route_of(struct weft_net_route *base)
{
	return WEFT_CONTAINER_OF(base, struct ud_route, base);
}

/* The smallest MTU among the port and its peers. */
static inline uint32_t weft__ud_min_mtu_bytes(const struct ud_port *port)
{
	uint32_t own_bytes = port->stride_bytes - UD_HEADROOM;

	return port->min_peer_mtu_bytes && port->min_peer_mtu_bytes < own_bytes ? port->min_peer_mtu_bytes : own_bytes;
}

/* The queue pair for a packet with these steering bytes; 0: the peer had none when it answered. */
static inline uint32_t weft__ud_number(const struct ud_peer *peer, const unsigned char *packet)
{
	unsigned int index = (unsigned int)(packet[0] << 8 | packet[1]);

	if (peer->takes_all && peer->count)
		index = weft_net_queue_of(index, peer->count);
	return index < peer->count ? peer->numbers[index] : 0;
}

/* ---- device.c ---- */

/* Finds the device that has the net's address, or any, which then is the net's. -WEFT_ENODEV, -WEFT_ENOMEM. Thread: init. */
int weft__ud_device_open(struct ud_net *net);
void weft__ud_device_close(struct ud_net *net);
/* Checks the open device, and follows a new GID index or LID. asks_port forces a call to the firmware. Thread: runner. */
enum ud_device_change weft__ud_device_change(struct ud_net *net, bool asks_port);

/* ---- recovery.c. Thread: runner ---- */

/* Starts watching the device. */
int weft__ud_recovery_start(struct ud_net *net);
void weft__ud_recovery_stop(struct ud_net *net);
/* Whether the device is still open. After a change it is reopened, in later turns. */
bool weft__ud_check_device(struct ud_net *net, bool asks_port);

/* ---- address_handle.c. Thread: runner ---- */

/* Gives a reference to the handle for the sender of a reply, which may still be resolving. NULL: there is none for now. */
struct ud_handle *weft__ud_handle_get(struct ud_net *net, const struct ud_message *reply,
				      const struct weft_net_address *from, bool is_refresh);
/* Thread: any. */
void weft__ud_handle_put(struct ud_handle *handle);
/* Destroys the handles that nobody uses. */
void weft__ud_handles_sweep(struct ud_net *net);
/* Destroys all, and waits for those that are resolving. */
void weft__ud_handles_close(struct ud_net *net);

/* ---- infiniband.c ---- */

/* Takes that port of the device, if the net's NIC is its IPoIB interface. Thread: init. */
bool weft__ud_infiniband_take(struct ud_net *net, struct ibv_context *context, uint8_t nic_port,
			      const struct ibv_port_attr *attr);
/* Records a requester's LID, and gets its source id. False: the table is full. Thread: runner. */
bool weft__ud_source_add(struct ud_net *net, const struct weft_net_address *from, uint16_t lid, uint16_t *id);
/* Returns the IP address of a received packet's sender, or NULL. Thread: any. */
const uint8_t *weft__ud_source_host(const struct ud_net *net, const struct ibv_wc *done);

/* ---- resolver.c. Thread: runner ---- */

/* Binds the address. -WEFT_EADDRINUSE. Thread: init. */
int weft__ud_resolver_open(struct ud_net *net);
void weft__ud_resolver_close(struct ud_net *net);
/* From now on requests are answered. */
int weft__ud_resolver_serve(struct ud_net *net);
/* Resolves lookup->to; the runner owns the lookup until it is done. Thread: the worker of its port. */
void weft__ud_resolver_submit(struct ud_net *net, struct ud_lookup *lookup);
/* Forgets a lookup, whoever has it. Thread: any when neither worker nor runner run. */
void weft__ud_resolver_cancel(struct ud_net *net, struct ud_lookup *lookup);
/* Finishes the lookups that wait for a handle which is no longer resolving, or all that wait if the device is not open. */
void weft__ud_resolver_resume(struct ud_net *net);
void weft__ud_peer_free(struct ud_peer *peer);

/* ---- route.c. Thread: worker ---- */

int weft__ud_route_open(struct weft_net_port *port, const struct weft_net_address *to, struct weft_net_route **out);
void weft__ud_route_close(struct weft_net_route **route);
/* Keeps a packet until its route's peer has answered, or loses it. False: there is no room now. */
bool weft__ud_hold(struct ud_port *port, const struct weft_net_tx *packet, uint32_t len_bytes);
/* Repeats the lookup if the route's peer has announced another key. */
void weft__ud_follow(struct ud_port *port, struct ud_route *route);
void weft__ud_route_refresh(struct weft_net_route *route);
/* Applies finished lookups, and frees peers whose sends have completed. */
void weft__ud_reap(struct weft_net_port *port);
/* Frees all peers of a port without queues. Each route's next packet begins a lookup. */
void weft__ud_routes_reset(struct ud_port *port);
/* Ends all that is kept for routes. Thread: any when neither worker nor runner run. */
void weft__ud_routes_end(struct ud_port *port);

/* ---- port.c ---- */

int weft__ud_port_open(struct weft_net *net, const struct weft_net_port_opts *opts, struct weft_net_port **out);
void weft__ud_port_close(struct weft_net_port **port);
void weft__ud_port_free(struct ud_port *port);
/* Creates and starts the port's queues on the open device. Thread: its worker, or the runner if it is closed. */
int weft__ud_port_attach(struct ud_port *port);
/* Destroys all that the port has on the device. It drops packets from then on. Thread: the same. */
void weft__ud_port_detach(struct ud_port *port);
/* Starts its queue pair anew, with nothing in it. */
int weft__ud_port_start(struct ud_port *port);

/* ---- region.c ---- */

/* See weft/net.h. */
int weft__ud_region_open(struct weft_net *net, const struct weft_driver_region *region);
void weft__ud_region_close(struct weft_net *net, const struct weft_driver_region *region);
/* Registers all regions with this domain, or deregisters them if it is NULL. Thread: runner, while no port has queues. */
void weft__ud_regions_move(struct ud_net *net, struct ibv_pd *domain);
/* The region from which the NIC shall read a packet's last piece; NULL: that is copied. Thread: worker, as those that follow. */
const struct ibv_mr *weft__ud_region_of(const struct ud_port *port, const struct weft_net_piece *piece);
/* Takes a reference for the packet that was posted last. */
void weft__ud_buf_hold(struct ud_port *port, struct weft_buf *buf);
/* Drops those of the first `sent` packets. */
void weft__ud_bufs_put(struct ud_port *port, uint64_t sent);

/* ---- tx.c and rx.c. Thread: worker ---- */

unsigned int weft__ud_tx(struct weft_net_port *port, const struct weft_net_tx *packets, unsigned int count);
unsigned int weft__ud_rx(struct weft_net_port *port, struct weft_net_rx *packets, unsigned int max);
unsigned int weft__ud_reserve(struct weft_net_port *port, const struct weft_net_tx *first, const uint32_t *lens,
			      void **buffers, unsigned int count);
unsigned int weft__ud_commit(struct weft_net_port *port, const struct weft_net_tx *first);
/* Adds one packet to the batch, for a queue pair of the peer's; false: the send queue is full. */
bool weft__ud_enqueue(struct ud_port *port, const struct ud_peer *peer, uint32_t number,
		      const struct weft_net_piece *pieces, unsigned int piece_count);
/* Posts the batch. */
void weft__ud_ring(struct ud_port *port);
/* Polls for send completions. */
void weft__ud_harvest(struct ud_port *port);
/* Gives the device some time to send all. Thread: runner. */
void weft__ud_finish(struct ud_port *port);
/* Gives slots to the device, to receive into. */
void weft__ud_fill(struct ud_port *port, const uint16_t *slots, unsigned int count);

#endif
