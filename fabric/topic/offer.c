/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Receiving offers, which open streams and give them their upstream, and refusing those that there is no room for.
 */
#include "topic/barrier.h"
#include "topic/loss.h"
#include "topic/required.h"
#include "topic/restart.h"
#include "topic/uncounted.h"

#include <weft/problem.h>

bool weft__topic_offer_decode(struct weft__decoder *in, struct topic_offer *out)
{
	const void *bytes;
	size_t len;

	*out = (struct topic_offer){.sent = weft__decode_uint(in, 8)};
	out->end = weft__decode_uint(in, 8);
	out->age_ns = weft__decode_uint(in, 8);
	len = weft__decode_uint(in, 1);
	bytes = weft__decode_bytes(in, len);
	if (in->failed || out->end > TOPIC_SEQUENCE_MAX || !weft__topic_is_valid(memcpy(out->topic, bytes, len), false))
		return false;
	/* Those that are missing are 0. */
	out->flags = (uint8_t)weft__decode_uint(in, 1);
	out->block_limit_ns = weft__decode_uint(in, 8);
	out->flush_end = weft__decode_uint(in, 8);
	out->data_worker = topic_decode_worker(in);
	out->head = topic_min(weft__decode_uint(in, 8), TOPIC_SEQUENCE_MAX);
	out->receiver = weft__decode_uint(in, 8);
	out->producer.id = weft__decode_uint(in, 8);
	out->producer.offset = weft__decode_uint(in, 8);
	out->generation = weft__decode_uint(in, 8);
	out->barrier_version = weft__decode_uint(in, 8);
	for (unsigned int hop = 0; hop < TOPIC_RESTART_HOPS; hop++) {
		out->restarts[hop].sequence = topic_min(weft__decode_uint(in, 8), TOPIC_SEQUENCE_MAX);
		out->restarts[hop].age_ns = topic_min(weft__decode_uint(in, 8), INT64_MAX);
	}
	out->counted_version = (uint32_t)weft__decode_uint(in, 4);
	return out->producer.offset < TOPIC_SEQUENCE_MAX;
}

/* Streams that end make room, so the publisher first waits for the grace time. It keeps offering after a refusal too. */
static void refuse(struct topic_core *core, struct topic_peer *peer, uint64_t id, const struct topic_offer *offer)
{
	struct weft__encoder out;

	if (core->full_since_ns == WEFT_NEVER || core->now_ns - core->full_ns > TOPIC_GRACE_NS) {
		core->full_since_ns = core->now_ns;
		if (core->now_ns >= core->quiet_until_ns) {
			weft_log(WEFT_LOG_ERROR, "topic", "cannot receive from a publisher: %s", weft_last_error());
			weft_problem_raise(WEFT_PROBLEM_WARNING, "topics", "publishers", WEFT_PROBLEM_RECENT_NS,
					   "exceed the limit of %u, or memory is short", core->limits.streams);
			core->quiet_until_ns = topic_after(core->now_ns, TOPIC_GRACE_NS);
		}
	}
	core->full_ns = core->now_ns;
	if (core->now_ns - core->full_since_ns < core->grace_ns)
		return;
	out = topic_frame(core, TOPIC_REFUSED, id, 0);
	(void)peer->transport->send(&(struct topic_route){.peer = peer, .data_worker = offer->data_worker}, out.buffer,
				    out.len_bytes);
}

/* The reader is given up like one that is gone: it holds nobody up, and the history may still repair its loss. */
void weft__topic_refusal_receive(struct topic_core *core, struct topic_peer *peer, uint64_t id)
{
	struct topic_stream *stream = weft__topic_stream_find(core, id);
	struct topic_reader *reader = stream ? weft__topic_reader_find(stream, peer) : NULL;

	if (!reader || reader->refusal == TOPIC_REFUSED_BY_PEER || reader->base != UINT64_MAX)
		return;
	reader->refusal = TOPIC_REFUSED_BY_PEER;
	reader->owed = reader->owed ?: weft__topic_reader_first_owed(reader);
	reader->owed_end = reader->awaited = 0;
	weft__topic_stream_match(core, stream);
	reader->was_blocking = false;
	topic_touch(core, stream);
}

/* Makes peer the stream's upstream: for the first time, or after the route was lost or has changed. */
static void attach(struct topic_core *core, struct topic_stream *stream, struct topic_peer *peer, uint64_t start)
{
	stream->queue.slack_bytes = TOPIC_BLOCK_BYTES; /* its oldest block may be acknowledged in part */
	if (weft_list_empty(&stream->readers) && stream->next != stream->end) /* nobody needs what came between */
		stream->next = stream->floor = topic_max(start, stream->next);
	weft__topic_stream_seek(stream, stream->next);
	stream->live = topic_max(stream->live, start);
	weft__topic_stream_set_state(core, stream, TOPIC_STREAM_RECEIVING, peer);
	weft__topic_loss_on_attach(core, stream);
	core->linger.has_received |= topic_is_bridge(peer);
	topic_restart_acks(stream);
	weft__topic_recording_match(core, stream);
	if (core->is_bridge || stream->next != stream->end)
		weft__topic_stream_match(core, stream);
}

/* One offer proves nothing: it may have overtaken broadcast data, or crossed a seek. Two without progress between them do. */
static void note_lag(struct topic_stream *stream)
{
	if (topic_is_at(stream, stream->offer.lagged))
		topic_request_ack(stream, TOPIC_ACK_SEEK);
	stream->offer.lagged = topic_position_of(stream);
}

static void set_up(struct topic_core *core, struct topic_stream *stream, uint64_t start,
		   const struct topic_offer *offer, const struct topic_tombstone *tombstone)
{
	stream->next = stream->floor = tombstone ? tombstone->next : start;
	stream->opened_ns = core->now_ns - offer->age_ns; /* may wrap: only ages are compared */
	stream->flags = offer->flags & TOPIC_OFFER_PRIORITY;
	stream->block_limit_ns = offer->block_limit_ns;
	stream->producer = offer->producer;
	if (tombstone) {
		stream->owed = tombstone->owed;
		stream->end = tombstone->has_ended ? tombstone->next : 0;
		stream->required_finished = tombstone->has_ended ? tombstone->required_count : 0;
		stream->offer.resume_ns = tombstone->has_ended ? WEFT_NEVER : tombstone->lost_ns;
		stream->offer.resume_at = !stream->end && tombstone->lost_ns ? tombstone->next : 0;
	} else if ((stream->offer.resume_ns = weft__topic_tombstone_horizon(core, offer))) {
		stream->offer.resume_at = offer->end ?: topic_max(start, offer->head);
		stream->offer.resumption = TOPIC_RESUME_IN_DOUBT;
	}
}

/*
 * A channel outlives the process at its end. The sender is about to close the reader of an earlier session, which would look like a
 * loss. An offer for an earlier bridge does not report its restart, so new subscriptions would skip messages.
 */
static bool is_for_predecessor(const struct topic_core *core, const struct topic_peer *peer,
			       const struct topic_offer *offer)
{
	if (core->is_bridge)
		return offer->receiver && peer->zone == TOPIC_ZONE_HOSTS && offer->receiver != core->boot_id;
	return offer->receiver && offer->receiver != core->session_id;
}

bool weft__topic_offer_receive(struct topic_core *core, struct topic_peer *peer, uint64_t id, uint64_t start,
			       struct weft__decoder *in)
{
	struct topic_stream *stream = weft__topic_stream_find(core, id);
	const struct topic_tombstone *tombstone = stream ? NULL : weft__topic_tombstone_find(core, id);
	uint64_t known = stream ? topic_head(stream) : tombstone ? tombstone->next : 0;
	struct topic_offer offer;
	bool is_flush;

	if (!weft__topic_offer_decode(in, &offer) || !start || (offer.end && offer.end < topic_max(start, known)) ||
	    (stream && stream->zone == TOPIC_ZONE_NONE))
		return false;
	if (is_for_predecessor(core, peer, &offer))
		return true;
	if (stream && topic_is_fed_by(stream, peer) && offer.generation && offer.generation < stream->offer.generation)
		return true;
	if ((!stream || !topic_is_fed_by(stream, peer)) &&
	    !weft__topic_check_publisher(core, peer, id, stream ? stream->topic : offer.topic))
		return true;
	if (!stream) {
		/* One that was here before is let in, since refusing it would report a loss where there is none. */
		if (weft__topic_stream_open(core, id, offer.topic, tombstone != NULL, &stream) < 0) {
			refuse(core, peer, id, &offer);
			return true;
		}
		if (!tombstone)
			core->full_since_ns = WEFT_NEVER;
		set_up(core, stream, start, &offer, tombstone);
		if (offer.flags & TOPIC_OFFER_REQUIRED)
			weft__topic_required_on_open(core, stream, peer);
	}
	is_flush = offer.flush_end > stream->publish.flush_end; /* and not a heartbeat, which wants an answer at once */
	stream->flags = (uint8_t)((stream->flags & ~TOPIC_OFFER_LAZY) |
				  (offer.flags & (TOPIC_OFFER_LAZY | TOPIC_OFFER_CLOSED)));
	weft__topic_scale(core, stream, offer.flags & (TOPIC_OFFER_SCALED | TOPIC_OFFER_BURSTY | TOPIC_OFFER_ADAPTIVE));
	stream->offer.data_worker = offer.data_worker;
	/* An offer can overtake the session's status, but old sessions also send no head. */
	stream->offer.is_from_old_session = core->is_bridge && topic_is_old_session(peer) && !offer.head;
	if (!topic_is_fed_by(stream, peer))
		stream->offer.generation = 0;
	if (!topic_is_fed_by(stream, peer) ||
	    (stream->offer.generation && offer.generation > stream->offer.generation)) {
		stream->offer.restarts = weft__topic_restarts_of_offer(core, &offer, known);
		attach(core, stream, peer, start);
	} else if (offer.sent == UINT64_MAX || (offer.sent > stream->next && !is_flush && !topic_is_stalled(stream) &&
						!stream->receive.wanted_bytes)) {
		note_lag(stream);
	}
	stream->offer.generation = topic_max(stream->offer.generation, offer.generation);
	if (offer.counted_version && offer.counted_version == stream->uncounted.version)
		weft__topic_uncounted_confirm(stream);
	/* After attach, whose readers are owed everything from start on. Later ones are owed nothing that is on its way. */
	stream->offer.head = topic_max(stream->offer.head, offer.head);
	weft__topic_barrier_on_offer(stream, offer.barrier_version);
	weft__topic_stream_flush(core, stream, offer.flush_end);
	if (offer.end && !stream->end)
		weft__topic_stream_end(core, stream, offer.end);
	if (!is_flush || stream->ack.last.acked >= offer.flush_end)
		topic_request_ack(stream, TOPIC_ACK_NOW);
	topic_touch(core, stream);
	return true;
}
