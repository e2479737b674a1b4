/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A leaf's net: ports, routes, and how they find the member again.
 */
#ifndef LEAF_H
#define LEAF_H

#include "member/member.h"

#include <pthread.h>
#include <stdatomic.h>
#include <weft_internal/direct_socket.h>
#include <weft_internal/nic.h>

#define LEAF_MTU_CACHE 256u

struct leaf_net;

struct leaf_route {
	struct weft_net_route base;
	struct weft_net_address own; /* from which of our addresses; empty: any */
	uint16_t id;
	uint8_t spread;    /* enum weft_net_spread */
	bool is_announced; /* the member knows it */
};

/* Frames from the member, which may hold more packets than one rx returns. */
struct leaf_rx {
	struct weft_rx_frame frames[MEMBER_BURST];
	unsigned int released, at, count; /* the caller may still read the frames from released to at */
	uint32_t offset;                  /* in the current frame */
	unsigned int empty_polls;
	struct member_ends ends;  /* of the current burst */
	unsigned char *bytes;     /* of the packets that the last rx copied */
	struct weft_path *lender; /* whose memory holds its other packets, or NULL */
	bool has_lender_ended;    /* the next rx disconnects it */
	bool is_shared;           /* the lender is not trusted */
};

struct leaf_socket {
	struct weft__direct_socket shown;
	struct weft_timer timer; /* to ask again; once the socket is open, for the next heartbeat */
	unsigned int missed_heartbeats;
	/* Each direct port's own functions, which fencing replaces. */
	struct leaf_unfenced {
		unsigned int (*tx)(struct weft_net_port *port, const struct weft_net_tx *packets, unsigned int count);
		unsigned int (*rx)(struct weft_net_port *port, struct weft_net_rx *packets, unsigned int max);
	} unfenced[WEFT__DIRECT_KINDS];
};

/* The runner opens a worker's ports on the data networks, and tries again while one is missing. */
struct leaf_data {
	struct weft__direct_port opened[WEFT__DIRECT_KINDS]; /* constant once open */
	struct weft_work_item handover;                      /* to the worker; its events are bits by kind */
	struct weft_timer retry;
	struct weft__nic nic;               /* of the udp port, and constant once that is open, as is the next */
	char slower_in_subnet[IF_NAMESIZE]; /* another interface; may be empty */
	uint64_t retry_ns;
	bool is_rdma_away; /* its port is open, but error says why that has no device; guarded by the net's lock */
	char error[256];   /* why the fastest missing one did not open; guarded by the net's lock */
};

struct leaf_port {
	struct weft_net_port base;
	struct leaf_net *net;
	struct weft_worker *worker;
	struct weft_pool *pool;
	struct weft_switch_queue *queue; /* of a direct port, which has no shm port, connection or routes */
	struct weft_port *shm;
	struct weft_path *line;   /* to the member; NULL: it is not there */
	struct weft_path *ended;  /* the one before, of which frames may still be in hand */
	_Atomic bool wants;       /* the runner shall reconnect it */
	bool asked;               /* it has been told so */
	_Atomic uint64_t next_ns; /* but not sooner */
	struct weft_list in_net;
	/* Routes by their ids. */
	struct leaf_route **routes;
	uint16_t *free_ids;
	uint32_t route_capacity, route_count, free_count;
	struct leaf_reserved {
		struct weft_buf *buf; /* from reserve to commit; a direct port has none */
		uint32_t packet_bytes, len_bytes;
		unsigned int count;
	} reserved;
	bool sends_bursts;            /* the member takes them */
	bool splits_bursts;           /* and takes their payloads by reference */
	bool trusts_member;           /* not to change a packet while we read it */
	bool accepts_shared_rx;       /* as in weft_net_port_opts */
	uint32_t generation;          /* of the connection to the member */
	int64_t waiting_adjust_bytes; /* see weft__leaf_count_waiting */
	struct leaf_rx rx;
	uint16_t relay_delay_us; /* of the last packet received */
	uint16_t capacity_kib;   /* the same */
	struct weft_net_stats stats;
	struct leaf_socket socket;
	struct leaf_data data;
};

struct leaf_net {
	struct weft_device *device;
	const struct weft_driver *shm;
	struct weft_worker *runner;
	struct leaf_port *runner_port; /* made with the net */
	bool is_runner_port_open;
	int refusal; /* why the runner's port last failed to connect, or 0 */
	char member[WEFT_SWITCH_NAME_MAX + 2];
	char name[WEFT_SWITCH_NAME_MAX + 1]; /* of our node */
	_Atomic uint32_t slot;
	struct weft_net_address address;  /* set before the net is open */
	uint32_t payload_least;           /* the same */
	struct member_data_networks data; /* the same */
	_Atomic bool is_fenced;           /* as a port last found; guards no other data */
	uint64_t key[2];
	/*
	 * The longest payload for an address: its hash, with the bytes in the lower 16 bits. The runner's port learns it during the
	 * handshake, and workers read it.
	 */
	_Atomic uint64_t mtu_cache[LEAF_MTU_CACHE];
	pthread_mutex_t lock; /* of ports, which any thread opens */
	struct weft_list ports;
	struct weft_timer retry_timer;
	struct weft_switch
		*own_switch; /* from the first direct port on, until it closes; see direct_port.c for its lock */
};

/* ---- leaf_connect.c: how ports find the member, and find it again ---- */
extern const struct weft_device_events weft__leaf_events;
/* The runner shall reconnect it. Thread: the port's owner, or init. */
void weft__leaf_request_connect(struct leaf_port *port);
/* Disconnects the previous connection, whose frames are no longer read. Thread: the port's owner. */
void weft__leaf_leave_ended(struct leaf_port *port);
/* The packets of the last rx are no longer read. Thread: the port's owner. */
void weft__leaf_leave_lender(struct leaf_port *port);
void weft__leaf_reconnect(struct weft_timer *timer, void *net);

/* ---- leaf_route.c ---- */
int weft__leaf_route_open(struct weft_net_port *port, const struct weft_net_address *to, struct weft_net_route **out);
void weft__leaf_route_close(struct weft_net_route **route);
void weft__leaf_route_refresh(struct weft_net_route *route);
bool weft__leaf_route_spread(struct weft_net_route *route, enum weft_net_spread how);
void weft__leaf_route_from(struct weft_net_route *route, const struct weft_net_address *own);
/* Records the longest payload for an address. */
void weft__leaf_mtu_learn(struct leaf_port *port, const struct weft_rx_frame *frame, uint16_t room_bytes);
void weft__leaf_routes_free(struct leaf_port *port);

/* ---- leaf_port.c ---- */
int weft__leaf_port_make(struct leaf_net *net, const struct weft_net_port_opts *opts, struct leaf_port **out);
void weft__leaf_port_free(struct leaf_port *port);
unsigned int weft__leaf_reserve(struct weft_net_port *base, const struct weft_net_tx *first, const uint32_t *lens,
				void **buffers, unsigned int count);
unsigned int weft__leaf_commit(struct weft_net_port *base, const struct weft_net_tx *first);
/* Updates base.waiting_bytes. */
void weft__leaf_count_waiting(struct leaf_port *port);

/* ---- leaf_rx.c ---- */
unsigned int weft__leaf_rx(struct weft_net_port *base, struct weft_net_rx *packets, unsigned int max);

/* ---- leaf_socket.c. Thread: the port's owner ---- */
void weft__leaf_socket_init(struct leaf_port *port);
/* A worker's port is connected to the member: announces its features, and asks for a socket unless it has one. */
void weft__leaf_socket_connected(struct leaf_port *port);
/* The member has announced its features. */
void weft__leaf_socket_on_heartbeat(struct leaf_port *port);
/* The socket has got another port. */
void weft__leaf_socket_on_port(struct leaf_port *port);
void weft__leaf_socket_close(struct leaf_port *port);

/* ---- leaf_data.c ---- */
/* Opens a worker's ports on the data networks, as far as it can. weft__leaf_socket_close closes them. Thread: init, or runner. */
void weft__leaf_data_open(struct leaf_port *port);
/* Stops the retries, and leaves all open ports in the socket. Thread: as port_close. */
void weft__leaf_data_stop(struct leaf_port *port);

/* ---- direct_port.c ---- */
/* Whether a port of this net can use the queue. If so, the net is paired with its switch until either closes. */
bool weft__direct_pair(struct leaf_net *net, const struct weft_switch_queue *queue);
int weft__direct_port_open(struct leaf_net *net, const struct weft_net_port_opts *opts, struct leaf_port **out);
void weft__direct_port_close(struct leaf_port *port);
unsigned int weft__direct_reserve(struct leaf_port *port, const struct weft_net_tx *first, const uint32_t *lens,
				  void **buffers, unsigned int count);
uint32_t weft__direct_rx_capacity_bytes(const struct leaf_port *port);
unsigned int weft__direct_commit(struct leaf_port *port, const struct weft_net_tx *first);
/* Application memory is registered with the NIC that direct ports use. */
int weft__direct_region_open(struct weft_net *net, const struct weft_driver_region *region);
void weft__direct_region_close(struct weft_net *net, const struct weft_driver_region *region);
/* The switch forgets the net, which has no direct ports any more. */
void weft__direct_net_close(struct leaf_net *net);
bool weft__direct_route_spread(struct weft_net_route *route, enum weft_net_spread how);
/* The route is one of the queue's own port. */
int weft__direct_route_open(struct leaf_port *port, const struct weft_net_address *to, struct weft_net_route **out);

static inline struct leaf_port *leaf_port_of(struct weft_net_port *base)
{
	return WEFT_CONTAINER_OF(base, struct leaf_port, base);
}

#endif
