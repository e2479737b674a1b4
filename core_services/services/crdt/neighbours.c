/* SPDX-License-Identifier: Apache-2.0 */
#include "crdt/neighbours.h"

#include <sys/param.h>

#define STALL_NS (20000 * CRDT_MS)
#define OPTIONAL_STALL_NS (3000 * CRDT_MS) /* once one sync has succeeded */
#define STARTING_WAIT_NS (3000 * CRDT_MS)  /* for a neighbour that is not starting too */

struct neighbour_search {
	struct crdt_neighbours *neighbours;
	uint64_t self, next, next_boot_id;
	bool has_current;
};

static void consider(const struct weft_overlay_member *member, void *user)
{
	struct neighbour_search *search = user;
	struct crdt_neighbours *neighbours = search->neighbours;
	bool is_up = member->state <= WEFT_OVERLAY_SUSPECT;

	for (unsigned int i = 0; i < neighbours->tried_count; i++)
		if (neighbours->tried[i] == member->boot_id)
			return;
	if (member->id == search->self || member->state == WEFT_OVERLAY_LEFT)
		return;
	search->has_current |= is_up && member->boot_id == neighbours->current;
	if (!is_up || !member->is_neighbour) {
		neighbours->has_absent = true;
		neighbours->has_reachable |= is_up;
	} else if (!search->next || member->state == WEFT_OVERLAY_ALIVE) {
		search->next = member->id;
		search->next_boot_id = member->boot_id;
	}
}

bool weft__crdt_neighbours_step(struct crdt_neighbours *neighbours, struct crdt_replica *replica,
				const struct weft_mesh *mesh)
{
	struct neighbour_search search = {neighbours, .self = weft_overlay_id(replica->host)};
	uint64_t stall_ns = neighbours->synced_count ? OPTIONAL_STALL_NS : STALL_NS;
	unsigned int limit;

	if (neighbours->current &&
	    (replica->sync.is_done || replica->time.now_ns > replica->sync.progress_ns + stall_ns)) {
		neighbours->tried[neighbours->tried_count++] = neighbours->current;
		neighbours->synced_count += replica->sync.is_done && !replica->sync.is_partial;
		if (replica->sync.is_done && replica->sync.is_partial)
			neighbours->partial[neighbours->partial_count++] = replica->sync.peer;
	}
	neighbours->has_absent = neighbours->has_reachable = false;
	limit = CRDT_FANOUT + (neighbours->synced_count ? 0 : neighbours->partial_count);
	if (mesh && neighbours->tried_count < MIN(limit, CRDT_TRIED_MAX))
		weft_mesh_members(mesh, consider, &search);
	if (!search.has_current) {
		neighbours->current = search.next_boot_id;
		weft__crdt_sync(replica, search.next, neighbours->direction);
	}
	return replica->sync.peer != 0;
}

static bool has_pulled_from(const struct crdt_neighbours *neighbours, const uint64_t *peers, size_t peer_count)
{
	for (size_t i = 0; i < peer_count; i++) {
		bool is_found = false;

		for (unsigned int j = 0; j < neighbours->partial_count; j++)
			is_found |= neighbours->partial[j] == peers[i];
		if (!is_found)
			return false;
	}
	return true;
}

/* When a whole cluster starts, no host has caught up, so having pulled from all the others must do. */
static int catch_up_status(const struct crdt_neighbours *neighbours, uint64_t now_ns, bool has_all_peers)
{
	if (neighbours->synced_count || has_all_peers)
		return 0;
	if (!neighbours->partial_count)
		return weft_set_error(WEFT_EUNREACHABLE, "no other host answers");
	return now_ns < neighbours->pulling_ns + STARTING_WAIT_NS ? -WEFT_EAGAIN : 0;
}

int weft__crdt_catch_up(struct crdt_neighbours *neighbours, struct crdt_replica *replica, const struct weft_mesh *mesh,
			const uint64_t *peers, size_t peer_count)
{
	int rc = -WEFT_EAGAIN;

	if (weft__crdt_neighbours_step(neighbours, replica, mesh))
		neighbours->pulling_ns = replica->time.now_ns;
	else
		rc = catch_up_status(neighbours, replica->time.now_ns,
				     peers && has_pulled_from(neighbours, peers, peer_count));
	replica->is_starting = rc < 0 && !neighbours->synced_count;
	return rc;
}

void weft__crdt_sample_neighbour(const struct weft_overlay_member *member, void *user)
{
	struct neighbour_sample *sample = user;
	uint64_t slot = sample->count;

	if (!member->is_neighbour)
		return;
	if (++sample->count > CRDT_FANOUT)
		slot = weft_random_below(sample->random, sample->count);
	if (slot < CRDT_FANOUT)
		sample->ids[slot] = member->id;
}
