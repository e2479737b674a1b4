/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The member's end: leaves, their connections, and what is in flight between them and the network.
 */
#ifndef SWITCH_PRIVATE_H
#define SWITCH_PRIVATE_H

#include "member/member.h"

#include <pthread.h>
#include <stdatomic.h>
#include <weft_internal/direct_socket.h>
#include <weft_internal/external_buf.h>

#define SWITCH_CONNECTS_MAX 16u /* that leaves hear of in a millisecond */

#define SWITCH_REPORTS 32u
#define SWITCH_HELD 64u          /* bursts that a queue returns late; beyond that the oldest goes at once */
#define SWITCH_BULK_BYTES 16384u /* a shorter loan is no bulk */
#define SWITCH_BURST_MAX_NS 100000u
#define SWITCH_BATCH (2 * MEMBER_BURST_PACKETS)
#define SWITCH_NIC_LOANS 256u   /* that a queue's NIC may hold; more are copied */
#define SWITCH_PORT_REGIONS 32u /* segments that are registered for one port of a leaf */

/* A leaf's payloads, as a buffer to which the batch and the NIC hold references. */
struct switch_loan {
	struct weft__external_buf external;
	struct switch_line *line;
	uint32_t id;
};

/* A leaf's segment, registered with the NIC. The state says whether a queue's worker or the runner has it. */
struct switch_region {
	_Atomic unsigned int state;
	struct weft_driver_region registered;
};

/* One thread writes them. */
struct switch_counts {
	uint64_t tx_packets, tx_bytes, rx_packets, rx_bytes, rx_dropped, tx_dropped;
};

/* What one port has received in a period; see switch_capacity.c. */
struct switch_rx_load {
	uint64_t period, bytes;
};

/* A port of a leaf. Its queue's. */
struct switch_line {
	struct weft_path *path;
	struct switch_leaf *leaf;
	struct weft_switch_queue *queue;
	uint16_t port;
	bool up;
	bool takes_bursts;
	bool sends_bulk;                    /* by its last frame of packets */
	uint32_t counted_round, bulk_round; /* see switch_pacing */
	struct weft_list link;              /* of the queue's ended ones */
	struct weft_net_route **routes;
	uint32_t route_capacity;
	struct switch_counts counts;
	struct switch_rx_load rx_load;
	struct member_parts parts;
	struct weft_rx_frame payloads; /* that wait for their headers, if loan_data is set */
	unsigned int loan_count;       /* of struct switch_loan */
	struct switch_region *regions[SWITCH_PORT_REGIONS];
	unsigned int region_count;
	uint64_t region_bytes;
};

/* A process with a slot. With the switch's lock, but for what is the worker's. */
struct switch_leaf {
	uint64_t incarnation; /* 0: nobody has had it */
	uint64_t asked_ns;
	int64_t pid;
	uint32_t uid;
	bool is_own; /* in the member's process */
	char name[WEFT_SWITCH_NAME_MAX + 1];
	struct switch_counts ended; /* of ports that have gone */
	/* Each is written, with the lock, by the queue that weft_net_queue_of names. */
	struct switch_line *lines[WEFT_NET_PORTS_MAX];
	_Atomic uint32_t line_count, route_count;
};

/* How many there have been in the current span of time. */
struct switch_rate {
	uint64_t since_ns;
	unsigned int count;
};

/* The port that runs on a queue's thread; see direct_port.c. Opened and closed with the lock. */
struct switch_direct {
	uint16_t steer; /* 0: there is none */
	struct switch_leaf *leaf;
	unsigned int done; /* in turn that it has made for the queue, and that the queue's worker has not heard of */
	bool is_waiting;   /* it was refused for the leaves' batch, and has sent nothing since */
	unsigned int skipped_turns;
	struct switch_counts counts;
	struct switch_rx_load rx_load;
};

/* See switch_capacity.c. */
struct switch_capacity {
	uint64_t period;
	unsigned int receivers, last_receivers; /* of bulk, in that period and the one before */
	uint32_t share_bytes;                   /* of the NIC's queue, for each; 0: unknown */
	uint16_t leaf_kib;                      /* the same, within what a connection holds */
};

/* See switch_pacing.c. A round ends when a burst is returned. */
struct switch_pacing {
	unsigned int first, count;
	unsigned int senders,
		last_senders; /* ports that have sent small packets in this round, and the estimate of the last */
	uint32_t round;
	uint64_t round_ns; /* of the queue's own turns */
	struct switch_held {
		struct switch_line *line; /* NULL: it has ended */
		uint32_t loan_id, cost_ns;
	} held[SWITCH_HELD];
};

struct switch_handoff {
	bool is_due;
	struct weft_list arrived, in_use; /* slots of other queues */
	struct switch_handoff_slot *slots;
	unsigned int next;
};

/* A port of the network, with the connections whose packets arrive there. Its worker's. */
struct weft_switch_queue {
	_Alignas(WEFT_CACHE_LINE) struct weft_switch *sw;
	struct weft_worker *worker;
	struct weft_pool *pool;
	void *user;
	struct weft_net_port *card; /* the NIC's port */
	struct weft_port *port;     /* at which its connections end */
	struct weft_poller poller, timed;
	uint64_t drained_ns; /* the last poll that left nothing in the network */
	uint16_t delay_us;   /* since then, for the burst at hand */
	struct switch_rate resets_sent;
	bool is_full_logged; /* that the network knows no more hosts */
	struct switch_direct direct;
	struct switch_handoff handoff;
	struct switch_pacing pacing;
	struct switch_capacity capacity;
	struct switch_queue_counts {
		uint64_t copies, copied_bytes, handoffs, rx_dropped;
	} counts;

	/* From leaves: frames that are not in the batch yet. The path of one whose connection has ended is NULL. */
	struct weft_rx_frame frames[MEMBER_BURST];
	unsigned int frame_at, frame_count;
	bool had_bursts;
	/* To the network, in this order; what it did not take yet goes first in the next turn. */
	struct weft_net_tx batch[SWITCH_BATCH];
	struct switch_line *batch_lines[SWITCH_BATCH];
	uint32_t batch_loans[SWITCH_BATCH];            /* id + 1, at a loan's last packet; else 0 */
	struct weft_buf *batch_payloads[SWITCH_BATCH]; /* at the last packet of a split burst; else NULL */
	unsigned int batch_count, batch_sent;
	unsigned int batch_bursts;                    /* loans of bulk among them */
	struct weft_net_route *retired[MEMBER_BURST]; /* which the batch may use */
	unsigned int retired_count;
	struct weft_list ended;                                    /* connections to be left in the next turn */
	struct weft_list draining;                                 /* ended ones whose memory the NIC may still read */
	struct switch_loan loans[SWITCH_NIC_LOANS + SWITCH_BATCH]; /* free if they have no connection */
	unsigned int loan_count, next_loan;
};

/* The runner's. */
struct switch_sockets {
	struct member_data_networks data;
	struct weft__port_range range;
	uint32_t next;          /* the offset in the range that was tried last */
	uint64_t full_until_ns; /* no port is looked for until then */
};

/* From the queues to the runner; see relay_report.c. */
struct switch_reports {
	struct member_report at[SWITCH_REPORTS]; /* with the switch's lock */
	unsigned int count;
	struct weft_work_item work;
	struct weft_timer expiry;
};

struct weft_switch {
	struct weft_switch_opts opts; /* its pointers are good until it is open */
	char name[WEFT_SWITCH_NAME_MAX + 2];
	struct weft_net *net;
	const struct weft_driver *shm;
	struct weft_device *device;
	struct weft_switch_queue *queues;
	unsigned int queue_count;
	uint64_t opened_ns;
	struct weft_timer grace; /* the runner's */
	_Atomic unsigned int grace_ticks;
	struct switch_sockets sockets;
	struct switch_reports reports;

	/* The first queue's, which gets all packets for port 0. */
	uint64_t connects_ns; /* when this interval began, and which hosts have sent connection requests in it */
	unsigned int connect_count;
	struct weft_net_address connect_hosts[SWITCH_CONNECTS_MAX];
	struct switch_rate resets_received;

	struct weft_work_item region_work; /* the runner's */
	struct switch_region regions[WEFT_NET_LEAF_REGIONS];

	pthread_mutex_t lock;
	struct leaf_net
		*direct_net;        /* the only one with direct ports, since the NIC numbers regions as its node does */
	struct switch_leaf *leaves; /* MEMBER_SLOTS of them */
	_Atomic uint32_t name_hashes[MEMBER_SLOTS]; /* of leaves whose runner is connected; 0: none */
};

static inline void switch_counts_add(struct switch_counts *sum, const struct switch_counts *more)
{
	sum->tx_packets += more->tx_packets;
	sum->tx_bytes += more->tx_bytes;
	sum->rx_packets += more->rx_packets;
	sum->rx_bytes += more->rx_bytes;
	sum->rx_dropped += more->rx_dropped;
	sum->tx_dropped += more->tx_dropped;
}

/* ---- switch_leaves.c: who comes and goes ---- */
extern const struct weft_device_events weft__switch_events;
/* The connection of the runner of the leaf with that name; NULL: there is none. Thread: the first queue's. */
struct switch_line *weft__switch_listener(struct weft_switch *sw, const char *name);
void weft__switch_leave_ended(struct weft_switch_queue *queue);

/* ---- switch_capacity.c ---- */
/* Counts bytes that one of the queue's ports receives, and updates queue->capacity. */
void weft__switch_count_load(struct weft_switch_queue *queue, struct switch_rx_load *load, uint64_t len_bytes);

/* ---- switch_loans.c ---- */
/* Makes a buffer of connection->payloads; its last put returns the loan. *is_for_nic: the NIC may keep references. Gives. */
struct weft_buf *weft__switch_borrow(struct switch_line *line, bool *is_for_nic);
/* Registers and unregisters what the queues have asked for. Thread: runner, or any when nothing runs. */
void weft__switch_region_work(struct weft_work_item *item, unsigned int events);
/* Whether the NIC has no more access to the memory of a leaf's port that has ended. Ask again until it has none. */
bool weft__switch_drain(struct switch_line *line);

/* ---- switch_pacing.c ---- */
/* Returns the loan of a burst that the network has taken in cost_ns, now or later. */
void weft__switch_pace(struct switch_line *line, uint32_t loan_id, uint64_t cost_ns);
/* After each turn that began with loans held. */
void weft__switch_pacing_turn(struct weft_switch_queue *queue, uint64_t turn_ns);
void weft__switch_pacing_forget(const struct switch_line *line);

/* The small packets of a bulk sender, mostly ACKs, do not count against it. */
static inline void switch_pacing_count_small(struct switch_line *line)
{
	struct switch_pacing *pacing = &line->queue->pacing;

	if (line->counted_round == pacing->round || pacing->round - line->bulk_round <= 1)
		return;
	line->counted_round = pacing->round;
	pacing->senders++;
}

/* ---- switch_reset.c ---- */
/* Counts the time after opening in which no reset is sent. Thread: runner, or init for the first call. */
void weft__switch_grace_tick(struct weft_timer *timer, void *user);
/* Answers a packet for a port of this leaf that is not there, if the whole leaf has gone. */
void weft__switch_reset_send(struct weft_switch_queue *queue, const struct switch_leaf *leaf,
			     const struct weft_net_rx *packet);
/* Passes a reset on to the leaves; false: the packet is not one. Thread: the first queue's. */
bool weft__switch_reset_received(struct weft_switch_queue *queue, const struct weft_net_rx *packet);

/* ---- switch_sockets.c ---- */
/* Reads the port range from the options. -WEFT_EINVAL. */
int weft__switch_sockets_init(struct weft_switch *sw);
/* A shm_make_socket_fn; the note is the port range. -WEFT_ENOTSUP: the leaf gets none; -WEFT_EADDRINUSE: no port is free. */
int weft__switch_make_socket(void *sw, const struct weft_peer_identity *peer, struct weft_hello *note);

/* ---- relay_report.c ---- */
void weft__switch_reports_init(struct weft_switch *sw);
void weft__switch_reports_fini(struct weft_switch *sw);
/* Has the runner raise the problem of a MEMBER_REPORT frame. Thread: a queue's. */
void weft__switch_report(struct weft_switch *sw, const struct weft_rx_frame *frame);

/* ---- switch_handoff.c ---- */
int weft__switch_handoff_init(struct weft_switch_queue *queue);
void weft__switch_handoff_send(struct weft_switch_queue *queue, struct weft_switch_queue *to,
			       const struct weft_net_rx *packet);
/* As the rx of a port. */
unsigned int weft__switch_handoff_receive(struct weft_switch_queue *queue, struct weft_net_rx *packets,
					  unsigned int max);

/* ---- direct_port.c ---- */
/* The net that had direct ports no longer uses the switch. */
void weft__direct_switch_close(struct weft_switch *sw);

/* ---- switch_rx.c ---- */
void weft__switch_hand_over(struct switch_line *line, const struct weft_net_rx *packet);
/* Receives up to max packets and returns their number. Those of the direct port stay in `packets`, until the next call. */
unsigned int weft__switch_from_network(struct weft_switch_queue *queue, struct weft_net_rx *packets, unsigned int max,
				       unsigned int *direct_count);

/* ---- switch_turn.c ---- */
/* One turn of a queue. Returns how much was done; the rest is as above. */
unsigned int weft__switch_serve(struct weft_switch_queue *queue, struct weft_net_rx *packets, unsigned int max,
				unsigned int *direct_count);
/* As route_spread in weft/net.h, for a route of the queue's port. */
bool weft__switch_route_spread(struct weft_switch_queue *queue, struct weft_net_route *route, enum weft_net_spread how);
/* A queue's poller. */
unsigned int weft__switch_turn(void *user);
/* Nothing of a connection that is down is sent any more. */
void weft__switch_forget(const struct switch_line *line);

#endif
