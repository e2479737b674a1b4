/* SPDX-License-Identifier: Apache-2.0 */
/*
 * ARP, neighbour discovery and replies to ping. A frame is sent at once or dropped, since the requester retransmits.
 */
#include "dpdk/dpdk.h"

typedef uint32_t write_fn(uint8_t *bytes, const struct frame_end *own, const void *about);

static uint32_t write_reply(uint8_t *bytes, const struct frame_end *own, const void *to)
{
	return weft__frame_write_answer(bytes, own, to);
}

static uint32_t write_request(uint8_t *bytes, const struct frame_end *own, const void *neighbour)
{
	struct frame_host host;

	weft__neighbour_host(neighbour, &host);
	return weft__frame_write_question(bytes, own, &host, NULL);
}

/* Checks by unicast that a known neighbour is still there. */
static uint32_t write_unicast_request(uint8_t *bytes, const struct frame_end *own, const void *neighbour)
{
	struct neighbour *peer = (struct neighbour *)(uintptr_t)neighbour;
	uint8_t mac[FRAME_MAC_BYTES];
	struct frame_host host;

	weft__neighbour_host(peer, &host);
	return weft__frame_write_question(bytes, own, &host, weft__neighbour_mac(peer, mac) ? mac : NULL);
}

static __attribute__((noinline, cold)) void send_control(struct dpdk_port *port, write_fn *write, const void *about)
{
	struct rte_mbuf *mbuf = rte_pktmbuf_alloc(port->net->device.pool);
	uint8_t *bytes = mbuf ? (uint8_t *)rte_pktmbuf_append(mbuf, FRAME_NEIGHBOUR_MAX) : NULL;

	if (!bytes) {
		rte_pktmbuf_free(mbuf);
		return;
	}
	rte_pktmbuf_trim(mbuf, (uint16_t)(FRAME_NEIGHBOUR_MAX - write(bytes, &port->own, about)));
	weft__dpdk_tag(&port->net->device, mbuf);
	weft__dpdk_send_one(port, mbuf);
}

void weft__dpdk_announce(struct dpdk_port *port)
{
	send_control(port, write_reply, NULL);
}

void weft__dpdk_resolve(struct dpdk_port *port, struct dpdk_route *route, uint64_t now_ns)
{
	switch (weft__neighbour_ask(route->neighbour, now_ns)) {
	case ASK_NOBODY:
		break;
	case ASK_HIM:
		send_control(port, write_unicast_request, route->neighbour);
		break;
	case ASK_ALL:
		send_control(port, write_request, route->neighbour);
		break;
	}
}

/* A request also carries its sender's MAC address. */
void weft__dpdk_neighbour_input(struct dpdk_port *port, const struct eth_frame *frame)
{
	weft__neighbours_hear(&port->net->neighbours, &frame->from, frame->kind == FRAME_QUESTION,
			      weft_worker_now(port->worker));
	if (frame->kind == FRAME_QUESTION)
		send_control(port, write_reply, &frame->from);
}

void weft__dpdk_answer_ping(struct dpdk_port *port, const struct rte_mbuf *request)
{
	const uint8_t *bytes = rte_pktmbuf_mtod(request, const uint8_t *);
	uint32_t len_bytes = weft__frame_echo_bytes(bytes, request->data_len, &port->own);
	struct rte_mbuf *reply = len_bytes ? rte_pktmbuf_alloc(port->net->device.pool) : NULL;
	char *to = reply ? rte_pktmbuf_append(reply, (uint16_t)len_bytes) : NULL;

	if (!to) {
		rte_pktmbuf_free(reply);
		return;
	}
	weft__frame_echo_reply(memcpy(to, bytes, len_bytes), len_bytes);
	weft__dpdk_tag(&port->net->device, reply);
	weft__dpdk_send_one(port, reply);
}
