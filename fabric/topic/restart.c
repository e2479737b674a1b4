/* SPDX-License-Identifier: Apache-2.0 */
#include "topic/restart.h"

#include "topic/loss.h"

void weft__topic_restart_begin(const struct topic_core *core, struct topic_reader *reader)
{
	struct topic_restart *restart = &reader->restart;
	uint64_t lost_ns = reader->peer->liveness.lost_ns;

	/* A recent earlier restart stands, because its subscriptions may still have had no offer. */
	if (restart->time_ns && restart->sequence < reader->start &&
	    lost_ns - restart->time_ns <= topic_after(TOPIC_DETECTION_NS, core->grace_ns))
		return;
	restart->sequence = topic_max(restart->sequence, reader->start);
	restart->time_ns = lost_ns ?: 1;
}

void weft__topic_restart_encode(const struct topic_core *core, const struct topic_reader *reader,
				struct weft__encoder *out)
{
	if (!reader->restart.time_ns)
		return;
	weft__encode_uint(out, reader->restart.sequence, 8);
	weft__encode_uint(out, core->now_ns - reader->restart.time_ns, 8);
}

struct topic_restart weft__topic_restart_of_offer(const struct topic_core *core, const struct topic_offer *offer,
						  uint64_t known)
{
	if (!offer->restart_sequence)
		return (struct topic_restart){0};
	return (struct topic_restart){topic_max(offer->restart_sequence, known),
				      (core->now_ns - offer->restart_age_ns) ?: 1};
}

uint64_t weft__topic_restart_owed(const struct topic_core *core, const struct topic_stream *stream,
				  const struct topic_subscription *subscription)
{
	const struct topic_restart *restart = &stream->offer.restart;

	return restart->time_ns && core->now_ns - subscription->opened_ns >= core->now_ns - restart->time_ns
		       ? restart->sequence
		       : UINT64_MAX;
}
