/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Receiving: packets are delivered in place. Over RoCE, each follows a global routing header (GRH) with its source, which
 * the sender's device writes and its program cannot forge.
 */
#include "ud/ud.h"

#include <string.h>

#define RECOVER_NS UINT64_C(10000000)
#define HEADER_V4 20u /* the last 20 bytes of the header are one of IPv4, or all of it is one of IPv6 */
#define FROM_V4 32u   /* the source's address */
#define FROM_V6 8u

void weft__ud_fill(struct ud_port *port, const uint16_t *slots, unsigned int count)
{
	struct ibv_recv_wr requests[UD_BURST], *bad;
	struct ibv_sge pieces[UD_BURST];

	if (!count)
		return;
	for (unsigned int i = 0; i < count; i++) {
		pieces[i] = (struct ibv_sge){(uintptr_t)(port->rx_slots + (size_t)slots[i] * port->stride_bytes),
					     port->stride_bytes, port->region->lkey};
		requests[i] = (struct ibv_recv_wr){.wr_id = slots[i],
						   .next = &requests[i + 1],
						   .sg_list = &pieces[i],
						   .num_sge = 1};
	}
	requests[count - 1].next = NULL;
	if (ibv_post_recv(port->qp, requests, &bad))
		port->broken = true; /* it is filled anew when it is recovered */
}

/* Whether the header has the net's IP version, which decides where the source address is. */
static bool is_of_version(const unsigned char *header, uint8_t version)
{
	return version == 4 ? header[HEADER_V4] == 0x45 : header[0] >> 4 == 6;
}

static uint8_t ecn_of(const unsigned char *header, uint8_t version)
{
	return (version == 4 ? header[HEADER_V4 + 1] : header[1] >> 4) & WEFT_ECN_CE;
}

/* The sender's IP address, or NULL. */
static const uint8_t *source_of(const struct ud_net *net, const struct ibv_wc *done, const unsigned char *header)
{
	if (net->sources)
		return weft__ud_source_host(net, done);
	if (!(done->wc_flags & IBV_WC_GRH) || !is_of_version(header, net->version))
		return NULL;
	return header + (net->version == 4 ? FROM_V4 : FROM_V6);
}

/* False: the packet is malformed, or for another port. */
static bool take(struct ud_port *port, const struct ibv_wc *done, struct weft_net_rx *packet)
{
	const unsigned char *slot = port->rx_slots + done->wr_id * port->stride_bytes, *data = slot + UD_GRH_BYTES;
	const uint8_t *source = source_of(port->net, done, slot);
	uint8_t version = port->net->version;

	if (done->byte_len < UD_GRH_BYTES + WEFT_NET_STEER_BYTES || !(done->wc_flags & IBV_WC_WITH_IMM) || !source ||
	    ((data[0] << 8 | data[1]) != (int)port->base.index && !port->net->takes_all)) {
		port->stats.rx_dropped++;
		return false;
	}
	memset(packet, 0, sizeof *packet);
	packet->data = data;
	packet->len_bytes = done->byte_len - UD_GRH_BYTES;
	packet->ecn = port->net->sources ? WEFT_ECN_NONE : ecn_of(slot, version);
	weft__ip_address_join(version, source, (uint16_t)ntohl(done->imm_data), &packet->from);
	port->stats.rx_packets++;
	port->stats.rx_bytes += packet->len_bytes;
	return true;
}

/* The device stops a queue pair after an error, such as a lost link. */
static void recover(struct ud_port *port)
{
	uint64_t now_ns = weft_clock_now(weft_worker_clock(port->worker));

	if (now_ns < port->recovered_ns + RECOVER_NS)
		return;
	port->recovered_ns = now_ns;
	port->broken = weft__ud_port_start(port) < 0;
	if (port->broken) /* a device that hangs gets a tenth of the worker's time at most */
		port->recovered_ns += 10 * (weft_clock_now(weft_worker_clock(port->worker)) - now_ns);
}

unsigned int weft__ud_rx(struct weft_net_port *base, struct weft_net_rx *packets, unsigned int max)
{
	struct ud_port *port = weft__ud_port_of(base);
	struct ibv_wc done[UD_BURST];
	unsigned int count = 0;
	int come;

	weft__ud_fill(port, port->spent, port->spent_count);
	port->spent_count = 0;
	/* The device stops a queue pair that cannot send. A rare sender would otherwise notice that very late. */
	if (port->sent < port->posted)
		weft__ud_harvest(port);
	if (WEFT_UNLIKELY(port->broken)) {
		if (!port->qp)
			return 0;
		recover(port);
	}
	come = ibv_poll_cq(port->rx_queue, (int)(max < UD_BURST ? max : UD_BURST), done);
	for (int i = 0; i < come; i++) {
		if (done[i].status != IBV_WC_SUCCESS) {
			port->broken = true;
			continue;
		}
		port->spent[port->spent_count++] = (uint16_t)done[i].wr_id;
		count += take(port, &done[i], &packets[count]);
	}
	return count;
}
