/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Runs the overlay's protocols for up to WEFT_OVERLAY_MEMBERS_MAX hosts in one thread, under a virtual clock. The same
 * seed and calls give the same run. Links are modelled as the fabric provides them: ordered and reliable until they
 * break, opened on first use, with a latency, a rate and a window. Host i is called "h" followed by i.
 *
 * Callbacks must not change the simulation, so make calls between runs. Times count from the start of the simulation.
 */
#ifndef WEFT_OVERLAY_SIM_H
#define WEFT_OVERLAY_SIM_H

#include <weft/overlay.h>

WEFT_BEGIN_DECLS

struct weft_overlay_sim;

struct weft_overlay_sim_opts {
	size_t size;
	unsigned int hosts; /* default 32 */
	uint64_t seed;
	const char *topology;       /* default "hyparview". Kept until close */
	uint64_t latency_ns;        /* one way; each pair of hosts gets half to one and a half of it. Default 100 us */
	uint64_t probe_interval_ns; /* 0: the default */
	/* What happens at host; each may be NULL. */
	void (*on_member)(unsigned int host, const struct weft_overlay_member *member, void *user);
	void (*on_message)(unsigned int host, const struct weft_overlay_message *message, void *user);
	void (*on_undelivered)(unsigned int host, uint64_t member, uint64_t count, void *user);
	void (*on_route)(unsigned int host, const struct weft_overlay_route *route, void *user);
	void *user;
};

/* Sets opts to the defaults. Thread: any. */
WEFT_API void weft_overlay_sim_opts_init(struct weft_overlay_sim_opts *opts, size_t size);
/* Creates a simulation. No host runs yet. Copies its arguments. The caller owns the result. Errors: -WEFT_EINVAL,
 * -WEFT_ENOMEM. Thread: any; the caller becomes its owner. */
WEFT_API int weft_overlay_sim_open(const struct weft_overlay_sim_opts *opts, struct weft_overlay_sim **out);
/* Closes the simulation. Sets *sim to NULL. Thread: owner. */
WEFT_API void weft_overlay_sim_close(struct weft_overlay_sim **sim);

/* Advances the clock by duration_ns. 0, or -WEFT_ENOMEM if memory ran out at any time. Thread: owner. */
WEFT_API int weft_overlay_sim_run(struct weft_overlay_sim *sim, uint64_t duration_ns);
/* Return the time, and a hash of all deliveries and their times. Thread: owner. */
WEFT_API uint64_t weft_overlay_sim_now(const struct weft_overlay_sim *sim);
WEFT_API uint64_t weft_overlay_sim_trace(const struct weft_overlay_sim *sim);

/* ---- hosts and faults ---- */

/* Starts a new process on host, in the cluster with that id. Errors: -WEFT_EEXIST, -WEFT_ENOMEM. Thread: owner. */
WEFT_API int weft_overlay_sim_start(struct weft_overlay_sim *sim, unsigned int host, uint64_t cluster_id);
/* Gives a running host a seed. Errors: -WEFT_ENOMEM. Thread: owner. */
WEFT_API int weft_overlay_sim_join(struct weft_overlay_sim *sim, unsigned int host, unsigned int seed);
/* Makes a running host leave gracefully and stop. Thread: owner. */
WEFT_API void weft_overlay_sim_leave(struct weft_overlay_sim *sim, unsigned int host);
/* Stops a host without notice, as if it lost power. Thread: owner. */
WEFT_API void weft_overlay_sim_kill(struct weft_overlay_sim *sim, unsigned int host);
/* Pauses a host for duration_ns, as if it got no CPU. Thread: owner. */
WEFT_API void weft_overlay_sim_pause(struct weft_overlay_sim *sim, unsigned int host, uint64_t duration_ns);
/* Returns whether a process runs on host. Thread: owner. */
WEFT_API bool weft_overlay_sim_is_running(const struct weft_overlay_sim *sim, unsigned int host);
/* Puts host on a side of a partition. All start on side 0, and only hosts on one side reach each other. Thread: owner. */
WEFT_API void weft_overlay_sim_partition(struct weft_overlay_sim *sim, unsigned int host, unsigned int side);
/* Sets the latency between two hosts; WEFT_NEVER cuts them off from each other, 0 restores it. Errors: -WEFT_ENOMEM.
 * Thread: owner. */
WEFT_API int weft_overlay_sim_set_latency(struct weft_overlay_sim *sim, unsigned int a, unsigned int b,
					  uint64_t latency_ns);

/* ---- what a running host does, as in weft/mesh.h and with the same errors ---- */

/* Switches all hosts to another topology. Copies its arguments. Thread: owner. */
WEFT_API int weft_overlay_sim_switch(struct weft_overlay_sim *sim, unsigned int host, const char *topology);
/* Send a message to one host, or to all. Both copy data. Thread: owner. */
WEFT_API int weft_overlay_sim_send(struct weft_overlay_sim *sim, unsigned int host, unsigned int to, const void *data,
				   size_t len_bytes);
WEFT_API int weft_overlay_sim_broadcast(struct weft_overlay_sim *sim, unsigned int host, const void *data,
					size_t len_bytes);
/* Measures a round trip. on_route follows. Thread: owner. */
WEFT_API int weft_overlay_sim_ping(struct weft_overlay_sim *sim, unsigned int host, unsigned int to);

/* ---- what a running host knows ---- */

/* Return the member id of a host; and the host of a member id, or -WEFT_ENOENT. Thread: owner. */
WEFT_API uint64_t weft_overlay_sim_id(const struct weft_overlay_sim *sim, unsigned int host);
WEFT_API int weft_overlay_sim_host(const struct weft_overlay_sim *sim, uint64_t id);
/* Returns the weft_overlay_state of other in host's table, or -WEFT_ENOENT. Thread: owner. */
WEFT_API int weft_overlay_sim_state(const struct weft_overlay_sim *sim, unsigned int host, unsigned int other);
/* Returns how many members host has in that state. Thread: owner. */
WEFT_API unsigned int weft_overlay_sim_count(const struct weft_overlay_sim *sim, unsigned int host,
					     enum weft_overlay_state state);
/* Calls visit for each of its neighbours. Borrows user. Thread: owner. */
WEFT_API void weft_overlay_sim_neighbours(const struct weft_overlay_sim *sim, unsigned int host,
					  weft_overlay_member_fn *visit, void *user);
/* Returns the host's topology, borrowed until the next run. *is_settled says whether the host has exactly the
 * neighbours that the topology asks for. Thread: owner. */
WEFT_API const char *weft_overlay_sim_topology(const struct weft_overlay_sim *sim, unsigned int host, bool *is_settled);
/* Copies size bytes of its counters; pass sizeof *stats. Thread: owner. */
WEFT_API void weft_overlay_sim_stats(const struct weft_overlay_sim *sim, unsigned int host,
				     struct weft_overlay_stats *stats, size_t size);

WEFT_END_DECLS

#endif
