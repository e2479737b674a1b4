/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A memif server makes no burst while it has no client, because a burst that overlaps the handshake can crash in the PMD.
 */
#include "node.h"
#include "suite.h"

#include <CUnit/Basic.h>
#include <rte_ethdev.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#define QUEUES 2u
#define TURNS 100u

static struct node server, client;
static uint16_t server_id;
static unsigned int bursts;

static uint16_t count_tx(uint16_t port, uint16_t queue, struct rte_mbuf **mbufs, uint16_t count, void *user)
{
	(void)port;
	(void)queue;
	(void)mbufs;
	(void)user;
	bursts++;
	return count;
}

static uint16_t count_rx(uint16_t port, uint16_t queue, struct rte_mbuf **mbufs, uint16_t count, uint16_t max,
			 void *user)
{
	(void)max;
	return count_tx(port, queue, mbufs, count, user);
}

static unsigned int bursts_of_some_turns(void)
{
	bursts = 0;
	for (unsigned int i = 0; i < TURNS; i++)
		nodes_turn();
	return bursts;
}

static bool is_link_down(void)
{
	struct rte_eth_link link;

	return rte_eth_link_get_nowait(server_id, &link) == 0 && link.link_status == RTE_ETH_LINK_DOWN;
}

static void serve_a_client(void)
{
	struct weft_net_route *route;

	node_open(&client, 1, (unsigned int[]){1});
	route = node_route(&client.ports[0], &server);
	server.ports[0].got = 0;
	CU_ASSERT_TRUE(NODES_UNTIL(node_send(route, 1, 0, 100) && server.ports[0].got));
	CU_ASSERT_TRUE(bursts_of_some_turns() > 0);
	node_driver->route_close(&route);
	node_close(&client);
	/* This thread could not receive the close message, so it must not poll while the memory is unmapped. */
	CU_ASSERT_TRUE(PATIENCE_UNTIL(usleep(1000), is_link_down()));
	CU_ASSERT_TRUE(NODES_UNTIL(bursts_of_some_turns() == 0));
}

static void a_server_makes_no_burst_before_or_between_its_clients(void)
{
	node_open(&server, 1, (unsigned int[]){1});
	CU_ASSERT_EQUAL_FATAL(rte_eth_dev_get_port_by_name("net_memif0", &server_id), 0);
	for (uint16_t queue = 0; queue < QUEUES; queue++) {
		CU_ASSERT_PTR_NOT_NULL(rte_eth_add_rx_callback(server_id, queue, count_rx, NULL));
		CU_ASSERT_PTR_NOT_NULL(rte_eth_add_tx_callback(server_id, queue, count_tx, NULL));
	}
	for (unsigned int i = 0; i < 2; i++) {
		CU_ASSERT_EQUAL(bursts_of_some_turns(), 0);
		serve_a_client();
	}
	node_close(&server);
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {SUITE_CASE(a_server_makes_no_burst_before_or_between_its_clients)};
	char directory[] = "/tmp/weft-memif-XXXXXX", devices[256];
	int status = 2;

	if (!mkdtemp(directory))
		return status;
	/* One socket has two names, since DPDK allows each name one role. */
	snprintf(devices, sizeof devices,
		 "10.9.0.1=net_memif0,role=server,id=0,socket=%s/s,socket-abstract=no;"
		 "10.9.0.2=net_memif1,role=client,id=0,socket=%s/./s,socket-abstract=no",
		 directory, directory);
	setenv("WEFT_DPDK_DEVICE", devices, 1);
	setenv("WEFT_DPDK_QUEUES", "2", 1);
	setenv("WEFT_DPDK_HUGE_PAGES", "no", 1);
	if (node_use("dpdk4"))
		status = suite_main("memif", cases, SUITE_COUNT(cases), argc, argv);
	rmdir(directory);
	return status;
}
