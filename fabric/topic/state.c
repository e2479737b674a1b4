/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The state machines of streams and peers. Each state changes in one function.
 */
#include "topic/protocol.h"

#define TO(state) (1u << TOPIC_STREAM_##state)
#define CONTACT(contact) (1u << TOPIC_##contact)

void weft__topic_stream_set_state(struct topic_core *core, struct topic_stream *stream, enum topic_stream_state state,
				  struct topic_peer *upstream)
{
	static const uint16_t transitions[] = {
		[TOPIC_STREAM_NEW] = TO(PUBLISHING) | TO(RECEIVING),
		[TOPIC_STREAM_PUBLISHING] = TO(CLOSING) | TO(FAILED),
		[TOPIC_STREAM_CLOSING] = 0,
		[TOPIC_STREAM_FAILED] = 0,
		[TOPIC_STREAM_RECEIVING] = TO(RECEIVING) | TO(UNCONFIRMED) | TO(WITHDRAWN) | TO(ORPHANED),
		[TOPIC_STREAM_UNCONFIRMED] = TO(RECEIVING) | TO(UNCONFIRMED) | TO(ORPHANED),
		[TOPIC_STREAM_WITHDRAWN] = TO(RECEIVING) | TO(UNCONFIRMED) | TO(WITHDRAWN) | TO(ORPHANED),
		[TOPIC_STREAM_ORPHANED] = TO(RECEIVING) | TO(IDLE),
		[TOPIC_STREAM_IDLE] = TO(RECEIVING) | TO(ORPHANED),
	};

	WEFT_ASSERT(transitions[stream->state] & 1u << state);
	WEFT_ASSERT(!upstream == !((TO(RECEIVING) | TO(UNCONFIRMED) | TO(WITHDRAWN)) & 1u << state));
	WEFT_ASSERT(state != TOPIC_STREAM_IDLE || !stream->queue.count);
	WEFT_ASSERT(stream->end || (state != TOPIC_STREAM_CLOSING && state != TOPIC_STREAM_FAILED));
	core->idle_count -= stream->state == TOPIC_STREAM_IDLE;
	core->idle_count += state == TOPIC_STREAM_IDLE;
	stream->state = state;
	stream->upstream = upstream;
	if (upstream || state == TOPIC_STREAM_PUBLISHING)
		stream->zone = upstream ? upstream->zone : TOPIC_ZONE_NONE;
}

/* A denial outranks the rest, and ends when the rules change. */
void weft__topic_stream_set_obstacle(struct topic_stream *stream, enum topic_obstacle obstacle)
{
	WEFT_ASSERT(obstacle != TOPIC_NO_OBSTACLE || topic_is_denied(stream));
	if (obstacle != TOPIC_UNREACHED || !topic_is_denied(stream))
		stream->obstacle = obstacle;
}

void weft__topic_peer_set_state(struct topic_peer *peer, enum topic_contact contact, enum topic_recovery recovery)
{
	static const uint8_t transitions[] = {
		[TOPIC_CONNECTED] = CONTACT(CONNECTED) | CONTACT(SILENT) | CONTACT(AWAY),
		[TOPIC_SILENT] = CONTACT(CONNECTED) | CONTACT(AWAY) | CONTACT(SILENT_GONE),
		[TOPIC_AWAY] = CONTACT(CONNECTED) | CONTACT(GONE),
		[TOPIC_SILENT_GONE] = CONTACT(CONNECTED) | CONTACT(AWAY),
		[TOPIC_GONE] = CONTACT(CONNECTED),
	};

	WEFT_ASSERT(contact == peer->state.contact || transitions[peer->state.contact] & 1u << contact);
	WEFT_ASSERT(recovery != TOPIC_OVERDUE || (contact == TOPIC_CONNECTED && topic_is_recovering(peer)));
	/* Only a peer that returns can have restarted. */
	WEFT_ASSERT(recovery == TOPIC_RECOVERED || topic_is_recovering(peer) ||
		    (topic_is_away(peer) && contact == TOPIC_CONNECTED));
	peer->state = (struct topic_peer_state){contact, recovery};
}
