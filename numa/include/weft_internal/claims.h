/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Claims on CPUs, by which the processes of a host keep their workers apart; not installed. Claims hold across users and
 * namespaces, and end when their descriptor closes. They are advisory. Nothing here blocks or sets a last error. Thread: any.
 */
#ifndef WEFT_INTERNAL_CLAIMS_H
#define WEFT_INTERNAL_CLAIMS_H

#include <weft/topology.h>

/* How often to plan again after another process has claimed a chosen CPU first. */
#define WEFT__CLAIM_ATTEMPTS 64u

/* Processes of different versions read these numbers. */
enum weft__claim_role { WEFT__CLAIM_WORKER, WEFT__CLAIM_DATA, WEFT__CLAIM_OVERLAY, WEFT__CLAIM_CONTROL };

struct weft__claim {
	unsigned int cpu;
	enum weft__claim_role role;
	bool is_far;       /* from the NIC that the worker serves */
	bool always_polls; /* also without traffic; only weftd says so */
	int pid;           /* in the holder's PID namespace; weft__claim_add fills it in */
};

/* Returns the descriptor that holds the caller's claims, or -1 if it cannot see those of other processes, as in a container. */
int weft__claims_open(void);
/* Fails if the CPU is claimed already, unless is_forced. */
bool weft__claim_add(int fd, struct weft__claim claim, bool is_forced);
/* Ends the claims of this descriptor. */
void weft__claims_release(int fd);
/* Visits the claims of all other descriptors, in the order of their CPUs. */
void weft__claims_each(int fd, void (*visit)(const struct weft__claim *claim, void *user), void *user);
/* Gets the CPUs of those claims. */
void weft__claimed_cpus(int fd, struct weft_cpuset *out);
/* Returns "worker", "data worker", "overlay" or "control". */
const char *weft__claim_role_name(enum weft__claim_role role);
/*
 * Gets the CPUs near the NIC that a program will use: that of its local address, which may be NULL, or else weftd's, or else the
 * fastest. False: no CPUs are nearer than others.
 */
bool weft__cpus_near_nic(const struct weft_topology *topology, int fd, const char *address, struct weft_cpuset *out);

#endif
