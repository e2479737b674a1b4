/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Close frames, which tell a peer that it gets no more of a stream.
 *
 * The close that answers a withdrawn interest can cross a new subscription. The upstream offers the stream again when it learns of
 * that one, so the receiver waits for the offer before it reports that contact is lost.
 *
 * That offer can also overtake the close, since they take different routes. So readers and closes have increasing generation
 * numbers, and a close that is older than the offered reader is ignored.
 */
#include "topic/loss.h"

#include <stdatomic.h>

/* The counter is shared, because another shard may have had the stream. */
uint64_t weft__topic_next_generation(void)
{
	static _Atomic uint64_t latest; /* relaxed: it pairs with nothing */

	return atomic_fetch_add_explicit(&latest, 1, memory_order_relaxed) + 1;
}

static bool may_be_withdrawn(struct topic_core *core, const struct topic_peer *peer, uint64_t id)
{
	const struct topic_stream *stream = weft__topic_stream_find(core, id);

	/* Between hosts, the answer to a late acknowledgement takes another lane, and can overtake the reader's own close. */
	if (peer->zone == TOPIC_ZONE_HOSTS && !(stream && weft__topic_reader_find(stream, peer)))
		return true;
	return stream && !weft__topic_peer_wants(core, peer, stream->topic);
}

bool weft__topic_send_close(struct topic_core *core, struct topic_route route, uint64_t id)
{
	struct weft__encoder out = topic_frame(core, TOPIC_CLOSE, id,
					       may_be_withdrawn(core, route.peer, id) ? TOPIC_CLOSE_WITHDRAWN : 0);

	weft__encode_uint(&out, weft__topic_next_generation(), 8);
	return route.peer->transport->send(&route, out.buffer, out.len_bytes) == 0;
}

void weft__topic_queue_close(struct topic_core *core, struct topic_route route, uint64_t id)
{
	struct topic_peer_window *window = &route.peer->window;

	if (!window->close_count && weft__topic_send_close(core, route, id))
		return;
	if (window->close_count == window->close_capacity) {
		uint32_t capacity = 2 * window->close_capacity + 64;
		void *closes = window->close_count < TOPIC_BRIDGE_STREAMS_MAX /* more are repeats */
				       ? realloc(window->closes, capacity * sizeof *window->closes)
				       : NULL;

		if (!closes)
			return;
		window->closes = closes;
		window->close_capacity = capacity;
	}
	window->closes[window->close_count++] = (struct topic_close){id, route.data_worker};
	core->close_count++;
	core->are_closes_due = true;
}

void weft__topic_closes_send(struct topic_core *core)
{
	core->are_closes_due = false;
	WEFT_LIST_FOR_EACH(at, &core->peers) {
		struct topic_peer *peer = TOPIC_PEER(at);

		for (; peer->window.close_count && !topic_is_away(peer);
		     peer->window.close_count--, core->close_count--) {
			const struct topic_close *close = &peer->window.closes[peer->window.close_count - 1];
			const struct topic_stream *stream = weft__topic_stream_find(core, close->id);
			const struct topic_route route = {.peer = peer, .data_worker = close->data_worker};

			if (!(stream && weft__topic_reader_find(stream, peer)) && /* it is offered again */
			    !weft__topic_send_close(core, route, close->id))
				break;
		}
		if (!peer->window.close_count || topic_is_away(peer)) /* one that returns is asked for its streams */
			weft__topic_closes_free(core, peer);
	}
	if (core->close_count)
		core->deadline_ns = topic_min(core->deadline_ns, core->now_ns + TOPIC_HEARTBEAT_NS);
}

void weft__topic_closes_free(struct topic_core *core, struct topic_peer *peer)
{
	core->close_count -= peer->window.close_count;
	free(peer->window.closes);
	peer->window.closes = NULL;
	peer->window.close_count = peer->window.close_capacity = 0;
}

/* A recent subscription may be held up by an outage that is not detected yet. */
static uint64_t reoffer_deadline(const struct topic_core *core, const struct topic_stream *stream)
{
	int bit = __builtin_ctzll(weft__topic_loss_filter(stream->topic));
	uint64_t subscribed_ns = core->is_bridge ? core->losses.subscribed_ns[bit] : core->barriers.subscribed.began_ns;

	return topic_max(core->now_ns + TOPIC_REOFFER_NS, subscribed_ns + TOPIC_DETECTION_NS);
}

void weft__topic_close_receive(struct topic_core *core, struct topic_stream *stream, uint64_t reason,
			       uint64_t generation)
{
	if (generation && generation < stream->offer.generation)
		return;
	if (reason != TOPIC_CLOSE_WITHDRAWN || weft_list_empty(&stream->readers)) {
		weft__topic_stream_detach(core, stream);
		return;
	}
	weft__topic_stream_set_state(core, stream, TOPIC_STREAM_WITHDRAWN, stream->upstream);
	stream->reoffer_deadline_ns = reoffer_deadline(core, stream);
	stream->required_ended = 0; /* upstream has counted these ends, and its next reader must not judge them again */
}

/* An upstream that is away cannot offer, so the stream waits for it like one that is not withdrawn. */
void weft__topic_withdrawn_poll(struct topic_core *core, struct topic_stream *stream)
{
	if (!weft_list_empty(&stream->readers) && topic_is_away(stream->upstream))
		return;
	if (weft_list_empty(&stream->readers) || core->now_ns >= stream->reoffer_deadline_ns)
		weft__topic_stream_detach(core, stream);
	else
		topic_wake_at(core, stream, stream->reoffer_deadline_ns);
}
