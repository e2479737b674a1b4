/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The sending side of a hop: offers, data and heartbeats.
 */
#include "topic/aggregate.h"
#include "topic/barrier.h"
#include "topic/loss.h"
#include "topic/restart.h"
#include "topic/step.h"

#define FRAMES_PER_POLL 16u /* for each reader */
/* How long a stream that has ended waits for a silent reader that does not block. */
#define LOSSY_LINGER_NS UINT64_C(1000000000)
#define OFFER_BACKOFF_MAX_NS (5 * TOPIC_HEARTBEAT_NS)
#define NEW_READER(of, to) \
	(&(struct topic_reader){.stream = (of), .peer = (to), .start = 1, .cursor = 1, .base = UINT64_MAX})

static void advance_by(struct topic_reader *reader, const struct topic_step *step, size_t len_bytes)
{
	if (!reader->partial && reader->window_bytes >= TOPIC_WINDOW_BYTES) {
		reader->window = reader->cursor;
		reader->window_bytes = 0;
	}
	reader->window_bytes += len_bytes;
	if (step->is_gap && reader->owed && reader->owed < step->cursor)
		reader->stream->owed = topic_max(reader->stream->owed, reader->owed);
	if (reader->stream->fan_out.trees && reader->peer->zone == TOPIC_ZONE_HOSTS)
		weft__topic_trees_charge(reader, len_bytes);
	weft__topic_step_take(reader, step);
	reader->unacked_frames++;
	reader->unacked_bytes += len_bytes;
	reader->peer->window.unacked_bytes += len_bytes;
}

static void advance(struct topic_reader *reader, const struct topic_step *step)
{
	advance_by(reader, step, step->block ? step->block->len_bytes : step->frame_bytes + step->slice_bytes);
}

/* Whether its subscribers' policy is applied here. They want the newest messages, so old ones must not queue for the link. */
static bool is_conflated(const struct topic_reader *reader)
{
	return reader->depth && !reader->is_blocking && reader->peer->zone == TOPIC_ZONE_HOSTS;
}

/* A blocking reader is bounded by the queue. Others have a window, so that a stopped one fills neither ring nor memory. */
static bool has_window(const struct topic_reader *reader)
{
	if (reader->peer->window.unacked_bytes >= TOPIC_PEER_WINDOW_BYTES && reader->peer->zone != TOPIC_ZONE_HOSTS)
		return false;
	if (is_conflated(reader))
		return reader->partial || reader->window_bytes < TOPIC_WINDOW_BYTES ||
		       reader->received >= reader->window;
	return reader->is_blocking || reader->stream->end ||
	       (reader->unacked_frames < TOPIC_LOSSY_WINDOW_FRAMES && reader->unacked_bytes < TOPIC_QUEUE_LARGE_BYTES);
}

static bool may_send(const struct topic_reader *reader)
{
	return reader->peer && !topic_is_away(reader->peer) && reader->base != UINT64_MAX && !reader->is_closing &&
	       reader->cursor < reader->stream->next && has_window(reader) && !topic_is_at_barrier(reader) &&
	       !(topic_awaits_seek(reader) && reader->cursor >= reader->recovery_end) &&
	       !(reader->stream->fan_out.trees && weft__topic_trees_hold_back(reader));
}

/*
 * A link keeps a block until it has arrived. A host may hold only as many as are left of the common limit, so stalled hosts leave
 * some for the others. Beyond that it gets copies.
 */
static bool may_hold_more(const struct topic_core *core, const struct topic_peer *peer)
{
	return peer->zone != TOPIC_ZONE_HOSTS || peer->window.lent_blocks + core->lent_blocks < TOPIC_HOSTS_LENT_MAX;
}

static bool may_lend(const struct topic_core *core, const struct topic_peer *peer)
{
	return peer->transport->send_loan && may_hold_more(core, peer);
}

/* Sends the step's block, or replaces the step by a frame if it cannot be lent. */
static int lend(struct topic_core *core, struct topic_reader *reader, const struct topic_route *route,
		struct topic_step *step)
{
	const struct topic_block *block = step->block;
	int rc = reader->peer->transport->send_loan(route, reader->stream->id, topic_block_word(block),
						    block->storage.loan);

	if (rc != -WEFT_ENOTSUP && rc != -WEFT_ENOMEM)
		return rc;
	/* A bridge has to copy a borrowed buffer, and it can never have one of that size. */
	*step = rc == -WEFT_ENOMEM && block->is_large
			? weft__topic_step_gap(core, reader->stream, reader->cursor, step->cursor)
			: weft__topic_step_next(core, reader, false);
	return 0;
}

/* The same for a fragment. */
static int lend_slice(struct topic_core *core, struct topic_reader *reader, const struct topic_route *route,
		      struct topic_step *step)
{
	struct weft_loan *slice;
	int rc = -WEFT_ENOTSUP;

	if (weft_loan_slice(reader->partial, reader->offset, step->slice_bytes, &slice) == 0) {
		rc = reader->peer->transport->send_loan(route, reader->stream->id, topic_slice_word(reader), slice);
		weft_loan_release(slice);
	}
	if (rc != -WEFT_ENOTSUP)
		return rc;
	*step = weft__topic_step_next(core, reader, false);
	return 0;
}

/* False: the transport took nothing. */
static bool send_step(struct topic_core *core, struct topic_reader *reader)
{
	const struct topic_transport *transport = reader->peer->transport;
	const struct topic_route route = topic_route_to(reader);
	uint64_t next = reader->stream->next;
	bool skips = reader->is_congested && is_conflated(reader) && !reader->partial &&
		     next - reader->cursor > reader->depth;
	struct topic_step step = skips ? weft__topic_step_gap(core, reader->stream, reader->cursor,
							      next - reader->depth)
				       : weft__topic_step_next(core, reader, may_lend(core, reader->peer));

	if (step.lacks_memory || (reader->stream->traces && weft__topic_trace_send(reader, transport->send) < 0) ||
	    (step.block && lend(core, reader, &route, &step) < 0) ||
	    (step.slice_bytes && lend_slice(core, reader, &route, &step) < 0) ||
	    (!step.block && !step.slice_bytes && transport->send(&route, core->frame, step.frame_bytes) < 0))
		return false;
	if (step.block && reader->peer->zone == TOPIC_ZONE_HOSTS)
		topic_count_lent(core, reader, (int32_t)(1 + step.block->len_bytes / TOPIC_LENT_UNIT_BYTES));
	advance(reader, &step);
	return true;
}

static struct topic_aggregate aggregate_for(struct topic_core *core, struct topic_reader *reader)
{
	if (!reader->tree.is_supported || topic_has_priority(reader->stream) || !may_hold_more(core, reader->peer) ||
	    reader->stream->barrier.first.version)
		return (struct topic_aggregate){0};
	return weft__topic_aggregate(core, reader, topic_link_state_of(topic_route_to(reader)), reader->received);
}

/* Takes its loan. False: the transport took nothing. */
static bool send_aggregate(struct topic_core *core, struct topic_reader *reader, struct topic_aggregate aggregate)
{
	const struct topic_route route = topic_route_to(reader);
	const struct iovec data = {weft_loan_data(aggregate.loan), weft_loan_len(aggregate.loan)};
	int rc = reader->peer->transport->send_packet(&route, reader->stream->id, TOPIC_AGGREGATE_WORD, data,
						      aggregate.loan);

	weft_loan_release(aggregate.loan);
	if (rc < 0)
		return false;
	topic_count_lent(core, reader, (int32_t)(1 + data.iov_len / TOPIC_LENT_UNIT_BYTES));
	advance_by(reader, &(struct topic_step){.cursor = aggregate.end}, data.iov_len);
	return true;
}

/* False: the transport took nothing. */
static bool send_barrier(struct topic_core *core, struct topic_reader *reader, topic_send_fn *send)
{
	return !topic_needs_barrier(core, reader) || weft__topic_barrier_send(core, reader, send) == 0;
}

void weft__topic_send_now(struct topic_core *core, struct topic_stream *stream)
{
	WEFT_LIST_FOR_EACH(at, &stream->readers)
		if (may_send(TOPIC_READER(at)) &&
		    send_barrier(core, TOPIC_READER(at), TOPIC_READER(at)->peer->transport->send))
			send_step(core, TOPIC_READER(at));
}

void weft__topic_reader_seek(struct topic_reader *reader, uint64_t sequence, uint32_t offset)
{
	bool continues = reader->partial && sequence == reader->cursor && offset;

	advance(reader, &(struct topic_step){.partial = continues ? reader->partial : NULL,
					     .cursor = sequence,
					     .offset = offset});
	reader->window = reader->window_bytes = reader->epoch = 0;
}

static bool is_level(const struct topic_reader *reader, uint64_t cursor, uint32_t offset)
{
	return may_send(reader) && reader->peer->transport->broadcast && reader->cursor == cursor &&
	       reader->offset == offset;
}

/*
 * If many hosts are level at the front, serves them by broadcast and returns one of them. Those behind are served directly
 * until they have caught up. The receivers' sequence numbers keep the order between the two routes.
 */
static struct topic_reader *broadcast(struct topic_core *core, struct topic_stream *stream)
{
	struct topic_reader *front = NULL;
	uint64_t epoch = UINT64_MAX; /* the oldest, so that a barrier is broadcast if any host needs it */
	unsigned int count = 0;

	WEFT_LIST_FOR_EACH(at, &stream->readers) {
		struct topic_reader *reader = TOPIC_READER(at);

		if (!is_level(reader, reader->cursor, reader->offset))
			continue;
		if (!front || reader->cursor > front->cursor ||
		    (reader->cursor == front->cursor && reader->offset > front->offset)) {
			front = reader;
			count = 0;
		}
		epoch = topic_min(epoch, reader->epoch);
		count += is_level(reader, front->cursor, front->offset);
	}
	if (!front || !topic_prefers_broadcast(core, count))
		return NULL;
	front->epoch = epoch;
	for (unsigned int i = 0; may_send(front) && send_barrier(core, front, front->peer->transport->broadcast); i++) {
		const struct topic_route route = topic_route_to(front);
		struct topic_step step = weft__topic_step_next(core, front, false);
		uint64_t cursor = front->cursor;
		uint32_t offset = front->offset;

		if (step.lacks_memory || weft__topic_trace_send(front, front->peer->transport->broadcast) < 0 ||
		    front->peer->transport->broadcast(&route, core->frame, step.frame_bytes) < 0)
			break;
		WEFT_LIST_FOR_EACH(at, &stream->readers)
			if (is_level(TOPIC_READER(at), cursor, offset)) {
				advance(TOPIC_READER(at), &step);
				TOPIC_READER(at)->epoch = front->epoch;
			}
		if (i == FRAMES_PER_POLL) {
			topic_touch(core, stream);
			break;
		}
	}
	return front;
}

/* A bridge that may be starting would be done with an ended stream before it has found all subscribing hosts. */
static bool awaits_startup(const struct topic_core *core, const struct topic_reader *reader)
{
	const struct topic_peer *peer = reader->peer;

	return topic_is_bridge(peer) && (topic_is_undiscovered(peer) || topic_says(peer, TOPIC_STATUS_STARTING)) &&
	       topic_is_awaited(core, reader->stream);
}

static bool is_end_withheld(const struct topic_core *core, const struct topic_reader *reader)
{
	return topic_is_held(reader) || topic_awaits_recorders(reader->stream) || awaits_startup(core, reader);
}

/* An offer also serves as a heartbeat, and announces the end. */
static size_t offer(struct topic_core *core, const struct topic_reader *reader)
{
	const struct topic_stream *stream = reader->stream;
	uint64_t start = topic_max(reader->start, topic_min(reader->acked, stream->next));
	/* A restarted peer may not know the subscriber of an inherited interest yet. */
	unsigned int required = reader->is_required && !topic_is_recovering(reader->peer) ? TOPIC_OFFER_REQUIRED : 0;
	bool needs_seek = reader->base == UINT64_MAX || topic_awaits_seek(reader);
	struct weft__encoder out = topic_frame(core, TOPIC_OFFER, stream->id, start);

	weft__encode_uint(&out, needs_seek ? UINT64_MAX : reader->cursor, 8);
	weft__encode_uint(&out, is_end_withheld(core, reader) ? 0 : stream->end, 8);
	weft__encode_uint(&out, core->now_ns - stream->opened_ns, 8);
	weft__encode_text(&out, stream->topic);
	weft__encode_uint(&out, TOPIC_OFFER_BLOCKS | stream->flags | required, 1);
	weft__encode_uint(&out, stream->block_limit_ns, 8);
	weft__encode_uint(&out, stream->publish.flush_end, 8);
	weft__encode_uint(&out, core->data_worker, 1);
	weft__encode_uint(&out, topic_max(topic_head(stream), stream->offer.head), 8);
	if (!reader->peer->member && !topic_is_bridge(reader->peer))
		weft__encode_uint(&out, reader->peer->status.digest, 8);
	else if (stream->producer.id || reader->generation)
		weft__encode_uint(&out, reader->peer->boot_id, 8);
	if (stream->producer.id || reader->generation) {
		weft__encode_uint(&out, stream->producer.id, 8);
		weft__encode_uint(&out, stream->producer.offset, 8);
	}
	if (reader->generation) {
		weft__encode_uint(&out, reader->generation, 8);
		weft__encode_uint(&out, weft__topic_barrier_version(core, reader), 8);
		weft__topic_restart_encode(core, reader, &out);
	}
	return out.len_bytes;
}

static void send_offer(struct topic_core *core, struct topic_reader *reader)
{
	const struct topic_route route = topic_route_to(reader);

	if (reader->peer->transport->send(&route, core->frame, offer(core, reader)) == 0) {
		reader->is_offer_due = false;
		reader->offered_ns = core->now_ns;
		reader->lacks_end = reader->stream->end && awaits_startup(core, reader);
	} else {
		topic_note_link(reader->stream, TOPIC_LINK_STARVED);
	}
}

/* First offers back off, or those of many new streams would bury a slow peer in their repetitions. */
static bool may_repeat_offer(const struct topic_core *core, const struct topic_reader *reader)
{
	uint64_t silent_ns = reader->offered_ns - topic_min(reader->offered_ns, reader->heard_ns);

	return reader->has_answered || core->by_id.count < TOPIC_MANY_STREAMS ||
	       core->now_ns - reader->offered_ns >= topic_min(silent_ns, OFFER_BACKOFF_MAX_NS);
}

/* A stopped peer's link may be full. Leaves it the end and the newest small messages on the control path instead. */
static void leave_tail(struct topic_core *core, const struct topic_reader *reader)
{
	const struct topic_stream *stream = reader->stream;
	uint64_t first = weft__topic_tail_start(stream);
	struct topic_peer *peer = reader->peer;

	if (peer->transport->send_control(peer, core->frame, offer(core, reader)) < 0)
		weft__topic_loss_notify(core, peer, 0, weft__topic_loss_filter(stream->topic));
	if (first && reader->cursor < stream->next) {
		peer->transport->send_control(peer, core->frame,
					      weft__topic_step_gap(core, stream, 0, first).frame_bytes);
		peer->transport->send_control(peer, core->frame, weft__topic_tail_frame(core, stream, first));
	}
}

void weft__topic_leave_tail(struct topic_core *core, struct topic_stream *stream, struct topic_peer *peer)
{
	leave_tail(core, NEW_READER(stream, peer));
}

size_t weft__topic_first_offer(struct topic_core *core, struct topic_stream *stream, struct topic_peer *peer)
{
	return offer(core, NEW_READER(stream, peer));
}

/* A reader cannot answer what this process is unable to send. The grace time bounds the wait, in case the reader has stopped. */
static bool is_delayed_here(const struct topic_core *core, const struct topic_reader *reader)
{
	const struct topic_peer *peer = reader->peer;

	return peer->transport->is_delayed && !topic_is_bridge(peer) &&
	       core->now_ns - reader->stream->ended_ns < core->grace_ns && peer->transport->is_delayed(peer);
}

/* Whether the reader has all that it will get. */
static bool is_finished(struct topic_core *core, struct topic_reader *reader)
{
	const struct topic_stream *stream = reader->stream;
	uint64_t patience_ns = reader->base == UINT64_MAX ? TOPIC_FIRST_ANSWER_NS : LOSSY_LINGER_NS;
	bool is_cut_off = topic_is_orphan(stream) && stream->next != stream->end;

	if (stream->end && reader->acked > stream->end)
		return true;
	if (topic_is_away(reader->peer)) {
		bool is_given_up = topic_is_timed_out(reader->peer) && stream->end && stream->zone == TOPIC_ZONE_NONE;

		if (is_given_up && topic_is_silent(reader->peer) && !reader->is_closing) {
			leave_tail(core, reader);
			weft__topic_send_close(core, topic_route_to(reader), stream->id);
		}
		return reader->is_closing || is_given_up || weft__topic_expired_drops(core, reader);
	}
	if (reader->refusal == TOPIC_REFUSED_BY_PEER && (stream->next == stream->end || topic_is_orphan(stream)))
		return weft__topic_send_close(core, topic_route_to(reader), stream->id);
	if (topic_is_bridge(reader->peer))
		patience_ns = topic_max(patience_ns, reader->peer->liveness.grace_ns);
	if (reader->is_closing || (is_cut_off && reader->acked >= stream->next))
		return weft__topic_send_close(core, topic_route_to(reader), stream->id);
	if (reader->peer->zone == TOPIC_ZONE_HOSTS) /* a host that is up and silent is behind a busy link */
		return false;
	if (reader->is_blocking || is_end_withheld(core, reader) ||
	    !(topic_is_orphan(stream) || stream->next == stream->end))
		return false;
	if (is_delayed_here(core, reader))
		reader->heard_ns = core->now_ns;
	if (core->now_ns < topic_max(reader->heard_ns, stream->ended_ns) + patience_ns)
		return false;
	leave_tail(core, reader);
	weft__topic_send_close(core, topic_route_to(reader), stream->id);
	return true;
}

/* A restarted peer may have had no room for the offer. Its subscribers report a gap unless it gets another, even without new messages. */
static bool awaits_resumption(const struct topic_reader *reader)
{
	return reader->base == UINT64_MAX && reader->acked > reader->start;
}

static void maintain(struct topic_core *core, struct topic_reader *reader, unsigned int hosts)
{
	struct topic_stream *stream = reader->stream;

	if (reader->tree.role != TOPIC_IN_TREES && is_finished(core, reader)) { /* others may depend on a member */
		/* The bridge was given up before it confirmed that it has passed the stream on. */
		if (topic_is_bridge(reader->peer) && !reader->is_closing && reader->acked <= stream->end &&
		    reader->start < stream->next)
			weft__topic_stream_set_obstacle(stream, TOPIC_UNREACHED);
		weft__topic_reader_close(core, reader);
		return;
	}
	if (topic_is_away(reader->peer))
		return;
	if (reader->acked >= stream->next && !stream->end && !topic_is_orphan(stream) && !reader->is_closing &&
	    !reader->is_offer_due && !awaits_resumption(reader)) {
		reader->heartbeat_ns = 0;
		return;
	}
	if (core->now_ns >= reader->heartbeat_ns) {
		/* Only the overlay and broken links lose frames, but any peer may have had no room for a new stream. */
		reader->is_offer_due |= reader->heartbeat_ns && may_repeat_offer(core, reader) &&
					(reader->peer->zone == TOPIC_ZONE_HOSTS || reader->peer->liveness.resyncs ||
					 reader->base == UINT64_MAX);
		if (reader->heartbeat_ns && topic_is_bridge(reader->peer) && !core->is_bridge)
			weft__topic_peer_watch(core, reader->peer);
		reader->heartbeat_ns = core->now_ns + TOPIC_HEARTBEAT_NS * (reader->peer->zone == TOPIC_ZONE_HOSTS
										    ? 1 + hosts / TOPIC_MANY_HOSTS
										    : 1);
	}
	if (reader->is_offer_due && !reader->is_closing)
		send_offer(core, reader);
	topic_wake_at(core, stream, reader->heartbeat_ns);
}

static void send_data(struct topic_core *core, struct topic_reader *reader, struct topic_position front)
{
	struct topic_stream *stream = reader->stream;

	for (unsigned int frames = 0; may_send(reader); frames++) {
		struct topic_aggregate aggregate;

		if (is_level(reader, front.sequence, front.offset))
			return;
		if (frames == FRAMES_PER_POLL) {
			topic_touch(core, stream);
			return;
		}
		if (!send_barrier(core, reader, reader->peer->transport->send)) {
			topic_note_link(stream, TOPIC_LINK_STARVED);
			break;
		}
		aggregate = aggregate_for(core, reader);
		if (aggregate.is_delayed) {
			reader->is_congested = aggregate.lacks_room;
			return;
		}
		if (!(aggregate.loan && send_aggregate(core, reader, aggregate)) && !send_step(core, reader)) {
			topic_note_link(stream, frames ? TOPIC_LINK_FILLED : TOPIC_LINK_STARVED);
			break;
		}
	}
	reader->is_congested = reader->cursor < stream->next && reader->base != UINT64_MAX &&
			       !topic_is_away(reader->peer) && !topic_is_at_barrier(reader);
}

/* The hosts share a stream's heartbeats, whose rate thus has a bound. */
static unsigned int count_hosts(const struct topic_core *core, const struct topic_stream *stream)
{
	unsigned int count = 0;

	if (core->host_count >= TOPIC_MANY_HOSTS)
		WEFT_LIST_FOR_EACH(at, &stream->readers)
			count += TOPIC_READER(at)->peer && TOPIC_READER(at)->peer->zone == TOPIC_ZONE_HOSTS;
	return count;
}

void weft__topic_transmit(struct topic_core *core, struct topic_stream *stream)
{
	const struct topic_reader *front = core->host_count && !topic_has_priority(stream) ? broadcast(core, stream)
											   : NULL;
	const struct topic_position level = {front ? front->cursor : 0, front ? front->offset : 0};
	unsigned int hosts = count_hosts(core, stream);

	stream->link_use = TOPIC_LINK_OPEN;
	WEFT_LIST_FOR_EACH(at, &stream->readers) {
		struct topic_reader *reader = TOPIC_READER(at);

		if (!reader->peer)
			continue;
		if (reader->lacks_end && !awaits_startup(core, reader)) {
			reader->lacks_end = false;
			reader->is_offer_due = true;
			reader->heard_ns = core->now_ns; /* it has had nothing to answer */
		}
		/* The end goes first: a stopped peer's ring may have no room for it after the data. */
		if (reader->is_offer_due && !reader->is_closing && !topic_is_away(reader->peer))
			send_offer(core, reader);
		send_data(core, reader, level);
		maintain(core, reader, hosts);
	}
}
