/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Simulations of whole nodes. The nodes run on a simulated network (weft/sim.h) under a virtual clock, and the thread
 * that runs the simulation polls them all. Channels, links and paths use the same code as in production. The nodes
 * start no threads, use no descriptors and read no environment, and their random numbers come from the seed. The same
 * seed and the same calls give the same run, which the trace hash of weft_sim_describe confirms.
 *
 * A node's name is also its host name, so senders reach it without an address, and weft_sim_cut and related functions
 * take node names. Between runs, the caller may use any node. A callback or timer should use only its own node, because
 * another node would notice only in its next turn.
 */
#ifndef WEFT_SIMULATION_H
#define WEFT_SIMULATION_H

#include <weft/node.h>
#include <weft/sim.h>

WEFT_BEGIN_DECLS

struct weft_simulation;

/*
 * Makes a network as weft_sim_open does, for nodes. Copies opts and keeps its clock, which only the simulation moves
 * from now on. The caller owns the result. Errors: -WEFT_EINVAL, -WEFT_ENOMEM. Thread: any; the caller becomes its
 * owner.
 */
WEFT_API int weft_simulation_open(const struct weft_sim_opts *opts, struct weft_simulation **out);
/* Closes the simulation, and aborts if a node is still open. Sets *simulation to NULL. Thread: owner. */
WEFT_API void weft_simulation_close(struct weft_simulation **simulation);
/* Returns the simulation's network, for faults and statistics. Do not open other nets on it. The result is borrowed
 * until close. Thread: owner. */
WEFT_API struct weft_sim *weft_simulation_network(struct weft_simulation *simulation);

/*
 * Opens a node in the simulation. opts must have a name, of at most WEFT_SIM_NAME_MAX bytes. Its workers (worker_count,
 * one for 0, and attached ones) are polled by weft_simulation_run. With listen "sim:HOST" it is a second host too, and
 * with peers "NAME=sim:HOST" a link moves there when its path breaks. The options cores, idle, pages and require are
 * ignored. The caller owns the result; weft_node_close ends it at once, without lingering for unsent messages.
 * Errors: -WEFT_EADDRINUSE, -WEFT_EINVAL (also for driver, faults, share, and any other network), -WEFT_ENOMEM. Do not
 * call it inside a callback. Thread: owner.
 */
WEFT_API int weft_simulation_node_open(struct weft_simulation *simulation, const struct weft_node_opts *opts,
				       struct weft_node **out);

/* Returns whether a run should end. It must not change anything. */
typedef bool weft_simulation_done_fn(void *user);
/*
 * Polls each node once. It then advances the clock from one packet or timer to the next, and polls the nodes concerned.
 * done, which may be NULL, is called before each step of the clock. Returns true if done ended the run. Returns false
 * if the clock has reached deadline_ns or, with WEFT_NEVER, if no event is left. weft_sender_wait also runs the
 * simulation. Borrows user. Do not call it inside a callback. Thread: owner.
 */
WEFT_API bool weft_simulation_run(struct weft_simulation *simulation, uint64_t deadline_ns,
				  weft_simulation_done_fn *done, void *user);

WEFT_END_DECLS

#endif
