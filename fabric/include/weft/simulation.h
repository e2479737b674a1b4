/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A simulation: whole nodes on a simulated network (weft/sim.h), under a virtual clock, all turned by the thread that runs it.
 * Channels, links and paths are the same code as anywhere. The nodes start no thread, take no descriptor and read no
 * environment, and what they draw comes from the seed: the same seed and the same calls are the same run, which the trace of
 * weft_sim_describe tells.
 *
 * A node is the host of its name, so that senders reach it without an address, and weft_sim_cut and its relatives take names of
 * nodes. Between runs the caller may use any node. A callback or timer uses its own: another one would notice only at its next turn.
 */
#ifndef WEFT_SIMULATION_H
#define WEFT_SIMULATION_H

#include <weft/node.h>
#include <weft/sim.h>

WEFT_BEGIN_DECLS

struct weft_simulation;

/* Makes a network as weft_sim_open does, for nodes. Copies opts and keeps its clock, which only the simulation moves from now on.
 * Gives. -WEFT_EINVAL, -WEFT_ENOMEM. Thread: any; the caller becomes its owner. */
WEFT_API int weft_simulation_open(const struct weft_sim_opts *opts, struct weft_simulation **out);
/* All nodes must be closed: it aborts otherwise. Sets *simulation to NULL. Thread: owner. */
WEFT_API void weft_simulation_close(struct weft_simulation **simulation);
/* Its network, for faults and figures; nobody else may open nets there. Borrowed until close. Thread: owner. */
WEFT_API struct weft_sim *weft_simulation_network(struct weft_simulation *simulation);

/*
 * Opens a node in it. opts must have a name, of at most WEFT_SIM_NAME_MAX bytes. Its workers (worker_count, one for 0, and attached
 * ones) are turned by weft_simulation_run. With listen "sim:HOST" it is a second host too, and with peers "NAME=sim:HOST" a link
 * moves there when its path breaks. What concerns a machine (cores, idle, pages, require) is not used.
 * Gives; weft_node_close ends it at once, without time for what was not sent yet. -WEFT_EADDRINUSE, -WEFT_EINVAL (also for driver,
 * faults, share, and any other network), -WEFT_ENOMEM. Not inside a callback. Thread: owner.
 */
WEFT_API int weft_simulation_node_open(struct weft_simulation *simulation, const struct weft_node_opts *opts,
				       struct weft_node **out);

/* Whether a run shall end. It only looks. */
typedef bool weft_simulation_done_fn(void *user);
/*
 * Turns each node once, then moves the clock from one packet or timer to the next and turns the nodes that they are for. done,
 * which may be NULL, is asked each time before the clock moves. True: it said so. False: the clock is at deadline_ns, or, with
 * WEFT_NEVER, nothing is left to happen. weft_sender_wait runs the simulation too. Borrows user. Not inside a callback.
 * Thread: owner.
 */
WEFT_API bool weft_simulation_run(struct weft_simulation *simulation, uint64_t deadline_ns,
				  weft_simulation_done_fn *done, void *user);

WEFT_END_DECLS

#endif
