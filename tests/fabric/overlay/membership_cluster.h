/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A simulated cluster for the membership tests, and its invariants. There is one at a time.
 */
#ifndef MEMBERSHIP_CLUSTER_H
#define MEMBERSHIP_CLUSTER_H

#include <weft/overlay_sim.h>

#define MS UINT64_C(1000000)
#define SECOND (1000 * MS)

struct test_cluster {
	struct weft_overlay_sim *sim;
	unsigned int hosts;
	unsigned int *side; /* of a partition, by host */
	/* By the host that they are about. Hosts that are muted, or on another side, report nothing. */
	unsigned int (*events)[WEFT_OVERLAY_EXPIRED + 1];
	bool *is_muted;
};
extern struct test_cluster cluster;

/* Each seed gives another run. No host runs yet. */
void cluster_open(unsigned int hosts, const char *topology, uint64_t seed);
void cluster_close(void);
void cluster_start(unsigned int host, unsigned int seed_host);
/* Opens one whose hosts have all joined through host 0, and waits until it is stable. */
void cluster_form(unsigned int hosts, const char *topology, uint64_t seed);
void cluster_run(uint64_t duration_ns);
void cluster_set_side(unsigned int host, unsigned int side);
void cluster_clear_events(void);
/* Over all hosts. */
unsigned int cluster_events(enum weft_overlay_reason reason);

/* Each host shows exactly the running hosts of its side as alive, and none as suspect. */
bool cluster_agrees(void);
/* It agrees, every topology is settled, and the neighbour relation is symmetric and connects each side. */
bool cluster_is_stable(void);
/* The hosts in the largest group that mutual neighbours connect. */
unsigned int cluster_largest_component(void);
unsigned int cluster_degree(unsigned int host);
bool cluster_are_neighbours(unsigned int host, unsigned int other);
/* Runs until condition holds. False if it does not within limit_ns of virtual time. */
bool cluster_reaches(bool (*condition)(void), uint64_t limit_ns);

#endif
