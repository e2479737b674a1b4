/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What the origin and the relays do alike: they pass packets on to their children, and combine the children's progress.
 */
#include "topic/tree/tree.h"

bool weft__topic_packet_fill(struct topic_core *core, struct topic_packet *packet, struct iovec data)
{
	struct weft_error_scope scope;
	struct weft_loan *loan = NULL;

	weft_error_scope_begin(&scope);
	(void)weft_loan_get(core->worker, data.iov_len, &loan);
	weft_error_scope_end(&scope, 0);
	packet->storage = (struct topic_storage){loan, loan ? NULL : weft__topic_buffer_new(data.iov_len)};
	packet->len_bytes = (uint32_t)data.iov_len;
	if (!loan && !packet->storage.buffer)
		return false;
	memcpy(loan ? weft_loan_data(loan) : packet->storage.buffer->bytes, data.iov_base, data.iov_len);
	return true;
}

void weft__topic_forwarder_push(struct topic_forwarder *forwarder, const struct topic_packet *packet)
{
	WEFT_ASSERT(forwarder->next - forwarder->first < TOPIC_TREE_PACKETS);
	forwarder->packets[forwarder->next++ % TOPIC_TREE_PACKETS] = *packet;
}

static void release_before(struct topic_forwarder *forwarder, uint64_t end)
{
	while (forwarder->first < end)
		weft__topic_storage_release(&forwarder->packets[forwarder->first++ % TOPIC_TREE_PACKETS].storage);
}

static bool send_next(const struct topic_stream *stream, const struct topic_forwarder *forwarder,
		      struct topic_child *child)
{
	const struct topic_packet *packet = &forwarder->packets[child->sent % TOPIC_TREE_PACKETS];
	const struct topic_route route = {child->peer, child->data_worker, stream->lane, false};
	const struct iovec copy = {packet->storage.buffer ? packet->storage.buffer->bytes : NULL, packet->len_bytes};

	return !topic_is_away(child->peer) &&
	       child->peer->transport->send_packet(&route, packet->tag, packet->word, copy, packet->storage.loan) == 0;
}

/* A link that has failed needs no handling here: the origin's next probe does not pass it. */
void weft__topic_forwarder_send(struct topic_core *core, struct topic_stream *stream, struct topic_forwarder *forwarder)
{
	uint64_t least = forwarder->next;

	for (struct topic_child *child = forwarder->children; child < forwarder->children + forwarder->child_count;
	     child++) {
		while (child->sent < forwarder->next && send_next(stream, forwarder, child))
			child->sent++;
		least = topic_min(least, child->sent);
	}
	release_before(forwarder, least);
	if (least < forwarder->next)
		topic_wake_at(core, stream, core->now_ns + TOPIC_ACK_DELAY_NS);
}

void weft__topic_forwarder_clear(struct topic_forwarder *forwarder)
{
	release_before(forwarder, forwarder->next);
}

bool weft__topic_progress_receive(struct topic_forwarder *forwarder, const struct topic_peer *peer,
				  struct weft__decoder *in)
{
	struct topic_progress progress = {.packets = weft__decode_uint(in, 8)};

	progress.acked = weft__decode_uint(in, 8);
	for (unsigned int i = 0; i < forwarder->child_count && !in->failed; i++)
		if (forwarder->children[i].peer == peer)
			forwarder->children[i].progress = progress;
	return !in->failed;
}

struct topic_progress weft__topic_progress_combine(const struct topic_forwarder *forwarder, struct topic_progress own)
{
	for (unsigned int i = 0; i < forwarder->child_count; i++) {
		own.packets = topic_min(own.packets, forwarder->children[i].progress.packets);
		own.acked = topic_min(own.acked, forwarder->children[i].progress.acked);
	}
	return own;
}
