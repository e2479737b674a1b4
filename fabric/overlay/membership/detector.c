/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Failure detection on standing links: SWIM's indirect probes and suspicion, slowed by Lifeguard's local health. Only
 * monitored peers are accused; any other silent neighbour just stops being a neighbour.
 */
#include "overlay/membership/state.h"

#include <sys/param.h>

#define SUSPECT_ROUNDS 3     /* of failed probes before a suspicion */
#define DEAD_ROUNDS 4        /* of suspicion before the verdict */
#define CONNECT_ROUNDS 3     /* more, if the link has yet to be opened */
#define DROP_ROUNDS 8        /* of silence before a link is given up */
#define UNWITNESSED_FACTOR 3 /* if no helper answers, this member may be the one that is cut off */
#define CONNECT_FACTOR 4     /* a new link is not silent until it has taken this much longer than recent ones */
#define CONNECT_DECAY 32     /* of connect_ns, in rounds */
#define BACKOFF_MAX 8
#define HEALTH_MAX 15
#define LATE_ROUNDS_MAX 4
#define OVERLOAD_HOLD_NS (15 * OVERLAY_SECOND)
#define HELPERS 3
#define HELPER_CANDIDATES 64

/* An indirect probe goes from the origin through a helper to the target and back. No step keeps state. */
enum indirect_step {
	STEP_REQUEST, /* to the helper; names the target */
	STEP_TAKEN,   /* to the origin, at once; names the target */
	STEP_PROBE,   /* to the target; names the origin */
	STEP_ANSWER,  /* to the helper; names the origin */
	STEP_ALIVE,   /* to the origin; names the target */
};

static void send_step(struct weft__membership *m, uint64_t to, enum indirect_step step, uint64_t id)
{
	uint8_t bytes[9];
	struct weft__encoder out = WEFT__ENCODER(bytes);

	weft__encode_uint(&out, step, 1);
	weft__encode_uint(&out, id, 8);
	send_message(m, to, MEMBERSHIP_INDIRECT, &out);
}

static void probe_indirectly(struct weft__membership *m, const struct weft__member_peer *target)
{
	unsigned int start = random_below(m, m->peer_count), asked = 0;

	for (unsigned int i = 0; i < m->peer_count && i < HELPER_CANDIDATES && asked < HELPERS; i++) {
		const struct weft__member_peer *helper = m->peers[(start + i) % m->peer_count];

		if (helper->is_neighbour && !helper->silent_rounds) {
			send_step(m, helper->id, STEP_REQUEST, target->id);
			asked++;
		}
	}
}

static void acquit(struct weft__member_peer *peer)
{
	peer->failed_rounds = peer->suspect_rounds = 0;
	peer->is_witnessed = false;
}

bool weft__detector_receive(struct weft__membership *m, struct weft__overlay_frame *frame)
{
	uint64_t step = weft__decode_uint(&frame->body, 1), id = weft__decode_uint(&frame->body, 8);
	struct weft__member_peer *peer = weft__peers_find(m, id);
	bool is_known = id != m->context->id && is_live(entry_of(m, id));

	if (frame->body.failed || frame->body.left_bytes || step > STEP_ALIVE)
		return false;
	if (!is_live(entry_of(m, frame->from)))
		return true;
	if (step == STEP_REQUEST)
		send_step(m, frame->from, STEP_TAKEN, id);
	if (step == STEP_REQUEST && is_known && weft__membership_may_link(m, id))
		send_step(m, id, STEP_PROBE, frame->from);
	else if (step == STEP_PROBE)
		send_step(m, frame->from, STEP_ANSWER, id);
	else if (step == STEP_ANSWER && is_known)
		send_step(m, id, STEP_ALIVE, frame->from);
	else if (step == STEP_TAKEN && peer)
		peer->is_witnessed = peer->failed_rounds > 0;
	else if (step == STEP_ALIVE && peer)
		acquit(peer);
	return true;
}

void weft__membership_heard(struct weft__membership *m, const struct weft__overlay_frame *frame)
{
	struct weft__member_peer *peer = weft__peers_find(m, frame->from);

	if (!peer || profile_of(m, &m->entries[peer->slot])->boot_id != frame->boot_id)
		return;
	if (peer->silent_rounds)
		weft__membership_schedule(m, true);
	peer->is_awaited = false;
	peer->has_answered = true;
	peer->silent_rounds = peer->backoff = 0;
	acquit(peer);
}

static void hold_overload(struct weft__membership *m)
{
	weft__detector_raise_health(m);
	m->overloaded_until_ns = now_of(m) + OVERLOAD_HOLD_NS;
}

/*
 * False suspicions of several members mean that the cluster is overloaded, and in a large one their gossip adds much to that. One is
 * enough if the owner has also lost its leader, which leaves this member unconfirmed.
 */
static void note_false_suspicion(struct weft__membership *m, uint64_t id)
{
	bool is_second = m->refuter && m->refuter != id && now_of(m) - m->refuted_ns < OVERLOAD_HOLD_NS;

	if (live_count(m) > OVERLAY_SMALL_MEMBERS && (is_second || m->is_unconfirmed))
		hold_overload(m);
	m->refuter = id;
	m->refuted_ns = now_of(m);
}

void weft__detector_refuted(struct weft__membership *m, uint64_t id)
{
	const struct weft__member_entry *entry = entry_of(m, id);
	struct weft__member_peer *peer = weft__peers_find(m, id);

	if (entry->state == WEFT_OVERLAY_SUSPECT && !entry->is_reported_dead) /* else a partition may have healed */
		note_false_suspicion(m, id);
	if (!peer)
		return;
	if (peer->suspect_rounds && peer->backoff < BACKOFF_MAX)
		peer->backoff++;
	acquit(peer);
}

void weft__detector_raise_health(struct weft__membership *m)
{
	m->health = m->health + 2 * HEALTH_STEP < HEALTH_MAX ? m->health + 2 * HEALTH_STEP : HEALTH_MAX;
}

/* One slow peer is that peer's fault. Several mean that this member, the network or the whole cluster is overloaded. */
void weft__detector_note_delay(struct weft__membership *m, const struct weft__member_peer *peer, uint64_t delay_ns)
{
	if (delay_ns < m->opts.probe_interval_ns / 2)
		return;
	if (m->slow_peer && m->slow_peer != peer->id)
		m->health = MIN(m->health + HEALTH_STEP, HEALTH_MAX);
	m->slow_peer = peer->id;
}

void weft__membership_link_down(struct weft__membership *m, uint64_t id)
{
	struct weft__member_peer *peer = weft__peers_find(m, id);

	if (!peer || !is_live(entry_at(m, peer->slot)) || m->is_superseded)
		return;
	peer->next_batch_ns = peer->sent_link_change = 0;
	if (!peer->is_neighbour) {
		weft__bitmap_fini(&peer->pending);
		peer->is_behind = false;
		peer->linger_ns = 0;
	}
	/* This counts as one missed probe. Only the first is retried at once, as a refused link would make that a loop. */
	if (peer->silent_rounds || !(peer->is_neighbour || peer->request || peer->is_monitored))
		return;
	peer->silent_rounds = peer->failed_rounds = 1;
	weft__heartbeat_ping(m, peer);
	weft__membership_schedule(m, true);
}

static void judge(struct weft__membership *m, struct weft__member_peer *peer)
{
	unsigned int factor = 1u << peer->backoff;

	if (!peer->is_witnessed && live_count(m) > 2)
		factor *= UNWITNESSED_FACTOR;
	if (peer->suspect_rounds >= DEAD_ROUNDS * factor) {
		weft__members_declare(m, peer->slot, WEFT_OVERLAY_DEAD);
		return;
	}
	if (peer->has_answered || peer->failed_rounds > CONNECT_ROUNDS) /* each helper may need a handshake too */
		probe_indirectly(m, peer);
	if (peer->failed_rounds < SUSPECT_ROUNDS * factor + (peer->has_answered ? 0 : CONNECT_ROUNDS))
		return;
	peer->suspect_rounds++;
	if (m->entries[peer->slot].state == WEFT_OVERLAY_ALIVE) {
		m->context->stats.suspicions++;
		weft__members_declare(m, peer->slot, WEFT_OVERLAY_SUSPECT);
	}
}

static void count_silence(struct weft__membership *m, struct weft__member_peer *peer)
{
	peer->failed_rounds++;
	if (peer->silent_rounds++ == 0)
		weft__membership_schedule(m, true);
	if (peer->silent_rounds >= DROP_ROUNDS) {
		if (peer->request != LINK_REQUIRED)
			peer->request = LINK_NONE;
		peer->granted = LINK_NONE;
		peer->is_accepted = peer->is_behind = false;
		weft__peers_set_neighbour(m, peer, false);
	}
	if (peer->is_monitored)
		judge(m, peer);
	else
		acquit(peer);
}

static bool is_ping_due(const struct weft__membership *m, const struct weft__member_peer *peer)
{
	/* With many neighbours each gets fewer heartbeats, which keeps the member's total rate constant. */
	uint64_t period_ns = m->interval_ns * (m->neighbour_count > 16 ? m->neighbour_count / 2 : 8);
	uint64_t now_ns = now_of(m);

	if (!peer->is_neighbour && !peer->request && !peer->is_monitored)
		return false;
	if (peer->silent_rounds)
		return peer->silent_rounds < 2 * DROP_ROUNDS || now_ns - peer->ping_ns >= period_ns;
	if (peer->is_monitored && !weft__topology_is_restricted(&m->topology))
		return true;
	if (peer->is_monitored)
		period_ns = m->interval_ns * 3 / 2;
	/* The peer's pings do as well, but only this member's own measure the round trip. */
	return !peer->ping_ns || now_ns - peer->exchange_ns >= period_ns || now_ns - peer->ping_ns >= 4 * period_ns;
}

/* Silence leads to more link requests, so slow handshakes must not count as silence, or they would make each other slower. */
static bool is_overdue(const struct weft__membership *m, const struct weft__member_peer *peer)
{
	uint64_t connect_ns = peer->has_answered ? 0
						 : MIN(CONNECT_FACTOR * m->connect_ns, DROP_ROUNDS * m->interval_ns);

	return peer->is_awaited && now_of(m) - peer->awaited_ns >= MAX(m->interval_ns / 2, connect_ns);
}

void weft__detector_round(struct weft__membership *m, bool is_late)
{
	/* Answers may be waiting unread after a late tick. A member that is always late must still make progress. */
	bool counts = !is_late || ++m->late_rounds % LATE_ROUNDS_MAX == 0;

	if (is_late) {
		weft__detector_raise_health(m);
	} else {
		m->late_rounds = 0;
		m->health -= m->health > (now_of(m) < m->overloaded_until_ns ? HEALTH_STEP : 0u);
	}
	if (m->is_unconfirmed && now_of(m) < m->overloaded_until_ns) /* long rounds make suspicions too rare to tell */
		hold_overload(m);
	for (unsigned int i = 0; i < m->peer_count; i++) {
		struct weft__member_peer *peer = m->peers[i];

		if (counts && is_overdue(m, peer))
			count_silence(m, peer);
		if (is_ping_due(m, peer))
			weft__heartbeat_ping(m, peer);
	}
	m->connect_ns -= m->connect_ns / CONNECT_DECAY;
	if (counts)
		weft__members_round(m);
}
