/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The control path of the test PMD. The driver's module finds these functions before DPDK's.
 */
#define ALLOW_EXPERIMENTAL_API /* rte_dev_event_callback_register, in 22.11 */

#include "nic_model.h"

#include <dlfcn.h>
#include <net/if.h>
#include <rte_dev.h>
#include <rte_flow.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <unistd.h>
#include <weft/api.h>

#define REAL(function) ((__typeof__(&(function)))dlsym(RTLD_NEXT, #function))
#define ADDRESS "fffe:00:00." /* of no real device */

/* i40e stands for ice as well: their PMDs do not differ in any of this. */
static const struct nic_family families[] = {
	{"mlx5", "mlx5_pci", .max_mtu = 9978, .table_size = 512, .queues = 1024, .granted_queues = 1024, .vector = 4,
	 .kept = 32, .key_bytes = 40, .bifurcated = true},
	{"i40e", "net_i40e", .max_mtu = 9702, .table_size = 512, .queues = 192, .granted_queues = 192, .vector = 8,
	 .kept = NIC_SLOTS, .key_bytes = 52, .cleanup_step = 32},
	{"iavf", "net_iavf", .max_mtu = 9702, .table_size = 64, .queues = 256, .granted_queues = 16, .vector = 8,
	 .kept = NIC_SLOTS, .key_bytes = 52, .random_mac = true, .cleanup_step = 32},
	{"igbvf", "net_e1000_igb_vf", .max_mtu = 9000, .table_size = 128, .queues = 1, .granted_queues = 1, .vector = 1,
	 .kept = NIC_SLOTS, .key_bytes = 40},
	{"ena", "net_ena", .max_mtu = 9001, .table_size = 128, .queues = 8, .granted_queues = 8, .vector = 1,
	 .kept = 256, .key_bytes = 40, .mtu_by_call = true, .needs_prepare = true, .ignores_key = true,
	 .watchdog = true, .cleanup_step = 1},
};

const struct nic_family *nic_family;
struct nic nics[2];

bool nic_model_use(const char *family)
{
	setenv("WEFT_DPDK_DEVICE",
	       "10.9.0.1=" ADDRESS "0;10.9.0.2=" ADDRESS "1;fd00:9::1=" ADDRESS "0;fd00:9::2=" ADDRESS "1", 1);
	for (size_t i = 0; family && i < RTE_DIM(families); i++)
		if (strcmp(families[i].name, family) == 0) {
			nic_family = &families[i];
			return true;
		}
	return false;
}

static struct nic *nic_of(uint16_t id)
{
	return &nics[!nics[0].exists || nics[0].id != id];
}

/* ---- probing ---- */

static unsigned int index_of(const char *address)
{
	return address[strlen(ADDRESS)] == '1';
}

static const char *null_name(const char *name)
{
	return strncmp(name, ADDRESS, strlen(ADDRESS)) != 0 ? name : index_of(name) ? "net_null1" : "net_null0";
}

bool nic_ask_kernel(unsigned int i, unsigned long what, struct ifreq *request)
{
	int fd = socket(AF_INET, SOCK_DGRAM, 0);
	bool ok;

	snprintf(request->ifr_name, sizeof request->ifr_name, "eth%u", i + 1);
	ok = ioctl(fd, what, request) == 0;
	close(fd);
	return ok;
}

WEFT_API int rte_dev_probe(const char *devargs)
{
	unsigned int i = index_of(devargs);
	struct nic *nic = &nics[i];
	struct ifreq request = {.ifr_mtu = 0};
	uint8_t mac_byte = nic->next_mac_byte;
	int rc;

	if (nic->refused_resets) {
		nic->refused_resets--;
		return -EIO;
	}
	rc = REAL(rte_dev_probe)(null_name(devargs));
	pthread_mutex_lock(&nic_lock);
	*nic = (struct nic){.exists = true, .mtu = RTE_ETHER_MTU, .link_polls = nic->link_polls};
	nic->mac = (struct rte_ether_addr){.addr_bytes = {2, 0, 0, 0, mac_byte, (uint8_t)(i + 1)}};
	pthread_mutex_unlock(&nic_lock);
	if (nic_family->bifurcated && nic_ask_kernel(i, SIOCGIFHWADDR, &request)) {
		memcpy(&nic->mac, request.ifr_hwaddr.sa_data, sizeof nic->mac);
		nic->interface = if_nametoindex(request.ifr_name);
		if (nic_ask_kernel(i, SIOCGIFMTU, &request))
			nic->mtu = (uint16_t)request.ifr_mtu;
	}
	if (nic_family->watchdog)
		(void)rte_timer_subsystem_init();
	return rc < 0 ? rc : REAL(rte_eth_dev_get_port_by_name)(null_name(devargs), &nic->id);
}

WEFT_API int rte_eth_dev_get_port_by_name(const char *name, uint16_t *port_id)
{
	return REAL(rte_eth_dev_get_port_by_name)(nic_family->bifurcated ? name : null_name(name), port_id);
}

WEFT_API int rte_eth_iterator_init(struct rte_dev_iterator *iter, const char *devargs)
{
	return REAL(rte_eth_iterator_init)(iter, null_name(devargs));
}

WEFT_API int rte_eth_dev_close(uint16_t port_id)
{
	nic_of(port_id)->exists = false;
	return REAL(rte_eth_dev_close)(port_id);
}

WEFT_API int rte_eth_dev_info_get(uint16_t port_id, struct rte_eth_dev_info *dev_info)
{
	int rc = REAL(rte_eth_dev_info_get)(port_id, dev_info);

	dev_info->driver_name = nic_family->driver;
	dev_info->if_index = nic_of(port_id)->interface;
	dev_info->max_mtu = nic_family->max_mtu;
	dev_info->max_rx_pktlen = nic_family->max_mtu + RTE_ETHER_HDR_LEN + RTE_ETHER_CRC_LEN;
	dev_info->max_rx_queues = dev_info->max_tx_queues = nic_family->queues;
	dev_info->hash_key_size = nic_family->key_bytes;
	dev_info->reta_size = nic_family->table_size;
	dev_info->tx_offload_capa = RTE_ETH_TX_OFFLOAD_UDP_CKSUM | RTE_ETH_TX_OFFLOAD_MULTI_SEGS;
	return rc;
}

WEFT_API int rte_eth_macaddr_get(uint16_t port_id, struct rte_ether_addr *mac_addr)
{
	*mac_addr = nic_of(port_id)->mac;
	return 0;
}

WEFT_API int rte_eth_dev_default_mac_addr_set(uint16_t port_id, struct rte_ether_addr *mac_addr)
{
	nic_of(port_id)->mac = *mac_addr;
	return 0;
}

/* ---- configuration ---- */

static void apply_mtu(struct nic *nic, uint16_t mtu)
{
	nic->mtu = mtu;
	if (nic_family->bifurcated)
		(void)nic_ask_kernel((unsigned int)(nic - nics), SIOCSIFMTU, &(struct ifreq){.ifr_mtu = mtu});
}

WEFT_API int rte_eth_dev_get_mtu(uint16_t port_id, uint16_t *mtu)
{
	/* Before DPDK 22.11.11, mlx5 does not report the MTU of the kernel's interface. */
	*mtu = nic_family->bifurcated ? RTE_ETHER_MTU : nic_of(port_id)->mtu;
	return 0;
}

WEFT_API int rte_eth_dev_set_mtu(uint16_t port_id, uint16_t mtu)
{
	int rc = REAL(rte_eth_dev_set_mtu)(port_id, mtu);

	if (rc == 0)
		apply_mtu(nic_of(port_id), mtu);
	return rc;
}

WEFT_API int rte_eth_dev_configure(uint16_t port_id, uint16_t nb_rx_queue, uint16_t nb_tx_queue,
				   const struct rte_eth_conf *eth_conf)
{
	const struct rte_eth_rss_conf *rss = &eth_conf->rx_adv_conf.rss_conf;
	struct nic *nic = nic_of(port_id);
	int rc = REAL(rte_eth_dev_configure)(port_id, nb_rx_queue, nb_tx_queue, eth_conf);

	if (rc < 0 || nb_rx_queue > nic_family->granted_queues)
		return rc < 0 ? rc : -1;
	if (!nic_family->mtu_by_call)
		apply_mtu(nic, (uint16_t)eth_conf->rxmode.mtu);
	memset(nic->key, 0x5c, sizeof nic->key);
	if (rss->rss_key && rss->rss_key_len == nic_family->key_bytes && !nic_family->ignores_key)
		memcpy(nic->key, rss->rss_key, rss->rss_key_len);
	nic->hashes = eth_conf->rxmode.mq_mode == RTE_ETH_MQ_RX_RSS;
	nic->tx_offloads = eth_conf->txmode.offloads;
	nic->queue_count = nb_rx_queue;
	nic->configured = true;
	return 0;
}

WEFT_API int rte_eth_rx_queue_setup(uint16_t port_id, uint16_t rx_queue_id, uint16_t nb_rx_desc, unsigned int socket_id,
				    const struct rte_eth_rxconf *rx_conf, struct rte_mempool *mb_pool)
{
	struct nic *nic = nic_of(port_id);

	/* Scattered receive is not on. */
	if (rte_pktmbuf_data_room_size(mb_pool) < RTE_PKTMBUF_HEADROOM + RTE_ETHER_HDR_LEN + nic->mtu)
		return -EINVAL;
	nic->queues[rx_queue_id].pool = mb_pool;
	return REAL(rte_eth_rx_queue_setup)(port_id, rx_queue_id, nb_rx_desc, socket_id, rx_conf, mb_pool);
}

WEFT_API int rte_eth_dev_rss_hash_conf_get(uint16_t port_id, struct rte_eth_rss_conf *rss_conf)
{
	if (nic_of(port_id)->isolated)
		return -ENOTSUP;
	memcpy(rss_conf->rss_key, nic_of(port_id)->key, nic_family->key_bytes);
	return 0;
}

WEFT_API int rte_eth_dev_rss_reta_update(uint16_t port_id, struct rte_eth_rss_reta_entry64 *reta_conf,
					 uint16_t reta_size)
{
	struct nic *nic = nic_of(port_id);

	if (nic->isolated || reta_size != nic_family->table_size)
		return -ENOTSUP;
	for (unsigned int i = 0; i < reta_size; i++)
		nic->table[i] = reta_conf[i / RTE_ETH_RETA_GROUP_SIZE].reta[i % RTE_ETH_RETA_GROUP_SIZE];
	return 0;
}

WEFT_API int rte_eth_allmulticast_enable(uint16_t port_id)
{
	nic_of(port_id)->all_multicast = true;
	return 0;
}

/* ---- flow rules ---- */

WEFT_API int rte_flow_isolate(uint16_t port_id, int set, struct rte_flow_error *error)
{
	if (!nic_family->bifurcated || nic_of(port_id)->started)
		return rte_flow_error_set(error, EBUSY, RTE_FLOW_ERROR_TYPE_UNSPECIFIED, NULL, "cannot isolate");
	nic_of(port_id)->isolated = set;
	return 0;
}

/* mlx5 has no item for ARP. */
static bool read_item(const struct rte_flow_item *item, struct nic_rule *rule)
{
	if (item->type == RTE_FLOW_ITEM_TYPE_ETH) {
		memcpy(rule->mac, &((const struct rte_flow_item_eth *)item->spec)->hdr.dst_addr, sizeof rule->mac);
	} else if (item->type == RTE_FLOW_ITEM_TYPE_VLAN) {
		rule->vlan = rte_be_to_cpu_16(((const struct rte_flow_item_vlan *)item->spec)->hdr.vlan_tci);
	} else if (item->type == RTE_FLOW_ITEM_TYPE_IPV4) {
		memcpy(rule->host, &((const struct rte_flow_item_ipv4 *)item->spec)->hdr.dst_addr, 4);
		rule->version = 4;
	} else if (item->type == RTE_FLOW_ITEM_TYPE_IPV6) {
		memcpy(rule->host, &((const struct rte_flow_item_ipv6 *)item->spec)->hdr.dst_addr, 16);
		rule->version = 6;
	} else if (item->type == RTE_FLOW_ITEM_TYPE_UDP) {
		rule->port = rte_be_to_cpu_16(((const struct rte_flow_item_udp *)item->spec)->hdr.dst_port);
	} else {
		return item->type == RTE_FLOW_ITEM_TYPE_VOID;
	}
	return true;
}

static bool read_action(const struct rte_flow_action *action, struct nic *nic)
{
	const struct rte_flow_action_rss *rss = action->conf;

	nic->hashes = action->type == RTE_FLOW_ACTION_TYPE_RSS;
	if (!nic->hashes)
		return action->type == RTE_FLOW_ACTION_TYPE_QUEUE;
	if (rss->key_len != nic_family->key_bytes || rss->queue_num > NIC_TABLE || !rte_is_power_of_2(rss->queue_num))
		return false;
	memcpy(nic->key, rss->key, rss->key_len);
	nic->table_size = rss->queue_num;
	memcpy(nic->table, rss->queue, rss->queue_num * sizeof *rss->queue);
	return true;
}

WEFT_API struct rte_flow *rte_flow_create(uint16_t port_id, const struct rte_flow_attr *attr,
					  const struct rte_flow_item pattern[], const struct rte_flow_action actions[],
					  struct rte_flow_error *error)
{
	struct nic *nic = nic_of(port_id);
	struct nic_rule rule = {.exists = true};
	bool ok = nic->started && attr->ingress && !attr->group && read_action(actions, nic);

	for (; ok && pattern->type != RTE_FLOW_ITEM_TYPE_END; pattern++)
		ok = read_item(pattern, &rule);
	if (!ok) {
		rte_flow_error_set(error, ENOTSUP, RTE_FLOW_ERROR_TYPE_UNSPECIFIED, NULL, "not supported");
		return NULL;
	}
	nic->rule = rule;
	return (struct rte_flow *)(void *)&nic->rule;
}

/* ---- start, stop and reset ---- */

static void report_failure(struct rte_timer *timer, void *user)
{
	struct nic *nic = user;

	(void)timer;
	if (nic->failed && nic->on_reset)
		nic->on_reset(nic->id, RTE_ETH_EVENT_INTR_RESET, nic->on_reset_user, NULL);
}

void nic_fail(struct nic *nic)
{
	nic->failed = true;
	if (!nic_family->watchdog)
		report_failure(NULL, nic);
}

static rte_dev_event_cb_fn on_device_event;

WEFT_API int rte_dev_event_callback_register(const char *device_name, rte_dev_event_cb_fn cb_fn, void *cb_arg)
{
	(void)device_name;
	(void)cb_arg;
	on_device_event = cb_fn;
	return 0;
}

/* vfio asks for the device. mlx5 only loses its link, and answers the query below. */
void nic_remove(struct nic *nic)
{
	nic->refused_resets = UINT32_MAX;
	nic->failed = nic->is_removed = true;
	if (!nic_family->bifurcated)
		on_device_event(nic == nics ? ADDRESS "0" : ADDRESS "1", RTE_DEV_EVENT_REMOVE, NULL);
}

WEFT_API int rte_eth_dev_is_removed(uint16_t port_id)
{
	return nic_family->bifurcated && nic_of(port_id)->is_removed;
}

WEFT_API int rte_eth_dev_callback_register(uint16_t port_id, enum rte_eth_event_type event, rte_eth_dev_cb_fn cb_fn,
					   void *cb_arg)
{
	if (event == RTE_ETH_EVENT_INTR_RESET) {
		nic_of(port_id)->on_reset = cb_fn;
		nic_of(port_id)->on_reset_user = cb_arg;
	}
	return REAL(rte_eth_dev_callback_register)(port_id, event, cb_fn, cb_arg);
}

WEFT_API int rte_eth_dev_callback_unregister(uint16_t port_id, enum rte_eth_event_type event, rte_eth_dev_cb_fn cb_fn,
					     void *cb_arg)
{
	int rc = REAL(rte_eth_dev_callback_unregister)(port_id, event, cb_fn, cb_arg);

	if (rc == 0 && event == RTE_ETH_EVENT_INTR_RESET)
		nic_of(port_id)->on_reset = NULL;
	return rc;
}

WEFT_API int rte_eth_dev_start(uint16_t port_id)
{
	struct nic *nic = nic_of(port_id);
	int rc = nic->configured && !nic->failed ? REAL(rte_eth_dev_start)(port_id) : -EIO;

	if (rc < 0)
		return rc;
	nic->table_size = nic_family->table_size;
	for (unsigned int i = 0; i < nic->table_size; i++)
		nic->table[i] = (uint16_t)(i % nic->queue_count);
	if (nic_family->watchdog)
		rte_timer_reset(&nic->timer, rte_get_timer_hz() / 100, PERIODICAL, rte_lcore_id(), report_failure, nic);
	nic_start_queues(nic);
	return 0;
}

WEFT_API int rte_eth_dev_stop(uint16_t port_id)
{
	struct nic *nic = nic_of(port_id);

	if (nic_family->watchdog)
		rte_timer_stop_sync(&nic->timer);
	nic_stop_queues(nic);
	nic->rule.exists = false;
	return REAL(rte_eth_dev_stop)(port_id);
}

WEFT_API int rte_eth_dev_reset(uint16_t port_id)
{
	struct nic *nic = nic_of(port_id);

	if (nic->refused_resets) {
		nic->refused_resets--;
		return -EIO;
	}
	nic->resets++;
	nic->failed = nic->configured = nic->all_multicast = false;
	nic->mtu = RTE_ETHER_MTU;
	nic->mac.addr_bytes[1] += nic_family->random_mac;
	return 0;
}

WEFT_API int rte_eth_stats_get(uint16_t port_id, struct rte_eth_stats *stats)
{
	pthread_mutex_lock(&nic_lock);
	*stats = (struct rte_eth_stats){.opackets = nic_of(port_id)->transmitted};
	pthread_mutex_unlock(&nic_lock);
	return 0;
}

WEFT_API int rte_eth_tx_done_cleanup(uint16_t port_id, uint16_t queue_id, uint32_t free_cnt)
{
	struct nic_queue *queue = &nic_of(port_id)->queues[queue_id];
	int freed = 0;

	(void)free_cnt;
	if (!nic_family->cleanup_step)
		return -ENOTSUP;
	pthread_mutex_lock(&nic_lock);
	if (queue->sent - queue->cleaned > nic_family->kept)
		queue->cleaned = queue->sent - nic_family->kept;
	for (; !queue->nic->is_hung && queue->cleaned < queue->sent - queue->sent % nic_family->cleanup_step; freed++) {
		struct rte_mbuf **slot = &queue->tx[queue->cleaned++ % nic_family->kept];

		rte_pktmbuf_free(*slot);
		*slot = NULL;
	}
	pthread_mutex_unlock(&nic_lock);
	return freed;
}

WEFT_API int rte_eth_link_get_nowait(uint16_t port_id, struct rte_eth_link *link)
{
	struct nic *nic = nic_of(port_id);

	nic->link_polls -= nic->link_polls > 0;
	*link = (struct rte_eth_link){.link_status = nic->started && !nic->link_polls &&
						     !(nic_family->bifurcated && nic->is_removed)};
	return 0;
}
