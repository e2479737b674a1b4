/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A connected socket for the one peer that a port keeps sending single packets to: the kernel remembers the way for it, which
 * it looks up for each packet of any other socket (decision 0056).
 */
#include "udp/udp.h"

#include <unistd.h>

/* A socket keeps the source of its first connection, and towards a multicast address that can be chosen. Nothing is sent. */
static bool set_source(int fd, const union ip_sockaddr *nowhere, struct in_addr source)
{
	if (source.s_addr == htonl(INADDR_ANY))
		return false; /* a choice of the kernel that was made during a detour would outlast it */
	return setsockopt(fd, IPPROTO_IP, IP_MULTICAST_IF, &source, sizeof source) == 0 &&
	       connect(fd, &nowhere->any, sizeof nowhere->v4) == 0;
}

/* -1: there is none to be had. */
static int connect_to(const struct udp_net *net, const struct udp_route *route)
{
	union ip_sockaddr to, nowhere = {.v4 = {.sin_family = AF_INET}};
	socklen_t to_len = weft__ip_address_to(&route->base.to, &to);
	int fd = weft__udp_send_only_socket(net, route->sender->source_port, false);

	if (fd < 0)
		return -1;
	nowhere.v4.sin_addr.s_addr = htonl(INADDR_UNSPEC_GROUP);
	nowhere.v4.sin_port = htons(weft__ip_address_port(&net->address));
	if (set_source(fd, &nowhere, weft__udp_source_v4(net, route)) && connect(fd, &to.any, to_len) == 0)
		return fd;
	close(fd);
	return -1;
}

static void disconnect(struct udp_shortcut *shortcut)
{
	if (shortcut->route)
		close(shortcut->fd);
	shortcut->route = NULL;
}

static __attribute__((noinline, cold)) void lead_to(struct udp_port *port, const struct udp_route *route)
{
	disconnect(&port->shortcut);
	port->shortcut.fd = connect_to(port->net, route);
	if (port->shortcut.fd >= 0)
		port->shortcut.route = route;
}

void weft__udp_shortcut_forget(struct udp_port *port, const struct udp_route *route)
{
	if (port->shortcut.route == route)
		disconnect(&port->shortcut);
	if (port->shortcut.last == route)
		port->shortcut.last = NULL;
}

bool weft__udp_shortcut_send(struct udp_port *port, const struct udp_route *route, const struct weft_net_piece *packet)
{
	struct udp_shortcut *shortcut = &port->shortcut;

	shortcut->run = shortcut->last == route ? shortcut->run + 1 : 0;
	shortcut->last = route;
	if (shortcut->run == UDP_SHORTCUT_RUN && shortcut->route != route && !route->v6 && !route->interface)
		lead_to(port, route);
	if (shortcut->run < UDP_SHORTCUT_RUN || shortcut->route != route)
		return false;
	port->stats.syscalls++;
	if (send(shortcut->fd, packet->data, packet->len_bytes, MSG_DONTWAIT | MSG_NOSIGNAL) >= 0)
		return true;
	/* Our address may have changed. Whatever else it is, the port's own socket finds it too. */
	weft__udp_shortcut_forget(port, route);
	return false;
}
