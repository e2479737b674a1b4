/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A member of a stream's trees. It forwards packets as they arrive, whatever its own subscribers do, and merges those of both
 * trees by their numbers. It then receives them as if the origin had sent them directly. If anything is wrong, it leaves the trees
 * and sends the origin a seek.
 */
#include "topic/aggregate.h"
#include "topic/run.h"
#include "topic/tree/tree.h"

/* A leaf of the first tree reports its progress after so much. Its ancestors pass on every change. */
#define REPORT_PACKETS 8u
#define REPORT_BYTES (64u << 10)

void weft__topic_relay_leave(struct topic_core *core, struct topic_stream *stream)
{
	struct topic_relay *relay = stream->fan_out.relay;

	if (!relay)
		return;
	for (unsigned int i = 0; i < TOPIC_TREE_PACKETS; i++)
		weft__topic_storage_release(&relay->early[i].storage);
	weft__topic_forwarder_clear(&relay->forwarder);
	weft_hash_table_remove(&core->relays, &relay->by_id);
	free(relay);
	stream->fan_out.relay = NULL;
}

static void fail(struct topic_core *core, struct topic_stream *stream)
{
	weft__topic_relay_leave(core, stream);
	topic_request_ack(stream, TOPIC_ACK_SEEK);
	topic_touch(core, stream);
}

void weft__topic_relay_forget(struct topic_core *core, struct topic_stream *stream, const struct topic_peer *peer)
{
	const struct topic_relay *relay = stream->fan_out.relay;
	bool is_used = relay->origin == peer || relay->parents[0] == peer || relay->parents[1] == peer;

	for (unsigned int i = 0; i < relay->forwarder.child_count; i++)
		is_used |= relay->forwarder.children[i].peer == peer;
	if (is_used)
		fail(core, stream);
}

/* ---- joining ---- */

static struct topic_peer *find_host(const struct topic_core *core, uint64_t id)
{
	WEFT_LIST_FOR_EACH(at, &core->peers)
		if (TOPIC_PEER(at)->zone == TOPIC_ZONE_HOSTS && TOPIC_PEER(at)->id == id)
			return TOPIC_PEER(at);
	return NULL;
}

static bool decode_join(const struct topic_core *core, struct topic_relay *relay, struct weft__decoder *in)
{
	for (unsigned int tree = 0; tree < TOPIC_TREES; tree++) {
		uint64_t id = weft__decode_uint(in, 8);
		uint8_t data_worker = topic_decode_worker(in);

		relay->parents[tree] = id ? find_host(core, id) : relay->origin;
		if (tree == 0)
			relay->parent_worker = id ? data_worker : relay->stream->offer.data_worker;
	}
	for (unsigned int i = 0; in->left_bytes && !in->failed; i++) {
		struct topic_child child = {.peer = find_host(core, weft__decode_uint(in, 8))};
		uint64_t tree;

		child.data_worker = topic_decode_worker(in);
		tree = weft__decode_uint(in, 1);
		if (i == TOPIC_TREE_CHILDREN_MAX || tree >= TOPIC_TREES || (i && tree != relay->tree))
			return false;
		relay->tree = (uint8_t)tree;
		if (topic_has_direct_link(child.peer, child.data_worker) &&
		    weft__topic_may_read(core, child.peer, relay->stream->topic))
			relay->forwarder.children[relay->forwarder.child_count++] = child;
		else
			relay->unreachable |= (uint8_t)(1u << i);
	}
	return !in->failed;
}

/* Without memory it does not reply, and the origin goes on without it. */
static bool join(struct topic_core *core, struct topic_stream *stream, uint64_t trees_id, struct weft__decoder *in)
{
	struct topic_relay *relay = weft_hash_table_reserve(&core->relays, core->relays.count + 1)
					    ? calloc(1, sizeof *relay)
					    : NULL;

	if (!relay)
		return true;
	relay->id = trees_id;
	relay->stream = stream;
	relay->origin = stream->upstream;
	relay->is_join_reply_due = true;
	if (!decode_join(core, relay, in) || weft_hash_table_first(&core->relays, trees_id)) {
		free(relay);
		return false;
	}
	weft_hash_table_insert(&core->relays, &relay->by_id, trees_id);
	stream->fan_out.relay = relay;
	return true;
}

bool weft__topic_relay_receive(struct topic_core *core, struct topic_stream *stream, struct topic_peer *peer,
			       unsigned int type, uint64_t trees_id, struct weft__decoder *in)
{
	struct topic_relay *relay = stream->fan_out.relay;

	if (type == TOPIC_TREE_PROGRESS)
		return !relay || relay->id != trees_id || weft__topic_progress_receive(&relay->forwarder, peer, in);
	if (type > TOPIC_TREE_LEAVE || !topic_is_fed_by(stream, peer) ||
	    (type == TOPIC_TREE_JOIN && relay && relay->id == trees_id))
		return true;
	if (relay)
		topic_request_ack(stream, TOPIC_ACK_NOW);
	weft__topic_relay_leave(core, stream);
	return type == TOPIC_TREE_LEAVE || join(core, stream, trees_id, in);
}

/* ---- packets ---- */

/* Takes the packet's storage. A parent may send only the data of this stream. */
static void deliver(struct topic_core *core, struct topic_stream *stream, struct topic_packet packet)
{
	struct weft_loan *loan = packet.storage.loan;
	const struct iovec data = {loan ? weft_loan_data(loan) : packet.storage.buffer->bytes, packet.len_bytes};

	if (packet.word == TOPIC_FRAME_WORD) {
		struct weft__decoder in = {data.iov_base, data.iov_len, false};
		const struct topic_header header = topic_decode_header(&in);

		in.failed |= header.id != stream->id || data.iov_len > TOPIC_FRAME_MAX_BYTES ||
			     (header.type > TOPIC_GAP && header.type != TOPIC_TRACE);
		weft__topic_receive_body(core, stream->upstream, &header, &in);
	} else if (packet.word == TOPIC_AGGREGATE_WORD) {
		weft__topic_aggregate_receive(core, stream->upstream, stream->id, data);
	} else {
		packet.storage.loan = NULL;
		weft__topic_receive_block(core, stream->upstream, stream->id, packet.word, data, loan);
	}
	weft__topic_storage_release(&packet.storage);
}

/* False: a packet is lost, or the stream needs another position. */
static bool deliver_in_order(struct topic_core *core, struct topic_relay *relay)
{
	struct topic_stream *stream = relay->stream;

	while (stream->ack.urgency != TOPIC_ACK_SEEK && relay->early[relay->next % TOPIC_TREE_PACKETS].word) {
		struct topic_packet *slot = &relay->early[relay->next++ % TOPIC_TREE_PACKETS];
		const struct topic_packet packet = *slot;

		*slot = (struct topic_packet){0};
		relay->unreported_bytes += packet.len_bytes;
		if (packet.word != TOPIC_PROBE_WORD)
			deliver(core, stream, packet);
	}
	/* Each tree keeps the order, so a packet that both have passed will not come. */
	return stream->ack.urgency != TOPIC_ACK_SEEK && topic_min(relay->after[0], relay->after[1]) <= relay->next;
}

/* Takes the packet's storage. False: it has no place. */
static bool accept_packet(struct topic_relay *relay, unsigned int tree, struct topic_packet *packet)
{
	uint64_t number = relay->next + ((packet->tag - relay->next) & TOPIC_TREE_NUMBER_MASK);
	struct topic_packet *slot = &relay->early[number % TOPIC_TREE_PACKETS];
	struct topic_forwarder *forwarder = &relay->forwarder;

	if (number - relay->next >= TOPIC_TREE_PACKETS || slot->word || !packet->word ||
	    forwarder->next - forwarder->first == TOPIC_TREE_PACKETS) {
		weft__topic_storage_release(&packet->storage);
		return false;
	}
	*slot = *packet;
	relay->after[tree] = number + 1;
	relay->is_probe_reply_due[tree] |= packet->word == TOPIC_PROBE_WORD;
	if (tree == relay->tree && forwarder->child_count) {
		if (packet->word != TOPIC_PROBE_WORD)
			topic_storage_share(packet->storage);
		weft__topic_forwarder_push(forwarder, packet);
	}
	return true;
}

struct topic_relay *weft__topic_relay_find(struct topic_core *core, const struct topic_peer *peer, uint64_t tag)
{
	struct weft_hash_node *node = core->relays.count
					      ? weft_hash_table_first(&core->relays, tag >> TOPIC_TREE_ID_SHIFT)
					      : NULL;
	struct topic_relay *relay = node ? WEFT_CONTAINER_OF(node, struct topic_relay, by_id) : NULL;

	return relay && relay->parents[tag >> TOPIC_TREE_NUMBER_BITS & 1] == peer &&
			       topic_is_fed_by(relay->stream, relay->origin)
		       ? relay
		       : NULL;
}

void weft__topic_relay_packet(struct topic_core *core, struct topic_relay *relay, uint64_t tag, uint64_t word,
			      struct iovec data, struct weft_loan *loan)
{
	struct topic_packet packet = {tag, word, {.loan = loan}, (uint32_t)data.iov_len};
	struct topic_stream *stream = relay->stream;

	if (word == TOPIC_PROBE_WORD) {
		weft__topic_storage_release(&packet.storage);
		packet = (struct topic_packet){.tag = tag, .word = word};
	} else if (!loan && (!data.iov_len || !weft__topic_packet_fill(core, &packet, data))) {
		fail(core, stream);
		return;
	}
	if (!accept_packet(relay, tag >> TOPIC_TREE_NUMBER_BITS & 1, &packet) || !deliver_in_order(core, relay))
		fail(core, stream);
	topic_touch(core, stream);
}

/* ---- replies and progress ---- */

static bool reply(struct topic_core *core, const struct topic_relay *relay, enum topic_tree_message type,
		  unsigned int detail)
{
	struct topic_stream *stream = relay->stream;
	struct weft__encoder out = topic_tree_frame(core, stream, relay->id, type);

	weft__encode_uint(&out, stream->next, 8);
	weft__encode_uint(&out, detail, 1);
	return topic_tree_send(core, stream, relay->origin, stream->offer.data_worker, &out);
}

static void report(struct topic_core *core, struct topic_relay *relay)
{
	struct topic_stream *stream = relay->stream;
	uint64_t blocking_acked = weft__topic_stream_acked(stream, true);
	/* Only a direct acknowledgement can say that it is not complete, or that a subscriber has lost messages. */
	bool is_withheld = core->is_incomplete || weft__topic_stream_owed(stream);
	struct topic_progress progress = {relay->next, is_withheld ? 0 : topic_min(blocking_acked, stream->next)};
	bool is_due = blocking_acked != UINT64_MAX && progress.acked != relay->reported.acked;
	struct weft__encoder out;

	if (relay->tree == 0 && relay->forwarder.child_count) {
		progress = weft__topic_progress_combine(&relay->forwarder, progress);
		is_due = progress.packets != relay->reported.packets || progress.acked != relay->reported.acked;
	} else {
		is_due |= relay->next - relay->reported.packets >= REPORT_PACKETS ||
			  relay->unreported_bytes >= REPORT_BYTES;
	}
	if (!is_due || !relay->next || !relay->parents[0] || topic_is_away(relay->parents[0]))
		return;
	out = topic_tree_frame(core, stream, relay->id, TOPIC_TREE_PROGRESS);
	weft__encode_uint(&out, progress.packets, 8);
	weft__encode_uint(&out, progress.acked, 8);
	if (topic_tree_send(core, stream, relay->parents[0], relay->parent_worker, &out)) {
		relay->reported = progress;
		relay->unreported_bytes = 0;
	}
}

void weft__topic_relay_poll(struct topic_core *core, struct topic_stream *stream)
{
	struct topic_relay *relay = stream->fan_out.relay;

	if (!topic_is_fed_by(stream, relay->origin) || topic_is_away(relay->origin) ||
	    stream->ack.urgency == TOPIC_ACK_SEEK) {
		weft__topic_relay_leave(core, stream);
		return;
	}
	if (relay->is_join_reply_due)
		relay->is_join_reply_due = !reply(core, relay, TOPIC_TREE_JOINED, relay->unreachable);
	for (unsigned int tree = 0; tree < TOPIC_TREES; tree++)
		if (relay->is_probe_reply_due[tree])
			relay->is_probe_reply_due[tree] = !reply(core, relay, TOPIC_TREE_PROBE_REPLY, tree);
	report(core, relay);
	weft__topic_forwarder_send(core, stream, &relay->forwarder);
}
