/* SPDX-License-Identifier: Apache-2.0 */
#include "topic/loss.h"

#include "topic/notice.h"
#include "topic/sync.h"

#define ATTEMPTS_MAX 10u /* in 200 s. A host of version 0.4.0 or older never acknowledges a notice */

enum loss_kind { LOSS_NOTICE, LOSS_ACK, LOSS_UNRECORDED };

#define PROBE_NUMBER 0u /* a notice with this number is acknowledged, but not reported */

static uint64_t filter_of(const struct topic_stream *stream)
{
	return weft__is_replay_topic(stream->topic) ? 0 : weft__topic_loss_filter(stream->topic);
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

void weft__topic_loss_queue(struct topic_core *core, struct topic_peer *peer, struct topic_notice notice)
{
	topic_notice_merge(core, &peer->loss.notice, notice);
	peer->loss.number++;
	if (peer->zone != TOPIC_ZONE_HOSTS || !weft_list_empty(&peer->interests))
		schedule(core, peer);
}

void weft__topic_loss_notify(struct topic_core *core, struct topic_peer *peer, uint64_t age_ns, uint64_t filter)
{
	weft__topic_loss_queue(core, peer, topic_notice_of(core, age_ns, filter));
	schedule(core, peer);
}

void weft__topic_loss_widen(struct topic_core *core, struct topic_peer *peer)
{
	const struct topic_notice *notice = &peer->loss.notice;

	if (notice->is_set && notice->span_ns != WEFT_NEVER)
		weft__topic_loss_queue(core, peer,
				       topic_notice_of(core, topic_notice_age(core, notice), notice->filter));
}

static void tell_subscriptions(struct topic_core *core, struct topic_notice notice, bool is_for_synced_only)
{
	WEFT_LIST_FOR_EACH(at, &core->subscriptions) {
		struct topic_subscription *subscription = TOPIC_SUBSCRIPTION(at);
		uint64_t age_ns = core->now_ns - subscription->opened_ns;
		bool is_synced = topic_is_synced(subscription);

		/* Replays and recorders repair their own streams. */
		if (age_ns + (is_synced ? notice.margin_ns : 0) < topic_notice_age(core, &notice) ||
		    (is_for_synced_only && !is_synced) || age_ns > topic_notice_max_age(core, &notice) ||
		    weft__is_replay_topic(subscription->pattern) ||
		    !(notice.filter & weft__topic_loss_filter(subscription->pattern)))
			continue;
		subscription->is_notice_due = true;
		topic_enlist(&core->ready, &subscription->in_ready);
	}
}

static void record_activity(struct topic_core *core, uint64_t published, uint64_t closed)
{
	core->losses.published |= published;
	for (; closed; closed &= closed - 1)
		core->losses.closed_ns[__builtin_ctzll(closed)] = core->losses.last_closed_ns = core->now_ns;
	if (core->losses.on_activity)
		core->losses.on_activity(core);
}

static void forward(struct topic_core *core, const struct topic_peer *from, struct topic_notice notice)
{
	WEFT_LIST_FOR_EACH(at, &core->peers)
		if (weft__topic_forwards(from->group, TOPIC_PEER(at)->group))
			weft__topic_loss_queue(core, TOPIC_PEER(at), notice);
	topic_notice_merge(core, from->zone == TOPIC_ZONE_HOSTS ? &core->losses.for_sessions : &core->losses.for_hosts,
			   notice);
	if (from->zone != TOPIC_ZONE_HOSTS) /* a session's own topics are known, and the filter never shrinks */
		record_activity(core, notice.filter == TOPIC_LOSS_ANY ? 0 : notice.filter, 0);
}

static void report(struct topic_core *core, const struct topic_peer *from, struct topic_notice notice)
{
	if (core->is_bridge && weft__topic_may_publish_any(core, from))
		forward(core, from, notice);
	/* Other hosts owe a session nothing from before its host was part of the cluster. */
	else if (!core->is_bridge)
		tell_subscriptions(core, notice,
				   topic_is_bridge(from) &&
					   topic_after(core->losses.joined_ns, topic_notice_age(core, &notice)) >
						   core->now_ns);
}

void weft__topic_loss_report(struct topic_core *core, const struct topic_peer *from, uint64_t age_ns, uint64_t filter)
{
	report(core, from, topic_notice_of(core, age_ns, filter));
}

void weft__topic_loss_notify_hosts(struct topic_core *core, uint64_t age_ns, uint64_t span_ns, uint64_t filter)
{
	const struct topic_notice notice = {true, core->now_ns - age_ns, filter, span_ns, 0};

	WEFT_LIST_FOR_EACH(at, &core->peers)
		if (TOPIC_PEER(at)->zone == TOPIC_ZONE_HOSTS)
			weft__topic_loss_queue(core, TOPIC_PEER(at), notice);
	topic_notice_merge(core, &core->losses.for_hosts, notice);
	record_activity(core, filter == TOPIC_LOSS_ANY ? 0 : filter, 0); /* that filter never shrinks */
}

static int send_loss(struct topic_core *core, struct topic_peer *peer, enum loss_kind kind, uint64_t id,
		     uint64_t number)
{
	struct weft__encoder out = topic_frame(core, TOPIC_LOSS, id, number);

	weft__encode_uint(&out, kind, 1);
	if (kind == LOSS_NOTICE) {
		weft__encode_uint(&out, topic_notice_age(core, &peer->loss.notice), 8);
		weft__encode_uint(&out, peer->loss.notice.filter, 8);
		weft__encode_uint(&out, peer->loss.notice.span_ns, 8);
		weft__encode_uint(&out, peer->loss.notice.margin_ns, 8);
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
	struct topic_notice notice = topic_notice_of(core, age_ns, kind == LOSS_NOTICE ? weft__decode_uint(in, 8) : 0);

	if (in->left_bytes)
		notice.span_ns = weft__decode_uint(in, 8);
	if (in->left_bytes)
		notice.margin_ns = weft__decode_uint(in, 8);
	if (in->failed || kind > LOSS_UNRECORDED || age_ns > INT64_MAX || notice.margin_ns > age_ns)
		return false;
	if (kind == LOSS_ACK && id == core->session_id && number == peer->loss.number)
		peer->loss.notice.is_set = peer->loss.is_due = false;
	if (kind == LOSS_ACK && id == core->session_id && number == PROBE_NUMBER && peer->loss.is_due) {
		peer->loss.is_probed = true;
		schedule(core, peer);
	}
	if (kind == LOSS_UNRECORDED && peer->zone != TOPIC_ZONE_HOSTS && core->list.on_unrecorded)
		core->list.on_unrecorded(core, number);
	if (kind != LOSS_NOTICE || core->data_worker)
		return true;
	if (number != PROBE_NUMBER && peer->loss.received != id + number) {
		report(core, peer, notice);
		peer->loss.received = id + number;
	}
	if (peer->zone == TOPIC_ZONE_HOSTS)
		(void)send_loss(core, peer, LOSS_ACK, id, number); /* or the notice comes again */
	return true;
}

/*
 * A notice does not age in transit, so a wait for a new link would shift its span past the oldest subscriptions. Such a notice is sent
 * only after the host has acknowledged a probe, or as the last attempt.
 */
static uint64_t poll_notice(struct topic_core *core, struct topic_peer *peer)
{
	bool needs_probe = peer->zone == TOPIC_ZONE_HOSTS && peer->loss.notice.span_ns != WEFT_NEVER &&
			   !peer->loss.is_probed && peer->loss.attempts < ATTEMPTS_MAX;
	bool is_sent;

	peer->loss.is_probed = false;
	if (!peer->loss.is_due || topic_is_away(peer))
		return WEFT_NEVER;
	if (core->now_ns < peer->loss.retry_ns)
		return peer->loss.retry_ns;
	is_sent = send_loss(core, peer, LOSS_NOTICE, core->session_id,
			    needs_probe ? PROBE_NUMBER : peer->loss.number) == 0;
	peer->loss.retry_ns = core->now_ns + (TOPIC_HEARTBEAT_NS << peer->loss.attempts);
	/* A session's socket loses nothing. */
	if (is_sent && (peer->zone != TOPIC_ZONE_HOSTS || ++peer->loss.attempts > ATTEMPTS_MAX))
		peer->loss.notice.is_set = peer->loss.is_due = false;
	return peer->loss.is_due ? peer->loss.retry_ns : WEFT_NEVER;
}

/* ---- activity reports ---- */

static bool send_activity(struct topic_core *core, struct topic_peer *peer, uint64_t published, uint64_t closed,
			  uint64_t unmatched)
{
	struct weft__encoder out = topic_frame(core, TOPIC_ACTIVITY, unmatched, 0);

	weft__encode_uint(&out, published, 8);
	weft__encode_uint(&out, closed, 8);
	return peer->transport->send_control(peer, out.buffer, out.len_bytes) == 0;
}

static void report_activity(struct topic_core *core, struct topic_peer *bridge)
{
	/* A new unmatched topic does not wait for the acknowledgement, because the session may exit first. */
	bool is_new = bridge->loss.unmatched & ~bridge->loss.reported_unmatched;
	uint64_t closed = bridge->loss.is_report_unacked && !is_new ? 0 : bridge->loss.closed;
	uint64_t unmatched = bridge->loss.unmatched & closed;

	if (topic_is_away(bridge) || (!closed && bridge->loss.published == core->losses.published) ||
	    !send_activity(core, bridge, core->losses.published, closed, unmatched))
		return;
	bridge->loss.published = core->losses.published;
	bridge->loss.closed &= ~closed;
	bridge->loss.unmatched &= ~unmatched;
	bridge->loss.reported_unmatched = unmatched |
					  (bridge->loss.is_report_unacked ? bridge->loss.reported_unmatched : 0);
	bridge->loss.is_report_unacked |= closed != 0;
}

static void note_activity(struct topic_core *core, uint64_t closed)
{
	WEFT_LIST_FOR_EACH(at, &core->peers)
		if (topic_is_bridge(TOPIC_PEER(at))) {
			TOPIC_PEER(at)->loss.closed |= closed;
			if (topic_is_silent(
				    TOPIC_PEER(at))) /* the bridge may be done with the stream before the report */
				TOPIC_PEER(at)->loss.unmatched |= closed;
			report_activity(core, TOPIC_PEER(at));
		}
}

void weft__topic_loss_on_publish(struct topic_core *core, const struct topic_stream *stream)
{
	core->losses.published |= filter_of(stream);
	note_activity(core, 0);
}

/* From the loss of its bridge until the next one is ready, a session does not learn of new subscriptions on other hosts. */
static void notify_unknown_subscriptions(struct topic_core *core, struct topic_peer *bridge,
					 const struct topic_stream *stream)
{
	bool is_starting = !bridge->status.flags || (topic_says(bridge, TOPIC_STATUS_STARTING) &&
						     core->now_ns < bridge->status.startup_deadline_ns);
	struct topic_notice notice = topic_notice_of(core, 0, filter_of(stream));

	bridge->loss.unmatched |= notice.filter;
	if (!bridge->loss.suspended_ns || !(topic_is_away(bridge) || is_starting))
		return;
	if (topic_loss_predates_outage(stream, bridge))
		return; /* those subscriptions are younger than its last message */
	notice.span_ns = core->now_ns - bridge->loss.outage_ns;
	topic_notice_merge(core, &bridge->loss.notice, notice);
	bridge->loss.number++;
	if (topic_is_away(bridge) || !bridge->loss.is_report_unacked) /* the bridge sends each notice to all hosts */
		schedule(core, bridge);
}

void weft__topic_loss_on_finish(struct topic_core *core, const struct topic_stream *stream)
{
	if (stream->next <= 1 || !filter_of(stream))
		return;
	WEFT_LIST_FOR_EACH(at, &core->peers)
		if (topic_is_bridge(TOPIC_PEER(at)) && !weft__topic_peer_wants(core, TOPIC_PEER(at), stream->topic))
			notify_unknown_subscriptions(core, TOPIC_PEER(at), stream);
	note_activity(core, filter_of(stream));
}

void weft__topic_loss_on_unanswered(struct topic_core *core, struct topic_peer *bridge,
				    const struct topic_stream *stream)
{
	uint64_t filter = stream->next > 1 ? filter_of(stream) & ~bridge->loss.reported_unmatched : 0;

	if (filter && send_activity(core, bridge, filter, filter, filter))
		bridge->loss.reported_unmatched |= filter;
}

/* The bridge acknowledges with an empty report. It delays that, which limits the rate of reports. */
bool weft__topic_activity_receive(struct topic_core *core, struct topic_peer *peer, uint64_t unmatched,
				  struct weft__decoder *in)
{
	uint64_t published = weft__decode_uint(in, 8), closed = weft__decode_uint(in, 8);

	if (in->failed)
		return false;
	if (!core->is_bridge && topic_is_bridge(peer)) {
		peer->loss.is_report_unacked = false;
		weft__topic_loss_review(core, peer);
	}
	if (!core->is_bridge || !topic_is_session(peer))
		return true;
	if (weft__topic_may_publish_any(core, peer)) {
		peer->loss.published |= published;
		record_activity(core, published, closed);
		weft__topic_stall_on_unmatched(core, unmatched);
	}
	if (closed) {
		peer->loss.report_ack_ns = core->now_ns + TOPIC_HEARTBEAT_NS;
		core->peers_deadline_ns = topic_min(core->peers_deadline_ns, peer->loss.report_ack_ns);
		core->deadline_ns = topic_min(core->deadline_ns, peer->loss.report_ack_ns);
		core->is_interest_due = true; /* so that a poll follows */
	}
	return true;
}

void weft__topic_loss_on_will(struct topic_core *core, const struct topic_peer *peer, const char *topic)
{
	uint64_t filter = weft__topic_loss_filter(topic);

	if (!core->is_bridge || !weft__topic_may_publish_any(core, peer))
		return;
	record_activity(core, filter, filter);
	weft__topic_stall_on_unmatched(core, filter);
}

void weft__topic_loss_on_remove(struct topic_core *core, const struct topic_peer *peer)
{
	if (topic_is_session(peer) && peer->loss.published)
		record_activity(core, 0, peer->loss.published);
	if (peer->stall.has_ended)
		weft__topic_stall_on_unmatched(core, peer->loss.published);
}

uint64_t weft__topic_loss_poll(struct topic_core *core, struct topic_peer *peer)
{
	if (peer->loss.report_ack_ns && core->now_ns >= peer->loss.report_ack_ns)
		peer->loss.report_ack_ns = send_activity(core, peer, 0, 0, 0) ? 0 : core->now_ns + TOPIC_HEARTBEAT_NS;
	return topic_min(poll_notice(core, peer), peer->loss.report_ack_ns ?: WEFT_NEVER);
}

/* ---- hosts that are out of reach ---- */

void weft__topic_loss_on_suspend(const struct topic_core *core, struct topic_peer *peer)
{
	bool was_ready = !topic_is_away(peer) && peer->status.flags && !topic_says(peer, TOPIC_STATUS_STARTING);

	if (was_ready || !peer->loss.outage_ns)
		peer->loss.outage_ns = core->now_ns;
	peer->loss.suspended_ns = core->now_ns;
	peer->loss.attempts = 0;
	if (peer->zone != TOPIC_ZONE_HOSTS || peer->loss.interest_state != TOPIC_INTEREST_CURRENT)
		return;
	/* The subscriptions that it has announced need no notice. */
	peer->loss.current_ns = topic_max(peer->loss.current_ns,
					  core->now_ns - topic_min(core->now_ns, topic_detection_ns(core)));
	peer->loss.interest_state = TOPIC_INTEREST_OUTDATED;
}

void weft__topic_loss_notify_new(struct topic_core *core, struct topic_peer *peer, uint64_t filter, uint64_t min_age_ns,
				 uint64_t max_age_ns)
{
	bool is_new_host = peer->loss.interest_state == TOPIC_INTEREST_UNKNOWN;

	for (uint64_t left = filter; left; left &= left - 1) {
		uint64_t closed_ns = core->losses.closed_ns[__builtin_ctzll(left)];
		uint64_t age_ns = topic_max(core->now_ns - closed_ns, min_age_ns);
		struct topic_notice notice = topic_notice_with_min_age(core,
								       is_new_host ? core->now_ns - closed_ns : age_ns,
								       age_ns, left & -left);

		if (!closed_ns || age_ns > max_age_ns)
			continue;
		notice.span_ns = max_age_ns == WEFT_NEVER ? WEFT_NEVER : max_age_ns - age_ns;
		weft__topic_loss_queue(core, peer, notice);
	}
}

void weft__topic_loss_on_interest(struct topic_core *core, struct topic_peer *peer)
{
	/* A restarted bridge announces its sessions' patterns as it finds them. One of them may be stopped for good. */
	bool is_searching = peer->status.flags && !topic_says(peer, TOPIC_STATUS_COMPLETE) &&
			    (peer->liveness.deadline_ns != WEFT_NEVER ||
			     core->now_ns - peer->loss.added_ns < core->grace_ns);
	bool is_new_host = peer->loss.interest_state == TOPIC_INTEREST_UNKNOWN;

	weft__topic_loss_notify_new(core, peer, peer->loss.new_patterns, is_new_host ? topic_join_margin_ns(core) : 0,
				    is_new_host ? WEFT_NEVER : core->now_ns - peer->loss.current_ns);
	peer->loss.new_patterns = 0;
	weft__topic_late_on_interest(core, peer);
	if (peer->interest.version < topic_max(peer->status.version, 1) || is_searching)
		return;
	peer->loss.interest_state = TOPIC_INTEREST_CURRENT;
	peer->loss.current_ns = core->now_ns;
}

void weft__topic_loss_on_attach(const struct topic_core *core, const struct topic_stream *stream)
{
	if (core->is_bridge && stream->zone == TOPIC_ZONE_HOSTS)
		stream->upstream->loss.published |= filter_of(stream);
}

/* Its programs may have gone on behind a partition, and it may never return to report their messages. */
void weft__topic_loss_on_expiry(struct topic_core *core, struct topic_peer *peer, bool has_left)
{
	if (peer->loss.published && !has_left)
		weft__topic_loss_report(core, peer, core->now_ns - peer->loss.suspended_ns, peer->loss.published);
	peer->loss.published = 0;
}

uint64_t weft__topic_loss_unreported_age(const struct topic_core *core, const struct topic_peer *peer)
{
	uint64_t age_ns = core->now_ns - peer->loss.current_ns;

	if (peer->loss.interest_state != TOPIC_INTEREST_OUTDATED || core->now_ns - core->losses.last_closed_ns > age_ns)
		age_ns = 0;
	return topic_max(age_ns, peer->loss.notice.is_set ? topic_notice_max_age(core, &peer->loss.notice) : 0);
}

/* A host that the bridge meets after the grace time may have missed those publishers. */
void weft__topic_loss_on_restart(struct topic_core *core, uint64_t filter)
{
	core->losses.restarted_ns = core->now_ns;
	record_activity(core, filter, filter);
	if (filter)
		core->losses.held_until_ns = topic_min(core->losses.held_until_ns,
						       topic_after(core->now_ns, core->grace_ns));
}

void weft__topic_loss_on_outdated(const struct topic_core *core, struct topic_peer *peer, uint64_t age_ns)
{
	peer->loss.interest_state = age_ns == WEFT_NEVER ? TOPIC_INTEREST_UNKNOWN : TOPIC_INTEREST_OUTDATED;
	peer->loss.current_ns = age_ns == WEFT_NEVER ? 0 : core->now_ns - age_ns;
}

void weft__topic_loss_on_absent(struct topic_core *core, struct topic_peer *peer, uint64_t age_ns)
{
	if (peer->loss.interest_state == TOPIC_INTEREST_UNKNOWN) { /* one notice stands for both */
		peer->loss.interest_state = TOPIC_INTEREST_CURRENT;
		age_ns = 0;
	}
	weft__topic_loss_queue(core, peer,
			       topic_notice_with_min_age(core, age_ns, topic_join_margin_ns(core), TOPIC_LOSS_ANY));
	schedule(core, peer);
	age_ns = topic_max(age_ns, topic_join_margin_ns(core));
	if (peer->loss.interest_state == TOPIC_INTEREST_OUTDATED) /* so that no subscription is told twice */
		peer->loss.current_ns = core->now_ns - topic_min(age_ns, core->now_ns - peer->loss.current_ns);
}

void weft__topic_loss_on_bridge_down(struct topic_core *core, bool leaves_markers)
{
	core->losses.leaves_markers = leaves_markers;
	if (!core->list.has_just_joined)
		core->losses.joined_ns = 0;
}

void weft__topic_loss_on_peer(struct topic_core *core, struct topic_peer *peer)
{
	struct topic_losses *losses = &core->losses;

	peer->loss.added_ns = core->now_ns;
	peer->loss.lacks_bridge = core->has_lost_bridge && topic_is_session(peer);
	if (!core->is_bridge || core->data_worker)
		return;
	if (peer->zone != TOPIC_ZONE_HOSTS) {
		losses->held_until_ns = topic_min(losses->held_until_ns, topic_after(core->now_ns, core->grace_ns));
		losses->has_new_session |= peer->origin == TOPIC_CAME_LATER;
		if (losses->for_sessions.is_set && peer->origin == TOPIC_WAS_FIRST)
			weft__topic_loss_queue(core, peer, losses->for_sessions);
		return;
	}
	peer->loss.first_interest_end_ns = WEFT_NEVER;
	if (losses->for_hosts.is_set)
		weft__topic_loss_queue(core, peer, losses->for_hosts);
	if (topic_have_publishers_run(core))
		peer->loss.interest_state = TOPIC_INTEREST_UNKNOWN;
}

void weft__topic_loss_review(struct topic_core *core, struct topic_peer *peer)
{
	peer->loss.lacks_bridge &= !topic_says(peer, TOPIC_STATUS_LOST_BRIDGE);
	if (topic_is_bridge(peer) && peer->status.flags)
		core->losses.joined_ns = topic_min(core->losses.joined_ns, peer->status.startup_deadline_ns);
	if (topic_is_bridge(peer) && !core->is_bridge) {
		if (!peer->status.flags) { /* it is new, and has had no report */
			peer->loss.published = 0;
			peer->loss.is_report_unacked = false;
		}
		report_activity(core, peer);
	}
	/* A host that never acknowledges must not restart the attempts with each change of its interest. */
	if (peer->loss.is_due ? !peer->loss.attempts : peer->loss.notice.is_set && !weft_list_empty(&peer->interests))
		schedule(core, peer);
}
