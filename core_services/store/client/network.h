/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The network that the connection's member shares. The node joins it when the first registration or route needs it.
 */
#ifndef WEFT_CLIENT_NETWORK_H
#define WEFT_CLIENT_NETWORK_H

#include "wire/door.h"

#include <weft/control.h>

/* What a member says of it. */
struct network_offer {
	char name[WEFT_NAME_MAX + 1];           /* "": it shares none */
	char advertise[DOOR_ADVERTISE_MAX + 1]; /* "": other hosts use the network's own address */
	bool needs_credentials;
};

struct network {
	char member[WEFT_NAME_MAX + 1]; /* the latest; "": none yet */
	struct network_offer offer;     /* of that member */
	struct weft_timer timer;
	unsigned int import_count; /* of credentials, on their way through the runner */
	bool is_wanted;
	bool is_settled; /* the first attempt to join is over */
	bool is_joined;
	bool has_credentials;           /* the member's, or settings of its own */
	char joined[WEFT_NAME_MAX + 1]; /* if joined: the network's name, */
	char addresses[256];            /* and where other hosts reach the node */
	char why_not[256];              /* else */
};

void weft__network_init(struct weft_control *control);
void weft__network_close(struct weft_control *control);
/* The connection has a new member. Copies. */
void weft__network_offered(struct weft_control *control, const char *member, const struct network_offer *offer);
void weft__network_want(struct weft_control *control);
/* Writes the addresses of an instance on the joined network. That of the node itself may also have a verbs address. */
void weft__network_addresses_for(const struct weft_control *control, bool is_own, char *text, size_t size_bytes);
/* Asks the connected member for credentials, if they are needed. */
void weft__network_send(struct weft_control *control);
/* Reads them from the member's socket. False: the member has hung up. */
bool weft__network_receive(struct weft_control *control, int fd);

#endif
