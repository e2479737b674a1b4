/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Gives streams their readers, when a stream or an interest comes or changes.
 */
#include "topic/linger.h"
#include "topic/required.h"
#include "topic/restart.h"

#include <weft_internal/replay_topics.h>

struct matching {
	struct topic_core *core;
	struct topic_stream *stream;
	struct topic_peer *peer;
	struct topic_subscription *subscription;
	enum topic_demand demand;
	bool has_primary, has_subscriber; /* the primary of a recording, and any other */
};

static void add_demand(struct topic_node *pattern, void *user)
{
	struct matching *matching = user;
	const struct topic_interest *interest = weft__topic_interest_find(pattern, matching->peer);
	enum topic_demand demand = interest ? interest->demand : TOPIC_DEMAND_NONE;

	if (demand && topic_max(interest->announced, interest->inherited) == TOPIC_DEMAND_PRIMARY)
		matching->has_primary = true;
	else if (demand)
		matching->has_subscriber = true;
	/* Publishers keep their messages for the next primary. Dropping subscribers may be hidden behind this demand. */
	if (demand == TOPIC_DEMAND_PRIMARY)
		demand = topic_is_away(matching->peer) || !interest->announced ? TOPIC_DEMAND_DROPPING
									       : TOPIC_DEMAND_BLOCKING;
	/* A wildcard must not block replays. It still gets them, since ">" may stand for a list that is too long to send. */
	if (weft__is_replay_hidden(matching->stream->topic, pattern->name))
		demand = topic_min(demand, TOPIC_DEMAND_DROPPING);
	matching->demand = topic_max(matching->demand, demand);
}

static enum topic_demand demand_of(struct topic_core *core, struct matching *matching)
{
	const struct topic_stream *stream = matching->stream;
	bool forwards = !stream->upstream || weft__topic_forwards(stream->upstream->group, matching->peer->group);

	if (forwards || stream->recording.matches)
		weft__topic_index_patterns(&core->index, stream->topic, add_demand, matching);
	/* An old session reaches even a local primary through the bridge, which has to see the receipts. */
	if (!matching->demand || !(forwards || matching->has_primary))
		return TOPIC_DEMAND_NONE;
	return weft__topic_may_read(core, matching->peer, stream->topic) ? matching->demand : TOPIC_DEMAND_NONE;
}

static void match_peer(struct topic_core *core, struct topic_stream *stream, struct topic_peer *peer)
{
	struct topic_reader *reader = weft__topic_reader_find(stream, peer);
	struct matching matching = {.stream = stream, .peer = peer};
	enum topic_demand demand = demand_of(core, &matching);
	bool is_new = !reader;

	if (is_new) {
		if (!demand || topic_is_orphan(stream) || !(reader = weft__topic_reader_open(stream)))
			return;
		reader->peer = peer;
		reader->generation = weft__topic_next_generation();
		reader->base = UINT64_MAX;
		reader->restarts = stream->offer.restarts;
		reader->follows_restart = weft__topic_restart_is_recent(core, stream);
		reader->heard_ns = core->now_ns;
		reader->is_offer_due = true;
		reader->may_have_finished = stream->required_finished;
		reader->awaited = topic_is_recovering(peer) && !topic_is_timed_out(peer) ? TOPIC_AWAITED_UNKNOWN : 0;
		if (topic_is_undiscovered(peer) && stream->zone == TOPIC_ZONE_NONE)
			reader->start = reader->cursor = 1;
		if (stream->linger.state == TOPIC_LINGERING)
			weft__topic_linger_on_reader(core, stream);
	}
	reader->has_primary = matching.has_primary;
	reader->is_for_primary = matching.has_primary && !matching.has_subscriber;
	if (reader->refusal == TOPIC_REFUSED_BY_PEER)
		demand = topic_min(demand, TOPIC_DEMAND_DROPPING);
	/* After a timeout the subscriber may still be there, and the history may repair the loss. */
	if (reader->is_required && demand != TOPIC_DEMAND_REQUIRED && !topic_is_timed_out(peer)) {
		topic_touch(core, stream);
		if (demand == matching.demand && weft__topic_required_defers_removal(core, reader))
			return;
		weft__topic_reader_abandon(core, reader);
	}
	weft__topic_reader_set_required(core, reader, demand == TOPIC_DEMAND_REQUIRED);
	if (!is_new && (reader->is_blocking || reader->is_overrun) == (demand >= TOPIC_DEMAND_BLOCKING) &&
	    reader->is_closing == !demand)
		return;
	if (reader->is_blocking && topic_is_bridge(peer)) {
		reader->was_blocking = true;
		reader->heard_ns = core->now_ns; /* or it is given up before its acknowledgement reports a loss */
	}
	reader->is_blocking = demand >= TOPIC_DEMAND_BLOCKING;
	reader->is_overrun = reader->is_waited_for = false;
	reader->is_closing = !demand;
	stream->hold = 0;
	topic_touch(core, stream);
}

void weft__topic_removals_poll(struct topic_core *core, struct topic_stream *stream)
{
	WEFT_LIST_FOR_EACH(at, &stream->readers) {
		struct topic_reader *reader = TOPIC_READER(at);

		if (!reader->removal_deadline_ns)
			continue;
		if (weft__topic_required_defers_removal(core, reader))
			topic_wake_at(core, stream, reader->removal_deadline_ns);
		else
			match_peer(core, stream, reader->peer);
	}
}

static void match(const struct matching *matching)
{
	if (topic_has_lingered(matching->stream) && !(matching->peer && topic_is_bridge(matching->peer)))
		return;
	if (matching->peer)
		match_peer(matching->core, matching->stream, matching->peer);
	else
		weft__topic_subscription_match(matching->core, matching->subscription, matching->stream);
}

static void match_interests(struct topic_node *pattern, void *user)
{
	struct matching *matching = user;
	/* A subscription's reader closes at the end of the stream, and a new one would deliver it all again. */
	bool has_ended = matching->stream->next == matching->stream->end;

	WEFT_LIST_FOR_EACH(at, &pattern->interests) {
		matching->peer = TOPIC_INTEREST(at)->peer;
		matching->subscription = TOPIC_INTEREST(at)->subscription;
		if (matching->peer || !has_ended)
			match(matching);
	}
}

void weft__topic_stream_match(struct topic_core *core, struct topic_stream *stream)
{
	weft__topic_index_patterns(&core->index, stream->topic, match_interests,
				   &(struct matching){.core = core, .stream = stream});
}

static void match_streams(struct topic_node *topic, void *user)
{
	struct matching *matching = user;

	WEFT_LIST_FOR_EACH(at, &topic->streams) {
		matching->stream = WEFT_CONTAINER_OF(at, struct topic_stream, in_node);
		match(matching);
	}
}

void weft__topic_interest_match(struct topic_core *core, const struct topic_interest *interest)
{
	struct matching matching = {.core = core, .peer = interest->peer, .subscription = interest->subscription};

	weft__topic_index_topics(&core->index, interest->node->name, match_streams, &matching);
}
