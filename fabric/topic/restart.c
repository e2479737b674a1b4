/* SPDX-License-Identifier: Apache-2.0 */
#include "topic/restart.h"

void weft__topic_restart_begin(struct topic_reader *reader)
{
	bool is_host = reader->peer->zone == TOPIC_ZONE_HOSTS;
	struct topic_restart *restart =
		&reader->restarts.of[is_host ? TOPIC_SUBSCRIBER_BRIDGE : TOPIC_PUBLISHER_BRIDGE];

	restart->sequence = topic_max(restart->sequence, reader->start);
	restart->time_ns = reader->peer->liveness.lost_ns ?: 1;
}

void weft__topic_restart_encode(const struct topic_core *core, const struct topic_reader *reader,
				struct weft__encoder *out)
{
	const struct topic_restart *restarts = reader->restarts.of;
	unsigned int count = TOPIC_RESTART_HOPS;

	while (count && !restarts[count - 1].time_ns && !reader->counted_version)
		count--;
	for (const struct topic_restart *restart = restarts; restart < restarts + count; restart++) {
		weft__encode_uint(out, restart->time_ns ? restart->sequence : 0, 8);
		weft__encode_uint(out, restart->time_ns ? core->now_ns - restart->time_ns : 0, 8);
	}
	if (reader->counted_version)
		weft__encode_uint(out, reader->counted_version, 4);
}

struct topic_restarts weft__topic_restarts_of_offer(const struct topic_core *core, const struct topic_offer *offer,
						    uint64_t known)
{
	struct topic_restarts restarts = {0};

	for (unsigned int hop = 0; hop < TOPIC_RESTART_HOPS; hop++)
		if (offer->restarts[hop].sequence)
			restarts.of[hop] = (struct topic_restart){topic_max(offer->restarts[hop].sequence, known),
								  (core->now_ns - offer->restarts[hop].age_ns) ?: 1};
	return restarts;
}

uint64_t weft__topic_restart_owed(const struct topic_core *core, const struct topic_stream *stream,
				  const struct topic_subscription *subscription)
{
	uint64_t owed = UINT64_MAX;

	for (unsigned int hop = 0; hop < TOPIC_RESTART_HOPS; hop++) {
		const struct topic_restart *restart = &stream->offer.restarts.of[hop];

		if (restart->time_ns && core->now_ns - subscription->opened_ns >= core->now_ns - restart->time_ns)
			owed = topic_min(owed, restart->sequence);
	}
	return owed;
}

bool weft__topic_restart_is_recent(const struct topic_core *core, const struct topic_stream *stream)
{
	for (unsigned int hop = 0; hop < TOPIC_RESTART_HOPS; hop++) {
		uint64_t time_ns = stream->offer.restarts.of[hop].time_ns;

		if (time_ns && core->now_ns - time_ns < topic_after(core->grace_ns, TOPIC_SLOW_RECOVERY_NS))
			return true;
	}
	return false;
}

/*
 * A peer that has never answered may have a subscriber that is older than the publisher, and would have asked for everything. A
 * restarted bridge may find a peer late, which is then owed messages from before its reader's start.
 */
uint64_t weft__topic_reader_first_owed(const struct topic_reader *reader)
{
	uint64_t restarted_at = topic_restarted_at(reader->stream);

	if (!reader->has_answered)
		return 1;
	if (reader->follows_restart && restarted_at && (reader->acked || reader->start >= topic_head(reader->stream)))
		return topic_max(reader->acked, topic_min(reader->start, restarted_at));
	return topic_max(reader->acked, reader->start);
}
