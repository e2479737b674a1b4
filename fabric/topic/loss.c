/* SPDX-License-Identifier: Apache-2.0 */
#include "topic/loss.h"

#include <weft_internal/replay_topics.h>

#define ATTEMPTS_MAX 10u /* in 200 s. A host of version 0.4.0 or older never acknowledges a notice */

enum loss_kind { LOSS_NOTICE, LOSS_ACK, LOSS_UNRECORDED };

static uint64_t age_of(const struct topic_core *core, const struct topic_notice *notice)
{
	return core->now_ns - notice->until_ns;
}

/* The key is fixed: all versions must agree on the result. */
uint64_t weft__topic_loss_filter(const char *pattern)
{
	if (*pattern == '*' || *pattern == '>')
		return TOPIC_LOSS_ANY;
	return UINT64_C(1) << weft_siphash((const uint64_t[2]){0}, pattern, strcspn(pattern, ".")) % 64;
}

static void merge(const struct topic_core *core, struct topic_notice *notice, uint64_t age_ns, uint64_t filter)
{
	if (notice->is_set) {
		age_ns = topic_min(age_ns, age_of(core, notice));
		filter |= notice->filter;
	}
	*notice = (struct topic_notice){true, core->now_ns - age_ns, filter};
}

static void schedule(struct topic_core *core, struct topic_peer *peer)
{
	peer->loss.is_due = true;
	if (topic_is_away(peer))
		return;
	peer->loss.attempts = 0;
	peer->loss.retry_ns = core->peers_deadline_ns = core->deadline_ns = core->now_ns;
	core->is_interest_due = true; /* so that a poll follows */
}

/* A host without subscribers is sent nothing, which keeps an idle cluster silent. */
static void notify_if_interested(struct topic_core *core, struct topic_peer *peer, uint64_t age_ns, uint64_t filter)
{
	merge(core, &peer->loss.notice, age_ns, filter);
	peer->loss.number++;
	if (peer->zone != TOPIC_ZONE_HOSTS || !weft_list_empty(&peer->interests))
		schedule(core, peer);
}

void weft__topic_loss_notify(struct topic_core *core, struct topic_peer *peer, uint64_t age_ns, uint64_t filter)
{
	notify_if_interested(core, peer, age_ns, filter);
	schedule(core, peer);
}

static void tell_subscriptions(struct topic_core *core, uint64_t age_ns, uint64_t filter)
{
	WEFT_LIST_FOR_EACH(at, &core->subscriptions) {
		struct topic_subscription *subscription = TOPIC_SUBSCRIPTION(at);

		/* Replays and recorders repair their own streams. */
		if (core->now_ns - subscription->opened_ns < age_ns || weft__is_replay_topic(subscription->pattern) ||
		    !(filter & weft__topic_loss_filter(subscription->pattern)))
			continue;
		subscription->is_notice_due = true;
		topic_enlist(&core->ready, &subscription->in_ready);
	}
}

static void forward(struct topic_core *core, const struct topic_peer *from, uint64_t age_ns, uint64_t filter)
{
	WEFT_LIST_FOR_EACH(at, &core->peers)
		if (weft__topic_forwards(from->group, TOPIC_PEER(at)->group))
			notify_if_interested(core, TOPIC_PEER(at), age_ns, filter);
	merge(core, from->zone == TOPIC_ZONE_HOSTS ? &core->losses.for_sessions : &core->losses.for_hosts, age_ns,
	      filter);
}

void weft__topic_loss_report(struct topic_core *core, const struct topic_peer *from, uint64_t age_ns, uint64_t filter)
{
	if (core->is_bridge && weft__topic_may_publish_any(core, from))
		forward(core, from, age_ns, filter);
	/* Other hosts owe a session nothing from before its host was part of the cluster. */
	else if (!core->is_bridge &&
		 (!topic_is_bridge(from) || topic_after(core->losses.joined_ns, age_ns) <= core->now_ns))
		tell_subscriptions(core, age_ns, filter);
}

static int send_loss(struct topic_core *core, struct topic_peer *peer, enum loss_kind kind, uint64_t id,
		     uint64_t number)
{
	struct weft__encoder out = topic_frame(core, TOPIC_LOSS, id, number);

	weft__encode_uint(&out, kind, 1);
	if (kind == LOSS_NOTICE) {
		weft__encode_uint(&out, age_of(core, &peer->loss.notice), 8);
		weft__encode_uint(&out, peer->loss.notice.filter, 8);
	}
	return peer->transport->send_control(peer, out.buffer, out.len_bytes);
}

int weft__topic_loss_send_unrecorded(struct topic_core *core, struct topic_peer *bridge, uint64_t filter)
{
	struct weft__encoder out = topic_frame(core, TOPIC_LOSS, core->session_id, filter);

	weft__encode_uint(&out, LOSS_UNRECORDED, 1);
	return bridge->transport->send_control(bridge, out.buffer, out.len_bytes);
}

/* Every shard gets each of these frames, and may have sent a notice of its own. */
bool weft__topic_loss_receive(struct topic_core *core, struct topic_peer *peer, uint64_t id, uint64_t number,
			      struct weft__decoder *in)
{
	uint64_t kind = weft__decode_uint(in, 1), age_ns = kind == LOSS_NOTICE ? weft__decode_uint(in, 8) : 0;
	uint64_t filter = kind == LOSS_NOTICE ? weft__decode_uint(in, 8) : 0;

	if (in->failed || kind > LOSS_UNRECORDED || age_ns > INT64_MAX)
		return false;
	if (kind == LOSS_ACK && id == core->session_id && number == peer->loss.number)
		peer->loss.notice.is_set = peer->loss.is_due = false;
	if (kind == LOSS_UNRECORDED && peer->zone != TOPIC_ZONE_HOSTS && core->list.on_unrecorded)
		core->list.on_unrecorded(core, number);
	if (kind != LOSS_NOTICE || core->data_worker)
		return true;
	if (peer->loss.received != id + number)
		weft__topic_loss_report(core, peer, age_ns, filter);
	peer->loss.received = id + number;
	if (peer->zone == TOPIC_ZONE_HOSTS)
		(void)send_loss(core, peer, LOSS_ACK, id, number); /* or the notice comes again */
	return true;
}

uint64_t weft__topic_loss_poll(struct topic_core *core, struct topic_peer *peer)
{
	bool is_sent;

	if (!peer->loss.is_due || topic_is_away(peer))
		return WEFT_NEVER;
	if (core->now_ns < peer->loss.retry_ns)
		return peer->loss.retry_ns;
	is_sent = send_loss(core, peer, LOSS_NOTICE, core->session_id, peer->loss.number) == 0;
	peer->loss.retry_ns = core->now_ns + (TOPIC_HEARTBEAT_NS << peer->loss.attempts);
	/* A session's socket loses nothing. */
	if (is_sent && (peer->zone != TOPIC_ZONE_HOSTS || ++peer->loss.attempts > ATTEMPTS_MAX))
		peer->loss.notice.is_set = peer->loss.is_due = false;
	return peer->loss.is_due ? peer->loss.retry_ns : WEFT_NEVER;
}

/*
 * Whether this host's publishers may have gone on without a host that the bridge does not know. A session that was there first holds
 * its messages for the grace time, and a later one only while the bridge is starting.
 */
static bool have_publishers_run(const struct topic_core *core)
{
	return core->now_ns >= core->losses.held_until_ns ||
	       (core->losses.has_new_session && (!core->is_starting || core->now_ns >= core->startup_deadline_ns));
}

void weft__topic_loss_on_peer(struct topic_core *core, struct topic_peer *peer)
{
	struct topic_losses *losses = &core->losses;

	peer->loss.lacks_bridge = core->has_lost_bridge && topic_is_session(peer);
	if (!core->is_bridge || core->data_worker)
		return;
	if (peer->zone != TOPIC_ZONE_HOSTS) {
		losses->held_until_ns = topic_min(losses->held_until_ns, topic_after(core->now_ns, core->grace_ns));
		losses->has_new_session |= peer->origin == TOPIC_CAME_LATER;
		if (losses->for_sessions.is_set && peer->origin == TOPIC_WAS_FIRST)
			notify_if_interested(core, peer, age_of(core, &losses->for_sessions),
					     losses->for_sessions.filter);
		return;
	}
	if (losses->for_hosts.is_set)
		notify_if_interested(core, peer, age_of(core, &losses->for_hosts), losses->for_hosts.filter);
	if (have_publishers_run(core))
		notify_if_interested(core, peer, topic_join_margin_ns(core), TOPIC_LOSS_ANY);
}

void weft__topic_loss_review(struct topic_core *core, struct topic_peer *peer)
{
	peer->loss.lacks_bridge &= !topic_says(peer, TOPIC_STATUS_LOST_BRIDGE);
	if (topic_is_bridge(peer) && peer->status.flags)
		core->losses.joined_ns = topic_min(core->losses.joined_ns, peer->status.startup_deadline_ns);
	if (peer->loss.is_due || (peer->loss.notice.is_set && !weft_list_empty(&peer->interests)))
		schedule(core, peer);
}

void weft__topic_loss_on_close(struct topic_core *core, const struct topic_reader *reader)
{
	const struct topic_stream *stream = reader->stream;

	/* The hosts that have had a stream from a session's bridge notice its loss themselves. */
	if (reader->peer->state.contact != TOPIC_GONE || (!core->is_bridge && reader->has_answered))
		return;
	if (!reader->is_closing && !reader->is_for_primary && !weft__is_replay_topic(stream->topic) &&
	    (!stream->end || topic_max(reader->acked, reader->start) < stream->end))
		weft__topic_loss_notify(core, reader->peer, 0, weft__topic_loss_filter(stream->topic));
}

static bool wants(const struct topic_peer *peer, const char *topic)
{
	WEFT_LIST_FOR_EACH(at, &peer->interests)
		if (weft__topic_matches(WEFT_CONTAINER_OF(at, struct topic_interest, in_peer)->node->name, topic))
			return true;
	return false;
}

/* A session that has never met a bridge cannot know that other hosts want its messages, but one that has lost its bridge does. */
void weft__topic_loss_on_detach(struct topic_core *core, const struct topic_stream *stream)
{
	if (!core->has_lost_bridge || !stream->upstream || !stream->upstream->loss.lacks_bridge ||
	    topic_max(stream->next, stream->end) <= 1 || weft__is_replay_topic(stream->topic))
		return;
	WEFT_LIST_FOR_EACH(at, &core->peers)
		if (topic_is_bridge(TOPIC_PEER(at)) && wants(TOPIC_PEER(at), stream->topic))
			weft__topic_loss_notify(core, TOPIC_PEER(at), 0, weft__topic_loss_filter(stream->topic));
}
