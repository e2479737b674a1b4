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
	       weft__neighbour_place(route->neighbour);
}

/* Makes all of a frame for such a packet that does not depend on its bytes. False: there is no buffer now. */
static __attribute__((flatten, noinline)) bool prepare(struct dpdk_port *port, const struct weft_net_tx *packet)
{
	struct dpdk_net *net = port->net;
	struct dpdk_route *route = weft__dpdk_route_of(packet->route);
	const struct frame_template *template = weft__dpdk_template_for(net, packet);
	uint32_t len = packet->pieces[0].len_bytes, head_bytes;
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
	head_bytes = weft__frame_write_head(frame, template, packet->ecn, len);
	mbuf->pkt_len = mbuf->data_len = (uint16_t)(head_bytes + len);
	if (net->device.sums_tx)
		weft__dpdk_seal_by_device(net, template, mbuf, frame, len);
	weft__dpdk_tag(&net->device, mbuf);
	*next = (struct dpdk_prepared){.mbuf = mbuf,
				       .route = packet->route,
				       .place = route->template_place,
				       .payload = frame + head_bytes,
				       .heads_sum = weft__frame_heads_sum(template, len),
				       .len_bytes = len,
				       .steer = weft__get16(packet->pieces[0].data),
				       .ecn = packet->ecn};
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
	if (port->net->device.reads_room && port->prepared.mbuf)
		(void)weft__dpdk_give_to_device(port, &port->prepared.mbuf, 0);
}

static bool is_prepared(const struct dpdk_prepared *next, const struct weft_net_tx *packet)
{
	return WEFT_LIKELY(packet->route == next->route && !weft__dpdk_route_of(packet->route)->waiting_count &&
			   packet->pieces[0].len_bytes == next->len_bytes &&
			   weft__get16(packet->pieces[0].data) == next->steer && packet->ecn == next->ecn &&
			   weft__neighbour_place(weft__dpdk_route_of(packet->route)->neighbour) == next->place);
}

/* All that can wait until it has gone. */
static __attribute__((flatten, noinline)) unsigned int sent_short(struct dpdk_port *port,
								  const struct weft_net_tx *packet)
{
	uint32_t len = packet->pieces[0].len_bytes;

	weft__dpdk_count_sent(port, len);
	weft__dpdk_count_device(port, len);
	port->answer_turns = DPDK_ANSWER_TURNS;
	port->prepared.mbuf = NULL;
	port->prepared.route = NULL;
	(void)prepare(port, packet);
	weft__dpdk_ask(port, weft__dpdk_route_of(packet->route), weft_worker_now(port->worker));
	return 1;
}

static __attribute__((noinline, cold)) unsigned int not_sent(struct dpdk_port *port)
{
	port->stats.tx_full++;
	return 0;
}

static inline unsigned int send_prepared(struct dpdk_port *port, const struct weft_net_tx *packet)
{
	struct dpdk_prepared *next = &port->prepared;
	uint64_t sum = weft__frame_copy_words(next->payload, packet->pieces[0].data, next->len_bytes);

	port->stats.copies++;
	port->stats.copied_bytes += next->len_bytes;
	if (WEFT_LIKELY(!port->net->device.sums_tx))
		weft__frame_put_udp_sum(next->payload, next->heads_sum + sum);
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
	if (!port->net->device.sums_tx)
		weft__frame_put_udp_sum(next->payload,
					weft__frame_sum(next->payload, next->len_bytes, next->heads_sum));
	packet = with_length(first, next->len_bytes);
	return weft__dpdk_give_to_device(port, &next->mbuf, 1) ? sent_short(port, &packet) : not_sent(port);
}
