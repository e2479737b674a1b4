/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Chooses a device's queues, MTU, VLAN, offloads and RSS, and configures it.
 */
#include "dpdk/dpdk.h"

#include <net/if.h>
#include <stdlib.h>
#include <string.h>
#include <weft/errors.h>
#include <weft/parse.h>

#define VLAN_MOST 4094u
#define MTU_LEAST 1280u
#define MTU_MOST 9216u
#define FILLER_PERCENT 5u

/* A number of the environment's; 0: not set. */
static int read_number(const char *name, unsigned long least, unsigned long most, unsigned long *out)
{
	const char *text = secure_getenv(name);
	uint64_t number = 0;

	*out = 0;
	if (text && *text && weft_parse_number(text, least, most, &number) < 0)
		return weft_set_error(WEFT_EINVAL, "%s \"%.40s\" is not a number from %lu to %lu", name, text, least,
				      most);
	*out = number;
	return 0;
}

/* NICs get a pair of queues for each worker; of made devices the other end must have as many. */
static int choose_queues(struct dpdk_net *net, const struct rte_eth_dev_info *info)
{
	struct dpdk_device *device = &net->device;
	unsigned long wanted,
		most = RTE_MIN(RTE_MIN(info->max_rx_queues, info->max_tx_queues), (uint16_t)DPDK_QUEUES_MAX);
	int rc = read_number("WEFT_DPDK_QUEUES", 1, DPDK_QUEUES_MAX, &wanted);

	if (rc < 0)
		return rc;
	if (!wanted)
		wanted = weft__dpdk_is_pci(net->spec.device) || net->takes_all ? net->worker_count : 1;
	device->queue_count = (uint16_t)RTE_MAX(RTE_MIN(wanted, most), 1ul);
	return 0;
}

int weft__dpdk_read_mtu(unsigned long *out)
{
	return read_number("WEFT_DPDK_MTU", MTU_LEAST, MTU_MOST, out);
}

/* The MTU of a device that is made of a kernel interface is the user's to set. */
static int check_interface(const struct dpdk_net *net, unsigned long wanted, const struct rte_eth_dev_info *info)
{
	unsigned int has = info->if_index ? weft__interface_mtu(info->if_index) : 0;
	char name[IF_NAMESIZE] = "";

	if (!has || has >= wanted)
		return 0;
	if_indextoname(info->if_index, name);
	return weft_set_error(
		WEFT_EINVAL,
		"dpdk device \"%.120s\" carries %u bytes, but needs %lu (see WEFT_DPDK_MTU): ip link set %s mtu %lu",
		net->spec.device, has, wanted, name, wanted);
}

/*
 * mlx5 applies the port's MTU to the kernel's interface, so the port must get the MTU that the interface has. Before DPDK 22.11.11,
 * 23.11.6 and 24.11.4, rte_eth_dev_get_mtu reports 1500 instead.
 */
static int keep_kernel_mtu(struct dpdk_net *net, unsigned long wanted, const struct rte_eth_dev_info *info)
{
	struct dpdk_device *device = &net->device;
	unsigned int kernel_mtu = info->if_index ? weft__interface_mtu(info->if_index) : 0;

	/* The interface is unknown if it is in another network namespace. */
	device->port_mtu = (uint16_t)(kernel_mtu ?: RTE_MAX(wanted, (unsigned long)device->mtu));
	device->mtu = (uint16_t)(wanted ?: RTE_MIN((unsigned int)device->port_mtu, MTU_MOST));
	return check_interface(net, wanted ?: MTU_LEAST, info);
}

static int choose_mtu(struct dpdk_net *net, const struct rte_eth_dev_info *info)
{
	struct dpdk_device *device = &net->device;
	unsigned long wanted;
	int rc = weft__dpdk_read_mtu(&wanted);

	if (rc < 0)
		return rc;
	rc = rte_eth_dev_get_mtu(device->id, &device->mtu);
	if (rc < 0 || device->mtu < MTU_LEAST)
		device->mtu = RTE_ETHER_MTU;
	if (device->isolated)
		return keep_kernel_mtu(net, wanted, info);
	device->port_mtu = device->mtu;
	if (!wanted || wanted == device->mtu)
		return 0;
	device->port_mtu = device->mtu = (uint16_t)wanted;
	if (device->jumbo)
		return check_interface(net, wanted, info);
	if (wanted > info->max_mtu)
		return weft_set_error(WEFT_EINVAL,
				      "dpdk device \"%.120s\" carries at most %u bytes: lower WEFT_DPDK_MTU from %lu",
				      net->spec.device, info->max_mtu, wanted);
	return 0;
}

static int choose_vlan(struct dpdk_device *device)
{
	unsigned long wanted;
	int rc = read_number("WEFT_DPDK_VLAN", 1, VLAN_MOST, &wanted);

	device->vlan = (uint16_t)wanted;
	return rc;
}

static int choose_filler_share(struct dpdk_device *device)
{
	unsigned long wanted;
	int rc = read_number("WEFT_DPDK_FILLER_PERCENT", 1, 100, &wanted);

	device->memory.filler_percent = wanted ? (unsigned int)wanted : FILLER_PERCENT;
	return rc;
}

int weft__dpdk_choose(struct dpdk_net *net, const struct rte_eth_dev_info *info)
{
	struct dpdk_device *device = &net->device;
	int rc = choose_queues(net, info);

	if (rc == 0)
		rc = choose_mtu(net, info);
	if (rc == 0)
		rc = choose_filler_share(device);
	return rc == 0 ? choose_vlan(device) : rc;
}

static int set_up_queues(struct dpdk_device *device)
{
	int socket = rte_eth_dev_socket_id(device->id), rc;
	uint16_t rx = DPDK_DESCRIPTORS, tx = DPDK_DESCRIPTORS;

	rc = rte_eth_dev_adjust_nb_rx_tx_desc(device->id, &rx, &tx);
	for (uint16_t i = 0; rc >= 0 && i < device->queue_count; i++) {
		rc = rte_eth_rx_queue_setup(device->id, i, rx, (unsigned int)socket, NULL, device->pool);
		if (rc >= 0)
			rc = rte_eth_tx_queue_setup(device->id, i, tx, (unsigned int)socket, NULL);
	}
	return rc;
}

/* ---- RSS ---- */

static uint64_t hashes_of(const struct dpdk_net *net, const struct rte_eth_dev_info *info)
{
	return info->flow_type_rss_offloads &
	       (net->own.host.version == 4 ? RTE_ETH_RSS_NONFRAG_IPV4_UDP : RTE_ETH_RSS_NONFRAG_IPV6_UDP);
}

/* Whether its queues can be chosen as steer.h says. */
static bool can_steer(const struct dpdk_net *net, const struct rte_eth_dev_info *info)
{
	return net->device.queue_count > 1 && hashes_of(net, info) && info->hash_key_size >= STEER_KEY_MIN &&
	       info->hash_key_size <= STEER_KEY_MAX && info->reta_size >= STEER_BUCKETS &&
	       info->reta_size <= RTE_ETH_RSS_RETA_SIZE_512 && info->reta_size % STEER_BUCKETS == 0;
}

/* Some ENA devices ignore the key without an error. */
static bool has_our_key(const struct dpdk_device *device, const struct rte_eth_dev_info *info)
{
	uint8_t key[UINT8_MAX] = {0};
	struct rte_eth_rss_conf rss = {.rss_key = key, .rss_key_len = info->hash_key_size};

	return rte_eth_dev_rss_hash_conf_get(device->id, &rss) == 0 && memcmp(key, weft__steer_key, STEER_KEY_MIN) == 0;
}

bool weft__dpdk_steer(const struct dpdk_net *net)
{
	struct rte_eth_rss_reta_entry64 table[RTE_ETH_RSS_RETA_SIZE_512 / RTE_ETH_RETA_GROUP_SIZE] = {{0}};
	struct rte_eth_dev_info info;

	if (rte_eth_dev_info_get(net->device.id, &info) < 0 || !can_steer(net, &info) ||
	    !has_our_key(&net->device, &info))
		return false;
	for (uint16_t i = 0; i < info.reta_size; i++) {
		struct rte_eth_rss_reta_entry64 *group = &table[i / RTE_ETH_RETA_GROUP_SIZE];

		group->mask = UINT64_MAX;
		group->reta[i % RTE_ETH_RETA_GROUP_SIZE] = (uint16_t)(i % STEER_BUCKETS % net->device.queue_count);
	}
	return rte_eth_dev_rss_reta_update(net->device.id, table, info.reta_size) == 0;
}

/* ---- all of it ---- */

static int configure(struct dpdk_net *net, const struct rte_eth_dev_info *info)
{
	struct dpdk_device *device = &net->device;
	uint64_t tx_sums = device->needs_prepare ? 0 : RTE_ETH_TX_OFFLOAD_UDP_CKSUM;
	uint64_t rx_sums = RTE_ETH_RX_OFFLOAD_UDP_CKSUM | RTE_ETH_RX_OFFLOAD_IPV4_CKSUM;
	struct rte_eth_conf conf = {
		.rxmode = {.mtu = device->jumbo ? RTE_ETHER_MTU : device->port_mtu,
			   .offloads = info->rx_offload_capa & rx_sums},
		.txmode = {.offloads = info->tx_offload_capa & tx_sums},
	};
	/* DPDK keeps the pointer, and drivers of NICs read the key each time that they are started. */
	static uint8_t key[STEER_KEY_MAX];

	device->tx_checksum_offload = conf.txmode.offloads != 0;
	if (device->memory.store->pieces)
		conf.txmode.offloads |= RTE_ETH_TX_OFFLOAD_MULTI_SEGS;
	if (device->queue_count > 1 && hashes_of(net, info)) {
		conf.rxmode.mq_mode = RTE_ETH_MQ_RX_RSS;
		conf.rx_adv_conf.rss_conf.rss_hf = hashes_of(net, info);
	}
	if (can_steer(net, info)) {
		memcpy(key, weft__steer_key, sizeof key);
		conf.rx_adv_conf.rss_conf.rss_key = key;
		conf.rx_adv_conf.rss_conf.rss_key_len = info->hash_key_size;
	}
	return rte_eth_dev_configure(device->id, device->queue_count, device->queue_count, &conf);
}

/* Some PMDs (ENA, tap, af_xdp) apply the MTU only in this call, which a port accepts only once it is configured. */
static int set_mtu(const struct dpdk_device *device)
{
	unsigned long wanted = 0;
	int rc;

	(void)weft__dpdk_read_mtu(&wanted);
	if (!wanted || device->jumbo || device->isolated)
		return 0;
	rc = rte_eth_dev_set_mtu(device->id, device->mtu);
	return rc == -ENOTSUP || device->mtu <= RTE_ETHER_MTU ? 0 : rc;
}

int weft__dpdk_configure(struct dpdk_net *net, const struct rte_eth_dev_info *info)
{
	struct dpdk_device *device = &net->device;
	int rc = configure(net, info);

	/* iavf announces more queues than its physical function grants. */
	while (rc < 0 && device->queue_count > 1 && weft__dpdk_is_pci(net->spec.device)) {
		device->queue_count = (uint16_t)rte_align32prevpow2(device->queue_count - 1u);
		rc = configure(net, info);
	}
	if (rc >= 0 && (rc = set_mtu(device)) < 0)
		return weft__dpdk_no_device(net->spec.device, "does not accept WEFT_DPDK_MTU", rc);
	if (rc >= 0)
		rc = set_up_queues(device);
	return rc < 0 ? weft__dpdk_no_device(net->spec.device, "cannot be configured", rc) : 0;
}

int weft__dpdk_reconfigure(struct dpdk_net *net)
{
	struct dpdk_device *device = &net->device;
	struct rte_eth_dev_info info;
	int rc = rte_eth_dev_info_get(device->id, &info);

	if (rc >= 0)
		rc = configure(net, &info);
	if (rc >= 0)
		rc = set_mtu(device);
	/* A virtual function may have been given another address, and may not be allowed to set the old one. */
	if (rc >= 0)
		weft__dpdk_read_mac(net);
	return rc >= 0 ? set_up_queues(device) : rc;
}
