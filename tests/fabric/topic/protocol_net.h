/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Topic state machines on a modelled network. Each host has a bridge and an application; host 0 also has the publisher. Links
 * within a host are reliable and lend buffers. Links between bridges lose, repeat and reorder frames.
 */
#ifndef PROTOCOL_NET_H
#define PROTOCOL_NET_H

#include "topic/protocol.h"

#include <weft/simulation.h>

#define NET_HOSTS_MAX 12
#define NET_BRIDGE(host) (host)
#define NET_APP(host) (NET_HOSTS_MAX + (host))
#define NET_PUBLISHER NET_APP(NET_HOSTS_MAX) /* on host 0, as numbers wrap */
#define NET_NODES (NET_PUBLISHER + 1)

struct net_link {
	struct topic_peer peer; /* how `from` knows `to` */
	unsigned int from, to, queued;
	unsigned int starts; /* of `to`, when the link last came up */
	struct weft_list frames;
	bool is_up;
	bool has_tail; /* its sender has given a reader up, and left the end on the control path */
	bool has_lost_close, is_resync_due;
	bool is_indirect;         /* the topology allows no direct link */
	unsigned int delay_steps; /* that each frame spends on it at least */
	uint64_t data_bytes;      /* that were sent on it, without broadcasts */
	unsigned int aggregates;
	uint64_t striped_bytes; /* of data_bytes, in packets that are long enough to be striped */
};

struct net {
	struct weft_clock *clock;
	struct weft_simulation *simulation;
	struct weft_node *node; /* all loans are its worker's */
	struct weft_random random;
	unsigned int hosts;
	double fault_rate;
	bool has_had_faults;           /* set by a test that ends them while frames are on their way */
	bool has_trees[NET_HOSTS_MAX]; /* set by net_enable_trees; the other hosts are as released ones */
	uint64_t tree_bytes;
	struct topic_link_state link_state; /* of all direct links, apart from their room */
	struct topic_core *cores[NET_NODES];
	bool is_stopped[NET_NODES];
	unsigned int starts[NET_NODES];
	struct net_link links[NET_NODES][NET_NODES];
	uint64_t direct_bytes, broadcast_bytes; /* sent by bridges */
	uint64_t control_bytes, host_frames, offers;
	unsigned int steps, steps_per_frame; /* not 0: links from the first bridge to the others are that slow */
	enum topic_frame_type lost_type;     /* no such frame arrives */
};

extern struct net net;

void net_open(unsigned int hosts, uint64_t seed);
/* Subscriptions must have been removed. Returns how many buffers were left over. */
uint64_t net_close(void);
/* One millisecond. */
void net_step(void);
/* Sets whether `from` knows `to`. */
void net_set_link(unsigned int from, unsigned int to, bool is_up);
/* Before the host has streams. */
void net_enable_trees(unsigned int host);
void net_kill(unsigned int node);
void net_start(unsigned int node);

#endif
