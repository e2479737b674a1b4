/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The set of peers. They are freed only by weft__member_peers_prune, so a pointer to one lasts for the input at hand.
 */
#include "overlay/membership/state.h"

static unsigned int position_of(const struct weft__membership *m, uint64_t id)
{
	unsigned int low = 0, high = m->peer_count;

	while (low < high) {
		unsigned int middle = (low + high) / 2;

		if (m->peers[middle]->id < id)
			low = middle + 1;
		else
			high = middle;
	}
	return low;
}

struct weft__member_peer *weft__peers_find(const struct weft__membership *m, uint64_t id)
{
	unsigned int i = position_of(m, id);

	return i < m->peer_count && m->peers[i]->id == id ? m->peers[i] : NULL;
}

struct weft__member_peer *weft__peers_get(struct weft__membership *m, uint32_t slot)
{
	uint64_t id = profile_of(m, &m->entries[slot])->id;
	unsigned int i = position_of(m, id);
	struct weft__member_peer *peer;

	WEFT_ASSERT(slot != m->self && is_live(&m->entries[slot]));
	if (i < m->peer_count && m->peers[i]->id == id)
		return m->peers[i];
	if (m->peer_count == m->peer_capacity) {
		unsigned int capacity = 2 * m->peer_capacity + 16;
		struct weft__member_peer **peers = realloc(m->peers, capacity * sizeof(struct weft__member_peer *));

		if (!peers)
			return NULL;
		m->peers = peers;
		m->peer_capacity = capacity;
	}
	peer = malloc(sizeof *peer);
	if (!peer)
		return NULL;
	*peer = (struct weft__member_peer){.id = id, .slot = slot};
	memmove(&m->peers[i + 1], &m->peers[i], (m->peer_count++ - i) * sizeof(struct weft__member_peer *));
	m->peers[i] = peer;
	return peer;
}

void weft__peers_set_neighbour(struct weft__membership *m, struct weft__member_peer *peer, bool is_neighbour)
{
	if (peer->is_neighbour == is_neighbour)
		return;
	peer->is_neighbour = is_neighbour;
	peer->is_confirmed = false;
	peer->sent_link_change = 0;
	weft__membership_schedule(m, true);
	if (!is_neighbour) {
		m->neighbour_count--;
		m->opts.neighbour_down(m->opts.user, peer->id);
		return;
	}
	m->neighbour_count++;
	if (m->topology.kind != TOPOLOGY_MESH)
		weft__gossip_add_target(m, peer);
	m->opts.neighbour_up(m->opts.user, peer->id);
}

void weft__peers_reset(struct weft__membership *m, struct weft__member_peer *peer)
{
	weft__peers_set_neighbour(m, peer, false);
	weft__bitmap_fini(&peer->pending);
	*peer = (struct weft__member_peer){
		.id = peer->id,
		.slot = peer->slot,
		.is_target = peer->is_target,
		.next_target = peer->next_target,
	};
}

static bool has_role(const struct weft__membership *m, const struct weft__member_peer *peer)
{
	return is_live(entry_at(m, peer->slot)) &&
	       (peer->is_neighbour || peer->request || peer->is_monitored || peer->id == m->proximity.candidate ||
		peer->is_behind || now_of(m) < peer->linger_ns);
}

void weft__member_peers_prune(struct weft__membership *m)
{
	unsigned int kept = 0;

	for (unsigned int i = 0; i < m->peer_count; i++) {
		struct weft__member_peer *peer = m->peers[i];

		if (has_role(m, peer)) {
			m->peers[kept++] = peer;
		} else {
			weft__bitmap_fini(&peer->pending);
			free(peer);
		}
	}
	m->peer_count = kept;
	weft__gossip_choose_targets(m);
}
