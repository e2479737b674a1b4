/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The life of peers. A bridge or a host that is unreachable keeps its interest and its readers, and holds publishers up for the
 * grace time. Then it times out: it holds nobody up, but its readers stay, to tell its subscribers what they missed.
 *
 * A bridge that has restarted knows nothing, so it would acknowledge messages for subscribers that it has not found yet. It
 * recovers: it inherits its predecessor's interest, and its acknowledgements of a stream count only once it has as many
 * subscribers as before, or says that it has found all that there are.
 *
 * A bridge that is stopped or hangs keeps its socket open, so a session that waits for it probes it. One that does not answer is
 * silent: away, but its streams to us stay attached, because it would not know that it has to offer them again.
 */
#include "topic/protocol.h"

#include <weft/hash.h>

#define SLOW_RECOVERY_NS UINT64_C(60000000000) /* how much longer the history may still repair a slow restart */
#define PROBE_HEARTBEATS 3u
#define SILENT_HEARTBEATS 8u

bool weft__topic_peer_add(struct topic_core *core, struct topic_peer *peer)
{
	peer->group = weft__topic_group_join(core, peer);
	if (!peer->group)
		return false;
	peer->is_restricted = weft__topic_is_restricted(core, peer);
	peer->grace_ns = core->grace_ns;
	peer->deadline_ns = WEFT_NEVER;
	weft_list_init(&peer->interests);
	weft_list_push_back(&core->peers, &peer->link);
	core->host_count += peer->zone == TOPIC_ZONE_HOSTS;
	core->is_interest_due = true;
	return true;
}

static void give_up(struct topic_reader *reader)
{
	if (reader->is_blocking && !reader->owed)
		reader->owed = topic_max(reader->acked, reader->start);
	reader->owed_end = 0;
}

void weft__topic_peer_remove(struct topic_core *core, struct topic_peer *peer)
{
	WEFT_LIST_FOR_EACH(at, &core->streams) {
		struct topic_stream *stream = TOPIC_STREAM(at);
		struct topic_reader *reader = weft__topic_reader_find(stream, peer);

		if (reader) {
			if (peer->is_bridge || peer->zone == TOPIC_ZONE_HOSTS) /* its subscribers outlive it */
				give_up(reader);
			weft__topic_reader_abandon(reader);
			weft__topic_reader_close(core, reader);
			topic_touch(core, stream);
		}
		if (stream->upstream == peer)
			weft__topic_stream_detach(core, stream);
	}
	weft_list_remove(&peer->link);
	core->host_count -= peer->zone == TOPIC_ZONE_HOSTS;
	core->is_interest_due |= peer->zone == TOPIC_ZONE_HOSTS;
	weft__topic_interests_clear(core, peer);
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
	to->is_undiscovered = fresh.is_undiscovered;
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
			TOPIC_STREAM(at)->upstream = to;
	}
	*from = (struct topic_peer){.transport = from->transport};
}

void weft__topic_peer_resync(struct topic_core *core, struct topic_peer *peer)
{
	peer->has_lost_frames = peer->is_query_due = core->is_interest_due = true;
	WEFT_LIST_FOR_EACH(at, &core->streams) {
		struct topic_stream *stream = TOPIC_STREAM(at);
		struct topic_reader *reader = weft__topic_reader_find(stream, peer);

		if (reader)
			reader->is_offer_due = true;
		if (stream->upstream == peer)
			stream->is_seek_due = true;
		if (reader || stream->upstream == peer)
			topic_touch(core, stream);
	}
}

static void set_deadline(struct topic_core *core, struct topic_peer *peer, uint64_t delay_ns)
{
	peer->deadline_ns = topic_after(core->now_ns, delay_ns);
	core->peers_deadline_ns = topic_min(core->peers_deadline_ns, peer->deadline_ns);
	core->deadline_ns = topic_min(core->deadline_ns, peer->deadline_ns);
}

/* A recovery keeps its deadline, so that a peer that crashes again and again is given up too. */
static void start_grace(struct topic_core *core, struct topic_peer *peer)
{
	if (!peer->is_recovering || peer->is_timed_out)
		set_deadline(core, peer, peer->grace_ns);
	peer->is_timed_out = false;
	core->is_interest_due = true;
}

void weft__topic_peer_suspend(struct topic_core *core, struct topic_peer *peer)
{
	if (peer->is_away && !peer->is_silent)
		return;
	peer->is_away = true;
	peer->is_silent = false;
	peer->missed_heartbeats = 0;
	start_grace(core, peer);
	weft__topic_interests_refresh(core, peer);
}

/* It counts heartbeats instead of time, so that a pause of this process is not blamed on the bridge. */
void weft__topic_peer_watch(struct topic_core *core, struct topic_peer *peer)
{
	if (!peer->has_status || core->now_ns < peer->heartbeat_ns) /* version 0.1 answers no probe */
		return;
	peer->heartbeat_ns = core->now_ns + TOPIC_HEARTBEAT_NS;
	if (++peer->missed_heartbeats == PROBE_HEARTBEATS)
		peer->is_probe_due = core->is_interest_due = true;
	if (peer->missed_heartbeats < SILENT_HEARTBEATS)
		return;
	weft__topic_peer_suspend(core, peer);
	peer->is_silent = true;
	peer->missed_heartbeats = SILENT_HEARTBEATS;
}

void weft__topic_peer_heard(struct topic_core *core, struct topic_peer *peer)
{
	peer->missed_heartbeats = 0;
	if (peer->is_silent)
		weft__topic_peer_resume(core, peer, false);
}

static void restart_reader(struct topic_reader *reader)
{
	/* A bridge acknowledges 0 while one of its blocking readers has not answered, and so is not counted. */
	if (!reader->awaited)
		reader->awaited = reader->acked && reader->subscribers ? reader->subscribers : TOPIC_AWAITED_UNKNOWN;
	reader->subscribers = 0;
	reader->accepts_blocks = false;
	reader->data_worker = 0;
	/* Its successor does not know of the loss, so it can neither report nor repair it. */
	reader->stream->owed = topic_max(reader->stream->owed, reader->owed_downstream);
	reader->base = UINT64_MAX;
}

void weft__topic_peer_resume(struct topic_core *core, struct topic_peer *peer, bool has_restarted)
{
	bool is_used = !weft_list_empty(&peer->interests), was_timed_out = peer->is_timed_out;

	WEFT_ASSERT(peer->is_away);
	if (was_timed_out)
		start_grace(core, peer);
	peer->is_away = peer->is_silent = false;
	peer->sent_version = 0;
	core->is_interest_due = true;
	if (has_restarted) {
		peer->is_recovering = is_used;
		peer->has_status = peer->is_complete = peer->is_starting = peer->is_status_sent = false;
		peer->status_version = 0;
		peer->version = 0;
		weft__topic_interests_inherit(peer);
	}
	WEFT_LIST_FOR_EACH(at, &core->streams) {
		struct topic_stream *stream = TOPIC_STREAM(at);
		struct topic_reader *reader = weft__topic_reader_find(stream, peer);

		if (reader && has_restarted)
			restart_reader(reader);
		if (reader && was_timed_out) /* what it lacks was dropped here, so its seek must go upstream */
			reader->base = UINT64_MAX;
		if (reader)
			reader->heard_ns = core->now_ns;
		stream->is_unconfirmed |= has_restarted && stream->upstream == peer;
		is_used |= reader || stream->upstream == peer;
	}
	weft__topic_interests_refresh(core, peer);
	if (is_used) /* or each false death would make all members connect to it */
		weft__topic_peer_resync(core, peer);
}

void weft__topic_reader_release(struct topic_core *core, struct topic_reader *reader)
{
	reader->awaited = 0;
	reader->is_offer_due = true; /* for the end, and for an acknowledgement that counts */
	topic_touch(core, reader->stream);
}

static void end_recovery(struct topic_core *core, struct topic_peer *peer)
{
	peer->is_recovering = peer->is_timed_out = false;
	WEFT_LIST_FOR_EACH(at, &core->streams) {
		struct topic_reader *reader = weft__topic_reader_find(TOPIC_STREAM(at), peer);

		if (reader && reader->awaited)
			weft__topic_reader_release(core, reader);
	}
	weft__topic_interests_refresh(core, peer);
	core->is_interest_due = true;
}

void weft__topic_peer_review(struct topic_core *core, struct topic_peer *peer)
{
	/* Version 1 is empty, and is not sent to hosts. */
	if (peer->is_recovering && peer->is_complete && topic_max(peer->version, 1) >= peer->status_version &&
	    (peer->zone == TOPIC_ZONE_HOSTS || peer->digest == peer->recovered_digest))
		end_recovery(core, peer);
	if (!peer->is_recovering)
		peer->recovered_digest = peer->digest;
	core->is_interest_due |= peer->zone == TOPIC_ZONE_HOSTS; /* our own status depends on it */
}

bool weft__topic_status_receive(struct topic_core *core, struct topic_peer *peer, uint64_t digest, uint64_t version,
				struct weft__decoder *in)
{
	uint64_t flags = weft__decode_uint(in, 1), grace_ns = weft__decode_uint(in, 8);
	uint64_t startup_ns = flags & TOPIC_STATUS_STARTING ? weft__decode_uint(in, 8) : 0;

	if (in->failed)
		return false;
	peer->has_status = true;
	peer->is_complete = flags & TOPIC_STATUS_COMPLETE;
	peer->has_lost_bridge = flags & TOPIC_STATUS_LOST_BRIDGE;
	peer->is_starting = flags & TOPIC_STATUS_STARTING;
	peer->startup_deadline_ns = topic_after(core->now_ns, startup_ns);
	peer->status_version = version;
	peer->digest = digest;
	if (peer->is_bridge && !core->is_bridge)
		peer->grace_ns = grace_ns;
	if (flags & TOPIC_STATUS_QUERY)
		peer->is_status_due = core->is_interest_due = true;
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

		if (!peer->member || topic_is_gone(peer) || (peer->version <= 1 && weft_list_empty(&peer->interests)))
			continue;
		sum += weft_hash_string(peer->member);
		*are_complete &= !peer->has_status || (peer->is_complete && peer->version >= peer->status_version);
	}
	return sum | 1;
}

static void expire_reader(struct topic_core *core, struct topic_reader *reader)
{
	if (reader->awaited == TOPIC_AWAITED_UNKNOWN && reader->subscribers && !reader->peer->is_away)
		weft__topic_reader_release(core, reader);
	if (!reader->awaited && !reader->peer->is_away)
		return;
	give_up(reader);
	reader->is_offer_due = true;
	topic_touch(core, reader->stream);
}

static void expire(struct topic_core *core, struct topic_peer *peer)
{
	peer->deadline_ns = WEFT_NEVER;
	if (peer->is_timed_out) {
		end_recovery(core, peer);
		return;
	}
	WEFT_LIST_FOR_EACH(at, &core->streams) {
		struct topic_stream *stream = TOPIC_STREAM(at);
		struct topic_reader *reader = weft__topic_reader_find(stream, peer);

		if (reader)
			expire_reader(core, reader);
		if (stream->upstream == peer && ((peer->is_away && !peer->is_silent) || stream->is_unconfirmed))
			weft__topic_stream_detach(core, stream);
	}
	if (peer->is_silent)
		weft_log(WEFT_LOG_WARN, "fallback", "process %u does not answer; its subscribers may miss messages",
			 peer->pid);
	peer->is_timed_out = peer->is_away || peer->is_recovering;
	if (peer->is_timed_out && !peer->is_away)
		set_deadline(core, peer, SLOW_RECOVERY_NS);
	if (peer->is_timed_out)
		weft__topic_interests_refresh(core, peer);
	core->is_interest_due = true;
}

void weft__topic_peers_poll(struct topic_core *core)
{
	if (core->now_ns >= core->peers_deadline_ns) {
		core->peers_deadline_ns = WEFT_NEVER;
		WEFT_LIST_FOR_EACH(at, &core->peers) {
			if (core->now_ns >= TOPIC_PEER(at)->deadline_ns)
				expire(core, TOPIC_PEER(at));
			core->peers_deadline_ns = topic_min(core->peers_deadline_ns, TOPIC_PEER(at)->deadline_ns);
		}
	}
	core->deadline_ns = topic_min(core->deadline_ns, core->peers_deadline_ns);
}
