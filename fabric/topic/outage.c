/* SPDX-License-Identifier: Apache-2.0 */
/*
 * One-sided outages. A bridge sends no patterns to a host that it counts as dead. If that host has only stalled, or was declared dead
 * falsely, it cannot tell that they arrive late. So the bridge's status describes the outage, and the host checks its ended publishers.
 * Every later status repeats this, since any may be lost.
 */
#include "topic/loss.h"

void weft__topic_outage_on_pattern(struct topic_core *core, const char *pattern)
{
	for (uint64_t left = weft__is_replay_topic(pattern) ? 0 : weft__topic_loss_filter(pattern); left;
	     left &= left - 1)
		core->losses.subscribed_ns[__builtin_ctzll(left)] = core->now_ns;
}

void weft__topic_outage_on_resume(struct topic_core *core, struct topic_peer *peer, bool has_restarted)
{
	struct topic_peer_outage *outage = &peer->outage;

	/* After a brief return, the host may not have heard of the previous outage. */
	if (!outage->patterns || peer->loss.suspended_ns > outage->ended_ns + topic_detection_ns(core))
		outage->began_ns = peer->loss.suspended_ns;
	outage->ended_ns = core->now_ns;
	outage->patterns = 0;
	if (peer->zone != TOPIC_ZONE_HOSTS || has_restarted)
		return;
	for (unsigned int bit = 0; bit < TOPIC_FILTER_BITS; bit++)
		if (core->losses.subscribed_ns[bit] &&
		    core->losses.subscribed_ns[bit] + topic_detection_ns(core) > outage->began_ns)
			outage->patterns |= UINT64_C(1) << bit;
	if (outage->patterns)
		topic_request(core, peer, TOPIC_DUE_STATUS);
}

void weft__topic_outage_encode(const struct topic_core *core, const struct topic_peer *peer, struct weft__encoder *out)
{
	if (!peer->outage.patterns)
		return;
	weft__encode_uint(out, peer->outage.ended_ns, 8); /* serves as its id */
	weft__encode_uint(out, core->now_ns - peer->outage.began_ns, 8);
	weft__encode_uint(out, core->now_ns - peer->outage.ended_ns, 8);
	weft__encode_uint(out, peer->outage.patterns, 8);
}

void weft__topic_outage_receive(struct topic_core *core, struct topic_peer *peer, struct weft__decoder in)
{
	uint64_t id = weft__decode_uint(&in, 8), age_ns = weft__decode_uint(&in, 8);
	uint64_t end_age_ns = weft__decode_uint(&in, 8), filter = weft__decode_uint(&in, 8);
	/* A subscription from before the detection is known if the host has sent its interest since. */
	uint64_t unheard_ns = topic_min(age_ns + topic_detection_ns(core), core->now_ns - peer->loss.current_ns);

	if (in.failed || age_ns > INT64_MAX || peer->zone != TOPIC_ZONE_HOSTS || id == peer->outage.received_id)
		return;
	peer->outage.received_id = id;
	/* The interest markers (absent.c) cover the publishers of a previous bridge. */
	for (unsigned int bit = 0; bit < TOPIC_FILTER_BITS; bit++)
		if (core->losses.closed_ns[bit] <= core->losses.restarted_ns)
			filter &= ~(UINT64_C(1) << bit);
	weft__topic_loss_notify_new(core, peer, filter, end_age_ns, topic_max(age_ns, unheard_ns));
}
