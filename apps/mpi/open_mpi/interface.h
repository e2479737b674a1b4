/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The interfaces that a site allows Open MPI's TCP to use.
 */
#ifndef WOMPI_INTERFACE_H
#define WOMPI_INTERFACE_H

#include <stdbool.h>
#include <stddef.h>

/* Writes "udp:HOST:0" for the best NIC that btl_tcp_if_include or btl_tcp_if_exclude allows. False if neither is set, or none fits. */
bool wompi_site_address(char *address, size_t size_bytes);

#endif
