/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A host that is out of touch with the store may not know a new recording. So messages that match no recording count as flushed
 * only once weftd has confirmed the list. Topics must go on working without the store, so a stream that has subscribers leaves an
 * unrecorded marker instead, from which a new recording learns of its loss. That does not suffice for a producer's stream, which
 * expects a recording, or on a host that has never served.
 */
#include "topic/loss.h"

#include <weft_internal/replay_topics.h>

#define LEASE_NS UINT64_C(100000000) /* of a status. Creating a recording waits for longer than this */
#define PROBE_NS UINT64_C(250000000) /* for which a stream with subscribers waits for the next status */

static bool is_connected(const struct topic_peer *bridge)
{
	return bridge && (!topic_is_away(bridge) || topic_is_silent(bridge));
}

static bool may_leave_marker(const struct topic_core *core, const struct topic_stream *stream)
{
	return stream->readers_opened && !stream->producer.id && !core->list.has_just_joined;
}

/* A session may notice an outage long after it began, so only a flush spares earlier messages the marker. */
static bool needs_confirmation(const struct topic_core *core, const struct topic_stream *stream)
{
	uint64_t end = may_leave_marker(core, stream) ? stream->confirmation.flushed_end : stream->confirmation.end;

	return stream->next > topic_max(end, 1) && !stream->recording.matches && !weft__is_replay_topic(stream->topic);
}

/* Whether the cluster may have had a recording at that time which the list lacks. */
static bool may_lack_recording(const struct topic_core *core, const struct topic_peer *bridge, uint64_t time_ns)
{
	if (!is_connected(bridge))
		return core->list.is_saved;
	if (core->list.is_current)
		return time_ns >= core->list.confirmed_ns + LEASE_NS;
	if (bridge->status.flags &&
	    !topic_says(bridge, TOPIC_STATUS_RECORDINGS | TOPIC_STATUS_STARTING | TOPIC_STATUS_STALE))
		return false; /* this version has no recordings */
	return core->recordings || topic_says(bridge, TOPIC_STATUS_STALE);
}

/* A session with a private or read-only /var/tmp leaves the marker to weftd. */
static bool delegate_marker(struct topic_core *core, struct topic_peer *bridge, uint64_t filter)
{
	if (!is_connected(bridge) ||
	    (!(core->list.unrecorded & filter) && weft__topic_loss_send_unrecorded(core, bridge, filter) < 0))
		return false;
	core->list.unrecorded |= filter;
	return true;
}

/* Returns whether the marker settles the flush, or may yet do so. */
static bool try_marker(struct topic_core *core, struct topic_peer *bridge, struct topic_stream *stream)
{
	struct topic_list_state *list = &core->list;
	enum topic_marking marking;

	if (topic_is_awaited(core, stream))
		return true;
	if (is_connected(bridge) && stream->confirmation.began_ns >= list->heard_ns + LEASE_NS) {
		if (!list->probed_ns)
			topic_request(core, bridge, TOPIC_DUE_PROBE);
		list->probed_ns = list->probed_ns ?: core->now_ns;
		if (core->now_ns < list->probed_ns + PROBE_NS) {
			topic_wake_at(core, stream, list->probed_ns + PROBE_NS);
			return true;
		}
	}
	marking = list->mark ? list->mark(core, stream) : TOPIC_MARKED;
	if (marking == TOPIC_MARKING_TOO_LATE ||
	    (marking == TOPIC_MARKING_FAILED && !delegate_marker(core, bridge, weft__topic_loss_filter(stream->topic))))
		return false;
	stream->confirmation.state = TOPIC_CONFIRMED;
	return true;
}

static uint64_t deadline_of(const struct topic_core *core, const struct topic_peer *bridge)
{
	return topic_after(core->list.asked_ns,
			   topic_max(TOPIC_FIRST_ANSWER_NS, bridge ? bridge->liveness.grace_ns : core->grace_ns));
}

/* A bridge that is starting and has a leader may only be waiting for other hosts. That can double the time at most. */
static uint64_t extended_deadline_of(const struct topic_core *core, const struct topic_peer *bridge)
{
	uint64_t deadline_ns = deadline_of(core, bridge);

	if (!bridge || topic_is_away(bridge) || !topic_says(bridge, TOPIC_STATUS_STARTING) ||
	    topic_says(bridge, TOPIC_STATUS_STALE))
		return deadline_ns;
	return topic_max(deadline_ns, topic_min(bridge->status.startup_deadline_ns,
						topic_after(deadline_ns, bridge->liveness.grace_ns)));
}

/* Only an expired grace time starts again, so that a weftd in a crash loop cannot block one flush for ever. */
void weft__topic_confirmation_on_peer(struct topic_core *core, const struct topic_peer *peer)
{
	if (topic_is_bridge(peer) && core->now_ns >= deadline_of(core, peer))
		core->list.asked_ns = 0;
}

/* The grace time counts for the whole session, so that each further flush in a long outage fails at once. */
void weft__topic_confirmation_poll(struct topic_core *core, struct topic_stream *stream)
{
	struct topic_stream_confirmation *part = &stream->confirmation;
	struct topic_peer *bridge;
	uint64_t deadline_ns;

	if (!needs_confirmation(core, stream)) {
		part->state = TOPIC_CONFIRMED;
		return;
	}
	bridge = topic_find_bridge(core);
	if (!may_lack_recording(core, bridge, part->began_ns)) {
		if (core->has_lost_bridge && !is_connected(bridge)) /* it cannot see the saved list */
			core->list.unrecorded |= weft__topic_loss_filter(stream->topic);
		if (!topic_is_awaited(core, stream)) /* or a weftd may yet be found */
			*part = (struct topic_stream_confirmation){TOPIC_CONFIRMED, .end = stream->next,
								   .flushed_end = stream->next};
		return;
	}
	if (!core->list.asked_ns) {
		core->list.asked_ns = core->now_ns ?: 1;
		if (bridge && core->list.is_current)
			topic_request(core, bridge, TOPIC_DUE_PROBE);
	}
	if (may_leave_marker(core, stream) && try_marker(core, bridge, stream))
		return;
	deadline_ns = extended_deadline_of(core, bridge);
	if (core->now_ns >= deadline_ns)
		part->state = TOPIC_UNCONFIRMED;
	else
		topic_wake_at(core, stream, deadline_ns);
}

void weft__topic_confirmation_begin(struct topic_core *core, struct topic_stream *stream)
{
	if (stream->confirmation.state == TOPIC_CONFIRMING)
		return;
	stream->confirmation.state = TOPIC_CONFIRMING;
	stream->confirmation.began_ns = core->now_ns;
	weft__topic_confirmation_poll(core, stream);
	if (stream->confirmation.state == TOPIC_CONFIRMING)
		topic_touch(core, stream);
}

void weft__topic_confirmation_update(struct topic_core *core, bool is_current)
{
	if (core->list.is_current && !is_current)
		WEFT_LIST_FOR_EACH(at, &core->streams)
			if (!needs_confirmation(core, TOPIC_STREAM(at)) || may_leave_marker(core, TOPIC_STREAM(at)))
				TOPIC_STREAM(at)->confirmation.end = TOPIC_STREAM(at)->next;
	core->list.is_current = is_current;
	if (core->list.asked_ns)
		weft__topic_writable(core);
	if (is_current) {
		core->list.confirmed_ns = core->now_ns;
		core->list.asked_ns = 0;
		core->list.has_just_joined = false;
	}
}

void weft__topic_confirmation_on_status(struct topic_core *core, struct topic_peer *bridge)
{
	if (core->list.unrecorded && topic_says(bridge, TOPIC_STATUS_STARTING)) /* it may be a new process */
		(void)weft__topic_loss_send_unrecorded(core, bridge, core->list.unrecorded);
	core->list.unrecorded = core->list.probed_ns = 0;
	core->list.heard_ns = core->now_ns;
}
