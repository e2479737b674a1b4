/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Proves that packets for a worker come from the port that leads them to it, on a route that is spread and no other. The host is
 * played by hand, at the other end of a device made of rings.
 */
#include "dpdk/steer.h"
#include "node.h"
#include "suite.h"
#include "whole_frame.h"

#include <CUnit/Basic.h>
#include <rte_eal.h>
#include <rte_eth_ring.h>
#include <rte_mbuf.h>
#include <rte_ring.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define WORKER 3u
#define PAYLOAD 100u

static struct node near;
static struct rte_ring *there, *back;
static struct rte_mempool *pool;

static bool open_device(void)
{
	there = rte_ring_create("there", 1024, SOCKET_ID_ANY, RING_F_SP_ENQ | RING_F_SC_DEQ);
	back = rte_ring_create("back", 1024, SOCKET_ID_ANY, RING_F_SP_ENQ | RING_F_SC_DEQ);
	pool = rte_pktmbuf_pool_create("hand", 1023, 0, 0, RTE_MBUF_DEFAULT_BUF_SIZE, SOCKET_ID_ANY);
	return there && back && pool && rte_eth_from_rings("near", &back, 1, &there, 1, 0) >= 0;
}

static void give(const uint8_t *bytes, uint32_t len)
{
	struct rte_mbuf *mbuf = rte_pktmbuf_alloc(pool);

	CU_ASSERT_PTR_NOT_NULL_FATAL(mbuf);
	memcpy(rte_pktmbuf_append(mbuf, (uint16_t)len), bytes, len);
	CU_ASSERT_EQUAL_FATAL(rte_ring_enqueue(back, mbuf), 0);
}

/* The next frame for him of this kind; those before it are let go. */
static bool take(const struct frame_end *him, enum frame_kind kind, struct eth_frame *frame)
{
	void *object;

	frame->kind = FRAME_FOREIGN;
	while (frame->kind != kind && rte_ring_dequeue(there, &object) == 0) {
		struct rte_mbuf *mbuf = object;

		weft__eth_frame_read(rte_pktmbuf_mtod(mbuf, const uint8_t *), mbuf->data_len, him, 0, frame);
		rte_pktmbuf_free(mbuf);
	}
	return frame->kind == kind;
}

/* Sends to a worker of his; from which port that comes. */
static uint16_t port_towards(struct weft_net_route *route, const struct frame_end *him, unsigned int worker)
{
	struct eth_frame frame;

	CU_ASSERT_TRUE_FATAL(NODES_UNTIL(node_send(route, worker, 0, PAYLOAD)));
	CU_ASSERT_TRUE_FATAL(NODES_UNTIL(take(him, FRAME_UDP, &frame)));
	return frame.from.port;
}

static struct weft_net_route *open_route(const char *address)
{
	struct weft_net_route *route;
	struct weft_net_address to;

	CU_ASSERT_EQUAL_FATAL(node_driver->address_read(address, &to), 0);
	CU_ASSERT_EQUAL_FATAL(node_driver->route_open(near.ports[0].port, &to, &route), 0);
	return route;
}

/* A packet has him asked where he is, and he answers; *own: who asked. */
static void ask_and_answer(struct weft_net_route *route, const struct frame_end *him, struct frame_end *own)
{
	uint8_t bytes[FRAME_NEIGHBOUR_MAX];
	struct eth_frame frame;

	CU_ASSERT_TRUE(node_send(route, WORKER, 0, PAYLOAD));
	CU_ASSERT_TRUE_FATAL(NODES_UNTIL(take(him, FRAME_QUESTION, &frame)));
	*own = frame.from;
	give(bytes, weft__frame_write_answer(bytes, him, &frame.from));
}

/* A way to him, who has been asked where he is and has answered; *own: who asked. */
static struct weft_net_route *get_to_know(const struct frame_end *him, const char *address, struct frame_end *own)
{
	struct weft_net_route *route = open_route(address);
	struct eth_frame frame;

	ask_and_answer(route, him, own);
	/* What waited for that comes from our own port. */
	CU_ASSERT_TRUE_FATAL(NODES_UNTIL(take(him, FRAME_UDP, &frame)));
	own->port = frame.from.port;
	return route;
}

/* Whether what he sends from a port of his choice counts as his. */
static bool may_choose(const struct weft_net_route *route, const struct frame_end *him, const struct frame_end *own)
{
	uint8_t bytes[FRAME_HEAD_MAX + PAYLOAD];
	struct frame_end from = *him;
	uint64_t before = near.ports[0].got;
	uint8_t payload[PAYLOAD];

	from.port = 50000;
	node_packet(payload, PAYLOAD, 1, 7);
	give(bytes, whole_frame(bytes, &from, own, 0, payload, PAYLOAD));
	CU_ASSERT_TRUE_FATAL(NODES_UNTIL(near.ports[0].got == before + 1));
	return weft_net_is_from(route, &near.ports[0].last_from);
}

static void a_host_that_asks_for_it_gets_packets_from_chosen_ports(void)
{
	const struct frame_end him = {.host = {4, {10, 9, 0, 2}}, .mac = {2, 0, 0, 0, 0, 2}, .port = 7001};
	struct weft_net_route *route;
	struct frame_end own;

	node_open(&near, 1, (unsigned int[]){1});
	route = get_to_know(&him, "10.9.0.2:7001", &own);
	CU_ASSERT_TRUE(node_driver->route_spread(route, WEFT_SPREAD_ANY));
	CU_ASSERT_EQUAL(port_towards(route, &him, WORKER), weft__steer_port(&own, &him, WORKER - 1, 1));
	CU_ASSERT_EQUAL(port_towards(route, &him, 1), weft__steer_port(&own, &him, 0, 1));
	/* His runner learns by it who we are. */
	CU_ASSERT_EQUAL(port_towards(route, &him, 0), own.port);
	CU_ASSERT_FALSE(may_choose(route, &him, &own)); /* we have one queue */
	node_driver->route_close(&route);
	node_close(&near);
}

static void all_others_get_them_from_our_own(void)
{
	const struct frame_end him = {.host = {4, {10, 9, 0, 3}}, .mac = {2, 0, 0, 0, 0, 3}, .port = 7001};
	struct weft_net_route *route;
	struct frame_end own;

	node_open(&near, 1, (unsigned int[]){1});
	route = get_to_know(&him, "10.9.0.3:7001", &own);
	CU_ASSERT_EQUAL(port_towards(route, &him, WORKER), own.port);
	CU_ASSERT_FALSE(may_choose(route, &him, &own));
	node_driver->route_close(&route);
	node_close(&near);
}

#define SILENT 100u /* hosts; a buffer for each packet that may wait for one would be more than there are */

static void hosts_that_do_not_answer_keep_nobody_else_waiting(void)
{
	const struct frame_end him = {.host = {4, {10, 9, 0, 4}}, .mac = {2, 0, 0, 0, 0, 4}, .port = 7001};
	struct weft_net_route *silent[SILENT], *route;
	struct frame_end own;
	struct eth_frame frame;

	node_open(&near, 1, (unsigned int[]){1});
	for (unsigned int i = 0; i < SILENT; i++) {
		char address[32];

		snprintf(address, sizeof address, "10.9.0.%u:7001", 100 + i);
		silent[i] = open_route(address);
		for (unsigned int j = 0; j < 60; j++)
			CU_ASSERT_TRUE(node_send(silent[i], WORKER, j, PAYLOAD));
	}
	CU_ASSERT_TRUE(node_stats(&near.ports[0]).tx_dropped > 0);
	route = open_route("10.9.0.4:7001");
	ask_and_answer(route, &him, &own);
	CU_ASSERT_TRUE(NODES_UNTIL(node_send(route, WORKER, 0, PAYLOAD) && take(&him, FRAME_UDP, &frame)));
	node_driver->route_close(&route);
	for (unsigned int i = 0; i < SILENT; i++)
		node_driver->route_close(&silent[i]);
	node_close(&near);
}

/* Whether an awaited packet for that worker of his reaches him at his present hardware address, from the right port. */
static bool reaches(struct weft_net_route *route, const struct frame_end *own, const struct frame_end *him,
		    unsigned int worker)
{
	struct weft_net_tx packet = {.route = route, .piece_count = 1, .is_awaited = true};
	uint8_t bytes[64];
	struct eth_frame frame;

	packet.pieces[0] = (struct weft_net_piece){node_packet(bytes, sizeof bytes, worker, 0), sizeof bytes, NULL};
	return route->port->tx(route->port, &packet, 1) == 1 && take(him, FRAME_UDP, &frame) &&
	       frame.from.port == weft__steer_port(own, him, worker - 1, 1);
}

static void a_prepared_frame_is_for_one_worker_of_one_host_where_he_was(void)
{
	struct frame_end him = {.host = {4, {10, 9, 0, 2}}, .mac = {2, 0, 0, 0, 0, 2}, .port = 7001}, other, own;
	struct weft_net_route *route, *other_route;
	uint8_t bytes[FRAME_NEIGHBOUR_MAX];

	other = him;
	other.host.bytes[3] = 3; /* behind the same hardware address */
	node_open(&near, 1, (unsigned int[]){1});
	route = get_to_know(&him, "10.9.0.2:7001", &own);
	other_route = get_to_know(&other, "10.9.0.3:7001", &own);
	CU_ASSERT_TRUE(node_driver->route_spread(route, WEFT_SPREAD_ANY));
	for (unsigned int i = 0; i < STEER_FLOWS; i++) /* until it has the same flow */
		CU_ASSERT_TRUE(node_driver->route_spread(other_route, WEFT_SPREAD_ANY));
	CU_ASSERT_TRUE(reaches(route, &own, &him, WORKER) && reaches(route, &own, &him, WORKER));
	CU_ASSERT_TRUE(reaches(route, &own, &him, 1));
	CU_ASSERT_TRUE(reaches(other_route, &own, &other, 1) && reaches(route, &own, &him, 1));
	him.mac[5] = 9;
	give(bytes, weft__frame_write_answer(bytes, &him, &own));
	CU_ASSERT_TRUE(NODES_UNTIL(rte_ring_empty(back)));
	CU_ASSERT_TRUE(reaches(route, &own, &him, 1));
	node_driver->route_close(&route);
	node_driver->route_close(&other_route);
	node_close(&near);
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(a_host_that_asks_for_it_gets_packets_from_chosen_ports),
		SUITE_CASE(all_others_get_them_from_our_own),
		SUITE_CASE(hosts_that_do_not_answer_keep_nobody_else_waiting),
		SUITE_CASE(a_prepared_frame_is_for_one_worker_of_one_host_where_he_was),
	};
	char *arguments[] = {"application",    "--no-huge",      "-m",       "128", "--no-shconf", "--no-pci",
			     "--no-telemetry", "--iova-mode=va", "--lcores", "0@0"};

	if (rte_eal_init(sizeof arguments / sizeof *arguments, arguments) < 0 || !open_device())
		return 2;
	setenv("WEFT_DPDK_DEVICE", "net_ring_near", 1);
	if (!node_use("dpdk4"))
		return 2;
	return suite_main("ports that are chosen", cases, SUITE_COUNT(cases), argc, argv);
}
