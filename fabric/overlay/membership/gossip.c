/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Dissemination. Each peer has a set of pending records, which both changes and differing digests add to. One batch per
 * peer is in flight at a time, so a whole table neither fills the link's queue nor delays a probe by more than a batch.
 */
#include "overlay/membership/state.h"

#define BATCH_BYTES 16384
#define BATCH_TIMEOUT_NS OVERLAY_SECOND
#define LINGER_NS OVERLAY_SECOND
#define MEMBERS_PER_RANGE 4
#define DIFFER_ROUNDS 10 /* digests differ while gossip is on its way, so a busy member waits this long */

enum {
	DIGESTS_REPLY = 1,
	DIGESTS_JOIN = 2, /* echoed by the reply */
};

void weft__gossip_add_target(struct weft__membership *m, struct weft__member_peer *peer)
{
	if (peer->is_target)
		return;
	peer->is_target = true;
	peer->next_target = m->targets;
	m->targets = peer;
}

void weft__gossip_choose_targets(struct weft__membership *m)
{
	unsigned int start = 0, rank = 0;

	m->targets = NULL;
	while (start < m->peer_count && m->peers[start]->id < m->context->id)
		start++;
	for (unsigned int i = 0; i < m->peer_count; i++) {
		struct weft__member_peer *peer = m->peers[(start + i) % m->peer_count];
		/* In a mesh, the 1st, 2nd, 4th, ... neighbour along the ring reach all members in log n hops. */
		bool is_wanted = peer->is_neighbour && (m->topology.kind != TOPOLOGY_MESH || !(rank & (rank + 1)));

		rank += peer->is_neighbour && !peer->silent_rounds;
		peer->is_target = false;
		if (is_wanted || now_of(m) < peer->linger_ns)
			weft__gossip_add_target(m, peer);
	}
}

void weft__gossip_spread(struct weft__membership *m, uint32_t slot)
{
	for (struct weft__member_peer *peer = m->targets; peer; peer = peer->next_target)
		weft__bitmap_set(&peer->pending, slot);
}

void weft__gossip_flush(struct weft__membership *m, struct weft__member_peer *peer)
{
	uint8_t bytes[BATCH_BYTES];
	struct weft__encoder out = WEFT__ENCODER(bytes);
	uint32_t end;

	if (!peer->pending.count)
		peer->is_behind = false;
	if (!peer->pending.count || now_of(m) < peer->next_batch_ns || peer->silent_rounds > 1 ||
	    !is_live(entry_at(m, peer->slot)))
		return;
	weft__encode_uint(&out, 0, 1);
	for (end = weft__bitmap_next(&peer->pending, 0); end != NO_SLOT && out.len_bytes + RECORD_MAX <= sizeof bytes;
	     end = weft__bitmap_next(&peer->pending, end + 1)) {
		if (entry_at(m, end)) {
			struct weft__member_record record = weft__members_record(m, end);

			weft__member_record_encode(&out, &record);
		}
	}
	bytes[0] = peer->is_behind = end != NO_SLOT;
	if (send_message(m, peer->id, MEMBERSHIP_RECORDS, &out) < 0)
		return;
	peer->next_batch_ns = now_of(m) + BATCH_TIMEOUT_NS;
	for (uint32_t slot = 0; (slot = weft__bitmap_next(&peer->pending, slot)) < end;)
		weft__bitmap_clear(&peer->pending, slot);
}

void weft__membership_writable(struct weft__membership *m, uint64_t id)
{
	struct weft__member_peer *peer = weft__peers_find(m, id);

	if (peer && peer->pending.count)
		weft__membership_schedule(m, false);
}

static bool knows_sender(const struct weft__membership *m, const struct weft__overlay_frame *frame)
{
	const struct weft__member_entry *entry = entry_of(m, frame->from);

	return entry && profile_of(m, entry)->boot_id == frame->boot_id;
}

bool weft__gossip_receive_records(struct weft__membership *m, struct weft__overlay_frame *frame)
{
	struct weft__member_peer *peer = weft__peers_find(m, frame->from);
	uint64_t has_more = weft__decode_uint(&frame->body, 1);
	bool is_trusted = knows_sender(m, frame);

	if (frame->body.failed || has_more > 1)
		return false;
	while (frame->body.left_bytes) {
		struct weft__member_record record;

		if (!weft__member_record_decode(m->directory, &frame->body, &record))
			return false;
		if (is_trusted)
			weft__members_merge(m, &record, peer);
	}
	if (!is_trusted)
		return true;
	if (now_of(m) < m->loading_until_ns) {
		m->loading_until_ns = has_more ? now_of(m) + m->interval_ns : 0;
		weft__membership_schedule(m, true);
	}
	send_message(m, frame->from, MEMBERSHIP_RECORDS_ACK, NULL);
	return true;
}

bool weft__gossip_receive_ack(struct weft__membership *m, struct weft__overlay_frame *frame)
{
	struct weft__member_peer *peer = weft__peers_find(m, frame->from);

	if (frame->body.left_bytes)
		return false;
	if (!peer)
		return true;
	peer->next_batch_ns = 0;
	if (peer->is_behind)
		weft__gossip_flush(m, peer);
	else if (peer->pending.count)
		weft__membership_schedule(m, false);
	return true;
}

/* The digest of one of 2^bits ranges. */
static uint32_t range_digest(const struct weft__membership *m, unsigned int bits, unsigned int range)
{
	unsigned int width = DIGEST_RANGES >> bits;
	uint32_t digest = 0;

	for (unsigned int i = 0; i < width; i++)
		digest ^= m->range_digests[range * width + i];
	return digest;
}

/* What changes after the comparison must follow, or two members that join each other at once would miss it. */
static void linger(struct weft__membership *m, struct weft__member_peer *peer)
{
	peer->linger_ns = now_of(m) + LINGER_NS;
	weft__gossip_add_target(m, peer);
}

static void send_digests(struct weft__membership *m, struct weft__member_peer *peer, unsigned int flags)
{
	uint8_t bytes[2 + 4 * DIGEST_RANGES];
	struct weft__encoder out = WEFT__ENCODER(bytes);
	unsigned int bits = 1;

	while (bits < DIGEST_BITS && (unsigned int)MEMBERS_PER_RANGE << bits < live_count(m))
		bits++;
	weft__encode_uint(&out, flags, 1);
	weft__encode_uint(&out, bits, 1);
	for (unsigned int range = 0; range < 1u << bits; range++)
		weft__encode_uint(&out, range_digest(m, bits, range), 4);
	send_message(m, peer->id, MEMBERSHIP_DIGESTS, &out);
	linger(m, peer);
}

void weft__gossip_compare(struct weft__membership *m, struct weft__member_peer *peer, uint64_t digest, bool is_urgent)
{
	uint64_t now_ns = now_of(m);
	bool is_quiet = now_ns - m->changed_ns >= 2 * m->interval_ns;

	if (digest == m->digest || !m->differs_since_ns)
		m->differs_since_ns = digest == m->digest ? 0 : now_ns;
	if (!is_urgent && (digest == m->digest || now_ns < m->sync_ns || peer->is_behind ||
			   (!is_quiet && now_ns - m->differs_since_ns < DIFFER_ROUNDS * m->interval_ns)))
		return;
	if (is_urgent && digest != m->digest && !m->neighbour_count)
		m->loading_until_ns = now_ns + m->interval_ns;
	m->sync_ns = now_ns + 2 * m->interval_ns;
	m->differs_since_ns = 0;
	send_digests(m, peer, is_urgent ? DIGESTS_JOIN : 0);
}

static void queue_range(struct weft__membership *m, struct weft__member_peer *peer, unsigned int bits, uint64_t range)
{
	const struct weft__directory *directory = m->directory;

	for (uint32_t i = weft__directory_position(directory, range << (64 - bits));
	     i < directory->ring_count && directory->ring[i].id >> (64 - bits) == range; i++)
		if (entry_at(m, directory->ring[i].slot))
			weft__bitmap_set(&peer->pending, directory->ring[i].slot);
}

/* Digests leave tombstones out, so a joiner may lack some in ranges that match. */
static void queue_departed(struct weft__membership *m, struct weft__member_peer *peer)
{
	for (uint32_t slot = 0; slot < m->entry_count; slot++)
		if (m->entries[slot].state == WEFT_OVERLAY_LEFT)
			weft__bitmap_set(&peer->pending, slot);
}

bool weft__gossip_receive_digests(struct weft__membership *m, struct weft__overlay_frame *frame)
{
	unsigned int flags = (unsigned int)weft__decode_uint(&frame->body, 1);
	unsigned int bits = (unsigned int)weft__decode_uint(&frame->body, 1);
	uint32_t slot = weft__directory_slot(m->directory, frame->from);
	struct weft__member_peer *peer;

	if (flags > (DIGESTS_REPLY | DIGESTS_JOIN) || bits < 1 || bits > DIGEST_BITS ||
	    frame->body.left_bytes != (size_t)4 << bits)
		return false;
	peer = knows_sender(m, frame) && is_live(entry_at(m, slot)) ? weft__peers_get(m, slot) : NULL;
	if (!peer)
		return true;
	if (!(flags & DIGESTS_REPLY))
		send_digests(m, peer, flags | DIGESTS_REPLY);
	if (flags & DIGESTS_JOIN)
		queue_departed(m, peer);
	for (unsigned int range = 0; range < 1u << bits; range++)
		if (weft__decode_uint(&frame->body, 4) != range_digest(m, bits, range))
			queue_range(m, peer, bits, range);
	weft__gossip_flush(m, peer);
	return true;
}
