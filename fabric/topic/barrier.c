/* SPDX-License-Identifier: Apache-2.0 */
#include "topic/barrier.h"

#include "topic/loss.h"

#define HOPS 3u
#define EMPTY_VERSION 1u           /* has no patterns, so there is nothing to wait for */
#define UNKNOWN_VERSION UINT64_MAX /* until the next offer */

static void advance(const struct topic_core *core, struct topic_epoch *epoch)
{
	*epoch = (struct topic_epoch){epoch->count + 1, core->now_ns};
}

/* Replays wait for their subscribers by themselves. */
void weft__topic_barrier_on_subscribe(struct topic_core *core, const char *pattern)
{
	if (!weft__is_replay_topic(pattern))
		advance(core, &core->barriers.subscribed);
}

/* The wait is short where earlier hops count it against a short limit on blocking, or where interest has a lower priority. */
static uint64_t timeout_of(const struct topic_stream *stream)
{
	bool has_short_limit = stream->block_limit_ns && stream->block_limit_ns <= HOPS * TOPIC_BARRIER_NS;

	return has_short_limit || topic_has_priority(stream) ? TOPIC_BARRIER_SHORT_NS : TOPIC_BARRIER_NS;
}

/* After a long wait, an earlier hop would reach the limit first, and overrun the healthy subscribers too. */
bool weft__topic_barrier_pauses_limit(const struct topic_reader *reader)
{
	return topic_is_at_barrier(reader) && reader->acked >= reader->cursor &&
	       timeout_of(reader->stream) == TOPIC_BARRIER_SHORT_NS;
}

/* A subscription and the request behind it can both wait for as long as an outage goes unreported. */
static bool is_recent(const struct topic_core *core, const struct topic_reader *reader, const struct topic_epoch *epoch)
{
	return core->now_ns < topic_after(epoch->began_ns + TOPIC_DETECTION_NS, reader->peer->liveness.grace_ns);
}

uint64_t weft__topic_barrier_version(const struct topic_core *core, const struct topic_reader *reader)
{
	const struct topic_epoch *epoch = topic_epoch_of(core, reader->stream);
	const struct topic_group *group = reader->peer->group;

	if (!epoch->count || !is_recent(core, reader, epoch) || weft__is_replay_topic(reader->stream->topic))
		return 0;
	return core->data_worker ? group->announced_version : group->version;
}

int weft__topic_barrier_send(struct topic_core *core, struct topic_reader *reader, topic_send_fn *send)
{
	uint64_t version = weft__topic_barrier_version(core, reader);
	const struct topic_route route = topic_route_to(reader);
	struct weft__encoder out = topic_frame(core, TOPIC_BARRIER, reader->stream->id, version);
	int rc = version ? send(&route, out.buffer, out.len_bytes) : 0;

	if (rc == 0)
		reader->epoch = topic_epoch_of(core, reader->stream)->count;
	return rc;
}

static void add(struct topic_core *core, struct topic_stream *stream, uint64_t version)
{
	struct topic_barrier *barrier = stream->barrier.first.version ? &stream->barrier.rest : &stream->barrier.first;

	if (!barrier->version)
		*barrier = (struct topic_barrier){.sequence = stream->next,
						  .deadline_ns = core->now_ns + timeout_of(stream) / 2};
	barrier->version = topic_max(barrier->version, version);
	/* The stream may have been rewound. */
	stream->barrier.first.sequence = topic_min(stream->barrier.first.sequence, stream->next);
	barrier->sequence = topic_min(barrier->sequence, stream->next);
	weft__topic_barrier_poll(core, stream);
	if (stream->barrier.first.version) /* readers take whole blocks */
		stream->queue.room_bytes = 0;
	topic_touch(core, stream);
}

void weft__topic_barrier_receive(struct topic_core *core, const struct topic_peer *peer, uint64_t id, uint64_t version)
{
	struct topic_stream *stream = weft__topic_stream_find(core, id);

	if (stream && topic_is_fed_by(stream, peer) && version > EMPTY_VERSION)
		add(core, stream, version);
}

/* An upstream that sends no generation sends no barriers either. */
void weft__topic_barrier_on_resync(struct topic_core *core, struct topic_stream *stream)
{
	if (stream->state == TOPIC_STREAM_RECEIVING && stream->offer.generation &&
	    !weft__is_replay_topic(stream->topic))
		add(core, stream, UNKNOWN_VERSION);
}

void weft__topic_barrier_on_offer(struct topic_stream *stream, uint64_t version)
{
	if (stream->barrier.first.version == UNKNOWN_VERSION)
		stream->barrier.first.version = topic_max(version, EMPTY_VERSION);
	if (stream->barrier.rest.version == UNKNOWN_VERSION)
		stream->barrier.rest.version = topic_max(version, EMPTY_VERSION);
}

/* The wait has two halves, because a pause of this process may use one up while the interest is still unread. */
static void begin_second_half(const struct topic_core *core, const struct topic_stream *stream,
			      struct topic_barrier *barrier)
{
	if (!barrier->version || barrier->is_in_second_half || core->now_ns < barrier->deadline_ns)
		return;
	barrier->is_in_second_half = true;
	barrier->deadline_ns = core->now_ns + timeout_of(stream) / 2;
}

static bool must_wait(const struct topic_core *core, const struct topic_stream *stream)
{
	const struct topic_barrier *barrier = &stream->barrier.first;
	const struct topic_peer *peer = stream->upstream;

	if (stream->state != TOPIC_STREAM_RECEIVING || topic_is_away(peer) || core->now_ns >= barrier->deadline_ns ||
	    barrier->version == EMPTY_VERSION)
		return false;
	return peer->interest.version < barrier->version ||
	       (core->is_bridge && peer->barrier.propagated_version < barrier->version);
}

void weft__topic_barrier_poll(struct topic_core *core, struct topic_stream *stream)
{
	begin_second_half(core, stream, &stream->barrier.first);
	begin_second_half(core, stream, &stream->barrier.rest);
	while (stream->barrier.first.version && !must_wait(core, stream)) {
		if (stream->barrier.first.version != EMPTY_VERSION)
			advance(core, &stream->barrier.lifted);
		stream->barrier.first = stream->barrier.rest;
		stream->barrier.rest.version = 0;
	}
	if (!stream->barrier.first.version)
		return;
	topic_enlist(&core->barriers.streams, &stream->barrier.link);
	topic_wake_at(core, stream, stream->barrier.first.deadline_ns);
	if (stream->barrier.rest.version && !stream->barrier.rest.is_in_second_half)
		topic_wake_at(core, stream, stream->barrier.rest.deadline_ns);
}

static void wake_streams(struct topic_core *core)
{
	struct weft_list *link;

	while ((link = weft_list_pop_front(&core->barriers.streams)))
		topic_touch(core, WEFT_CONTAINER_OF(link, struct topic_stream, barrier.link));
}

void weft__topic_barrier_on_interest(struct topic_core *core, struct topic_peer *peer)
{
	if (!peer->interest.version) /* it may have restarted */
		peer->barrier.propagated_version = 0;
	if (!core->is_bridge)
		wake_streams(core);
	else if (!core->data_worker)
		core->is_interest_stale = true;
}

void weft__topic_barrier_on_announce(struct topic_core *core)
{
	WEFT_LIST_FOR_EACH(at, &core->peers)
		TOPIC_PEER(at)->barrier.propagated_version = TOPIC_PEER(at)->interest.version;
	wake_streams(core);
	if (core->barriers.on_announce)
		core->barriers.on_announce(core);
}
