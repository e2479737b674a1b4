/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Short packets that are awaited: the next is likely to be like the last. So its frame is made as soon as that
 * one has gone, and then lacks nothing but its bytes (decision 0066).
 */
#include "dpdk/tx.h"

#include <weft/assert.h>

#define SHORT_BYTES 384u /* longer ones are copied and summed sooner by wide registers */
#define WORD 8u

static bool is_alone(const struct weft_net_tx *packets, unsigned int count)
{
	return WEFT_LIKELY(count == 1 && packets->piece_count == 1 && packets->is_awaited);
}

static bool is_short(const struct weft_net_tx *packet)
{
	const struct dpdk_route *route = weft__dpdk_route_of(packet->route);
	uint32_t len = packet->pieces[0].len_bytes;

	return len && len <= SHORT_BYTES && len % WORD == 0 && !route->own && !route->waiting_count &&
	       weft__neighbour_state(route->neighbour);
}

/* Makes all of a frame for such a packet that does not depend on its bytes. False: there is no buffer now. */
static __attribute__((flatten, noinline)) bool prepare(struct dpdk_port *port, const struct weft_net_tx *packet)
{
	struct dpdk_net *net = port->net;
	struct dpdk_route *route = weft__dpdk_route_of(packet->route);
	bool is_pattern = !route->from_own_port;
	const struct frame_template *template = weft__dpdk_template_for(port, packet);
	uint32_t len = packet->pieces[0].len_bytes, header_bytes;
	struct dpdk_prepared *next = &port->prepared;
	struct rte_mbuf *mbuf = next->mbuf;
	uint8_t *frame;

	if (mbuf)
		rte_pktmbuf_reset(mbuf);
	else
		mbuf = rte_pktmbuf_alloc(net->device.pool);
	if (!mbuf)
		return false;
	frame = rte_pktmbuf_mtod(mbuf, uint8_t *);
	header_bytes = weft__frame_write_headers(frame, template, packet->ecn, len);
	mbuf->pkt_len = mbuf->data_len = (uint16_t)(header_bytes + len);
	if (net->device.tx_checksum_offload)
		weft__dpdk_offload_checksum(net, template, mbuf, frame, len);
	weft__dpdk_tag(&net->device, mbuf);
	next->mbuf = mbuf;
	next->route = packet->route;
	next->state = route->template_state;
	next->payload = frame + header_bytes;
	next->headers_sum = weft__frame_headers_sum(template, len);
	next->len_bytes = len;
	next->steer = weft__get16(packet->pieces[0].data);
	next->ecn = packet->ecn;
	next->is_pattern = is_pattern;
	next->header_bytes = (uint16_t)(mbuf->data_len - len);
	weft__dpdk_get_fields(&next->fields, mbuf);
	memcpy(next->headers, rte_pktmbuf_mtod(mbuf, const void *), sizeof next->headers);
	return true;
}

/* The same for a packet like the last, by copying. A buffer that was just received into is at hand, and in the cache. */
static bool prepare_again(struct dpdk_port *port)
{
	struct dpdk_prepared *next = &port->prepared;
	struct rte_mbuf *mbuf = port->spare;

	if (WEFT_UNLIKELY(!mbuf || !next->is_pattern || weft__dpdk_route_of(next->route)->from_own_port))
		return false;
	port->spare = NULL;
	weft__dpdk_set_fields(mbuf, &next->fields);
	next->mbuf = mbuf;
	next->payload = (uint8_t *)memcpy(rte_pktmbuf_mtod(mbuf, void *), next->headers, sizeof next->headers) +
			next->header_bytes;
	return true;
}

void weft__dpdk_unprepare(struct dpdk_port *port)
{
	rte_pktmbuf_free(port->prepared.mbuf);
	port->prepared = (struct dpdk_prepared){0};
}

__attribute__((noinline)) void weft__dpdk_warm_up(struct dpdk_port *port)
{
	/* Some look at the first frame of a burst even if it has none. */
	if (port->net->device.reads_peer_ring && port->prepared.mbuf)
		(void)weft__dpdk_give_to_device(port, &port->prepared.mbuf, 0);
}

static bool is_prepared(const struct dpdk_prepared *next, const struct weft_net_tx *packet)
{
	return WEFT_LIKELY(packet->route == next->route && !weft__dpdk_route_of(packet->route)->waiting_count &&
			   packet->pieces[0].len_bytes == next->len_bytes &&
			   weft__get16(packet->pieces[0].data) == next->steer && packet->ecn == next->ecn &&
			   weft__neighbour_state(weft__dpdk_route_of(packet->route)->neighbour) == next->state);
}

/* All that can wait until it has gone. */
static unsigned int sent_short(struct dpdk_port *port, const struct weft_net_tx *packet)
{
	uint32_t len = packet->pieces[0].len_bytes;

	weft__dpdk_count_sent(port, len);
	weft__dpdk_count_device(port, len);
	port->reply_turns = DPDK_REPLY_TURNS;
	if (!prepare_again(port)) {
		port->prepared.mbuf = NULL;
		port->prepared.route = NULL;
		(void)prepare(port, packet);
	}
	weft__dpdk_resolve(port, weft__dpdk_route_of(packet->route), port->now_ns);
	return 1;
}

static __attribute__((noinline, cold)) unsigned int not_sent(struct dpdk_port *port)
{
	port->stats.tx_full++;
	return 0;
}

/* The first word goes last and in halves, since a wider load would wait for the store of the packet's own checksum. */
static void copy_packet(uint8_t *to, const uint8_t *from, size_t len_bytes)
{
	memcpy(to + WORD, from + WORD, len_bytes - WORD);
	memcpy(to, from, WORD / 2);
	__asm__ volatile("" ::: "memory");
	memcpy(to + WORD / 2, from + WORD / 2, WORD / 2);
}

static inline unsigned int send_prepared(struct dpdk_port *port, const struct weft_net_tx *packet)
{
	struct dpdk_prepared *next = &port->prepared;

	port->stats.copies++;
	port->stats.copied_bytes += next->len_bytes;
	if (port->net->device.tx_checksum_offload)
		copy_packet(next->payload, packet->pieces[0].data, next->len_bytes);
	else
		weft__frame_put_udp_sum(next->payload,
					next->headers_sum + weft__frame_copy_words(next->payload,
										   packet->pieces[0].data,
										   next->len_bytes));
	return weft__dpdk_give_to_device(port, &next->mbuf, 1) ? sent_short(port, packet) : not_sent(port);
}

static __attribute__((noinline)) unsigned int send_unforeseen(struct dpdk_port *port, const struct weft_net_tx *packets,
							      unsigned int count)
{
	weft__dpdk_join();
	if (!is_alone(packets, count) || !is_short(packets))
		return weft__dpdk_send_all(port, packets, count);
	return prepare(port, packets) ? send_prepared(port, packets) : not_sent(port);
}

__attribute__((flatten)) unsigned int weft__dpdk_tx(struct weft_net_port *base, const struct weft_net_tx *packets,
						    unsigned int count)
{
	struct dpdk_port *port = weft__dpdk_port_of(base);

	if (WEFT_LIKELY(is_alone(packets, count) && is_prepared(&port->prepared, packets)))
		return send_prepared(port, packets);
	return send_unforeseen(port, packets, count);
}

/* ---- frames that the caller fills ---- */

static struct weft_net_tx with_length(const struct weft_net_tx *first, uint32_t len_bytes)
{
	return (struct weft_net_tx){.route = first->route,
				    .pieces = {{.data = first->pieces[0].data, .len_bytes = len_bytes}},
				    .piece_count = 1,
				    .ecn = first->ecn};
}

unsigned int weft__dpdk_reserve(struct weft_net_port *base, const struct weft_net_tx *first, const uint32_t *lens,
				void **buffers, unsigned int count)
{
	struct dpdk_port *port = weft__dpdk_port_of(base);

	WEFT_DASSERT(!port->batch_count);
	weft__dpdk_join();
	if (count == 1 && first->is_awaited) {
		struct weft_net_tx packet = with_length(first, lens[0]);

		if (is_prepared(&port->prepared, &packet) || (is_short(&packet) && prepare(port, &packet))) {
			buffers[0] = port->prepared.payload;
			return 1;
		}
	}
	return weft__dpdk_reserve_batch(port, first, lens, buffers, count);
}

unsigned int weft__dpdk_commit(struct weft_net_port *base, const struct weft_net_tx *first)
{
	struct dpdk_port *port = weft__dpdk_port_of(base);
	struct dpdk_prepared *next = &port->prepared;
	struct weft_net_tx packet;

	if (port->batch_count)
		return weft__dpdk_commit_batch(port, first);
	if (!port->net->device.tx_checksum_offload)
		weft__frame_put_udp_sum(next->payload,
					weft__frame_sum(next->payload, next->len_bytes, next->headers_sum));
	packet = with_length(first, next->len_bytes);
	return weft__dpdk_give_to_device(port, &next->mbuf, 1) ? sent_short(port, &packet) : not_sent(port);
}
