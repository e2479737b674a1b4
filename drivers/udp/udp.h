/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Datagrams over sockets of the kernel, from the inside.
 *
 *   net    one local address: a group of sockets that share it (SO_REUSEPORT), the i-th for the port with index i. The
 *          kernel steers by the first two bytes of each datagram. A socket stays in its place in the group until the net
 *          is closed; while it has no port it refuses everything by a filter.
 *   port   one of the sockets, with buffers of its own for bursts
 */
#ifndef UDP_H
#define UDP_H

#include "ip/address.h"

#include <stdatomic.h>

#define UDP_TX_PACKETS 64u  /* in one call of the system */
#define UDP_TX_SEGMENTS 64u /* packets that it cuts out of one */
#define UDP_TX_BYTES 65000u
#define UDP_RX_MESSAGES 32u  /* in one call */
#define UDP_RX_LONG 4u       /* when they are long: what came behind them would wait for all to be copied */
#define UDP_RX_SEGMENTS 128u /* packets that it puts together at the most */
#define UDP_RX_BURST 32u     /* packets that one rx returns at the most */
#define UDP_ALIGN 8u
#define UDP_RX_BYTES (65536u + UDP_RX_SEGMENTS * UDP_ALIGN) /* one of them, and room to align its packets */
#define UDP_BUFFER_BYTES (4 << 20)                          /* of a socket, each way, if the system lets us */
#define UDP_BUFFER_LEAST_BYTES (1 << 20)                    /* less than that is degraded */
#define UDP_BUSY_POLL_US 50
#define UDP_AWAKE 64u         /* calls that brought something: from then on nobody needs to be woken */
#define UDP_ECN WEFT_ECN_ECT0 /* how sockets mark what says nothing else */
#define UDP_SHORTCUT_RUN 256u /* single packets in a row to one peer, after which a socket for it pays */
#define UDP_FLOWS 16u         /* source ports of a queue of a shared net */
#define UDP_DEGRADED_MAX 3u

struct udp_port;

struct udp_net {
	struct weft_net_address address;
	int family;     /* of the sockets */
	bool dual;      /* they take IPv4 too */
	bool wildcard;  /* they take what comes to any address of this machine */
	bool takes_all; /* its ports are queues, for whatever index a packet has; one more socket sends to port 0 */
	unsigned int queue_count;   /* of such a net */
	bool any_index;             /* WEFT_NET_ANY_INDEX */
	bool is_adopted;            /* another process has bound its one socket (handover.h), */
	bool is_in_other_namespace; /* and sockets that we create may be on another network */
	bool segments_tx;           /* the kernel cuts packets out of one long one */
	_Atomic bool segments_rx;   /* it may put packets together: until it did so with those of different ports */
	unsigned int socket_count;  /* grows when a port is opened, while workers read it */
	int sockets[WEFT_NET_PORTS_MAX];
	struct udp_port *ports[WEFT_NET_PORTS_MAX];
	unsigned int degraded_count;
	char degraded[UDP_DEGRADED_MAX][192];
};

struct udp_route {
	struct weft_net_route base;
	struct udp_sender *sender; /* the port's own, or one of its flows */
	union ip_sockaddr to;      /* for our sockets: IPv4 in disguise where they are of IPv6 */
	socklen_t to_len;
	bool v6;
	bool segments; /* this way takes packets to be cut */
	int interface; /* the index of the one that packets must leave by; 0: the kernel's choice */
	/* From which of our addresses packets go, for the kernel; its length is 0 where that is as it likes. */
	socklen_t from_len;
	union {
		struct in_pktinfo v4;
		struct in6_pktinfo v6;
	} from;
};

/* What is under construction for one call of the system. */
struct udp_tx {
	struct mmsghdr headers[UDP_TX_PACKETS];
	struct iovec pieces[UDP_TX_PACKETS * WEFT_NET_PIECES_MAX];
	unsigned int packet_counts[UDP_TX_PACKETS]; /* of each message */
	_Alignas(struct cmsghdr) unsigned char controls[UDP_TX_PACKETS][96];
};

/* What came by the last call, and how far it has been handed up. */
struct udp_rx {
	struct mmsghdr headers[UDP_RX_MESSAGES];
	struct iovec pieces[UDP_RX_MESSAGES];
	union ip_sockaddr from[UDP_RX_MESSAGES];
	_Alignas(struct cmsghdr) unsigned char controls[UDP_RX_MESSAGES][128];
	unsigned char *bytes;                   /* UDP_RX_BYTES for each message */
	struct weft_pool *pool;                 /* NULL until a caller of rx_buffer wants to lend what comes */
	struct weft_buf *bufs[UDP_RX_MESSAGES]; /* of that pool, in place of the messages' own bytes; or NULL */
	unsigned int asked;                     /* for so many, in one call */
	unsigned int singles_left;              /* calls that ask for one, before another looks for more */
	unsigned int message, message_count;    /* the next one to hand up, and how many came */
	/* of the message that is being handed up */
	const unsigned char *at;
	unsigned int packets_left;
	uint32_t stride_bytes, packet_bytes, last_bytes; /* from one packet to the next; of each; of the last */
	struct weft_net_rx packet;                       /* what they have in common */
};

struct udp_shortcut {
	const struct udp_route *route; /* that fd is connected for; NULL: there is no socket */
	int fd;
	const struct udp_route *last; /* of the last packet, if that went singly, */
	uint64_t run;                 /* and how many did so before it */
};

/* A socket that sends, and its spares. */
struct udp_sender {
	int fd;
	uint16_t source_port;
	bool is_clogged;
	int spare_fds[2];              /* for IPv4 and IPv6; -1: not open */
	uint64_t full_ns, taken_bytes; /* when it was last found full, and what it has taken since */
	uint64_t recheck_ns;
};

struct udp_port {
	struct weft_net_port base;
	struct udp_net *net;
	struct weft_worker *worker;
	struct weft_pool *pool;
	struct weft_fd_watch watch;
	int fd;
	uint32_t rx_capacity_bytes;
	/*
	 * By which packets for port 0 go: fd, or one of their own that receives nothing. The kernel keeps what is for a host that
	 * does not answer for seconds, out of the socket's buffer. Other nets have a socket for each port, and strangers are at
	 * port 0; one that takes all would have none left for those who answer.
	 */
	struct udp_sender *knock_sender;
	struct udp_sender senders[2];       /* the first is that of fd */
	struct udp_sender flows[UDP_FLOWS]; /* open if they have a source port */
	unsigned int next_flow;
	bool watched, watch_failed;
	bool is_about_to_sleep;
	bool is_near_sleep; /* from then until the worker stays awake */
	bool is_readable;   /* epoll has said so since the last read */
	bool armed;         /* slept, perhaps, since something came */
	unsigned int got;   /* calls that brought something since it last slept */
	bool segments_rx;   /* its socket takes packets that were put together */
	struct udp_shortcut shortcut;
	struct weft_net_stats stats;
	struct udp_tx tx;
	struct udp_rx rx;
};

/* ---- group.c: the sockets of a net ---- */
/* Binds the first one, and with it the address. */
int weft__udp_group_open(struct udp_net *net);
void weft__udp_group_close(struct udp_net *net);
/* The socket of this index starts to take datagrams; it and those before it are made if need be. */
int weft__udp_group_take(struct udp_net *net, unsigned int index);
/* It takes none any more, and forgets those that it has. */
void weft__udp_group_give_back(struct udp_net *net, unsigned int index);
/* A socket outside the group that sends as they do, from that port number, and receives nothing; -1: there is none to be had. */
int weft__udp_send_only_socket(const struct udp_net *net, uint16_t source_port, bool v6);
/* The same at the net's address, with a port number that the kernel chooses. */
int weft__udp_flow_socket(const struct udp_net *net, uint16_t *source_port);

/* ---- flows.c ---- */
bool weft__udp_route_spread(struct weft_net_route *route, enum weft_net_spread how);
void weft__udp_flows_close(struct udp_port *port);

/* ---- spare.c ---- */
void weft__udp_sender_init(struct udp_sender *sender, int fd, uint16_t source_port);
void weft__udp_spares_close(struct udp_sender *sender);
/* The socket in use has refused a packet. True: it is clogged, and a fresh one takes over. */
bool weft__udp_sender_full(struct udp_port *port, struct udp_sender *sender);
/* The socket that replaces a clogged one, and in via the route as that socket needs it; -1: use the sender's own. */
int weft__udp_spare_for(struct udp_port *port, struct udp_sender *sender, const struct udp_route *route,
			struct udp_route *via);

/* ---- shortcut.c ---- */
/* Told of each packet that goes singly. False: it has not gone, and is for the port's own socket. */
bool weft__udp_shortcut_send(struct udp_port *port, const struct udp_route *route, const struct weft_net_piece *packet);
/* The route changes or ends. */
void weft__udp_shortcut_forget(struct udp_port *port, const struct udp_route *route);

/* ---- route.c ---- */
int weft__udp_route_open(struct weft_net_port *port, const struct weft_net_address *to, struct weft_net_route **out);
void weft__udp_route_close(struct weft_net_route **route);
void weft__udp_route_from(struct weft_net_route *route, const struct weft_net_address *own);
/* From which of our addresses the port's own socket sends on an IPv4 route; INADDR_ANY: the kernel chooses. */
struct in_addr weft__udp_source_v4(const struct udp_net *net, const struct udp_route *route);
/* Asks the kernel again how much passes; only ever lowers it. */
void weft__udp_route_shrink(struct udp_route *route);

/* ---- net.c ---- */
/* The worker is awake for longer: until it sleeps again, the kernel need not tell it of each datagram. */
void weft__udp_unwatch(struct udp_port *port);

/* ---- tx.c and rx.c ---- */
unsigned int weft__udp_tx(struct weft_net_port *port, const struct weft_net_tx *packets, unsigned int count);
unsigned int weft__udp_rx(struct weft_net_port *port, struct weft_net_rx *packets, unsigned int max);
struct weft_buf *weft__udp_rx_buffer(struct weft_net_port *base, const void *data);
/* Lays the buffers out once. -WEFT_ENOMEM. */
int weft__udp_rx_init(struct udp_rx *rx);
void weft__udp_rx_fini(struct udp_rx *rx);

static inline struct udp_port *weft__udp_port_of(struct weft_net_port *base)
{
	return WEFT_CONTAINER_OF(base, struct udp_port, base);
}

static inline struct udp_route *weft__udp_route_of(struct weft_net_route *base)
{
	return WEFT_CONTAINER_OF(base, struct udp_route, base);
}

#endif
