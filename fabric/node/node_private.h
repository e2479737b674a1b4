/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The inside of a node.
 */
#ifndef NODE_NODE_PRIVATE_H
#define NODE_NODE_PRIVATE_H

#include "context/node_core.h"
#include "node/hosts.h"
#include "node/join.h"
#include "node/rails.h"
#include "node/security.h"
#include "node/simulated.h"
#include "path/stripe/striping.h"

#include <weft/cpuset.h>

struct weft__thread {
	pthread_t id;
	bool started;
	int cpu;  /* of a worker; -1: not pinned */
	int numa; /* the operating system's number; -1: not known, or the only one */
};

struct weft_node {
	struct weft__node_core core;
	struct weft_list in_process; /* see open_nodes.h */
	char *cores, *runtime_dir;   /* what core.opts points to */
	uint32_t *allowed_uids;
	bool binds; /* memory may be bound to NUMA nodes */
	struct weft__thread runner_thread;
	struct weft_cpuset runner_cpus;        /* empty: those of the thread that opened the node */
	int claims_fd;                         /* holds the claims on the workers' CPUs; or -1 */
	struct weft_cpuset chosen_runner_cpus; /* runner_cores; empty: no choice */
	struct weft__hosts hosts;
	struct weft__join join;
	struct weft_switch *shared; /* NULL: it forwards no packets for others */
	struct weft_node *within;   /* which does that for it, see node/share.h; NULL: none */
	int member_cpu;             /* where that one's worker runs; -1: anywhere */
	_Atomic bool goes_beyond;   /* it may use addresses beyond this machine */
	struct weft__node_security security;

	uint64_t leaving; /* a bit for each context that is being detached; under core.lock */
	struct weft__thread threads[WEFT__WORKERS_MAX];
	unsigned int own_count;  /* the node's own workers */
	uint8_t *client_workers; /* balance.c: a worker's index plus 1, by a client's hash; NULL before the first */
	unsigned int next_worker;
	unsigned int base_count;    /* contexts that take links, first in the array: own_count, or 1 */
	unsigned int context_count; /* those, and the ones that only carry subflows; attached ones follow */
	struct weft__striping striping;
	struct weft__context *striped[WEFT__WORKERS_MAX]; /* of weft__node_stripe_over */
	unsigned int striped_count;

	int stop_fd; /* eventfd: weft_node_stop */
	_Atomic bool stopped;
	struct weft__simulated simulated;
};

_Static_assert(offsetof(struct weft_node, core) == 0, "weft__core_of casts");

static inline struct weft_node *weft__node_of(struct weft__node_core *core)
{
	return WEFT_CONTAINER_OF(core, struct weft_node, core);
}

/* ---- node.c ---- */

/* weft_node_open, in a simulation unless that is NULL. */
int weft__node_open(struct weft_simulation *simulation, const struct weft_node_opts *opts, struct weft_node **out);
/* The drivers' events; user is the rail. */
extern const struct weft_device_events weft__rail_events;

/* ---- runner.c ---- */

/* Reads runner_cores. -WEFT_EINVAL. */
int weft__runner_read_cores(struct weft_node *node);
int weft__runner_start(struct weft_node *node);
void weft__runner_stop(struct weft_node *node);
/* Runs fn(argument) on the runner and waits for its answer; at once when the runner does not run. Not on a worker's
 * own thread that the runner may wait for. */
int weft__runner_call(struct weft_node *node, int (*fn)(void *argument), void *argument);
/* Starts a thread that takes no signals. */
int weft__thread_start(struct weft__thread *thread, void *(*start)(void *), void *argument);
void weft__thread_join(struct weft__thread *thread);

/* ---- opts.c ---- */

int weft__node_opts_take(struct weft_node *node, const struct weft_node_opts *opts);
void weft__node_opts_drop(struct weft_node *node);

/* ---- place.c ---- */

/* Decides where the node's threads run, and that of the member within it, if there is to be one. */
int weft__node_plan(struct weft_node *node, const struct weft_node_opts *opts);
/* Opens the arena, on the NUMA node of the first worker. */
int weft__node_open_memory(struct weft_node *node);
/* Pins the calling thread to where the plan put it. */
void weft__thread_pin(struct weft_node *node, const struct weft__thread *thread);
/* -WEFT_EDEGRADED when something that the options require could not be had. */
int weft__node_check_required(struct weft_node *node);

/* ---- addresses.c ---- */

/* Reads "peers", and opens the rails that lead to them. Thread: init. */
int weft__peers_read(const struct weft__opening *opening);

#endif
