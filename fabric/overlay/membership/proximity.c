/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Biases HyParView towards near neighbours, after X-BOT (Leitao et al., 2009): a member measures a random candidate, and replaces
 * its farthest optional link if the candidate is much nearer. The ring's links stay unbiased, and keep the overlay connected.
 * Only ordinary pings and link requests are sent, so the other end need not take part.
 */
#include "overlay/membership/state.h"

#define GAIN_MIN_NS (2 * OVERLAY_MS) /* below this, a difference may be scheduling noise */
#define PINGS 3                      /* the first also pays for the handshake */
#define TIMEOUT_ROUNDS 30
#define FAILURES_MAX 100 /* the pause after n failures is n * n / 8 rounds; after this many, until a member changes */

/* NULL: there is no optional link but the candidate's. */
static struct weft__member_peer *farthest_link(const struct weft__membership *m)
{
	struct weft__member_peer *farthest = NULL;

	for (unsigned int i = 0; i < m->peer_count; i++) {
		struct weft__member_peer *peer = m->peers[i];

		if (peer->request == LINK_OPTIONAL && peer->is_accepted && peer->id != m->proximity.candidate &&
		    (!farthest || peer->min_rtt_ns > farthest->min_rtt_ns))
			farthest = peer;
	}
	return farthest;
}

static void end_attempt(struct weft__membership *m, bool has_succeeded)
{
	unsigned int failures = m->proximity.failures + (m->proximity.failures < FAILURES_MAX);

	if (m->proximity.is_requested)
		weft__membership_schedule(m, true);
	m->proximity = (struct weft__proximity){.failures = has_succeeded ? 0 : failures};
}

static bool is_much_nearer(const struct weft__member_peer *peer, const struct weft__member_peer *other)
{
	return peer->min_rtt_ns && peer->min_rtt_ns <= other->min_rtt_ns / 2 &&
	       other->min_rtt_ns - peer->min_rtt_ns >= GAIN_MIN_NS;
}

static void measure(struct weft__membership *m, struct weft__member_peer *candidate, struct weft__member_peer *farthest)
{
	if (candidate->is_awaited)
		return;
	if (m->proximity.pings++ < PINGS) {
		weft__heartbeat_ping(m, candidate);
		weft__heartbeat_ping(m, farthest);
	} else if (!candidate->request && !candidate->is_neighbour && is_much_nearer(candidate, farthest)) {
		m->proximity.is_requested = true;
		weft__neighbours_request(m, candidate, LINK_OPTIONAL);
	} else {
		end_attempt(m, false);
	}
}

void weft__proximity_round(struct weft__membership *m)
{
	struct weft__proximity *search = &m->proximity;
	struct weft__member_peer *farthest, *candidate;

	farthest = m->topology.kind == TOPOLOGY_HYPARVIEW && !m->opts.ignores_proximity ? farthest_link(m) : NULL;
	search->rounds++;
	if (search->failures == FAILURES_MAX && now_of(m) - m->changed_ns <= m->interval_ns)
		search->failures--;
	if (search->candidate) {
		candidate = weft__peers_find(m, search->candidate);
		if (!farthest || !candidate || !is_stable(entry_at(m, candidate->slot)) ||
		    search->rounds > TIMEOUT_ROUNDS)
			end_attempt(m, false);
		else if (!search->is_requested)
			measure(m, candidate, farthest);
	} else if (farthest && farthest->min_rtt_ns > GAIN_MIN_NS && m->is_settled && search->failures < FAILURES_MAX &&
		   search->rounds > search->failures * search->failures / 8) {
		if (farthest->rtt_samples < SETTLED_RTT_SAMPLES) {
			if (!farthest->is_awaited)
				weft__heartbeat_ping(m, farthest);
			return;
		}
		search->rounds = 0;
		candidate = weft__neighbours_candidate(m);
		if (candidate)
			search->candidate = candidate->id;
		else
			end_attempt(m, false);
	}
}

void weft__proximity_choose(struct weft__membership *m)
{
	struct weft__member_peer *candidate, *farthest;

	if (!m->proximity.is_requested)
		return;
	candidate = weft__peers_find(m, m->proximity.candidate);
	farthest = farthest_link(m);
	if (!candidate || !farthest || candidate->request != LINK_OPTIONAL) {
		end_attempt(m, false);
	} else if (candidate->is_accepted) {
		weft__neighbours_request(m, farthest, LINK_NONE);
		end_attempt(m, true);
	} else {
		candidate->is_chosen = true;
	}
}
