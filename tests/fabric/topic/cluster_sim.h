/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Sessions, bridges and the overlay together, in virtual time. Each host has one session and one bridge. The bridges follow the
 * member tables of the overlay's simulator, and send through its routers and broadcast trees. All limits are scaled down.
 */
#ifndef CLUSTER_SIM_H
#define CLUSTER_SIM_H

#include "topic/bridge.h"

#include <weft/overlay_sim.h>
#include <weft/simulation.h>

#define SIM_HOSTS_MAX (TOPIC_MANY_HOSTS + 1)
#define SIM_MS UINT64_C(1000000)
#define SIM_STEP_NS (5 * SIM_MS)

/* One end of the link between a session and its bridge, with the frames that it has sent. */
struct sim_link {
	struct topic_peer peer;
	struct weft_list frames;
	unsigned int queued;
};

struct sim_host {
	struct topic_core session;
	struct topic_endpoint *bridge; /* NULL: its weftd is down */
	struct topic_hosts hosts;
	struct sim_link to_bridge, to_session;
	struct weft_list events; /* from the overlay, whose callbacks may only look */
	uint64_t paused_until_ns;
	bool stays_incomplete; /* as if another of its sessions were stopped */
	bool delays_events;    /* like a data worker that the overlay's thread has not told yet */
};

enum sim_hop { SIM_NO_HOP, SIM_TO_BRIDGE, SIM_TO_HOST, SIM_TO_SESSION };

struct cluster_sim {
	struct weft_clock *clock;
	struct weft_simulation *simulation;
	struct weft_node *node; /* its worker gives the bridges their time */
	struct weft_overlay_sim *overlay;
	struct weft_random random;
	uint64_t now_ns, grace_ns;
	unsigned int host_count;
	struct sim_host hosts[SIM_HOSTS_MAX];
	bool takes_damped_for_dead;   /* a fault that the checks must find */
	bool drops_notices;           /* between hosts, like version 0.4.0 */
	bool drops_barriers;          /* between hosts. Each batch then counts as following a loss */
	enum sim_hop delays_interest; /* its links take other frames only */
	bool delays_acks;             /* between hosts, as if their lane were full */
	unsigned int local_acks;      /* that sessions still take while delays_local_acks is set */
	bool delays_local_acks;       /* later frames overtake them */
	bool delays_closes;           /* within a host, later frames overtake them */
	void (*on_refusal)(uint64_t); /* with the stream's id */
	uint64_t broadcasts, damped, dropped_notices;
	uint64_t interest_frames; /* between hosts; a broadcast counts once */
};

extern struct cluster_sim sim;
extern const struct topic_limits *sim_limits; /* a test may replace them before sim_open */

void sim_open(unsigned int hosts, const char *topology, uint64_t grace_ns, uint64_t seed);
/* Subscriptions must have been removed. */
void sim_close(void);
void sim_step(void);
/* These three act on the host's weftd. */
void sim_start(unsigned int host);
void sim_kill(unsigned int host);
void sim_pause(unsigned int host, uint64_t duration_ns);

#endif
