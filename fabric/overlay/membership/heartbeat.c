/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Pings and their acknowledgements. Each states all that its sender holds about the link and its two ends, so one exchange
 * serves as probe, handshake, neighbour request and refutation, and the next one repairs any that was lost.
 */
#include "overlay/membership/state.h"

enum {
	FLAG_ACCEPTS = 1,     /* the receiver's link request */
	FLAG_NEIGHBOUR = 2,   /* the sender counts the receiver as one */
	FLAG_JOIN = 4,        /* echoed by the acknowledgement */
	FLAG_KNOWS = 8,       /* the receiver is in the sender's table */
	FLAG_LINK_STATE = 16, /* the sender takes lists of neighbours */
};

struct heartbeat {
	unsigned int flags;
	enum weft__link_request request;
	uint64_t time_ns; /* of the ping, on its sender's clock */
	uint64_t digest;
	struct weft__topology_stamp topology;
	struct weft__member_record receiver; /* without a profile */
	struct weft__member_record sender;
};

static void send_heartbeat(struct weft__membership *m, uint64_t to, enum weft__membership_message type,
			   unsigned int flags, uint64_t time_ns)
{
	uint8_t bytes[47 + RECORD_MAX];
	struct weft__encoder out = WEFT__ENCODER(bytes);
	const struct weft__member_peer *peer = weft__peers_find(m, to);
	const struct weft__member_entry *entry = entry_of(m, to);
	struct weft__member_record self = weft__members_record(m, m->self);

	if (peer)
		flags |= (peer->granted ? FLAG_ACCEPTS : 0u) | (peer->is_neighbour ? FLAG_NEIGHBOUR : 0u);
	flags |= m->opts.has_link_state ? FLAG_LINK_STATE : 0u;
	weft__encode_uint(&out, flags | (entry ? FLAG_KNOWS : 0u), 1);
	weft__encode_uint(&out, peer ? peer->request : LINK_NONE, 1);
	weft__encode_uint(&out, time_ns, 8);
	weft__encode_uint(&out, m->digest, 8);
	weft__encode_uint(&out, m->topology.stamp.version, 8);
	weft__encode_uint(&out, m->topology.stamp.hash, 8);
	weft__encode_uint(&out, entry ? profile_of(m, entry)->boot_id : 0, 8);
	weft__encode_uint(&out, entry ? entry->incarnation : 0, 4);
	weft__encode_uint(&out, entry ? entry->state : 0, 1);
	weft__member_record_encode(&out, &self);
	send_message(m, to, type, &out);
}

static bool decode(const struct weft__membership *m, struct weft__overlay_frame *frame, struct heartbeat *out)
{
	struct weft__decoder *in = &frame->body;
	uint64_t request, state;

	out->flags = (unsigned int)weft__decode_uint(in, 1);
	request = weft__decode_uint(in, 1);
	out->time_ns = weft__decode_uint(in, 8);
	out->digest = weft__decode_uint(in, 8);
	out->topology.version = weft__decode_uint(in, 8);
	out->topology.hash = weft__decode_uint(in, 8);
	out->receiver.boot_id = weft__decode_uint(in, 8);
	out->receiver.incarnation = (uint32_t)weft__decode_uint(in, 4);
	state = weft__decode_uint(in, 1);
	if (!weft__member_record_decode(m->directory, in, &out->sender) || request > LINK_RETIRING ||
	    state > WEFT_OVERLAY_LEFT || out->receiver.incarnation > INCARNATION_MAX)
		return false;
	out->request = (enum weft__link_request)request;
	out->receiver.state = (enum weft_overlay_state)state;
	return !in->left_bytes && out->sender.id == frame->from && out->sender.boot_id == frame->boot_id;
}

void weft__heartbeat_ping(struct weft__membership *m, struct weft__member_peer *peer)
{
	if (!peer->is_awaited)
		peer->awaited_ns = now_of(m);
	peer->is_awaited = true;
	peer->ping_ns = now_of(m);
	send_heartbeat(m, peer->id, MEMBERSHIP_PING, 0, now_of(m));
}

void weft__heartbeat_join(struct weft__membership *m, uint64_t id)
{
	send_heartbeat(m, id, MEMBERSHIP_PING, FLAG_JOIN, now_of(m));
}

static void update_link(struct weft__membership *m, struct weft__member_peer *peer, const struct heartbeat *beat,
			bool is_ack)
{
	enum weft__link_request granted = weft__neighbours_may_grant(m, peer, beat->request) ? beat->request
											     : LINK_NONE;
	bool was_accepted = peer->is_accepted;

	/* Both ends want every link of a mesh, and saying so in the acknowledgement saves an exchange. */
	if (m->topology.kind == TOPOLOGY_MESH && granted)
		peer->request = LINK_REQUIRED;
	peer->is_accepted = peer->request && beat->flags & FLAG_ACCEPTS;
	if (is_ack && peer->request == LINK_OPTIONAL && !peer->is_accepted && beat->time_ns >= peer->requested_ns) {
		peer->request = LINK_NONE;
		weft__membership_schedule(m, true);
	}
	if (granted != peer->granted || was_accepted != peer->is_accepted)
		weft__membership_schedule(m, true);
	peer->granted = granted;
	peer->has_link_state = beat->flags & FLAG_LINK_STATE;
	/* The peer has dropped the link in between, so the protocols above must start afresh at this end too. */
	if (peer->is_confirmed && !(beat->flags & FLAG_NEIGHBOUR))
		weft__peers_set_neighbour(m, peer, false);
	peer->exchange_ns = now_of(m);
	if (is_ack && beat->time_ns < now_of(m)) {
		uint64_t sample_ns = now_of(m) - beat->time_ns;

		peer->rtt_ns = peer->rtt_ns ? (3 * peer->rtt_ns + sample_ns) / 4 : sample_ns;
		if (!peer->rtt_samples && sample_ns > m->connect_ns)
			m->connect_ns = sample_ns;
		peer->rtt_samples += peer->rtt_samples < SETTLED_RTT_SAMPLES;
		if (!peer->min_rtt_ns || sample_ns < peer->min_rtt_ns)
			peer->min_rtt_ns = sample_ns;
		weft__detector_note_delay(m, peer, sample_ns - peer->min_rtt_ns);
	}
}

/* Merges the sender's own record. NULL unless the sender is then live in the table. */
static struct weft__member_peer *admit(struct weft__membership *m, const struct heartbeat *beat)
{
	const struct weft__member_entry *entry;
	uint32_t slot;

	weft__members_merge(m, &beat->sender, NULL);
	slot = weft__directory_slot(m->directory, beat->sender.id);
	entry = entry_at(m, slot);
	if (!entry || profile_of(m, entry)->boot_id != beat->sender.boot_id) {
		weft__join_dial(m, &beat->sender);
		return NULL;
	}
	return is_live(entry) && !m->is_leaving ? weft__peers_get(m, slot) : NULL;
}

bool weft__heartbeat_receive(struct weft__membership *m, struct weft__overlay_frame *frame)
{
	bool is_ack = frame->type == MEMBERSHIP_ACK, has_refuted;
	struct weft__member_peer *peer;
	struct heartbeat beat = {0};

	if (!decode(m, frame, &beat))
		return false;
	if (is_ack && beat.time_ns >= m->resumed_ns) /* it answers a ping from after the stall */
		m->stale_until_ns = 0;
	has_refuted = beat.flags & FLAG_KNOWS && weft__members_refute(m, &beat.receiver);
	if (m->is_superseded)
		return true;
	peer = admit(m, &beat);
	if (peer)
		update_link(m, peer, &beat, is_ack);
	if (weft__topology_is_newer(m->topology.stamp, beat.topology))
		weft__switch_send(m, frame->from);
	if (peer && !peer->granted && !peer->is_accepted)
		weft__peers_set_neighbour(m, peer, false);
	if (!is_ack) {
		/* The acknowledgement goes first, so that the peer knows of the link before any frame arrives on it. */
		send_heartbeat(m, frame->from, MEMBERSHIP_ACK,
			       (beat.flags & FLAG_JOIN) |
				       (peer && (peer->granted || peer->is_accepted) ? FLAG_NEIGHBOUR : 0u),
			       beat.time_ns);
	} else if (has_refuted) {
		/* A member that was taken for dead has missed gossip. */
		bool was_dead = beat.receiver.state > WEFT_OVERLAY_SUSPECT;

		send_heartbeat(m, frame->from, MEMBERSHIP_PING, was_dead ? FLAG_JOIN : beat.flags & FLAG_JOIN,
			       now_of(m));
	} else if (peer) {
		weft__gossip_compare(m, peer, beat.digest, beat.flags & FLAG_JOIN);
	}
	if (peer) {
		weft__peers_set_neighbour(m, peer, peer->granted || peer->is_accepted);
		peer->is_confirmed = peer->is_neighbour && beat.flags & FLAG_NEIGHBOUR;
	}
	/* A member that leaves as well may not pass the news on. */
	if (m->is_leaving && beat.sender.state == WEFT_OVERLAY_ALIVE && beat.receiver.state == WEFT_OVERLAY_LEFT)
		m->has_left = true;
	return true;
}
