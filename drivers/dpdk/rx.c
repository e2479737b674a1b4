/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Receiving. A port polls its own queue and, in turn, one of the others, whose workers may be asleep. Packets for other ports
 * go into their rings. A delivered packet stays in its mbuf until the next call.
 */
#include "dpdk/dpdk.h"

#include <string.h>

#define WORD 8u
#define VECTOR 8u /* vector PMDs round a burst down to this, and receive nothing if asked for fewer */
#define REPLY_POLLS 24u
/* Since a queue's own worker polled it: longer than the 32 busy turns after which a worker reads the clock. */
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
		weft__dpdk_wake_runner(net);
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
		weft__dpdk_neighbour_input(port, frame);
		break;
	case FRAME_FAREWELL:
		if (port->net->device.uses_interrupt_thread)
			atomic_store_explicit(&port->net->device.peer, DPDK_PEER_CLOSING, memory_order_relaxed);
		break;
	case FRAME_UDP:
	case FRAME_BAD:
		port->stats.rx_dropped++;
		break;
	case FRAME_FOREIGN:
		weft__dpdk_answer_ping(port, mbuf);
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
		rte_pktmbuf_free(mbuf);
		return false;
	}
	bytes = rte_pktmbuf_mtod(mbuf, const uint8_t *);
	weft__eth_frame_read(bytes, mbuf->data_len, &port->own, port->net->checked | checked(mbuf), &frame);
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

static bool is_predicted(const struct dpdk_predicted *predicted, const uint8_t *bytes, uint32_t len_bytes)
{
	return len_bytes == predicted->frame_bytes && len_bytes &&
	       memcmp(bytes, predicted->headers, sizeof predicted->headers) == 0 &&
	       weft__get16(bytes + sizeof predicted->headers);
}

/* False: the frame is not a plain one. */
static __attribute__((noinline, flatten)) bool predict(struct dpdk_port *port, const uint8_t *bytes,
						       uint32_t frame_bytes)
{
	struct weft_net_rx *packet = &port->predicted.packet;
	const uint8_t *ip = bytes + FRAME_ETHER_BYTES;
	uint32_t len_bytes = port->net->reads_plain ? weft__frame_plain_read(bytes, frame_bytes, &port->plain) : 0;

	if (len_bytes < WEFT_NET_STEER_BYTES)
		return false;
	memcpy(port->predicted.headers, bytes, sizeof port->predicted.headers);
	port->predicted.frame_bytes = frame_bytes;
	packet->len_bytes = len_bytes;
	packet->ecn = ip[V4_TOS] & WEFT_ECN_CE;
	weft__ip_address_join(4, ip + V4_FROM, weft__get16(ip + V4_BYTES + UDP_FROM), &packet->from);
	return true;
}

/* The same of a plain frame for this port. False: it is for take_frame. */
static bool take_plain(struct dpdk_port *port, struct rte_mbuf *mbuf, struct weft_net_rx *packet)
{
	const uint8_t *bytes = rte_pktmbuf_mtod(mbuf, const uint8_t *), *payload = bytes + FRAME_V4_HEAD_BYTES;
	const struct dpdk_net *net = port->net;

	if (WEFT_UNLIKELY(!is_predicted(&port->predicted, bytes, mbuf->data_len)) &&
	    !predict(port, bytes, mbuf->data_len))
		return false;
	if (WEFT_UNLIKELY((uintptr_t)payload % WORD) ||
	    WEFT_UNLIKELY(weft__dpdk_port_for(net, payload) != port->base.index))
		return false;
	packet->data = payload;
	packet->len_bytes = port->predicted.packet.len_bytes;
	packet->ecn = port->predicted.packet.ecn;
	packet->from = port->predicted.packet.from;
	hand_up(port, mbuf, packet);
	return true;
}

static __attribute__((noinline, flatten)) unsigned int take_frames(struct dpdk_port *port, struct rte_mbuf **mbufs,
								   unsigned int count, struct weft_net_rx *packets)
{
	unsigned int up = 0;

	/* The NIC has just written them, so each frame's headers would be a cache miss of their own. */
	for (unsigned int i = 0; i < count; i++) {
		__builtin_prefetch(rte_pktmbuf_mtod(mbufs[i], char *));
		__builtin_prefetch(rte_pktmbuf_mtod(mbufs[i], char *) + WEFT_CACHE_LINE);
	}
	for (unsigned int i = 0; i < count; i++)
		up += take_plain(port, mbufs[i], &packets[up]) || take_frame(port, mbufs[i], &packets[up]);
	return up;
}

/*
 * Another worker's queue is left alone while that worker polls it: a thread that is preempted with the lock, such as a runner
 * that shares a core, would keep the worker out for long.
 */
static bool needs_poll(struct dpdk_port *port, struct dpdk_queue_lock *lock, bool is_own)
{
	port->now_ns = weft_worker_now(port->worker);
	/* relaxed: nothing else is read by it. */
	if (WEFT_LIKELY(is_own)) {
		atomic_store_explicit(&lock->polled_ns, port->now_ns, memory_order_relaxed);
		return true;
	}
	return port->now_ns > atomic_load_explicit(&lock->polled_ns, memory_order_relaxed) + OTHERS_NS;
}

static unsigned int rx_burst(struct dpdk_device *device, uint16_t queue, struct rte_mbuf **mbufs, unsigned int max)
{
	return weft__dpdk_queues_are_usable(device) ? rte_eth_rx_burst(device->id, queue, mbufs, (uint16_t)max) : 0;
}

/* A reply that is in flight is seen sooner here than after another whole turn. */
static __attribute__((noinline)) unsigned int poll_for_reply(struct dpdk_port *port, struct rte_mbuf **mbufs,
							     unsigned int max)
{
	unsigned int count = 0;

	if (port->net->device.makes_syscalls)
		return 0;
	if (port->reply_turns-- == DPDK_REPLY_TURNS)
		weft__dpdk_warm_up(port);
	for (unsigned int polls = 1; !count && polls < REPLY_POLLS; polls++)
		count = rx_burst(&port->net->device, port->queue, mbufs, max);
	return count;
}

/* Polls port->queue, or else port->other. */
static unsigned int poll_queue(struct dpdk_port *port, bool is_other, struct weft_net_rx *packets, unsigned int max)
{
	struct dpdk_queue_lock *lock = is_other ? &port->net->device.rx[port->other] : port->rx_lock;
	struct rte_mbuf *mbufs[DPDK_BURST];
	unsigned int count;

	if (!needs_poll(port, lock, !is_other && port->owns_queue) || !weft__dpdk_trylock(lock))
		return 0;
	/* Under the lock, which a restart takes too. */
	count = rx_burst(&port->net->device, is_other ? port->other : port->queue, mbufs, max);
	if (!count && !is_other && port->reply_turns)
		count = poll_for_reply(port, mbufs, max);
	weft__dpdk_unlock(lock);
	if (!count)
		return 0;
	/* A NIC that has lost its MAC address still gets broadcasts, so they do not count. One frame is sample enough. */
	if (rte_is_unicast_ether_addr(rte_pktmbuf_mtod(mbufs[0], const struct rte_ether_addr *)))
		atomic_store_explicit(&lock->had_frames, true, memory_order_relaxed);
	port->reply_turns = 0;
	if (WEFT_LIKELY(count == 1 && take_plain(port, mbufs[0], packets)))
		return 1;
	return take_frames(port, mbufs, count, packets);
}

static __attribute__((noinline, flatten)) unsigned int poll_other_queue(struct dpdk_port *port,
									struct weft_net_rx *packets, unsigned int max)
{
	port->other = (uint16_t)((port->other + 1) % port->net->device.queue_count);
	return port->other != port->queue ? poll_queue(port, true, packets, max) : 0;
}

static unsigned int poll_queues(struct dpdk_port *port, struct weft_net_rx *packets, unsigned int max)
{
	unsigned int count = poll_queue(port, false, packets, max);

	if (WEFT_UNLIKELY(port->net->device.queue_count > 1) && count < max)
		count += poll_other_queue(port, packets + count, max - count);
	return count;
}

/* Whether it can go back into that pool as it is, as nearly all that were received can. */
static bool is_simple(const struct rte_mbuf *mbuf, const struct rte_mempool *pool)
{
	return mbuf->pool == pool && mbuf->nb_segs == 1 && rte_mbuf_refcnt_read(mbuf) == 1 && RTE_MBUF_DIRECT(mbuf);
}

static __attribute__((noinline)) void free_held(struct dpdk_port *port)
{
	struct rte_mempool *pool = port->net->device.pool;
	unsigned int count = port->held_count, simple = 0;

	while (simple < count && is_simple(port->held[simple], pool))
		simple++;
	if (simple == count)
		rte_mempool_put_bulk(pool, (void **)port->held, count);
	else
		rte_pktmbuf_free_bulk(port->held, count);
}

static void release(struct dpdk_port *port)
{
	if (port->held_count == 1 && !port->spare && is_simple(port->held[0], port->net->device.pool))
		port->spare = port->held[0];
	else if (port->held_count)
		free_held(port);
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
	unsigned int count = rte_ring_count(port->ring) < VECTOR ? poll_queues(port, vector, VECTOR) : 0;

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

static __attribute__((noinline, flatten)) unsigned int take_any(struct dpdk_port *port, struct weft_net_rx *packets,
								unsigned int max)
{
	unsigned int count = 0;

	if (max < VECTOR)
		return take_few(port, packets, max);
	max = RTE_MIN(max, DPDK_BURST);
	if (!rte_ring_empty(port->ring)) {
		count = take_handed_over(port, packets, max);
		port->reply_turns = 0;
	}
	if (count < max)
		count += poll_queues(port, packets + count, max - count);
	return count;
}

__attribute__((noinline, cold)) void weft__dpdk_port_adopt_mac(struct dpdk_port *port)
{
	port->mac = atomic_load_explicit(&port->net->mac, memory_order_relaxed);
	port->own = (struct frame_end){.host = port->net->own.host, .port = port->net->own.port};
	memcpy(port->own.mac, &port->mac, FRAME_MAC_BYTES);
	weft__frame_plain_init(&port->plain, &port->own);
	port->predicted.frame_bytes = 0;
	weft__dpdk_unprepare(port);
}

__attribute__((flatten)) unsigned int weft__dpdk_rx(struct weft_net_port *base, struct weft_net_rx *packets,
						    unsigned int max)
{
	struct dpdk_port *port = weft__dpdk_port_of(base);

	weft__dpdk_join();
	release(port);
	if (WEFT_UNLIKELY(port->mac != atomic_load_explicit(&port->net->mac, memory_order_relaxed)))
		weft__dpdk_port_adopt_mac(port);
	if (WEFT_UNLIKELY(max < DPDK_BURST || !rte_ring_empty(port->ring)))
		return take_any(port, packets, max);
	return poll_queues(port, packets, DPDK_BURST);
}

void weft__dpdk_rx_forget(struct dpdk_port *port)
{
	struct rte_mbuf *mbufs[DPDK_BURST];
	unsigned int count;

	release(port);
	rte_pktmbuf_free(port->spare);
	port->spare = NULL;
	while ((count = rte_ring_dequeue_burst(port->ring, (void **)mbufs, DPDK_BURST, NULL)) > 0)
		rte_pktmbuf_free_bulk(mbufs, count);
}
