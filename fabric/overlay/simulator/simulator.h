/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The overlay's simulator (weft/overlay_sim.h): hosts, the streams between them, and the queue of events that drives both.
 */
#ifndef WEFT_OVERLAY_SIMULATOR_H
#define WEFT_OVERLAY_SIMULATOR_H

#include "overlay/overlay.h"

#include <weft/clock.h>
#include <weft/overlay_sim.h>
#include <weft_internal/hash_table.h>

struct weft__overlay_sim_event {
	uint64_t time_ns;
	uint64_t order; /* breaks ties, first come first served */
	void (*run)(struct weft_overlay_sim *sim, void *object);
	void *object;
};

struct weft__overlay_sim_host {
	struct weft_overlay_sim *sim;
	struct weft_hash_node by_id;
	unsigned int index, side;
	char name[12];
	bool is_running;
	uint64_t tick_ns; /* of the event that counts; others are stale */
	uint64_t paused_until_ns;
	struct weft__overlay overlay;
};

struct weft_overlay_sim {
	struct weft_overlay_sim_opts opts;
	uint64_t now_ns, trace;
	uint64_t ns_per_byte; /* on every link */
	bool is_out_of_memory;
	bool has_link_state; /* for hosts that start from now on */
	struct weft_random random;
	struct weft__directory *directory;
	struct weft__overlay_sim_host *hosts;
	struct weft_hash_table hosts_by_id;
	struct weft__overlay_sim_event *events; /* a binary min-heap */
	size_t event_count, event_capacity;
	uint64_t next_order;
	struct weft_list streams;
	struct weft_hash_table streams_by_key, latencies;
};

/* ---- events.c ---- */

void weft__overlay_sim_schedule(struct weft_overlay_sim *sim, uint64_t time_ns,
				void (*run)(struct weft_overlay_sim *sim, void *object), void *object);
/* Runs the events up to end_ns. */
void weft__overlay_sim_run_until(struct weft_overlay_sim *sim, uint64_t end_ns);
/* Around each input to a host's overlay: sets its clock, and then schedules the tick that it has asked for. */
struct weft__overlay *weft__overlay_sim_input_begin(struct weft__overlay_sim_host *host);
void weft__overlay_sim_input_end(struct weft__overlay_sim_host *host);

/* ---- network.c ---- */

void weft__overlay_sim_network_init(struct weft_overlay_sim *sim);
void weft__overlay_sim_network_fini(struct weft_overlay_sim *sim);
/* As weft__overlay_io.send; user is the host. */
int weft__overlay_sim_send(void *user, uint64_t to, enum weft__overlay_class class, const struct iovec *iov,
			   unsigned int iov_count);

/* NULL: no host has that member id. */
static inline struct weft__overlay_sim_host *weft__overlay_sim_host_by_id(const struct weft_overlay_sim *sim,
									  uint64_t id)
{
	struct weft_hash_node *node = weft_hash_table_first(&sim->hosts_by_id, id);

	return node ? WEFT_CONTAINER_OF(node, struct weft__overlay_sim_host, by_id) : NULL;
}

#endif
