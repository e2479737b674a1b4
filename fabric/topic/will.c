/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Last wills, as in MQTT. A program may exit right after its first message, before any peer has heard of the publisher. So with that
 * message it leaves the stream's offer in the sockets of the peers that have not answered one. A peer only keeps a will. If the session
 * ends without revoking it, the peer receives it as an offer, and reports the stream as lost.
 *
 * All wills are revoked together, once no stream needs one. Beyond WILLS_MAX, one will stands for all publishers
 * whose topics are in its loss filter.
 */
#include "topic/connection.h"
#include "topic/loss.h"

#include <weft_internal/replay_topics.h>

#define WILLS_MAX 64u /* of a connection; they fill less than half of its socket */
#define WILL_MAX_BYTES 512u

/* In place of the sequence number. An offer that starts at the first message has 1 there. */
enum will_kind { WILL_REVOKE, WILL_OFFER, WILL_ALL };

struct topic_will {
	struct topic_will *next;
	size_t len_bytes;
	uint8_t offer[];
};

/* ---- the publisher's session ---- */

static bool send_frame(struct connection *connection, const void *frame, size_t len_bytes)
{
	return connection->peer.transport->send_control(&connection->peer, frame, len_bytes) == 0;
}

/* The filter takes the place of the id. */
static bool send_kind(struct connection *connection, enum will_kind kind, uint64_t filter)
{
	struct weft__encoder out = topic_frame(&connection->endpoint->core, TOPIC_WILL, filter, kind);

	return send_frame(connection, out.buffer, out.len_bytes);
}

/* The socket of a stopped peer may soon have no room for a wider filter, so the peer gets the widest while there is some. */
static void send_will_for_all(struct connection *connection, uint64_t filter)
{
	if (!(filter & ~connection->wills.sent_filter))
		return;
	if (weft__topic_socket_is_half_full(connection))
		filter = TOPIC_LOSS_ANY;
	if (!send_kind(connection, WILL_ALL, filter))
		return;
	connection->wills.sent = WILLS_MAX + 1;
	connection->wills.sent_filter |= filter;
}

static void send_will(struct connection *connection, struct topic_stream *stream)
{
	struct topic_core *core = &connection->endpoint->core;
	size_t len_bytes = weft__topic_first_offer(core, stream, &connection->peer);

	core->frame[TOPIC_HEADER_BYTES - 1] = TOPIC_WILL;
	if (stream->next == 1 && connection->wills.sent < WILLS_MAX && send_frame(connection, core->frame, len_bytes))
		connection->wills.sent++;
	else
		send_will_for_all(connection, weft__topic_loss_filter(stream->topic));
}

static bool needs_will(const struct connection *connection, const struct topic_stream *stream)
{
	const struct topic_reader *reader = weft__topic_reader_find(stream, &connection->peer);

	if (reader)
		return !reader->has_answered && !reader->is_closing;
	return connection->is_unanswered && weft__topic_snapshot_may_match(connection, stream->topic);
}

void weft__topic_wills_send(struct topic_endpoint *endpoint, struct topic_stream *stream)
{
	if (weft__is_replay_topic(stream->topic))
		return;
	WEFT_LIST_FOR_EACH(at, &endpoint->connections) {
		if (!needs_will(CONNECTION(at), stream) ||
		    (stream->next > 1 && !topic_is_bridge(&CONNECTION(at)->peer)))
			continue;
		send_will(CONNECTION(at), stream);
		topic_enlist(&endpoint->wills, &stream->in_wills);
		endpoint->has_wills = true;
	}
}

static bool is_announced(const struct topic_endpoint *endpoint, const struct topic_stream *stream)
{
	WEFT_LIST_FOR_EACH(at, &stream->readers)
		if (TOPIC_READER(at)->peer && !TOPIC_READER(at)->has_answered && !TOPIC_READER(at)->is_closing)
			return false;
	WEFT_LIST_FOR_EACH(at, &endpoint->connections)
		if (CONNECTION(at)->is_unanswered && needs_will(CONNECTION(at), stream))
			return false;
	return true;
}

/* The socket of a stopped peer may soon have no room for a will or a notice, so the peer gets the will for all while there is some. */
static void revoke_wills(struct connection *connection)
{
	if (connection->peer.loss.is_due)
		send_will_for_all(connection, connection->peer.loss.notice.filter);
	else if (!connection->endpoint->is_closing && weft__topic_socket_is_half_full(connection))
		send_will_for_all(connection, TOPIC_LOSS_ANY);
	else if (send_kind(connection, WILL_REVOKE, 0))
		connection->wills.sent_filter = connection->wills.sent = 0;
}

static bool needs_any_will(const struct connection *connection)
{
	WEFT_LIST_FOR_EACH(at, &connection->endpoint->wills)
		if (needs_will(connection, WEFT_CONTAINER_OF(at, struct topic_stream, in_wills)))
			return true;
	return false;
}

/* When the session closes, a peer that has not answered must not cause a false report at the others. */
void weft__topic_wills_poll(struct topic_endpoint *endpoint)
{
	WEFT_LIST_FOR_EACH(at, &endpoint->wills) {
		if (is_announced(endpoint, WEFT_CONTAINER_OF(at, struct topic_stream, in_wills)))
			weft_list_remove(at);
		else if (!endpoint->is_closing)
			return;
	}
	endpoint->has_wills = false;
	WEFT_LIST_FOR_EACH(at, &endpoint->connections)
		if (CONNECTION(at)->wills.sent && !needs_any_will(CONNECTION(at)))
			revoke_wills(CONNECTION(at));
}

/* ---- its peers ---- */

void weft__topic_wills_free(struct connection *connection)
{
	while (connection->wills.first) {
		struct topic_will *will = connection->wills.first;

		connection->wills.first = will->next;
		free(will);
	}
	connection->wills.kept = 0;
	connection->wills.kept_filter = 0;
}

void weft__topic_will_receive(struct connection *connection, const void *frame, size_t len_bytes)
{
	const struct topic_header header = topic_decode_header(&(struct weft__decoder){frame, len_bytes, false});
	struct topic_will *will = NULL;

	if (header.sequence == WILL_REVOKE) {
		weft__topic_wills_free(connection);
		return;
	}
	/* Two sessions may have two connections. */
	if (header.sequence == WILL_OFFER && connection->wills.kept < 2 * WILLS_MAX && len_bytes <= WILL_MAX_BYTES)
		will = malloc(sizeof *will + len_bytes);
	if (!will) {
		connection->wills.kept_filter |= header.sequence == WILL_ALL ? header.id : TOPIC_LOSS_ANY;
		return;
	}
	*will = (struct topic_will){connection->wills.first, len_bytes};
	memcpy(will->offer, frame, len_bytes);
	will->offer[TOPIC_HEADER_BYTES - 1] = TOPIC_OFFER;
	connection->wills.first = will;
	connection->wills.kept++;
}

void weft__topic_wills_execute(struct connection *connection)
{
	struct topic_core *core = topic_endpoint_core(connection->endpoint);

	for (const struct topic_will *will = connection->wills.first; will; will = will->next) {
		struct weft__decoder in = {will->offer, will->len_bytes, false};
		uint64_t id = topic_decode_header(&in).id;
		struct topic_offer offer;

		if (weft__topic_offer_decode(&in, &offer))
			weft__topic_loss_on_will(core, &connection->peer, offer.topic);
		if (!weft__topic_stream_find(core, id) && !weft__topic_tombstone_find(core, id))
			weft__topic_local_receive(connection, will->offer, will->len_bytes);
	}
	if (connection->wills.kept_filter)
		weft__topic_loss_report(core, &connection->peer, 0, connection->wills.kept_filter);
	weft__topic_wills_free(connection);
}
