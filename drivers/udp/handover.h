/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A UDP socket that one process binds and another one uses, perhaps as another user and in another network namespace.
 */
#ifndef UDP_HANDOVER_H
#define UDP_HANDOVER_H

#include <weft/net.h>

/* Returns a bound socket, which drops all packets until it is adopted. Gives. -WEFT_EADDRINUSE, or the system's error. */
int weft__udp_bind_for_handover(const struct weft_net_address *address);
/*
 * Makes a port of the driver "udp" that receives every packet of the socket, whatever its steering bytes. Takes fd, also on an
 * error. Sets *number to its UDP port. The caller closes the port and then its net. Thread: any.
 */
int weft__udp_adopt(int fd, struct weft_worker *worker, struct weft_net_port **out, uint16_t *number);
/* Makes a route of such a port leave by that interface, on whose link its peer must be. Thread: the port's owner. */
void weft__udp_route_via(struct weft_net_route *base, const char *interface);

#endif
