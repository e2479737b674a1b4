/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The life of peers. A bridge or a host that is unreachable keeps its interest and its readers, and holds publishers up for the
 * grace time. Then it times out: it holds nobody up, but its readers stay, to tell its subscribers what they missed.
 *
 * A bridge that has restarted knows nothing, so it would acknowledge messages for subscribers that it has not found yet. It
 * recovers: it inherits its predecessor's interest, and its acknowledgements of a stream count only once it has the
 * subscribers from before (id_set.h), or says that it has found all that there are.
 *
 * A bridge that is stopped or hangs keeps its socket open, so a session that waits for it probes it. One that does not answer is
 * silent: away, but its streams to us stay attached, because it would not know that it has to offer them again.
 */
#include "topic/barrier.h"
#include "topic/id_set.h"
#include "topic/loss.h"
#include "topic/required.h"
#include "topic/restart.h"
#include "topic/sync.h"

#include <limits.h>
#include <weft/hash.h>
#include <weft_internal/replay_topics.h>

#define DIGEST_SETTLING_NS UINT64_C(1000000000) /* for the acknowledgements that follow a change of hosts */
#define PROBE_HEARTBEATS 3u
#define SILENT_HEARTBEATS 8u

bool weft__topic_peer_add(struct topic_core *core, struct topic_peer *peer)
{
	peer->group = weft__topic_group_join(core, peer);
	if (!peer->group)
		return false;
	peer->medium = weft__topic_medium_for(core, peer);
	peer->liveness.grace_ns = core->grace_ns;
	peer->liveness.deadline_ns = WEFT_NEVER;
	weft_list_init(&peer->interests);
	weft_list_push_back(&core->peers, &peer->link);
	core->host_count += peer->zone == TOPIC_ZONE_HOSTS;
	core->is_interest_due = true;
	weft__topic_loss_on_peer(core, peer);
	weft__topic_confirmation_on_peer(core, peer);
	return true;
}

static void give_up(struct topic_reader *reader)
{
	if (reader->is_blocking && !reader->owed)
		reader->owed = weft__topic_reader_first_owed(reader);
	reader->owed_end = 0;
}

void weft__topic_peer_remove(struct topic_core *core, struct topic_peer *peer)
{
	WEFT_LIST_FOR_EACH(at, &core->streams) {
		struct topic_stream *stream = TOPIC_STREAM(at);
		struct topic_reader *reader = weft__topic_reader_find(stream, peer);

		if (reader) {
			if (topic_is_bridge(peer) || peer->zone == TOPIC_ZONE_HOSTS) /* its subscribers outlive it */
				give_up(reader);
			weft__topic_reader_abandon(core, reader);
			weft__topic_reader_close(core, reader);
			topic_touch(core, stream);
		}
		if (stream->fan_out.relay)
			weft__topic_relay_forget(core, stream, peer);
		if (stream->upstream == peer)
			weft__topic_stream_detach(core, stream);
	}
	weft__topic_loss_on_remove(core, peer);
	weft__topic_sync_on_move(core, peer, NULL);
	weft_list_remove(&peer->link);
	core->host_count -= peer->zone == TOPIC_ZONE_HOSTS;
	core->is_interest_due |= peer->zone == TOPIC_ZONE_HOSTS;
	weft__topic_interests_clear(core, peer);
	weft__topic_closes_free(core, peer);
	free(peer->status.hosts.ids);
	weft__topic_group_leave(peer->group);
	*peer = (struct topic_peer){.transport = peer->transport, .zone = peer->zone, .member = peer->member};
}

void weft__topic_peer_move(struct topic_core *core, struct topic_peer *from, struct topic_peer *to)
{
	const struct topic_peer fresh = *to;

	*to = *from;
	to->transport = fresh.transport;
	to->uid = fresh.uid;
	to->pid = fresh.pid;
	to->origin = fresh.origin;
	weft_list_remove(&from->link);
	weft_list_push_back(&core->peers, &to->link);
	weft_list_init(&to->interests);
	WEFT_LIST_FOR_EACH(at, &from->interests) {
		WEFT_CONTAINER_OF(at, struct topic_interest, in_peer)->peer = to;
		weft_list_push_back(&to->interests, at);
	}
	WEFT_LIST_FOR_EACH(at, &core->streams) {
		struct topic_reader *reader = weft__topic_reader_find(TOPIC_STREAM(at), from);

		if (reader)
			reader->peer = to;
		if (TOPIC_STREAM(at)->upstream == from)
			weft__topic_stream_set_state(core, TOPIC_STREAM(at), TOPIC_STREAM(at)->state, to);
	}
	weft__topic_sync_on_move(core, from, to);
	*from = (struct topic_peer){.transport = from->transport};
}

void weft__topic_peer_resync(struct topic_core *core, struct topic_peer *peer)
{
	peer->liveness.resyncs += peer->liveness.resyncs < UINT_MAX;
	topic_request(core, peer, TOPIC_DUE_QUERY);
	WEFT_LIST_FOR_EACH(at, &core->streams) {
		struct topic_stream *stream = TOPIC_STREAM(at);
		struct topic_reader *reader = weft__topic_reader_find(stream, peer);

		if (reader)
			reader->is_offer_due = true;
		if (stream->upstream == peer) {
			topic_request_ack(stream, TOPIC_ACK_SEEK);
			weft__topic_barrier_on_resync(core, stream);
		}
		if (reader || stream->upstream == peer)
			topic_touch(core, stream);
	}
}

static void set_deadline(struct topic_core *core, struct topic_peer *peer, uint64_t delay_ns)
{
	peer->liveness.deadline_ns = topic_after(core->now_ns, delay_ns);
	peer->liveness.is_extended = false;
	core->peers_deadline_ns = topic_min(core->peers_deadline_ns, peer->liveness.deadline_ns);
	core->deadline_ns = topic_min(core->deadline_ns, peer->liveness.deadline_ns);
}

static void suspend(struct topic_core *core, struct topic_peer *peer, enum topic_contact contact)
{
	if (!topic_is_away(peer))
		peer->liveness.lost_ns = core->now_ns;
	/* A recovery keeps its deadline, so that a peer that crashes again and again is given up too. */
	if (!topic_is_recovering(peer) || topic_is_timed_out(peer))
		set_deadline(core, peer, peer->liveness.grace_ns);
	weft__topic_loss_on_suspend(core, peer);
	weft__topic_peer_set_state(peer, contact, topic_is_recovering(peer) ? TOPIC_RECOVERING : TOPIC_RECOVERED);
	peer->liveness.missed_heartbeats = 0;
	core->is_interest_due = true;
	if (topic_is_bridge(peer) && !core->is_bridge)
		weft__topic_confirmation_update(core, false);
	weft__topic_interests_refresh(core, peer);
}

void weft__topic_peer_suspend(struct topic_core *core, struct topic_peer *peer)
{
	if (!topic_is_away(peer) || topic_is_silent(peer))
		suspend(core, peer, TOPIC_AWAY);
}

/* It counts heartbeats instead of time, so that a pause of this process is not blamed on the bridge. */
void weft__topic_peer_watch(struct topic_core *core, struct topic_peer *peer)
{
	if (!peer->status.flags || core->now_ns < peer->liveness.heartbeat_ns) /* version 0.1 answers no probe */
		return;
	peer->liveness.heartbeat_ns = core->now_ns + TOPIC_HEARTBEAT_NS;
	if (++peer->liveness.missed_heartbeats == PROBE_HEARTBEATS)
		topic_request(core, peer, TOPIC_DUE_PROBE);
	if (peer->liveness.missed_heartbeats < SILENT_HEARTBEATS)
		return;
	suspend(core, peer, TOPIC_SILENT);
	peer->liveness.missed_heartbeats = SILENT_HEARTBEATS;
}

void weft__topic_peer_heard(struct topic_core *core, struct topic_peer *peer)
{
	peer->liveness.missed_heartbeats = 0;
	if (topic_is_silent(peer))
		weft__topic_peer_resume(core, peer, false);
}

/*
 * Whether the reader may have counted other hosts than the digest has: in a recovery that did not end, or because hosts changed so
 * late that the acknowledgement of a loss may not have followed.
 */
static bool has_outdated_digest(const struct topic_reader *reader, bool was_recovering)
{
	const struct topic_peer_status *status = &reader->peer->status;

	if (!topic_is_bridge(reader->peer))
		return false;
	if (!was_recovering)
		return reader->heard_ns <= status->digest_changed_ns && reader->acked < reader->stream->next &&
		       reader->peer->liveness.lost_ns < status->digest_changed_ns + DIGEST_SETTLING_NS;
	if (reader->awaited && (reader->needs_count || reader->awaited != TOPIC_AWAITED_UNKNOWN))
		return reader->needs_count;
	return status->digest != status->recovered_digest;
}

static void restart_reader(struct topic_reader *reader, bool was_recovering)
{
	reader->needs_count = has_outdated_digest(reader, was_recovering);
	weft__topic_restart_begin(reader);
	weft__topic_required_on_restart(reader);
	/* A bridge acknowledges 0 while one of its blocking readers has not answered, and so is not counted. */
	if (!reader->awaited)
		reader->awaited = reader->acked && reader->counted ? reader->counted : TOPIC_AWAITED_UNKNOWN;
	reader->subscribers = 0;
	reader->sessions.has_missing = reader->sessions.count != 0;
	reader->accepts_blocks = false;
	reader->data_worker = 0;
	reader->slice_bytes = 0;
	/* Its successor does not know of the loss, so it can neither report nor repair it. */
	reader->stream->owed = topic_max(reader->stream->owed, reader->owed_downstream);
	reader->base = UINT64_MAX;
}

/* A deadline is extended only once, so that a host in a crash loop is given up. */
static void allow_search(struct topic_core *core, struct topic_peer *host)
{
	uint64_t search_ns = topic_search_ns(host->liveness.grace_ns);

	host->liveness.search_end_ns = topic_after(core->now_ns, search_ns);
	if (host->liveness.is_extended || host->liveness.deadline_ns >= host->liveness.search_end_ns)
		return;
	set_deadline(core, host, search_ns);
	host->liveness.is_extended = true;
}

void weft__topic_peer_resume(struct topic_core *core, struct topic_peer *peer, bool has_restarted)
{
	bool is_used = !weft_list_empty(&peer->interests), was_timed_out = topic_is_timed_out(peer);
	bool was_recovering = topic_is_recovering(peer);
	enum topic_recovery recovery = is_used ? TOPIC_RECOVERING : TOPIC_RECOVERED;

	WEFT_ASSERT(topic_is_away(peer));
	peer->liveness.expired_ns = 0;
	weft__topic_confirmation_on_peer(core, peer);
	if (was_timed_out)
		set_deadline(core, peer, peer->liveness.grace_ns);
	if (has_restarted && peer->zone == TOPIC_ZONE_HOSTS)
		allow_search(core, peer);
	weft__topic_peer_set_state(peer, TOPIC_CONNECTED, has_restarted ? recovery : peer->state.recovery);
	weft__topic_announce_reset(core, peer, has_restarted);
	weft__topic_outage_on_resume(core, peer, has_restarted);
	if (has_restarted) {
		peer->status.had_rules = topic_has_rules(peer);
		peer->status.flags = 0;
		peer->status.version = 0;
		weft__topic_interests_inherit(peer);
		weft__topic_sync_on_move(core, peer, peer);
	}
	WEFT_LIST_FOR_EACH(at, &core->streams) {
		struct topic_stream *stream = TOPIC_STREAM(at);
		struct topic_reader *reader = weft__topic_reader_find(stream, peer);

		if (reader && has_restarted)
			restart_reader(reader, was_recovering);
		/* What the reader lacks may have been dropped here, so its seek must go upstream. */
		if (reader && (was_timed_out || reader->has_primary))
			reader->base = UINT64_MAX;
		if (reader)
			reader->heard_ns = core->now_ns;
		if (has_restarted && stream->upstream == peer)
			weft__topic_stream_set_state(core, stream, TOPIC_STREAM_UNCONFIRMED, peer);
		if (stream->upstream == peer)
			stream->reoffer_deadline_ns = topic_max(stream->reoffer_deadline_ns,
								core->now_ns + TOPIC_REOFFER_NS);
		is_used |= reader || stream->upstream == peer;
	}
	weft__topic_interests_refresh(core, peer);
	weft__topic_loss_review(core, peer);
	if (is_used) /* or each false death would make all members connect to it */
		weft__topic_peer_resync(core, peer);
}

void weft__topic_reader_release(struct topic_core *core, struct topic_reader *reader)
{
	reader->awaited = 0;
	reader->is_offer_due = true; /* for the end, and for an acknowledgement that counts */
	topic_touch(core, reader->stream);
}

/* is_complete: the peer has found all subscribers. Otherwise the time for a repair has run out. */
static void end_recovery(struct topic_core *core, struct topic_peer *peer, bool is_complete)
{
	bool needs_seek = topic_is_bridge(peer) && !topic_is_timed_out(peer); /* see topic_awaits_seek */

	weft__topic_peer_set_state(peer, peer->state.contact, TOPIC_RECOVERED);
	WEFT_LIST_FOR_EACH(at, &core->streams) {
		struct topic_reader *reader = weft__topic_reader_find(TOPIC_STREAM(at), peer);

		if (!reader || !(reader->awaited || reader->is_required))
			continue;
		/* The status may have overtaken an acknowledgement of the end, which must not clear the loss. */
		if (!needs_seek && reader->awaited && (topic_lacks_counted(reader) || topic_may_lack_host(reader)) &&
		    (!is_complete || (topic_is_bridge(peer) && reader->stream->end)))
			reader->stream->owed = topic_max(reader->stream->owed, weft__topic_reader_owed(reader));
		if (!needs_seek)
			reader->awaited = 0;
		reader->recovery_end = reader->cursor;
		reader->is_offer_due = true; /* for the end, and for an acknowledgement that counts */
		topic_touch(core, reader->stream);
	}
	weft__topic_interests_refresh(core, peer);
	core->is_interest_due = true;
}

static bool has_found_hosts(struct topic_core *core, const struct topic_peer *bridge)
{
	if (bridge->status.digest != bridge->status.recovered_digest)
		return false;
	WEFT_LIST_FOR_EACH(at, &core->streams) {
		const struct topic_reader *reader = weft__topic_reader_find(TOPIC_STREAM(at), bridge);

		if (reader && topic_delays_recovery(reader))
			return false;
	}
	return true;
}

void weft__topic_peer_review(struct topic_core *core, struct topic_peer *peer)
{
	/* Version 1 is empty, and is not sent to hosts. */
	if (topic_is_recovering(peer) && topic_says(peer, TOPIC_STATUS_COMPLETE) &&
	    topic_max(peer->interest.version, 1) >= peer->status.version &&
	    (peer->zone == TOPIC_ZONE_HOSTS || has_found_hosts(core, peer)))
		end_recovery(core, peer, true);
	weft__topic_loss_on_interest(core, peer);
	weft__topic_loss_review(core, peer);
	if (!topic_is_recovering(peer) && peer->status.recovered_digest != peer->status.digest) {
		peer->status.digest_changed_ns = peer->status.recovered_digest ? core->now_ns : 0;
		peer->status.recovered_digest = peer->status.digest;
	}
	core->is_interest_due |= peer->zone == TOPIC_ZONE_HOSTS; /* our own status depends on it */
	core->is_interest_due |= peer->announce.version !=
				 peer->group->version; /* announce.c may wait for the peer's version */
}

bool weft__topic_status_receive(struct topic_core *core, struct topic_peer *peer, uint64_t digest, uint64_t version,
				struct weft__decoder *in)
{
	uint64_t flags = weft__decode_uint(in, 1), grace_ns = weft__decode_uint(in, 8);
	uint64_t startup_ns = flags & TOPIC_STATUS_STARTING ? weft__decode_uint(in, 8) : 0;
	bool has_list = core->recordings && (core->recordings->count || core->recordings->source == TOPIC_FROM_WEFTD);
	/* The list of a weftd that is starting may be older than ours. */
	bool has_recordings = flags & TOPIC_STATUS_RECORDINGS && !(flags & TOPIC_STATUS_STARTING && has_list);

	if (in->failed || (has_recordings && topic_is_bridge(peer) && !core->is_bridge &&
			   !weft__topic_recordings_receive(core, in, TOPIC_FROM_WEFTD)))
		return false;
	if (topic_is_bridge(peer) && !(flags & (TOPIC_STATUS_RECORDINGS | TOPIC_STATUS_STARTING)))
		weft__topic_recordings_drop_saved(core, TOPIC_FROM_WEFTD); /* this version has no recordings */
	peer->status.flags = (unsigned int)flags | TOPIC_STATUS_KNOWN;
	peer->status.startup_deadline_ns = topic_after(core->now_ns, startup_ns);
	peer->status.version = version;
	peer->status.digest = digest;
	if (topic_is_bridge(peer) && !core->is_bridge) {
		peer->liveness.grace_ns = grace_ns;
		if (flags & TOPIC_STATUS_RECORDINGS && !has_recordings)
			weft__topic_recordings_skip(in);
		weft__topic_id_set_receive(&peer->status.hosts, in, !topic_is_recovering(peer));
		weft__topic_confirmation_on_status(core, peer);
		weft__topic_confirmation_update(core, has_recordings &&
							      !(flags & (TOPIC_STATUS_STARTING | TOPIC_STATUS_STALE)));
	}
	peer->status.has_filter = topic_is_session(peer) && in->left_bytes >= 8;
	if (peer->status.has_filter)
		peer->status.unused_topics = ~weft__decode_uint(in, 8);
	weft__topic_outage_receive(core, peer, *in);
	if (flags & TOPIC_STATUS_QUERY)
		topic_request(core, peer, TOPIC_DUE_STATUS);
	weft__topic_peer_review(core, peer);
	return true;
}

/*
 * A host that has ever had an interest announces itself to a bridge that starts. So a new bridge has heard from all that matter
 * when this digest is the same as its predecessor's.
 */
uint64_t weft__topic_interested_hosts(const struct topic_core *core, bool *are_complete)
{
	uint64_t sum = 0;

	*are_complete = true;
	WEFT_LIST_FOR_EACH(at, &core->peers) {
		const struct topic_peer *peer = TOPIC_PEER(at);

		if (!topic_is_in_digest(peer))
			continue;
		sum += weft_hash_string(peer->member);
		*are_complete &= topic_is_complete(peer);
	}
	return sum | 1;
}

static void expire_reader(struct topic_core *core, struct topic_reader *reader)
{
	bool may_have_all = reader->awaited == TOPIC_AWAITED_UNKNOWN && reader->subscribers &&
			    !topic_lacks_counted(reader) && !(reader->is_blocking && topic_may_lack_host(reader));

	if ((may_have_all || topic_awaits_seek(reader)) && !topic_is_away(reader->peer))
		weft__topic_reader_release(core, reader);
	if (!reader->awaited && !topic_is_away(reader->peer))
		return;
	give_up(reader);
	reader->is_offer_due = true;
	topic_touch(core, reader->stream);
}

static void expire(struct topic_core *core, struct topic_peer *peer)
{
	peer->liveness.deadline_ns = WEFT_NEVER;
	if (topic_is_timed_out(peer)) {
		end_recovery(core, peer, false);
		if (topic_is_bridge(peer)) /* its status replaces the hosts that the next recovery has to find */
			topic_request(core, peer, TOPIC_DUE_QUERY);
		return;
	}
	WEFT_LIST_FOR_EACH(at, &core->streams) {
		struct topic_stream *stream = TOPIC_STREAM(at);
		struct topic_reader *reader = weft__topic_reader_find(stream, peer);

		if (reader)
			expire_reader(core, reader);
		if (stream->upstream == peer &&
		    (peer->state.contact == TOPIC_AWAY || stream->state == TOPIC_STREAM_UNCONFIRMED))
			weft__topic_stream_detach(core, stream);
	}
	if (topic_is_silent(peer))
		weft_log(WEFT_LOG_WARN, "fallback", "process %u does not answer; its subscribers may miss messages",
			 peer->pid);
	if (topic_is_away(peer)) {
		weft__topic_peer_set_state(peer, topic_is_silent(peer) ? TOPIC_SILENT_GONE : TOPIC_GONE,
					   peer->state.recovery);
	} else if (topic_is_recovering(peer)) {
		weft__topic_peer_set_state(peer, TOPIC_CONNECTED, TOPIC_OVERDUE);
		set_deadline(core, peer, TOPIC_SLOW_RECOVERY_NS);
		weft__topic_late_on_overdue(core, peer);
	}
	if (topic_is_timed_out(peer))
		weft__topic_interests_refresh(core, peer);
	core->is_interest_due = true;
}

void weft__topic_peer_retain(struct topic_core *core, struct topic_peer *peer)
{
	WEFT_ASSERT(topic_is_gone(peer) && !topic_is_expired(peer));
	peer->liveness.expired_ns = core->now_ns ?: 1;
	WEFT_LIST_FOR_EACH(at, &core->streams)
		if (weft__topic_reader_find(TOPIC_STREAM(at), peer))
			topic_touch(core, TOPIC_STREAM(at));
}

/* Whether another closed stream of the topic will tell the host of a gap. */
static bool has_other_report(const struct topic_reader *reader)
{
	WEFT_LIST_FOR_EACH(at, &reader->stream->node->streams) {
		const struct topic_stream *other = WEFT_CONTAINER_OF(at, struct topic_stream, in_node);
		const struct topic_reader *kept = weft__topic_reader_find(other, reader->peer);

		if (kept && kept != reader && other->state == TOPIC_STREAM_IDLE &&
		    topic_max(kept->acked, kept->start) < other->next)
			return true;
	}
	return false;
}

/* The host may never return, so it gets only half of the limit at which publishers fail. A busy topic gets less. */
bool weft__topic_expired_drops(const struct topic_core *core, const struct topic_reader *reader)
{
	unsigned int others = core->idle_count - (reader->stream->state == TOPIC_STREAM_IDLE);

	if (!topic_is_expired(reader->peer) || !topic_is_orphan(reader->stream))
		return false;
	return weft__is_replay_topic(reader->stream->topic) || others >= core->limits.idle_streams / 2 ||
	       (others >= core->limits.idle_streams / 16 && has_other_report(reader));
}

void weft__topic_peers_poll(struct topic_core *core)
{
	if (core->now_ns >= core->peers_deadline_ns) {
		core->peers_deadline_ns = WEFT_NEVER;
		WEFT_LIST_FOR_EACH(at, &core->peers) {
			if (core->now_ns >= TOPIC_PEER(at)->liveness.deadline_ns)
				expire(core, TOPIC_PEER(at));
			core->peers_deadline_ns = topic_min(core->peers_deadline_ns,
							    topic_min(TOPIC_PEER(at)->liveness.deadline_ns,
								      weft__topic_loss_poll(core, TOPIC_PEER(at))));
			if (TOPIC_PEER(at)->member && topic_is_gone(TOPIC_PEER(at)) &&
			    TOPIC_PEER(at)->transport->on_gone)
				TOPIC_PEER(at)->transport->on_gone(TOPIC_PEER(at));
		}
	}
	core->deadline_ns = topic_min(core->deadline_ns, core->peers_deadline_ns);
}
