/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Flow isolation for NICs that DPDK shares with the kernel (mlx4, mlx5). Without it the PMD takes every frame for the port's MAC
 * address, and the host loses its network. One rule takes weft's UDP traffic; neighbour_socket.c handles ARP.
 */
#include "dpdk/dpdk.h"

#include <rte_errno.h>
#include <rte_flow.h>
#include <weft/errors.h>

int weft__dpdk_isolate(const struct dpdk_net *net)
{
	struct rte_flow_error error = {0};

	if (!net->device.interface)
		return weft_set_error(
			WEFT_ENODEV,
			"dpdk device \"%.120s\" has no kernel interface in this network namespace: move the "
			"interface here",
			net->spec.device);
	if (rte_flow_isolate(net->device.id, 1, &error) == 0)
		return 0;
	return weft_set_error(
		WEFT_ENODEV,
		"dpdk device \"%.120s\" refuses flow isolation (%s), and would take the kernel's traffic: "
		"use udp on this port",
		net->spec.device, error.message ? error.message : rte_strerror(rte_errno));
}

static int add_rule(const struct dpdk_net *net, enum rte_flow_action_type type, const void *conf)
{
	struct rte_flow_item_eth eth = {0}, eth_mask = {0};
	struct rte_flow_item_vlan vlan = {.hdr.vlan_tci = rte_cpu_to_be_16(net->device.vlan)};
	struct rte_flow_item_vlan vlan_mask = {.hdr.vlan_tci = RTE_BE16(0xfff)};
	struct rte_flow_item_ipv4 v4 = {0}, v4_mask = {.hdr.dst_addr = UINT32_MAX};
	struct rte_flow_item_ipv6 v6 = {0}, v6_mask = {0};
	struct rte_flow_item_udp udp = {.hdr.dst_port = rte_cpu_to_be_16(net->own.port)};
	struct rte_flow_item_udp udp_mask = {.hdr.dst_port = UINT16_MAX};
	struct rte_flow_item pattern[] = {
		{.type = RTE_FLOW_ITEM_TYPE_ETH, .spec = &eth, .mask = &eth_mask},
		{.type = RTE_FLOW_ITEM_TYPE_VLAN, .spec = &vlan, .mask = &vlan_mask},
		{.type = RTE_FLOW_ITEM_TYPE_IPV4, .spec = &v4, .mask = &v4_mask},
		{.type = RTE_FLOW_ITEM_TYPE_UDP, .spec = &udp, .mask = &udp_mask},
		{.type = RTE_FLOW_ITEM_TYPE_END},
	};
	struct rte_flow_action actions[] = {{.type = type, .conf = conf}, {.type = RTE_FLOW_ACTION_TYPE_END}};
	struct rte_flow_error error = {0};

	memcpy(&eth.hdr.dst_addr, net->own.mac, FRAME_MAC_BYTES);
	memset(&eth_mask.hdr.dst_addr, 0xff, FRAME_MAC_BYTES);
	memcpy(&v4.hdr.dst_addr, net->own.host.bytes, sizeof v4.hdr.dst_addr);
	memcpy(&v6.hdr.dst_addr, net->own.host.bytes, sizeof v6.hdr.dst_addr);
	memset(&v6_mask.hdr.dst_addr, 0xff, sizeof v6_mask.hdr.dst_addr);
	if (!net->device.vlan)
		pattern[1] = (struct rte_flow_item){.type = RTE_FLOW_ITEM_TYPE_VOID};
	if (net->own.host.version == 6)
		pattern[2] = (struct rte_flow_item){.type = RTE_FLOW_ITEM_TYPE_IPV6, .spec = &v6, .mask = &v6_mask};
	if (rte_flow_create(net->device.id, &(struct rte_flow_attr){.ingress = 1}, pattern, actions, &error))
		return 0;
	weft__dpdk_set_last_error("its flow rule is refused: ",
				  error.message ? error.message : rte_strerror(rte_errno));
	return -ENOTSUP;
}

int weft__dpdk_add_flow(struct dpdk_net *net)
{
	struct dpdk_device *device = &net->device;
	uint16_t queues[STEER_BUCKETS];
	/* An isolated port has no redirection table: the rule's list of queues is one. */
	struct rte_flow_action_rss rss = {
		.func = RTE_ETH_HASH_FUNCTION_TOEPLITZ,
		.types = net->own.host.version == 4 ? RTE_ETH_RSS_NONFRAG_IPV4_UDP : RTE_ETH_RSS_NONFRAG_IPV6_UDP,
		.key = weft__steer_key,
		.key_len = STEER_KEY_MIN,
		.queue = queues,
		.queue_num = STEER_BUCKETS,
	};

	for (uint16_t i = 0; i < STEER_BUCKETS; i++)
		queues[i] = i % device->queue_count;
	device->steers = device->queue_count > 1 && add_rule(net, RTE_FLOW_ACTION_TYPE_RSS, &rss) == 0;
	return device->steers ? 0 : add_rule(net, RTE_FLOW_ACTION_TYPE_QUEUE, &(struct rte_flow_action_queue){0});
}

void weft__dpdk_remove_flow(const struct dpdk_device *device)
{
	struct rte_flow_error error;

	(void)rte_flow_flush(device->id, &error);
}
