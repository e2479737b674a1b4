/* SPDX-License-Identifier: Apache-2.0 */
#include "crdt/neighbours.h"

#define STALL_NS (20000 * CRDT_MS)
#define OPTIONAL_STALL_NS (3000 * CRDT_MS) /* once one sync has succeeded */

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

	if (neighbours->current &&
	    (replica->sync.is_done || replica->time.now_ns > replica->sync.progress_ns + stall_ns)) {
		neighbours->tried[neighbours->tried_count++] = neighbours->current;
		neighbours->synced_count += replica->sync.is_done;
	}
	neighbours->has_absent = false;
	if (mesh && neighbours->tried_count < CRDT_FANOUT)
		weft_mesh_members(mesh, consider, &search);
	if (!search.has_current) {
		neighbours->current = search.next_boot_id;
		weft__crdt_sync(replica, search.next, neighbours->direction);
	}
	return replica->sync.peer != 0;
}
