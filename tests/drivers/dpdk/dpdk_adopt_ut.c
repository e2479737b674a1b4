/* SPDX-License-Identifier: Apache-2.0 */
/*
 * An application that has started DPDK itself, and has a pair of devices made of rings: nets use what is there, and leave
 * it behind.
 */
#include "node.h"
#include "rings.h"
#include "suite.h"

#include <CUnit/Basic.h>
#include <rte_ethdev.h>
#include <stdlib.h>
#include <string.h>

#define PACKETS 500u
#define TURNS 100u

static struct node near, far;

static void nets_use_the_devices_of_the_application(void)
{
	struct weft_net_route *there, *back;
	uint32_t sent = 0;

	node_open(&near, 1, (unsigned int[]){1});
	node_open(&far, 1, (unsigned int[]){2});
	there = node_route(&near.ports[0], &far);
	back = node_route(&far.ports[0], &near);
	while (sent < PACKETS) {
		CU_ASSERT_TRUE_FATAL(
			NODES_UNTIL(node_send(there, 2, sent, 100 + sent) && node_send(back, 1, sent, 99)));
		sent++;
		CU_ASSERT_TRUE_FATAL(NODES_UNTIL(near.ports[0].got == sent && far.ports[0].got == sent));
	}
	CU_ASSERT_EQUAL(near.ports[0].wrong + far.ports[0].wrong, 0);
	/* Rings copy nothing: there is one copy of each packet, on its way out. */
	CU_ASSERT_EQUAL(node_stats(&near.ports[0]).copies, PACKETS);
	CU_ASSERT_PTR_NOT_NULL_FATAL(node_driver->degraded(near.net, 1));
	CU_ASSERT_PTR_NOT_NULL(strstr(node_driver->degraded(near.net, 1), "copied into buffers in DPDK's own memory"));
	CU_ASSERT_PTR_NULL(node_driver->degraded(near.net, 2));
	node_driver->route_close(&there);
	node_driver->route_close(&back);
	node_close(&near);
	node_close(&far);
}

/* Opens both, each in its VLAN, and sends once; whether it has come after many turns. Rings take no time. */
static bool is_heard(const char *near_vlan, const char *far_vlan)
{
	struct weft_net_route *there;
	bool heard;

	setenv("WEFT_DPDK_VLAN", near_vlan, 1);
	node_open(&near, 1, (unsigned int[]){1});
	setenv("WEFT_DPDK_VLAN", far_vlan, 1);
	node_open(&far, 1, (unsigned int[]){2});
	there = node_route(&near.ports[0], &far);
	CU_ASSERT_TRUE(node_send(there, 2, 0, 100));
	for (unsigned int i = 0; i < TURNS; i++)
		nodes_turn();
	heard = far.ports[0].got == 1 && !far.ports[0].wrong;
	node_driver->route_close(&there);
	node_close(&near);
	node_close(&far);
	unsetenv("WEFT_DPDK_VLAN");
	return heard;
}

static void only_nets_of_one_vlan_hear_each_other(void)
{
	CU_ASSERT_TRUE(is_heard("7", "7"));
	CU_ASSERT_FALSE(is_heard("7", "8"));
	CU_ASSERT_FALSE(is_heard("7", ""));
	CU_ASSERT_FALSE(is_heard("", "7"));
}

static void what_is_the_applications_stays(void)
{
	uint16_t id;

	CU_ASSERT_EQUAL(rte_eth_dev_get_port_by_name("net_ring_near", &id), 0);
	CU_ASSERT_EQUAL(rte_eth_dev_get_port_by_name("net_ring_far", &id), 0);
	/* And can be used again. */
	nets_use_the_devices_of_the_application();
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(nets_use_the_devices_of_the_application),
		SUITE_CASE(only_nets_of_one_vlan_hear_each_other),
		SUITE_CASE(what_is_the_applications_stays),
	};

	if (!rings_start() || !node_use("dpdk4"))
		return 2;
	return suite_main("an application's own DPDK", cases, SUITE_COUNT(cases), argc, argv);
}
