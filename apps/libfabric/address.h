/* SPDX-License-Identifier: Apache-2.0 */
/*
 * An endpoint's address, as fi_getname returns it. Open MPI has room for 64 bytes.
 */
#ifndef WFI_ADDRESS_H
#define WFI_ADDRESS_H

#include <netinet/in.h>
#include <weft/node.h>

#define WFI_NETWORKS_MAX 2
#define WFI_ADDRESS_TEXT 160

struct wfi_network {
	uint16_t driver;    /* 0: unused */
	uint16_t port;      /* 0 in a source address: any */
	struct in6_addr ip; /* IPv4 is mapped */
};

struct wfi_address {
	uint64_t magic;
	uint64_t id;   /* names the node. Random, or derived from host and port; 0 in a source address: any */
	uint64_t host; /* equal for endpoints that reach each other by shared memory; 0: another host */
	struct wfi_network networks[WFI_NETWORKS_MAX];
};

/* Whether the settings let an endpoint reach other hosts. */
bool wfi_has_network(void);
bool wfi_address_is_valid(const struct wfi_address *address);
/* Resolves the node and service of fi_getinfo; either may be NULL. 0 or -FI_ENODATA. */
int wfi_address_resolve(const char *node, const char *service, uint64_t flags, struct wfi_address *out);
/* The `listen` option of a node at this source address. 0, or an error with weft's last error set. */
int wfi_address_listen(const struct wfi_address *source, char text[WFI_ADDRESS_TEXT]);
/* Completes a source address with where its node listens. Errors as above. */
int wfi_address_publish(struct wfi_address *address, const struct weft_node *node);
/* "udp:10.0.0.1:7000+...", as weft_node_set_peer takes it; empty without a network. */
void wfi_address_networks(const struct wfi_address *address, char text[WFI_ADDRESS_TEXT]);

void wfi_name_of_id(uint64_t id, char name[WEFT_NAME_MAX]);
/* 0 if the name is not that of an endpoint. */
uint64_t wfi_id_of_name(const char *name);

#endif
