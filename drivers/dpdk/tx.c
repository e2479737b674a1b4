/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Sending: each packet is copied behind its headers into one buffer, but for a long last piece, which is attached to that; a burst
 * of them goes to the device in one call.
 * What is for a host whose MAC address is not known waits in its route; what is for this net itself goes into the
 * rings.
 */
#include "dpdk/tx.h"

#include <string.h>

#define GIVE_UP_NS UINT64_C(3000000000)
#define WORD 8u

static uint32_t length_of(const struct weft_net_tx *packet)
{
	uint32_t len = 0;

	for (unsigned int i = 0; i < packet->piece_count; i++)
		len += packet->pieces[i].len_bytes;
	return len;
}

static void gather(struct dpdk_port *port, uint8_t *to, const struct weft_net_tx *packet, uint32_t len)
{
	for (unsigned int i = 0; i < packet->piece_count; i++) {
		memcpy(to, packet->pieces[i].data, packet->pieces[i].len_bytes);
		to += packet->pieces[i].len_bytes;
	}
	port->stats.copies++;
	port->stats.copied_bytes += len;
}

/* ---- frames ---- */

void weft__dpdk_offload_checksum(const struct dpdk_net *net, const struct frame_template *template,
				 struct rte_mbuf *mbuf, uint8_t *frame, uint32_t len)
{
	bool v4 = net->own.host.version == 4;

	weft__frame_seal_by_device(frame, template, len);
	mbuf->l2_len = FRAME_ETHER_BYTES;
	mbuf->l3_len = v4 ? V4_BYTES : V6_BYTES;
	mbuf->ol_flags |= RTE_MBUF_F_TX_UDP_CKSUM | (v4 ? RTE_MBUF_F_TX_IPV4 : RTE_MBUF_F_TX_IPV6);
}

/* Frames come from the port that leads them to the worker. The runner's come from our own, which is how hosts get to know it. */
static __attribute__((noinline, cold)) void make_template(const struct dpdk_port *port, struct dpdk_route *route,
							  uint64_t state, unsigned int worker)
{
	struct frame_end from = port->own;

	(void)weft__neighbour_mac(route->neighbour, route->to.mac);
	if (worker)
		from.port = weft__steer_port(&port->own, &route->to, weft_net_queue_of(worker, STEER_BUCKETS),
					     route->flow);
	weft__frame_template(&route->template, &from, &route->to);
	route->template_state = state;
	route->template_mac = port->mac;
	route->template_worker = worker;
}

const struct frame_template *weft__dpdk_template_for(const struct dpdk_port *port, const struct weft_net_tx *packet)
{
	struct dpdk_route *route = weft__dpdk_route_of(packet->route);
	uint64_t state = weft__neighbour_state(route->neighbour);
	unsigned int worker = route->flow && !route->from_own_port ? weft__get16(packet->pieces[0].data) : 0;

	route->from_own_port = false;
	if (state != route->template_state || worker != route->template_worker || port->mac != route->template_mac)
		make_template(port, route, state, worker);
	return &route->template;
}

/* Adds the checksum and the VLAN tag to a frame in one buffer. */
static void finish_frame(const struct dpdk_net *net, const struct frame_template *template, struct rte_mbuf *mbuf)
{
	uint8_t *frame = rte_pktmbuf_mtod(mbuf, uint8_t *);
	uint32_t len = mbuf->pkt_len - template->header_bytes;

	if (net->device.tx_checksum_offload)
		weft__dpdk_offload_checksum(net, template, mbuf, frame, len);
	else
		weft__frame_seal(frame, template, len, weft__frame_sum(frame + template->header_bytes, len, 0));
	weft__dpdk_tag(&net->device, mbuf);
}

/* NULL: there is no buffer now. */
static struct rte_mbuf *make_frame(struct dpdk_port *port, const struct weft_net_tx *packet, uint32_t len)
{
	struct dpdk_net *net = port->net;
	const struct frame_template *template = weft__dpdk_template_for(port, packet);
	struct rte_mbuf *mbuf = rte_pktmbuf_alloc(net->device.pool);
	uint32_t header_bytes;
	uint8_t *frame;

	if (!mbuf)
		return NULL;
	/* There is room: a packet is no longer than the MTU. */
	frame = rte_pktmbuf_mtod(mbuf, uint8_t *);
	header_bytes = weft__frame_write_headers(frame, template, packet->ecn, len);
	gather(port, frame + header_bytes, packet, len);
	mbuf->data_len = (uint16_t)(header_bytes + len);
	mbuf->pkt_len = mbuf->data_len;
	finish_frame(net, template, mbuf);
	return mbuf;
}

/* The same with its last piece where it lies. NULL: it has to be copied. */
static __attribute__((noinline, flatten)) struct rte_mbuf *make_chain(struct dpdk_port *port,
								      const struct weft_net_tx *packet, uint32_t len)
{
	struct dpdk_net *net = port->net;
	const struct frame_template *template = weft__dpdk_template_for(port, packet);
	struct rte_mbuf *mbuf = weft__dpdk_attach(port, packet, len, template->header_bytes);
	uint8_t *frame;

	if (!mbuf)
		return NULL;
	frame = rte_pktmbuf_mtod(mbuf, uint8_t *);
	weft__frame_write_headers(frame, template, packet->ecn, len);
	if (net->device.tx_checksum_offload)
		weft__dpdk_offload_checksum(net, template, mbuf, frame, len);
	else
		weft__frame_seal(frame, template, len, weft__dpdk_attached_sum(mbuf, template->header_bytes));
	weft__dpdk_tag(&net->device, mbuf);
	return mbuf;
}

unsigned int weft__dpdk_give_to_device(struct dpdk_port *port, struct rte_mbuf **mbufs, unsigned int count)
{
	struct dpdk_device *device = &port->net->device;
	unsigned int sent;

	if (WEFT_UNLIKELY(!weft__dpdk_trylock(port->tx_lock)))
		return 0;
	sent = weft__dpdk_queues_are_usable(device) ? rte_eth_tx_burst(device->id, port->queue, mbufs, (uint16_t)count)
						    : 0;
	atomic_store_explicit(sent ? &port->tx_lock->had_frames : &port->tx_lock->was_full, true, memory_order_relaxed);
	weft__dpdk_unlock(port->tx_lock);
	return sent;
}

unsigned int weft__dpdk_send_some(struct dpdk_port *port, struct rte_mbuf **frames, unsigned int count)
{
	unsigned int sent = weft__dpdk_give_to_device(port, frames, count);

	rte_pktmbuf_free_bulk(frames + sent, count - sent);
	return sent;
}

bool weft__dpdk_send_one(struct dpdk_port *port, struct rte_mbuf *frame)
{
	return weft__dpdk_send_some(port, &frame, 1) == 1;
}

static uint32_t payload_of(const struct rte_mbuf *mbuf, const struct dpdk_net *net)
{
	uint32_t header_bytes = net->own.host.version == 4 ? FRAME_V4_HEAD_BYTES : FRAME_V6_HEAD_BYTES;

	return mbuf->pkt_len - header_bytes - (net->device.vlan ? (uint32_t)sizeof(struct rte_vlan_hdr) : 0);
}

/* Sends the batch; how many of it had to be left, which have then never been. */
static unsigned int send_batch(struct dpdk_port *port)
{
	unsigned int count = port->batch_count, sent, copies = port->net->device.copies;
	uint64_t bytes = 0;

	if (!count)
		return 0;
	/* The device frees what it has taken. */
	for (unsigned int i = 0; i < count; i++)
		bytes += payload_of(port->batch[i], port->net);
	sent = weft__dpdk_give_to_device(port, port->batch, count);
	for (unsigned int i = sent; i < count; i++) {
		bytes -= payload_of(port->batch[i], port->net);
		rte_pktmbuf_free(port->batch[i]);
	}
	port->stats.tx_packets += sent;
	port->stats.tx_bytes += bytes;
	port->stats.copies += (uint64_t)copies * sent;
	port->stats.copied_bytes += copies * bytes;
	port->batch_count = 0;
	return count - sent;
}

/* ---- to this net itself ---- */

/* False: there is no buffer now. */
static bool send_loopback(struct dpdk_port *port, const struct weft_net_tx *packet, uint32_t len)
{
	struct dpdk_net *net = port->net;
	struct rte_mbuf *mbuf = rte_pktmbuf_alloc(net->device.pool);
	struct dpdk_meta *meta;
	struct rte_ring *ring = NULL;
	unsigned int index;
	uint8_t *bytes;

	if (!mbuf)
		return false;
	mbuf->data_off = (uint16_t)(mbuf->data_off - (uintptr_t)rte_pktmbuf_mtod(mbuf, char *) % WORD);
	bytes = rte_pktmbuf_mtod(mbuf, uint8_t *);
	gather(port, bytes, packet, len);
	mbuf->data_len = (uint16_t)len;
	mbuf->pkt_len = len;
	meta = weft__dpdk_meta_of(mbuf);
	meta->from = net->address;
	meta->ecn = packet->ecn;
	index = len < WEFT_NET_STEER_BYTES ? WEFT_NET_PORTS_MAX : weft__dpdk_port_for(net, bytes);
	/* acquire: pairs with the release of port_open, after which there is a ring. */
	if (index < WEFT_NET_PORTS_MAX && atomic_load_explicit(&net->open[index], memory_order_acquire) &&
	    weft__dpdk_route_of(packet->route)->to.port == net->own.port)
		ring = atomic_load_explicit(&net->rings[index], memory_order_relaxed);
	weft__dpdk_count_sent(port, len);
	if (!ring || rte_ring_enqueue(ring, mbuf) != 0) {
		port->stats.tx_dropped++;
		rte_pktmbuf_free(mbuf);
	} else if (!index) {
		weft__dpdk_wake_runner(net);
	}
	return true;
}

/* ---- what waits ---- */

static bool keep_waiting(struct dpdk_port *port, struct dpdk_route *route)
{
	if (!route->waiting_mbuf && (route->waiting_mbuf = rte_pktmbuf_alloc(port->net->device.pool)))
		route->waiting = RTE_PTR_ALIGN_CEIL(rte_pktmbuf_mtod(route->waiting_mbuf, struct rte_mbuf **), WORD);
	return route->waiting_mbuf;
}

static bool wait_for_address(struct dpdk_port *port, const struct weft_net_tx *packet, uint32_t len)
{
	struct dpdk_route *route = weft__dpdk_route_of(packet->route);
	uint64_t now_ns = weft_clock_now(weft_worker_clock(port->worker));
	struct rte_mbuf *mbuf;

	/* At once, since a route that is closed asks no more; the answer is remembered for the next one. */
	weft__dpdk_resolve(port, route, now_ns);
	/* Hosts that do not answer take no buffers from those that do. */
	if (port->waiting_count == DPDK_ALL_WAITING_MAX) {
		port->stats.tx_dropped++;
		return true;
	}
	if (route->waiting_count == DPDK_WAITING_MAX) {
		/* A shared NIC drops them, so that one process's unreachable host does not block the others. */
		port->stats.tx_dropped += port->net->takes_all;
		return port->net->takes_all;
	}
	mbuf = make_frame(port, packet, len);
	if (!mbuf)
		return false;
	if (!keep_waiting(port, route)) {
		rte_pktmbuf_free(mbuf);
		return false;
	}
	if (!route->waiting_count)
		route->waiting_ns = now_ns;
	route->waiting[route->waiting_count++] = mbuf;
	port->waiting_count++;
	if (weft_list_empty(&route->in_waiting))
		weft_list_push_back(&port->waiting, &route->in_waiting);
	port->base.reap_due = true;
	weft__dpdk_count_sent(port, len);
	return true;
}

static void remove_first(struct dpdk_port *port, struct dpdk_route *route, unsigned int count)
{
	port->waiting_count -= count;
	route->waiting_count -= count;
	memmove(route->waiting, route->waiting + count, route->waiting_count * sizeof *route->waiting);
}

static void send_waiting(struct dpdk_port *port, struct dpdk_route *route)
{
	uint32_t lens[DPDK_WAITING_MAX];
	unsigned int sent;

	for (unsigned int i = 0; i < route->waiting_count; i++) {
		memcpy(rte_pktmbuf_mtod(route->waiting[i], uint8_t *) + ETHER_TO, route->to.mac, FRAME_MAC_BYTES);
		lens[i] = payload_of(route->waiting[i], port->net);
	}
	sent = weft__dpdk_give_to_device(port, route->waiting, route->waiting_count);
	for (unsigned int i = 0; i < sent; i++)
		weft__dpdk_count_device(port, lens[i]);
	remove_first(port, route, sent);
}

static void give_up(struct dpdk_port *port, struct dpdk_route *route)
{
	port->stats.tx_dropped += route->waiting_count;
	rte_pktmbuf_free_bulk(route->waiting, route->waiting_count);
	remove_first(port, route, route->waiting_count);
}

void weft__dpdk_reap(struct weft_net_port *base)
{
	struct dpdk_port *port = weft__dpdk_port_of(base);
	uint64_t now_ns = weft_list_empty(&port->waiting) ? 0 : weft_clock_now(weft_worker_clock(port->worker));

	WEFT_LIST_FOR_EACH(at, &port->waiting) {
		struct dpdk_route *route = WEFT_CONTAINER_OF(at, struct dpdk_route, in_waiting);

		if (weft__neighbour_mac(route->neighbour, route->to.mac))
			send_waiting(port, route);
		else if (now_ns > route->waiting_ns + GIVE_UP_NS)
			give_up(port, route);
		else
			weft__dpdk_resolve(port, route, now_ns);
		if (!route->waiting_count) {
			weft_list_remove(&route->in_waiting);
			rte_pktmbuf_free(route->waiting_mbuf);
			route->waiting_mbuf = NULL;
		}
	}
	base->reap_due = weft__dpdk_attach_reap(port) || !weft_list_empty(&port->waiting);
}

/* ---- bursts ---- */

/* Puts one where it belongs; false: not now. What is before it has been sent. */
static __attribute__((noinline)) bool send_elsewhere(struct dpdk_port *port, const struct weft_net_tx *packet,
						     uint32_t len)
{
	if (len > packet->route->payload_max) {
		port->stats.tx_dropped++;
		return true;
	}
	return weft__dpdk_route_of(packet->route)->own ? send_loopback(port, packet, len)
						       : wait_for_address(port, packet, len);
}

/* Whether it can go to the device as it is; nothing may overtake what waits. */
static bool is_ready(struct dpdk_port *port, struct dpdk_route *route)
{
	if (route->own || route->waiting_count || !weft__neighbour_state(route->neighbour))
		return false;
	weft__dpdk_resolve(port, route, weft_worker_now(port->worker));
	return true;
}

static bool add_to_batch(struct dpdk_port *port, const struct weft_net_tx *packet, uint32_t len)
{
	struct rte_mbuf *mbuf = len >= port->attach_bytes ? make_chain(port, packet, len) : NULL;

	if (!mbuf)
		mbuf = make_frame(port, packet, len);
	if (mbuf)
		port->batch[port->batch_count++] = mbuf;
	return mbuf != NULL;
}

__attribute__((flatten, noinline)) unsigned int weft__dpdk_send_all(struct dpdk_port *port,
								    const struct weft_net_tx *packets,
								    unsigned int count)
{
	unsigned int done = 0, left = 0;

	for (; done < count && !left; done++) {
		const struct weft_net_tx *packet = &packets[done];
		uint32_t len = length_of(packet);

		if (len <= packet->route->payload_max && is_ready(port, weft__dpdk_route_of(packet->route))) {
			if (!add_to_batch(port, packet, len))
				break;
			if (port->batch[port->batch_count - 1]->next)
				done += weft__dpdk_add_series(port, packet, count - done);
			left = port->batch_count == DPDK_BURST ? send_batch(port) : 0;
		} else {
			left = send_batch(port);
			if (left || !send_elsewhere(port, packet, len))
				break;
		}
	}
	done -= left ? left : send_batch(port);
	port->stats.tx_full += done < count;
	return done;
}

/* ---- frames that the caller fills ---- */

__attribute__((flatten)) unsigned int weft__dpdk_reserve_batch(struct dpdk_port *port, const struct weft_net_tx *first,
							       const uint32_t *lens, void **buffers, unsigned int count)
{
	const struct frame_template *template;
	struct dpdk_net *net = port->net;
	unsigned int fit = 0;

	while (fit < count && fit < DPDK_BURST && lens[fit] <= first->route->payload_max)
		fit++;
	if (!fit || !is_ready(port, weft__dpdk_route_of(first->route)) ||
	    rte_pktmbuf_alloc_bulk(net->device.pool, port->batch, fit) != 0)
		return 0;
	for (unsigned int i = 0; i < fit; i++) { /* so that the cache misses of their headers overlap */
		__builtin_prefetch(rte_pktmbuf_mtod(port->batch[i], char *), 1);
		__builtin_prefetch(rte_pktmbuf_mtod(port->batch[i], char *) + WEFT_CACHE_LINE, 1);
	}
	template = weft__dpdk_template_for(port, first);
	for (unsigned int i = 0; i < fit; i++) {
		struct rte_mbuf *mbuf = port->batch[i];
		uint8_t *frame = rte_pktmbuf_mtod(mbuf, uint8_t *);
		uint32_t header_bytes = weft__frame_write_headers(frame, template, first->ecn, lens[i]);

		mbuf->pkt_len = mbuf->data_len = (uint16_t)(header_bytes + lens[i]);
		buffers[i] = frame + header_bytes;
	}
	port->batch_count = fit;
	return fit;
}

__attribute__((flatten)) unsigned int weft__dpdk_commit_batch(struct dpdk_port *port, const struct weft_net_tx *first)
{
	const struct frame_template *template = &weft__dpdk_route_of(first->route)->template;
	unsigned int count = port->batch_count, left;

	for (unsigned int i = 0; i < count; i++)
		finish_frame(port->net, template, port->batch[i]);
	left = send_batch(port);
	port->stats.tx_full += left > 0;
	return count - left;
}
