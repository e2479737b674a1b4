/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Acknowledgements: what the receiving side of a hop tells its upstream and when, and what that does with them.
 */
#include "topic/id_set.h"
#include "topic/required.h"
#include "topic/restart.h"
#include "topic/uncounted.h"

#include <weft/hash.h>

#define ACK_MESSAGES (TOPIC_QUEUE_MESSAGES / 8)
#define ACK_FRAMES (TOPIC_LOSSY_WINDOW_FRAMES / 2)
#define ACK_BYTES (TOPIC_QUEUE_SMALL_BYTES / 4)
#define END_DELAY_NS UINT64_C(500000000)

/* Such a host could not report the stream as lost if this bridge were killed. */
static bool has_unreached_host(const struct topic_stream *stream, bool counts_gone)
{
	WEFT_LIST_FOR_EACH(at, &stream->readers) {
		const struct topic_reader *reader = TOPIC_READER(at);

		if (reader->peer && reader->peer->zone == TOPIC_ZONE_HOSTS && !reader->has_answered &&
		    !reader->is_for_primary && !reader->is_closing && reader->start < stream->next &&
		    !topic_is_expired(reader->peer) && (counts_gone || !topic_is_gone(reader->peer)))
			return true;
	}
	return false;
}

/* A session's time to answer starts again while this process is unable to send to it. */
static uint64_t end_delay_start(const struct topic_stream *stream)
{
	uint64_t start_ns = stream->ended_ns;

	WEFT_LIST_FOR_EACH(at, &stream->readers) {
		const struct topic_reader *reader = TOPIC_READER(at);

		if (reader->peer && topic_is_session(reader->peer) && !reader->has_answered)
			start_ns = topic_max(start_ns, reader->heard_ns);
	}
	return start_ns;
}

/*
 * A bridge may be killed with the only copy, so it briefly keeps the publisher waiting for subscribers that drop too. A session
 * waits as long for the confirmation of an uncounted subscriber, which its tombstone would leave out.
 */
static bool may_acknowledge_end(struct topic_core *core, struct topic_stream *stream)
{
	uint64_t deadline_ns;

	if (stream->next != stream->end || stream->fan_out.relay) /* its children may still need it */
		return false;
	if (stream->barrier.first.version) /* detaching would lift it */
		return false;
	if (core->is_bridge ? weft__topic_stream_acked(stream, false) > stream->end
			    : !weft__topic_uncounted(stream).count)
		return true;
	deadline_ns = end_delay_start(stream) +
		      (has_unreached_host(stream, false) ? TOPIC_FIRST_ANSWER_NS : END_DELAY_NS);
	if (core->now_ns >= deadline_ns)
		return true;
	topic_wake_at(core, stream, deadline_ns);
	return false;
}

/* How many of the newest messages its readers keep when they are behind; 0: they may want all. */
static unsigned int depth_of(const struct topic_stream *stream)
{
	unsigned int deepest = 0;

	WEFT_LIST_FOR_EACH(at, &stream->readers) {
		const struct topic_reader *reader = TOPIC_READER(at);

		if (reader->is_blocking || !reader->depth)
			return 0;
		deepest = (unsigned int)topic_max(deepest, reader->depth);
	}
	return deepest < TOPIC_QUEUE_MESSAGES ? deepest : 0;
}

static bool has_news(const struct topic_stream *stream, const struct topic_ack *ack)
{
	const struct topic_ack *last = &stream->ack.last;

	return stream->ack.frames || ack->refusal != last->refusal || ack->acked != last->acked ||
	       ack->owed != last->owed || ack->subscribers != last->subscribers || ack->depth != last->depth ||
	       ack->blocker_hash != last->blocker_hash || ack->receipts_hash != last->receipts_hash ||
	       ack->uses_trees != last->uses_trees || ack->sessions_sum != last->sessions_sum;
}

/* A lone message's acknowledgement is urgent because it can then share a packet with the transport's own. */
static bool is_urgent(const struct topic_stream *stream, const struct topic_ack *ack)
{
	const struct topic_ack *last = &stream->ack.last;

	if (stream->ack.urgency != TOPIC_ACK_ON_NEWS || ack->subscribers != last->subscribers ||
	    ack->sessions_sum != last->sessions_sum ||
	    (stream->receive.pace >= TOPIC_LONE && ack->acked == stream->next) ||
	    (last->acked < stream->publish.flush_end && ack->acked >= stream->publish.flush_end))
		return true;
	if (stream->fan_out.relay && !ack->receipts_hash) /* its progress goes up the first tree */
		return false;
	return stream->end || ack->acked - last->acked >= ACK_MESSAGES || stream->ack.frames >= ACK_FRAMES ||
	       (stream->ack.bytes >= ACK_BYTES && ack->acked != last->acked) ||
	       (ack->depth && stream->ack.fresh_bytes >= TOPIC_WINDOW_BYTES / 2);
}

/* A bridge waits longer than its subscribers, so that one acknowledgement covers both the arrival and their progress. */
static uint64_t delay_for(const struct topic_core *core, const struct topic_stream *stream, const struct topic_ack *ack)
{
	const struct topic_ack *last = &stream->ack.last;

	if (!(stream->flags & TOPIC_OFFER_LAZY) || stream->block_limit_ns || last->acked < stream->publish.flush_end ||
	    ack->owed != last->owed || ack->depth != last->depth)
		return TOPIC_ACK_DELAY_NS;
	if (!core->is_bridge)
		return TOPIC_LAZY_DELAY_NS;
	return ack->acked != last->acked && weft__topic_stream_acked(stream, true) != UINT64_MAX
		       ? TOPIC_ACK_DELAY_NS
		       : 2 * TOPIC_LAZY_DELAY_NS;
}

static void encode_required(const struct topic_stream *stream, bool ends_frame, struct weft__encoder *out)
{
	const struct topic_uncounted uncounted = weft__topic_uncounted(stream);
	uint32_t count = weft__topic_required_count(stream), min = weft__topic_required_min(stream);
	uint32_t ended = weft__topic_required_ended(stream);

	weft__encode_uint(out, stream->required_end, 8);
	weft__encode_uint(out, count, 4);
	if (ends_frame && !uncounted.version && !ended && min == count)
		return;
	weft__encode_uint(out, uncounted.version, 4);
	weft__encode_uint(out, uncounted.count, 4);
	weft__encode_uint(out, uncounted.start, 8);
	weft__encode_uint(out, ended, 4);
	weft__encode_uint(out, min, 4);
}

static int send_ack(struct topic_core *core, const struct topic_stream *stream, const struct topic_ack *ack,
		    const struct topic_blocker *blocker)
{
	const struct topic_route route = {stream->upstream, stream->offer.data_worker, 0, topic_has_priority(stream)};
	struct weft__encoder out = topic_frame(core, TOPIC_ACK, stream->id, ack->acked);
	unsigned int flags = TOPIC_ACK_BLOCKS | ack->refusal;
	unsigned int more_flags = (weft__topic_is_adaptable(stream) ? TOPIC_ACK_ADAPTS : 0) |
				  (stream->was_required ? TOPIC_ACK_REQUIRED_END : 0);
	bool has_list = core->is_bridge || ack->sessions_sum;

	flags |= route.peer->transport->send_packet ? TOPIC_ACK_RELAYS : 0;
	flags |= ack->uses_trees ? TOPIC_ACK_IN_TREES : 0;
	flags |= weft__topic_is_scalable(stream) ? TOPIC_ACK_SCALABLE : 0;
	flags |= weft__topic_absorbs_bursts(core, stream) ? TOPIC_ACK_ABSORBS : 0;
	flags |= core->is_incomplete && route.peer->zone == TOPIC_ZONE_HOSTS ? TOPIC_ACK_INCOMPLETE : 0;
	flags |= stream->end && ack->acked > stream->end && has_unreached_host(stream, true) ? TOPIC_ACK_UNREACHED : 0;
	weft__encode_uint(&out, stream->ack.urgency == TOPIC_ACK_SEEK ? stream->next : 0, 8);
	weft__encode_uint(&out, stream->receive.assembled, 4);
	weft__encode_uint(&out, ack->subscribers, 4);
	weft__encode_uint(&out, ack->owed, 8);
	weft__encode_uint(&out, stream->next, 8);
	weft__encode_uint(&out, ack->depth, 2);
	weft__encode_uint(&out, blocker->pid, 4);
	weft__encode_text(&out, blocker->host);
	weft__encode_uint(&out, flags, 1);
	weft__encode_uint(&out, core->data_worker, 1);
	if (ack->receipts_hash || more_flags || has_list)
		weft__topic_receipts_encode(stream, &out);
	if (more_flags || has_list)
		weft__encode_uint(&out, more_flags, 1);
	if (stream->was_required)
		encode_required(stream, !has_list, &out);
	if (has_list)
		weft__topic_sessions_encode(core, stream, &out);
	return route.peer->transport->send(&route, out.buffer, out.len_bytes);
}

/* A bridge that has no room to keep an ended stream for an absent host cannot tell that host what it missed. */
static uint64_t owed_of(const struct topic_core *core, struct topic_stream *stream)
{
	if (core->idle_count >= core->limits.idle_streams && stream->end && !stream->owed)
		WEFT_LIST_FOR_EACH(at, &stream->readers)
			if (topic_is_gone(TOPIC_READER(at)->peer) && !topic_is_expired(TOPIC_READER(at)->peer) &&
			    TOPIC_READER(at)->start < stream->end && TOPIC_READER(at)->acked < stream->end)
				stream->owed = TOPIC_READER(at)->start;
	return weft__topic_stream_owed(stream);
}

void weft__topic_acknowledge(struct topic_core *core, struct topic_stream *stream)
{
	const struct topic_blocker blocker = weft__topic_blocker(stream);
	uint64_t recorded = topic_awaits_recorders(stream) ? stream->recording.end : UINT64_MAX;
	const struct topic_ack ack = {
		.acked = topic_min(topic_min(weft__topic_stream_acked(stream, true), recorded),
				   stream->next + may_acknowledge_end(core, stream)),
		.owed = owed_of(core, stream),
		.refusal = weft__topic_stream_is_refused(stream) ? TOPIC_ACK_REFUSED : 0,
		.subscribers = weft__topic_stream_subscribers(stream),
		.sessions_sum = weft__topic_sessions_sum(core, stream),
		.depth = depth_of(stream),
		.blocker_hash = blocker.pid + (*blocker.host ? weft_hash_string(blocker.host) : 0),
		.receipts_hash = weft__topic_receipts_hash(stream),
		.uses_trees = topic_uses_trees(stream),
	};
	uint64_t deadline_ns;

	if (stream->ack.urgency == TOPIC_ACK_SEEK) /* the origin dissolves the trees when it gets this */
		weft__topic_relay_leave(core, stream);
	if (!stream->ack.news_ns) {
		if (stream->ack.urgency == TOPIC_ACK_ON_NEWS && !has_news(stream, &ack))
			return;
		stream->ack.news_ns = core->now_ns ?: 1;
	}
	deadline_ns = stream->ack.news_ns + delay_for(core, stream, &ack);
	if (core->now_ns < deadline_ns && !is_urgent(stream, &ack)) {
		topic_wake_at(core, stream, deadline_ns);
		return;
	}
	if (send_ack(core, stream, &ack, &blocker) < 0) {
		topic_note_link(stream, TOPIC_LINK_STARVED);
		topic_wake_at(core, stream, core->now_ns + TOPIC_HEARTBEAT_NS);
		return;
	}
	if (stream->uncounted.version && !stream->offer.generation) { /* version 0.4.0 and older confirm nothing */
		weft__topic_uncounted_confirm(stream);
		topic_touch(core, stream);
	}
	stream->ack.bytes = stream->queue.small_bytes + stream->queue.large_bytes;
	stream->ack.last = ack;
	stream->ack.frames = 0;
	stream->ack.fresh_bytes = 0;
	stream->ack.news_ns = 0;
	if (stream->ack.urgency == TOPIC_ACK_SEEK)
		stream->ack.sought = topic_position_of(stream);
	stream->ack.urgency = TOPIC_ACK_ON_NEWS;
	if (stream->end && ack.acked > stream->end)
		weft__topic_stream_detach(core, stream);
}

/* Whether a recovering peer has found the subscribers that its predecessor had. */
static bool has_found_all(const struct topic_reader *reader)
{
	if (reader->awaited == TOPIC_AWAITED_UNKNOWN)
		return reader->subscribers && !topic_lacks_counted(reader) && !topic_can_complete(reader->peer);
	return reader->subscribers >= reader->awaited && !reader->sessions.has_missing;
}

/*
 * A lower count is not final while a restarted peer has yet to reach the last one, or while the peer acknowledges 0 because a reader
 * has not answered.
 */
static void count_subscribers(struct topic_core *core, struct topic_reader *reader, uint32_t subscribers,
			      struct weft__decoder *sessions, bool is_final)
{
	bool was_lacking = topic_lacks_counted(reader);

	is_final &= !(reader->awaited && was_lacking);
	reader->subscribers = subscribers;
	if (is_final || subscribers > reader->counted)
		reader->counted = subscribers;
	weft__topic_id_set_receive(&reader->sessions, sessions, is_final);
	if (was_lacking && !topic_lacks_counted(reader) && reader->needs_count && topic_is_recovering(reader->peer))
		topic_request(core, reader->peer, TOPIC_DUE_QUERY); /* the next status can end the recovery */
}

/* What was in flight when it was given up may still arrive. The loss is repaired only once it has all that it missed since. */
static void settle_owed(struct topic_reader *reader)
{
	uint64_t head = topic_head(reader->stream);

	if (!reader->is_blocking || !reader->owed_end)
		reader->owed_end = reader->is_blocking ? head : 0;
	if (reader->acked >= (reader->owed_end ?: head))
		reader->owed = reader->owed_end = 0;
	else
		reader->owed = topic_max(reader->owed, reader->acked);
}

static void accept_ack(struct topic_reader *reader, uint64_t acked)
{
	struct topic_stream *stream = reader->stream;

	if (acked > reader->acked)
		reader->heartbeat_ns = 0;
	reader->acked = acked;
	topic_restart_on_ack(reader);
	reader->was_blocking &= acked < stream->next;
	if (reader->owed && !reader->awaited)
		settle_owed(reader);
	stream->hold = topic_min(stream->hold, acked);
}

/* It may arrive after a later, direct acknowledgement. */
void weft__topic_ack_combined(struct topic_reader *reader, uint64_t acked)
{
	if (acked <= reader->acked)
		return;
	reader->base = topic_max(reader->base, acked);
	accept_ack(reader, acked);
}

/* Counts a round trip's blocks at a time, so that it needs no list of those in flight. */
static void count_arrived_blocks(struct topic_core *core, struct topic_reader *reader)
{
	uint32_t arrived = reader->received >= reader->cursor ? reader->lent_blocks : reader->marked_blocks;

	if (reader->received < reader->mark)
		return;
	topic_count_lent(core, reader, -(int32_t)arrived);
	reader->marked_blocks = reader->lent_blocks;
	reader->mark = reader->cursor;
}

/* The fields of an acknowledgement. Older versions send fewer, and the others are 0. */
struct received_ack {
	struct topic_ack ack;
	struct topic_blocker blocker;
	struct topic_position seek;
	uint64_t received;
	uint8_t flags, data_worker;
};

static bool decode_ack(struct weft__decoder *in, struct received_ack *out)
{
	out->seek.sequence = weft__decode_uint(in, 8);
	out->seek.offset = (uint32_t)weft__decode_uint(in, 4);
	out->ack.subscribers = (uint32_t)weft__decode_uint(in, 4);
	if (in->left_bytes) {
		out->ack.owed = weft__decode_uint(in, 8);
		out->received = weft__decode_uint(in, 8);
		out->ack.depth = (uint32_t)weft__decode_uint(in, 2);
	}
	if (in->left_bytes) {
		out->blocker.pid = (uint32_t)weft__decode_uint(in, 4);
		weft__decode_text(in, out->blocker.host, sizeof out->blocker.host);
	}
	if (in->left_bytes) {
		out->flags = (uint8_t)weft__decode_uint(in, 1);
		out->data_worker = topic_decode_worker(in);
	}
	return !in->failed && out->seek.sequence <= TOPIC_SEQUENCE_MAX;
}

static void note_capabilities(struct topic_reader *reader, unsigned int flags)
{
	reader->accepts_blocks = flags & TOPIC_ACK_BLOCKS;
	reader->is_scalable = flags & TOPIC_ACK_SCALABLE;
	reader->absorbs_bursts = flags & TOPIC_ACK_ABSORBS;
}

static void note_obstacles(struct topic_core *core, struct topic_reader *reader, unsigned int flags)
{
	struct topic_stream *stream = reader->stream;
	bool has_found_room = reader->refusal == TOPIC_REFUSED_BY_PEER;

	if (topic_is_denied(stream) && topic_is_bridge(reader->peer)) /* its rules have changed */
		weft__topic_stream_set_obstacle(stream, TOPIC_NO_OBSTACLE);
	if (flags & TOPIC_ACK_UNREACHED)
		weft__topic_stream_set_obstacle(stream, TOPIC_UNREACHED);
	reader->refusal = flags & TOPIC_ACK_REFUSED ? TOPIC_REFUSED_BEYOND : TOPIC_NOT_REFUSED;
	if (has_found_room)
		weft__topic_stream_match(core, stream);
}

/* is_partial: the peer may not have found all subscribers. False: it has found fewer required ones than before. */
static bool receive_extensions(const struct topic_core *core, struct topic_reader *reader, struct weft__decoder *in,
			       bool is_partial)
{
	struct topic_required_ack required = {.is_partial = is_partial};
	uint64_t flags;

	weft__topic_receipts_receive(reader, in);
	flags = in->left_bytes ? weft__decode_uint(in, 1) : 0;
	reader->is_adaptable = flags & TOPIC_ACK_ADAPTS;
	reader->tells_required_end = flags & TOPIC_ACK_REQUIRED_END;
	if (reader->tells_required_end) {
		required.end = topic_min(weft__decode_uint(in, 8), TOPIC_SEQUENCE_MAX);
		required.count = (uint32_t)weft__decode_uint(in, 4);
		if (in->left_bytes) {
			required.uncounted.version = (uint32_t)weft__decode_uint(in, 4);
			required.uncounted.count = (uint32_t)weft__decode_uint(in, 4);
			required.uncounted.start = weft__decode_uint(in, 8);
			required.ended = (uint32_t)weft__decode_uint(in, 4);
			required.min = (uint32_t)weft__decode_uint(in, 4);
		}
	} else if (reader->required_count != TOPIC_REQUIRED_UNKNOWN) {
		weft__topic_required_on_plain_ack(core, reader, is_partial);
		return !reader->required_count || !topic_can_complete(reader->peer);
	}
	weft__topic_required_on_ack(core, reader, &required);
	return !reader->recount_from;
}

bool weft__topic_ack_receive(struct topic_core *core, struct topic_peer *peer, uint64_t id, uint64_t acked,
			     struct weft__decoder *in)
{
	struct topic_stream *stream = weft__topic_stream_find(core, id);
	struct topic_reader *reader = stream ? weft__topic_reader_find(stream, peer) : NULL;
	struct received_ack fields = {0};
	bool is_outdated, has_required;
	uint64_t seek;

	if (!decode_ack(in, &fields))
		return false;
	seek = fields.seek.sequence;
	/* Offers that were queued behind the last data make a peer that has finished ask for the stream again. */
	if (!reader || (seek && stream->end && reader->acked > stream->end)) {
		weft__topic_queue_close(core, (struct topic_route){.peer = peer, .data_worker = fields.data_worker},
					id);
		return true;
	}
	if (!seek && reader->base == UINT64_MAX) /* meant for an earlier reader */
		return true;
	weft__topic_trees_note_ack(core, reader, fields.flags, seek);
	/* It has assumed a barrier, and needs the version. One that has finished would answer each offer with a seek. */
	reader->is_offer_due |= seek && reader->base != UINT64_MAX && acked <= seek;
	if (seek && seek < reader->base) {
		weft__topic_stream_rewind(stream, seek);
		reader->base = seek;
	}
	if (seek)
		weft__topic_reader_seek(reader, seek, fields.seek.offset);
	/* It was not told of a flush while it was not known to delay acknowledgements. */
	reader->is_offer_due |= !reader->accepts_blocks && fields.flags & TOPIC_ACK_BLOCKS &&
				acked < stream->publish.flush_end;
	reader->is_offer_due |= seek && stream->end && topic_is_bridge(peer); /* it may have dropped the end */
	note_capabilities(reader, fields.flags);
	/* A status can overtake it. Then it does not count the subscribers that were found in between. */
	is_outdated = fields.flags & TOPIC_ACK_INCOMPLETE && topic_says(peer, TOPIC_STATUS_COMPLETE);
	has_required = receive_extensions(core, reader, in,
					  is_outdated || topic_is_recovering(peer) || reader->awaited);
	reader->has_answered = true;
	reader->data_worker = fields.data_worker;
	if (peer->member && fields.data_worker)
		reader->slice_bytes = fields.flags & TOPIC_ACK_RELAYS ? TOPIC_SLICE_BYTES : TOPIC_FRAGMENT_BYTES;
	note_obstacles(core, reader, fields.flags);
	reader->base = topic_max(reader->base, acked);
	count_subscribers(core, reader, fields.ack.subscribers, in, acked && !is_outdated);
	reader->owed_downstream = fields.ack.owed;
	reader->received = fields.received;
	count_arrived_blocks(core, reader);
	reader->depth = fields.ack.depth;
	reader->blocker = fields.blocker;
	reader->unacked_frames = 0;
	if (peer->window.unacked_bytes >= TOPIC_PEER_WINDOW_BYTES)
		weft__topic_writable(core);
	topic_clear_unacked(reader);
	reader->heard_ns = core->now_ns;
	if (reader->awaited && has_required && has_found_all(reader))
		weft__topic_reader_release(core, reader);
	if (!topic_is_held(reader) && !is_outdated) {
		accept_ack(reader, acked);
		reader->passed = topic_max(reader->passed, acked); /* acked is 0 while a later reader is new */
	}
	if (topic_awaits_seek(reader) && fields.received >= reader->recovery_end) {
		reader->is_offer_due = true; /* it takes two offers to cause a seek */
		if (seek)
			weft__topic_reader_release(core, reader);
	}
	topic_touch(core, stream);
	return true;
}
