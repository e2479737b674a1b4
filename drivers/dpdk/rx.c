/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Receiving. A port looks into its own queue and, in turns, into one of the others, whose workers may be asleep; what it
 * finds for other ports goes into their rings. What is handed up stays in its buffer until the next time.
 */
#include "dpdk/dpdk.h"

#include <string.h>

#define WORD 8u
#define VECTOR 8u /* vector PMDs round a burst down to this, and receive nothing if asked for fewer */
#define ANSWER_LOOKS 24u
/* Since its own worker has looked into a queue: longer than the 32 busy turns after which he looks at the clock. */
#define OTHERS_NS UINT64_C(1000000)

/* Bytes that follow headers of another length than the buffers were laid out for. */
static __attribute__((noinline, cold)) void align(struct dpdk_port *port, struct weft_net_rx *packet)
{
	/* In front of them are headers, which have been read. */
	void *to = (void *)((uintptr_t)packet->data / WORD * WORD);

	packet->data = memmove(to, packet->data, packet->len_bytes);
	port->stats.copies++;
	port->stats.copied_bytes += packet->len_bytes;
}

static void hand_up(struct dpdk_port *port, struct rte_mbuf *mbuf, struct weft_net_rx *packet)
{
	packet->to = (struct weft_net_address){0};
	port->held[port->held_count++] = mbuf;
	port->stats.rx_packets++;
	port->stats.rx_bytes += packet->len_bytes;
}

static __attribute__((noinline, cold)) void drop(struct dpdk_port *port, struct rte_mbuf *mbuf)
{
	port->stats.rx_dropped++;
	rte_pktmbuf_free(mbuf);
}

/* For a ring: the buffer has what the frame carried, and who sent it beside that. */
static void pack(struct rte_mbuf *mbuf, const struct weft_net_rx *packet)
{
	mbuf->data_off = (uint16_t)RTE_PTR_DIFF(packet->data, mbuf->buf_addr);
	mbuf->data_len = (uint16_t)packet->len_bytes;
	mbuf->pkt_len = packet->len_bytes;
	weft__dpdk_meta_of(mbuf)->from = packet->from;
	weft__dpdk_meta_of(mbuf)->ecn = packet->ecn;
}

/* The pool is sized for two full rings. More stalled workers must not take the buffers that keepalives need to arrive. */
static bool is_over_share(const struct dpdk_net *net, const struct rte_ring *ring)
{
	return rte_ring_count(ring) >= DPDK_RING_PACKETS / 4 &&
	       rte_mempool_avail_count(net->device.pool) < DPDK_RING_PACKETS / 2;
}

/* Gives it to the port that it names. */
static __attribute__((noinline)) void hand_over(struct dpdk_port *port, struct rte_mbuf *mbuf,
						const struct weft_net_rx *packet)
{
	struct dpdk_net *net = port->net;
	unsigned int index = weft__dpdk_port_for(net, packet->data);
	struct rte_ring *ring = NULL;

	pack(mbuf, packet);
	if (net->any_index &&
	    (index >= WEFT_NET_PORTS_MAX || !atomic_load_explicit(&net->open[index], memory_order_relaxed)))
		index = 0;
	/* acquire: pairs with the release of port_open, after which there is a ring. */
	if (index < WEFT_NET_PORTS_MAX && atomic_load_explicit(&net->open[index], memory_order_acquire))
		ring = atomic_load_explicit(&net->rings[index], memory_order_relaxed);
	if (!ring || is_over_share(net, ring) || rte_ring_enqueue(ring, mbuf) != 0)
		drop(port, mbuf);
	else if (!index)
		weft__dpdk_door_knock(net);
}

/* NONE says of UDP that nobody has summed it yet, since it has not left the machine: vhost and virtio have it so. */
static unsigned int checked(const struct rte_mbuf *mbuf)
{
	uint64_t udp = mbuf->ol_flags & RTE_MBUF_F_RX_L4_CKSUM_MASK;
	unsigned int flags = 0;

	if ((mbuf->ol_flags & RTE_MBUF_F_RX_IP_CKSUM_MASK) == RTE_MBUF_F_RX_IP_CKSUM_GOOD)
		flags |= FRAME_CHECKED_IP;
	if (udp == RTE_MBUF_F_RX_L4_CKSUM_GOOD || udp == RTE_MBUF_F_RX_L4_CKSUM_NONE)
		flags |= FRAME_CHECKED_UDP;
	return flags;
}

/* A frame that carries no packet. */
static __attribute__((noinline, cold)) void take_other(struct dpdk_port *port, struct rte_mbuf *mbuf,
						       const struct eth_frame *frame)
{
	switch (frame->kind) {
	case FRAME_QUESTION:
	case FRAME_ANSWER:
		weft__dpdk_heard(port, frame);
		break;
	case FRAME_FAREWELL:
		if (port->net->device.apart)
			atomic_store_explicit(&port->net->device.parted, true, memory_order_relaxed);
		break;
	case FRAME_UDP:
	case FRAME_BAD:
		port->stats.rx_dropped++;
		break;
	case FRAME_FOREIGN:
		break;
	}
	rte_pktmbuf_free(mbuf);
}

/* What came; true if it is in *packet. */
static __attribute__((flatten, noinline)) bool take_frame(struct dpdk_port *port, struct rte_mbuf *mbuf,
							  struct weft_net_rx *packet)
{
	const uint8_t *bytes;
	struct eth_frame frame;

	if (rte_pktmbuf_linearize(mbuf) < 0) {
		drop(port, mbuf);
		return false;
	}
	if (!weft__dpdk_untag(&port->net->device, mbuf)) {
		take_other(port, mbuf, &(struct eth_frame){.kind = FRAME_FOREIGN});
		return false;
	}
	bytes = rte_pktmbuf_mtod(mbuf, const uint8_t *);
	weft__eth_frame_read(bytes, mbuf->data_len, &port->net->own, port->net->checked | checked(mbuf), &frame);
	if (frame.kind != FRAME_UDP || frame.payload_bytes < WEFT_NET_STEER_BYTES) {
		take_other(port, mbuf, &frame);
		return false;
	}
	packet->data = bytes + frame.payload_at;
	packet->len_bytes = frame.payload_bytes;
	packet->ecn = frame.ecn;
	weft__dpdk_address_of(&frame.from, &packet->from);
	if ((uintptr_t)packet->data % WORD)
		align(port, packet);
	if (weft__dpdk_port_for(port->net, packet->data) != port->base.index) {
		hand_over(port, mbuf, packet);
		return false;
	}
	hand_up(port, mbuf, packet);
	return true;
}

/* The same of a plain frame for this port. False: it is for take_frame. */
static bool take_plain(struct dpdk_port *port, struct rte_mbuf *mbuf, struct weft_net_rx *packet)
{
	const uint8_t *bytes = rte_pktmbuf_mtod(mbuf, const uint8_t *), *payload = bytes + FRAME_V4_HEAD_BYTES;
	const uint8_t *ip = bytes + FRAME_ETHER_BYTES;
	const struct dpdk_net *net = port->net;
	uint32_t len_bytes = WEFT_LIKELY(net->reads_plain) ? weft__frame_plain_read(bytes, mbuf->data_len, &net->plain)
							   : 0;

	if (WEFT_UNLIKELY(len_bytes < WEFT_NET_STEER_BYTES || (uintptr_t)payload % WORD) ||
	    WEFT_UNLIKELY(weft__dpdk_port_for(net, payload) != port->base.index))
		return false;
	packet->data = payload;
	packet->len_bytes = len_bytes;
	packet->ecn = ip[V4_TOS] & WEFT_ECN_CE;
	weft__ip_address_join(4, ip + V4_FROM, weft__get16(ip + V4_BYTES + UDP_FROM), &packet->from);
	hand_up(port, mbuf, packet);
	return true;
}

static __attribute__((noinline, flatten)) unsigned int take_frames(struct dpdk_port *port, struct rte_mbuf **mbufs,
								   unsigned int count, struct weft_net_rx *packets)
{
	unsigned int up = 0;

	for (unsigned int i = 0; i < count; i++)
		up += take_plain(port, mbufs[i], &packets[up]) || take_frame(port, mbufs[i], &packets[up]);
	return up;
}

/*
 * Whether somebody has to look into a queue. Another worker's is left to him while he looks himself: who is stopped by the
 * system in the middle of a look, as a runner is that shares a core with a worker, would keep him out for long.
 */
static bool needs_look(struct dpdk_port *port, uint16_t queue)
{
	struct dpdk_turn *turn = &port->net->device.rx[queue];
	uint64_t now_ns = weft_worker_now(port->worker);

	/* relaxed: nothing else is read by it. */
	if (port->owns_queue && queue == port->queue) {
		atomic_store_explicit(&turn->looked_ns, now_ns, memory_order_relaxed);
		return true;
	}
	return now_ns > atomic_load_explicit(&turn->looked_ns, memory_order_relaxed) + OTHERS_NS;
}

static unsigned int look_into(struct dpdk_port *port, uint16_t queue, unsigned int looks, struct weft_net_rx *packets,
			      unsigned int max)
{
	struct dpdk_device *device = &port->net->device;
	struct rte_mbuf *mbufs[DPDK_BURST];
	unsigned int count = 0;

	if (!needs_look(port, queue) || !weft__dpdk_take(&device->rx[queue]))
		return 0;
	/* Under the turn, since a device that is started again is nobody's. */
	while (!count && looks-- && weft__dpdk_line_is_open(device))
		count = rte_eth_rx_burst(device->id, queue, mbufs, (uint16_t)max);
	weft__dpdk_leave(&device->rx[queue]);
	if (count)
		port->answer_turns = 0;
	if (WEFT_LIKELY(count == 1 && take_plain(port, mbufs[0], packets)))
		return 1;
	return count ? take_frames(port, mbufs, count, packets) : 0;
}

static __attribute__((noinline, flatten)) unsigned int look_into_another(struct dpdk_port *port,
									 struct weft_net_rx *packets, unsigned int max)
{
	port->other = (uint16_t)((port->other + 1) % port->net->device.queue_count);
	return port->other != port->queue ? look_into(port, port->other, 1, packets, max) : 0;
}

/* An answer that is on its way is met sooner here than after another whole turn. */
static unsigned int count_looks(struct dpdk_port *port)
{
	if (!port->answer_turns || port->net->device.calls_system)
		return 1;
	if (port->answer_turns-- == DPDK_ANSWER_TURNS)
		weft__dpdk_warm_up(port);
	return ANSWER_LOOKS;
}

static unsigned int look_into_queues(struct dpdk_port *port, struct weft_net_rx *packets, unsigned int max)
{
	unsigned int count = look_into(port, port->queue, count_looks(port), packets, max);

	if (WEFT_UNLIKELY(port->net->device.queue_count > 1) && count < max)
		count += look_into_another(port, packets + count, max - count);
	return count;
}

static void release(struct dpdk_port *port)
{
	if (port->held_count == 1)
		rte_pktmbuf_free(port->held[0]);
	else if (port->held_count)
		rte_pktmbuf_free_bulk(port->held, port->held_count);
	port->held_count = 0;
}

static __attribute__((noinline)) unsigned int take_handed_over(struct dpdk_port *port, struct weft_net_rx *packets,
							       unsigned int max)
{
	struct rte_mbuf *mbufs[DPDK_BURST];
	unsigned int count = rte_ring_dequeue_burst(port->ring, (void **)mbufs, max > VECTOR ? max - VECTOR : max,
						    NULL);

	for (unsigned int i = 0; i < count; i++) {
		packets[i].data = rte_pktmbuf_mtod(mbufs[i], const void *);
		packets[i].len_bytes = mbufs[i]->data_len;
		packets[i].ecn = weft__dpdk_meta_of(mbufs[i])->ecn;
		packets[i].from = weft__dpdk_meta_of(mbufs[i])->from;
		hand_up(port, mbufs[i], &packets[i]);
	}
	return count;
}

/* Fewer than a vector: a whole one is received into the port's ring. */
static __attribute__((noinline, cold)) unsigned int take_few(struct dpdk_port *port, struct weft_net_rx *packets,
							     unsigned int max)
{
	struct weft_net_rx vector[VECTOR];
	unsigned int count = rte_ring_count(port->ring) < VECTOR ? look_into_queues(port, vector, VECTOR) : 0;

	for (unsigned int i = 0; i < count; i++) {
		/* They are counted when they leave the ring. */
		port->stats.rx_packets--;
		port->stats.rx_bytes -= vector[i].len_bytes;
		pack(port->held[i], &vector[i]);
		if (rte_ring_enqueue(port->ring, port->held[i]) != 0)
			drop(port, port->held[i]);
	}
	port->held_count = 0;
	return take_handed_over(port, packets, max);
}

__attribute__((flatten)) unsigned int weft__dpdk_rx(struct weft_net_port *base, struct weft_net_rx *packets,
						    unsigned int max)
{
	struct dpdk_port *port = weft__dpdk_port_of(base);
	unsigned int count = 0;

	weft__dpdk_join();
	release(port);
	if (WEFT_UNLIKELY(max < VECTOR || max > DPDK_BURST)) {
		if (max < VECTOR)
			return take_few(port, packets, max);
		max = DPDK_BURST;
	}
	if (!rte_ring_empty(port->ring)) {
		count = take_handed_over(port, packets, max);
		port->answer_turns = 0;
	}
	if (count < max)
		count += look_into_queues(port, packets + count, max - count);
	return count;
}

void weft__dpdk_rx_forget(struct dpdk_port *port)
{
	struct rte_mbuf *mbufs[DPDK_BURST];
	unsigned int count;

	release(port);
	while ((count = rte_ring_dequeue_burst(port->ring, (void **)mbufs, DPDK_BURST, NULL)) > 0)
		rte_pktmbuf_free_bulk(mbufs, count);
}
