/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Spare sockets, for when a port's own is clogged. The kernel charges a packet to its socket until it has left the NIC. Packets
 * for a host that does not answer ARP, or for an interface that is paused, stay for seconds, and a few such peers fill the send
 * buffer that all peers share. Nothing takes them out again, so the port sends from a fresh socket until its own has drained.
 * Congestion control keeps the dead peers from filling more than a few of these.
 */
#include "udp/udp.h"

#include <poll.h>
#include <unistd.h>

/* A full socket that takes less than so much in so long is clogged; one that takes more only waits for the NIC. */
#define CLOGGED_NS UINT64_C(5000000)
#define CLOGGED_BYTES 65536u
#define RECHECK_NS UINT64_C(250000000)

void weft__udp_sender_init(struct udp_sender *sender, int fd, uint16_t source_port)
{
	*sender = (struct udp_sender){.fd = fd,
				      .source_port = source_port,
				      .spare_fds = {-1, -1},
				      .taken_bytes = CLOGGED_BYTES};
}

void weft__udp_spares_close(struct udp_sender *sender)
{
	for (unsigned int i = 0; i < 2; i++) {
		if (sender->spare_fds[i] >= 0)
			close(sender->spare_fds[i]);
		sender->spare_fds[i] = -1;
	}
	sender->is_clogged = false;
}

bool weft__udp_sender_full(struct udp_port *port, struct udp_sender *sender)
{
	uint64_t now_ns = weft_worker_now(port->worker);
	bool is_clogged = sender->taken_bytes < CLOGGED_BYTES;

	if (now_ns < sender->full_ns + CLOGGED_NS)
		return false;
	sender->full_ns = now_ns;
	sender->taken_bytes = 0;
	if (!is_clogged)
		return false;
	weft__udp_spares_close(sender);
	sender->is_clogged = true;
	sender->recheck_ns = now_ns + RECHECK_NS;
	return true;
}

static bool has_drained(struct udp_port *port, struct udp_sender *sender)
{
	struct pollfd own = {.fd = sender->fd, .events = POLLOUT};
	uint64_t now_ns = weft_worker_now(port->worker);

	if (now_ns < sender->recheck_ns)
		return false;
	sender->recheck_ns = now_ns + RECHECK_NS;
	port->stats.syscalls++;
	return poll(&own, 1, 0) == 1 && own.revents & POLLOUT;
}

int weft__udp_spare_for(struct udp_port *port, struct udp_sender *sender, const struct udp_route *route,
			struct udp_route *via)
{
	int *fd = &sender->spare_fds[route->v6];
	union ip_sockaddr own;

	if (has_drained(port, sender)) {
		weft__udp_spares_close(sender);
		return -1;
	}
	if (*fd < 0)
		*fd = weft__udp_send_only_socket(port->net, sender->source_port, route->v6);
	/* A spare is bound to no address of ours and serves one IP version: each packet names its source, in that version. */
	*via = *route;
	via->to_len = weft__ip_address_to(&route->base.to, &via->to);
	if (route->interface) /* it has named its source already */
		return *fd;
	if (!route->v6) {
		via->from.v4 = (struct in_pktinfo){.ipi_spec_dst = weft__udp_source_v4(port->net, route)};
		via->from_len = sizeof via->from.v4;
	} else if (!port->net->wildcard && weft__ip_address_to(&port->net->address, &own)) {
		via->from.v6 = (struct in6_pktinfo){.ipi6_addr = own.v6.sin6_addr,
						    .ipi6_ifindex = own.v6.sin6_scope_id};
		via->from_len = sizeof via->from.v6;
	}
	return *fd;
}
