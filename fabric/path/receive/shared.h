/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Packets in memory that another user can still write, as a leaf gets them from such a member. Only a private copy is ever parsed.
 * Bulk data needs none: the cipher, or series.c, reads it straight into our own memory. A member that changes it meanwhile
 * gains nothing, unless the port has keys that the member cannot forge. Such a port does not accept shared packets, because a
 * cipher may authenticate other bytes than it decrypts.
 */
#ifndef PATH_SHARED_H
#define PATH_SHARED_H

#include <weft/net.h>

struct weft__path_port;

struct weft__port_shared {
	unsigned char *copies; /* room for a burst; NULL: the port does not accept shared packets */
	unsigned char *next; /* where the next copy goes; NULL: the burst is private. Copies last until the next poll */
};

/* Returns whether the port accepts shared packets. Without memory, it does not. */
bool weft__shared_init(struct weft__path_port *port);
void weft__shared_fini(struct weft__path_port *port);
/* Makes a packet of the current burst private. Only while shared.next is set. */
void weft__shared_copy(struct weft__path_port *port, struct weft_net_rx *packet);
/* Decrypts or copies a packet, so that it can be parsed. False: it was rejected. */
bool weft__prepare_packet(struct weft__path_port *port, struct weft_net_rx *packet);
/* Prepares a lone packet at once. For a longer burst it sets rx.prepares_packets. */
void weft__prepare_burst(struct weft__path_port *port);

#endif
