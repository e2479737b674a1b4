/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Syncs a replica with its neighbours in the overlay, one after the other. One would not do: it may be starting or stopping too.
 */
#ifndef WEFT_CRDT_NEIGHBOURS_H
#define WEFT_CRDT_NEIGHBOURS_H

#include "crdt/replica.h"

#include <weft/mesh.h>
#include <weft/random.h>

#define CRDT_FANOUT 8     /* the most neighbours that are synced with, or get a digest in one round */
#define CRDT_TRIED_MAX 32 /* while no sync has succeeded */

/* Zero it, and set the direction. */
struct crdt_neighbours {
	enum crdt_direction direction;
	unsigned int tried_count, synced_count;
	unsigned int partial_count;              /* finished syncs that are not in synced_count: see struct crdt_sync */
	uint64_t partial[CRDT_TRIED_MAX];        /* their member ids */
	uint64_t tried[CRDT_TRIED_MAX], current; /* boot ids */
	uint64_t pulling_ns;                     /* when the catch-up last had a neighbour */
	bool has_absent;                         /* a member that may return is dead, or not yet a neighbour */
	bool has_reachable;                      /* one of those answers probes */
};

/* Up to CRDT_FANOUT of the `count` neighbours, chosen at random. */
struct neighbour_sample {
	struct weft_random *random;
	uint64_t ids[CRDT_FANOUT], count;
};

/* For weft_mesh_members, with a struct neighbour_sample. */
weft_overlay_member_fn weft__crdt_sample_neighbour;
/* Starts the next sync if the last has ended. False: no neighbour is left for now. */
bool weft__crdt_neighbours_step(struct crdt_neighbours *neighbours, struct crdt_replica *replica,
				const struct weft_mesh *mesh);
/* Steps a catch-up, and sets replica->is_starting. Returns as weft_state_service_catch_up does. */
int weft__crdt_catch_up(struct crdt_neighbours *neighbours, struct crdt_replica *replica, const struct weft_mesh *mesh,
			const uint64_t *peers, size_t peer_count);

#endif
