/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Whether packets really cross the NIC whose address they have; not installed. Linux chooses the interface by the destination
 * alone, and answers ARP for any of its addresses on every interface. IPv4 addresses are mapped. Thread: any.
 */
#ifndef WEFT_INTERNAL_NIC_ROUTE_H
#define WEFT_INTERNAL_NIC_ROUTE_H

#include <weft_internal/nic.h>

bool weft__nic_is_on_link(const struct weft__nic *nic, const struct in6_addr *ip);
/* Finds a slower interface with an address in the NIC's subnet. */
bool weft__nic_slower_in_subnet(const struct weft__nic *nic, char name[IF_NAMESIZE]);
/* Finds the interface by which the kernel routes from the NIC's address to `to`, if that is slower. */
bool weft__nic_slower_route(const struct weft__nic *nic, const struct in6_addr *to, char name[IF_NAMESIZE]);
/* Whether that interface answers ARP requests for the addresses of others. */
bool weft__nic_answers_all_arp(const char *name);
/* Whether the NIC drops packets from addresses that the kernel would answer by another interface. */
bool weft__nic_has_strict_rp_filter(const struct weft__nic *nic);

#endif
