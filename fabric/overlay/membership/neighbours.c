/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The topologies' policies: which links this member requests, which requests it grants, and whom it monitors.
 */
#include "overlay/membership/state.h"

#define RING_BATCH_MAX 64 /* successors that are tried at once */
#define RANDOM_LINKS 2    /* that a member of a HyParView requests, besides its successor */
#define RANDOM_GRANTS 4   /* that it grants */
#define RANDOM_RETRIES 6  /* after refusals, at once; then one a round */
#define RANDOM_BATCH_MAX 16
#define RETIRE_ROUNDS 5 /* old links stay for this long after a switch, so that all members have seen it */
#define RETIRE_ROUNDS_MAX 30

/* Tells the peer of a change, as the other end acts on what it last heard. */
static void request(struct weft__membership *m, struct weft__member_peer *peer, enum weft__link_request request)
{
	bool was_neighbour = peer->is_neighbour;

	if (peer->request == request)
		return;
	peer->request = request;
	peer->requested_ns = now_of(m);
	peer->is_accepted &= request != LINK_NONE;
	weft__peers_set_neighbour(m, peer, peer->granted || peer->is_accepted);
	if (request || was_neighbour || !peer->silent_rounds)
		weft__heartbeat_ping(m, peer);
}

void weft__neighbours_request(struct weft__membership *m, struct weft__member_peer *peer, enum weft__link_request kind)
{
	request(m, peer, kind);
}

bool weft__neighbours_may_grant(const struct weft__membership *m, const struct weft__member_peer *peer,
				enum weft__link_request request)
{
	unsigned int grants = 0;

	if (!is_live(entry_at(m, peer->slot)))
		return false;
	if (request == LINK_RETIRING)
		return peer->is_neighbour;
	if (request != LINK_OPTIONAL || peer->granted == LINK_OPTIONAL)
		return true;
	for (unsigned int i = 0; i < m->peer_count; i++)
		grants += m->peers[i]->granted == LINK_OPTIONAL;
	return grants < RANDOM_GRANTS;
}

static struct weft__member_peer *choose(struct weft__membership *m, uint32_t slot, bool is_monitored)
{
	struct weft__member_peer *peer = slot != m->self && is_live(entry_at(m, slot)) ? weft__peers_get(m, slot)
										       : NULL;

	if (!peer)
		return NULL;
	peer->is_chosen = true;
	peer->is_monitored |= is_monitored;
	request(m, peer, LINK_REQUIRED);
	return peer;
}

/* Monitors the successors up to the first that answers. Each silent one adds another, so the batches double. */
static void choose_successors(struct weft__membership *m)
{
	const struct weft__directory *directory = m->directory;
	uint32_t start = weft__directory_position(directory, m->context->id);
	unsigned int silent = 0, untried = 0;

	for (uint32_t i = 1; i < directory->ring_count; i++) {
		const struct weft__member_peer *peer = choose(m,
							      directory->ring[(start + i) % directory->ring_count].slot,
							      true);

		if (!peer)
			continue;
		if (peer->silent_rounds)
			silent++;
		else if (peer->has_answered || ++untried >= silent || untried == RING_BATCH_MAX)
			return;
	}
}

static void choose_allowed(struct weft__membership *m)
{
	const struct weft__topology *topology = &m->topology;
	bool is_restricted = weft__topology_is_restricted(topology);
	uint64_t self = m->context->id;

	if (!is_restricted || m->hub == self ||
	    (topology->kind == TOPOLOGY_CLIENT_SERVER && weft__topology_names(topology, self))) {
		for (uint32_t i = 0; i < m->directory->ring_count; i++)
			if (weft__membership_may_link(m, m->directory->ring[i].id))
				choose(m, m->directory->ring[i].slot, is_restricted);
		return;
	}
	for (unsigned int i = 0; i < topology->count; i++)
		if (weft__membership_may_link(m, topology->names[i]))
			choose(m, weft__directory_slot(m->directory, topology->names[i]), true);
}

/* The member table is the passive view. A current neighbour is a candidate only if its link is about to go. */
struct weft__member_peer *weft__neighbours_candidate(struct weft__membership *m)
{
	const struct weft__directory *directory = m->directory;
	uint32_t start = random_below(m, directory->ring_count);

	for (uint32_t i = 0; i < directory->ring_count; i++) {
		const struct weft__ring_position *at = &directory->ring[(start + i) % directory->ring_count];
		const struct weft__member_entry *entry = entry_at(m, at->slot);
		const struct weft__member_peer *peer;

		if (!is_stable(entry) || entry->state != WEFT_OVERLAY_ALIVE || at->slot == m->self)
			continue;
		peer = weft__peers_find(m, at->id);
		if (!peer || (!peer->is_chosen && !peer->silent_rounds && (!peer->granted || peer->request)))
			return weft__peers_get(m, at->slot);
	}
	return NULL;
}

/* Keeps RANDOM_LINKS responsive random links. The more requests have timed out, the more it makes at once. */
static void choose_random(struct weft__membership *m)
{
	unsigned int links = 0, open = 0, batch;

	for (unsigned int i = 0; i < m->peer_count; i++) {
		struct weft__member_peer *peer = m->peers[i];

		if (peer->request != LINK_OPTIONAL || peer->is_chosen || links == RANDOM_LINKS)
			continue;
		if (peer->silent_rounds && !peer->is_neighbour) {
			m->unanswered += m->unanswered < RANDOM_BATCH_MAX;
			continue;
		}
		peer->is_chosen = true;
		links += peer->is_accepted && !peer->silent_rounds;
		open += !peer->is_accepted;
	}
	if (links == RANDOM_LINKS) {
		m->unanswered = 0;
		return;
	}
	batch = RANDOM_LINKS - links + m->unanswered;
	for (; open < batch && open < RANDOM_BATCH_MAX && m->attempts < batch + RANDOM_RETRIES; open++, m->attempts++) {
		struct weft__member_peer *peer = weft__neighbours_candidate(m);

		if (!peer)
			return;
		peer->is_chosen = true;
		request(m, peer, LINK_OPTIONAL);
	}
}

/* Make before break: links that are no longer chosen stay until the chosen ones are up. */
static void retire_others(struct weft__membership *m)
{
	uint64_t rounds = m->switched_ns ? (now_of(m) - m->switched_ns) / m->interval_ns : UINT64_MAX;
	bool is_complete = true, may_drop;

	for (unsigned int i = 0; i < m->peer_count; i++) {
		const struct weft__member_peer *peer = m->peers[i];

		is_complete &= !peer->is_chosen || !peer->request || peer->is_neighbour;
	}
	may_drop = rounds >= RETIRE_ROUNDS_MAX || (is_complete && rounds >= RETIRE_ROUNDS);
	m->is_settled = is_complete;
	for (unsigned int i = 0; i < m->peer_count; i++) {
		struct weft__member_peer *peer = m->peers[i];

		if (!peer->is_chosen && peer->request)
			request(m, peer, may_drop || !peer->is_neighbour ? LINK_NONE : LINK_RETIRING);
		if (peer->request == LINK_RETIRING || peer->granted == LINK_RETIRING ||
		    (peer->is_neighbour && !weft__membership_may_link(m, peer->id)))
			m->is_settled = false;
	}
}

void weft__neighbours_update(struct weft__membership *m)
{
	enum weft__topology_kind kind = m->topology.kind;

	m->hub = weft__switch_hub(m, &m->topology);
	if (kind == TOPOLOGY_HYPARVIEW && now_of(m) < m->loading_until_ns) {
		m->is_settled = false;
		return;
	}
	for (unsigned int i = 0; i < m->peer_count; i++)
		m->peers[i]->is_chosen = m->peers[i]->is_monitored = false;
	if (!weft__topology_is_restricted(&m->topology))
		choose_successors(m);
	if (kind == TOPOLOGY_HYPARVIEW) {
		weft__proximity_choose(m);
		choose_random(m);
	} else {
		choose_allowed(m);
	}
	retire_others(m);
}

void weft__neighbours_round(struct weft__membership *m)
{
	if (m->attempts || !m->is_settled)
		weft__membership_schedule(m, true);
	m->attempts = m->unanswered || !m->attempts ? 0 : m->attempts - 1;
	if (m->is_graph_stale && weft__topology_is_restricted(&m->topology))
		weft__switch_report_unreachable(m);
	m->is_graph_stale = false;
	weft__proximity_round(m);
}

bool weft__membership_may_link(const struct weft__membership *m, uint64_t id)
{
	return weft__topology_allows(&m->topology, m->hub, m->context->id, id);
}
