/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A bridge authorizes its peers once for each stream, never for each message, and tells them what it denies.
 */
#include "topic/protocol.h"

#include <stdio.h>
#include <unistd.h>
#include <weft_internal/grants.h>
#include <weft_internal/replay_topics.h>

enum topic_access { TOPIC_ACCESS_PUBLISH, TOPIC_ACCESS_SUBSCRIBE };

static const struct weft__grant grants[] = {WEFT__TOPIC_GRANTS(WEFT__GRANT_ROW)};

static bool allows(const struct topic_core *core, const struct topic_peer *peer, enum topic_access type,
		   struct weft_access_request request)
{
	char scope[WEFT_TOPIC_NAME_MAX + 1];

	if (weft__is_replay_topic(request.name)) {
		type = weft__is_replay_request(request.name) ? TOPIC_ACCESS_SUBSCRIBE : type;
		request.name = weft__replay_scope(request.name, scope);
	}
	request.member = peer->member;
	request.uid = peer->uid;
	return weft__grant_check(WEFT__GRANT_OF(grants, type), request, core->authorize, core->authorize_user) == 0;
}

/* If it is lost, the peer's next offer brings another. */
static void send_denial(struct topic_core *core, struct topic_peer *peer, uint64_t id, const char *name)
{
	struct weft__encoder out = topic_frame(core, TOPIC_DENIED, id, 0);

	weft__encode_bytes(&out, name, strlen(name));
	(void)peer->transport->send_control(peer, out.buffer, out.len_bytes);
}

bool weft__topic_may_read(const struct topic_core *core, const struct topic_peer *peer, const char *topic)
{
	return allows(core, peer, TOPIC_ACCESS_SUBSCRIBE,
		      (struct weft_access_request){.name = topic, .is_filter = true});
}

bool weft__topic_may_publish_any(const struct topic_core *core, const struct topic_peer *peer)
{
	return allows(core, peer, TOPIC_ACCESS_PUBLISH,
		      (struct weft_access_request){.name = "", .is_prefix = true, .is_filter = true});
}

/* The data workers' pools also hold chunks of any blob that the cache transfers. */
static bool may_read_all_blobs(const struct topic_core *core, const struct topic_peer *peer)
{
	const struct weft__grant grant = WEFT__GRANT_READ(CACHE, ALL);

	return weft__grant_check(grant, (struct weft_access_request){.uid = peer->uid, .is_filter = true},
				 core->authorize, core->authorize_user) == 0;
}

/* Root and our own user can read our memory anyway. */
enum topic_medium weft__topic_medium_for(const struct topic_core *core, const struct topic_peer *peer)
{
	if (!core->authorize || peer->member || peer->uid == 0 || peer->uid == geteuid())
		return TOPIC_VIA_CHANNEL;
	return weft__topic_may_read(core, peer, ">") && may_read_all_blobs(core, peer) ? TOPIC_VIA_CHANNEL
										       : TOPIC_VIA_SOCKET;
}

bool weft__topic_check_publisher(struct topic_core *core, struct topic_peer *peer, uint64_t id, const char *topic)
{
	if (allows(core, peer, TOPIC_ACCESS_PUBLISH, (struct weft_access_request){.name = topic}))
		return true;
	send_denial(core, peer, id, topic);
	return false;
}

bool weft__topic_may_subscribe(const struct topic_core *core, const struct topic_peer *peer, const char *pattern)
{
	char prefix[WEFT_TOPIC_NAME_MAX + 1];
	size_t len = strcspn(pattern, "*>");

	/* Another host's patterns are those of all its users. */
	if (!core->authorize || peer->member || core->data_worker)
		return true;
	snprintf(prefix, sizeof prefix, "%.*s", (int)len, pattern);
	return allows(core, peer, TOPIC_ACCESS_SUBSCRIBE,
		      (struct weft_access_request){.name = prefix, .is_prefix = pattern[len] != 0});
}

void weft__topic_check_pattern(struct topic_core *core, struct topic_peer *peer, const char *pattern)
{
	if (!weft__topic_may_subscribe(core, peer, pattern))
		send_denial(core, peer, 0, pattern);
}

static void deny_subscriptions(struct topic_core *core, const struct weft__decoder *pattern)
{
	WEFT_LIST_FOR_EACH(at, &core->subscriptions) {
		struct topic_subscription *subscription = TOPIC_SUBSCRIPTION(at);

		if (subscription->was_denied || strlen(subscription->pattern) != pattern->left_bytes ||
		    memcmp(subscription->pattern, pattern->next, pattern->left_bytes) != 0)
			continue;
		subscription->was_denied = subscription->is_denial_due = true;
		topic_enlist(&core->ready, &subscription->in_ready);
		weft_log(WEFT_LOG_WARN, "topic", "weftd's rules deny subscribing to %s", subscription->pattern);
	}
}

bool weft__topic_denial_receive(struct topic_core *core, struct topic_peer *peer, uint64_t id,
				const struct weft__decoder *in)
{
	struct topic_stream *stream = weft__topic_stream_find(core, id);
	struct topic_reader *reader = stream ? weft__topic_reader_find(stream, peer) : NULL;

	if (!id && topic_is_bridge(peer))
		deny_subscriptions(core, in);
	if (!reader)
		return true;
	if (!topic_is_denied(stream))
		weft_log(WEFT_LOG_WARN, "topic", "the rules of %s deny publishing on %s", peer->member ?: "weftd",
			 stream->topic);
	weft__topic_stream_set_obstacle(stream, TOPIC_DENIED_BY_RULES);
	weft__topic_reader_close(core, reader);
	stream->hold = 0;
	topic_touch(core, stream);
	return true;
}

/* ---- publishers without subscribers ---- */

enum { CHECK_QUESTION, CHECK_ALLOWED, CHECK_DENIED }; /* in place of a sequence number */

/* It may be away. One that has exited and not returned in its grace time leaves a host without weftd, and so without rules. */
static struct topic_peer *bridge_with_rules(const struct topic_core *core)
{
	WEFT_LIST_FOR_EACH(at, &core->peers)
		if (topic_is_bridge(TOPIC_PEER(at)) && topic_has_rules(TOPIC_PEER(at)) &&
		    TOPIC_PEER(at)->state.contact != TOPIC_GONE)
			return TOPIC_PEER(at);
	return NULL;
}

void weft__topic_check_begin(struct topic_core *core, struct topic_stream *stream)
{
	if (stream->readers_opened || stream->check != TOPIC_CHECK_NONE ||
	    (!topic_is_awaited(core, stream) && !bridge_with_rules(core) && !core->silent_bridges))
		return;
	stream->check = TOPIC_CHECK_DUE;
	topic_touch(core, stream);
}

/* A weftd gets its grace time to answer. After that the messages may have been denied, which is no success. */
void weft__topic_check_poll(struct topic_core *core, struct topic_stream *stream)
{
	struct topic_peer *bridge = bridge_with_rules(core);
	struct weft__encoder out;

	if (!bridge && topic_is_awaited(core, stream))
		return;
	if (!bridge) {
		/* A weftd that was asked may have exited since, or have returned without rules. */
		bool is_unanswered = core->silent_bridges ||
				     (stream->check == TOPIC_CHECK_SENT && core->has_lost_bridge);

		stream->check = is_unanswered && !stream->readers_opened ? TOPIC_CHECK_UNANSWERED : TOPIC_CHECK_NONE;
		return;
	}
	if (stream->check == TOPIC_CHECK_DUE)
		stream->check_deadline_ns = topic_after(core->now_ns,
							topic_max(TOPIC_FIRST_ANSWER_NS, bridge->liveness.grace_ns));
	stream->check = TOPIC_CHECK_SENT;
	if (topic_is_gone(bridge) || core->now_ns >= stream->check_deadline_ns) {
		stream->check = stream->readers_opened ? TOPIC_CHECK_NONE : TOPIC_CHECK_UNANSWERED;
		return;
	}
	out = topic_frame(core, TOPIC_CHECK, stream->id, CHECK_QUESTION);
	weft__encode_bytes(&out, stream->topic, strlen(stream->topic));
	if (!topic_is_away(bridge))
		(void)bridge->transport->send_control(bridge, out.buffer, out.len_bytes);
	topic_wake_at(core, stream, topic_after(core->now_ns, TOPIC_HEARTBEAT_NS));
}

bool weft__topic_check_receive(struct topic_core *core, struct topic_peer *peer, uint64_t id, uint64_t verdict,
			       struct weft__decoder *in)
{
	struct topic_stream *stream = weft__topic_stream_find(core, id);
	char topic[WEFT_TOPIC_NAME_MAX + 1] = "";
	struct weft__encoder out;

	if (!core->is_bridge) {
		if (stream && stream->check == TOPIC_CHECK_SENT && topic_is_bridge(peer)) {
			stream->check = verdict == CHECK_DENIED ? TOPIC_CHECK_DENIED : TOPIC_CHECK_NONE;
			topic_touch(core, stream);
		}
		return true;
	}
	if (peer->member || in->left_bytes > WEFT_TOPIC_NAME_MAX ||
	    !weft__topic_is_valid(memcpy(topic, in->next, in->left_bytes), false))
		return false;
	verdict = allows(core, peer, TOPIC_ACCESS_PUBLISH, (struct weft_access_request){.name = topic}) ? CHECK_ALLOWED
													: CHECK_DENIED;
	out = topic_frame(core, TOPIC_CHECK, id, verdict);
	(void)peer->transport->send_control(peer, out.buffer, out.len_bytes); /* or the session asks again */
	return true;
}

/* ---- changes of the rules ---- */

void weft__topic_set_authorizer(struct topic_core *core, weft_authorize_fn *authorize, void *user)
{
	core->authorize = authorize;
	core->authorize_user = user;
	WEFT_LIST_FOR_EACH(at, &core->peers)
		TOPIC_PEER(at)->medium = weft__topic_medium_for(core, TOPIC_PEER(at));
	WEFT_LIST_FOR_EACH(at, &core->streams) {
		struct topic_stream *stream = TOPIC_STREAM(at);

		if (stream->upstream && !weft__topic_check_publisher(core, stream->upstream, stream->id, stream->topic))
			weft__topic_stream_detach(core, stream);
		weft__topic_stream_match(core, stream);
	}
	/* A new version makes publishers that were denied offer their streams again. */
	weft__topic_announce_again(core);
}
