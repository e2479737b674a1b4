/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The metrics of paths and ports.
 */
#include "path/device.h"

#include <sys/param.h>

void weft__path_peer_address(struct weft_path *base, char *text)
{
	const struct weft__path *path = weft__path_of(base);

	weft__path_port(path)->device->driver->address_write(&path->to, text);
}

void weft__path_sample(struct weft_path *base, struct weft__path_metrics *out)
{
	const struct weft__path *path = weft__path_of(base);
	const struct weft__recovery *recovery = &path->recovery;

	if (path->state == WEFT__PATH_ENDED)
		return;
	/* The loss of an ACK-only packet is never detected, so counting those would understate the loss rate. */
	out->sent_packets = recovery->next_number - path->ack_only_packets;
	out->lost_packets = recovery->lost_packets;
	out->spurious = recovery->undone_packets;
	out->retransmits = path->retransmits;
	out->probes = recovery->probe_packets;
	if (recovery->min_rtt_ns != UINT64_MAX) { /* else nothing is measured yet */
		out->rtt_ns = recovery->smoothed_rtt_ns;
		out->min_rtt_ns = recovery->min_rtt_ns;
	}
	out->window_bytes = recovery->congestion.at.window_bytes;
	out->in_flight_bytes = recovery->bytes_in_flight;
	out->mtu_bytes = MIN(path->route->payload_max, recovery->mtu.most_bytes);
	out->route_mtu_bytes = path->route->payload_max;
	out->cipher = path->keys ? path->keys->session->aead : WEFT__AEAD_NONE;
	out->direct = path->migration.kind != WEFT__ROUTE_RELAYED;
	out->data_nic = path->migration.kind == WEFT__DIRECT_UDP;
	out->rdma = path->migration.kind == WEFT__DIRECT_RDMA;
}

void weft__path_port_sample(struct weft_port *base, struct weft__worker_metrics *sum)
{
	const struct weft__path_port *port = weft__port_of(base);
	struct weft_net_stats net, direct;

	port->device->driver->describe(port->net, &net);
	for (unsigned int kind = 0; kind < WEFT__DIRECT_KINDS; kind++) {
		if (!port->migration.polled[kind])
			continue;
		port->migration.polled[kind]->driver->describe(port->migration.polled[kind], &direct);
		net.tx_dropped += direct.tx_dropped;
		net.rx_dropped += direct.rx_dropped;
	}
	sum->tx_packets += port->path_stats.tx_packets;
	sum->rx_packets += port->path_stats.rx_packets;
	sum->retransmits += port->path_stats.resent;
	sum->tx_dropped += net.tx_dropped;
	sum->rx_dropped += net.rx_dropped;
	sum->invalid += port->path_stats.bad_packets;
	sum->duplicates += port->path_stats.doubles;
	sum->refused += port->path_stats.refused;
}

bool weft__path_has_received(struct weft_port *port)
{
	return weft__port_of(port)->rx.packet_count;
}
