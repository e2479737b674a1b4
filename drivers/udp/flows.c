/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Sockets with source ports of their own, for the routes of a shared net that are spread. They receive nothing.
 */
#include "udp/udp.h"

#include <unistd.h>

bool weft__udp_route_spread(struct weft_net_route *base, enum weft_net_spread how)
{
	struct udp_port *port = weft__udp_port_of(base->port);
	struct udp_route *route = weft__udp_route_of(base);
	struct udp_sender *flow;

	weft__udp_shortcut_forget(port, route);
	route->sender = port->senders;
	if (how != WEFT_SPREAD_ANY || !port->net->takes_all)
		return false;
	flow = &port->flows[port->next_flow++ % UDP_FLOWS];
	if (!flow->source_port) {
		uint16_t source_port;
		int fd = weft__udp_flow_socket(port->net, &source_port);

		if (fd < 0)
			return false;
		weft__udp_sender_init(flow, fd, source_port);
	}
	route->sender = flow;
	return true;
}

void weft__udp_flows_close(struct udp_port *port)
{
	for (unsigned int i = 0; i < UDP_FLOWS; i++) {
		if (!port->flows[i].source_port)
			continue;
		weft__udp_spares_close(&port->flows[i]);
		close(port->flows[i].fd);
	}
}
