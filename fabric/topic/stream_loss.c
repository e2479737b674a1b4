/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Decides whether the end of a stream's reader or upstream needs a loss notice.
 */
#include "topic/loss.h"

void weft__topic_loss_on_close(struct topic_core *core, const struct topic_reader *reader)
{
	const struct topic_stream *stream = reader->stream;

	if (reader->peer->state.contact != TOPIC_GONE)
		return;
	/* A late offer is for the subscriptions that are older than the publisher, whose close can no longer fail. */
	if (topic_has_lingered(stream))
		weft__topic_loss_notify(core, reader->peer, core->now_ns - stream->opened_ns,
					weft__topic_loss_filter(stream->topic));
	/* The hosts that have had a stream from a session's bridge notice its loss themselves. */
	if (!core->is_bridge && reader->has_answered)
		return;
	if (!reader->is_closing && !reader->is_for_primary && !weft__is_replay_topic(stream->topic) &&
	    (!stream->end || topic_max(reader->acked, reader->start) < stream->end))
		weft__topic_loss_notify(core, reader->peer, 0, weft__topic_loss_filter(stream->topic));
}

bool weft__topic_loss_is_reported_by_peer(struct topic_core *core, const struct topic_stream *stream)
{
	if (core->losses.leaves_markers)
		return false;
	WEFT_LIST_FOR_EACH(at, &core->peers)
		if (topic_says(TOPIC_PEER(at), TOPIC_STATUS_LOST_BRIDGE) &&
		    weft__topic_peer_wants(core, TOPIC_PEER(at), stream->topic))
			return true;
	return false;
}

/*
 * A publisher that has never met a bridge leaves a marker (unsent.c), unless it dies or its status says that it cannot. Then a
 * subscriber that has lost its bridge reports the messages, since it knows what other hosts want.
 */
void weft__topic_loss_on_detach(struct topic_core *core, const struct topic_stream *stream)
{
	if (!core->has_lost_bridge || !stream->upstream || !stream->upstream->loss.lacks_bridge ||
	    (stream->end && topic_says(stream->upstream, TOPIC_STATUS_MARKERS)) ||
	    topic_max(stream->next, stream->end) <= 1 || weft__is_replay_topic(stream->topic))
		return;
	WEFT_LIST_FOR_EACH(at, &core->peers)
		if (topic_is_bridge(TOPIC_PEER(at)) && weft__topic_peer_wants(core, TOPIC_PEER(at), stream->topic))
			weft__topic_loss_notify(core, TOPIC_PEER(at), 0, weft__topic_loss_filter(stream->topic));
}
