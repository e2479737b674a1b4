/* SPDX-License-Identifier: Apache-2.0 */
/* Chooses the NIC and the addresses of a new member, and checks its ports. Functions return 0 or a negative code. */
#ifndef HOST_NETWORK_H
#define HOST_NETWORK_H

#include "host/install.h"

#include <jansson.h>
#include <weft_internal/nic.h>

#define NETWORK_SETTINGS_BYTES 1536

struct host_network {
	union ip_address kernel;    /* for enrollment, and for the member unless it bypasses the kernel */
	union ip_address bypass;    /* family 0: none */
	char device[32];            /* the PCI address of the NIC for bypass */
	char bypass_settings[1280]; /* its lines of weftd.yaml */
	struct weft__nic nic;       /* of the kernel's address */
	struct weft__nic data;      /* a faster one; without a name if there is none */
	char share_name[16];        /* "NAME=", or "" for the default */
};

/* Follows --nic and --address. Without them, it prefers a NIC that `weft nic setup` has prepared. By default, the kernel's
 * address is the one that reaches `peer`, or the default route if that is NULL, and the fastest NIC carries the data. */
int network_choose(const struct install *install, const union ip_address *peer, struct host_network *out);
/* Gives the record that `weft nic setup` keeps of that NIC, or else of that user's first NIC, or NULL. Both may be NULL for any. */
json_t *network_find_bypass(const char *nic, const char *user);
/* As polling_cores_choose, for the NIC that carries the data. */
int network_choose_cores(const struct host_network *network, struct polling_cores *cores);
/* Whether the chosen NIC is evidently the one that had the old address: it is in that subnet, or the only one. */
bool network_is_same_nic(const struct host_network *network, const union ip_address *old);
/* Checks that both ports are free. Gives a socket on the UDP port, or -1 with bypass. */
int network_reserve(const struct host_network *network, int *udp_fd);
/* Checks that the member at `seed` answers that socket, and with is_probed, that the probes of a server have arrived there. */
int network_check_udp(const struct host_network *network, int udp_fd, const char *seed, bool is_probed);
/* The lines of weftd.yaml, and "udp:10.0.0.1:7000 on eth0". Both return out. */
const char *network_settings(const struct host_network *network, char out[NETWORK_SETTINGS_BYTES]);
const char *network_describe(const struct host_network *network, char out[NETWORK_SETTINGS_BYTES]);

#endif
