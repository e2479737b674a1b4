/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The NICs that carry the shared networks' traffic, and the data networks of the first one (docs/operate/networks.md).
 */
#ifndef WEFTD_DATA_NETWORK_H
#define WEFTD_DATA_NETWORK_H

#include "setup.h"

#include <weft_internal/host_settings.h>
#include <weft_internal/nic.h>

#define DATA_NETWORKS_BYTES (2 * (sizeof ",verbs:" + WEFT__NIC_HOST_BYTES))

/* Checks data_address and data_driver without looking at the host, and applies verbs. The last part of reading the node's settings. */
int data_network_fill(struct setup *setup);
/* Waits a limited time until the NIC of data_address is up. At boot, it may come up later than the management port. */
void data_network_wait(const struct setup *setup);
/* Describes the NIC of a shared network's bulk traffic. Its speed is 0 and its CPUs are empty where they are unknown. */
void data_network_nic(const struct setup *setup, unsigned int share, struct weft__nic *out);
/* Writes data_networks of weft_switch_opts for the first shared network, whose NIC is given. */
void data_network_list(const struct setup *setup, const struct weft__nic *nic, char out[DATA_NETWORKS_BYTES]);
/* Whether a queue pair opens on the data NIC. A dry run only loads the driver. */
bool data_network_opens_rdma(const struct setup *setup, bool is_dry_run);
/* Takes back the address that data_driver: verbs has added, if RDMA does not open: a failed NIC must not keep a voter down. */
void data_network_check_verbs(struct setup *setup);
/* Lets the host's programs and jobs inherit the network settings. A failure is logged. */
void data_network_serve_settings(const struct setup *setup, struct weft__host_settings_server *server);

#endif
