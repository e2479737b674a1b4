/* SPDX-License-Identifier: Apache-2.0 */
/*
 * From the network to leaves. A packet goes to the connection that its steering bytes name, to the queue's direct port, or to the
 * queue that should have received it.
 */
#include "member/switch_private.h"

#include <sys/param.h>
#include <weft/errors.h>

#define CONNECT_SPAN_NS UINT64_C(1000000)
/* A shorter run is copied, so that a leaf's quota bounds the memory that it holds. */
#define LEND_MIN_BYTES 8192u

static unsigned int steer_of(const struct weft_net_rx *packet)
{
	const unsigned char *bytes = packet->data;

	return (unsigned int)(bytes[0] << 8 | bytes[1]);
}

/* Limits connect requests, which cost the leaf and us. One host gets no more than is left for others. Senders retry. */
static bool admit_connect(struct weft_switch_queue *queue, const struct weft_net_address *from)
{
	struct weft_switch *sw = queue->sw;
	uint64_t now_ns = weft_worker_now(queue->worker);
	struct weft_net_address host = *from;
	unsigned int same = 0;

	if (sw->opts.driver->host)
		sw->opts.driver->host(from, &host);
	if (now_ns - sw->connects_ns >= CONNECT_SPAN_NS) {
		sw->connects_ns = now_ns;
		sw->connect_count = 0;
	}
	for (unsigned int i = 0; i < sw->connect_count; i++)
		same += memcmp(&sw->connect_hosts[i], &host, sizeof host) == 0;
	if (sw->connect_count + same >= SWITCH_CONNECTS_MAX)
		return false;
	sw->connect_hosts[sw->connect_count++] = host;
	return true;
}

/* ---- to a connection ---- */

static void count_received(struct switch_line *line, const struct weft_net_rx *packets, unsigned int count,
			   bool is_copied)
{
	uint64_t len_bytes = (uint64_t)(count - 1) * packets[0].len_bytes + packets[count - 1].len_bytes;

	line->counts.rx_packets += count;
	line->counts.rx_bytes += len_bytes;
	weft__switch_count_load(line->queue, &line->rx_load, len_bytes);
	line->queue->counts.copies += is_copied ? count : 0;
	line->queue->counts.copied_bytes += is_copied ? len_bytes : 0;
}

void weft__switch_hand_over(struct switch_line *line, const struct weft_net_rx *packet)
{
	struct member_ends ends = {packet->from, packet->to};
	struct weft_net_piece pieces[] = {{.data = &ends, .len_bytes = sizeof ends},
					  {.data = packet->data, .len_bytes = packet->len_bytes}};
	struct member_meta meta = {.kind = MEMBER_PACKET,
				   .ecn = packet->ecn,
				   .capacity_kib = line->queue->capacity.leaf_kib,
				   .delay_us = line->queue->delay_us};

	if (packet->len_bytes <= MEMBER_TAKES_BYTES &&
	    weft__member_put(line->path, line->queue->pool, meta, pieces, 2) == 0)
		count_received(line, packet, 1, true);
	else
		line->counts.rx_dropped++;
}

/* How many packets from the first on make a burst. */
static unsigned int burst_length(const struct weft_net_rx *packets, unsigned int count)
{
	uint32_t each = packets[0].len_bytes;
	unsigned int n = 1;

	while (n < count && packets[n - 1].len_bytes == each && packets[n].len_bytes <= each &&
	       (n + 1) * each <= MEMBER_BURST_BYTES && steer_of(&packets[n]) == steer_of(packets) &&
	       packets[n].ecn == packets[0].ecn &&
	       memcmp(&packets[n].from, &packets[0].from, sizeof packets->from) == 0 &&
	       memcmp(&packets[n].to, &packets[0].to, sizeof packets->to) == 0)
		n++;
	return n;
}

/* How many packets from the first on lie back to back. */
static unsigned int contiguous_length(const struct weft_net_rx *packets, unsigned int count)
{
	unsigned int n = 1;

	while (n < count && packets[n].data == (const char *)packets[n - 1].data + packets[n - 1].len_bytes)
		n++;
	return n;
}

/* The buffer of the queue's pool that holds the packets, or NULL. */
static struct weft_buf *buffer_of(struct weft_net_port *nic, const struct weft_net_rx *packets, unsigned int count)
{
	if (!nic->driver->rx_buffer || contiguous_length(packets, count) < count)
		return NULL;
	return nic->driver->rx_buffer(nic, packets[0].data);
}

static void forward_burst(struct switch_line *line, const struct weft_net_rx *packets, unsigned int count)
{
	struct weft_switch_queue *queue = line->queue;
	uint32_t len_bytes = (count - 1) * packets[0].len_bytes + packets[count - 1].len_bytes;
	struct weft_buf *buf = len_bytes >= LEND_MIN_BYTES ? buffer_of(queue->card, packets, count) : NULL;
	struct member_ends ends = {packets[0].from, packets[0].to};
	struct member_meta meta = {.kind = MEMBER_BURST_ENDS,
				   .capacity_kib = queue->capacity.leaf_kib,
				   .delay_us = queue->delay_us};
	struct weft_net_piece pieces[MEMBER_BURST] = {{.data = &ends, .len_bytes = sizeof ends}};
	int rc = weft__member_put(line->path, NULL, meta, pieces, 1);

	meta = (struct member_meta){.kind = MEMBER_PACKETS,
				    .ecn = packets[0].ecn,
				    .packet_bytes = (uint16_t)packets[0].len_bytes};
	for (unsigned int i = 0; i < count; i++)
		pieces[i] = (struct weft_net_piece){.data = packets[i].data, .len_bytes = packets[i].len_bytes};
	if (rc == 0)
		rc = buf ? weft__member_lend(line->path, meta, buf, packets[0].data, len_bytes, 0)
			 : weft__member_lend_copy(line->path, queue->pool, meta, pieces, count, 0);
	if (rc == 0)
		count_received(line, packets, count, !buf);
	for (unsigned int i = 0; rc < 0 && i < count; i++) /* short ones need neither a buffer nor quota */
		weft__switch_hand_over(line, &packets[i]);
}

/* Returns how many packets it has dealt with. */
static unsigned int forward(struct switch_line *line, const struct weft_net_rx *packets, unsigned int count)
{
	unsigned int contiguous;

	if (!line->takes_bursts || packets[0].len_bytes > MEMBER_TAKES_BYTES) {
		weft__switch_hand_over(line, packets);
		return 1;
	}
	count = burst_length(packets, count);
	contiguous = contiguous_length(packets, count);
	if (contiguous > 1 || (packets[0].len_bytes >= LEND_MIN_BYTES && line->queue->card->driver->rx_buffer))
		count = contiguous; /* the next datagram is in another buffer */
	if (count > 1 || packets[0].len_bytes >= LEND_MIN_BYTES)
		forward_burst(line, packets, count);
	else
		weft__switch_hand_over(line, packets);
	return count;
}

/* ---- a burst from the network ---- */

static void dispatch_unsteered(struct weft_switch_queue *queue, const struct weft_net_rx *packet)
{
	char name[WEFT_SWITCH_NAME_MAX + 1];
	struct switch_line *line;

	if (weft__switch_reset_received(queue, packet) ||
	    !queue->sw->opts.wanted(packet->data, packet->len_bytes, name) || !admit_connect(queue, &packet->from))
		return;
	line = weft__switch_listener(queue->sw, name);
	if (line)
		weft__switch_hand_over(line, packet);
}

/* Of packets that are not for the direct port. Returns how many it has dealt with. */
static unsigned int dispatch(struct weft_switch_queue *queue, const struct weft_net_rx *packets, unsigned int count)
{
	struct weft_switch *sw = queue->sw;
	unsigned int steer = steer_of(packets), port = steer % MEMBER_STRIDE;
	struct weft_switch_queue *owner = &sw->queues[weft_net_queue_of(steer, sw->queue_count)];
	const struct switch_leaf *leaf = &sw->leaves[steer / MEMBER_STRIDE];

	if (owner != queue)
		weft__switch_handoff_send(queue, owner, packets);
	else if (!steer)
		dispatch_unsteered(queue, packets);
	else if (port < WEFT_NET_PORTS_MAX && leaf->lines[port])
		return forward(leaf->lines[port], packets, count);
	else
		weft__switch_reset_send(queue, leaf, packets);
	return 1;
}

static unsigned int receive(struct weft_switch_queue *queue, struct weft_net_rx *packets, unsigned int max)
{
	struct weft_net_port *nic = queue->card;
	unsigned int count = WEFT_UNLIKELY(queue->handoff.is_due) ? weft__switch_handoff_receive(queue, packets, max)
								  : 0;

	if (count)
		return count;
	count = nic->rx(nic, packets, max);
	if (count) {
		uint64_t delay_us = (weft_worker_renew_now(queue->worker) - queue->drained_ns) / 1000;

		queue->delay_us = (uint16_t)MIN(delay_us, UINT16_MAX);
	}
	if (count < (nic->driver->caps & WEFT_NET_SHORT_BURSTS ? 1 : MIN(nic->max_burst, max)))
		queue->drained_ns = weft_worker_now(queue->worker);
	return count;
}

unsigned int weft__switch_from_network(struct weft_switch_queue *queue, struct weft_net_rx *packets, unsigned int max,
				       unsigned int *direct_count)
{
	unsigned int count = receive(queue, packets, MIN(max, MEMBER_BURST)), kept = 0;
	uint64_t kept_bytes = 0;
	size_t wants_bytes;

	for (unsigned int i = 0; i < count;) {
		if (!queue->direct.steer || steer_of(&packets[i]) != queue->direct.steer) {
			i += dispatch(queue, &packets[i], count - i);
			continue;
		}
		kept_bytes += packets[i].len_bytes;
		if (kept != i)
			packets[kept] = packets[i];
		kept++;
		i++;
	}
	if (kept) {
		queue->direct.counts.rx_packets += kept;
		queue->direct.counts.rx_bytes += kept_bytes;
		weft__switch_count_load(queue, &queue->direct.rx_load, kept_bytes);
	}
	*direct_count = kept;
	wants_bytes = count ? weft_pool_wants(queue->pool) : 0;
	if (wants_bytes && queue->sw->opts.more_memory)
		queue->sw->opts.more_memory(queue->user, wants_bytes);
	return count;
}
