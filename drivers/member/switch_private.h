/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The member's end: leaves, their lines, and what is under way between them and the network.
 */
#ifndef SWITCH_PRIVATE_H
#define SWITCH_PRIVATE_H

#include "member/member.h"

#include <pthread.h>
#include <stdatomic.h>

#define SWITCH_KNOCKS_MAX 16u /* that leaves hear of in a millisecond */

/* A port of a leaf. The worker's. */
struct switch_line {
	struct weft_path *path;
	struct switch_leaf *leaf;
	uint16_t port;
	bool up;
	struct weft_list link; /* of the switch's ended ones */
	struct weft_net_route **routes;
	uint32_t route_room;
	struct member_parts parts;
};

/* A process with a slot. With the switch's lock, but for what is the worker's. */
struct switch_leaf {
	uint64_t incarnation; /* 0: nobody has had it */
	uint64_t asked_ns;
	int64_t pid;
	uint32_t uid;
	bool is_own; /* in the member's process */
	char name[WEFT_SWITCH_NAME_MAX + 1];
	/* the worker's */
	struct switch_line *lines[WEFT_NET_PORTS_MAX];
	_Atomic uint32_t line_count, route_count;
	struct {
		uint64_t tx_packets, tx_bytes, rx_packets, rx_bytes, rx_dropped, tx_dropped;
	} counts;
};

/* How many there have been in the current span of time. */
struct switch_rate {
	uint64_t since_ns;
	unsigned int count;
};

struct weft_switch {
	struct weft_switch_opts opts; /* its pointers are good until it is open */
	struct weft_net *net;
	struct weft_net_port *card; /* the only port of the net */
	const struct weft_driver *shm;
	struct weft_device *device;
	struct weft_port *port; /* at which all lines end */
	struct weft_poller poller, timed;
	uint64_t opened_ns;
	uint64_t drained_ns; /* the last poll that left nothing in the network */
	uint16_t delay_us;   /* since then, for the burst at hand */
	uint64_t knocks_ns;  /* when this span of time began, and which hosts have knocked in it */
	unsigned int knock_count;
	struct weft_net_address knocked[SWITCH_KNOCKS_MAX];
	struct weft_timer grace; /* the runner's */
	_Atomic unsigned int grace_ticks;
	struct switch_rate resets_sent, resets_received;
	bool full_told; /* that the network knows no more hosts */

	pthread_mutex_t lock;
	struct switch_leaf *leaves;                 /* MEMBER_SLOTS of them */
	_Atomic uint32_t name_hashes[MEMBER_SLOTS]; /* of those with a door, to find one by; 0: none */

	/* From leaves to the network, in this order; what it did not take yet goes first in the next turn. */
	struct weft_net_tx batch[MEMBER_BURST];
	struct switch_line *batch_lines[MEMBER_BURST];
	uint32_t batch_loans[MEMBER_BURST]; /* id + 1; 0: none */
	unsigned int batch_count, batch_sent;
	struct weft_net_route *retired[MEMBER_BURST]; /* which the batch may use */
	unsigned int retired_count;
	struct weft_list ended; /* lines to be left in the next turn */
};

/* ---- switch_leaves.c: who comes and goes ---- */
extern const struct weft_device_events weft__switch_events;
/* The leaf with that name has a door; NULL: nobody has it. Thread: worker. */
struct switch_line *weft__switch_door(struct weft_switch *sw, const char *name);
void weft__switch_leave_ended(struct weft_switch *sw);
void weft__switch_line_free(struct switch_line *line);

/* ---- switch_reset.c ---- */
/* Counts the time after opening in which no reset is sent. Thread: runner, or init for the first call. */
void weft__switch_grace_tick(struct weft_timer *timer, void *user);
/* Answers a packet for a port of this leaf that is not there, if the whole leaf has gone. */
void weft__switch_reset_send(struct weft_switch *sw, const struct switch_leaf *leaf, const struct weft_net_rx *packet);
/* Passes a reset on to the leaves; false: the packet is not one. */
bool weft__switch_reset_received(struct weft_switch *sw, const struct weft_net_rx *packet);

/* ---- switch_turn.c: packets ---- */
void weft__switch_hand_over(struct weft_switch *sw, struct switch_line *line, const struct weft_net_rx *packet);
unsigned int weft__switch_turn(void *sw);
/* Nothing of a line that is down is sent any more. */
void weft__switch_forget(struct weft_switch *sw, const struct switch_line *line);

#endif
