/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The data path of the test PMD: descriptor rings, checksum offload, the cable, receive filters and RSS.
 */
#include "nic_model.h"

#include "dpdk/frame.h"

#include <linux/if_packet.h>
#include <net/if.h>
#include <rte_ip.h>
#include <rte_thash.h>
#include <sys/socket.h>

pthread_mutex_t nic_lock = PTHREAD_MUTEX_INITIALIZER;

/* version 0: it is not UDP. */
struct headers {
	uint16_t vlan;
	uint8_t version;
	const uint8_t *hosts, *udp; /* source, then destination */
	size_t host_bytes;
};

static struct headers read_headers(const uint8_t *frame)
{
	bool tagged = weft__get16(frame + ETHER_TYPE) == RTE_ETHER_TYPE_VLAN;
	const uint8_t *ip = frame + FRAME_ETHER_BYTES + (tagged ? 4 : 0);
	uint16_t type = weft__get16(ip - 2), vlan = tagged ? weft__get16(frame + FRAME_ETHER_BYTES) & 0xfff : 0;

	if (type == TYPE_V4 && ip[V4_PROTOCOL] == PROTOCOL_UDP)
		return (struct headers){vlan, 4, ip + V4_FROM, ip + V4_BYTES, 4};
	if (type == TYPE_V6 && ip[V6_NEXT] == PROTOCOL_UDP)
		return (struct headers){vlan, 6, ip + V6_FROM, ip + V6_BYTES, 16};
	return (struct headers){.vlan = vlan};
}

/* ---- receiving ---- */

static bool matches(const struct nic_rule *rule, const uint8_t *frame, const struct headers *headers)
{
	return rule->exists && headers->version && headers->version == rule->version &&
	       (!rule->vlan || rule->vlan == headers->vlan) && memcmp(frame, rule->mac, sizeof rule->mac) == 0 &&
	       memcmp(headers->hosts + headers->host_bytes, rule->host, headers->host_bytes) == 0 &&
	       weft__get16(headers->udp + UDP_TO) == rule->port;
}

static bool passes_filter(const struct nic *nic, const uint8_t *frame)
{
	return memcmp(frame, &nic->mac, sizeof nic->mac) == 0 || frame[0] == 0xff ||
	       (frame[0] & 1 && nic->all_multicast);
}

static unsigned int choose_queue(const struct nic *nic, const struct headers *headers)
{
	uint32_t tuple[9] = {0}, key[NIC_KEY_BYTES / 4];
	size_t words = headers->host_bytes / 2;

	if (!nic->hashes || !headers->version)
		return 0;
	memcpy(tuple, headers->hosts, 2 * headers->host_bytes);
	memcpy(tuple + words, headers->udp, 4);
	for (size_t i = 0; i <= words; i++)
		tuple[i] = rte_be_to_cpu_32(tuple[i]);
	memcpy(key, nic->key, sizeof key);
	return nic->table[rte_softrss(tuple, (uint32_t)words + 1, (const uint8_t *)key) % nic->table_size];
}

/* What is sent on portN arrives at ethN. */
static void give_to_kernel(const struct nic *nic, const uint8_t *frame, uint32_t len)
{
	static int fd = -1;
	struct sockaddr_ll to = {.sll_family = AF_PACKET,
				 .sll_ifindex = (int)if_nametoindex(nic == nics ? "port1" : "port2")};

	if (fd < 0)
		fd = socket(AF_PACKET, SOCK_RAW, 0);
	(void)sendto(fd, frame, len, 0, (struct sockaddr *)&to, sizeof to);
}

static bool is_working(const struct nic *nic)
{
	return nic->started && !nic->failed && !nic->link_polls;
}

static void arrive(struct nic *nic, const uint8_t *frame, uint32_t len)
{
	struct headers headers = read_headers(frame);
	struct nic_queue *queue;
	struct rte_mbuf *mbuf;

	if (!is_working(nic) || len > nic->mtu + FRAME_ETHER_BYTES + (headers.vlan ? 4u : 0))
		return;
	if (nic->isolated && !matches(&nic->rule, frame, &headers)) {
		give_to_kernel(nic, frame, len);
		return;
	}
	queue = &nic->queues[choose_queue(nic, &headers)];
	if (!passes_filter(nic, frame) || queue->filled == queue->posted)
		return;
	mbuf = queue->rx[queue->filled++ % NIC_SLOTS];
	memcpy(rte_pktmbuf_mtod(mbuf, void *), frame, len);
	mbuf->pkt_len = mbuf->data_len = (uint16_t)len;
}

static void refill(struct nic_queue *queue)
{
	for (; queue->posted - queue->taken < NIC_SLOTS; queue->posted++) {
		queue->rx[queue->posted % NIC_SLOTS] = rte_pktmbuf_alloc(queue->pool);
		if (!queue->rx[queue->posted % NIC_SLOTS]) {
			queue->nic->failed_refills++;
			return;
		}
	}
}

static uint16_t nic_receive(void *user, struct rte_mbuf **mbufs, uint16_t max)
{
	struct nic_queue *queue = user;
	uint16_t count = 0;

	pthread_mutex_lock(&nic_lock);
	while (count < max - max % nic_family->vector && queue->taken != queue->filled)
		mbufs[count++] = queue->rx[queue->taken++ % NIC_SLOTS];
	refill(queue);
	pthread_mutex_unlock(&nic_lock);
	return count;
}

/* ---- sending ---- */

/* The checksum field holds the sum of the pseudo header. */
static bool offload(const struct nic *nic, const struct rte_mbuf *mbuf, uint8_t *frame)
{
	uint32_t at = (uint32_t)mbuf->l2_len + mbuf->l3_len;
	uint16_t sum;

	if (mbuf->nb_segs > 1 && !(nic->tx_offloads & RTE_ETH_TX_OFFLOAD_MULTI_SEGS))
		return false;
	if (!(mbuf->ol_flags & RTE_MBUF_F_TX_L4_MASK))
		return true;
	if (!(nic->tx_offloads & RTE_ETH_TX_OFFLOAD_UDP_CKSUM) ||
	    (nic_family->needs_prepare && !(mbuf->packet_type & RTE_PTYPE_L4_NONFRAG)))
		return false;
	sum = (uint16_t)~rte_raw_cksum(frame + at, mbuf->pkt_len - at);
	sum = sum ? sum : UINT16_MAX;
	memcpy(frame + at + UDP_SUM, &sum, sizeof sum);
	return true;
}

static uint16_t nic_transmit(void *user, struct rte_mbuf **mbufs, uint16_t count)
{
	static uint8_t frame[UINT16_MAX];
	struct nic_queue *queue = user;
	struct nic *nic = queue->nic;

	pthread_mutex_lock(&nic_lock);
	if (nic->is_hung)
		rte_pktmbuf_free_bulk(mbufs, count);
	for (uint16_t i = 0; i < count && !nic->is_hung; i++) {
		struct rte_mbuf **slot = &queue->tx[queue->sent++ % nic_family->kept];
		uint32_t len = 0;

		rte_pktmbuf_free(*slot);
		*slot = mbufs[i];
		if (nic->keeps_a_payload && !nic->kept_payload && mbufs[i]->next) {
			nic->kept_payload = mbufs[i]->next;
			rte_mbuf_refcnt_update(nic->kept_payload, 1);
		}
		for (const struct rte_mbuf *part = mbufs[i]; part; len += part->data_len, part = part->next)
			memcpy(frame + len, rte_pktmbuf_mtod(part, const void *), part->data_len);
		nic->transmitted += is_working(nic);
		nic->fillers += memcmp(frame, &nic->mac, sizeof nic->mac) == 0;
		if (is_working(nic) && offload(nic, mbufs[i], frame))
			arrive(&nics[nic == nics], frame, len);
	}
	pthread_mutex_unlock(&nic_lock);
	return count;
}

/* ---- queues ---- */

void nic_start_queues(struct nic *nic)
{
	struct rte_eth_fp_ops *ops = &rte_eth_fp_ops[nic->id];

	pthread_mutex_lock(&nic_lock);
	for (unsigned int i = 0; i < nic->queue_count; i++) {
		nic->queue_data[i] = &nic->queues[i];
		nic->queues[i].nic = nic;
		refill(&nic->queues[i]);
	}
	ops->rx_pkt_burst = nic_receive;
	ops->tx_pkt_burst = nic_transmit;
	ops->rxq.data = ops->txq.data = nic->queue_data;
	nic->started = true;
	pthread_mutex_unlock(&nic_lock);
}

void nic_stop_queues(struct nic *nic)
{
	pthread_mutex_lock(&nic_lock);
	nic->started = nic->is_hung = nic->keeps_a_payload = false;
	rte_pktmbuf_free(nic->kept_payload);
	nic->kept_payload = NULL;
	for (struct nic_queue *queue = nic->queues; queue < nic->queues + nic->queue_count; queue++) {
		while (queue->taken != queue->posted)
			rte_pktmbuf_free(queue->rx[queue->taken++ % NIC_SLOTS]);
		rte_pktmbuf_free_bulk(queue->tx, NIC_SLOTS);
		*queue = (struct nic_queue){.pool = queue->pool};
	}
	pthread_mutex_unlock(&nic_lock);
}
