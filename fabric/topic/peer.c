/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The life of peers.
 */
#include "topic/protocol.h"

bool weft__topic_peer_add(struct topic_core *core, struct topic_peer *peer)
{
	peer->group = weft__topic_group_join(core, peer);
	if (!peer->group)
		return false;
	weft_list_init(&peer->interests);
	weft_list_push_back(&core->peers, &peer->link);
	core->host_count += peer->zone == TOPIC_ZONE_HOSTS;
	core->is_interest_due = true;
	return true;
}

bool weft__topic_status_receive(struct topic_core *core, struct topic_peer *peer, struct weft__decoder *in)
{
	uint64_t flags = weft__decode_uint(in, 1);

	if (in->failed)
		return false;
	peer->has_status = true;
	if (flags & TOPIC_STATUS_QUERY)
		peer->is_status_due = core->is_interest_due = true;
	return true;
}

/* The subscribers behind a bridge outlive it, so they are still owed what it has not acknowledged. */
static void note_owed(struct topic_stream *stream, const struct topic_reader *reader)
{
	uint64_t first = reader->acked ? reader->acked : reader->start;

	if (stream->zone != TOPIC_ZONE_NONE || !reader->peer->is_bridge || !reader->is_blocking)
		return;
	stream->owed = stream->owed ? topic_min(stream->owed, first) : first;
	stream->owed_subscribers = (uint32_t)topic_max(stream->owed_subscribers, topic_max(reader->subscribers, 1));
}

void weft__topic_peer_remove(struct topic_core *core, struct topic_peer *peer)
{
	WEFT_LIST_FOR_EACH(at, &core->streams) {
		struct topic_stream *stream = TOPIC_STREAM(at);
		struct topic_reader *reader = weft__topic_reader_find(stream, peer);

		if (reader) {
			note_owed(stream, reader);
			weft__topic_reader_close(reader);
			topic_touch(core, stream);
		}
		if (stream->upstream == peer)
			weft__topic_stream_detach(core, stream);
	}
	weft_list_remove(&peer->link);
	core->host_count -= peer->zone == TOPIC_ZONE_HOSTS;
	weft__topic_interests_clear(core, peer);
	weft__topic_group_leave(peer->group);
	peer->version = peer->sent_version = 0;
	peer->has_status = false;
}

void weft__topic_peer_resync(struct topic_core *core, struct topic_peer *peer)
{
	peer->has_lost_frames = peer->is_query_due = core->is_interest_due = true;
	WEFT_LIST_FOR_EACH(at, &core->streams) {
		struct topic_stream *stream = TOPIC_STREAM(at);
		struct topic_reader *reader = weft__topic_reader_find(stream, peer);

		if (reader)
			reader->is_offer_due = true;
		if (stream->upstream == peer)
			stream->is_seek_due = true;
		if (reader || stream->upstream == peer)
			topic_touch(core, stream);
	}
}
