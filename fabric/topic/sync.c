/* SPDX-License-Identifier: Apache-2.0 */
#include "topic/sync.h"

#include "topic/loss.h"

#include <stdio.h>

#define FAILURE_NS UINT64_C(1000000000) /* after which a failure may be out of date */
#define ROSTER_CHECK_NS (5 * TOPIC_HEARTBEAT_NS)
#define SYNC(at) WEFT_CONTAINER_OF(at, struct topic_sync, link)

enum sync_kind { SYNC_REQUEST = TOPIC_SYNC_REQUEST, SYNC_CONFIRMED, SYNC_FAILED, SYNC_DENIED, SYNC_BUSY };

static void request_poll(struct topic_core *core)
{
	core->is_interest_due = true;
}

/* NULL without memory. */
static struct topic_sync *sync_new(struct topic_core *core, const char *pattern)
{
	struct topic_sync *sync = calloc(1, sizeof *sync);

	if (!sync)
		return NULL;
	snprintf(sync->pattern, sizeof sync->pattern, "%s", pattern);
	sync->filter = weft__topic_loss_filter(pattern);
	sync->retry_ns = core->now_ns + TOPIC_HEARTBEAT_NS;
	weft_list_push_back(&core->syncs.requests, &sync->link);
	request_poll(core);
	return sync;
}

static void sync_free(struct topic_sync *sync)
{
	weft_list_remove(&sync->link);
	free(sync->targets);
	free(sync);
}

bool weft__topic_sync_begin(struct topic_core *core, struct topic_subscription *subscription)
{
	const struct topic_sync *last = subscription->sync;
	/* Only once in a row, or a caller that polls slowly would never see a failure. */
	bool is_retry = last && last->state == TOPIC_SYNC_FINISHED && last->result == TOPIC_SYNC_FAILED &&
			!last->is_retry && core->now_ns - last->finished_ns > FAILURE_NS;

	if (last && !is_retry)
		return true;
	weft__topic_sync_cancel(subscription);
	subscription->sync = sync_new(core, subscription->pattern);
	if (subscription->sync)
		subscription->sync->is_retry = is_retry;
	return subscription->sync != NULL;
}

void weft__topic_sync_cancel(struct topic_subscription *subscription)
{
	if (subscription->sync)
		sync_free(subscription->sync);
	subscription->sync = NULL;
}

bool weft__topic_sync_on_publisher(struct topic_core *core, const char *topic)
{
	uint64_t filter = weft__topic_loss_filter(topic);

	if (core->syncs.topics & filter)
		return false;
	core->syncs.topics |= filter;
	WEFT_LIST_FOR_EACH(at, &core->peers)
		topic_request(core, TOPIC_PEER(at), TOPIC_DUE_STATUS);
	return true;
}

/* ---- the peers that a request waits for ---- */

/* With room for all peers. NULL without memory. */
static struct topic_sync_target *new_targets(const struct topic_core *core)
{
	size_t count = 1;

	WEFT_LIST_FOR_EACH(at, &core->peers)
		count++;
	return calloc(count, sizeof(struct topic_sync_target));
}

static void clear_targets(struct topic_sync *sync)
{
	free(sync->targets);
	sync->targets = NULL;
	sync->target_count = 0;
}

static void remove_target(struct topic_sync *sync, struct topic_sync_target *target)
{
	*target = sync->targets[--sync->target_count];
}

/* NULL if the request does not wait for the peer. */
static struct topic_sync_target *find_target(const struct topic_sync *sync, const struct topic_peer *peer)
{
	for (unsigned int i = 0; i < sync->target_count; i++)
		if (sync->targets[i].peer == peer)
			return &sync->targets[i];
	return NULL;
}

/* behind: whom the peer has named, or zeros for the peer itself. The first failure is kept. */
static void fail(struct topic_sync *sync, const struct topic_peer *peer, struct topic_blocker behind)
{
	if (sync->result != TOPIC_SYNC_OK)
		return;
	sync->result = TOPIC_SYNC_FAILED;
	sync->blocker = behind;
	if (topic_is_session(peer))
		sync->blocker.pid = peer->pid;
	if (peer->member)
		snprintf(sync->blocker.host, sizeof sync->blocker.host, "%s", peer->member);
}

void weft__topic_sync_add_peer(struct topic_sync *sync, struct topic_peer *peer)
{
	sync->targets[sync->target_count++] = (struct topic_sync_target){.peer = peer, .version = peer->group->version};
}

void weft__topic_sync_add_unmet(struct topic_sync *sync, const char *name, bool is_gone)
{
	if (sync->result == TOPIC_SYNC_OK)
		snprintf(sync->blocker.host, sizeof sync->blocker.host, "%s", name);
	if (is_gone)
		sync->result = TOPIC_SYNC_FAILED;
	else
		sync->state = TOPIC_SYNC_DEFERRED;
}

static bool may_skip(struct topic_core *core, const struct topic_sync *sync, const struct topic_sync_target *target)
{
	struct topic_peer *peer = target->peer;

	return topic_is_session(peer) && !(sync->filter & ~peer->status.unused_topics) &&
	       (peer->announce.version >= target->version || weft__topic_announce_wildcard(core, peer)) &&
	       !(peer->transport->has_unread_control && peer->transport->has_unread_control(peer));
}

static void ask_targets(struct topic_core *core, struct topic_sync *sync)
{
	for (unsigned int i = sync->target_count; i--;) {
		struct topic_sync_target *target = &sync->targets[i];
		struct topic_peer *peer = target->peer;
		struct weft__encoder out;

		if (may_skip(core, sync, target)) {
			remove_target(sync, target);
		} else if (topic_is_gone(peer)) {
			fail(sync, peer, (struct topic_blocker){0});
			remove_target(sync, target);
		} else if (!topic_is_away(peer) && (!target->is_sent || !topic_is_session(peer))) {
			out = topic_frame(core, TOPIC_SYNC, core->session_id + sync->number, target->version);
			weft__encode_uint(&out, SYNC_REQUEST, 1);
			weft__encode_text(&out, sync->pattern);
			target->is_sent = peer->transport->send_control(peer, out.buffer, out.len_bytes) == 0;
		}
	}
}

/* Such a host never replies. */
static bool awaits_unlisted_host(struct topic_core *core, const struct topic_sync *sync)
{
	struct topic_sync listed = {.targets = new_targets(core)};
	bool is_found = false;

	if (!listed.targets)
		return false;
	core->syncs.add_hosts(core, &listed);
	for (unsigned int i = 0; i < sync->target_count; i++)
		is_found |= sync->targets[i].peer->member && !find_target(&listed, sync->targets[i].peer);
	free(listed.targets);
	return is_found;
}

/* ---- the life of a request ---- */

/* Whether this hop has the interest, and knows all peers that need it. */
static bool may_start(const struct topic_core *core, const struct topic_sync *sync)
{
	const struct topic_peer *requester = sync->requester;

	if (core->is_interest_stale)
		return false;
	if (!requester)
		return !core->is_incomplete &&
		       (!(core->list.is_saved || core->syncs.needs_bridge) || topic_find_bridge(core));
	/* Version 1 is empty, and is not sent to hosts. */
	if (topic_max(requester->interest.version, 1) < sync->requester_version)
		return false;
	return !core->is_bridge || (!core->is_incomplete && (!core->is_starting || requester->member));
}

/* Without memory, the request stays queued. */
static void start(struct topic_core *core, struct topic_sync *sync)
{
	sync->targets = new_targets(core);
	sync->target_count = 0;
	if (!sync->targets)
		return;
	WEFT_LIST_FOR_EACH(at, &core->peers) {
		struct topic_peer *peer = TOPIC_PEER(at);

		if ((!sync->requester || weft__topic_forwards(sync->requester->group, peer->group)) &&
		    !(core->syncs.add_hosts && peer->member))
			weft__topic_sync_add_peer(sync, peer);
	}
	if (core->syncs.add_hosts && sync->requester && !sync->requester->member)
		core->syncs.add_hosts(core, sync);
	if (sync->state == TOPIC_SYNC_DEFERRED) {
		clear_targets(sync);
		return;
	}
	sync->state = TOPIC_SYNC_ASKING;
	sync->number = ++core->syncs.started;
	if (core->syncs.on_start)
		core->syncs.on_start(core, sync->number);
	ask_targets(core, sync);
}

static bool is_answered(const struct topic_core *core, const struct topic_sync *sync)
{
	return sync->state == TOPIC_SYNC_ASKING && !sync->target_count &&
	       (!core->syncs.on_start || core->syncs.reached_by_shards >= sync->number);
}

static uint64_t timeout_of(const struct topic_core *core, const struct topic_sync *sync)
{
	const struct topic_peer *bridge = sync->requester ? NULL : topic_find_bridge(core);

	if (sync->requester)
		return topic_after(core->grace_ns, sync->requester->member ? 0 : TOPIC_SYNC_MARGIN_NS);
	return topic_after(bridge ? bridge->liveness.grace_ns : core->grace_ns, 2 * TOPIC_SYNC_MARGIN_NS);
}

/* False: the transport took nothing. */
static bool reply(struct topic_core *core, struct topic_peer *peer, uint64_t id, enum sync_kind kind,
		  const struct topic_blocker *blocker)
{
	struct weft__encoder out = topic_frame(core, TOPIC_SYNC, id, 0);

	weft__encode_uint(&out, kind, 1);
	if (kind == SYNC_FAILED) {
		weft__encode_uint(&out, blocker->pid, 4);
		weft__encode_text(&out, blocker->host);
	}
	return topic_is_away(peer) || peer->transport->send_control(peer, out.buffer, out.len_bytes) == 0;
}

/* False: its reply has to wait for room in a session's socket. */
static bool finish(struct topic_core *core, struct topic_sync *sync)
{
	if (sync->requester) {
		if (!reply(core, sync->requester, sync->requester_id, (enum sync_kind)(SYNC_CONFIRMED + sync->result),
			   &sync->blocker) &&
		    !sync->requester->member)
			return false;
		sync_free(sync);
		return true;
	}
	sync->state = TOPIC_SYNC_FINISHED;
	sync->finished_ns = core->now_ns;
	clear_targets(sync);
	weft_list_remove(&sync->link);
	return true;
}

/* True: it is to finish. It counts heartbeats instead of time, so that a pause of this process is not blamed on a peer. */
static bool advance(struct topic_core *core, struct topic_sync *sync)
{
	if (core->now_ns >= sync->retry_ns) {
		sync->retry_ns = core->now_ns + TOPIC_HEARTBEAT_NS;
		sync->waited_ns += TOPIC_HEARTBEAT_NS;
		if (core->syncs.add_hosts && sync->target_count && sync->waited_ns % ROSTER_CHECK_NS == 0 &&
		    awaits_unlisted_host(core, sync)) {
			clear_targets(sync); /* its programs may be behind a host that has joined since */
			sync->state = TOPIC_SYNC_QUEUED;
		}
		ask_targets(core, sync);
		if (sync->state == TOPIC_SYNC_DEFERRED)
			sync->state = TOPIC_SYNC_QUEUED;
	}
	if (sync->result == TOPIC_SYNC_DENIED)
		return true;
	if (sync->state == TOPIC_SYNC_QUEUED && may_start(core, sync))
		start(core, sync);
	if (is_answered(core, sync))
		return true;
	if (sync->waited_ns <= timeout_of(core, sync))
		return false;
	if (sync->target_count)
		fail(sync, sync->targets[0].peer, (struct topic_blocker){0});
	sync->result = TOPIC_SYNC_FAILED;
	return true;
}

unsigned int weft__topic_sync_poll(struct topic_core *core)
{
	unsigned int own = 0, finished = 0;

	WEFT_LIST_FOR_EACH(at, &core->syncs.requests) {
		struct topic_sync *sync = SYNC(at);

		if (!sync->requester && own == TOPIC_SYNC_OWN_MAX)
			continue;
		if (advance(core, sync) && finish(core, sync)) {
			finished++;
			continue;
		}
		own += !sync->requester;
		core->deadline_ns = topic_min(core->deadline_ns, sync->retry_ns);
	}
	return finished;
}

void weft__topic_sync_on_move(struct topic_core *core, const struct topic_peer *from, struct topic_peer *to)
{
	WEFT_LIST_FOR_EACH(at, &core->syncs.requests) {
		struct topic_sync *sync = SYNC(at);
		struct topic_sync_target *target = find_target(sync, from);

		if (sync->requester == from) { /* a successor has versions of its own */
			sync_free(sync);
		} else if (target && to) {
			target->peer = to;
			target->is_sent = false;
		} else if (target) {
			if (!topic_is_session(from)) /* the publishers behind it outlive it */
				fail(sync, from, (struct topic_blocker){0});
			remove_target(sync, target);
			request_poll(core);
		}
	}
}

/* ---- frames ---- */

/*
 * At the limit, the request in the middle is evicted, and is repeated unless it was cancelled. So a new request always gets in, and
 * the older half can finish however many arrive.
 */
static void receive_request(struct topic_core *core, struct topic_peer *peer, uint64_t id, uint64_t version,
			    const char *pattern)
{
	struct topic_sync *middle = NULL, *sync;
	unsigned int count = 0;

	WEFT_LIST_FOR_EACH(at, &core->syncs.requests) {
		if (!SYNC(at)->requester)
			continue;
		if (SYNC(at)->requester == peer && SYNC(at)->requester_id == id)
			return;
		if (count++ == TOPIC_SYNC_PEERS_MAX / 2)
			middle = SYNC(at);
	}
	if (middle && count == TOPIC_SYNC_PEERS_MAX) {
		(void)reply(core, middle->requester, middle->requester_id, SYNC_BUSY, NULL);
		sync_free(middle);
	}
	sync = sync_new(core, pattern);
	if (!sync) {
		(void)reply(core, peer, id, SYNC_BUSY, NULL);
		return;
	}
	sync->requester = peer;
	sync->requester_id = id;
	sync->requester_version = version;
	if (!weft__topic_may_subscribe(core, peer, pattern))
		sync->result = TOPIC_SYNC_DENIED;
}

static void receive_reply(struct topic_core *core, const struct topic_peer *peer, uint64_t id, enum sync_kind kind,
			  struct topic_blocker blocker)
{
	WEFT_LIST_FOR_EACH(at, &core->syncs.requests) {
		struct topic_sync *sync = SYNC(at);
		struct topic_sync_target *target = core->session_id + sync->number == id ? find_target(sync, peer)
											 : NULL;

		if (!target)
			continue;
		if (kind == SYNC_BUSY) {
			target->is_sent = false;
			continue;
		}
		if (kind == SYNC_DENIED && topic_is_bridge(peer))
			sync->result = TOPIC_SYNC_DENIED;
		else if (kind != SYNC_CONFIRMED)
			fail(sync, peer, blocker);
		remove_target(sync, target);
		if (!sync->target_count || sync->result == TOPIC_SYNC_DENIED)
			request_poll(core);
	}
}

bool weft__topic_sync_receive(struct topic_core *core, struct topic_peer *peer, uint64_t id, uint64_t version,
			      struct weft__decoder *in)
{
	uint64_t kind = weft__decode_uint(in, 1);
	char pattern[WEFT_TOPIC_NAME_MAX + 1] = "";
	struct topic_blocker blocker = {0};

	if (kind == SYNC_REQUEST) {
		size_t len = weft__decode_uint(in, 1);
		const void *bytes = weft__decode_bytes(in, len); /* it need not be ASCII */

		in->failed = in->failed || !weft__topic_is_valid(memcpy(pattern, bytes, len), true);
	} else if (kind == SYNC_FAILED) {
		blocker.pid = (uint32_t)weft__decode_uint(in, 4);
		weft__decode_text(in, blocker.host, sizeof blocker.host);
	}
	if (in->failed || kind > SYNC_BUSY || core->data_worker)
		return false;
	if (kind == SYNC_REQUEST)
		receive_request(core, peer, id, version, pattern);
	else
		receive_reply(core, peer, id, (enum sync_kind)kind, blocker);
	return true;
}
