/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What those share who make frames of packets: tx.c and prepared.c.
 */
#ifndef DPDK_TX_H
#define DPDK_TX_H

#include "dpdk/dpdk.h"

#include <string.h>

/* The headers for a packet whose neighbour is known. */
const struct frame_template *weft__dpdk_template_for(const struct dpdk_port *port, const struct weft_net_tx *packet);
/* Leaves UDP's checksum to a device that can do it. */
void weft__dpdk_offload_checksum(const struct dpdk_net *net, const struct frame_template *template,
				 struct rte_mbuf *mbuf, uint8_t *frame, uint32_t len);
/* How many of them the device has taken. */
unsigned int weft__dpdk_give_to_device(struct dpdk_port *port, struct rte_mbuf **mbufs, unsigned int count);
/* As weft__dpdk_tx, of any packets. */
unsigned int weft__dpdk_send_all(struct dpdk_port *port, const struct weft_net_tx *packets, unsigned int count);
/* As weft__dpdk_reserve and weft__dpdk_commit, of any packets. */
unsigned int weft__dpdk_reserve_batch(struct dpdk_port *port, const struct weft_net_tx *first, const uint32_t *lens,
				      void **buffers, unsigned int count);
unsigned int weft__dpdk_commit_batch(struct dpdk_port *port, const struct weft_net_tx *first);
/* The batch ends with the attached frame of packets[0]: adds those that are like it, and returns how many (series.c). */
unsigned int weft__dpdk_add_series(struct dpdk_port *port, const struct weft_net_tx *packets, unsigned int count);

static inline void weft__dpdk_get_fields(struct dpdk_fields *fields, const struct rte_mbuf *mbuf)
{
	RTE_BUILD_BUG_ON(offsetof(struct rte_mbuf, data_off) + sizeof fields->from_data_off !=
			 offsetof(struct rte_mbuf, hash) + sizeof mbuf->hash.rss);
	memcpy(fields->from_data_off, (const char *)mbuf + offsetof(struct rte_mbuf, data_off),
	       sizeof fields->from_data_off);
	fields->tx_offload = mbuf->tx_offload;
}

static inline void weft__dpdk_set_fields(struct rte_mbuf *mbuf, const struct dpdk_fields *fields)
{
	memcpy((char *)mbuf + offsetof(struct rte_mbuf, data_off), fields->from_data_off, sizeof fields->from_data_off);
	mbuf->tx_offload = fields->tx_offload;
}

static inline void weft__dpdk_count_sent(struct dpdk_port *port, uint32_t len)
{
	port->stats.tx_packets++;
	port->stats.tx_bytes += len;
}

static inline void weft__dpdk_count_device(struct dpdk_port *port, uint32_t len)
{
	unsigned int copies = port->net->device.copies;

	if (!copies)
		return;
	port->stats.copies += copies;
	port->stats.copied_bytes += (uint64_t)copies * len;
}

#endif
